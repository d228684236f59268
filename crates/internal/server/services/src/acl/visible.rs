//! ACL filters for the catalog.
//!
//! Each filter demands the same accesses as Consul for each item, in the same order. Permissions on names cover only this cluster's
//! names. Items imported from a peer are visible to callers that may change at least one service, or read all services. Source:
//! `aclfilter`, `policy_authorizer.go`.
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::Arc,
};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{StoredCheck, StoredInstance};
use proconsul_structs::{
    List, Shared,
    catalog::ServiceName,
    check::HealthCheck,
    gateway::GatewayService,
    health::CheckServiceNode,
    internal::ServiceInfo,
    node::Node,
    service::{NodeService, ServiceNode},
};

use crate::{Access, Rights};

/// True if the caller may see a node.
pub(crate) fn node(rights: &Rights, peer: &GoStr, name: &GoStr) -> bool {
    if peer.is_empty() { rights.allows(Access::NodeRead(name)) } else { rights.allows_imported(Access::NodeReadAll) }
}

/// True if the caller may see a service.
pub(crate) fn service(rights: &Rights, peer: &GoStr, name: &GoStr) -> bool {
    if peer.is_empty() {
        rights.allows(Access::ServiceRead(name))
    } else {
        rights.allows_imported(Access::ServiceReadAll)
    }
}

/// Requires that the caller may see a service.
///
/// # Errors
/// The caller may not. Consul's text names the missing permission.
pub(crate) fn demand_service(rights: &Rights, peer: &GoStr, name: &GoStr) -> Result<(), Fault> {
    if service(rights, peer, name) { Ok(()) } else { Err(rights.refusal(Access::ServiceRead(name))) }
}

/// Like [`service`], for an item that may have no service: it is then visible.
fn service_if_any(rights: &Rights, peer: &GoStr, name: &GoStr) -> bool {
    name.is_empty() || service(rights, peer, name)
}

/// Removes items that the caller may not see. True if any were removed.
fn filter<T>(rights: &Rights, list: &mut List<T>, may_see: impl Fn(&Rights, &T) -> bool) -> bool {
    list.as_mut().is_some_and(|list| rights.filter(list, may_see))
}

/// Filters nodes.
pub(crate) fn nodes(rights: &Rights, list: &mut List<Shared<Node>>) -> bool {
    filter(rights, list, |rights, item| node(rights, &item.peer_name, &item.node))
}

/// Filters instances by their nodes and services.
pub(crate) fn service_nodes(rights: &Rights, list: &mut List<Shared<ServiceNode>>) -> bool {
    filter(rights, list, |rights, item| {
        node(rights, &item.peer_name, &item.node) && service_if_any(rights, &item.peer_name, &item.service_name)
    })
}

/// Like [`service_nodes`], before the rows are built.
pub(crate) fn stored_instances(rights: &Rights, list: &mut Vec<&Arc<StoredInstance>>) -> bool {
    rights.filter(list, |rights, item| {
        node(rights, item.peer_name(), &item.node_name().into())
            && service_if_any(rights, item.peer_name(), item.name())
    })
}

/// Filters local service names with their tags, for a caller that [may see every node](Rights::reads_every_node).
pub(crate) fn service_tags(rights: &Rights, list: &mut Vec<(GoStr, Vec<GoStr>)>) -> bool {
    rights.filter(list, |rights, (name, _)| service_if_any(rights, &GoStr::EMPTY, name))
}

/// Filters checks by their nodes and services.
pub(crate) fn health_checks(rights: &Rights, list: &mut List<Shared<HealthCheck>>) -> bool {
    filter(rights, list, |rights, item| health_check(rights, item))
}

/// Like [`health_checks`], before the checks are built.
pub(crate) fn stored_checks(rights: &Rights, list: &mut List<&Arc<StoredCheck>>) -> bool {
    filter(rights, list, |rights, item| {
        node(rights, item.peer_name(), &item.node_name().into())
            && service_if_any(rights, item.peer_name(), item.service_name())
    })
}

/// True if the caller may see a check: its node, and its service if it has one.
pub(crate) fn health_check(rights: &Rights, item: &HealthCheck) -> bool {
    node(rights, &item.peer_name, &item.node) && service_if_any(rights, &item.peer_name, &item.service_name)
}

/// Filters instances with checks by their nodes and services.
pub(crate) fn check_service_nodes(rights: &Rights, list: &mut List<CheckServiceNode>) -> bool {
    // Most lists are of one service, which is decided once.
    let allowed: RefCell<Option<Shared<NodeService>>> = RefCell::default();
    filter(rights, list, |rights, item| {
        let (Some(of), Some(own)) = (&item.node, &item.service) else { return false };
        if allowed.borrow().as_ref().is_some_and(|last| last.service == own.service && last.peer_name == own.peer_name)
        {
            return node(rights, &own.peer_name, &of.node);
        }
        let is_visible = check_service_node(rights, item);
        if is_visible {
            allowed.replace(Some(own.clone()));
        }
        is_visible
    })
}

/// Like [`check_service_nodes`], before the instances are built.
pub(crate) fn stored_check_service_nodes(rights: &Rights, list: &mut List<&Arc<StoredInstance>>) -> bool {
    let allowed = Cell::new(None);
    filter(rights, list, |rights, &item| {
        let own = Some((item.peer_name(), item.name()));
        let is_visible = node(rights, item.peer_name(), &item.node().node)
            && (allowed.get() == own || service(rights, item.peer_name(), item.name()));
        if is_visible {
            allowed.set(own);
        }
        is_visible
    })
}

/// True if the caller may see an instance: its node and its service.
pub(crate) fn check_service_node(rights: &Rights, item: &CheckServiceNode) -> bool {
    match (&item.node, &item.service) {
        (Some(of), Some(own)) => {
            node(rights, &own.peer_name, &of.node) && service(rights, &own.peer_name, &own.service)
        }
        _ => false,
    }
}

/// Filters a node's services, keyed by id. Like Consul, demands access to a service with the id as its name. Unlike Consul, also
/// demands access to the stored name.
pub(crate) fn node_services(rights: &Rights, of: &Node, services: &mut BTreeMap<GoStr, Shared<NodeService>>) -> bool {
    if rights.allows_all() {
        return false;
    }
    let before = services.len();
    services.retain(|id, own| {
        node(rights, &own.peer_name, &of.node)
            && service_if_any(rights, &own.peer_name, id)
            && (own.service == *id || service_if_any(rights, &own.peer_name, &own.service))
    });
    services.len() != before
}

/// Filters a node's list of services by their names.
pub(crate) fn node_service_list(rights: &Rights, list: &mut List<Shared<NodeService>>) -> bool {
    filter(rights, list, |rights, item| service_if_any(rights, &item.peer_name, &item.service))
}

/// Filters a node's services in a dump. Demands access to the node again for each service, as Consul does.
pub(crate) fn services_of(rights: &Rights, of: &GoStr, list: &mut List<Shared<NodeService>>) -> bool {
    filter(rights, list, |rights, item| {
        node(rights, &item.peer_name, of) && service_if_any(rights, &item.peer_name, &item.service)
    })
}

/// Filters service names.
pub(crate) fn service_list(rights: &Rights, list: &mut Vec<ServiceName>) -> bool {
    rights.filter(list, |rights, item| rights.allows(Access::ServiceRead(&item.name)))
}

/// Filters the services behind a gateway. Access to the gateway was demanded before.
pub(crate) fn gateway_services(rights: &Rights, list: &mut Vec<Shared<GatewayService>>) -> bool {
    rights.filter(list, |rights, item| rights.allows(Access::ServiceRead(&item.service.name)))
}

/// Filters instances behind a gateway by the gateway, the service and, if there is one, the node.
pub(crate) fn service_infos(rights: &Rights, list: &mut List<Shared<ServiceInfo>>) -> bool {
    filter(rights, list, |rights, item| {
        let Some(by) = &item.gateway_service else { return false };
        let sees = |name| rights.allows(Access::ServiceRead(name));
        let imported_from = |own: &Shared<NodeService>| own.peer_name.clone();
        let peer = item.service.as_ref().map_or(GoStr::EMPTY, imported_from);
        sees(&by.gateway.name)
            && sees(&by.service.name)
            && item
                .service
                .as_ref()
                .is_none_or(|own| own.service == by.service.name || service(rights, &peer, &own.service))
            && item.node.as_ref().is_none_or(|of| node(rights, &peer, &of.node))
    })
}
