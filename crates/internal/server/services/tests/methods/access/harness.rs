//! Server with real policies and a default of deny, whose log holds entries until a test applies them.
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Instant,
};

use futures_util::FutureExt;
use proconsul_msgpack::{from_slice, to_vec};
use proconsul_netrpc::{Answer, Call, Dispatch, HandlerFuture, Registry, Reply};
use proconsul_services::{
    Appended, Context, Features, Leadership, LeadershipFacts, Log, Rights, Services,
    blocking::{ParkedQueries, QueryTimes},
};
use proconsul_state::{Entry, Outcome, Snapshot, Store};
use proconsul_structs::{METHODS, Token, methods};
use proconsul_types::{CallInfo, Listener};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::{Notify, oneshot};
use tower_service::Service;

/// Secret of the token that may do everything.
pub(super) const ROOT: &str = "root";

/// Method and request, without a token.
pub(super) type Request = (&'static str, Value);

#[derive(Default)]
struct HeldLog {
    entries: Mutex<VecDeque<(Entry, oneshot::Sender<Outcome>)>>,
    appended: Notify,
}

impl Log for HeldLog {
    fn append(&self, entry: Entry) -> Appended {
        let (applied, outcome) = oneshot::channel();
        self.entries.lock().unwrap().push_back((entry, applied));
        self.appended.notify_one();
        Appended::Pending(Box::pin(async { outcome.await.map_err(|_| proconsul_netrpc::Fault::answer("not applied")) }))
    }
}

impl Leadership for HeldLog {
    fn facts(&self) -> LeadershipFacts {
        LeadershipFacts::default()
    }

    fn leads(&self) -> bool {
        true
    }
}

/// State of a call after the checks that come before the log.
pub(super) enum Submitted {
    /// Nothing was appended. An error has the text of the fault, or of a transaction's first error.
    Answered(Result<Value, String>),
    InFlight(HandlerFuture),
}

pub(super) struct Harness {
    pub(super) context: Arc<Context>,
    methods: Dispatch,
    log: Arc<HeldLog>,
}

pub(super) fn typed<T: DeserializeOwned>(value: &Value) -> T {
    from_slice(&to_vec(value).unwrap()).unwrap()
}

pub(super) fn uuid(number: u64) -> String {
    format!("abcdef00-0000-4000-8000-{number:012}")
}

pub(super) fn txn(steps: impl IntoIterator<Item = Value>) -> Request {
    ("Txn.Apply", json!({"Ops": steps.into_iter().collect::<Vec<_>>()}))
}

/// Step on a node, check or session, or on a service of the node `n1`.
pub(super) fn step(kind: &str, verb: &str, record: Value) -> Value {
    let mut step = if kind == "Service" { json!({"Verb": verb, "Node": "n1"}) } else { json!({"Verb": verb}) };
    step[kind] = record;
    json!({kind: step})
}

/// Registration on the node `n1` that leaves the node as it is.
pub(super) fn on_n1(field: &str, value: Value) -> Request {
    ("Catalog.Register", json!({"Node": "n1", "SkipNodeUpdate": true, field: value}))
}

/// Rule that grants write access to one name.
pub(super) fn may_write(resource: &str, name: &str) -> String {
    let intentions = if resource.starts_with("service") { r#"intentions = "write""# } else { "" };
    format!("{resource} {name:?} {{\npolicy = \"write\"\n{intentions}\n}}\n")
}

impl Harness {
    pub(super) fn new() -> Self {
        let (store, log) = (Arc::new(Store::new()), Arc::new(HeldLog::default()));
        let parked_queries = ParkedQueries::new(Arc::clone(&store), QueryTimes::default());
        let mut features = Features::default();
        (features.acl.enabled, features.acl.default_allow) = (true, false);
        let context = Context::new("dc1".into(), store, parked_queries, Arc::clone(&log) as _, Arc::clone(&log) as _);
        let services = Services::new(context, features);
        let mut registry = Registry::new(&METHODS, Listener::Rpc);
        proconsul_services::register(&mut registry, &services.context);
        services.register(&mut registry, &mut Registry::new(&METHODS, Listener::Insecure));
        let harness = Self { context: Arc::clone(&services.context), methods: registry.into_service(), log };
        harness.store(Entry::Intention(typed(&json!({"Op": "delete-all"}))));
        let all = ["agent", "event", "key", "node", "query", "service", "session"];
        let all = all.map(|resource| may_write(&format!("{resource}_prefix"), "")).concat();
        let whole =
            ["acl", "keyring", "mesh", "operator", "peering"].map(|resource| format!("{resource} = \"write\"\n"));
        harness.token(ROOT, &(all + &whole.concat()));
        harness.token("anonymous", "");
        harness
    }

    /// Creates a token with one policy.
    pub(super) fn token(&self, secret: &str, rules: &str) {
        let id = uuid(self.tables().index);
        let policy = json!({"ID": id, "Name": format!("policy-{}", self.tables().index), "Rules": rules});
        self.store(Entry::AclPolicySet(typed(&json!({"Policies": [policy]}))));
        let token = json!({"AccessorID": id, "SecretID": secret, "Policies": [{"ID": id}]});
        self.store(Entry::AclTokenSet(typed(&json!({"Tokens": [token]}))));
    }

    pub(super) fn rights(&self, secret: &str) -> Rights {
        self.context.authorizers.of(Some(&Token::new(secret))).unwrap()
    }

    pub(super) fn tables(&self) -> Arc<Snapshot> {
        self.context.store.snapshot()
    }

    /// Applies an entry at once, past the log.
    pub(super) fn store(&self, entry: Entry) {
        let outcome = self.context.store.apply(self.tables().index + 1, &entry).outcome;
        assert!(!matches!(outcome, Outcome::Error(_)), "{outcome:?}");
    }

    /// Applies the oldest entry in flight, and returns it.
    pub(super) fn apply_next(&self) -> Entry {
        let (entry, applied) = self.log.entries.lock().unwrap().pop_front().unwrap();
        let _caller_gone = applied.send(self.context.store.apply(self.tables().index + 1, &entry).outcome);
        entry
    }

    /// Runs a call until it is answered or its entry is appended.
    pub(super) async fn submit(&self, secret: &str, (method, request): &Request) -> Submitted {
        let mut request = request.clone();
        request["Token"] = secret.into();
        let body = match method.starts_with("ConfigEntry.") {
            true => to_vec(&config_entry_request(&request)),
            false => to_vec(&request),
        };
        let method_index = methods::find(method).unwrap();
        let (method, peer) = (&METHODS[usize::from(method_index)], ([127, 0, 0, 1], 1).into());
        let info = CallInfo { method, method_index, peer, received: Instant::now(), deadline: None };
        let _appended_by_the_test = self.log.appended.notified().now_or_never();
        let mut answer = self.methods.clone().call(Call::new(info, &body.unwrap()));
        tokio::select! {
            biased;
            () = self.log.appended.notified() => Submitted::InFlight(answer),
            answered = reply(&mut answer) => Submitted::Answered(answered),
        }
    }

    /// Makes a call, and applies its entry. No other entry may be in flight.
    pub(super) async fn call(&self, secret: &str, request: &Request) -> Result<Value, String> {
        match self.submit(secret, request).await {
            Submitted::Answered(answered) => answered,
            Submitted::InFlight(mut answer) => {
                self.apply_next();
                reply(&mut answer).await
            }
        }
    }

    /// Returns the text with which a call is refused before the log.
    pub(super) async fn refusal(&self, secret: &str, request: &Request) -> String {
        match self.submit(secret, request).await {
            Submitted::Answered(Err(text)) => text,
            Submitted::Answered(Ok(reply)) => panic!("{secret}: {request:?} is answered with {reply}"),
            Submitted::InFlight(_) => panic!("{secret}: {request:?} is appended"),
        }
    }
}

/// Makes the request of a config entry, which has an encoding of its own. `request` is the entry itself, with the token.
fn config_entry_request(request: &Value) -> proconsul_structs::config_entry::ConfigEntryRequest {
    use proconsul_structs::config_entry::{
        ConfigEntry, ConfigEntryRequest, ProxyDefaults, ServiceDefaults, ServiceIntentions, ServiceRouter,
    };
    let mut fields = request.clone();
    let token = fields.as_object_mut().unwrap().remove("Token").unwrap();
    let entry = match request["Kind"].as_str().unwrap() {
        "service-defaults" => ConfigEntry::from(typed::<ServiceDefaults>(&fields)),
        "service-router" => ConfigEntry::from(typed::<ServiceRouter>(&fields)),
        "service-intentions" => ConfigEntry::from(typed::<ServiceIntentions>(&fields)),
        _ => ConfigEntry::from(typed::<ProxyDefaults>(&fields)),
    };
    ConfigEntryRequest { entry, write_request: typed(&json!({"Token": token})), ..ConfigEntryRequest::default() }
}

pub(super) async fn reply(answer: &mut HandlerFuture) -> Result<Value, String> {
    let Answer::Now(Reply::Value(value)) = answer.await.map_err(|fault| fault.to_string())? else {
        panic!("a write is answered with a value");
    };
    let mut bytes = Vec::new();
    value.encode(&mut bytes).unwrap();
    let reply: Value = from_slice(&bytes).unwrap();
    match reply.pointer("/Errors/0/What") {
        Some(text) => Err(text.as_str().unwrap().to_owned()),
        None => Ok(reply),
    }
}
