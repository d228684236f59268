//! `Catalog.VirtualIPForService`.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::Peer;
use proconsul_structs::catalog::ServiceSpecificRequest;

use crate::{
    Caller,
    acl::{spellings, visible},
};

/// Answers with the address by which the mesh reaches a service, or with an empty string if it has none. Never waits.
pub(super) fn of_service(
    Caller { context, rights }: Caller<'_>,
    request: ServiceSpecificRequest,
) -> Result<GoStr, Fault> {
    let (peer, name) = (&request.peer_name, &request.service_name);
    visible::demand_service(rights, peer, name)?;
    let at = context.store.snapshot();
    spellings::demand_stored_service(rights, &at, peer, name)?;
    let address = at.virtual_ip(Peer::named(peer), name);
    Ok(address.map_or(GoStr::EMPTY, |address| GoStr::from(address.to_string())))
}
