//! Envoy accepts what every kind of proxy is sent for generated entries and instances.
//!
//! `accepted.json` is the grammar. `{"any": [..]}` is one of the values, `{"some": x}` is a list of one to three, and `"$name"` is
//! the definition with that name. `PROPTEST_RNG_SEED` and `PROPTEST_CASES` choose other and more rounds.
use std::{collections::BTreeMap, env, fs, path::Path};

use proconsul_types::internal::quick_set;
use serde_json::{Value, json};

use super::{Envoy, application, register, server};
use crate::support::{ReservedPort, http, until};

const ROUNDS: u32 = 25;

/// Most further draws of an entry with a route that is refused.
const DRAWS_MAX: u32 = 100;

struct Generator<'a> {
    definitions: &'a Value,
    state: u64,
}

impl Generator<'_> {
    /// Takes a step of Knuth's linear congruential generator.
    fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as usize % bound
    }

    fn expand(&mut self, rule: &Value) -> Value {
        let definitions = self.definitions;
        if let Some(choices) = rule["any"].as_array() {
            let chosen = &choices[self.below(choices.len())];
            return self.expand(chosen);
        }
        match rule {
            Value::String(name) if name.starts_with('$') => self.expand(definitions.get(&name[1..]).expect(name)),
            Value::Object(fields) if fields.contains_key("some") => {
                let count = 1 + self.below(3);
                (0..count).map(|_| self.expand(&rule["some"])).collect()
            }
            Value::Object(fields) => fields.iter().map(|(key, rule)| (key.clone(), self.expand(rule))).collect(),
            Value::Array(rules) => rules.iter().map(|rule| self.expand(rule)).collect(),
            other => other.clone(),
        }
    }
}

#[test]
#[ignore = "needs Envoy"]
fn envoy_accepts_generated_entries_and_instances() {
    let number = |name: &str| env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seed = number("PROPTEST_RNG_SEED").unwrap_or(0);
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/xds/envoy/accepted.json");
    let mut grammar: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    let ports = [(); 5].map(|()| ReservedPort::new());
    for (position, port) in ports.iter().enumerate() {
        grammar[format!("port{position}")] = port.address.port().into();
    }
    grammar["long"] = "a".repeat(17_000).into();
    grammar["keys_uri"] = format!("http://localhost:{}/keys", application(404)).into();
    let mut generator = Generator { definitions: &grammar, state: seed };
    let mut generate = |name: &str| generator.expand(&grammar[name]).as_array().unwrap().clone();

    let server = server();
    generate("setup").into_iter().for_each(|entry| server.write_entry(entry));
    let start = |it: &Value| {
        Envoy::start(&server, it["ID"].as_str().unwrap(), it["Kind"].as_str().unwrap(), it["Proxy"].clone())
    };
    let proxies: Vec<Envoy> = generate("proxies").iter().map(start).collect();
    // The last refusal of each rule whose writes were all refused.
    let mut refusals = BTreeMap::<usize, Option<String>>::new();
    let rounds = number("PROPTEST_CASES").unwrap_or(0).max(quick_set::count(ROUNDS).into());
    for round in 0..rounds.max(ROUNDS.into()) {
        // The quick set goes on until each rule has given a valid write.
        if round >= rounds && refusals.values().all(Option::is_none) {
            break;
        }
        let mut writes = generator.expand(&grammar["writes"]).as_array().unwrap().clone();
        for (rule, write) in writes.iter_mut().enumerate() {
            let path = if write["Node"].is_null() { "/v1/config" } else { "/v1/catalog/register" };
            let put = |write: &Value| {
                http::request(server.address("http"), "PUT", path, &[], write.to_string().as_bytes()).unwrap()
            };
            let mut response = put(write);
            // The server itself refuses most of the generated routes.
            let has_routes = write["Kind"] == "service-router" || write["Kind"] == "http-route";
            for _ in 0..DRAWS_MAX {
                if !has_routes || response.status == 200 {
                    break;
                }
                *write = generator.expand(&grammar["writes"][rule]);
                response = put(write);
            }
            if refusals.get(&rule) != Some(&None) {
                refusals.insert(rule, (response.status != 200).then(|| response.text().into_owned()));
            }
        }
        // Every proxy dials `marker`, whose address shows that the round has arrived. Nothing connects to any instance.
        let port = round + 1;
        register(
            &server,
            json!({"Service": "marker", "Address": "127.0.9.9", "Port": port, "Connect": {"Native": true}}),
        );
        let has_settled = || {
            let has_arrived =
                proxies.iter().all(|proxy| proxy.page("/clusters").contains(&format!("127.0.9.9:{port}:")));
            let streams = server.proxies().open;
            for stream in &streams {
                assert!(stream.last_nack.is_none(), "seed {seed}, round {round}: {stream:?}\n{}", json!(writes));
            }
            (has_arrived && streams.iter().all(|stream| stream.state == "synced"), streams)
        };
        until(&format!("seed {seed}, round {round}"), has_settled, |seen| seen.0);
    }
    proxies.iter().for_each(|proxy| proxy.has_met_no_deprecated_field(&server));
    assert!(refusals.values().all(Option::is_none), "a rule never gave a valid write: {refusals:?}");
}
