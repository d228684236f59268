//! The HTTP client and a sidecar call one service without a pause, while its entries and instances change.
//!
//! After each change, each subset has to get the same share of the successful calls from both, with the same header changes. The client
//! may fail no more calls than the sidecar, and no request may run twice.
use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    iter::once,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use fastrand::Rng;
use http_body_util::BodyExt;
use hyper::{Request, Response};
use hyper_util::{
    client::legacy::{Client as Hyper, connect::HttpConnector},
    rt::TokioExecutor,
};
use parking_lot::Mutex;
use proconsul_rpc::{Certificates, Result, Server};
use serde_json::{Value, json};
use tokio::{sync::watch, task::JoinSet, time::timeout};
use tonic::body::Body;
use tower::ServiceExt;

use super::{SETTLING_TIME, seeds};
use crate::{
    canaries::Caller,
    datacenter::{Datacenter, PATIENCE, ReservedPort, until},
    service::{ANY_PORT, tonic_server},
    sidecars::Sidecar,
};

const SUBSETS: [&str; 3] = ["v1", "v2", "v3"];
const CHANGES_PER_SEED: usize = 4;
const CALLS_AT_ONCE: usize = 2;

/// Number of calls of each side in the first sample after a change.
const SAMPLE_CALLS: usize = 100;

/// Number of failures in a row after which Envoy ejects an instance.
const ENVOY_FAILURES_MAX: usize = 5;

/// A subset keeps this percentage of its calls, times the share of its instances that are passing. Envoy fails the other calls over.
const OVERPROVISIONING_PERCENT: usize = 140;

/// The results of one side's calls.
#[derive(Clone, Debug, Default)]
struct Tally {
    /// The calls by the instance's label, and by the notes that the split has put on the request and the response.
    served: BTreeMap<(String, String), usize>,
    failed: Vec<String>,
}

impl Tally {
    fn count(&self, is_counted: impl Fn(&str, &str) -> bool) -> usize {
        self.served.iter().filter(|((label, notes), _)| is_counted(label, notes)).map(|(_, calls)| calls).sum()
    }

    fn all(&self) -> usize {
        self.count(|_, _| true)
    }

    /// Returns each subset with the notes that it has been reached with. A label begins with its subset.
    fn groups(&self) -> BTreeSet<(&str, &str)> {
        self.served.keys().map(|(label, notes)| (&label[..2], &**notes)).collect()
    }

    /// Envoy draws a split at random, so a share may differ by three standard deviations of the sample.
    fn has_shares_of(&self, other: &Self) -> bool {
        let is_near = |(subset, notes): (&str, &str)| {
            let share =
                |of: &Self| of.count(|label, it| label.starts_with(subset) && it == notes) as f64 / of.all() as f64;
            let mean = f64::midpoint(share(self), share(other));
            let deviation = (mean * (1.0 - mean) / self.all().min(other.all()) as f64).sqrt();
            (share(self) - share(other)).abs() <= 3.0 * deviation
        };
        self.groups() == other.groups() && self.groups().into_iter().all(is_near)
    }
}

/// The calls of the sidecar and of the client, in that order.
struct Load {
    tallies: [watch::Sender<Tally>; 2],
    _tasks: JoinSet<()>,
}

impl Load {
    fn start(callers: &[Arc<Caller>; 2]) -> Self {
        static NUMBERS: AtomicU64 = AtomicU64::new(0);
        let tallies = [(); 2].map(|()| watch::Sender::new(Tally::default()));
        let mut tasks = JoinSet::new();
        for (caller, tally) in callers.iter().zip(&tallies).cycle().take(2 * CALLS_AT_ONCE) {
            let (caller, tally) = (Arc::clone(caller), tally.clone());
            tasks.spawn(async move {
                loop {
                    let result = call(&caller, NUMBERS.fetch_add(1, Relaxed)).await;
                    tally.send_modify(|tally| match result {
                        Ok(served) => *tally.served.entry(served).or_default() += 1,
                        Err(error) => tally.failed.push(error.to_string()),
                    });
                }
            });
        }
        Self { tallies, _tasks: tasks }
    }

    fn take_failures(&self) -> [Vec<String>; 2] {
        self.tallies.each_ref().map(|tally| {
            let mut failed = Vec::new();
            tally.send_modify(|tally| failed = std::mem::take(&mut tally.failed));
            failed
        })
    }
}

/// Returns the instance's label, and the notes of the response.
async fn call(caller: &Caller, number: u64) -> Result<(String, String)> {
    let request = Request::post("http://billing/").header("number", number).header("note", "caller");
    let (head, body) = caller.send(request.body(Body::new("bread".to_owned()))?).await?.into_parts();
    let body = body.collect().await?.to_bytes();
    let label =
        head.headers.get("label").filter(|_| body == "bread").ok_or_else(|| format!("{} {body:?}", head.status))?;
    let notes: Vec<_> = head.headers.get_all("note").iter().map(|note| note.to_str().unwrap()).collect();
    Ok((label.to_str()?.to_owned(), notes.join(",")))
}

struct Listed {
    label: String,
    subset: usize,
    weight: u8,
    is_passing: bool,
    port: u16,
    /// `None`: the process has been killed.
    server: Option<Server>,
}

#[derive(Debug, Default)]
struct Counts {
    changes: BTreeMap<&'static str, u32>,
    failed_by_envoy: usize,
    failed_by_client: usize,
}

struct World {
    datacenter: Datacenter,
    certificates: Certificates,
    callers: [Arc<Caller>; 2],
    /// Each request's number, and whether it has run twice.
    runs: Arc<Mutex<BTreeMap<String, bool>>>,
    instances: Vec<Listed>,
    started: u32,
    weights: [u8; 3],
    /// Each subset's failover targets, in their order.
    failover: [&'static [usize]; 3],
    /// What the seed has done so far.
    story: Vec<String>,
    counts: Counts,
}

impl World {
    async fn play(&mut self, seed: u64) {
        let random = &mut Rng::with_seed(seed);
        self.story = vec![format!("seed {seed}")];
        self.instances.clear();
        self.datacenter.put("catalog/deregister", json!({"Node": "outside"})).await;
        for subset in [0, 0, 1, 2, random.usize(..3), random.usize(..3)] {
            self.start_instance(subset, random).await;
        }
        self.write_resolver(random).await;
        self.write_splitter(random).await;
        for caller in &self.callers {
            until("the seed's instances serve", async || !caller.label().await.starts_with("failed")).await;
        }
        let load = Load::start(&self.callers);
        let mut latest = self.agreed_sample(&load).await;
        load.take_failures();

        for _ in 0..CHANGES_PER_SEED {
            let (change, leaving) = self.change(random, &load, &latest).await;
            latest = self.agreed_sample(&load).await;
            if let Some(server) = leaving {
                server.stop(PATIENCE).await;
            }
            let [envoy, client] = load.take_failures();
            assert!(client.len() <= envoy.len(), "{:#?}: the client fails {client:?}, and Envoy {envoy:?}", self.story);
            *self.counts.changes.entry(change).or_default() += 1;
            self.counts.failed_by_envoy += envoy.len();
            self.counts.failed_by_client += client.len();
        }
        let runs = std::mem::take(&mut *self.runs.lock());
        assert!(runs.values().all(|is_repeated| !is_repeated), "{:#?}: a request has run twice", self.story);
    }

    /// Makes one change. Returns its kind, and a server that is to stop once it gets no more calls.
    async fn change(&mut self, random: &mut Rng, load: &Load, latest: &Tally) -> (&'static str, Option<Server>) {
        let at = random.usize(..self.instances.len());
        let Listed { label, is_passing, .. } = &self.instances[at];
        let label = label.clone();
        // If nothing served, there would be no share to compare.
        let others = self.instances.iter().filter(|it| it.label != label && it.is_passing);
        let may_go = others.map(|it| self.weights[it.subset]).any(|weight| weight > 0);
        let is_busy = 10 * latest.count(|reached, _| reached == label) > latest.all();
        match random.u8(..8) {
            0..=2 if !is_passing && self.instances[at].server.is_some() => {
                self.set_passing(at, true).await;
                ("recovery", None)
            }
            0 if may_go => {
                self.set_passing(at, false).await;
                ("critical check", None)
            }
            1 if may_go => {
                self.story.push(format!("{label} leaves"));
                self.datacenter.put("catalog/deregister", json!({"Node": "outside", "ServiceID": label})).await;
                ("stop", self.instances.remove(at).server)
            }
            2 | 3 if may_go && is_busy && *is_passing => {
                self.story.push(format!("{label} is killed"));
                self.instances[at].server = None;
                self.wait_for("Envoy ejects it", &load.tallies[0], |it| it.failed.len() >= ENVOY_FAILURES_MAX).await;
                self.sample(load, SAMPLE_CALLS / 2).await;
                self.set_passing(at, false).await;
                ("kill", None)
            }
            4 => {
                self.start_instance(random.usize(..3), random).await;
                ("start", None)
            }
            5 => {
                self.write_resolver(random).await;
                ("failover", None)
            }
            _ => {
                self.write_splitter(random).await;
                ("splitter", None)
            }
        }
    }

    async fn wait_for(&self, what: &str, tally: &watch::Sender<Tally>, condition: impl Fn(&Tally) -> bool) {
        let is_met = timeout(PATIENCE, tally.subscribe().wait_for(condition)).await.is_ok();
        let Tally { served, failed } = &*tally.borrow();
        assert!(
            is_met,
            "{:#?}: never: {what}; it has {served:?}, and failed last with {:?}",
            self.story,
            failed.last()
        );
    }

    /// Returns the next `calls` successful calls of each side, or more.
    async fn sample(&self, load: &Load, calls: usize) -> [Tally; 2] {
        load.tallies.iter().for_each(|tally| tally.send_modify(|tally| tally.served.clear()));
        for (what, tally) in ["Envoy succeeds", "the client succeeds"].into_iter().zip(&load.tallies) {
            self.wait_for(what, tally, |tally| tally.all() >= calls).await;
        }
        load.tallies.each_ref().map(|tally| tally.borrow().clone())
    }

    /// Returns the passing instances of the subsets that a split leads to, directly or by failover.
    fn targets(&self) -> BTreeSet<&str> {
        let mut targets = BTreeSet::new();
        for split in (0..SUBSETS.len()).filter(|split| self.weights[*split] > 0) {
            let mut served_percent = 0;
            for subset in once(&split).chain(self.failover[split]) {
                let listed = self.instances.iter().filter(|it| it.subset == *subset);
                let passing = Vec::from_iter(listed.clone().filter(|it| it.is_passing).map(|it| &*it.label));
                served_percent += OVERPROVISIONING_PERCENT * passing.len() / listed.count().max(1);
                targets.extend(passing);
                if served_percent >= 100 {
                    break;
                }
            }
        }
        targets
    }

    /// Waits until both sides call only the current targets, and agree on the shares. Returns Envoy's sample.
    ///
    /// Agreement alone is not enough, because both sides also agree while the change has not reached them.
    async fn agreed_sample(&self, load: &Load) -> Tally {
        let (targets, began) = (self.targets(), Instant::now());
        // After a difference the count starts again, because an update may have arrived in between. It also gets longer, for small shares.
        for calls in (SAMPLE_CALLS..).step_by(SAMPLE_CALLS / 2) {
            let [envoy, client] = self.sample(load, calls).await;
            let is_current = |tally: &Tally| tally.count(|label, _| targets.contains(label)) == tally.all();
            if is_current(&envoy) && is_current(&client) && client.has_shares_of(&envoy) {
                return envoy;
            }
            let (envoy, client) = (envoy.served, client.served);
            assert!(
                began.elapsed() < SETTLING_TIME,
                "{:#?}: Envoy has {envoy:?}, and the client {client:?}",
                self.story
            );
        }
        unreachable!("the time is over first")
    }

    async fn start_instance(&mut self, subset: usize, random: &mut Rng) {
        self.started += 1;
        let label = format!("{}-{}", SUBSETS[subset], self.started);
        let (own, runs) = (label.clone(), Arc::clone(&self.runs));
        let application = tower::service_fn(move |request: Request<Body>| {
            if let Some(number) = request.headers().get("number") {
                runs.lock().entry(number.to_str().unwrap().to_owned()).and_modify(|it| *it = true).or_default();
            }
            let head = Response::builder().header("label", &own);
            let head = request.headers().get_all("note").iter().fold(head, |head, note| head.header("note", note));
            ready(Ok(head.body(request.into_body()).unwrap()))
        });
        let server = Server::builder().http(application).tls(self.certificates.clone()).bind(ANY_PORT).await.unwrap();
        let (weight, port) = (random.u8(1..=3), server.address().port());
        self.instances.push(Listed { label, subset, weight, is_passing: true, port, server: Some(server) });
        self.set_passing(self.instances.len() - 1, true).await;
    }

    async fn set_passing(&mut self, at: usize, is_passing: bool) {
        self.instances[at].is_passing = is_passing;
        let Listed { label, subset, weight, port, .. } = &self.instances[at];
        let status = if is_passing { "passing" } else { "critical" };
        self.story.push(format!("{label} is {status}, with the weight {weight}"));
        let service = json!({
            "ID": label, "Service": "billing", "Port": port, "Meta": {"version": SUBSETS[*subset]},
            "Weights": {"Passing": weight, "Warning": 1}, "Connect": {"Native": true},
        });
        let check = json!({"CheckID": label, "Name": "health", "ServiceID": label, "Status": status});
        let registration = json!({"Node": "outside", "Address": "127.0.0.1", "Service": service, "Check": check});
        self.datacenter.put("catalog/register", registration).await;
    }

    async fn write_resolver(&mut self, random: &mut Rng) {
        let to = |subset| json!({"ServiceSubset": subset});
        let choices: [(Value, [&[usize]; 3]); 4] = [
            (Value::Null, [&[], &[], &[]]),
            (json!({"v1": to("v3")}), [&[2], &[], &[]]),
            (json!({"v1": to("v2"), "v2": to("v3")}), [&[1], &[2], &[]]),
            (json!({"v1": {"Targets": [to("v3"), to("v2")]}}), [&[2, 1], &[], &[]]),
        ];
        let (failover, targets) = random.choice(choices).unwrap();
        self.failover = targets;
        self.story.push(format!("failover {failover}"));
        let subsets =
            BTreeMap::from(SUBSETS.map(|it| (it, json!({"Filter": format!("Service.Meta.version == {it}")}))));
        self.datacenter.entry("service-resolver", "billing", json!({"Subsets": subsets, "Failover": failover})).await;
    }

    async fn write_splitter(&mut self, random: &mut Rng) {
        let choices = [[100, 0, 0], [0, 100, 0], [0, 0, 100], [95, 5, 0], [80, 20, 0], [50, 50, 0], [20, 30, 50]];
        let serves = |weights: &[u8; 3]| self.instances.iter().any(|it| it.is_passing && weights[it.subset] > 0);
        self.weights = random.choice(choices.into_iter().filter(serves).collect::<Vec<_>>()).unwrap();
        let changes = |random: &mut Rng, name: &str| {
            let choices = [
                Value::Null,
                Value::Null,
                json!({"Add": {"note": name}}),
                json!({"Set": {"Note": "100%%"}}),
                json!({"Remove": ["note"]}),
                json!({"Add": {"note": name}, "Set": {"note": "set"}}),
                json!({"Add": {"note": name}, "Remove": ["note"]}),
            ];
            random.choice(choices)
        };
        let split = |(subset, weight)| {
            let [request, response] = ["request", "response"].map(|name| changes(random, name));
            json!({"Weight": weight, "ServiceSubset": subset, "RequestHeaders": request, "ResponseHeaders": response})
        };
        let splits: Value = SUBSETS.into_iter().zip(self.weights).map(split).collect();
        self.story.push(format!("splits {splits}"));
        self.datacenter.entry("service-splitter", "billing", json!({"Splits": splits})).await;
    }
}

/// Even seeds have the protocol `http`, and odd seeds `http2`.
async fn judge(protocol: &str, parity: u64) {
    let datacenter = Datacenter::start().await;
    datacenter.entry("proxy-defaults", "global", json!({"Config": {"protocol": protocol}})).await;
    let upstream = ReservedPort::new();
    let upstreams = json!([{"DestinationName": "billing", "LocalBindPort": upstream.address.port()}]);
    let _sidecar = Sidecar::start(&datacenter, "shop", tonic_server(), upstreams).await;

    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let local: hyper::Uri = format!("http://{}/", upstream.address).parse().unwrap();
    let envoy = Hyper::builder(TokioExecutor::new()).build(connector).map_request(move |mut request: Request<Body>| {
        *request.uri_mut() = local.clone();
        request
    });
    let client = datacenter.join("shop").await.http_client();

    let root = datacenter.get("connect/ca/roots").await["Roots"][0]["RootCert"].take();
    let leaf = datacenter.get("agent/connect/ca/leaf/billing").await;
    let [root, chain, key] = [&root, &leaf["CertPEM"], &leaf["PrivateKeyPEM"]].map(|pem| pem.as_str().unwrap());
    let mut world = World {
        certificates: Certificates::from_pem(root, chain, key),
        datacenter,
        callers: [Caller::of(envoy), Caller::of(client)].map(Arc::new),
        runs: Arc::default(),
        instances: Vec::new(),
        started: 0,
        weights: [0; 3],
        failover: [&[]; 3],
        story: Vec::new(),
        counts: Counts::default(),
    };
    for seed in seeds().filter(|seed| seed % 2 == parity) {
        world.play(seed).await;
    }
    println!("protocol {protocol}: {:?}", world.counts);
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
