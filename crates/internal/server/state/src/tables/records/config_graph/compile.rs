//! Compiles a discovery chain into the form that proxies get: maps of its nodes and targets.

use std::collections::{BTreeMap, BTreeSet};

use proconsul_msgpack::GoStr;
use proconsul_structs::List;
use proconsul_structs::config_entry::{
    ServiceRoute, ServiceRouteDestination, ServiceRouteHttpMatch, ServiceRouteMatch, ServiceRouter,
};
use proconsul_structs::discovery_chain::{
    CompiledDiscoveryChain, DiscoveryGraphNode, DiscoveryGraphNodeType, DiscoveryRoute, DiscoveryTarget,
};
use proconsul_structs::proxy::EnvoyExtension;
use proconsul_types::WireText;

use super::DEFAULT;
use super::chain::{Chain, Hop, Step, node_key, qualified};
use super::endpoints::{Endpoints, is_blank};
use super::scope::Scope;
use super::splits::Splitters;
use crate::tables::records::refusal::refuse_if;

/// Bytes of names and filters in the targets of one chain, at most. Each failover target repeats its subset's filter.
const TARGETS_BYTES_MAX: usize = 16 << 20;

/// Compiles all of a chain but its virtual IPs.
pub(super) fn compile(chain: &Chain<'_>, mut endpoints: Endpoints<'_>) -> Result<CompiledDiscoveryChain, WireText> {
    let (resolution, scope) = (&chain.resolution, &chain.resolution.scope);
    let mut nodes = dividing_nodes(chain)?;
    nodes.extend(resolution.primary.iter().map(|(id, end)| endpoints.node(id, end)));
    let targets = by_id(resolution.targets().map(|it| endpoints.target(it)))?;
    let protocol = endpoints.overrides.protocol.over(resolution.protocol.clone());
    let key = |node: &DiscoveryGraphNode| node_key(&node.node_type, &node.name);
    Ok(CompiledDiscoveryChain {
        service_name: scope.service.clone(),
        namespace: DEFAULT.into(),
        partition: DEFAULT.into(),
        datacenter: resolution.datacenter.into(),
        customization_hash: endpoints.overrides.hash(),
        default: !chain.divides_traffic() && scope.resolver(scope.service).is_none_or(is_blank),
        protocol,
        service_meta: scope.defaults(scope.service).and_then(|own| own.meta.clone()),
        envoy_extensions: extensions(scope),
        start_node: nodes.first().map(key).unwrap_or_default(),
        nodes: Some(nodes.into_iter().map(|node| (key(&node), node)).collect()),
        targets: Some(targets),
        ..CompiledDiscoveryChain::default()
    })
}

fn by_id(targets: impl Iterator<Item = DiscoveryTarget>) -> Result<BTreeMap<GoStr, DiscoveryTarget>, WireText> {
    let (mut all, mut bytes) = (BTreeMap::new(), 0);
    for target in targets {
        bytes += target.id.len() + target.name.len() + target.sni.len() + target.subset.filter.len();
        refuse_if!(
            bytes > TARGETS_BYTES_MAX,
            "the chain's targets exceed {TARGETS_BYTES_MAX} bytes: list fewer, or shorten filters"
        );
        all.insert(target.id.clone(), target);
    }
    Ok(all)
}

/// The router, then the outermost splitters.
fn dividing_nodes(chain: &Chain<'_>) -> Result<Vec<DiscoveryGraphNode>, WireText> {
    let hops = chain.hops(Step::Start);
    let mut nodes = Vec::from_iter(chain.resolution.scope.router().map(|router| router_node(router, hops)));
    let (mut splitters, mut done) = (Splitters::of(chain), BTreeSet::new());
    for hop in hops {
        if let Hop::Splitter(service) = hop
            && done.insert(service)
        {
            nodes.push(splitters.node(service)?);
        }
    }
    Ok(nodes)
}

fn router_node(router: &ServiceRouter, hops: &[Hop<'_>]) -> DiscoveryGraphNode {
    let routes = router.routes.iter().flatten().cloned().chain([catch_all(&router.name)]).zip(hops);
    DiscoveryGraphNode {
        node_type: DiscoveryGraphNodeType::Router,
        name: qualified(&router.name),
        routes: Some(routes.map(|(it, hop)| DiscoveryRoute { definition: Some(it), next_node: hop.key() }).collect()),
        ..DiscoveryGraphNode::default()
    }
}

/// Last route of every router.
fn catch_all(service: &GoStr) -> ServiceRoute {
    let http = Some(ServiceRouteHttpMatch { path_prefix: "/".into(), ..Default::default() });
    let (service, namespace, partition) = (service.clone(), DEFAULT.into(), DEFAULT.into());
    ServiceRoute {
        matching: Some(ServiceRouteMatch { http, ..Default::default() }),
        destination: Some(ServiceRouteDestination { service, namespace, partition, ..Default::default() }),
        ..Default::default()
    }
}

/// Extensions of all proxies, then the service's extensions.
fn extensions(scope: &Scope<'_>) -> List<EnvoyExtension> {
    let mut all = scope.global().and_then(|global| global.envoy_extensions.clone());
    if let Some(own @ [_, ..]) = scope.defaults(scope.service).and_then(|own| own.envoy_extensions.as_deref()) {
        all.get_or_insert_default().extend_from_slice(own);
    }
    all
}
