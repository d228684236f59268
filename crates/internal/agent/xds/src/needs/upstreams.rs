//! The services that a sidecar, an ingress gateway or an API gateway dials.
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::PeeringTrustBundle;
use proconsul_structs::{
    discovery_chain::{CompiledDiscoveryChain, DiscoveryChainRequest, DiscoveryTarget},
    proxy::{MeshGatewayMode, Upstream},
    service::PeeringServiceMeta,
};

use super::{InstanceQuery, Instances, Reader, with_hostnames};

/// `DestinationType` of an upstream that is a prepared query.
pub(crate) const PREPARED_QUERY: &str = "prepared_query";

/// Identity of an upstream. `Display` gives the form in the names of listeners, routes and statistics: `db`, `db?dc=dc2`,
/// `db?peer=east` or `prepared_query:db`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct UpstreamId {
    /// The name of the service or of the prepared query.
    pub(crate) name: GoStr,
    /// The datacenter that the upstream names; empty if it names none.
    pub(crate) datacenter: GoStr,
    /// The peer; empty for a service of this cluster.
    pub(crate) peer: GoStr,
    pub(crate) is_prepared_query: bool,
}

impl UpstreamId {
    pub(crate) fn of(upstream: &Upstream) -> Self {
        Self {
            name: upstream.destination_name.clone(),
            datacenter: upstream.datacenter.clone(),
            peer: upstream.destination_peer.clone(),
            is_prepared_query: upstream.destination_type == PREPARED_QUERY,
        }
    }

    /// A service of this datacenter.
    pub(crate) fn service(name: GoStr) -> Self {
        Self { name, ..Self::default() }
    }

    /// A service that is imported from a peer.
    pub(crate) fn peered(name: GoStr, peer: GoStr) -> Self {
        Self { name, peer, ..Self::default() }
    }

    /// The service of a chain's target: in its peer, or else in its datacenter.
    pub(crate) fn of_target(target: &DiscoveryTarget) -> Self {
        let datacenter = if target.peer.is_empty() { target.datacenter.clone() } else { GoStr::EMPTY };
        Self { datacenter, ..Self::peered(target.service.clone(), target.peer.clone()) }
    }

    /// The upstream `*`, which has the central defaults of a transparent proxy's upstreams.
    pub(crate) fn wildcard() -> Self {
        Self::service(GoStr::from_static("*"))
    }
}

impl fmt::Display for UpstreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_prepared_query {
            write!(f, "{PREPARED_QUERY}:")?;
        }
        match (self.peer.is_empty(), self.datacenter.is_empty()) {
            (false, _) => write!(f, "{}?peer={}", self.name, self.peer),
            (true, false) => write!(f, "{}?dc={}", self.name, self.datacenter),
            (true, true) => write!(f, "{}", self.name),
        }
    }
}

/// The upstreams of a proxy. Whatever the token may not read, or another datacenter has not answered, is missing from the maps.
#[derive(Clone, Debug, Default)]
pub(crate) struct Upstreams {
    /// The settings of a sidecar's upstreams: registered upstreams, central upstreams, `*`, and the telemetry collector.
    pub(crate) config: BTreeMap<UpstreamId, Upstream>,
    /// The upstreams that a transparent proxy has through intentions and through imports from peers.
    pub(crate) implicit: BTreeSet<UpstreamId>,
    /// The upstreams that are services of this cluster.
    pub(crate) chains: BTreeMap<UpstreamId, UpstreamChain>,
    /// Services of peers, both upstreams and [targets of chains](UpstreamId::of_target).
    pub(crate) peered: BTreeMap<UpstreamId, PeeredUpstream>,
    /// The trust bundles of their peers, by the peer's name.
    pub(crate) peer_bundles: BTreeMap<GoStr, Arc<PeeringTrustBundle>>,
    /// The mesh gateways of this datacenter. They are read only for services of peers.
    pub(crate) local_gateways: Option<Instances>,
}

/// The discovery chain of an upstream, with the instances behind it.
#[derive(Clone, Debug, Default)]
pub(crate) struct UpstreamChain {
    pub(crate) chain: Arc<CompiledDiscoveryChain>,
    /// The instances of each target in this cluster, by target ID, after the filter of its subset. A transparent proxy also has the
    /// instances of the chain's own service under [`chain_id`], even if the chain does not lead there.
    pub(crate) endpoints: BTreeMap<GoStr, Instances>,
    /// The mesh gateways through which targets in other datacenters are dialled, by the datacenter of the gateways.
    pub(crate) gateways: BTreeMap<GoStr, Instances>,
    /// The addresses that a transparent proxy dials directly, by target ID. No set is empty, and an address occurs once in a snapshot.
    pub(crate) passthrough: BTreeMap<GoStr, BTreeSet<GoStr>>,
}

/// The instances of a service that is imported from a peer.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeeredUpstream {
    pub(crate) instances: Instances,
    /// Some instances have host names, and `instances` has only these. Their cluster uses DNS instead of EDS.
    pub(crate) uses_hostnames: bool,
}

/// Returns the ID that the chain's own service has as a target: `name.namespace.partition.datacenter`.
pub(crate) fn chain_id(chain: &CompiledDiscoveryChain) -> GoStr {
    [&*chain.service_name, &*chain.namespace, &*chain.partition, &*chain.datacenter].join(&b'.').into()
}

/// Returns true if the upstream has a separate listener, on a port or a unix socket.
pub(crate) fn is_explicit(upstream: &Upstream) -> bool {
    upstream.local_bind_port != 0 || !upstream.local_bind_socket_path.is_empty()
}

impl Upstreams {
    /// Returns the settings of a sidecar's upstream, or else the defaults under `*`.
    pub(crate) fn config_of(&self, id: &UpstreamId) -> Option<&Upstream> {
        self.config.get(id).or_else(|| self.config.get(&UpstreamId::wildcard()))
    }

    /// Returns true if a sidecar gets resources for the upstream: it has a separate listener, or it is implicit.
    pub(crate) fn is_dialled(&self, id: &UpstreamId) -> bool {
        self.implicit.contains(id) || self.config_of(id).is_some_and(is_explicit)
    }

    /// Iterates over the services of peers whose trust bundles are known.
    pub(crate) fn trusted_peered(&self) -> impl Iterator<Item = (&UpstreamId, &PeeredUpstream)> {
        self.peered.iter().filter(|(id, _)| self.peer_bundles.contains_key(&id.peer))
    }

    /// Returns the SNI, the SPIFFE IDs and the protocol that a peer has exported for a service; `None`: it has no instance.
    pub(crate) fn peer_meta(&self, id: &UpstreamId) -> Option<&PeeringServiceMeta> {
        self.peered.get(id)?.instances.first()?.service.as_ref()?.connect.peer_meta.as_ref()
    }

    /// Reads a discovery chain and all that its targets need, and adds them as the upstream `id`. An upstream that is there already
    /// stays as it is. The request needs no `datacenter` and no query options.
    pub(crate) fn add_chain(&mut self, reader: &mut Reader<'_>, id: &UpstreamId, request: DiscoveryChainRequest) {
        if self.chains.contains_key(id) {
            return;
        }
        let Some(chain) = reader.chain(request) else { return };
        let here = reader.environment().datacenter.clone();
        let mut upstream = UpstreamChain { chain: Arc::clone(&chain), ..UpstreamChain::default() };
        for target in chain.targets.iter().flat_map(BTreeMap::values) {
            let mode = &target.mesh_gateway.mode;
            if target.peer.is_empty() {
                let instances = reader.instances(InstanceQuery {
                    datacenter: target.datacenter.clone(),
                    filter: target.subset.filter.clone(),
                    ..InstanceQuery::connect(&target.service)
                });
                upstream.endpoints.extend(instances.map(|instances| (target.id.clone(), instances)));
            } else {
                self.add_peered(reader, &UpstreamId::of_target(target), *mode == MeshGatewayMode::Local);
            }
            let gateways_in = match mode {
                MeshGatewayMode::Local => &here,
                MeshGatewayMode::Remote if target.peer.is_empty() => &target.datacenter,
                _ => continue,
            };
            if target.datacenter != here {
                upstream.gateways.extend(reader.mesh_gateways(gateways_in).map(|found| (gateways_in.clone(), found)));
            }
        }
        self.chains.insert(id.clone(), upstream);
    }

    /// Reads the instances of a peer's service and the peer's trust bundle.
    pub(super) fn add_peered(&mut self, reader: &mut Reader<'_>, id: &UpstreamId, needs_local_gateways: bool) {
        let query = InstanceQuery {
            datacenter: id.datacenter.clone(),
            peer: id.peer.clone(),
            ..InstanceQuery::connect(&id.name)
        };
        if let Some(all) = reader.instances(query) {
            let named = with_hostnames(&all, b"");
            let uses_hostnames = !named.is_empty();
            let instances = if uses_hostnames { named } else { all };
            self.peered.insert(id.clone(), PeeredUpstream { instances, uses_hostnames });
        }
        self.peer_bundles.extend(reader.trust_bundle(&id.peer).map(|bundle| (id.peer.clone(), bundle)));
        if needs_local_gateways {
            self.local_gateways = reader.mesh_gateways(&GoStr::EMPTY);
        }
    }
}
