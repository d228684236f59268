//! Condenses the instances of services into one summary per service.
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use proconsul_msgpack::{GoStr, Wire};
use proconsul_structs::{
    List, Map, Shared,
    catalog::ServiceName,
    check::{CRITICAL, HealthCheck, PASSING, WARNING},
    gateway::GatewayService,
    health::CheckServiceNode,
    internal::{IndexedNodesWithGateways, IndexedServiceDump},
    node::Node,
    proxy::ProxyMode,
    service::{NodeService, ServiceKind},
    topology::{IndexedServiceTopology, IntentionDecisionSummary},
};

/// Key of a service's metadata for the system that registered it, such as Kubernetes.
const EXTERNAL_SOURCE_META: &[u8] = b"external-source";

/// Source of an upstream that is only a name in the routing configuration, without instances.
const ROUTING_CONFIG: &str = "routing-config";

#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(super) struct ServiceSummary {
    #[wire(omit_empty)]
    kind: ServiceKind,
    name: GoStr,
    datacenter: GoStr,
    tags: List<GoStr>,
    nodes: List<GoStr>,
    external_sources: List<GoStr>,
    instance_count: u64,
    checks_passing: u64,
    checks_warning: u64,
    checks_critical: u64,
    gateway_config: GatewaySummary,
    /// True if the service has proxies, and all its proxies are transparent.
    transparent_proxy: bool,
    connect_native: bool,
    #[wire(omit_empty)]
    peer_name: GoStr,
}

#[derive(Wire, Clone, Debug, Default, PartialEq)]
struct GatewaySummary {
    /// For a gateway: the number of services behind it.
    #[wire(omit_empty)]
    associated_service_count: u64,
    /// For a service behind a gateway: its addresses at the gateway.
    #[wire(omit_empty)]
    addresses: List<GoStr>,
}

#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(super) struct ListedService {
    #[wire(embed)]
    summary: ServiceSummary,
    connected_with_proxy: bool,
    connected_with_gateway: bool,
}

#[derive(Wire, Clone, Debug, Default, PartialEq)]
struct Neighbour {
    #[wire(embed)]
    summary: ServiceSummary,
    source: GoStr,
    intention: IntentionDecisionSummary,
}

#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub(super) struct TopologySummary {
    protocol: GoStr,
    transparent_proxy: bool,
    upstreams: Vec<Neighbour>,
    downstreams: Vec<Neighbour>,
    #[wire("FilteredByACLs")]
    filtered_by_acls: bool,
}

/// Summarizes all services, with their links to proxies and gateways.
pub(super) fn listing(dump: &IndexedNodesWithGateways) -> Vec<ListedService> {
    let tallies = Tallies::of([&dump.nodes, &dump.imported_nodes].into_iter().flatten().flatten());
    let (mut behind_known_gateway, mut linked) = (HashSet::new(), HashMap::<_, u64>::new());
    for link in dump.gateways.iter().flatten() {
        *linked.entry(&link.gateway.name).or_default() += 1;
        if tallies.0.contains_key(&(link.gateway.name.clone(), GoStr::EMPTY)) {
            behind_known_gateway.insert(&link.service.name);
        }
    }
    let listed = |tally: Tally<'_>| {
        let connected_with_proxy = tally.all_proxies_transparent.is_some();
        let mut listed = ListedService { summary: tally.finish(), connected_with_proxy, connected_with_gateway: false };
        let summary = &mut listed.summary;
        if summary.peer_name.is_empty() {
            listed.connected_with_gateway = summary.instance_count > 0 && behind_known_gateway.contains(&summary.name);
            summary.gateway_config.associated_service_count = linked.get(&summary.name).copied().unwrap_or(0);
        }
        listed
    };
    tallies.0.into_values().map(listed).collect()
}

/// Lists services of which only the names are known.
pub(super) fn by_name(names: Vec<ServiceName>, datacenter: &GoStr) -> Vec<ListedService> {
    let listed =
        |service: ServiceName| ListedService { summary: named(service.name, datacenter), ..Default::default() };
    names.into_iter().map(listed).collect()
}

fn named(name: GoStr, datacenter: &GoStr) -> ServiceSummary {
    ServiceSummary { name, datacenter: datacenter.clone(), ..Default::default() }
}

/// Summarizes the services behind a gateway. A service without configured hosts has a name in each of the DNS domains.
pub(super) fn behind_gateway(dump: &IndexedServiceDump, datacenter: &GoStr, domains: &[String]) -> Vec<ServiceSummary> {
    let mut tallies = Tallies::default();
    for row in dump.dump.iter().flatten() {
        if let Some(link) = &row.gateway_service {
            let peer = row.node.as_ref().map(|node| node.peer_name.clone()).unwrap_or_default();
            let tally = tallies.entry(&link.service.name, &peer);
            for address in gateway_addresses(link, datacenter, domains) {
                if tally.addresses.insert(address.clone()) {
                    tally.summary.gateway_config.addresses.get_or_insert_default().push(address);
                }
            }
        }
        if let (Some(node), Some(service)) = (&row.node, &row.service) {
            tallies.add(node, service, &row.checks);
        }
    }
    tallies.0.into_values().map(Tally::finish).collect()
}

fn gateway_addresses(link: &GatewayService, datacenter: &GoStr, domains: &[String]) -> Vec<GoStr> {
    let hosts: Vec<String> = match link.hosts.as_deref() {
        _ if link.port == 0 => Vec::new(),
        None | Some([]) => {
            domains.iter().map(|domain| format!("{}.ingress.{datacenter}.{domain}", link.service.name)).collect()
        }
        Some(hosts) => hosts.iter().map(GoStr::to_string).collect(),
    };
    let with_port = |host: &String| match host.trim_end_matches('.') {
        host if host.contains(':') => format!("[{host}]:{}", link.port).into(),
        host => format!("{host}:{}", link.port).into(),
    };
    hosts.iter().map(with_port).collect()
}

/// Returns true for the kinds that a topology shows. Sidecar proxies count towards their services.
pub(super) fn is_in_topology(kind: &ServiceKind) -> bool {
    matches!(kind, ServiceKind::Typical | ServiceKind::IngressGateway | ServiceKind::ApiGateway)
}

/// Summarizes the upstreams and downstreams of a service.
pub(super) fn topology(reply: IndexedServiceTopology, datacenter: &GoStr) -> TopologySummary {
    let topology = reply.service_topology.unwrap_or_default();
    let routed = topology.upstream_sources.iter().flatten().filter(|(_, source)| **source == ROUTING_CONFIG);
    let upstreams =
        without_sidecars(&topology.upstreams).chain(routed.map(|(name, _)| named(name.clone(), datacenter)));
    let upstream = |summary| neighbour(summary, &topology.upstream_sources, &topology.upstream_decisions);
    let downstream = |summary| neighbour(summary, &topology.downstream_sources, &topology.downstream_decisions);
    TopologySummary {
        protocol: topology.metrics_protocol.clone(),
        transparent_proxy: topology.transparent_proxy,
        upstreams: upstreams.map(upstream).collect(),
        downstreams: without_sidecars(&topology.downstreams).map(downstream).collect(),
        filtered_by_acls: reply.filtered_by_acls,
    }
}

fn without_sidecars(instances: &List<CheckServiceNode>) -> impl Iterator<Item = ServiceSummary> {
    let summaries = Tallies::of(instances.iter().flatten()).0.into_values().map(Tally::finish);
    summaries.filter(|summary| is_in_topology(&summary.kind))
}

fn neighbour(summary: ServiceSummary, sources: &Map<GoStr>, decisions: &Map<IntentionDecisionSummary>) -> Neighbour {
    let source = sources.as_ref().and_then(|sources| sources.get(&summary.name)).cloned().unwrap_or_default();
    let intention = decisions.as_ref().and_then(|decisions| decisions.get(&summary.name)).cloned().unwrap_or_default();
    Neighbour { summary, source, intention }
}

/// Summaries in the making, by service name and peer.
#[derive(Default)]
struct Tallies<'a>(BTreeMap<(GoStr, GoStr), Tally<'a>>);

#[derive(Default)]
struct Tally<'a> {
    summary: ServiceSummary,
    tags: BTreeSet<&'a GoStr>,
    nodes: BTreeSet<&'a GoStr>,
    external_sources: HashSet<&'a GoStr>,
    addresses: HashSet<GoStr>,
    /// Statuses by node and check ID, so that a node's check counts once for all instances on the node.
    checks: HashMap<(&'a GoStr, &'a GoStr), &'a GoStr>,
    /// `None` if the service has no proxy.
    all_proxies_transparent: Option<bool>,
}

impl<'a> Tallies<'a> {
    fn of(instances: impl Iterator<Item = &'a CheckServiceNode>) -> Self {
        let mut tallies = Self::default();
        for instance in instances {
            if let (Some(node), Some(service)) = (&instance.node, &instance.service) {
                tallies.add(node, service, &instance.checks);
            }
        }
        tallies
    }

    fn entry(&mut self, name: &GoStr, peer: &GoStr) -> &mut Tally<'a> {
        self.0.entry((name.clone(), peer.clone())).or_insert_with(|| Tally {
            summary: ServiceSummary { name: name.clone(), peer_name: peer.clone(), ..Default::default() },
            ..Tally::default()
        })
    }

    fn add(&mut self, node: &'a Node, service: &'a NodeService, checks: &'a List<Shared<HealthCheck>>) {
        let statuses = || checks.iter().flatten().map(|check| ((&node.node, &check.check_id), &check.status));
        let tally = self.entry(&service.service, &node.peer_name);
        tally.summary.kind = service.kind.clone();
        tally.summary.datacenter = node.datacenter.clone();
        tally.summary.instance_count += 1;
        tally.summary.connect_native |= service.connect.native;
        tally.nodes.insert(&node.node);
        tally.tags.extend(service.tags.iter().flatten());
        tally.checks.extend(statuses());
        let source = service.meta.as_ref().and_then(|meta| meta.get(EXTERNAL_SOURCE_META));
        if let Some(source) = source.filter(|source| !source.is_empty() && tally.external_sources.insert(source)) {
            tally.summary.external_sources.get_or_insert_default().push(source.clone());
        }
        // A service is only as healthy as its proxies.
        if service.kind == ServiceKind::ConnectProxy {
            let destination = self.entry(&service.proxy.destination_service_name, &node.peer_name);
            destination.checks.extend(statuses());
            *destination.all_proxies_transparent.get_or_insert(true) &= service.proxy.mode == ProxyMode::Transparent;
        }
    }
}

impl Tally<'_> {
    fn finish(self) -> ServiceSummary {
        let list = |set: BTreeSet<&GoStr>| (!set.is_empty()).then(|| set.into_iter().cloned().collect());
        let count = |wanted: &str| self.checks.values().filter(|status| ***status == wanted).count() as u64;
        ServiceSummary {
            checks_passing: count(PASSING),
            checks_warning: count(WARNING),
            checks_critical: count(CRITICAL),
            tags: list(self.tags),
            nodes: list(self.nodes),
            transparent_proxy: self.all_proxies_transparent == Some(true),
            ..self.summary
        }
    }
}
