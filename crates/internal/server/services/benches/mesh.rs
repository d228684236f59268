//! Time and allocations of the mesh's largest answers, at doubled sizes: `cargo bench -p proconsul-services --bench mesh`.
//!
//! A call is a blocking query that is answered at once: it is decoded, evaluated with its watches, and encoded. The time is the
//! least of several calls. Growth is the ratio to the row above: 2 is linear, 4 is quadratic.
use std::{
    alloc::System,
    error::Error,
    hint::black_box,
    sync::Arc,
    time::{Duration, Instant},
};

use proconsul_msgpack::{from_slice, to_vec};
use proconsul_netrpc::{Answer, Call, Dispatch, Registry, Reply};
use proconsul_services::{
    Appended, Context, Features, Leadership, LeadershipFacts, Log, Services,
    blocking::{ParkedQueries, QueryTimes},
};
use proconsul_state::{Entry, Outcome, Store};
use proconsul_structs::{
    METHODS,
    config_entry::{
        ConfigEntry, ConfigEntryOp, ConfigEntryRequest, ProxyDefaults, ServiceDefaults, ServiceIntentions,
        ServiceResolver, ServiceRouter, ServiceSplitter,
    },
    methods,
};
use proconsul_types::{CallInfo, Listener};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use tower_service::Service;

#[global_allocator]
static COUNTED: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const CALLS: usize = 20;

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

/// Fills a store for these services, and returns the request.
type Setup = fn(&Memory, &[String]) -> Result<Value>;

/// Title, method, middle size and setup of each case.
const CASES: [(&str, &str, usize, Setup); 5] = [
    ("chain: routes with failover", "DiscoveryChain.Get", 1000, routes),
    ("chain: routes into one line of redirects", "DiscoveryChain.Get", 1000, redirects),
    ("chain: nested splitters", "DiscoveryChain.Get", 1000, splitters),
    ("topology: neighbours on both sides", "Internal.ServiceTopology", 500, neighbours),
    ("settings: upstreams with defaults", "ConfigEntry.ResolveServiceConfig", 1000, defaults),
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    println!("| case | services | ms | growth | allocations | growth |\n|---|--:|--:|--:|--:|--:|");
    for (title, method, middle, setup) in CASES {
        let mut above: Option<[f64; 2]> = None;
        for size in [middle / 2, middle, middle * 2] {
            let memory = Memory::new()?;
            let mut request = setup(&memory, &(0..size).map(|n| format!("service-{n}")).collect::<Vec<_>>())?;
            request["MinQueryIndex"] = 1.into();
            let row = measure(memory.methods(), method, &to_vec(&request)?).await?;
            let growth = |at: usize| above.map(|above| format!("{:.2}", row[at] / above[at])).unwrap_or_default();
            println!("| {title} | {size} | {:.2} | {} | {} | {} |", row[0], growth(0), row[1], growth(1));
            above = Some(row);
        }
    }
    Ok(())
}

/// Milliseconds and allocations of one call.
async fn measure(mut handlers: Dispatch, method: &str, body: &[u8]) -> Result<[f64; 2]> {
    let method_index = methods::find(method).ok_or("no such method")?;
    let (method, peer) = (&METHODS[usize::from(method_index)], ([127, 0, 0, 1], 1).into());
    let (mut least, region) = (Duration::MAX, Region::new(COUNTED));
    for _ in 0..CALLS {
        let info = CallInfo { method, method_index, peer, received: Instant::now(), deadline: None };
        match handlers.call(Call::new(info, body)).await.map_err(|fault| fault.to_string())? {
            Answer::Now(Reply::Value(reply)) => reply.encode(black_box(&mut Vec::new()))?,
            _ => return Err("the answer was not computed".into()),
        }
        least = least.min(info.received.elapsed());
    }
    Ok([least.as_secs_f64() * 1000.0, (region.change().allocations / CALLS) as f64])
}

fn routes(memory: &Memory, names: &[String]) -> Result<Value> {
    for name in names {
        memory.configure::<ServiceResolver>(json!({"Name": name, "Failover": {"*": {"Datacenters": ["dc2"]}}}))?;
    }
    router(memory, names)
}

fn redirects(memory: &Memory, names: &[String]) -> Result<Value> {
    for pair in names.windows(2) {
        memory.configure::<ServiceResolver>(json!({"Name": pair[0], "Redirect": {"Service": pair[1]}}))?;
    }
    router(memory, names)
}

fn router(memory: &Memory, names: &[String]) -> Result<Value> {
    let route =
        |name| json!({"Match": {"HTTP": {"PathPrefix": format!("/{name}/")}}, "Destination": {"Service": name}});
    memory.configure::<ServiceRouter>(json!({"Name": "hub", "Routes": names.iter().map(route).collect::<Value>()}))?;
    Ok(json!({"Name": "hub"}))
}

fn splitters(memory: &Memory, names: &[String]) -> Result<Value> {
    for pair in names.windows(2) {
        let splits = json!([{"Weight": 0.5}, {"Weight": 99.5, "Service": pair[1]}]);
        memory.configure::<ServiceSplitter>(json!({"Name": pair[0], "Splits": splits}))?;
    }
    Ok(json!({"Name": names[0]}))
}

fn neighbours(memory: &Memory, names: &[String]) -> Result<Value> {
    for name in names.iter().map(String::as_str).chain(["hub"]) {
        let proxy =
            json!({"DestinationServiceName": name, "Mode": "transparent", "Upstreams": [{"DestinationName": "hub"}]});
        let proxy = json!({"ID": "proxy", "Service": format!("{name}-proxy"), "Kind": "connect-proxy", "Proxy": proxy});
        for service in [json!({"ID": name, "Service": name}), proxy] {
            memory.write(Entry::Register(typed(json!({"Node": name, "Service": service}))?))?;
        }
        memory
            .configure::<ServiceIntentions>(json!({"Name": name, "Sources": [{"Name": "hub", "Action": "allow"}]}))?;
    }
    Ok(json!({"ServiceName": "hub", "Datacenter": "dc1"}))
}

fn defaults(memory: &Memory, names: &[String]) -> Result<Value> {
    for name in names {
        memory.configure::<ServiceDefaults>(json!({"Name": name, "Protocol": "grpc"}))?;
    }
    let overrides: Value = names.iter().map(|name| json!({"Name": name, "ConnectTimeoutMs": 100})).collect();
    memory.configure::<ServiceDefaults>(json!({"Name": "hub", "UpstreamConfig": {"Overrides": overrides}}))?;
    let upstreams: Value = names.iter().map(|name| json!({"ServiceName": {"Name": name}})).collect();
    Ok(json!({"Name": "hub", "UpstreamServiceNames": upstreams}))
}

fn typed<T: DeserializeOwned>(value: Value) -> Result<T> {
    Ok(from_slice(&to_vec(&value)?)?)
}

/// Single server that applies entries at once.
struct Memory(Arc<Store>);

impl Memory {
    fn new() -> Result<Self> {
        let memory = Self(Arc::new(Store::new()));
        let config = json!({"ClusterID": "11111111-2222-3333-4444-555555555555"});
        memory.write(Entry::ConnectCa(typed(json!({"Op": "set-config", "Config": config}))?))?;
        memory.configure::<ProxyDefaults>(json!({"Name": "global", "Config": {"protocol": "http"}}))?;
        Ok(memory)
    }

    fn write(&self, entry: Entry) -> Result {
        match self.append(entry) {
            Appended::Done(Ok(Outcome::Error(text))) => Err(text.to_string().into()),
            _ => Ok(()),
        }
    }

    fn configure<Kind: DeserializeOwned + Into<ConfigEntry>>(&self, entry: Value) -> Result {
        let entry = typed::<Kind>(entry)?.into();
        self.write(Entry::ConfigEntry(Box::new(ConfigEntryRequest {
            op: ConfigEntryOp::Upsert,
            entry,
            ..Default::default()
        })))
    }

    fn methods(self) -> Dispatch {
        let (store, server) = (Arc::clone(&self.0), Arc::new(self));
        let parked_queries = ParkedQueries::new(Arc::clone(&store), QueryTimes::default());
        let context = Context::new("dc1".into(), store, parked_queries, Arc::clone(&server) as _, server);
        let [mut rpc, mut insecure] = [Listener::Rpc, Listener::Insecure].map(|on| Registry::new(&METHODS, on));
        Services::new(context, Features::default()).register(&mut rpc, &mut insecure);
        rpc.into_service()
    }
}

impl Log for Memory {
    fn append(&self, entry: Entry) -> Appended {
        Appended::Done(Ok(self.0.apply(self.0.snapshot().index + 1, &entry).outcome))
    }
}

impl Leadership for Memory {
    fn facts(&self) -> LeadershipFacts {
        LeadershipFacts::default()
    }

    fn leads(&self) -> bool {
        true
    }
}
