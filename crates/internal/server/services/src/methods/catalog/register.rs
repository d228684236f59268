//! `Catalog.Register`: checks and completes a registration before it is logged.
//!
//! Source: `catalog_endpoint.go`; golden case `catalog/register-errors`.
pub(crate) mod copies; // limit on the data that one write copies

use proconsul_msgpack::{Carrier, GoStr};
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Peer, Tables, WatchSet, ids::go_character};
use proconsul_structs::{catalog::RegisterRequest, check::HealthCheck, service::NodeService, status::Empty};
use proconsul_types::WireText;

use crate::{
    Access, Caller, Rights,
    call::{Refused, echo::repeating},
};

/// Length of a node id in bytes, hyphens included.
const UUID_BYTES: usize = 36;
/// Offsets of the hyphens.
const UUID_HYPHENS: [usize; 4] = [8, 13, 18, 23];
/// Wildcard addresses, which do not locate a service.
const ANY_ADDRESS: [&str; 3] = ["0.0.0.0", "::", "[::]"];

/// Checks and completes a registration. Permissions are checked when it is appended, by [`authorize`](crate::acl::authorize).
pub(super) fn prepare(
    Caller { context, rights }: Caller<'_>,
    mut request: RegisterRequest,
) -> Result<Entry, Refused<Empty>> {
    complete(&mut request).map_err(|text| Err(text.into()))?;
    let tables = context.store.snapshot();
    copies::Copies::new(&tables).add_registration(&request).map_err(Err)?;
    request.checks.iter().flatten().try_for_each(|check| check_placement(&tables, &request, check)).map_err(Err)?;
    keep_unknown_node_fields(&tables, rights, &mut request);
    Ok(Entry::Register(Box::new(request)))
}

/// A request's own unknown fields may belong to its node, or be options of the call. From a caller that may not write the node they
/// are taken for options, so that a service's token is not denied and the node stays as it is.
fn keep_unknown_node_fields(tables: &Tables, rights: &Rights, request: &mut RegisterRequest) {
    if let (_, Some(stored)) = tables.node(Peer::LOCAL, &request.node, &mut WatchSet::off())
        && request.unknown_fields() != stored.unknown_fields()
        && !rights.allows(Access::NodeWrite(&stored.node))
    {
        request.copy_unknown_fields(&*stored);
    }
}

fn complete(request: &mut RegisterRequest) -> Result<(), WireText> {
    check_local(request)?;
    check_node(request)?;
    if let Some(service) = &mut request.service {
        complete_service(service)?;
    }
    if let Some(check) = request.check.take() {
        request.checks.get_or_insert_default().push(check);
    }
    for check in request.checks.iter_mut().flatten() {
        complete_check(&request.node, check);
    }
    Ok(())
}

/// Checks that a check is on the registration's node, and that its service is in the registration or in the catalog. Letter case
/// counts in the service's id, and the node may be named by its id, as in Consul.
fn check_placement(tables: &Tables, request: &RegisterRequest, check: &HealthCheck) -> Result<(), Fault> {
    let id = &check.service_id;
    let is_stored = || {
        let node = tables.node_by_name_or_id(Peer::LOCAL, &request.node);
        let stored = node.and_then(|node| tables.stored_instance(Peer::LOCAL, &node.node, id));
        stored.is_some_and(|stored| stored.id() == id.as_bytes())
    };
    let check_id = || check.check_id.to_str_lossy();
    let text = if !same_name(&check.node, &request.node) {
        WireText::check_of_other_node(&check.node.to_str_lossy(), &check_id(), &request.node.to_str_lossy())
    } else if id.is_empty() || request.service.as_ref().is_some_and(|service| service.id == *id) || is_stored() {
        return Ok(());
    } else {
        WireText::unknown_service_of_check(&id.to_str_lossy(), &check_id())
    };
    Err(repeating(&text, &request.service.as_ref().map(|service| service.service.clone()).unwrap_or_default()))
}

/// True if any part claims to come from a peered cluster. Only peering itself may register that.
fn names_peer(request: &RegisterRequest) -> bool {
    let service = request.service.iter().map(|service| &service.peer_name);
    let checks = request.check.iter().chain(request.checks.iter().flatten()).map(|check| &check.peer_name);
    service.chain(checks).chain([&request.peer_name]).any(|peer| !peer.is_empty())
}

/// Checks that no part of the request names a peer.
pub(super) fn check_local(request: &RegisterRequest) -> Result<(), WireText> {
    if names_peer(request) { Err(WireText::PEER_NAME_IN_REGISTRATION) } else { Ok(()) }
}

/// Checks that the node has a name, and that its id, if any, is a UUID.
pub(crate) fn check_name_and_id(node: &GoStr, id: &GoStr) -> Result<(), WireText> {
    if node.is_empty() {
        return Err(WireText::MUST_PROVIDE_NODE);
    }
    if !id.is_empty() {
        check_uuid(id).map_err(|cause| WireText::bad_node_id(&cause))?;
    }
    Ok(())
}

fn check_node(request: &RegisterRequest) -> Result<(), WireText> {
    check_name_and_id(&request.node, &request.id)?;
    if request.address.is_empty() && !request.skip_node_update {
        return Err(WireText::MUST_PROVIDE_ADDRESS);
    }
    Ok(())
}

/// Checks a UUID. The error texts are the same as in `go-uuid` and Go's `encoding/hex`.
pub(crate) fn check_uuid(id: &[u8]) -> Result<(), String> {
    if id.len() != UUID_BYTES {
        return Err("uuid string is wrong length".into());
    }
    if UUID_HYPHENS.iter().any(|place| id[*place] != b'-') {
        return Err("uuid is improperly formatted".into());
    }
    let mut digits = id.iter().enumerate().filter(|(place, _)| !UUID_HYPHENS.contains(place)).map(|(_, digit)| *digit);
    match digits.find(|digit| !digit.is_ascii_hexdigit()) {
        None => Ok(()),
        // Go formats the byte as a character.
        Some(stray) => Err(format!("encoding/hex: invalid byte: {}", go_character(stray))),
    }
}

/// Checks a service and fills in its id. The name may be any text, even one that DNS cannot carry.
pub(crate) fn complete_service(service: &mut NodeService) -> Result<(), WireText> {
    service.validate()?;
    if service.service.is_empty() {
        let nothing = service.id.is_empty();
        return Err(if nothing {
            WireText::MUST_PROVIDE_SERVICE_SERVICE
        } else {
            WireText::MUST_PROVIDE_SERVICE_FOR_ID
        });
    }
    if service.id.is_empty() {
        service.id = service.service.clone();
    }
    if ANY_ADDRESS.iter().any(|any| service.address == *any) {
        return Err(WireText::INVALID_SERVICE_ADDRESS);
    }
    Ok(())
}

fn complete_check(node: &GoStr, check: &mut HealthCheck) {
    if check.node.is_empty() {
        check.node = node.clone();
    }
    if check.check_id.is_empty() {
        check.check_id = check.name.clone();
    }
    if check.check_type.is_empty() {
        check.check_type = GoStr::from_static(check.definition.kind());
    }
}

/// True if two names are equal without regard to letter case.
fn same_name(left: &GoStr, right: &GoStr) -> bool {
    left == right
        || left.eq_ignore_ascii_case(right)
        || left.to_str().zip(right.to_str()).is_some_and(|(left, right)| left.to_lowercase() == right.to_lowercase())
}

#[cfg(test)]
mod tests;
