//! Random writes and deletions of the entries that make discovery chains.
use fastrand::Rng;

use super::*;

const KINDS: [&str; 4] = ["service-defaults", "service-router", "service-splitter", "service-resolver"];

/// Services that send traffic, to themselves and to the others. Consul checks the chain of a changed service and of its direct
/// callers, so the promise holds for paths of one hop.
const CALLERS: [&str; 2] = ["a", "b"];
const CALLED: [&str; 2] = ["x", "y"];

struct Generator(Rng);

impl Generator {
    fn pick<'a>(&mut self, words: &[&'a str]) -> &'a str {
        words[self.0.usize(..words.len())]
    }

    fn target(&mut self, from: &str) -> Value {
        let service = if CALLERS.contains(&from) && self.0.u8(..4) > 0 { self.pick(&CALLED) } else { from };
        json!({"Service": service, "ServiceSubset": self.pick(&["", "", "v1", "v2"])})
    }

    fn entry(&mut self, kind: &str, name: &str) -> Value {
        let (mut one, mut other) = (self.target(name), self.target(name));
        let protocol = self.pick(&["http", "http", "http", "grpc", "tcp"]);
        let mut entry = match (kind, self.0.u8(..4)) {
            ("proxy-defaults", _) => json!({"Config": {"protocol": protocol}}),
            ("service-defaults", _) => json!({"Protocol": protocol}),
            ("service-router", _) => json!({"Routes": [{"Destination": one}, {"Destination": other}]}),
            ("service-splitter", share) => {
                (one["Weight"], other["Weight"]) = ((share * 25).into(), (100 - share * 25).into());
                json!({"Splits": [one, other]})
            }
            (_, 0) => json!({"Redirect": one}),
            (_, 1) => json!({"Subsets": {"v1": {}}, "Failover": {"*": {"Targets": [one, {"Datacenter": "dc2"}]}}}),
            _ => json!({"Subsets": {"v1": {}, "v2": {}}, "DefaultSubset": self.pick(&["", "v1"])}),
        };
        (entry["Kind"], entry["Name"]) = (kind.into(), name.into());
        entry
    }
}

#[tokio::test]
async fn every_accepted_set_compiles_and_no_deletion_breaks_a_chain() {
    // Counts by deletion or write, and by acceptance.
    let (mut counts, services) = ([[0; 2]; 2], [CALLERS, CALLED].concat());
    for seed in 0..12 {
        let (server, mut generator) = (server(), Generator(Rng::with_seed(seed)));
        proconsul_services::connect::initialize(server.services()).await.unwrap();
        for step in 0..60 {
            let (kind, name) = if step % 10 == 0 {
                ("proxy-defaults", "global")
            } else {
                (generator.pick(&KINDS), generator.pick(&services))
            };
            let (entry, is_write) = (generator.entry(kind, name), generator.0.u8(..3) > 0);
            let before = read(&server, kind, name).await;
            let verdict =
                if is_write { write(&server, entry.clone()).await } else { delete(&server, kind, name).await };
            counts[usize::from(is_write)][usize::from(verdict.is_ok())] += 1;
            assert!(verdict.is_ok() || read(&server, kind, name).await == before, "seed {seed}, step {step}");
            for service in &services {
                if let Called::Refused(fault) =
                    server.send("DiscoveryChain.Get", &typed(&json!({"Name": service}))).await
                {
                    panic!("seed {seed}, step {step}, write: {is_write}, {entry}: {fault}");
                }
            }
        }
    }
    assert!(counts.as_flattened().iter().all(|count| *count >= 10), "{counts:?}");
}
