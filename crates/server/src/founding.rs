//! First catalog entries of a new cluster with one server. The server registers itself as Consul's leader and agent would, so
//! that a first query returns something.
use std::{collections::BTreeMap, net::SocketAddr};

use proconsul_msgpack::GoStr;
use proconsul_state::Entry;
use proconsul_structs::{
    catalog::RegisterRequest,
    check::{HealthCheck, PASSING, SERF_CHECK_ALIVE_OUTPUT, SERF_CHECK_ID, SERF_CHECK_NAME},
    coordinate::{Coordinate, Point},
    service::{CONSUL_SERVICE, NodeService, Weights},
};

use crate::{Advertise, CONSUL_VERSION};

/// Facts about a server that it registers in the catalog.
pub(crate) struct OwnNode<'c> {
    pub(crate) node: &'c str,
    pub(crate) id: &'c str,
    pub(crate) meta: &'c BTreeMap<String, String>,
    pub(crate) datacenter: &'c str,
    /// Address that the server port listens on.
    pub(crate) bound: SocketAddr,
    pub(crate) advertise: &'c Advertise,
    /// Numbers of the gRPC ports, without TLS and with it; `None`: the port is off.
    pub(crate) grpc: [Option<u16>; 2],
}

/// Log entries that register the server. The first holds the facts that the leader knows, the second those that the agent adds.
/// They are separate so that the node's modify index is above its create index, as in Consul. The third is the node's network
/// coordinate: the origin, as there is no other node to measure a distance to.
pub(crate) fn registrations(own_node: &OwnNode<'_>) -> [Entry; 3] {
    let OwnNode { node, bound, grpc, .. } = *own_node;
    let text = |text: &str| GoStr::from(text);
    let map = |pairs: &[(&str, &str)]| -> BTreeMap<GoStr, GoStr> {
        pairs.iter().map(|(key, value)| (text(key), text(value))).collect()
    };
    let service_meta = [
        ("non_voter", "false"),
        ("raft_version", "3"),
        ("read_replica", "false"),
        ("serf_protocol_current", "2"),
        ("serf_protocol_max", "5"),
        ("serf_protocol_min", "1"),
        ("version", CONSUL_VERSION),
    ];
    let mut service_meta = map(&service_meta);
    // A port that is off is left out.
    let grpc_ports = ["grpc_port", "grpc_tls_port"].into_iter().zip(grpc);
    service_meta.extend(grpc_ports.filter_map(|(name, port)| Some((text(name), GoStr::from(port?.to_string())))));
    let by_agent = by_agent(own_node);
    let by_leader = RegisterRequest {
        node_meta: Some(map(&[("consul-version", CONSUL_VERSION)])),
        service: Some(NodeService {
            id: text(CONSUL_SERVICE),
            service: text(CONSUL_SERVICE),
            port: i64::from(bound.port()),
            weights: Some(Weights { passing: 1, warning: 1 }),
            meta: Some(service_meta),
            ..NodeService::default()
        }),
        checks: Some(vec![HealthCheck {
            node: text(node),
            check_id: text(SERF_CHECK_ID),
            name: text(SERF_CHECK_NAME),
            status: text(PASSING),
            output: text(SERF_CHECK_ALIVE_OUTPUT),
            ..HealthCheck::default()
        }]),
        tagged_addresses: None,
        ..by_agent.clone()
    };
    let [by_leader, by_agent] = [by_leader, by_agent].map(|request| Entry::Register(Box::new(request)));
    let here = Coordinate { node: text(node), coord: Some(Point::origin()), ..Coordinate::default() };
    [by_leader, by_agent, Entry::Coordinates(Box::new(Some(vec![here])))]
}

/// Registration of the node with the facts that only its agent knows.
pub(crate) fn by_agent(own_node: &OwnNode<'_>) -> RegisterRequest {
    let OwnNode { node, id, meta, datacenter, bound, advertise, .. } = *own_node;
    RegisterRequest {
        datacenter: datacenter.into(),
        id: id.into(),
        node: node.into(),
        address: advertise.lan(bound.ip()).to_string().into(),
        tagged_addresses: Some(texts(&advertise.tagged_addresses(bound.ip()))),
        node_meta: Some(node_meta(meta)),
        ..RegisterRequest::default()
    }
}

/// Metadata of the node: `node_meta`, and the keys that every agent adds.
pub(crate) fn node_meta(configured: &BTreeMap<String, String>) -> BTreeMap<GoStr, GoStr> {
    let mut meta = texts(configured);
    meta.insert("consul-network-segment".into(), GoStr::EMPTY);
    meta.insert("consul-version".into(), CONSUL_VERSION.into());
    meta
}

fn texts(pairs: &BTreeMap<String, String>) -> BTreeMap<GoStr, GoStr> {
    pairs.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into())).collect()
}
