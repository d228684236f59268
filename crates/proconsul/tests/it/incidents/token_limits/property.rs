//! While tokens flood and are limited, every call of another token has the result that it has without the flood.
//!
//! The calls come from the tables of methods and routes. `PROPTEST_RNG_SEED` chooses their order, their nodes, their consistency and the
//! calls of the flood.
use std::{
    io::Read,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use fastrand::Rng;
use proconsul_convert::methods::AnyMethod;
use proconsul_http::Route;
use proconsul_msgpack::{Decoder, Value};
use proconsul_netrpc::internal::ResponseHeader;
use proconsul_types::{GrpcListener, Listener};
use serde_json::json;

use super::{ACCESSOR, MANAGEMENT, SECRET, Site, limit, refusals};
use crate::{
    incidents::StopOnDrop,
    support::{err, http, proconsul, raw, until},
};

/// The token of the observed calls may read everything, and write what cannot stop a node or change the cluster.
const RULES: &str = r#"
    key_prefix "" { policy = "write" }
    service_prefix "" { policy = "write" }
    session_prefix "" { policy = "write" }
    event_prefix "" { policy = "write" }"#;

const FLOODING_THREADS: usize = 8;

/// Calls of each flooding thread at most.
const FLOOD_CALLS_MAX: usize = 20_000;

#[derive(Clone, Copy)]
enum Target {
    Method(AnyMethod),
    Route(&'static Route),
}

struct Call<'a> {
    target: Target,
    node: &'static str,
    address: &'a str,
    is_stale: bool,
}

impl Call<'_> {
    /// Makes the call, and describes it with its status or error.
    fn result(&self, token: &str) -> String {
        let Self { target, node, address, is_stale } = *self;
        let result = match target {
            Target::Route(route) => {
                let argument = if route.path.contains('{') { "web" } else { "" };
                let path = [route.pattern(), argument, route.suffix(), if is_stale { "?stale" } else { "" }].concat();
                let header = format!("X-Consul-Token: {token}");
                let verb = route.verb.as_str();
                let body = if verb == "GET" { "" } else { r#"{"Name": "web"}"# };
                let opened = http::open(address.parse().unwrap(), verb, &path, &[&header], body.as_bytes());
                format!("{verb} {path}: {}", opened.unwrap().0.status)
            }
            Target::Method(AnyMethod::NetRpc(row)) => format!("{}: {}", row.name, self.rpc_error(row.name, token)),
            Target::Method(method) => {
                let mut command = proconsul();
                command.args(["rpc", "call", method.name(), "--grpc", address]).env("CONSUL_HTTP_TOKEN", token);
                format!("{}: {}", method.name(), err(&command.output().unwrap()))
            }
        };
        format!("{node} {result}")
    }

    fn rpc_error(&self, method: &str, token: &str) -> String {
        let texts = [("Datacenter", "dc1"), ("Token", token), ("Key", "web"), ("ServiceName", "web"), ("Name", "web")];
        let mut fields = texts.map(|(name, value)| (name, raw::text(value))).to_vec();
        fields.push(("AllowStale", Value::Bool(self.is_stale)));
        let request = [vec![0], raw::request(method, &fields)].concat();
        let mut stream = raw::dial(self.address.parse().unwrap(), &request);
        let mut received = Vec::new();
        loop {
            let mut piece = [0; 4096];
            let length = stream.read(&mut piece).unwrap();
            assert!(length > 0, "{method} has no response");
            received.extend(&piece[..length]);
            if let Ok(header) = Decoder::new(&received).decode::<ResponseHeader>() {
                // The leadership may move on a busy machine.
                return header.error.to_string().replace("rpc error making call: ", "");
            }
        }
    }
}

/// Returns a call for each route, each method of the server port, and each unary method of the gRPC port.
fn calls<'a>(site: &'a Site, random: &mut Rng) -> Vec<Call<'a>> {
    let methods = proconsul_convert::methods::all().filter(|method| match method {
        AnyMethod::NetRpc(row) => row.listener == Listener::Rpc,
        AnyMethod::Grpc(row) => {
            row.listeners.contains(&GrpcListener::External) && !row.server_streaming && !row.client_streaming
        }
    });
    let nodes = [&site.servers[0], &site.servers[1], &site.agent];
    let place = |target| {
        let (choices, port) = match target {
            Target::Method(AnyMethod::NetRpc(_)) => (2, "rpc"),
            Target::Method(AnyMethod::Grpc(_)) => (3, "grpc"),
            Target::Route(_) => (3, "http"),
        };
        let node = nodes[random.usize(..choices)];
        Call { target, node: node.name, address: node.listening(port), is_stale: random.bool() }
    };
    let targets = methods.map(Target::Method).chain(proconsul_http::routes().map(Target::Route));
    let mut calls: Vec<_> = targets.map(place).collect();
    random.shuffle(&mut calls);
    calls
}

#[test]
#[ignore = "needs time"]
fn while_tokens_flood_and_are_limited_every_call_of_another_token_has_its_usual_result() {
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = Rng::with_seed(seed);
    let site = Site::start("", &[]);
    site.agent.put_as(MANAGEMENT, "acl/policy", &json!({"Name": "other", "Rules": RULES}));
    let policies = json!({"Policies": [{"Name": "other"}, {"Name": "builtin/global-read-only"}]});
    let other = site.agent.put_as(MANAGEMENT, "acl/token", &policies);
    site.create_token(ACCESSOR, SECRET);
    until("the CA", || site.agent.managed("GET", "agent/connect/ca/leaf/db", "").status, |status| *status == 200);
    let calls = calls(&site, &mut random);
    let results = || calls.iter().map(|call| call.result(other["SecretID"].as_str().unwrap())).collect::<Vec<_>>();
    // After one round, each round finds the records that the round before it has found.
    results();
    let usual = results();

    site.servers.iter().for_each(|server| limit(server, json!({})));
    let is_stopped = AtomicBool::new(false);
    let flood = |token, mut random: Rng| {
        for _ in (0..FLOOD_CALLS_MAX).take_while(|_| !is_stopped.load(Relaxed)) {
            calls[random.usize(..calls.len())].result(token);
        }
    };
    let beside_flood = thread::scope(|scope| {
        let _stop = StopOnDrop(&is_stopped);
        for token in ["", SECRET].repeat(FLOODING_THREADS / 2) {
            let random = random.fork();
            scope.spawn(move || flood(token, random));
        }
        until("refusals", || refusals(&site.agent), |count| *count > 0);
        results()
    });
    let changed: Vec<_> = usual.iter().zip(&beside_flood).filter(|(usual, seen)| usual != seen).collect();
    assert!(changed.is_empty(), "seed {seed}: {changed:#?}");
}
