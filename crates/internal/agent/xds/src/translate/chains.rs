//! The clusters, endpoints and routes of a discovery chain.
//!
//! Each resolver node gives a cluster. With failover that is an aggregate cluster over one cluster for each target, in order of
//! preference. Routers and splitters give routes.
use std::collections::{BTreeMap, btree_map::Entry};

use proconsul_envoy::{
    aggregate,
    cluster::{
        Cluster,
        cluster::{ClusterDiscoveryType, CustomClusterType, LbPolicy},
    },
    core::{HealthStatus, TransportSocket},
    endpoint::ClusterLoadAssignment,
    pack,
    route::{Route, RouteAction, WeightedCluster, route_action::ClusterSpecifier, weighted_cluster::ClusterWeight},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    config_entry::FailoverMode,
    discovery_chain::{
        CompiledDiscoveryChain, DiscoveryGraphNode, DiscoveryGraphNodeType, DiscoveryResolver, DiscoveryTarget,
    },
    proxy::MeshGatewayMode,
};

use super::{
    Context, Messages, TranslateError,
    clusters::{apply_load_balancer, apply_upstream_settings, static_cluster, without_panic_mode},
    endpoints::{Network, health_and_weight, instances_assignment},
    hatches,
    limits::{SERVICE_BYTES_MAX, expanded_bytes, route_bytes},
    names::{EXPORTED_PREFIX, FAILOVER_PREFIX, imported_service_cluster, service_spiffe_id, service_stat_name},
    routes::{HeaderChanges, hash_policies, route_for_all, route_timeout, router_route, to_cluster},
    settings::{Protocol, UpstreamSettings},
    values::{duration, items, strings},
};
use crate::needs::{UpstreamChain, UpstreamId, Upstreams};

/// A discovery chain as one proxy uses it.
#[derive(Clone, Copy)]
pub(crate) struct Chain<'a> {
    context: &'a Context<'a>,
    compiled: &'a CompiledDiscoveryChain,
    upstream: &'a UpstreamChain,
    /// The proxy's upstreams, for targets in peers; `None`: a mesh gateway serves the chain to peers.
    upstreams: Option<&'a Upstreams>,
}

impl<'a> Chain<'a> {
    /// The chain of an upstream of a sidecar, an ingress gateway or an API gateway.
    pub(crate) fn new(context: &'a Context<'a>, upstream: &'a UpstreamChain, upstreams: &'a Upstreams) -> Self {
        Self { context, compiled: &upstream.chain, upstream, upstreams: Some(upstreams) }
    }

    /// The chain of a service that a mesh gateway exports to peers. Its clusters have the prefix `exported~` and no failover, they
    /// exist only for targets in this datacenter, and they use TLS only for HTTP protocols, where the gateway has terminated it.
    pub(crate) fn exported(context: &'a Context<'a>, upstream: &'a UpstreamChain) -> Self {
        Self { context, compiled: &upstream.chain, upstream, upstreams: None }
    }

    /// The protocol of the chain's service.
    pub(crate) fn protocol(&self) -> Protocol {
        Protocol::named(&self.compiled.protocol)
    }

    /// The chain's name in the statistics of filters.
    pub(crate) fn stat_name(&self) -> String {
        service_stat_name(&self.compiled.service_name, &self.compiled.datacenter)
    }

    /// Returns the cluster of a chain without router or splitter; `None`: its target is in a peer whose trust bundle is not known.
    pub(crate) fn only_cluster(&self) -> Result<Option<String>, TranslateError> {
        self.resolver_cluster(self.node(&self.compiled.start_node)?)
    }

    /// Returns the routes of the chain's virtual host. Routes to a peer whose trust bundle is not known are left out.
    pub(crate) fn routes(&self) -> Result<Vec<Route>, TranslateError> {
        let start = self.node(&self.compiled.start_node)?;
        if start.node_type != DiscoveryGraphNodeType::Router {
            // A resolver's timeout applies only here: a router has its own, and the branches of a split share one action.
            let timeout = start.resolver.as_ref().and_then(|resolver| route_timeout(resolver.request_timeout));
            let Some(action) = self.action(start)? else { return Ok(Vec::new()) };
            self.context.reserve("its splits", route_bytes(&action))?;
            return Ok(vec![route_for_all(RouteAction { timeout, ..action })]);
        }
        // Each action is built once, and copied only if all copies fit.
        let mut actions = BTreeMap::new();
        let mut bytes = 0;
        for route in items(&start.routes) {
            let sized = match actions.entry(&route.next_node) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    new.insert(self.action(self.node(&route.next_node)?)?.map(|it| (route_bytes(&it), it)))
                }
            };
            bytes +=
                sized.as_ref().map_or(0, |(bytes, _)| *bytes) + route.definition.as_ref().map_or(0, expanded_bytes);
            if bytes > SERVICE_BYTES_MAX {
                break;
            }
        }
        self.context.reserve("its routes times their splits", bytes)?;
        let mut routes = Vec::new();
        for route in items(&start.routes) {
            if let Some(Some((_, action))) = actions.get(&route.next_node) {
                routes.push(router_route(route.definition.as_ref().unwrap_or(&Default::default()), action.clone()));
            }
        }
        Ok(routes)
    }

    /// Returns the action for the requests that match no route of the chain's router, or for all requests if it has no router.
    pub(crate) fn default_action(&self) -> Result<Option<RouteAction>, TranslateError> {
        let start = self.node(&self.compiled.start_node)?;
        self.action(items(&start.routes).last().map_or(Ok(start), |route| self.node(&route.next_node))?)
    }

    /// The action that leads to a splitter or a resolver.
    fn action(&self, node: &DiscoveryGraphNode) -> Result<Option<RouteAction>, TranslateError> {
        let action = match node.node_type {
            DiscoveryGraphNodeType::Splitter => self.split(node)?,
            _ => self.resolver_cluster(node)?.map(to_cluster),
        };
        let hash_policy = hash_policies(node.load_balancer.as_ref());
        Ok(action.map(|action| RouteAction { hash_policy, ..action }))
    }

    /// The action of a splitter; `None`: all of its targets are in peers whose trust bundles are not known.
    fn split(&self, splitter: &DiscoveryGraphNode) -> Result<Option<RouteAction>, TranslateError> {
        let mut clusters = Vec::new();
        for split in items(&splitter.splits) {
            let Some(name) = self.resolver_cluster(self.node(&split.next_node)?)? else { continue };
            let definition = split.definition.as_ref();
            let request = HeaderChanges::of(definition.and_then(|split| split.request_headers.as_ref()));
            let response = HeaderChanges::of(definition.and_then(|split| split.response_headers.as_ref()));
            clusters.push(ClusterWeight {
                name,
                // Weights are percentages with two decimals, and Envoy takes integers.
                weight: Some((split.weight * 100.0) as u32),
                request_headers_to_add: request.add,
                request_headers_to_remove: request.remove,
                response_headers_to_add: response.add,
                response_headers_to_remove: response.remove,
                ..Default::default()
            });
        }
        if clusters.is_empty() {
            let fault = self.fault("has a splitter none of whose targets is known yet");
            if self.upstreams.is_none() {
                return Err(fault);
            }
            // An error would let one upstream stop all updates of the proxy, its intentions and its leaf included.
            self.context.warnings.add(fault.to_string());
            return Ok(None);
        }
        let weighted = ClusterSpecifier::WeightedClusters(WeightedCluster { clusters, ..Default::default() });
        Ok(Some(RouteAction { cluster_specifier: Some(weighted), ..Default::default() }))
    }

    /// Adds the chain's clusters and their endpoints to `out`.
    ///
    /// `peer_mode` is the mesh gateway mode for targets in peers. That is the mode of a sidecar's upstream; gateways pass the default.
    pub(crate) fn add_clusters(
        &self,
        settings: &UpstreamSettings,
        peer_mode: &MeshGatewayMode,
        out: &mut Messages,
    ) -> Result<(), TranslateError> {
        self.context.reserve("its targets times their instances", self.clusters_bytes()?)?;
        let (first_cluster, first_endpoints) = (out.clusters.len(), out.endpoints.len());
        for node in self.compiled.nodes.iter().flat_map(|nodes| nodes.values()) {
            if let Some(resolver) = &node.resolver {
                self.add_resolver(node, resolver, settings, peer_mode, out)?;
            }
        }
        if !self.allows_hatch("envoy_cluster_json", &settings.cluster_json) {
            return Ok(());
        }
        // A default chain has exactly one cluster. The user's cluster takes its place, and gets its TLS settings and endpoints.
        if let Some(own) = hatches::parse::<Cluster>("envoy_cluster_json", &settings.cluster_json)? {
            for assignment in out.endpoints.iter_mut().skip(first_endpoints) {
                assignment.cluster_name.clone_from(&own.name);
            }
            if let Some(cluster) = out.clusters.get_mut(first_cluster) {
                *cluster = Cluster { transport_socket: cluster.transport_socket.take(), ..own };
            }
        }
        Ok(())
    }

    /// Estimates the chain's clusters and endpoints. The count stops above the limit.
    fn clusters_bytes(&self) -> Result<usize, TranslateError> {
        let mut bytes = 0;
        for resolver in self.compiled.nodes.iter().flatten().filter_map(|(_, node)| node.resolver.as_ref()) {
            let failover = resolver.failover.iter().filter(|_| self.upstreams.is_some());
            for id in std::iter::once(&resolver.target).chain(failover.flat_map(|to| items(&to.targets))) {
                let target = self.target(id)?;
                let imported =
                    self.upstreams.and_then(|upstreams| upstreams.peered.get(&UpstreamId::of_target(target)));
                let instances = self.upstream.endpoints.get(id).or(imported.map(|peered| &peered.instances));
                let gateways =
                    self.upstream.gateways.values().filter(|_| target.datacenter != self.context.datacenter.as_str());
                let dialled = instances.into_iter().chain(gateways).map(|it| it.as_slice()).max_by_key(|it| it.len());
                bytes +=
                    self.context.cluster_bytes(resolver.target.len() + target.sni.len(), dialled.unwrap_or_default());
                if bytes > SERVICE_BYTES_MAX {
                    return Ok(bytes);
                }
            }
        }
        Ok(bytes)
    }

    /// Returns whether an upstream's escape hatch is set and counts. It is ignored once config entries shape the chain.
    pub(super) fn allows_hatch(&self, key: &str, value: &str) -> bool {
        if !value.is_empty() && !self.compiled.default {
            let service = &self.compiled.service_name;
            self.context
                .warnings
                .add(format!("{key} is ignored, because {service:?} has a router, splitter or resolver"));
        }
        !value.is_empty() && self.compiled.default
    }

    fn add_resolver(
        &self,
        node: &DiscoveryGraphNode,
        resolver: &DiscoveryResolver,
        settings: &UpstreamSettings,
        peer_mode: &MeshGatewayMode,
        out: &mut Messages,
    ) -> Result<(), TranslateError> {
        let is_exported = self.upstreams.is_none();
        let primary = self.target(&resolver.target)?;
        let Some(base_name) = self.cluster_name(primary) else { return Ok(()) };
        if is_exported && primary.datacenter != self.context.datacenter.as_str() {
            self.context.warnings.add(format!("{:?} is not exported, because it is in another datacenter", primary.id));
            return Ok(());
        }
        let failover = resolver.failover.as_ref().filter(|_| !is_exported);
        let mode = failover.and_then(|failover| failover.policy.as_ref()).map(|policy| &policy.mode);
        if let Some(mode) = mode.filter(|mode| !matches!(mode, FailoverMode::Unset | FailoverMode::Sequential)) {
            return Err(self.fault(&format!("has the failover policy {mode}, which is a Consul Enterprise feature")));
        }
        let protocol = settings.protocol.unwrap_or(self.protocol());
        let connect_timeout = duration(resolver.connect_timeout);
        let mut members = Vec::new();
        for id in std::iter::once(&resolver.target).chain(failover.map(|to| items(&to.targets)).unwrap_or_default()) {
            let target = self.target(id)?;
            let transport_socket = if is_exported && !protocol.is_http() {
                None
            } else {
                let Some(socket) = self.mtls(target)? else { continue };
                Some(socket)
            };
            let name = match failover {
                Some(_) => format!("{FAILOVER_PREFIX}{}~{base_name}", members.len()),
                None => base_name.clone(),
            };
            let mut cluster = Cluster {
                alt_stat_name: name.clone(),
                common_lb_config: Some(without_panic_mode()),
                transport_socket,
                ..self.context.eds_cluster(&name, connect_timeout)
            };
            apply_upstream_settings(&mut cluster, settings, protocol);
            apply_load_balancer(&mut cluster, node.load_balancer.as_ref())?;
            out.clusters.push(cluster);
            out.endpoints.extend(self.assignment(&name, target, peer_mode));
            members.push(name);
        }
        if failover.is_some() && members.is_empty() {
            // Envoy rejects an aggregate cluster without members.
            out.clusters.push(static_cluster(&base_name, connect_timeout, Vec::new()));
        } else if failover.is_some() {
            let typed_config = Some(pack(&aggregate::ClusterConfig { clusters: members }));
            let aggregate = CustomClusterType { name: "envoy.clusters.aggregate".to_owned(), typed_config };
            out.clusters.push(Cluster {
                alt_stat_name: base_name.clone(),
                name: base_name,
                cluster_discovery_type: Some(ClusterDiscoveryType::ClusterType(aggregate)),
                connect_timeout: Some(connect_timeout),
                lb_policy: LbPolicy::ClusterProvided.into(),
                ..Default::default()
            });
        }
        Ok(())
    }

    /// The transport socket for a target; `None`: it is in a peer that has not sent its roots or an instance, which names the SNI.
    fn mtls(&self, target: &DiscoveryTarget) -> Result<Option<TransportSocket>, TranslateError> {
        let context = self.context;
        if target.peer.is_empty() {
            let (service, datacenter) = (target.service.to_str_lossy(), target.datacenter.to_str_lossy());
            let spiffe_id = service_spiffe_id(&service, &datacenter, &context.trust_domain);
            return context.outbound_mtls(target.sni.to_string(), &[spiffe_id], None).map(Some);
        }
        let known = self.upstreams.and_then(|upstreams| {
            Some((upstreams.peer_meta(&UpstreamId::of_target(target))?, upstreams.peer_bundles.get(&target.peer)?))
        });
        let Some((meta, bundle)) = known else { return Ok(None) };
        let sni = items(&meta.sni).first().map(GoStr::to_string).unwrap_or_default();
        context.outbound_mtls(sni, &strings(&meta.spiffe_id), Some(bundle)).map(Some)
    }

    /// The endpoints of a target; `None`: they are not known yet.
    fn assignment(
        &self,
        cluster: &str,
        target: &DiscoveryTarget,
        peer_mode: &MeshGatewayMode,
    ) -> Option<ClusterLoadAssignment> {
        let here = self.context.datacenter.as_str();
        if !target.peer.is_empty() {
            return imported_assignment(
                self.context,
                self.upstreams?,
                cluster,
                &UpstreamId::of_target(target),
                peer_mode,
            );
        }
        let instances = self.upstream.endpoints.get(&target.id)?;
        let only_passing = target.subset.only_passing;
        let gateways_in = match target.mesh_gateway.mode {
            MeshGatewayMode::Local if target.datacenter != here => here.as_bytes(),
            MeshGatewayMode::Remote if target.datacenter != here => target.datacenter.as_bytes(),
            _ => return Some(instances_assignment(cluster, instances, Network::SeenFrom(here), only_passing)),
        };
        // The gateways get the health of the service behind them, so that failover notices when it has no healthy instance.
        let is_healthy =
            instances.iter().any(|instance| health_and_weight(instance, only_passing).0 == HealthStatus::Healthy);
        let mut assignment =
            instances_assignment(cluster, self.upstream.gateways.get(gateways_in)?, Network::SeenFrom(here), false);
        for endpoint in assignment.endpoints.iter_mut().flat_map(|group| &mut group.lb_endpoints) {
            endpoint.set_health_status(if is_healthy { HealthStatus::Healthy } else { HealthStatus::Unhealthy });
        }
        Some(assignment)
    }

    fn resolver_cluster(&self, node: &DiscoveryGraphNode) -> Result<Option<String>, TranslateError> {
        let Some(resolver) = &node.resolver else {
            return Err(self.fault(&format!("has a {} where only a resolver can be used", node.node_type)));
        };
        Ok(self.cluster_name(self.target(&resolver.target)?))
    }

    /// The name of a target's cluster. A chain that an upstream's settings have changed gets separate clusters, with a hash in front.
    fn cluster_name(&self, target: &DiscoveryTarget) -> Option<String> {
        let name = if target.peer.is_empty() {
            target.name.to_string()
        } else {
            let bundle = self.upstreams?.peer_bundles.get(&target.peer)?;
            imported_service_cluster(&target.service.to_str_lossy(), &target.peer.to_str_lossy(), &bundle.trust_domain)
        };
        let prefix = if self.upstreams.is_none() { EXPORTED_PREFIX } else { "" };
        let hash = &self.compiled.customization_hash;
        Some(if hash.is_empty() { format!("{prefix}{name}") } else { format!("{prefix}{hash}~{name}") })
    }

    fn node(&self, name: &GoStr) -> Result<&'a DiscoveryGraphNode, TranslateError> {
        let node = self.compiled.nodes.as_ref().and_then(|nodes| nodes.get(name));
        node.ok_or_else(|| self.fault(&format!("lacks its node {name:?}")))
    }

    fn target(&self, id: &GoStr) -> Result<&'a DiscoveryTarget, TranslateError> {
        let target = self.compiled.targets.as_ref().and_then(|targets| targets.get(id));
        target.ok_or_else(|| self.fault(&format!("lacks its target {id:?}")))
    }

    fn fault(&self, predicate: &str) -> TranslateError {
        TranslateError::Part(format!("the discovery chain of {:?} {predicate}", self.compiled.service_name))
    }
}

/// The endpoints of a service that is imported from a peer: the local mesh gateways in mode `local`, and otherwise the addresses that
/// the peer has exported. `None`: they are not known yet, or they are host names, which EDS cannot carry.
pub(super) fn imported_assignment(
    context: &Context<'_>,
    upstreams: &Upstreams,
    cluster: &str,
    id: &UpstreamId,
    mode: &MeshGatewayMode,
) -> Option<ClusterLoadAssignment> {
    let (instances, network) = match mode {
        MeshGatewayMode::Local => (upstreams.local_gateways.as_ref()?, Network::SeenFrom(&context.datacenter)),
        _ => (&upstreams.peered.get(id).filter(|peered| !peered.uses_hostnames)?.instances, Network::Wan),
    };
    Some(instances_assignment(cluster, instances, network, false))
}
