//! Finds the registration of a proxy, at this node's agent or in the catalog.
use std::{any::TypeId, collections::HashMap, sync::Arc};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use proconsul_msgpack::{GoStr, to_vec};
use proconsul_structs::{
    __private::folded,
    catalog::{IndexedNodeServiceList, NodeSpecificRequest},
    check::CheckType,
    methods::{Method, catalog::NodeServiceList},
    proxy::{ConnectProxyConfig, ExposePath},
    service::{NodeService, ServiceKind},
};

use super::{
    Registration,
    fetch::RpcQuery,
    principal::Principal,
    sidecar::collector_directory,
    table::{Key, Listener, Read, Table},
};

/// Path of the gRPC health check.
const GRPC_HEALTH_PATH: GoStr = GoStr::from_static("/grpc.health.v1.Health/Check");

/// The result of looking up a service ID.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Lookup {
    /// The catalog has not answered yet.
    Pending,
    Missing,
    NotAProxy,
    Found(Found),
}

/// A registered proxy.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Found {
    pub(super) service: Arc<NodeService>,
    pub(super) exposed_checks: Vec<ExposePath>,
    pub(super) is_local: bool,
}

fn is_proxy(service: &NodeService) -> bool {
    service.kind == ServiceKind::ConnectProxy || service.kind.is_gateway()
}

/// The services of one node in the catalog.
#[derive(Default, PartialEq)]
struct NodeProxies {
    /// The node's name in lower case.
    node: GoStr,
    /// By ID in lower case; `None`: the service is no proxy.
    services: HashMap<GoStr, Option<Arc<NodeService>>>,
}

fn node_proxies(reply: IndexedNodeServiceList) -> NodeProxies {
    let services = reply.node_services.services.into_iter().flatten();
    NodeProxies {
        node: reply.node_services.node.map(|node| folded(&node.node)).unwrap_or_default(),
        services: services.map(|service| (folded(&service.id), Some(service.0).filter(|it| is_proxy(it)))).collect(),
    }
}

/// Follows the services of a node, in one query for all of its proxies.
///
/// The query runs with the servers' own token, because a proxy's token needs no permission on its node or on its own service name.
/// Nothing of the registration is sent before the proxy's token has passed the check of `service:write`.
pub(super) fn follow_node(
    table: &Arc<Table>,
    server: &Arc<Principal>,
    node: &GoStr,
    datacenter: &GoStr,
    listener: &Arc<Listener>,
) -> Read {
    let key = Key {
        method: NodeServiceList::ROW.name,
        subject: node.clone(),
        remote: GoStr::EMPTY,
        principal: server.id(),
        request: Bytes::new(),
        kept: TypeId::of::<NodeProxies>(),
    };
    table.follow(&key, server, false, listener, &|| {
        let request = NodeSpecificRequest { datacenter: datacenter.clone(), node: node.clone(), ..Default::default() };
        Box::new(RpcQuery::<NodeServiceList, _> { request, keep: node_proxies })
    })
}

/// Looks up a service ID in the reply of [`follow_node`].
pub(super) fn in_catalog(read: &Read, id: &GoStr) -> Lookup {
    let Some(node) = read.value().and_then(|value| value.downcast::<NodeProxies>().ok()) else {
        return Lookup::Pending;
    };
    // The method also finds a node by a prefix of its ID, which Envoy's `node_name` must not be taken for.
    match node.services.get(&folded(id)).filter(|_| node.node == folded(&read.key().subject)) {
        None => Lookup::Missing,
        Some(None) => Lookup::NotAProxy,
        Some(Some(service)) => {
            Lookup::Found(Found { service: Arc::clone(service), exposed_checks: Vec::new(), is_local: false })
        }
    }
}

/// Looks up a service ID at this node's agent.
pub(super) fn at_agent(table: &Table, id: &GoStr) -> Lookup {
    let Some(service) = table.process.local_service(id) else { return Lookup::Missing };
    if !is_proxy(&service) {
        return Lookup::NotAProxy;
    }
    let proxy = &service.proxy;
    // A registration is authorized by the name of its destination, so the ID alone must not reveal the checks of another service.
    let destination = || table.process.local_service(&proxy.destination_service_id);
    let exposes = proxy.expose.checks && destination().is_some_and(|it| it.service == proxy.destination_service_name);
    let checks = if exposes { table.process.exposed_checks(&proxy.destination_service_id) } else { Vec::new() };
    let exposed_checks = checks.iter().filter_map(exposed_path).collect();
    Lookup::Found(Found { service, exposed_checks, is_local: true })
}

/// Returns the path through which a check reaches its service; `None`: the check's target has no explicit port.
fn exposed_path(check: &CheckType) -> Option<ExposePath> {
    let (target, listener, protocol) = match check.grpc.is_empty() {
        true => (check.http.to_str()?.split_once("://")?.1, check.proxy_http.to_str()?.split_once("://")?.1, "http"),
        false => (check.grpc.to_str()?, check.proxy_grpc.to_str()?, "http2"),
    };
    let ((local_path_port, rest), (listener_port, _)) = (split_port(target)?, split_port(listener)?);
    let path = match check.grpc.is_empty() {
        true => percent_encoding::percent_decode_str(rest.split(['?', '#']).next()?).collect::<Vec<u8>>().into(),
        false => GRPC_HEALTH_PATH,
    };
    Some(ExposePath { listener_port, path, local_path_port, protocol: protocol.into(), parsed_from_check: true })
}

/// Splits `host:port/path?query` into the port and all that follows it.
fn split_port(target: &str) -> Option<(i64, &str)> {
    let (authority, rest) = target.split_at(target.find(['/', '?', '#']).unwrap_or(target.len()));
    Some((authority.rsplit_once(':')?.1.parse().ok()?, rest))
}

impl Registration {
    /// Takes from a registered proxy what its configuration is gathered from.
    pub(super) fn of(Found { service, exposed_checks, is_local }: &Found) -> Self {
        let mut registration = Self {
            kind: service.kind.clone(),
            service: service.service.clone(),
            proxy: Arc::new(ConnectProxyConfig { destination_service_id: GoStr::EMPTY, ..service.proxy.clone() }),
            exposed_checks: exposed_checks.clone(),
            is_local: *is_local,
            ..Self::default()
        };
        if service.kind.is_gateway() {
            (registration.address, registration.port) = (service.address.clone(), service.port);
            registration.meta = Arc::new(service.meta.clone().unwrap_or_default());
            registration.tagged_addresses = Arc::new(service.tagged_addresses.clone().unwrap_or_default());
        }
        if !collector_directory(&service.proxy.config).is_empty() {
            registration.collector_id = service.id.clone();
        }
        registration
    }

    /// Returns a hash of all fields; `None`: the registration cannot be encoded.
    pub(super) fn digest(&self) -> Option<[u8; 32]> {
        let Self {
            kind,
            service,
            meta,
            tagged_addresses,
            proxy,
            address,
            port,
            exposed_checks,
            collector_id,
            is_local,
        } = self;
        let mut hash = Context::new(&SHA256);
        hash.update(&to_vec(&**proxy).ok()?);
        let rest = format!(
            "{kind:?}{service:?}{meta:?}{tagged_addresses:?}{address:?}{port}{exposed_checks:?}{collector_id:?}{is_local}"
        );
        hash.update(rest.as_bytes());
        hash.finish().as_ref().first_chunk().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_exposed_at_the_ports_and_the_path_of_its_targets() {
        let http = |http: &str, proxy_http: &str| CheckType {
            http: http.into(),
            proxy_http: proxy_http.into(),
            ..Default::default()
        };
        let grpc = CheckType {
            grpc: "[::1]:50/pkg.Cart".into(),
            proxy_grpc: "10.0.0.1:21501/pkg.Cart".into(),
            ..Default::default()
        };
        let cases = [
            (
                http("http://localhost:80/a%20b?c=/d", "http://10.0.0.1:21500/a%20b?c=/d"),
                Some((21500, 80, "/a b", "http")),
            ),
            (http("https://[::1]:443", "https://[::2]:21500"), Some((21500, 443, "", "http"))),
            (http("http://localhost/health", "http://localhost:21500/health"), None),
            (http("http://[::1]/", "http://[::1]:21500/"), None),
            (grpc, Some((21501, 50, "/grpc.health.v1.Health/Check", "http2"))),
        ];
        for (check, expected) in cases {
            let expected = expected.map(|(listener_port, local_path_port, path, protocol)| ExposePath {
                listener_port,
                path: path.into(),
                local_path_port,
                protocol: protocol.into(),
                parsed_from_check: true,
            });
            assert_eq!(exposed_path(&check), expected, "{check:?}");
        }
    }
}
