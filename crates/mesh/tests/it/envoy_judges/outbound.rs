//! Who is called: resolvers, splitters and health.
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    time::{Duration, Instant},
};

use fastrand::Rng;
use futures_util::future::join_all;
use proconsul_mesh::Mesh;
use proconsul_rpc::{Certificates, Client, Server};
use serde_json::{Value, json};
use tonic::body::Body;
use tower::ServiceExt;

use super::SETTLING_TIME;
use crate::{
    datacenter::{Datacenter, response_head},
    service::ANY_PORT,
};

/// The upstream is the first. An entry refers only to later services, so there is no cycle.
const SERVICES: [&str; 3] = ["search", "mirror", "spare"];
const INSTANCES_MAX: usize = 4;

/// Least number of calls of each side before they count as equal.
const CALLS_MIN: usize = 60;
const CALLS_AT_ONCE: usize = 15;

#[derive(Debug, Default)]
pub(super) struct Counts {
    seeds: u32,
    seeds_without_instances: u32,
    pub(super) instances_reached: usize,
    instances_not_reached: usize,
}

pub(super) struct Outbound<'d> {
    datacenter: &'d Datacenter,
    envoy: SocketAddr,
    twin: Client,
    certificates: Vec<Certificates>,
    pub(super) counts: Counts,
}

impl<'d> Outbound<'d> {
    pub(super) async fn new(datacenter: &'d Datacenter, envoy: SocketAddr, stock: &Mesh) -> Self {
        let root = datacenter.get("connect/ca/roots").await["Roots"][0]["RootCert"].take();
        let mut certificates = Vec::new();
        for service in SERVICES {
            let leaf = datacenter.get(&format!("agent/connect/ca/leaf/{service}")).await;
            let [root, chain, key] = [&root, &leaf["CertPEM"], &leaf["PrivateKeyPEM"]].map(|pem| pem.as_str().unwrap());
            certificates.push(Certificates::from_pem(root, chain, key));
        }
        let twin = stock.client(SERVICES[0]).configure(|client| client.hold(Duration::ZERO)).await.unwrap();
        Self { datacenter, envoy, twin, certificates, counts: Counts::default() }
    }

    pub(super) async fn compare(&mut self, seed: u64) {
        let mut random = Rng::with_seed(!seed);
        let (servers, instances) = self.replace_instances(seed, &mut random).await;
        let entries = self.replace_entries(&mut random).await;

        let started = Instant::now();
        // After a difference the count starts again, because an update may have arrived in between. It also gets longer, for small shares.
        let mut calls_max = CALLS_MIN;
        let reached = loop {
            calls_max += CALLS_MIN / 2;
            let [envoy, twin] = self.sample(seed, calls_max).await;
            if envoy == twin && envoy.iter().all(|label| is_of(seed, label)) {
                break envoy;
            }
            assert!(
                started.elapsed() < SETTLING_TIME,
                "seed {seed}: Envoy reaches {envoy:?}, and the twin {twin:?}, under {entries} with {instances}"
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        self.counts.seeds += 1;
        self.counts.seeds_without_instances += u32::from(reached.is_empty());
        self.counts.instances_reached += reached.len();
        self.counts.instances_not_reached += servers.len() - reached.len();
    }

    /// Returns the labels that Envoy and the twin reach. It stops early when they are equal, or one is of an earlier seed.
    async fn sample(&self, seed: u64, calls_max: usize) -> [BTreeSet<String>; 2] {
        let [mut envoy, mut twin] = [BTreeSet::new(), BTreeSet::new()];
        for calls in (CALLS_AT_ONCE..=calls_max).step_by(CALLS_AT_ONCE) {
            let pair = async |_| tokio::join!(self.through_envoy(), self.through_twin());
            for (of_envoy, of_twin) in join_all((0..CALLS_AT_ONCE).map(pair)).await {
                envoy.extend(of_envoy);
                twin.extend(of_twin);
            }
            if (calls >= CALLS_MIN && envoy == twin) || envoy.union(&twin).any(|label| !is_of(seed, label)) {
                break;
            }
        }
        [envoy, twin]
    }

    async fn through_envoy(&self) -> Option<String> {
        let io = tokio::net::TcpStream::connect(self.envoy).await.ok()?;
        let (_, head) = response_head(io, "GET / HTTP/1.1").await?;
        head.lines().find_map(|line| line.strip_prefix("label: ")).map(str::to_owned)
    }

    async fn through_twin(&self) -> Option<String> {
        let response = self.twin.channel().oneshot(hyper::Request::get("/").body(Body::empty()).unwrap()).await.ok()?;
        Some(response.headers().get("label")?.to_str().unwrap().to_owned())
    }

    /// Starts new instances, whose labels have the seed, and lists them in place of the old ones in one transaction.
    async fn replace_instances(&self, seed: u64, random: &mut Rng) -> (Vec<Server>, Value) {
        let node = json!({"Node": "outside", "Address": "127.0.0.1"});
        let mut operations = ["delete", "set"].map(|verb| json!({"Node": {"Verb": verb, "Node": node}})).to_vec();
        let mut servers = Vec::new();
        for (service, certificates) in SERVICES.iter().zip(&self.certificates) {
            for number in 0..random.usize(..=INSTANCES_MAX) {
                let label = format!("{seed}-{service}-{number}");
                let id = label.clone();
                let labelled = tower::service_fn(move |_: hyper::Request<Body>| {
                    std::future::ready(Ok(hyper::Response::builder()
                        .header("label", &label)
                        .body(String::new())
                        .unwrap()))
                });
                let server = Server::builder().http(labelled).tls(certificates.clone()).bind(ANY_PORT).await.unwrap();
                let instance = json!({
                    "ID": id,
                    "Service": format!("{service}-proxy"),
                    "Port": server.address().port(),
                    "Meta": {"version": random.u8(1..=2).to_string()},
                    "Weights": {"Passing": random.u8(1..=2), "Warning": random.u8(..=2)},
                    // A transaction cannot register a native instance.
                    "Kind": "connect-proxy",
                    "Proxy": {"DestinationServiceName": service},
                });
                let status = random.choice(["passing", "passing", "passing", "warning", "critical"]);
                let check =
                    json!({"Node": "outside", "CheckID": id, "Name": "health", "ServiceID": id, "Status": status});
                operations.push(json!({"Service": {"Verb": "set", "Node": "outside", "Service": instance}}));
                operations.push(json!({"Check": {"Verb": "set", "Check": check}}));
                servers.push(server);
            }
        }
        self.datacenter.put("txn", json!(operations)).await;
        (servers, json!(operations))
    }

    /// Every resolver has both subsets, so that each order of the writes is valid.
    async fn replace_entries(&self, random: &mut Rng) -> Value {
        let mut entries = Vec::new();
        for (position, service) in SERVICES.into_iter().enumerate().rev() {
            let later = &SERVICES[position + 1..];
            let subset = |random: &mut Rng| random.choice(["", "", "v1", "v2"]);
            let mut version = |number| json!({"Filter": format!("Service.Meta.version == {number}"), "OnlyPassing": random.u8(..3) == 0});
            let mut resolver =
                json!({"Subsets": {"v1": version(1), "v2": version(2)}, "DefaultSubset": subset(random)});
            let mut target = || json!({"Service": random.choice(later), "ServiceSubset": subset(random)});
            let [first, second] = [target(), target()];
            match random.u8(..6) {
                _ if later.is_empty() => resolver["Failover"] = json!({"v1": {"ServiceSubset": "v2"}}),
                0 => resolver["Redirect"] = first,
                1 => resolver["Failover"] = json!({"v1": first}),
                2 | 3 => resolver["Failover"] = json!({"*": {"Targets": [first, second]}}),
                _ => {}
            }
            self.datacenter.entry("service-resolver", service, resolver.clone()).await;

            let weights = random.choice([&[][..], &[], &[50, 50], &[100, 0], &[30, 30, 40]]).unwrap();
            let split = |weight| json!({"Weight": weight, "Service": random.choice(&SERVICES[position..]), "ServiceSubset": subset(random)});
            let splits: Vec<_> = weights.iter().map(split).collect();
            let destinations: BTreeSet<_> =
                splits.iter().map(|it| format!("{}{}", it["Service"], it["ServiceSubset"])).collect();
            if splits.is_empty() || destinations.len() < splits.len() {
                self.datacenter.api("DELETE", &format!("config/service-splitter/{service}"), Value::Null).await;
                entries.push(json!({service: resolver}));
            } else {
                self.datacenter.entry("service-splitter", service, json!({"Splits": splits})).await;
                entries.push(json!({service: [resolver, splits]}));
            }
        }
        entries.into()
    }
}

fn is_of(seed: u64, label: &str) -> bool {
    label.starts_with(&format!("{seed}-"))
}
