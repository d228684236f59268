//! Who gets in: intentions, extensions and requests.
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use fastrand::Rng;
use futures_util::future::join_all;
use proconsul_rpc::Server;
use serde_json::{Value, json};
use tonic::body::Body;

use super::SETTLING_TIME;
use crate::{
    datacenter::{Datacenter, IS_CONSUL, response_head, until},
    service::{ANY_PORT, RawCaller},
};

const REQUESTS_PER_SEED: usize = 40;

/// The test's one thread runs both ends of each handshake. With many at once, a starved machine would exceed their time limits.
const REQUESTS_AT_ONCE: usize = 8;

const CALLERS: [&str; 3] = ["shop", "web", "stranger"];
const PATHS: [&str; 9] = ["/", "/a", "/a/b", "/ab", "/A", "/b/1", "/a?to=/b/1", "/a/50%25", "/b/1%2F2"];
const AMBIGUOUS_PATHS: [&str; 9] =
    ["/%2561", "/%61/b%2Fc", "//a", "/b/../a", "/a/../b/1", "/%61", "/a%2Fb", "/a;b", "/a\\b"];
const VALUES: [&str; 5] = ["admin", "Admin", "guest", "https", ""];

/// Headers that reach Envoy's permissions as they were sent, unless the `mesh` entry bans underscores.
const PLAIN_HEADERS: [&str; 8] =
    ["role", "role", "role", "x_role", "authorization", "cookie", "x-forwarded-for", "x-forwarded-host"];
const PROXY_HEADERS: [&str; 8] = [
    "x-forwarded-client-cert",
    "x-forwarded-proto",
    "x-request-id",
    "x-envoy-internal",
    "x-envoy-original-path",
    "keep-alive",
    "proxy-connection",
    "te",
];
/// Headers that every request has, each with a value that occurs.
const IMPLIED_HEADERS: [(&str, &str); 4] =
    [("host", "localhost"), (":authority", "localhost"), (":path", "/a"), (":method", "GET")];

#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) both_admit: u32,
    both_deny: u32,
    only_envoy_admits: u32,
}

pub(super) struct Inbound<'d> {
    datacenter: &'d Datacenter,
    envoy: SocketAddr,
    twin: SocketAddr,
    callers: Vec<RawCaller>,
    /// The caller whose only permission shows which seed is in force.
    marker: RawCaller,
    /// The service of `ext-authz`, which refuses every `POST`.
    authorizer: Server,
    pub(super) counts: Counts,
}

#[derive(Debug)]
struct Entries {
    for_stock: Vec<Value>,
    for_all: Vec<Value>,
    extension: Option<Value>,
    has_deciding_extension: bool,
    underscores: &'static str,
}

#[derive(Debug)]
struct Request {
    caller: usize,
    verb: &'static str,
    path: &'static str,
    headers: Vec<(&'static str, &'static str)>,
}

impl<'d> Inbound<'d> {
    pub(super) async fn new(datacenter: &'d Datacenter, envoy: SocketAddr, twin: SocketAddr) -> Self {
        let mut callers = Vec::new();
        for name in CALLERS {
            callers.push(RawCaller::new(datacenter, Some(name)).await);
        }
        let refuses_posts = tower::service_fn(async |request: hyper::Request<Body>| {
            Ok(hyper::Response::builder()
                .status(if request.method() == "POST" { 403 } else { 200 })
                .body(String::new())
                .unwrap())
        });
        let authorizer = Server::builder().http(refuses_posts).bind(ANY_PORT).await.unwrap();
        let marker = RawCaller::new(datacenter, Some("marker")).await;
        Self { datacenter, envoy, twin, callers, marker, authorizer, counts: Counts::default() }
    }

    pub(super) async fn compare(&mut self, seed: u64) {
        let mut random = Rng::with_seed(seed);
        let entries = Entries::pick(&mut random, self.authorizer.address());
        self.put_in_force(seed, &entries).await;
        let requests: Vec<_> = (0..REQUESTS_PER_SEED).map(|_| Request::pick(&mut random)).collect();
        let mut results = Vec::new();
        for some in requests.chunks(REQUESTS_AT_ONCE) {
            results.extend(join_all(some.iter().map(|request| self.admitted(seed, &entries, request))).await);
        }
        for admitted in results {
            *match admitted {
                (true, true) => &mut self.counts.both_admit,
                (true, false) => &mut self.counts.only_envoy_admits,
                (false, _) => &mut self.counts.both_deny,
            } += 1;
        }
    }

    /// Returns whether Envoy and the twin admit the request, and panics if they differ in a way that the guide does not list.
    async fn admitted(&self, seed: u64, entries: &Entries, request: &Request) -> (bool, bool) {
        let started = Instant::now();
        loop {
            match tokio::join!(self.send(request, self.envoy), self.send(request, self.twin)) {
                (Some(200), Some(200)) => return (true, true),
                (Some(403), Some(403)) => return (false, false),
                (Some(200), Some(403)) if is_in_the_guides_list(entries, request) => return (true, false),
                statuses => assert!(
                    started.elapsed() < SETTLING_TIME,
                    "seed {seed}: Envoy and the twin respond {statuses:?} to {request:?} under {entries:?}"
                ),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Writes the entries, and waits for two marks of the seed: a permission, and a header that a script adds beside a deciding extension.
    async fn put_in_force(&self, seed: u64, entries: &Entries) {
        let normalization = json!({"RequestNormalization": {"HeadersWithUnderscoresAction": entries.underscores}});
        self.datacenter.put("config", json!({"Kind": "mesh", "HTTP": {"Incoming": normalization}})).await;
        let mark = format!("function envoy_on_response(handle) handle:headers():add('seed', '{seed}.') end");
        let mark = entries.has_deciding_extension.then(|| lua("inbound", &mark));
        let extensions: Vec<_> = entries.extension.iter().cloned().chain(mark).collect();
        self.datacenter
            .entry("service-defaults", "stock", json!({"Protocol": "http", "EnvoyExtensions": extensions}))
            .await;
        self.datacenter.intentions("*", json!(entries.for_all)).await;
        let path = format!("/seed/{seed}");
        let permissions =
            json!([{"Action": "allow", "HTTP": {"PathExact": path}}, {"Action": "deny", "HTTP": {"PathPrefix": "/"}}]);
        let marker = json!({"Name": "marker", "Permissions": permissions});
        self.datacenter.intentions("stock", entries.for_stock.iter().cloned().chain([marker]).collect()).await;

        let ask =
            async |address| response_head(self.marker.connect(address).await?, &format!("GET {path} HTTP/1.1")).await;
        let has_extensions = |head: &str| {
            if entries.has_deciding_extension {
                head.contains(&format!("seed: {seed}."))
            } else {
                !head.contains("seed: ")
            }
        };
        until(&format!("Envoy has seed {seed}"), async || {
            ask(self.envoy).await.is_some_and(|(status, head)| status == 200 && has_extensions(&head))
        })
        .await;
        if !entries.has_deciding_extension {
            until(&format!("the twin has seed {seed}"), async || matches!(ask(self.twin).await, Some((200, ..)))).await;
        }
    }

    async fn send(&self, request: &Request, to: SocketAddr) -> Option<u16> {
        let headers: Vec<_> = request.headers.iter().map(|(name, value)| format!("{name}: {value}")).collect();
        let headers: Vec<_> = headers.iter().map(String::as_str).collect();
        self.callers[request.caller].status(to, &format!("{} {}", request.verb, request.path), &headers).await
    }
}

/// Returns true if the guide's list of what cannot be evaluated has a reason to deny the request.
fn is_in_the_guides_list(entries: &Entries, request: &Request) -> bool {
    let source = |name| entries.for_stock.iter().find(|source| source["Name"] == name);
    let permissions =
        source(CALLERS[request.caller]).or(source("*")).and_then(|source| source["Permissions"].as_array());
    let mut conditions = permissions.into_iter().flatten().flat_map(|it| it["HTTP"]["Header"].as_array().unwrap());
    let is_unknown = |condition: &Value| {
        let name = condition["Name"].as_str().unwrap();
        let sent = request.headers.iter().filter(|(other, _)| *other == name).count();
        PROXY_HEADERS.contains(&name)
            || request.headers.contains(&("connection", name))
            || (name.contains('_') && entries.underscores != "ALLOW")
            || sent > 1
            || (sent == 0 && condition["Invert"] == true && condition["Present"] != true)
    };
    let caller = CALLERS[request.caller];
    let has_outranked_allow = source(caller).is_none()
        && source("*").is_some()
        && entries.for_all.contains(&json!({"Name": caller, "Action": "allow"}));
    entries.has_deciding_extension
        || (*IS_CONSUL && has_outranked_allow)
        || (permissions.is_some() && AMBIGUOUS_PATHS.contains(&request.path))
        || conditions.any(is_unknown)
}

fn one_of<T: Clone>(random: &mut Rng, items: &[T]) -> T {
    items[random.usize(..items.len())].clone()
}

fn header_name(random: &mut Rng) -> &'static str {
    let names = if random.u8(..5) == 0 { &PROXY_HEADERS } else { &PLAIN_HEADERS };
    one_of(random, names)
}

fn lua(listener: &str, script: &str) -> Value {
    json!({"Name": "builtin/lua", "Arguments": {"ProxyType": "connect-proxy", "Listener": listener, "Script": script}})
}

impl Entries {
    fn pick(random: &mut Rng, authorizer: SocketAddr) -> Self {
        let action = |random: &mut Rng| one_of(random, &["allow", "allow", "deny"]);
        // An entry cannot be empty.
        let mut for_all = vec![json!({"Name": "nobody", "Action": "deny"})];
        let mut for_stock = Vec::new();
        for name in ["shop", "web", "*"] {
            if random.bool() {
                for_all.push(json!({"Name": name, "Action": one_of(random, &["allow", "deny"])}));
            }
            match random.u8(..6) {
                0 | 1 => {}
                2 => for_stock.push(json!({"Name": name, "Action": action(random)})),
                _ => {
                    let permissions =
                        (0..random.u8(1..=3)).map(|_| json!({"Action": action(random), "HTTP": conditions(random)}));
                    for_stock.push(json!({"Name": name, "Permissions": permissions.collect::<Vec<_>>()}));
                }
            }
        }
        let config = json!({"HttpService": {"Target": {"URI": authorizer, "Timeout": "30s"}}});
        // The script does not name `respond`, like one that loads its rules from a file.
        let refuses_posts = "function envoy_on_request(handle)
            if handle:headers():get(':method') == 'POST' then handle['res' .. 'pond'](handle, {[':status'] = '403'}, '') end
        end";
        let kind = random.u8(..16);
        let extension = match kind {
            0 | 1 => Some(json!({"Name": "builtin/ext-authz", "Required": kind == 0, "Arguments": {"Config": config}})),
            2 => Some(lua("inbound", refuses_posts)),
            3 => Some(lua("outbound", refuses_posts)),
            _ => None,
        };
        let underscores = one_of(random, &["ALLOW", "ALLOW", "DROP_HEADER"]);
        Self { for_stock, for_all, extension, has_deciding_extension: kind < 3, underscores }
    }
}

fn conditions(random: &mut Rng) -> Value {
    let headers: Vec<_> = (0..one_of(random, &[0, 0, 1, 1, 2])).map(|_| header_condition(random)).collect();
    let mut http =
        json!({"Header": headers, "Methods": one_of::<&[&str]>(random, &[&[], &[], &["GET"], &["POST", "PUT"]])});
    let paths = [
        ("PathPrefix", "/"),
        ("PathPrefix", "/"),
        ("PathPrefix", "/a"),
        ("PathPrefix", "/a/"),
        ("PathExact", "/a"),
        ("PathRegex", "/[ab]/.+"),
    ];
    let (field, path) = one_of(random, &paths);
    http[field] = path.into();
    http
}

fn header_condition(random: &mut Rng) -> Value {
    let (name, value) = if random.u8(..6) == 0 {
        one_of(random, &IMPLIED_HEADERS)
    } else {
        (header_name(random), one_of(random, &VALUES[..4]))
    };
    let mut condition = json!({"Name": name, "Invert": random.u8(..3) == 0});
    let tests = [
        ("Present", json!(true)),
        ("Exact", json!(value)),
        ("Prefix", json!(value[..2])),
        ("Suffix", json!(value[1..])),
        ("Contains", json!(value[1..2])),
        ("Regex", json!(format!("{}.*", &value[..1]))),
    ];
    let (field, test) = one_of(random, &tests);
    condition[field] = test;
    condition["IgnoreCase"] = (!matches!(field, "Present" | "Regex") && random.bool()).into();
    condition
}

impl Request {
    fn pick(random: &mut Rng) -> Self {
        let mut headers: Vec<_> = (0..random.u8(..6)).map(|_| (header_name(random), one_of(random, &VALUES))).collect();
        // Envoy finds no route for a request with an empty scheme.
        headers.retain(|header| *header != ("x-forwarded-proto", ""));
        if random.u8(..8) == 0 {
            headers.push(("connection", "role"));
        }
        let paths = if random.u8(..6) == 0 { &AMBIGUOUS_PATHS } else { &PATHS };
        Self {
            caller: random.usize(..CALLERS.len()),
            verb: one_of(random, &["GET", "GET", "POST"]),
            path: one_of(random, paths),
            headers,
        }
    }
}
