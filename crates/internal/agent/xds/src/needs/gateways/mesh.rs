//! What a mesh gateway needs.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::{PeeringListRequest, PeeringListResponse};
use proconsul_structs::{
    Shared,
    catalog::DatacentersRequest,
    config_entry::{ConfigEntry, ConfigEntryKind, ServiceResolver, UpstreamLimits},
    connect_ca::IssuedCert,
    discovery_chain::DiscoveryChainRequest,
    health::CheckServiceNode,
    methods::{catalog, federation_state, internal},
    query::DcSpecificRequest,
    service::{CONSUL_SERVICE, ServiceAddress},
};

use super::LocalService;
use crate::needs::{InstanceQuery, Instances, Reader, Registration, TrustBundles, UpstreamChain};

/// Service metadata with which a mesh gateway also carries the traffic between the servers of different datacenters, if it is `1`.
const WAN_FEDERATION_KEY: &[u8] = b"consul-wan-federation";

/// Pause between two calls of `Catalog.ListDatacenters`, which cannot block.
const DATACENTERS_INTERVAL: Duration = Duration::from_secs(5);

const PEERING_LIST: &str = "/hashicorp.consul.internal.peering.PeeringService/PeeringList";

/// What a mesh gateway needs.
#[derive(Clone, Debug, Default)]
pub(crate) struct MeshGateway {
    /// The services of this datacenter that accept mesh connections, by name.
    pub(crate) services: BTreeMap<GoStr, LocalService>,
    /// The mesh gateways of each datacenter that has any. This datacenter occurs only with WAN federation.
    pub(crate) datacenters: BTreeMap<GoStr, Instances>,
    /// The gateway carries the traffic between the servers of different datacenters.
    pub(crate) federates: bool,
    /// The gateway carries the peering streams between servers.
    pub(crate) carries_peerings: bool,
    /// The servers of this datacenter. They are read only if the gateway carries their traffic.
    pub(crate) servers: Instances,
    /// The addresses of the peers that this cluster dials through the gateway, by the SNI of each peer's servers.
    pub(crate) peer_servers: Arc<BTreeMap<String, Vec<ServiceAddress>>>,
    /// The instances of each service that is imported from a peer. No list is empty.
    pub(crate) imports: Vec<Instances>,
    /// The services with instances that are exported to peers, by name.
    pub(crate) exports: BTreeMap<GoStr, Export>,
    /// The trust bundles of all peers.
    pub(crate) bundles: TrustBundles,
    /// The leaf with which the gateway terminates TLS for exported HTTP services. It is requested only if something is exported.
    pub(crate) leaf: Option<Arc<IssuedCert>>,
    /// The upstream limits in the gateway's own `service-defaults`.
    pub(crate) limits: Option<UpstreamLimits>,
}

/// A service that is exported to peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Export {
    /// The names of the peers, sorted.
    pub(crate) peers: Vec<GoStr>,
    /// The service's discovery chain, with the instances of its targets in this datacenter.
    pub(crate) upstream: UpstreamChain,
}

pub(super) fn gather(reader: &mut Reader<'_>, registration: &Registration) -> Option<MeshGateway> {
    let name = &registration.service;
    let federates = registration.meta.get(WAN_FEDERATION_KEY).is_some_and(|value| value == "1");
    let mesh = reader.entry(ConfigEntryKind::Mesh, &GoStr::from_static("mesh"));
    let carries_peerings = matches!(&mesh, Some(Some(ConfigEntry::Mesh(mesh)))
        if mesh.peering.as_ref().is_some_and(|peering| peering.peer_through_mesh_gateways));
    let servers = if federates || carries_peerings {
        reader.instances(InstanceQuery::service(&GoStr::from_static(CONSUL_SERVICE)))
    } else {
        Some(Instances::default())
    };
    let peer_servers = carries_peerings
        .then(|| reader.grpc(PEERING_LIST, b"", &PeeringListRequest::default(), dialled_peers))
        .flatten();
    let limits = match reader.entry(ConfigEntryKind::ServiceDefaults, name).flatten() {
        Some(ConfigEntry::ServiceDefaults(entry)) => {
            entry.upstream_config.as_ref().and_then(|config| config.defaults.as_ref()?.limits.clone())
        }
        _ => None,
    };
    let datacenters = datacenters(reader, federates);
    let bundles = reader.trust_bundles(name, true);
    let mut imports = Vec::new();
    for bundle in bundles.iter().flat_map(|bundles| bundles.iter()) {
        imports.extend(imported_from(reader, &bundle.peer_name.as_str().into()));
    }
    let exported = reader.get::<internal::ExportedPeeredServices>(b"", DcSpecificRequest::default());
    let services = local_services(reader)?;

    let mut peers_by_service = BTreeMap::<GoStr, Vec<GoStr>>::new();
    for (peer, names) in exported?.services.iter().flatten() {
        for service in names.iter().flatten() {
            peers_by_service.entry(service.name.clone()).or_default().push(peer.clone());
        }
    }
    let leaf = if peers_by_service.is_empty() { None } else { reader.mesh_gateway_leaf() };
    let exports = peers_by_service.into_iter().filter_map(|(service, peers)| {
        let upstream = exported_chain(reader, &service, &services)?;
        Some((service, Export { peers, upstream }))
    });
    Some(MeshGateway {
        exports: exports.collect(),
        services,
        datacenters,
        federates,
        carries_peerings,
        servers: servers?,
        peer_servers: peer_servers.unwrap_or_default(),
        imports,
        bundles: bundles?,
        leaf,
        limits,
    })
}

fn local_services(reader: &mut Reader<'_>) -> Option<BTreeMap<GoStr, LocalService>> {
    let entries = reader.entries(ConfigEntryKind::ServiceResolver);
    let list = reader.get::<catalog::ServiceList>(b"", DcSpecificRequest::default());
    let (entries, list) = (entries?, list?);
    let resolvers: BTreeMap<&GoStr, &Shared<ServiceResolver>> = entries
        .iter()
        .filter_map(|entry| match entry {
            ConfigEntry::ServiceResolver(resolver) => Some((&resolver.name, resolver)),
            _ => None,
        })
        .collect();
    let services = list.services.iter().flatten().filter_map(|service| {
        let resolver = resolvers.get(&service.name).copied().cloned();
        Some((service.name.clone(), LocalService::read(reader, &InstanceQuery::connect(&service.name), resolver)?))
    });
    Some(services.collect())
}

/// Reads the mesh gateways of other datacenters.
///
/// With WAN federation there are two sources: the datacenter itself, and its federation state. The source with the later registration
/// wins. Otherwise a gateway that has moved would never be found, because a query to its datacenter goes to its old address.
fn datacenters(reader: &mut Reader<'_>, federates: bool) -> BTreeMap<GoStr, Instances> {
    let mut found = BTreeMap::new();
    let names = reader.poll::<catalog::ListDatacenters>(b"", DatacentersRequest::default(), DATACENTERS_INTERVAL);
    let here = &reader.environment().datacenter;
    for name in names.iter().flat_map(|names| names.iter()).filter(|name| *name != here) {
        let gateways = reader.mesh_gateways(name).filter(|gateways| !gateways.is_empty());
        found.extend(gateways.map(|gateways| (name.clone(), gateways)));
    }
    let states = federates.then(|| reader.get::<federation_state::ListMeshGateways>(b"", DcSpecificRequest::default()));
    for (name, gateways) in states.iter().flatten().flat_map(|states| states.datacenter_nodes.iter().flatten()) {
        let Some(gateways) = gateways.as_ref().filter(|gateways| !gateways.is_empty()) else { continue };
        if found.get(name).is_none_or(|direct| latest_index(gateways) > latest_index(direct)) {
            found.insert(name.clone(), Arc::new(gateways.clone()));
        }
    }
    found
}

fn latest_index(gateways: &[CheckServiceNode]) -> Option<u64> {
    gateways.iter().filter_map(|gateway| Some(gateway.service.as_ref()?.raft_index.modify_index)).max()
}

fn imported_from(reader: &mut Reader<'_>, peer: &GoStr) -> Vec<Instances> {
    let request = DcSpecificRequest { peer_name: peer.clone(), ..Default::default() };
    let Some(list) = reader.get::<catalog::ServiceList>(format!("?peer={peer}").as_bytes(), request) else {
        return Vec::new();
    };
    let imports = list.services.iter().flatten().filter_map(|service| {
        reader.instances(InstanceQuery { peer: peer.clone(), ..InstanceQuery::connect(&service.name) })
    });
    imports.filter(|instances| !instances.is_empty()).collect()
}

/// Reads the chain of an exported service that has instances. Its targets in other datacenters and in peers get no instances: a peer
/// reaches only what is in the cluster that has exported the service.
fn exported_chain(
    reader: &mut Reader<'_>,
    service: &GoStr,
    services: &BTreeMap<GoStr, LocalService>,
) -> Option<UpstreamChain> {
    services.get(service)?;
    let chain = reader.chain(DiscoveryChainRequest { name: service.clone(), ..Default::default() })?;
    let here = &reader.environment().datacenter;
    let targets = chain.targets.iter().flat_map(BTreeMap::values);
    let endpoints =
        targets.filter(|target| target.peer.is_empty() && target.datacenter == *here).filter_map(|target| {
            let local = services.get(&target.service)?;
            let subset = &target.service_subset;
            let instances = if subset.is_empty() { &local.instances } else { local.subsets.get(subset)? };
            Some((target.id.clone(), Arc::clone(instances)))
        });
    let endpoints = endpoints.collect();
    Some(UpstreamChain { chain, endpoints, ..UpstreamChain::default() })
}

/// Returns the addresses of the peers that this cluster dials. If two peerings lead to the same servers, the later change wins.
fn dialled_peers(mut list: PeeringListResponse) -> BTreeMap<String, Vec<ServiceAddress>> {
    list.peerings.sort_by_key(|peering| peering.modify_index);
    let dialled = list.peerings.into_iter().filter_map(|peering| {
        let has_manual = !peering.manual_server_addresses.is_empty();
        let mut texts = if has_manual { peering.manual_server_addresses } else { peering.peer_server_addresses };
        texts.sort();
        let addresses: Vec<_> = texts.iter().filter_map(|text| host_and_port(text)).collect();
        (!addresses.is_empty()).then_some((peering.peer_server_name, addresses))
    });
    dialled.collect()
}

/// Parses `host:port` or `[IPv6]:port`.
fn host_and_port(text: &str) -> Option<ServiceAddress> {
    let (host, port) = text.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(bracketed) => bracketed.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    let port = port.parse::<u16>().ok()?.into();
    (!host.is_empty()).then(|| ServiceAddress { address: host.into(), port })
}

#[cfg(test)]
mod tests {
    use proconsul_proto::pbpeering::Peering;

    use super::*;

    fn peering(server_name: &str, modify_index: u64, learned: &[&str], manual: &[&str]) -> Peering {
        let texts = |list: &[&str]| list.iter().map(|text| (*text).to_owned()).collect();
        Peering {
            peer_server_name: server_name.to_owned(),
            modify_index,
            peer_server_addresses: texts(learned),
            manual_server_addresses: texts(manual),
            ..Peering::default()
        }
    }

    #[test]
    fn a_dialled_peer_has_the_valid_addresses_of_its_latest_peering() {
        let peerings = vec![
            peering("twice", 9, &["new.test:1"], &[]),
            peering("twice", 3, &["old.test:1"], &[]),
            peering("manual", 4, &["10.0.0.1:1"], &["[::1]:3", "10.0.0.2:2"]),
            peering("invalid", 5, &["no-port", "::1:3", ":4", "a:70000", "[::1:3"], &[]),
            peering("accepted", 6, &[], &[]),
        ];
        let found = dialled_peers(PeeringListResponse { peerings, ..Default::default() });
        let lines = found
            .iter()
            .flat_map(|(name, list)| list.iter().map(move |at| format!("{name} {} {}", at.address, at.port)));
        assert_eq!(lines.collect::<Vec<_>>(), ["manual 10.0.0.2 2", "manual ::1 3", "twice new.test 1"]);
    }
}
