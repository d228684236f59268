//! The watching as a stream sees it, against a cluster in memory and with a paused clock.
mod cluster;
mod renewal;

use std::time::Duration;

use cluster::{Cluster, Grant, NODE, State, plain_chain};
use proconsul_msgpack::Value;
use proconsul_structs::{
    Token,
    config_entry::{ServiceIntentions, ServiceResolver},
    health::CheckServiceNode,
    intention::Intention,
    node::Node,
    proxy::{ConnectProxyConfig, Upstream},
    service::{NodeService, ServiceKind},
};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use super::{
    ProxyRequest, ProxyWatch, UpstreamChain, UpstreamId, Upstreams, Watcher, group::LIMITED_WAIT, principal::Sharing,
    probe, sidecar, watcher::TOKEN_CHECK_INTERVAL,
};
use crate::{
    ResourceType::{self, Endpoints, Listener},
    Resources,
};

const DB: &str = "db.default.dc1.internal.t.consul";
const READS_DB: Grant = Grant { writes: "web", reads: &["web", "db"] };
const READS_NOTHING: Grant = Grant { writes: "web", reads: &["web"] };

/// The sidecar `web-N` of the service `web`, whose upstream is `db`.
fn web(number: u8) -> NodeService {
    let upstream = Upstream { destination_name: "db".into(), local_bind_port: 5000, ..Default::default() };
    NodeService {
        kind: ServiceKind::ConnectProxy,
        id: format!("web-{number}").into(),
        service: "web-sidecar-proxy".into(),
        address: format!("10.0.0.{number}").into(),
        port: 20000,
        proxy: ConnectProxyConfig {
            destination_service_name: "web".into(),
            destination_service_id: format!("app-{number}").into(),
            upstreams: Some(vec![upstream]),
            ..Default::default()
        },
        ..Default::default()
    }
}

fn instance(address: &str, modify_index: u64) -> CheckServiceNode {
    let mut service = NodeService { address: address.into(), port: 1, ..Default::default() };
    (service.raft_index.modify_index, service.proxy.transparent_proxy.dialed_directly) = (modify_index, true);
    let node = Node { datacenter: "dc1".into(), ..Default::default() };
    CheckServiceNode { node: Some(node.into()), service: Some(service.into()), checks: None }
}

fn deny(state: &mut State, source: &str) {
    let intention = Intention { source_name: source.into(), destination_name: "web".into(), ..Default::default() };
    state.intentions.push(Intention { action: proconsul_msgpack::GoStr::from("deny").into(), ..intention });
}

/// A cluster with the sidecars `web-1` and `web-2`, and the tokens `token-1` and `token-2`.
fn start(grant: Grant, sharing: Sharing) -> (Cluster, Watcher) {
    let cluster = Cluster::new();
    cluster.write(|state| {
        (state.catalog, state.instances) = (vec![web(1), web(2)], vec![instance("10.1.0.1", 1)]);
        state.tokens = [("token-1".into(), grant.clone()), ("token-2".into(), grant)].into();
    });
    let watcher = cluster.watcher(sharing);
    (cluster, watcher)
}

fn connect(watcher: &Watcher, number: u8) -> ProxyWatch {
    let (id, token) = (format!("web-{number}").into(), Token::new(format!("token-{number}")));
    watcher.watch(ProxyRequest { node: NODE.into(), id, token, envoy_version: None })
}

/// Returns the next outcome within a minute.
async fn outcome(proxy: &mut ProxyWatch) -> Option<Result<Resources, Status>> {
    timeout(Duration::from_secs(60), proxy.next()).await.ok()
}

async fn update(proxy: &mut ProxyWatch) -> Resources {
    outcome(proxy).await.unwrap_or_else(|| panic!("no update: {:?}", proxy.probe().status().cause)).unwrap()
}

async fn ends_with(proxy: &mut ProxyWatch) -> Code {
    outcome(proxy).await.expect("the stream stays open").unwrap_err().code()
}

fn mentions(resources: &Resources, kind: ResourceType, text: &str) -> bool {
    resources.of(kind).iter().any(|it| String::from_utf8_lossy(it.message()).contains(text))
}

fn cause(proxy: &ProxyWatch) -> String {
    proxy.probe().status().cause.unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn the_first_configuration_waits_for_all_local_data() {
    let (cluster, watcher) = start(READS_DB, Sharing::EqualPermissions);
    cluster.write(|state| state.silent = ["Health.ServiceNodes"].into());
    let mut proxy = connect(&watcher, 1);
    assert!(outcome(&mut proxy).await.is_none());
    assert_eq!(cause(&proxy), "waiting for Health.ServiceNodes db");
    cluster.write(|state| state.silent.clear());
    assert!(mentions(&update(&mut proxy).await, Endpoints, "10.1.0.1"));
    assert_eq!(cause(&proxy), "");
}

#[tokio::test(start_paused = true)]
async fn the_first_configuration_after_an_outage_is_complete_and_the_next_outage_removes_nothing() {
    let (cluster, watcher) = start(READS_DB, Sharing::EqualTokens);
    cluster.write(|state| state.failing = ["Intention.Match", "Health.ServiceNodes"].into());
    let mut proxy = connect(&watcher, 1);
    assert!(outcome(&mut proxy).await.is_none());
    assert!(cause(&proxy).contains("Intention.Match web (No cluster leader)"), "{}", cause(&proxy));
    cluster.write(|state| state.failing = ["Health.ServiceNodes"].into());
    let calls = cluster.calls("Intention.Match").len();
    while cluster.calls("Intention.Match").len() == calls {
        sleep(Duration::from_millis(1)).await;
    }
    cluster.write(|state| state.failing.clear());
    assert!(mentions(&update(&mut proxy).await, Endpoints, "10.1.0.1"));

    cluster.write(|state| state.failing = ["Health.ServiceNodes", "DiscoveryChain.Get"].into());
    assert!(outcome(&mut proxy).await.is_none());
    cluster.write(|state| deny(state, "cart"));
    assert!(mentions(&update(&mut proxy).await, Endpoints, "10.1.0.1"));
}

#[tokio::test(start_paused = true)]
async fn a_denial_for_a_peer_is_not_left_out_while_the_trust_bundles_cannot_be_read() {
    let (cluster, watcher) = start(READS_DB, Sharing::Everything);
    cluster.write(|state| {
        deny(state, "cart");
        (state.intentions[0].source_peer, state.failing) = ("east".into(), ["PeeringService"].into());
    });
    let mut proxy = connect(&watcher, 1);
    assert!(outcome(&mut proxy).await.is_none());
    assert!(cause(&proxy).contains("TrustBundleListByService web"), "{}", cause(&proxy));
    cluster.write(|state| state.failing.clear());
    update(&mut proxy).await;
}

#[tokio::test(start_paused = true)]
async fn a_process_without_a_default_waits_for_the_servers_and_asks_again_with_the_intentions() {
    let allows_by_default = |resources: &Resources| {
        let public = resources.get(Listener, "public_listener:10.0.0.1:20000").unwrap();
        let public = proconsul_envoy::json::to_value(Listener.url(), public.message()).unwrap();
        public["filterChains"][0]["filters"][0]["typedConfig"]["rules"]["action"] == "DENY"
    };
    let (cluster, _) = start(READS_DB, Sharing::EqualTokens);
    cluster.write(|state| (state.servers_default, state.failing) = (Some(true), ["Intention.Check"].into()));
    let mut proxy = connect(&cluster.watcher(Sharing::EqualTokens), 1);
    assert!(outcome(&mut proxy).await.is_none());
    cluster.write(|state| state.failing.clear());
    assert!(allows_by_default(&update(&mut proxy).await));

    cluster.write(|state| {
        state.servers_default = Some(false);
        deny(state, "cart");
    });
    assert!(!allows_by_default(&update(&mut proxy).await));

    cluster.write(|state| {
        (state.servers_default, state.failing) = (Some(true), ["Intention.Check"].into());
        state.intentions[0].action = proconsul_msgpack::GoStr::from("allow").into();
    });
    let with_last_default = update(&mut proxy).await;
    assert!(mentions(&with_last_default, Listener, "cart") && !allows_by_default(&with_last_default));
    cluster.write(|state| state.failing.clear());
    assert!(allows_by_default(&update(&mut proxy).await));
}

#[tokio::test(start_paused = true)]
async fn proxies_with_equal_permissions_share_queries_and_resources() {
    for (sharing, groups) in [(Sharing::Everything, 1), (Sharing::EqualPermissions, 1), (Sharing::EqualTokens, 2)] {
        let (cluster, watcher) = start(READS_DB, sharing);
        let (mut first, mut second) = (connect(&watcher, 1), connect(&watcher, 2));
        let (one, two) = (update(&mut first).await, update(&mut second).await);
        assert!(one.get(Listener, "public_listener:10.0.0.1:20000").is_some());
        assert!(two.get(Listener, "public_listener:10.0.0.2:20000").is_some());
        assert_eq!(watcher.0.groups.len(), groups, "{sharing:?}");
        assert_eq!(std::ptr::eq(one.of(Endpoints), two.of(Endpoints)), groups == 1);
        sleep(Duration::from_secs(1)).await;
        // Each query has had its first call and now blocks in its second.
        assert_eq!(cluster.calls("Intention.Match").len(), 2 * groups);
    }
}

/// Connects both proxies, and returns them with the number of the first, whose token the shared queries of `method` use.
async fn lender_and_borrower(cluster: &Cluster, watcher: &Watcher, method: &str) -> (u8, ProxyWatch, ProxyWatch) {
    let (mut first, mut second) = (connect(watcher, 1), connect(watcher, 2));
    update(&mut first).await;
    update(&mut second).await;
    sleep(Duration::from_secs(1)).await;
    if cluster.calls(method).last().unwrap().1 == "token-1" { (1, first, second) } else { (2, second, first) }
}

#[tokio::test(start_paused = true)]
async fn deleting_the_token_of_a_shared_query_closes_only_its_own_stream() {
    let (cluster, watcher) = start(READS_DB, Sharing::EqualPermissions);
    let (number, mut lender, mut borrower) = lender_and_borrower(&cluster, &watcher, "Intention.Match").await;
    cluster.write(|state| {
        state.tokens.remove(format!("token-{number}").as_bytes());
        deny(state, "cart");
    });
    assert!(mentions(&update(&mut borrower).await, Listener, "cart"));
    assert_eq!(lender.authorize().await.unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(ends_with(&mut lender).await, Code::Unauthenticated);
}

#[tokio::test(start_paused = true)]
async fn a_token_that_cannot_be_resolved_without_a_leader_is_unavailable_and_its_watch_goes_on() {
    let (cluster, watcher) = start(READS_DB, Sharing::EqualPermissions);
    let (_, mut proxy, _other) = lender_and_borrower(&cluster, &watcher, "Intention.Match").await;
    cluster.write(|state| _ = state.failing.insert("ACL.TokenRead"));
    assert_eq!(proxy.authorize().await.unwrap_err().code(), Code::Unavailable);
    timeout(Duration::from_secs(60), proxy.next()).await.map(drop).unwrap_err();
    cluster.write(|state| {
        state.failing.clear();
        deny(state, "cart");
    });
    assert!(mentions(&update(&mut proxy).await, Listener, "cart"));
}

#[tokio::test(start_paused = true)]
async fn limit_keeps_no_denial_from_another_proxy() {
    let (cluster, watcher) = start(READS_DB, Sharing::EqualPermissions);
    let (number, mut lender, mut borrower) = lender_and_borrower(&cluster, &watcher, "Intention.Match").await;
    for (limited, other, source) in [(number, &mut borrower, "cart"), (3 - number, &mut lender, "shop")] {
        cluster.write(|state| {
            state.limited = [format!("token-{limited}")].into();
            deny(state, source);
        });
        sleep(Duration::from_secs(1)).await;
        assert!(mentions(&update(other).await, Listener, source));
    }

    let before = cluster.calls("Intention.Match").len();
    cluster.write(|state| state.limited = ["token-1".into(), "token-2".into()].into());
    sleep(Duration::from_secs(10)).await;
    assert!(cluster.calls("Intention.Match").len() - before < 30, "the query pauses once all tokens are refused");
}

#[tokio::test(start_paused = true)]
async fn a_token_that_gains_a_permission_does_not_lend_it() {
    let (cluster, watcher) = start(READS_NOTHING, Sharing::EqualPermissions);
    let (number, mut lender, mut borrower) = lender_and_borrower(&cluster, &watcher, "DiscoveryChain.Get").await;
    cluster.write(|state| state.grant(&format!("token-{number}"), READS_DB));
    // The lender's stream is not polled, so its token stays in the pool.
    assert!(outcome(&mut borrower).await.is_none());
    assert!(update(&mut lender).await.get(Endpoints, DB).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_reply_is_discarded_if_its_token_has_gained_a_permission_meanwhile() {
    let (cluster, watcher) = start(READS_NOTHING, Sharing::EqualPermissions);
    cluster.write(|state| state.silent = ["DiscoveryChain.Get"].into());
    let (mut lender, mut borrower) = (connect(&watcher, 1), connect(&watcher, 2));
    assert!(outcome(&mut lender).await.is_none() && outcome(&mut borrower).await.is_none());
    cluster.write(|state| {
        state.tokens.insert("token-1".into(), READS_DB);
        state.silent.clear();
    });
    assert!(update(&mut borrower).await.get(Endpoints, DB).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_private_key_needs_service_write_before_every_send() {
    let (cluster, watcher) = start(READS_DB, Sharing::EqualPermissions);
    let stranger = Grant { writes: "db", ..READS_DB };
    cluster.write(|state| state.grant("token-2", stranger.clone()));
    let mut proxy = connect(&watcher, 1);
    assert!(mentions(&update(&mut proxy).await, ResourceType::Secret, "the-key"));
    let mut denied = connect(&watcher, 2);
    assert_eq!(ends_with(&mut denied).await, Code::PermissionDenied);
    assert_eq!(denied.probe().service(), "web", "the report of the closed stream is filtered by this name");

    proxy.authorize().await.unwrap();
    let revoke = async {
        sleep(Duration::from_secs(10)).await;
        cluster.write(|state| state.grant("token-1", stranger));
        Instant::now()
    };
    let (code, revoked_at) = tokio::join!(ends_with(&mut proxy), revoke);
    assert_eq!(code, Code::PermissionDenied);
    assert!(revoked_at.elapsed() <= TOKEN_CHECK_INTERVAL);
    assert_eq!(proxy.authorize().await.unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test(start_paused = true)]
async fn another_datacenter_is_read_with_each_token_and_awaited_for_a_limited_time() {
    let (cluster, watcher) = start(READS_DB, Sharing::EqualPermissions);
    cluster.write(|state| {
        state
            .catalog
            .iter_mut()
            .flat_map(|it| it.proxy.upstreams.iter_mut().flatten())
            .for_each(|it| it.datacenter = "dc2".into());
        state.silent = ["dc2"].into();
    });
    let (mut first, mut second, began) = (connect(&watcher, 1), connect(&watcher, 2), Instant::now());
    let (resources, _) = tokio::join!(update(&mut first), update(&mut second));
    assert_eq!(began.elapsed().as_secs(), LIMITED_WAIT.as_secs());
    assert!(!mentions(&resources, Endpoints, "10.1.0.1"));
    let mut calls = cluster.calls("Health.ServiceNodes");
    calls.sort();
    assert_eq!(calls, [("dc2".into(), "token-1".into()), ("dc2".into(), "token-2".into())]);

    let began = Instant::now();
    cluster.write(|state| deny(state, "cart"));
    update(&mut first).await;
    assert!(began.elapsed() < LIMITED_WAIT, "an update does not wait for the datacenter again");
    cluster.write(|state| state.silent.clear());
    assert!(mentions(&update(&mut first).await, Endpoints, "10.1.0.1"));
}

#[tokio::test(start_paused = true)]
async fn a_failed_translation_keeps_the_last_configuration() {
    let (cluster, watcher) = start(READS_DB, Sharing::Everything);
    let mut proxy = connect(&watcher, 1);
    update(&mut proxy).await;
    let broken = [("envoy_public_listener_json".into(), Value::Str("{".into()))];
    cluster.write(|state| state.central.proxy_config = Some(broken.into()));
    assert!(outcome(&mut proxy).await.is_none());
    assert_ne!(cause(&proxy), "");
    // A proxy for which there has never been a configuration is told why.
    cluster.write(|state| state.catalog[1].proxy.local_service_port = 1);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(ends_with(&mut connect(&watcher, 2)).await, Code::Unavailable);
    cluster.write(|state| (state.central.proxy_config, state.leaf_serial) = (None, 2));
    assert!(mentions(&update(&mut proxy).await, ResourceType::Secret, "leaf-2"));
    assert_eq!(cause(&proxy), "");
}

#[tokio::test(start_paused = true)]
async fn the_configuration_follows_the_registration() {
    let (cluster, watcher) = start(READS_DB, Sharing::Everything);
    cluster.write(|state| state.catalog.clear());
    let mut proxy = watcher.watch(ProxyRequest { id: "WEB-1".into(), ..Default::default() });
    for port in [1, 2] {
        assert!(outcome(&mut proxy).await.is_none());
        assert_eq!(cause(&proxy), "no service with this ID is registered on this node");
        cluster.write(|state| state.catalog = vec![NodeService { port, ..web(1) }]);
        assert!(update(&mut proxy).await.get(Listener, &format!("public_listener:10.0.0.1:{port}")).is_some());
        cluster.write(|state| state.catalog.clear());
    }
    cluster.write(|state| state.catalog = vec![NodeService { kind: ServiceKind::Typical, ..web(1) }]);
    assert_eq!(ends_with(&mut proxy).await, Code::Internal);
}

#[tokio::test(start_paused = true)]
async fn a_local_registration_takes_the_place_of_the_catalog_for_good() {
    let (cluster, watcher) = start(READS_DB, Sharing::Everything);
    let mut proxy = connect(&watcher, 1);
    update(&mut proxy).await;
    cluster.write(|state| state.local = vec![NodeService { port: 1, ..web(1) }]);
    assert!(update(&mut proxy).await.get(Listener, "public_listener:10.0.0.1:1").is_some());
    cluster.write(|state| state.local.clear());
    assert!(outcome(&mut proxy).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_central_telemetry_collector_gives_each_proxy_its_own_socket() {
    let (cluster, watcher) = start(READS_DB, Sharing::Everything);
    let directory = [("envoy_telemetry_collector_bind_socket_dir".into(), Value::Str("/run/envoy/".into()))];
    cluster.write(|state| state.central.proxy_config = Some(directory.into()));
    let socket =
        |resources: Resources| resources.iter().map(|it| it.name().to_owned()).find(|name| name.ends_with(".sock"));
    let (mut first, mut second) = (connect(&watcher, 1), connect(&watcher, 2));
    let (one, two) = (socket(update(&mut first).await), socket(update(&mut second).await));
    assert_eq!(one.as_deref(), Some("consul-telemetry-collector:/run/envoy/qnUJkiUxaVOzsJokfDqmLppvau0.sock"));
    assert!(two.is_some() && one != two);
}

#[tokio::test(start_paused = true)]
async fn nothing_remains_of_closed_streams() {
    let (cluster, watcher) = start(READS_DB, Sharing::EqualPermissions);
    cluster.write(|state| state.grant("token-2", READS_NOTHING));
    let mut proxies: Vec<_> = [1, 2, 1].map(|number| connect(&watcher, number)).into();
    for proxy in &mut proxies {
        update(proxy).await;
    }
    let (inner, probe) = (&watcher.0, proxies[0].probe());
    assert_eq!((inner.groups.len(), inner.proxies.len()), (2, 3));
    drop(proxies);
    sleep(Duration::from_millis(1)).await;
    assert_eq!([inner.table.len(), inner.groups.len(), inner.principals.len(), inner.proxies.len()], [0; 4]);
    assert!(probe.status().service.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_report_has_sources_and_denials_and_no_private_key() {
    let (cluster, watcher) = start(READS_DB, Sharing::EqualPermissions);
    cluster.write(|state| {
        let vault = Upstream { destination_name: "vault".into(), local_bind_port: 5001, ..Default::default() };
        state.catalog[0].proxy.upstreams.get_or_insert_default().push(vault);
        let resolver = |name: &str| ServiceResolver { name: name.into(), ..Default::default() }.into();
        state.entries =
            vec![resolver("db"), resolver("cart"), ServiceIntentions { name: "*".into(), ..Default::default() }.into()];
    });
    let mut proxy = connect(&watcher, 1);
    update(&mut proxy).await;
    let report = probe::explain(&proxy.probe().0.upgrade().unwrap()).await;
    let find = |list: &str, key: &str, value: &str| {
        report[list]
            .as_array()
            .unwrap()
            .iter()
            .find(|item| item[key] == value)
            .unwrap_or_else(|| panic!("{value} in {report}"))
    };
    assert_eq!(find("resources", "name", DB)["sources"], serde_json::json!(["service-resolver/db"]));
    let public = find("resources", "name", "public_listener:10.0.0.1:20000");
    assert_eq!(public["sources"], serde_json::json!(["registration", "service-intentions/*"]));
    assert_eq!(find("queries", "query", "DiscoveryChain.Get vault")["state"], "denied");
    let leaf = find("resources", "name", "mesh-leaf/web");
    assert_eq!(leaf["sources"], serde_json::json!(["certificate authority"]));
    assert!(leaf["config"].to_string().contains("leaf-1") && !report.to_string().contains("the-key"));
    assert!(report["sources_error"].is_null());
}

#[tokio::test(start_paused = true)]
async fn a_report_says_why_it_has_no_config_entries() {
    let (cluster, watcher) = start(READS_DB, Sharing::EqualPermissions);
    let mut proxy = connect(&watcher, 1);
    update(&mut proxy).await;
    let proxy = proxy.probe().0.upgrade().unwrap();
    cluster.write(|state| state.failing = ["ConfigEntry.ListAll"].into());
    assert_eq!(probe::explain(&proxy).await["sources_error"], "No cluster leader");
    cluster.write(|state| state.silent = ["ConfigEntry.ListAll"].into());
    assert_eq!(probe::explain(&proxy).await["sources_error"], "no server answered within 10s");
}

#[test]
fn an_address_is_dialled_directly_for_the_instance_that_was_written_last() {
    let mut upstreams = Upstreams::default();
    for (service, instances) in [("a", [("10.0.0.1", 9), ("10.0.0.2", 1)]), ("b", [("10.0.0.1", 5), ("10.0.0.2", 2)])] {
        let instances = instances.map(|(address, index)| instance(address, index)).to_vec();
        let endpoints = [("target".into(), instances.into())].into();
        let chain = UpstreamChain { chain: plain_chain(service, "dc1").into(), endpoints, ..Default::default() };
        upstreams.chains.insert(UpstreamId::service(service.into()), chain);
    }
    sidecar::add_passthrough(&mut upstreams, &"dc1".into());
    let addresses =
        upstreams.chains.values().map(|it| it.passthrough.values().flatten().map(ToString::to_string).collect());
    assert_eq!(addresses.collect::<Vec<Vec<_>>>(), [["10.0.0.1"], ["10.0.0.2"]]);
}
