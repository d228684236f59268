//! A sidecar, the HTTP client and a channel send the same requests under a seeded `service-router`.
//!
//! Each request has to reach the same subset with the same path and headers, and its response has to get the same
//! header changes. Every split has the weight 100 or 0, so single requests can be compared.
use std::{
    future::ready,
    net::SocketAddr,
    time::{Duration, Instant},
};

use fastrand::Rng;
use http_body_util::BodyExt;
use hyper::{HeaderMap, Request, Response};
use hyper_util::{
    client::legacy::{Client as Hyper, connect::HttpConnector},
    rt::TokioExecutor,
};
use proconsul_rpc::{Result, Server, ServerBuilder};
use serde_json::{Value, json};
use tonic::body::Body;
use tower::ServiceExt;

use super::{QUICK_SEEDS, SETTLING_TIME, seeds};
use crate::{
    canaries::Caller,
    datacenter::{Datacenter, ReservedPort, until},
    service::{ANY_PORT, tonic_server},
    sidecars::Sidecar,
};

const REQUESTS_PER_SEED: usize = 40;

/// The first service has the router.
const SERVICES: [&str; 2] = ["billing", "ledger"];
const SUBSETS: [&str; 2] = ["v1", "v2"];

const METHODS: [&str; 4] = ["GET", "GET", "POST", "DELETE"];
const PATHS: [&str; 13] =
    ["/", "/a", "/a", "/a/", "/a/b", "/ab", "/A", "/A/b", "/b/1", "/%61", "/a%2Fb", "/a;b", "/b/../a"];
const QUERIES: [&str; 11] = ["", "", "", "?q=1", "?q=12", "?q", "?q=", "?Q=1", "?r=a&q=1", "?q=2&q=1", "?q=%31"];
const HEADERS: [&str; 3] = ["role", "role", "note"];
const VALUES: [&str; 4] = ["admin", "Admin", "guest", ""];

/// Returns an HTTP/1 client of the sidecar's upstream at `address`.
pub(super) fn through_sidecar(address: SocketAddr) -> Caller {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    Caller::of(Hyper::builder(TokioExecutor::new()).build(connector).map_request(move |mut request: Request<Body>| {
        *request.uri_mut() = format!("http://{address}{}", request.uri().path_and_query().unwrap()).parse().unwrap();
        request
    }))
}

pub(super) fn one_of<T: Copy>(random: &mut Rng, items: &[T]) -> T {
    items[random.usize(..items.len())]
}

/// Lists the headers that routes and splits change.
fn changeable(headers: &HeaderMap) -> String {
    format!("{:?}", ["role", "note"].map(|name| (name, Vec::from_iter(headers.get_all(name)))))
}

/// Responds with its label, and with the request as it has arrived.
fn reporter(label: String) -> ServerBuilder {
    Server::builder().http(tower::service_fn(move |request: Request<Body>| {
        let target = request.uri().path_and_query().unwrap();
        let report = format!("{label} gets {} {target} {}", request.method(), changeable(request.headers()));
        ready(Ok(Response::builder().header("note", "server").body(report).unwrap()))
    }))
}

#[derive(Debug)]
struct Probe {
    method: &'static str,
    target: String,
    headers: Vec<(&'static str, &'static str)>,
}

impl Probe {
    fn pick(random: &mut Rng) -> Self {
        Self {
            method: one_of(random, &METHODS),
            target: [one_of(random, &PATHS), one_of(random, &QUERIES)].concat(),
            headers: (0..random.u8(..4)).map(|_| (one_of(random, &HEADERS), one_of(random, &VALUES))).collect(),
        }
    }

    /// Returns the status, the instance's report and the response's headers, or else the error.
    async fn send(&self, caller: &Caller) -> String {
        let exchange = async {
            let head = Request::builder().method(self.method).uri(format!("http://billing{}", self.target));
            let head = self.headers.iter().fold(head, |head, (name, value)| head.header(*name, *value));
            let (head, body) = caller.send(head.body(Body::empty())?).await?.into_parts();
            let report = String::from_utf8(body.collect().await?.to_bytes().into())?;
            Result::<_>::Ok(format!("{}: {report}, and the caller gets {}", head.status, changeable(&head.headers)))
        };
        exchange.await.unwrap_or_else(|error| format!("failed: {error}"))
    }
}

fn route(random: &mut Rng) -> Value {
    let mut destination = json!({
        "Service": one_of(random, &["", "billing", "ledger", "ledger"]),
        "ServiceSubset": one_of(random, &["", "", "v1", "v2"]),
        "RequestHeaders": header_changes(random, "route"),
        "ResponseHeaders": header_changes(random, "route"),
        "RequestTimeout": one_of(random, &["0s", "100s"]),
    });
    if random.u8(..10) == 0 {
        return json!({"Destination": destination});
    }
    let mut http = json!({
        "Header": Vec::from_iter((0..one_of(random, &[0, 0, 1, 1, 2])).map(|_| header_match(random))),
        "QueryParam": Vec::from_iter((0..one_of(random, &[0, 0, 0, 1, 1, 2])).map(|_| query_match(random))),
        "Methods": one_of::<&[&str]>(random, &[&[], &[], &[], &["GET"], &["POST", "DELETE"]]),
        "CaseInsensitive": random.u8(..4) == 0,
    });
    let kind = random.u8(..6);
    match kind {
        0 => http["PathExact"] = one_of(random, &["/a", "/a/b", "/A"]).into(),
        1 | 2 => http["PathPrefix"] = one_of(random, &["/", "/a", "/a/", "/A", "/a?q"]).into(),
        3 => http["PathRegex"] = one_of(random, &["/[ab]/.+", "/a", "/a.*|/", "/.b?"]).into(),
        _ => {}
    }
    if kind < 3 {
        destination["PrefixRewrite"] = one_of(random, &["", "/", "/new", "/new/"]).into();
    }
    if random.u8(..12) == 0 {
        destination = Value::Null;
    }
    json!({"Match": {"HTTP": http}, "Destination": destination})
}

fn header_match(random: &mut Rng) -> Value {
    let (name, value) = match random.u8(..8) {
        0 => one_of(random, &[(":method", "POST"), (":path", "/a?q=1")]),
        1 => ("Role", "admin,guest"),
        _ => (one_of(random, &HEADERS), one_of(random, &VALUES[..3])),
    };
    let (field, test) = match random.u8(..6) {
        0 => ("Present", json!(true)),
        1 => ("Exact", json!(value)),
        2 => ("Prefix", json!(value[..2])),
        3 => ("Suffix", json!(value[2..])),
        4 => ("Regex", json!(format!("{}.*", &value[..1]))),
        _ => ("Regex", json!("[a-z]*")),
    };
    json!({"Name": name, "Invert": random.u8(..3) == 0, field: test})
}

fn query_match(random: &mut Rng) -> Value {
    let (field, test) = match random.u8(..3) {
        0 => ("Present", json!(true)),
        1 => ("Exact", json!(one_of(random, &["1", "2", "%31"]))),
        _ => ("Regex", json!(one_of(random, &["[0-9]", "1.*", "a?"]))),
    };
    json!({"Name": one_of(random, &["q", "q", "q", "r"]), field: test})
}

fn header_changes(random: &mut Rng, owner: &str) -> Value {
    let mut changes = Value::Null;
    for action in ["Add", "Set", "Remove"] {
        if random.u8(..3) == 0 {
            let (name, value) = (one_of(random, &["note", "Note", "role"]), format!("{owner}-{}", random.u8(..)));
            changes[action] = if action == "Remove" { json!([name]) } else { json!({name: value}) };
        }
    }
    changes
}

/// Writes the seed's splitters and then its router, whose first route rewrites `/seed` to `mark`.
async fn write_entries(datacenter: &Datacenter, random: &mut Rng, mark: &str) -> Value {
    let mut entries = json!({});
    for service in SERVICES {
        if random.bool() {
            datacenter.api("DELETE", &format!("config/service-splitter/{service}"), Value::Null).await;
            continue;
        }
        let chosen = one_of(random, &SUBSETS);
        entries[service] = json!(SUBSETS.map(|subset| json!({
            "Weight": if subset == chosen { 100 } else { 0 },
            "ServiceSubset": subset,
            "RequestHeaders": header_changes(random, "split"),
            "ResponseHeaders": header_changes(random, "split"),
        })));
        datacenter.entry("service-splitter", service, json!({"Splits": entries[service]})).await;
    }
    let destination = json!({"Service": "ledger", "PrefixRewrite": mark});
    let mut routes = vec![json!({"Match": {"HTTP": {"PathExact": "/seed"}}, "Destination": destination})];
    routes.extend((0..random.u8(1..=6)).map(|_| route(random)));
    datacenter.entry("service-router", "billing", json!({"Routes": routes})).await;
    entries["routes"] = routes.into();
    entries
}

/// Even seeds have the protocol `http`, and odd seeds `http2`.
async fn judge(protocol: &str, parity: u64) {
    let datacenter = Datacenter::start().await;
    datacenter.entry("proxy-defaults", "global", json!({"Config": {"protocol": protocol}})).await;
    datacenter.shop_to("*", "allow").await;
    let mut instances = Vec::new();
    for service in SERVICES {
        let [v1, v2] = SUBSETS.map(|subset| json!({"Filter": format!("Service.Meta.version == {subset}")}));
        let resolver = json!({"Subsets": {"v1": v1, "v2": v2}, "DefaultSubset": "v1"});
        datacenter.entry("service-resolver", service, resolver).await;
        let mesh = datacenter.join(service).await;
        for subset in SUBSETS {
            let registration = mesh.register(reporter(format!("{subset}.{service}"))).meta("version", subset);
            instances.push(registration.check_ttl(SETTLING_TIME).bind(ANY_PORT).await.unwrap());
        }
        datacenter.lists(service, &["passing"; 2]).await;
    }
    let upstream = ReservedPort::new();
    let upstreams = json!([{"DestinationName": "billing", "LocalBindPort": upstream.address.port()}]);
    let _sidecar = Sidecar::start(&datacenter, "shop", tonic_server(), upstreams).await;
    let envoy = through_sidecar(upstream.address);
    let shop = datacenter.join("shop").await;
    let channel = shop.client("billing").await.unwrap().channel();
    let clients = [("the HTTP client", Caller::of(shop.http_client())), ("the channel", Caller::of(channel))];

    let (mut requests, mut redirected, mut rewritten) = (0, 0, 0);
    for seed in seeds().filter(|seed| seed % 2 == parity) {
        let random = &mut Rng::with_seed(seed);
        let mark = format!("/seed/{seed}/");
        let entries = write_entries(&datacenter, random, &mark).await;

        let marker = Probe { method: "GET", target: "/seed".into(), headers: Vec::new() };
        until(&format!("Envoy has seed {seed}"), async || marker.send(&envoy).await.contains(&mark)).await;
        let started = Instant::now();
        for (_, client) in &clients {
            // A client that never gets the seed's router fails the comparisons below.
            while !marker.send(client).await.contains(&mark) && started.elapsed() < SETTLING_TIME {
                tokio::time::sleep(Duration::from_millis(10) + started.elapsed() / 10).await;
            }
        }

        for probe in (0..REQUESTS_PER_SEED).map(|_| Probe::pick(random)).chain([marker]) {
            let mut expected = String::new();
            until("Envoy has the instances of a new destination", async || {
                expected = probe.send(&envoy).await;
                expected.starts_with("200")
            })
            .await;
            for (name, client) in &clients {
                let seen = probe.send(client).await;
                assert!(seen == expected, "seed {seed}: {probe:?}\nEnvoy: {expected}\n{name}: {seen}\n{entries}");
            }
            if !expected.contains(&mark) {
                requests += 1;
                redirected += u32::from(expected.contains(".ledger"));
                rewritten += u32::from(!expected.contains(&format!(" {} ", probe.target)));
            }
        }
    }
    println!("protocol {protocol}: {requests} requests, {redirected} to another service, {rewritten} rewritten");
    // Two sides whose routes match nothing would also agree.
    assert!(seeds().count() < QUICK_SEEDS as usize || redirected > 0);
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn with_http1() {
    judge("http", 0).await;
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn with_http2() {
    judge("http2", 1).await;
}
