//! Addresses that peers dial: servers' gRPC ports, or mesh gateways.
use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::Peering;
use proconsul_state::{Peer, Tables, WatchSet};
use proconsul_structs::{
    check::CRITICAL,
    config_entry::ConfigEntry,
    health::CheckServiceNode,
    node::Node,
    service::{CONSUL_SERVICE, ServiceKind},
};

const WAN: &[u8] = b"wan";

/// Reason why peers cannot reach this cluster, in Consul's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unreachable {
    /// Peers are to use mesh gateways, and there are none.
    #[error("servers are configured to PeerThroughMeshGateways, but no mesh gateway instances are registered")]
    NoGateway,
    /// No server in the catalog has a gRPC port.
    #[error("a grpc bind port must be specified in the configuration for all servers")]
    NoPort,
}

/// Addresses of this cluster for a token.
///
/// # Errors
/// There are none.
pub fn own(tables: &Tables) -> Result<Vec<String>, Unreachable> {
    own_among(tables, |_| true)
}

/// As [`own`], without the servers that have failed.
pub(crate) fn alive(tables: &Tables) -> Result<Vec<String>, Unreachable> {
    own_among(tables, |server| server.checks.iter().flatten().all(|check| check.status != CRITICAL))
}

/// Addresses to dial in turn: the own mesh gateways if peerings go through them, then the peer's.
pub fn to_dial(tables: &Tables, peering: &Peering) -> Vec<String> {
    let manual = &peering.manual_server_addresses;
    let mut addresses = outgoing_gateways(tables);
    addresses.extend_from_slice(if manual.is_empty() { &peering.peer_server_addresses } else { manual });
    addresses
}

/// Local addresses of the own mesh gateways; empty unless peerings go through them.
pub fn outgoing_gateways(tables: &Tables) -> Vec<String> {
    if through_gateways(tables) { gateway_addresses(tables, false) } else { Vec::new() }
}

/// True for `host:port` with a port above zero.
pub(crate) fn is_valid(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| {
        let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let is_host = bracketed.map_or_else(|| !host.contains(['[', ':', ']']), |host| !host.contains(['[', ']']));
        is_host && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}

pub(crate) fn gateways(tables: &Tables) -> Vec<CheckServiceNode> {
    tables.service_dump_of_kind(Peer::LOCAL, &ServiceKind::MeshGateway, &mut WatchSet::off()).1
}

fn own_among(tables: &Tables, is_wanted: fn(&&CheckServiceNode) -> bool) -> Result<Vec<String>, Unreachable> {
    let (addresses, lack) = if through_gateways(tables) {
        (gateway_addresses(tables, true), Unreachable::NoGateway)
    } else {
        let (_, servers) = tables.check_service_nodes(Peer::LOCAL, CONSUL_SERVICE.as_bytes(), &mut WatchSet::off());
        (servers.iter().filter(is_wanted).filter_map(server_address).collect(), Unreachable::NoPort)
    };
    if addresses.is_empty() { Err(lack) } else { Ok(addresses) }
}

fn through_gateways(tables: &Tables) -> bool {
    match tables.record::<ConfigEntry>(&[b"mesh", b"mesh"], &mut WatchSet::off()).1.as_deref() {
        Some(ConfigEntry::Mesh(mesh)) => mesh.peering.as_ref().is_some_and(|it| it.peer_through_mesh_gateways),
        _ => false,
    }
}

fn server_address(server: &CheckServiceNode) -> Option<String> {
    let meta = server.service.as_ref()?.meta.as_ref()?;
    let port = |key: &str| meta.get(key.as_bytes())?.to_str()?.parse().ok().filter(|port| *port > 0);
    Some(joined(host(server.node.as_ref()?, true), port("grpc_tls_port").or_else(|| port("grpc_port"))?))
}

fn gateway_addresses(tables: &Tables, wan: bool) -> Vec<String> {
    let address = |gateway: &CheckServiceNode| {
        let service = gateway.service.as_ref()?;
        let tagged = service.tagged_addresses.as_ref().and_then(|all| all.get(WAN)).filter(|_| wan);
        let own = tagged.map_or(&service.address, |tagged| &tagged.address);
        let port = tagged.map(|tagged| tagged.port).filter(|port| *port != 0).unwrap_or(service.port);
        Some(joined(if own.is_empty() { host(gateway.node.as_ref()?, wan) } else { own }, port))
    };
    gateways(tables).iter().filter_map(address).collect()
}

fn host(node: &Node, wan: bool) -> &GoStr {
    let tagged = node.tagged_addresses.as_ref().and_then(|all| all.get(WAN));
    tagged.filter(|host| wan && !host.is_empty()).unwrap_or(&node.address)
}

fn joined(host: &GoStr, port: i64) -> String {
    if host.contains(&b':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
