//! The rules in which gateways differ from Consul's, and the rules that the recordings of Consul cannot show.
mod newer; // the fields of Consul 1.22 to 2.1

use std::{collections::BTreeMap, net::Ipv4Addr, sync::Arc};

use proconsul_envoy::{
    endpoint::lb_endpoint::HostIdentifier,
    hcm::HttpConnectionManager,
    listener::{FilterChain, filter::ConfigType},
    route::{route::Action, route_action::ClusterSpecifier},
    unpack,
};
use proconsul_msgpack::{GoStr, Value};
use proconsul_proto::pbpeering::PeeringTrustBundle;
use proconsul_structs::{
    Shared,
    config_entry::{
        ApiGatewayListener, ApiGatewayListenerProtocol, HttpRoute, HttpRouteRule, HttpService, ServiceResolver,
    },
    connect_ca::{CaRoot, IndexedCaRoots},
    discovery_chain::{
        CompiledDiscoveryChain, DiscoveryGraphNode, DiscoveryGraphNodeType, DiscoveryResolver, DiscoverySplit,
        DiscoveryTarget,
    },
    gateway::GatewayService,
    health::CheckServiceNode,
    intention::{Intention, IntentionAction, IntentionHttpPermission, IntentionPermission},
    node::Node,
    proxy::ConnectProxyConfig,
    service::{NodeService, PeeringServiceMeta, ServiceAddress, ServiceConnect},
    service_config::ServiceConfig,
};

use super::{api::without_repeated, edge::domains, http_routes::served_hosts};
use crate::{
    needs::{
        Environment, Instances, Kind, Snapshot, UpstreamChain, UpstreamId,
        gateways::{ApiGateway, ApiListener, LinkedService, LocalService, MeshGateway, TerminatingGateway},
    },
    translate::{Context, Messages, values::socket_address},
};

const DB: &str = "db.default.dc1.internal.t.consul";

fn texts(list: &[&str]) -> Vec<String> {
    list.iter().map(|text| (*text).to_owned()).collect()
}

fn snapshot(kind: Kind) -> Snapshot {
    let root = CaRoot { root_cert: "root".into(), ..Default::default() };
    let roots =
        IndexedCaRoots { trust_domain: "t.consul".into(), roots: Some(vec![root.into()]), ..Default::default() };
    Snapshot {
        address: GoStr::EMPTY,
        port: 8443,
        service: "gate".into(),
        tagged_addresses: Arc::default(),
        proxy: Arc::default(),
        envoy_version: None,
        environment: Arc::new(Environment {
            datacenter: "dc1".into(),
            advertise_address: Ipv4Addr::LOCALHOST.into(),
            dns_domain: "consul.".to_owned(),
            dns_alt_domain: String::new(),
            intention_default_allow: None,
            inline_certificates: false,
        }),
        roots: Arc::new(roots),
        mesh: None,
        jwt_providers: Arc::default(),
        kind,
    }
}

fn translated(snapshot: &Snapshot) -> Messages {
    let mut out = Messages::default();
    super::translate(&mut Context::new(snapshot), &mut out).unwrap();
    out
}

fn instances(address: &str, connect: ServiceConnect) -> Instances {
    let node = Node { datacenter: "dc1".into(), ..Default::default() };
    let service = NodeService { address: address.into(), port: 1, connect, ..Default::default() };
    Arc::new(vec![CheckServiceNode { node: Some(node.into()), service: Some(service.into()), checks: None }])
}

fn local_service() -> LocalService {
    LocalService { instances: instances("10.0.0.1", ServiceConnect::default()), ..LocalService::default() }
}

fn linked_db(protocol: &str) -> LinkedService {
    let mut link = GatewayService::default();
    link.service.name = "db".into();
    let proxy_config = Some([("protocol".into(), Value::Str(protocol.into()))].into());
    LinkedService {
        link: link.into(),
        local: Some(local_service()),
        config: Arc::new(ServiceConfig { proxy_config, ..Default::default() }),
        leaf: Arc::default(),
        intentions: Arc::default(),
        default_allow: true,
        bundles: Arc::default(),
    }
}

fn terminating_chains(service: LinkedService) -> Vec<FilterChain> {
    let kind = Kind::TerminatingGateway(Arc::new(TerminatingGateway { services: vec![service] }));
    translated(&snapshot(kind)).listeners.remove(0).filter_chains
}

/// A chain that splits evenly between these clusters, or that has only a resolver if there is one cluster.
fn chain(clusters: &[&str]) -> UpstreamChain {
    let (mut nodes, mut targets, mut splits) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for name in clusters.iter().copied().map(GoStr::from) {
        let resolver = Some(DiscoveryResolver { target: name.clone(), ..Default::default() });
        nodes.insert(
            name.clone(),
            DiscoveryGraphNode { node_type: DiscoveryGraphNodeType::Resolver, resolver, ..Default::default() },
        );
        targets.insert(name.clone(), DiscoveryTarget { name: name.clone(), ..Default::default() });
        splits.push(DiscoverySplit { weight: 100.0 / clusters.len() as f32, next_node: name, definition: None });
    }
    let splitter =
        DiscoveryGraphNode { node_type: DiscoveryGraphNodeType::Splitter, splits: Some(splits), ..Default::default() };
    nodes.insert("splitter".into(), splitter);
    let start_node = if clusters.len() == 1 { clusters[0] } else { "splitter" }.into();
    let chain = CompiledDiscoveryChain { start_node, nodes: Some(nodes), targets: Some(targets), ..Default::default() };
    UpstreamChain { chain: Arc::new(chain), ..UpstreamChain::default() }
}

#[test]
fn an_address_is_bound_once_under_its_first_name() {
    let address =
        |host: &str, port| Value::Map(vec![("address".into(), Value::Str(host.into())), ("Port".into(), port)]);
    let block = |name: &str, address| Value::Map(vec![(name.into(), Value::List(vec![address]))]);
    let blocks =
        vec![block("any", address("0.0.0.0", Value::Int(8443))), block("z", address("::1", Value::Str("9".into())))];
    let config = [
        ("envoy_mesh_gateway_bind_addresses".into(), Value::List(blocks)),
        ("envoy_gateway_bind_tagged_addresses".into(), Value::Str("true".into())),
    ];
    let snapshot = Snapshot {
        proxy: Arc::new(ConnectProxyConfig { config: Some(config.into()), ..Default::default() }),
        tagged_addresses: Arc::new([("wan".into(), ServiceAddress { address: "10.0.0.9".into(), port: 7 })].into()),
        ..snapshot(Kind::MeshGateway(Arc::default()))
    };
    let names: Vec<_> = translated(&snapshot).listeners.into_iter().map(|listener| listener.name).collect();
    assert_eq!(names, ["any:0.0.0.0:8443", "wan:10.0.0.9:7", "z:::1:9"]);
}

#[test]
fn a_peer_cannot_take_the_name_of_a_local_service_or_a_static_cluster() {
    let peer_meta = Some(PeeringServiceMeta { sni: Some(vec![DB.into()]), ..Default::default() });
    let needs = MeshGateway {
        services: [("db".into(), local_service())].into(),
        imports: vec![instances("10.9.9.9", ServiceConnect { peer_meta, ..Default::default() })],
        peer_servers: Arc::new(
            [DB, "local_agent"]
                .map(|name| (name.to_owned(), vec![ServiceAddress { address: "10.9.9.9".into(), port: 1 }]))
                .into(),
        ),
        ..MeshGateway::default()
    };
    let out = translated(&snapshot(Kind::MeshGateway(Arc::new(needs))));
    assert_eq!((out.clusters.len(), out.endpoints.len(), out.listeners[0].filter_chains.len()), (1, 1, 2));
    let Some(HostIdentifier::Endpoint(endpoint)) = &out.endpoints[0].endpoints[0].lb_endpoints[0].host_identifier
    else {
        panic!("no endpoint")
    };
    assert!(endpoint.address == socket_address("10.0.0.1", 1));
}

#[test]
fn a_peers_sni_is_in_one_filter_chain_of_a_service_with_subsets() {
    let resolver = ServiceResolver { subsets: Some([("v1".into(), Default::default())].into()), ..Default::default() };
    let subsets = [("v1".into(), local_service().instances)].into();
    let local = Some(LocalService { resolver: Some(resolver.into()), subsets, ..local_service() });
    let bundles = Arc::new(vec![PeeringTrustBundle { peer_name: "east".to_owned(), ..Default::default() }]);
    let chains = terminating_chains(LinkedService { local, bundles, ..linked_db("tcp") });
    let names: Vec<_> = chains.into_iter().filter_map(|chain| Some(chain.filter_chain_match?.server_names)).collect();
    assert_eq!(names, [texts(&[DB, "db.default.default.east.external.t.consul"]), vec![format!("v1.{DB}")]]);
}

#[test]
fn a_terminating_gateway_normalizes_paths_where_an_intention_matches_them() {
    for (path_prefix, expected) in [("/admin", Some(true)), ("", None)] {
        let methods = Some(vec!["POST".into()]);
        let http = Some(IntentionHttpPermission { path_prefix: path_prefix.into(), methods, ..Default::default() });
        let permission = IntentionPermission { action: IntentionAction::Deny, http, ..Default::default() };
        let intention =
            Intention { source_name: "web".into(), permissions: Some(vec![permission]), ..Default::default() };
        let intentions = Arc::new(vec![Shared::from(intention)]);
        let chains = terminating_chains(LinkedService { intentions, ..linked_db("http") });
        let Some(ConfigType::TypedConfig(config)) = &chains[0].filters[0].config_type else { panic!("no filter") };
        assert_eq!(unpack::<HttpConnectionManager>(config).unwrap().normalize_path, expected);
    }
}

#[test]
fn a_terminating_gateway_replaces_a_callers_certificate_header_unless_the_service_is_exported() {
    let peer = PeeringTrustBundle { peer_name: "east".to_owned(), ..Default::default() };
    for (peers, expected) in [(vec![], "SANITIZE_SET"), (vec![peer], "APPEND_FORWARD")] {
        let chains = terminating_chains(LinkedService { bundles: Arc::new(peers), ..linked_db("http") });
        let Some(ConfigType::TypedConfig(config)) = &chains[0].filters[0].config_type else { panic!("no filter") };
        let manager = unpack::<HttpConnectionManager>(config).unwrap();
        assert_eq!(manager.forward_client_cert_details().as_str_name(), expected);
    }
}

#[test]
fn a_rule_divides_among_its_services_and_their_splitters_and_may_have_no_service() {
    let service = |name: &str, weight| HttpService { name: name.into(), weight, ..Default::default() };
    let services = Some(vec![service("split", 3), service("plain", 1)]);
    let rules = Some(vec![HttpRouteRule { services, ..Default::default() }, HttpRouteRule::default()]);
    let listener = ApiListener {
        listener: ApiGatewayListener {
            name: "web".into(),
            protocol: ApiGatewayListenerProtocol::Http,
            ..Default::default()
        },
        http_routes: vec![HttpRoute { rules, ..Default::default() }.into()],
        ..ApiListener::default()
    };
    let mut needs = ApiGateway { listeners: vec![listener], ..ApiGateway::default() };
    needs.upstreams.chains.insert(UpstreamId::service("split".into()), chain(&["v1", "v2"]));
    needs.upstreams.chains.insert(UpstreamId::service("plain".into()), chain(&["only"]));
    let routes =
        translated(&snapshot(Kind::ApiGateway(Arc::new(needs)))).routes.remove(0).virtual_hosts.remove(0).routes;
    let targets = routes.into_iter().map(|route| {
        let Some(Action::Route(action)) = route.action else { panic!("no action") };
        match action.cluster_specifier {
            Some(ClusterSpecifier::WeightedClusters(split)) => {
                split.clusters.iter().map(|part| format!("{}={} ", part.name, part.weight.unwrap())).collect()
            }
            Some(ClusterSpecifier::Cluster(name)) => name,
            _ => String::new(),
        }
    });
    assert_eq!(targets.collect::<Vec<String>>(), ["v1=3750 v2=3750 only=2500 ", "gate-web-9b9265b"]);
}

#[test]
fn a_listener_serves_the_hosts_of_a_route_that_fit_its_own() {
    let cases: [(&str, &[&str], &[&str]); 5] = [
        ("", &[], &["*"]),
        ("a.test", &[], &["a.test"]),
        ("", &["a.test", "*.b.test"], &["a.test", "*.b.test"]),
        ("*.b.test", &["a.test", "x.b.test", "b.test"], &["x.b.test", "b.test"]),
        ("a.test", &["a.test", "x.a.test"], &["a.test"]),
    ];
    for (listener, hosts, expected) in cases {
        let hosts: Vec<_> = hosts.iter().copied().map(GoStr::from).collect();
        assert_eq!(served_hosts(&listener.into(), &hosts), expected, "{listener}");
    }
}

#[test]
fn a_host_without_a_port_also_matches_with_the_listeners_port() {
    assert_eq!(domains(texts(&["a", "b:1", "c", "c:80"]), 80), ["a", "b:1", "c", "c:80", "a:80"]);
}

#[test]
fn a_host_that_two_certificates_have_chooses_neither() {
    let sets = [&["a", "both"][..], &["b", "b", "both"]].map(|hosts| texts(hosts).into_iter().collect());
    assert_eq!(without_repeated(sets.into()), [["a"], ["b"]]);
}
