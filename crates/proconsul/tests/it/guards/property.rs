//! For random tokens and requests to an agent's routes, every service and check that differs afterwards is one that the token may write.
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{Node, REGISTER, rule};

const REQUESTS: usize = 600;
const NAMES: [&str; 4] = ["web", "WEB", "db", "consul"];
const IDS: [&str; 4] = ["i1", "I1", "i2", "i1-sidecar-proxy"];
const CHECKS: [&str; 5] = ["c1", "C1", "c2", "service:i1", "_node_maintenance"];

/// What each token may write: services, the node (an empty name), and code.
const GRANTS: [&[&str]; 6] =
    [&["web"], &["WEB"], &["db", "mesh"], &["web", "db"], &[""], &["web", "WEB", "db", "consul", "", "mesh"]];

/// A linear congruential generator, with Knuth's constants.
struct Rng(u64);

impl Rng {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % end
    }

    fn bool(&mut self) -> bool {
        self.below(2) == 0
    }
}

fn pick<'a>(rng: &mut Rng, from: &[&'a str]) -> &'a str {
    from[rng.below(from.len())]
}

fn definition(rng: &mut Rng, is_proxy: bool) -> Value {
    let check = json!({"CheckID": pick(rng, &["", "", "c1", "C2"]), "TTL": "1h"});
    let mut service = json!({"Name": pick(rng, &NAMES), "Port": 1 + rng.below(100), "Check": check});
    if is_proxy {
        let config = json!({"envoy_local_cluster_json": pick(rng, &["", "{}", "{ }"])});
        let destination = if rng.bool() { service["Name"].clone() } else { pick(rng, &NAMES).into() };
        service["Kind"] = "connect-proxy".into();
        service["Proxy"] = json!({"DestinationServiceName": destination, "Config": config});
    }
    service
}

/// Returns a route, the rest of the path, and the body.
fn request(rng: &mut Rng) -> (&'static str, String, Value) {
    let id = pick(rng, &IDS);
    let check = pick(rng, &CHECKS);
    match rng.below(13) {
        shape @ 0..=4 => {
            let mut service = definition(rng, shape < 2);
            service["ID"] = id.into();
            if shape == 2 {
                service["Connect"] = json!({"SidecarService": definition(rng, true)});
            }
            (REGISTER, format!("?replace-existing-checks={}", rng.bool()), service)
        }
        5 => ("agent/service/deregister/", id.into(), Value::Null),
        6 => ("agent/service/maintenance/", format!("{id}?enable={}", rng.bool()), Value::Null),
        7 => ("agent/maintenance", format!("?enable={}", rng.bool()), Value::Null),
        8 => ("agent/check/deregister/", check.into(), Value::Null),
        9 => ("agent/check/update/", check.into(), json!({"Status": "warning"})),
        10 => ("agent/check/", format!("{}/{check}", pick(rng, &["pass", "warn", "fail"])), Value::Null),
        _ => (
            "agent/check/register",
            String::new(),
            json!({"Name": check, "ServiceID": pick(rng, &["", id, id]), "TTL": "1h"}),
        ),
    }
}

/// The agent's services and checks.
fn records(node: &Node) -> BTreeMap<(&'static str, String), Value> {
    let list = |path| {
        let Value::Object(all) = node.read(path) else { panic!("{path} is no object") };
        all.into_iter().map(move |(id, mut record)| {
            // No request sets these. Anti-entropy copies a proxy's virtual IP from the catalog, at a random time.
            record.as_object_mut().unwrap().remove("TaggedAddresses");
            ((path, id), record)
        })
    };
    ["agent/services", "agent/checks"].into_iter().flat_map(list).collect()
}

/// Returns the service of a record, which is empty for a check of the node.
fn owner(record: &Value) -> &str {
    record["Service"].as_str().or(record["ServiceName"].as_str()).unwrap()
}

fn code(record: &Value) -> &str {
    record["Proxy"]["Config"]["envoy_local_cluster_json"].as_str().unwrap_or_default()
}

#[test]
fn a_request_to_an_agent_changes_only_records_that_its_token_may_write() {
    let node = Node::server();
    let grant = |name: &&str| match *name {
        "" => rule("node", "server", "write"),
        "mesh" => r#"mesh = "write""#.into(),
        _ => rule("service", name, "write"),
    };
    let tokens = GRANTS.map(|names| node.token(&names.iter().map(grant).collect::<Vec<_>>()));
    let mut rng = Rng(1);
    let mut before = records(&node);
    let mut effective = BTreeSet::new();
    for _ in 0..REQUESTS {
        let token = rng.below(GRANTS.len());
        let may_write = |name: &str| GRANTS[token].contains(&name);
        let (route, rest, body) = request(&mut rng);
        let response = node.send(&tokens[token], "PUT", &format!("{route}{rest}"), &body.to_string());
        let after = records(&node);
        for key in before.keys().chain(after.keys()).filter(|key| before.get(*key) != after.get(*key)) {
            let context = format!("{:?}: {route}{rest} {body}: {key:?}", GRANTS[token]);
            assert_eq!(response.status, 200, "{context}");
            if let Some(old) = before.get(key) {
                // The side effects of `docs/security/write-authorization.md`.
                let instance = old["ServiceID"].as_str().unwrap_or(&key.1);
                let is_sidecar =
                    route == "agent/service/deregister/" && instance.starts_with(&format!("{rest}-sidecar-proxy"));
                let is_displaced = route == REGISTER && may_write(&owner(old).to_lowercase());
                let is_reserved = route == "agent/maintenance" && key.1 == "_node_maintenance";
                assert!(may_write(owner(old)) || is_sidecar || is_displaced || is_reserved, "{context} was {old}");
            }
            if let Some(new) = after.get(key) {
                let has_new_code = !code(new).is_empty() && before.get(key).map(code) != Some(code(new));
                assert!(may_write(owner(new)) && (!has_new_code || may_write("mesh")), "{context} is {new}");
                assert!(new["Proxy"]["DestinationServiceName"].as_str().is_none_or(may_write), "{context} is {new}");
            }
            effective.insert(route);
        }
        before = after;
    }
    assert_eq!(effective.len(), 8, "an agent that refuses everything must not pass: {effective:?}");
}
