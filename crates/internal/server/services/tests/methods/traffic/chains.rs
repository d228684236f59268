//! Discovery chains and topology.
use std::io::Read;

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{
    ConfigEntry, ConfigEntryOp, ConfigEntryRequest, ProxyDefaults, ServiceDefaults, ServiceIntentions, ServiceResolver,
    ServiceSplitter,
};

use super::*;

fn configure<Kind: DeserializeOwned + Into<ConfigEntry>>(server: &Server, entry: Value) {
    let request =
        ConfigEntryRequest { op: ConfigEntryOp::Upsert, entry: typed::<Kind>(entry).into(), ..Default::default() };
    server.log(Entry::ConfigEntry(Box::new(request)));
}

fn proxy(of: &str, upstream: &str) -> Value {
    let proxy = json!({"DestinationServiceName": of, "Upstreams": [{"DestinationName": upstream}]});
    json!({"Kind": "connect-proxy", "Service": format!("{of}-proxy"), "Proxy": proxy})
}

/// Drops the index, and reduces instances to their ids.
fn as_recorded(mut reply: Value) -> Value {
    if let Some(fields) = reply.as_object_mut() {
        fields.remove("Index");
    }
    for side in ["/ServiceTopology/Upstreams", "/ServiceTopology/Downstreams"] {
        if let Some(list @ Value::Array(_)) = reply.pointer_mut(side) {
            *list = json!(texts(list, "/Service/ID"));
        }
    }
    reply
}

/// The recording is of Consul 1.21.4 under default deny: random entries and registrations for five services,
/// each followed by reads. It is a gzipped MessagePack list of method, request and outcome, with lists of random order sorted.
#[tokio::test]
async fn chains_topologies_and_upstreams_are_those_of_consul() {
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(&include_bytes!("recording.gz")[..]).read_to_end(&mut bytes).unwrap();
    let steps: Vec<(String, GoStr, Value)> = from_slice(&bytes).unwrap();
    assert_eq!(steps.len(), 2423);
    let server = server_with(|it| it.default_intention_allow = Some(false));
    for (number, (method, request, expected)) in steps.into_iter().enumerate() {
        assert_eq!(as_recorded(outcome(server.call(&method, &request).await)), expected, "step {number}, {method}");
    }
}

#[tokio::test]
async fn a_wait_for_a_chain_outlasts_a_write_without_effect() {
    let server = open();
    configure::<ServiceResolver>(&server, json!({"Name": "old", "Redirect": {"Service": "new"}}));
    park(&server, "DiscoveryChain.Get", json!({"Name": "old"})).await;
    configure::<ServiceResolver>(&server, json!({"Name": "new", "Meta": {"only": "metadata"}}));
    assert_eq!(server.counts().await.parked, 1);
    configure::<ServiceResolver>(&server, json!({"Name": "new", "Redirect": {"Datacenter": "dc2"}}));
    assert_eq!(woken(&server).await["Chain"]["StartNode"], "resolver:new.default.default.dc2");
}

#[tokio::test]
async fn splits_that_double_at_each_level_are_bounded() {
    let server = open();
    configure::<ProxyDefaults>(&server, json!({"Name": "global", "Config": {"protocol": "http"}}));
    for level in 0..40 {
        let splits = ["a", "b"].map(|side| json!({"Weight": 50.0, "Service": format!("{side}{}", level + 1)}));
        for side in ["a", "b"] {
            configure::<ServiceSplitter>(&server, json!({"Name": format!("{side}{level}"), "Splits": splits}));
        }
    }
    assert_says(&ask(&server, "DiscoveryChain.Get", json!({"Name": "a0"})).await, "nest fewer splitters");
    let shallow = ask(&server, "DiscoveryChain.Get", json!({"Name": "a37"})).await;
    assert_eq!(shallow["Chain"]["Nodes"]["splitter:a37.default.default"]["Splits"][7]["Weight"], 12.5);
}

#[tokio::test]
async fn a_link_lasts_while_any_proxy_lists_it() {
    let (server, request) = (open(), json!({"ServiceName": "db", "Datacenter": "dc1"}));
    let sources = |reply: Value| reply["ServiceTopology"]["DownstreamSources"].clone();
    park(&server, "Internal.ServiceTopology", request.clone()).await;
    register(&server, "n1", proxy("web", "db"));
    assert_eq!(sources(woken(&server).await), json!({"web": "proxy-registration"}));
    register(&server, "n2", proxy("web", "db"));
    for (node, left) in [("n2", json!({"web": "proxy-registration"})), ("n1", json!({}))] {
        park(&server, "Internal.ServiceTopology", request.clone()).await;
        server.log(Entry::Deregister(typed(json!({"Node": node}))));
        assert_eq!(sources(woken(&server).await), left);
    }
}

#[tokio::test]
async fn neighbours_are_filtered_by_the_token() {
    let server = guarded(r#"service_prefix "w" { policy = "read" } node "n1" { policy = "read" }"#);
    for name in ["web", "wiki", "db"] {
        register(&server, "n1", json!({"Service": name, "Connect": {"Native": true}}));
    }
    configure::<ServiceIntentions>(&server, json!({"Name": "*", "Sources": [{"Name": "web", "Action": "allow"}]}));
    let about = |name| json!({"Name": name, "ServiceName": name, "Datacenter": "dc1", "Token": "own"});
    let reply = ask(&server, "Internal.ServiceTopology", about("web")).await;
    assert_eq!(texts(&reply["ServiceTopology"]["Upstreams"], "/Service/ID"), ["wiki"]);
    assert_eq!(reply["ServiceTopology"]["UpstreamSources"]["wiki"], "wildcard-intention");
    assert_eq!(reply["FilteredByACLs"], true);
    assert_eq!(ask(&server, "Internal.IntentionUpstreams", about("web")).await["Services"], json!([{"Name": "wiki"}]));
    for method in ["Internal.ServiceTopology", "DiscoveryChain.Get"] {
        assert_says(&ask(&server, method, about("db")).await, "lacks permission 'service:read' on \"db\"");
    }
}

#[tokio::test]
async fn without_a_mesh_calls_are_refused_before_they_are_passed_on() {
    let server = server_with(|it| it.connect_disabled = true);
    for method in ["DiscoveryChain.Get", "Internal.IntentionUpstreams", "Internal.IntentionUpstreamsDestination"] {
        assert_says(&ask(&server, method, json!({"Datacenter": "far"})).await, "Connect must be enabled");
    }
}

#[tokio::test]
async fn targets_that_repeat_a_long_filter_are_bounded() {
    let (server, datacenters) = (open(), Vec::from_iter((0..300).map(|at| format!("d{at}"))));
    let subsets = json!({"v1": {"Filter": format!("Node.Node == {}", "n".repeat(1 << 16))}});
    let failover = json!({"*": {"Datacenters": datacenters}});
    configure::<ServiceResolver>(
        &server,
        json!({"Name": "web", "DefaultSubset": "v1", "Subsets": subsets, "Failover": failover}),
    );
    assert_says(&ask(&server, "DiscoveryChain.Get", json!({"Name": "web"})).await, "targets exceed");
}

fn allow(server: &Server, destination: &str, sources: &[&str]) {
    let allowed = sources.iter().map(|name| json!({"Name": name, "Action": "allow", "Precedence": 9}));
    let sources = Vec::from_iter(allowed.chain([json!({"Name": "*", "Action": "deny", "Precedence": 8})]));
    configure::<ServiceIntentions>(server, json!({"Name": destination, "Sources": sources}));
}

#[tokio::test]
async fn parked_upstreams_are_evaluated_only_for_changes_that_concern_their_service() {
    let server = server_with(|it| it.default_intention_allow = Some(false));
    let format = json!({"Key": "intention-format", "Value": "config-entry"});
    server.log(Entry::SystemMetadata(typed(json!({"Op": "upsert", "Entry": format}))));
    let park_web = async || park(&server, "Internal.IntentionUpstreams", json!({"ServiceName": "web"})).await;
    register(&server, "n1", json!({"Service": "db"}));
    allow(&server, "db", &["web"]);
    park_web().await;
    let before = server.evaluations().await;
    allow(&server, "db", &["web", "api"]);
    register(&server, "n1", json!({"Service": "cache"}));
    register(&server, "n2", json!({"Service": "db"}));
    configure::<ServiceIntentions>(&server, json!({"Name": "cache", "Sources": [{"Name": "api", "Action": "allow"}]}));
    configure::<ServiceResolver>(&server, json!({"Name": "other"}));
    assert_eq!(server.evaluations().await, before);

    allow(&server, "cache", &["web"]);
    let reply = woken(&server).await;
    assert_eq!(texts(&reply["Services"], "/Name"), ["cache", "db"]);
    assert_eq!(reply["Index"], server.store().snapshot().index);
    server.log(Entry::Deregister(typed(json!({"Node": "n1"}))));
    park_web().await;
    let outside = json!({"Addresses": ["cache.example"], "Port": 443});
    configure::<ServiceDefaults>(&server, json!({"Name": "cache", "Destination": outside}));
    assert_eq!(texts(&woken(&server).await["Services"], "/Name"), ["db"]);
    park_web().await;
    configure::<ServiceIntentions>(&server, json!({"Name": "*", "Sources": [{"Name": "*", "Action": "allow"}]}));
    assert!(texts(&woken(&server).await["Services"], "/Name").contains(&"other"));
    park_web().await;
    register(&server, "n1", json!({"Service": "unlisted"}));
    assert!(texts(&woken(&server).await["Services"], "/Name").contains(&"unlisted"));
}
