//! For any row of the method and route tables, with extra, doubled and reordered fields: if the state has changed, the listener has exactly one
//! completed event, with the token that was authorized and all that has changed.
//!
//! Requests are made of samples that go by the name of a field or by a path, so a new row is called without a line here. The changes are
//! found from outside, by listing all records before and after a call.
use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use proconsul_http::{Route, Verb};
use proconsul_msgpack::{Shape, Value as Packed, from_slice, to_vec};
use proconsul_structs::{
    METHODS,
    methods::{Marker, markers},
};
use proconsul_types::{GrpcRow, Listener};
use serde_json::{Value, json};

use super::{
    audit_block,
    calls::{Events, proto_field},
    site::{Host, MANAGEMENT},
};
use crate::support::http;

/// Calls of a write, unless one changes something earlier.
const TRIES: usize = 12;

/// The secret of a token that may do nothing. So whichever of a request's tokens has counted, a change is the management token's.
const DECOY: &str = "99999999-2222-3333-4444-555555555555";

/// Kinds of records: a name, the path that lists them, the field that identifies one, the request that creates one, and its body. In a body,
/// `$kind` is a record of that kind, and `$new` is a new name.
#[rustfmt::skip]
const KINDS: [[&str; 5]; 14] = [
    ["key", "kv/?recurse", "Key", "PUT kv/$new", r#""$new""#],
    ["node", "catalog/nodes", "Node", "PUT catalog/register", r#"{"Node": "$new", "Address": "127.0.0.1"}"#],
    ["service", "catalog/service/web", "ServiceID", "PUT catalog/register", r#"{"Node": "$node", "SkipNodeUpdate": true, "Service": {"Service": "web"}}"#],
    ["session", "session/list", "ID", "PUT session/create", r#"{"Node": "$node", "NodeChecks": []}"#],
    ["query", "query", "ID", "POST query", r#"{"Name": "$new", "Session": "$session", "Service": {"Service": "web"}}"#],
    ["entry", "config/service-defaults", "Name", "PUT config", r#"{"Kind": "service-defaults", "Name": "$new"}"#],
    ["intention", "connect/intentions", "SourceName", "PUT connect/intentions/exact?source=$new&destination=$new", r#"{"SourceName": "$new", "DestinationName": "$new", "Action": "allow"}"#],
    ["token", "acl/tokens", "AccessorID", "PUT acl/token", r#"{"Description": "$new"}"#],
    ["policy", "acl/policies", "ID", "PUT acl/policy", r#"{"Name": "$new"}"#],
    ["role", "acl/roles", "ID", "PUT acl/role", r#"{"Name": "$new"}"#],
    ["method", "acl/auth-methods", "Name", "PUT acl/auth-method", r#"{"Name": "$new", "Type": "jwt", "Config": {"JWTValidationPubKeys": [$pem]}}"#],
    ["rule", "acl/binding-rules", "ID", "PUT acl/binding-rule", r#"{"AuthMethod": "$method", "BindType": "service", "BindName": "$new"}"#],
    ["local", "agent/services", "ID", "PUT agent/service/register", r#"{"Name": "$new"}"#],
    ["check", "agent/checks", "CheckID", "PUT agent/check/register", r#"{"Name": "$new", "TTL": "1h"}"#],
];

/// The values that each field of a net/rpc request may have. `@kind` is the body that creates a record of that kind.
const FIELDS: &str = r#"{
    "DirEnt": [{"Key": "$key", "Value": "$new"}], "Node": ["$node"], "Address": ["$new"], "ServiceID": ["", "web"], "Name": ["$new"],
    "Ops": [[{"KV": {"Verb": "delete", "DirEnt": {"Key": "$key"}}}, {"Node": {"Verb": "delete", "Node": {"Node": "$node"}}}]],
    "Session": [@session, {"ID": "$session"}], "Query": [@query, {"ID": "$query"}], "Intention": [@intention],
    "ACLToken": [{"AccessorID": "$token", "Description": "$new"}], "TokenID": ["$token"], "Policy": [@policy], "PolicyID": ["$policy"],
    "Role": [@role], "RoleID": ["$role"], "AuthMethod": [@method], "AuthMethodName": ["$method"], "BindingRule": [@rule],
    "BindingRuleID": ["$rule"], "Entry": [{"Name": "$entry", "Meta": {"a": "$new"}}]
}"#;

/// Bodies of the routes that take no record.
const OTHER_BODIES: [(&str, &str); 2] = [
    ("/v1/catalog/deregister", r#"{"Node": "$node"}"#),
    ("/v1/txn", r#"[{"KV": {"Verb": "set", "Key": "$new"}}, {"Node": {"Verb": "delete", "Node": {"Node": "$node"}}}]"#),
];

/// Records by kind and name.
type State = BTreeMap<(&'static str, String), Value>;

struct Trial<'a> {
    server: &'a Host,
    events: Events<'a>,
    random: Rng,
    public_key: String,
    management: Value,
    /// The records that the trial itself needs, and that no request names.
    initial: State,
    state: State,
    last_index: Packed,
    /// Rows whose calls have changed something.
    effective: BTreeSet<String>,
}

#[test]
#[ignore = "needs time"]
fn every_change_has_one_completed_event_with_its_token_and_its_records() {
    let server = Host::first_server(&audit_block(), &[]);
    server.managed("PUT", "acl/token", &json!({"SecretID": DECOY}).to_string());
    let mut trial = Trial {
        server: &server,
        events: server.events(),
        random: Rng::with_seed(std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap())),
        public_key: json!(rcgen::KeyPair::generate().unwrap().public_key_pem()).to_string(),
        management: server.json("acl/token/self")["AccessorID"].take(),
        initial: list_all(&server),
        state: list_all(&server),
        last_index: Packed::Nil,
        effective: BTreeSet::new(),
    };
    for (marker, row) in markers().map(|marker| (marker, &METHODS[usize::from(marker.index)])) {
        if row.listener == Listener::Rpc {
            trial.check(row.name, if row.changes_nothing() { 1 } else { TRIES }, |trial| trial.call_netrpc(marker));
        }
    }
    for method in proconsul_convert::methods::all().filter_map(|method| method.grpc()).filter(|it| !it.server_streaming)
    {
        trial.check(method.path, if method.row.changes_nothing() { 1 } else { 2 }, |trial| trial.call_grpc(method));
    }
    // Leaving would end the server.
    for route in proconsul_http::routes().filter(|route| route.path != "/v1/agent/leave") {
        trial.check(&format!("{route:?}"), 1, |trial| trial.call_http(route));
    }
    for (beginning, least) in [("ACL.", 10), ("KVS.", 1), ("Txn.", 1), ("/hashicorp", 1), ("PUT ", 20), ("DELETE ", 8)]
    {
        let count = trial.effective.iter().filter(|row| row.starts_with(beginning)).count();
        assert!(count >= least, "too few samples of {beginning} change anything: {:?}", trial.effective);
    }
}

impl Trial<'_> {
    /// Checks the property for one row. `call` makes a call, and returns it as text.
    fn check(&mut self, row: &str, tries: usize, call: impl Fn(&mut Self) -> String) {
        self.create_missing_records();
        let is_http = row.contains(' ');
        for _ in 0..tries {
            let sent = call(self);
            let mut events = self.events.completed();
            events.retain(|it| if is_http { it["request"]["user_agent"] == "trial" } else { it["type"] == "RPCEvent" });
            let changed = self.changes(row.starts_with("PUT /v1/agent/"));
            if changed.is_empty() {
                continue;
            }
            let [event] = &events[..] else { panic!("{row} {sent} has changed {changed:?}, and has {events:?}") };
            assert_eq!(event["auth"]["accessor_id"], self.management, "{sent}: {event}");
            assert_eq!(event["response"], json!({"status": if is_http { "200" } else { "OK" }}), "{sent}: {event}");
            let named = json!(["endpoint", "targets", "affected"].map(|field| &event["request"][field])).to_string();
            assert!(changed.iter().all(|name| named.contains(name)), "{sent} has changed {changed:?}: {event}");
            self.effective.insert(row.to_owned());
            return;
        }
    }

    /// Returns the names of the records that have changed. The agent's own records change without a log entry.
    fn changes(&mut self, is_local: bool) -> Vec<String> {
        let index = self.server.rpc("Status.RaftStats", &json!({})).1.get("LastIndex").unwrap().clone();
        if std::mem::replace(&mut self.last_index, index) == self.last_index && !is_local {
            return Vec::new();
        }
        let before = std::mem::replace(&mut self.state, list_all(self.server));
        let all = before.keys().chain(self.state.keys());
        all.filter(|key| before.get(key) != self.state.get(key)).map(|(_, name)| name.clone()).collect()
    }

    fn record_of(&self, kind: &str) -> Option<&str> {
        self.state.keys().find(|key| key.0 == kind && !self.initial.contains_key(key)).map(|(_, name)| &**name)
    }

    fn create_missing_records(&mut self) {
        for [kind, list_path, field, request, body] in KINDS {
            if self.record_of(kind).is_none() {
                let filled = self.fill(&format!("{request} {body}"));
                let [verb, path, body] = filled.splitn(3, ' ').collect::<Vec<_>>()[..] else { unreachable!() };
                let response = self.server.managed(verb, path, body);
                assert_eq!(response.status, 200, "{filled}: {}", response.text());
                self.state.extend(list(self.server, kind, list_path, field));
            }
        }
    }

    /// Replaces the placeholders of a sample.
    fn fill(&mut self, sample: &str) -> String {
        let text =
            KINDS.iter().fold(sample.to_owned(), |text, [kind, .., body]| text.replace(&format!("@{kind}"), body));
        let text = text.replace("$new", &format!("name-{:x}", self.random.u64(..))).replace("$pem", &self.public_key);
        KINDS
            .iter()
            .fold(text, |text, [kind, ..]| text.replace(&format!("${kind}"), self.record_of(kind).unwrap_or("")))
    }

    fn call_netrpc(&mut self, marker: &Marker) -> String {
        let samples = [0; 2].map(|_| self.fill(FIELDS).parse::<Value>().unwrap());
        let mut fields = vec![("Token", json!(MANAGEMENT))];
        let shape = (marker.request)();
        if let Shape::Struct(shape) = shape {
            for field in shape().fields {
                for samples in &samples[..self.random.usize(1..=2)] {
                    let value = match (field.shape)() {
                        Shape::Words(set) => self.random.choice(set.words).map(|word| json!(word.0)),
                        _ => samples[field.key].as_array().and_then(|values| self.random.choice(values)).cloned(),
                    };
                    fields.extend(value.map(|value| (field.key, value)));
                }
            }
        } else {
            fields.push(("Entry", samples[0]["Entry"][0].clone()));
        }
        let extras = [
            ("Token", json!(DECOY)),
            ("token", json!(DECOY)),
            ("TargetDatacenter", json!(0)),
            ("Datacenter", json!("dc1")),
        ];
        fields.extend(extras.into_iter().filter(|_| self.random.u8(..3) == 0));
        self.random.shuffle(&mut fields);
        let packed = |(key, value): &(&str, Value)| ((*key).into(), from_slice(&to_vec(value).unwrap()).unwrap());
        let mut body = Packed::Map(fields.iter().map(packed).collect());
        // A config entry follows its kind, within a byte string.
        if !matches!(shape, Shape::Struct(_)) {
            body = Packed::Bytes([to_vec("service-defaults").unwrap(), to_vec(&body).unwrap()].concat().into());
        }
        self.server.rpc(METHODS[usize::from(marker.index)].name, &body);
        format!("{fields:?}")
    }

    /// The first field is a name, or a record whose second field is one. It is doubled, and so is the token.
    fn call_grpc(&mut self, method: &GrpcRow) -> String {
        let names = [self.fill("$new"), self.record_of("peering").unwrap_or("peer").to_owned()];
        let is_record = method.path.ends_with("Write");
        let first_field = |name| if is_record { proto_field(1, proto_field(2, name)) } else { proto_field(1, name) };
        let mut fields = [first_field(&names[0]), first_field(&names[1]), proto_field(15, DECOY)];
        self.random.shuffle(&mut fields);
        self.server.grpc(method.path, &[MANAGEMENT, DECOY], &fields.concat());
        format!("{fields:?}")
    }

    fn call_http(&mut self, route: &Route) -> String {
        let shared_bytes = |request: &str| {
            let path = format!("/v1/{}", request.split_once(' ').unwrap().1);
            path.bytes().zip(route.path.bytes()).take_while(|(ours, its)| ours == its).count()
        };
        let [kind, .., body] = KINDS.into_iter().rev().max_by_key(|kind| shared_bytes(kind[3])).unwrap();
        let body = OTHER_BODIES.iter().find(|(path, _)| *path == route.path).map_or(body, |(_, body)| body);
        let argument = match &route.path[route.pattern().len()..] {
            "" => String::new(),
            "{address}" => self.server.listening("serf_lan").to_owned(),
            "{kind}/{name}" => "service-defaults/$entry".to_owned(),
            _ => format!("${kind}"),
        };
        let path = self.fill(&[route.pattern(), &argument, route.suffix()].concat());
        let mut params: Vec<_> = (0..self.random.usize(..50)).map(|number| format!("extra{number}")).collect();
        params
            .extend(["source=$intention", "destination=$intention", "enable=true", "dc=dc1", "dc="].map(str::to_owned));
        let mut headers = vec!["User-Agent: trial".to_owned(), format!("Authorization: Basic {path}")];
        if self.random.bool() {
            params.push(format!("token={MANAGEMENT}&token={DECOY}"));
        } else {
            headers.push(format!("X-Consul-Token: {MANAGEMENT}"));
        }
        headers.push(format!("X-Consul-Token: {DECOY}"));
        self.random.shuffle(&mut params);
        let target = self.fill(&format!("{path}?{}", params.join("&")));
        let body = if route.verb == Verb::Get { String::new() } else { self.fill(body) };
        let headers: Vec<_> = headers.iter().map(String::as_str).collect();
        // The body of the response may be a stream without an end.
        http::open(
            self.server.listening("http").parse().unwrap(),
            route.verb.as_str(),
            &target,
            &headers,
            body.as_bytes(),
        )
        .unwrap();
        format!("{target} {headers:?} {body}")
    }
}

fn list_all(server: &Host) -> State {
    let records = KINDS.into_iter().flat_map(|[kind, path, field, ..]| list(server, kind, path, field));
    records.chain(list(server, "peering", "peerings", "Name")).collect()
}

/// Lists the records of a kind, without those that change in the background: the server's own node, and peerings that are being deleted.
fn list(server: &Host, kind: &'static str, path: &str, field: &str) -> State {
    let records = match server.json(path) {
        Value::Object(records) => records.into_values().collect(),
        other => other.as_array().cloned().unwrap_or_default(),
    };
    let records = records.into_iter().filter(|it| it[field] != server.name && it["State"] != "DELETING");
    records
        .map(|it| ((kind, it[field].as_str().unwrap().to_owned()), json!([it["ModifyIndex"], it["Status"]])))
        .collect()
}
