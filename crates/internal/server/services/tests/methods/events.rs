//! Recorded subscriptions: golden group `subscribe`.
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    task::{Context, Poll, Waker},
};

use proconsul_msgpack::{Value, from_slice, to_vec};
use proconsul_proto::pbsubscribe::{NamedSubject, SubscribeRequest, subscribe_request::Subject as Asked};
use proconsul_services::{
    AllowAll,
    events::{Feed, Refused, Subscription},
};
use proconsul_state::Entry;
use proconsul_structs::config_entry::{
    ConfigEntry, ConfigEntryOp, ConfigEntryRequest, ServiceDefaults, ServiceIntentions, ServiceResolver,
};
use serde_json::{Map, Value as Json, json};

use crate::{
    recorded::{lines, to_value},
    server::Server,
};

/// Number from which on a recorded one is a digest, which differs between servers.
const BIG: u64 = 1 << 52;

/// Replays one case and returns its outcomes.
struct Replay {
    server: Server,
    feed: Arc<Feed>,
    /// Streams by label; the reason for those that were refused.
    streams: HashMap<String, Result<Subscription, Refused>>,
    saved: HashMap<String, Json>,
}

impl Replay {
    async fn new() -> Self {
        let server = Server::new();
        let feed = Feed::new(server.store());
        let mut replay = Self { server, feed, streams: HashMap::new(), saved: HashMap::new() };
        // Every table has been written to, as after the recording's warm-up.
        let service = json!({"Node": "warm", "Address": "10.1.1.1", "Service": {"Service": "warm"}});
        let entry = json!({"Kind": "service-resolver", "Name": "warm"});
        for (method, args) in [
            ("Catalog.Register", service),
            ("Catalog.Deregister", json!({"Node": "warm"})),
            ("ConfigEntry.Apply", json!({"$packed": ["service-resolver", {"Op": "upsert", "Entry": entry}]})),
            ("ConfigEntry.Delete", json!({"$packed": ["service-resolver", {"Op": "delete", "Entry": entry}]})),
        ] {
            replay.call(method, &args).await;
        }
        replay
    }

    async fn step(&mut self, step: &Json) -> Json {
        let label = step["label"].as_str().unwrap_or_default().to_owned();
        match step["op"].as_str().unwrap() {
            "rpc" => self.call(step["method"].as_str().unwrap(), &step["args"]).await,
            "stream_open" => {
                let request = self.request(&step["args"]);
                self.streams.insert(label, self.feed.serve(&request, &AllowAll));
                json!("opened")
            }
            "stream_close" => {
                self.streams.remove(&label);
                json!("ok")
            }
            "stream_recv" => {
                self.feed.catch_up();
                let received = receive(self.streams.get_mut(&label).unwrap(), step["want"].as_u64());
                for (name, path) in step["save"].as_object().into_iter().flatten() {
                    let path = format!("/{}", path.as_str().unwrap().replace('.', "/"));
                    self.saved.insert(format!("${{{name}}}"), received.pointer(&path).unwrap().clone());
                }
                received
            }
            other => panic!("{other} is no operation"),
        }
    }

    async fn call(&mut self, method: &str, args: &Json) -> Json {
        let op = match method {
            "ConfigEntry.Apply" => ConfigEntryOp::Upsert,
            "ConfigEntry.Delete" => ConfigEntryOp::Delete,
            _ => {
                self.server.send(method, &to_value(args)).await.replied();
                return json!("replied");
            }
        };
        let entry = config_entry(&args["$packed"][1]["Entry"]);
        self.server.log(Entry::ConfigEntry(Box::new(ConfigEntryRequest { op, entry, ..Default::default() })));
        // The recorded replies are those of methods that are not served yet.
        json!(null)
    }

    /// The request in the form of recordings, an object from field number to value.
    fn request(&self, args: &Json) -> SubscribeRequest {
        let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
        let index = args["4"].as_str().map_or(&args["4"], |name| &self.saved[name]);
        let subject = match (&args["9"], &args["10"]) {
            (Json::Bool(all), _) => Some(Asked::WildcardSubject(*all)),
            (_, Json::Object(named)) => {
                Some(Asked::NamedSubject(NamedSubject { key: text(&named["1"]), ..Default::default() }))
            }
            _ => None,
        };
        SubscribeRequest {
            topic: args["1"].as_i64().unwrap_or_default() as i32,
            key: text(&args["2"]),
            index: index.as_u64().unwrap_or_default(),
            subject,
            ..Default::default()
        }
    }
}

/// Reads an entry of the recorded kinds, with a digest as the method would add it.
fn config_entry(entry: &Json) -> ConfigEntry {
    let mut fields = to_value(entry);
    if let Value::Map(fields) = &mut fields {
        fields.push(("Hash".into(), u64::MAX.into()));
    }
    let bytes = to_vec(&fields).unwrap();
    match entry["Kind"].as_str().unwrap() {
        "service-resolver" => from_slice::<ServiceResolver>(&bytes).unwrap().into(),
        "service-defaults" => from_slice::<ServiceDefaults>(&bytes).unwrap().into(),
        "service-intentions" => from_slice::<ServiceIntentions>(&bytes).unwrap().into(),
        other => panic!("{other} is not recorded"),
    }
}

/// Takes the messages that are there, at most `want`.
fn receive(stream: &mut Result<Subscription, Refused>, want: Option<u64>) -> Json {
    let subscription = match stream {
        Ok(subscription) => subscription,
        Err(Refused::Subject(text)) => {
            return json!({"messages": [], "code": "InvalidArgument", "message": text.as_str()});
        }
        Err(Refused::Topic(text)) => return json!({"messages": [], "code": "Unknown", "message": text.as_str()}),
        Err(other) => panic!("{other:?}"),
    };
    let mut messages = Vec::new();
    while want.is_none_or(|want| (messages.len() as u64) < want) {
        let cx = &mut Context::from_waker(Waker::noop());
        let Poll::Ready(message) = subscription.poll_encoded(cx) else { break };
        messages.push(Json::Object(numbered(&message.unwrap()).unwrap()));
    }
    json!({"messages": messages, "code": "(open)"})
}

/// Decodes a message without its schema, to an object from field number to value. `None` if it is no message.
fn numbered(mut bytes: &[u8]) -> Option<Map<String, Json>> {
    let mut fields = Map::new();
    while !bytes.is_empty() {
        let key = varint(&mut bytes)?;
        let value = match key & 7 {
            0 => json!(varint(&mut bytes)?),
            2 => {
                let length = usize::try_from(varint(&mut bytes)?).ok()?;
                let (inner, rest) = bytes.split_at_checked(length)?;
                bytes = rest;
                let text = std::str::from_utf8(inner).ok().filter(|text| !text.chars().any(char::is_control));
                text.map_or_else(|| numbered(inner).map(Json::Object), |text| Some(text.into()))?
            }
            _ => return None,
        };
        match fields.get_mut(&(key >> 3).to_string()) {
            None => _ = fields.insert((key >> 3).to_string(), value),
            Some(Json::Array(all)) => all.push(value),
            Some(first) => *first = json!([first.take(), value]),
        }
    }
    Some(fields)
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let length = bytes.iter().position(|byte| byte & 0x80 == 0)? + 1;
    let (digits, rest) = bytes.split_at(length);
    *bytes = rest;
    Some(digits.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

/// Visits the numbers of an outcome with their paths, in which lists do not count.
fn each_number(value: &mut Json, path: &str, see: &mut dyn FnMut(&str, &mut Json)) {
    match value {
        Json::Number(_) => see(path, value),
        Json::Array(all) => all.iter_mut().for_each(|one| each_number(one, path, see)),
        Json::Object(fields) => fields.iter_mut().for_each(|(key, field)| {
            let below = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
            each_number(field, &below, see);
        }),
        _ => {}
    }
}

/// Replaces indexes by their rank among those of the case, and digests by a word, as in the recordings.
fn normalised(steps: &[Json], mut outcomes: Vec<Json>) -> Vec<Json> {
    let mut indexes = BTreeSet::new();
    let is_index = |step: &Json, path: &str| step["idx"].as_array().is_some_and(|all| all.iter().any(|it| it == path));
    for pass in 0..2 {
        for (step, outcome) in steps.iter().zip(&mut outcomes) {
            let Some(messages) = outcome.get_mut("messages") else { continue };
            each_number(messages, "", &mut |path, number| match number.as_u64() {
                Some(index @ 2..) if is_index(step, path) && pass == 0 => _ = indexes.insert(index),
                Some(index @ 2..) if is_index(step, path) => {
                    *number = format!("I{}", indexes.range(..=index).count()).into();
                }
                Some(BIG..) => *number = "<BIG>".into(),
                _ => {}
            });
        }
    }
    outcomes
}

/// Keeps the picked paths of each message, where a step picks.
fn picked(step: &Json, outcome: &mut Json) {
    let Some(paths) = step["pick"].as_array() else { return };
    let Some(messages) = outcome.get_mut("messages").and_then(Json::as_array_mut) else { return };
    for message in messages {
        let found = paths.iter().map(|path| path.as_str().unwrap()).filter_map(|path| {
            let value = message.pointer(&format!("/{}", path.replace('.', "/")))?;
            Some((path.to_owned(), value.clone()))
        });
        *message = Json::Object(found.collect());
    }
}

#[tokio::test]
async fn subscriptions_are_answered_as_recorded() {
    let mut compared = 0;
    for case in lines("base.jsonl").iter().filter(|case| case["group"] == "subscribe") {
        let (steps, recorded) = (case["steps"].as_array().unwrap(), case["outcome"].as_array().unwrap());
        let (mut replay, mut outcomes) = (Replay::new().await, Vec::new());
        for step in steps {
            outcomes.push(replay.step(step).await);
        }
        let mut outcomes = normalised(steps, outcomes);
        for ((step, outcome), recorded) in steps.iter().zip(&mut outcomes).zip(recorded) {
            picked(step, outcome);
            if !outcome.is_null() {
                assert_eq!(outcome, recorded, "{}: {step}", case["case"]);
                compared += usize::from(step["op"] == "stream_recv");
            }
        }
    }
    assert_eq!(compared, 42, "number of recorded receptions");
}
