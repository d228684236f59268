//! Tokens that each method of ACLs and of the mesh serves under default deny. `served.json` is recorded from Consul 1.21.4.
use std::collections::{BTreeMap, BTreeSet};

use proconsul_services::{Features, acl, connect};
use proconsul_state::Snapshot;
use proconsul_structs::{
    METHODS, Token,
    json::{Form, from_wire, to_wire},
    methods, registry,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::rows::rows;
use crate::server::{Called, Server};

/// Methods whose callers have no token yet, or one from a login. The tests of these features cover them.
const WITHOUT_RULES: [&str; 3] = ["ACL.BootstrapTokens", "ACL.Login", "ACL.Logout"];

#[derive(Deserialize)]
struct Recording {
    cluster_id: String,
    /// Rules of each token, by its name.
    tokens: BTreeMap<String, String>,
    /// Methods and requests that precede each call. In later requests, `<METHOD>` stands for the id in its answer.
    setup: Vec<(String, Value)>,
    calls: Vec<RecordedCall>,
}

#[derive(Deserialize)]
struct RecordedCall {
    method: String,
    request: Value,
    /// Text in the answer of a token that is served, so that a filtered answer counts as a refusal.
    #[serde(default)]
    shows: String,
    served: Vec<String>,
}

/// Server after the setup.
struct Fixture {
    server: Server,
    ids: BTreeMap<String, String>,
    /// Secret of each token, by its name.
    secrets: BTreeMap<String, Value>,
}

/// Starts a server with default deny on this state.
async fn start(recording: &Recording, state: Snapshot) -> Server {
    let mut features = Features::default();
    (features.acl.enabled, features.acl.default_allow) = (true, false);
    features.acl.tokens.initial_management = Token::new("root");
    features.connect.ca_config.reveal_mut().insert("cluster_id".into(), recording.cluster_id.as_str().into());
    let server = Server::with_features(features);
    server.store().replace(state);
    acl::initialize(server.services()).await.unwrap();
    connect::initialize(server.services()).await.unwrap();
    server
}

impl Fixture {
    async fn new(recording: &Recording) -> Self {
        let (server, root) = (start(recording, Snapshot::default()).await, json!("root"));
        let mut fixture = Self { server, ids: BTreeMap::new(), secrets: BTreeMap::new() };
        for (name, rules) in &recording.tokens {
            fixture.call("ACL.PolicySet", &json!({"Policy": {"Name": name, "Rules": rules}}), &root).await.unwrap();
            let token = fixture.call("ACL.TokenSet", &json!({"ACLToken": {"Policies": [{"Name": name}]}}), &root).await;
            fixture.secrets.insert(name.clone(), token.unwrap()["SecretID"].take());
        }
        for (method, request) in &recording.setup {
            let answer = fixture.call(method, request, &root).await.unwrap();
            let id = [&answer, &answer["ID"], &answer["AccessorID"]].into_iter().find_map(Value::as_str);
            fixture.ids.extend(id.map(|id| (format!("<{method}>"), id.to_owned())));
        }
        fixture
    }

    async fn call(&self, method: &str, request: &Value, token: &Value) -> Result<Value, String> {
        let row = &METHODS[usize::from(methods::find(method).unwrap())];
        let [argument, reply] = [row.arg, row.reply].map(|name| (registry::find(name).unwrap().shape)());
        let text = self.ids.iter().fold(request.to_string(), |text, (name, id)| text.replace(name, id));
        let mut request: Value = serde_json::from_str(&text).unwrap();
        (request["Datacenter"], request["Token"]) = (json!("dc1"), token.clone());
        match self.server.call(method, &to_wire(argument, Form::Cli, &request).unwrap()).await {
            Called::Replied(answer) => Ok(from_wire(reply, Form::Cli, &answer).unwrap()),
            other => Err(other.refused()),
        }
    }

    fn index(&self) -> u64 {
        self.server.store().snapshot().index
    }
}

fn recording() -> Recording {
    serde_json::from_str(include_str!("served.json")).unwrap()
}

#[tokio::test]
async fn each_call_serves_the_tokens_that_consul_serves() {
    let (recording, mut wrong) = (recording(), Vec::new());
    let mut fixture = Fixture::new(&recording).await;
    let after_setup = Snapshot::clone(&fixture.server.store().snapshot());
    for RecordedCall { method, request, shows, served } in &recording.calls {
        for name in recording.tokens.keys() {
            let before = fixture.index();
            let answer = fixture.call(method, request, &fixture.secrets[name]).await;
            if answer.as_ref().is_ok_and(|answer| answer.to_string().contains(shows)) != served.contains(name) {
                wrong.push(format!("{method} {request} by {name}: {answer:?}"));
            }
            if fixture.index() != before {
                assert!(answer.is_ok(), "{method} {request} by {name} is refused, but has changed the store");
                fixture.server = start(&recording, after_setup.clone()).await;
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_method_is_in_a_table_of_accesses() {
    let recording = recording();
    let recorded = recording.calls.iter().map(|call| &*call.method);
    let pinned: BTreeSet<_> = rows().iter().map(|row| row.method).chain(recorded).chain(WITHOUT_RULES).collect();
    assert_eq!(pinned, METHODS.iter().map(|row| row.name).collect());
}
