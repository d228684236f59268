//! Compiles the resolver nodes and targets at which a discovery chain ends, with the settings of their services.

use std::collections::BTreeMap;

use proconsul_msgpack::GoStr;
use proconsul_structs::GoDuration;
use proconsul_structs::config_entry::ServiceResolver;
use proconsul_structs::discovery_chain::{
    DiscoveryFailover, DiscoveryGraphNode, DiscoveryGraphNodeType, DiscoveryPrioritizeByLocality, DiscoveryResolver,
    DiscoveryTarget,
};
use proconsul_structs::node::Locality;
use proconsul_structs::proxy::MeshGatewayMode;

use super::DEFAULT;
use super::overrides::Overrides;
use super::resolution::Primary;
use super::scope::Scope;
use super::target::Target;

/// Time limit of a connection attempt that no resolver sets: 5 s.
const CONNECT_TIMEOUT: GoDuration = GoDuration(5_000_000_000);

/// Facts from which the ends of one chain are compiled.
pub(super) struct Endpoints<'a> {
    pub(super) scope: &'a Scope<'a>,
    pub(super) overrides: Overrides,
    pub(super) trust_domain: GoStr,
    /// Localities of peers, by their names as the entries spell them.
    pub(super) localities: BTreeMap<GoStr, Locality>,
}

impl Endpoints<'_> {
    /// Compiles the node at which routes and splits end.
    pub(super) fn node(&mut self, id: &GoStr, end: &Primary<'_>) -> DiscoveryGraphNode {
        let entry = self.scope.resolver(end.target.service);
        let failover = end.failover.filter(|_| !end.standbys.is_empty()).map(|own| DiscoveryFailover {
            targets: Some(end.standbys.clone()),
            policy: own.policy.clone().or_else(|| self.scope.global()?.failover_policy.clone()),
            regions: None,
        });
        let resolver = DiscoveryResolver {
            default: entry.is_none_or(is_blank),
            connect_timeout: self.connect_timeout(entry),
            request_timeout: entry.map(|entry| entry.request_timeout).unwrap_or_default(),
            target: id.clone(),
            failover,
        };
        DiscoveryGraphNode {
            node_type: DiscoveryGraphNodeType::Resolver,
            name: id.clone(),
            resolver: Some(resolver),
            load_balancer: entry.and_then(|entry| entry.load_balancer.clone()),
            ..DiscoveryGraphNode::default()
        }
    }

    /// Compiles a target.
    pub(super) fn target(&mut self, target: Target<'_>) -> DiscoveryTarget {
        let entry = self.scope.resolver(target.service);
        let name = target.sni(&self.trust_domain);
        self.with_transport(
            DiscoveryTarget {
                id: target.id(),
                service: target.service.into(),
                service_subset: target.subset.into(),
                namespace: target.namespace.into(),
                partition: target.partition.into(),
                datacenter: target.datacenter.into(),
                peer: target.peer.into(),
                locality: self.localities.get(target.peer).cloned(),
                subset: entry.and_then(|entry| entry.subsets.as_ref()?.get(target.subset)).cloned().unwrap_or_default(),
                prioritize_by_locality: self.priority(target, entry),
                sni: name.clone(),
                name,
                ..DiscoveryTarget::default()
            },
            entry,
        )
    }

    /// Adds the way in which proxies connect. A service outside the mesh has its own server name, and no gateway in front.
    fn with_transport(&mut self, mut target: DiscoveryTarget, entry: Option<&ServiceResolver>) -> DiscoveryTarget {
        target.connect_timeout = self.connect_timeout(entry);
        let (own, global) = (self.scope.defaults(&target.service), self.scope.global());
        if let Some(own) = own.filter(|own| !own.external_sni.is_empty()) {
            return DiscoveryTarget { external: true, sni: own.external_sni.clone(), ..target };
        }
        let own_mode = own.map(|own| &own.mesh_gateway.mode).filter(|mode| **mode != MeshGatewayMode::Inherited);
        let mode = own_mode.or(global.map(|global| &global.mesh_gateway.mode));
        target.mesh_gateway.mode = self.overrides.mesh_gateway.over(mode.cloned().unwrap_or_default());
        target.transparent_proxy.dialed_directly = own.is_some_and(|own| own.transparent_proxy.dialed_directly)
            || global.is_some_and(|global| global.transparent_proxy.dialed_directly);
        target
    }

    fn connect_timeout(&mut self, entry: Option<&ServiceResolver>) -> GoDuration {
        let own = entry.map(|entry| entry.connect_timeout).filter(|own| *own > GoDuration::ZERO);
        self.overrides.connect_timeout.over(own.unwrap_or(CONNECT_TIMEOUT))
    }

    fn priority(&self, target: Target<'_>, entry: Option<&ServiceResolver>) -> Option<DiscoveryPrioritizeByLocality> {
        let own = entry.and_then(|entry| entry.prioritize_by_locality.as_ref());
        let mode = own.or_else(|| self.scope.global()?.prioritize_by_locality.as_ref())?.mode.clone();
        let is_local = target.peer.is_empty() && target.partition == DEFAULT.as_bytes();
        is_local.then_some(DiscoveryPrioritizeByLocality { mode })
    }
}

/// True if a resolver sets nothing.
pub(super) fn is_blank(entry: &ServiceResolver) -> bool {
    matches!(entry, ServiceResolver { redirect: None, load_balancer: None, prioritize_by_locality: None, .. })
        && [entry.connect_timeout, entry.request_timeout] == [GoDuration::ZERO; 2]
        && entry.default_subset.is_empty()
        && entry.subsets.iter().all(BTreeMap::is_empty)
        && entry.failover.iter().all(BTreeMap::is_empty)
}
