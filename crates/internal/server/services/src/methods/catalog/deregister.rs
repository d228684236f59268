//! `Catalog.Deregister`.
use proconsul_netrpc::Fault;
use proconsul_state::Entry;
use proconsul_structs::{catalog::DeregisterRequest, status::Empty};
use proconsul_types::WireText;

use crate::{Caller, call::Refused};

/// Checks a deregistration, which must name a node. With write access to the node, nothing that it names has to exist: the log
/// entry then changes nothing.
pub(super) fn prepare(_: Caller<'_>, request: DeregisterRequest) -> Result<Entry, Refused<Empty>> {
    check_named(&request).map_err(Err)?;
    Ok(Entry::Deregister(Box::new(request)))
}

/// Checks that the request names a node.
pub(super) fn check_named(request: &DeregisterRequest) -> Result<(), Fault> {
    if request.node.is_empty() {
        return Err(WireText::MUST_PROVIDE_NODE.into());
    }
    Ok(())
}
