//! For random stores, tokens and writes, every record that differs after a write is one that its token may write.
//!
//! Several writes are in flight at once, and each is judged by the states just before and after its own entry. The consequences that
//! need no permission of their own are those of `docs/security/write-authorization.md`.
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fastrand::Rng;
use proconsul_msgpack::GoStr;
use proconsul_services::{Access, Rights};
use proconsul_state::{Entry, Peer, Tables, WatchSet};
use proconsul_structs::{
    check::HealthCheck, config_entry::ConfigEntry, kvs::DirEntry, node::Node, prepared_query::PreparedQuery,
    service::NodeService, session::Session,
};
use proconsul_types::internal::quick_set;
use serde_json::{Value, json};

use super::harness::{Harness, ROOT, Request, Submitted, may_write, reply, step, txn, typed, uuid};

const SEEDS: u32 = 80;
const WRITES: usize = 120;

/// The last name is a prefix of every node id.
const NODES: [&str; 5] = ["n1", "n1", "N1", "n2", "abcdef"];
const SERVICES: [&str; 4] = ["web", "WEB", "db", "consul"];
const INSTANCES: [&str; 3] = ["i1", "I1", "i2"];
const CHECKS: [&str; 3] = ["c1", "C1", "c2"];
const KEYS: [&str; 4] = ["a", "a\0", "a/b", "b"];
const QUERIES: [&str; 3] = ["", "q1", "q2"];
const TOKENS: [&str; 6] = ["", "t1", "t2", "t3", ROOT, ROOT];

#[derive(Clone, Debug, PartialEq)]
enum Record {
    Imported(String),
    Node(Node),
    /// With the name of its node.
    Service(GoStr, Box<NodeService>),
    /// With the name of its node, and the name of its instance's service.
    Check(GoStr, Option<GoStr>, Box<HealthCheck>),
    /// With the name of its node.
    Session(GoStr, Session),
    Key(DirEntry),
    Entry(ConfigEntry),
    Query(Box<PreparedQuery>),
}

type Records = BTreeMap<String, Record>;

fn key(table: &str, node: &GoStr, id: &GoStr) -> String {
    format!("{table}/{node}/{id}").to_lowercase()
}

fn records(tables: &Tables) -> Records {
    let (mut all, off) = (Records::new(), &mut WatchSet::off());
    for (peer, is_imported) in [(Peer::LOCAL, false), (Peer::named(b"p"), true)] {
        let mut add = |key: String, record: Record| match is_imported {
            true => all.insert(format!("imported/{key}"), Record::Imported(format!("{record:?}"))),
            false => all.insert(key, record),
        };
        for node in tables.nodes(peer, off).1 {
            let name = &node.node;
            let instance = |id: &[u8]| tables.node_service(peer, name, id, &mut WatchSet::off()).1;
            add(key("node", name, name), Record::Node(Node::clone(&node)));
            for service in INSTANCES.iter().filter_map(|id| instance(id.as_bytes())) {
                add(key("service", name, &service.id), Record::Service(name.clone(), Box::new((*service).clone())));
            }
            for check in tables.node_checks(peer, name, off).1 {
                let service = instance(&check.service_id).map(|service| service.service.clone());
                add(
                    key("check", name, &check.check_id),
                    Record::Check(name.clone(), service, Box::new((*check).clone())),
                );
            }
        }
    }
    for session in tables.sessions(off).1 {
        let node = tables.node(Peer::LOCAL, &session.node, off).1.unwrap().node.clone();
        all.insert(format!("session/{}", session.id), Record::Session(node, Session::clone(&session)));
    }
    for entry in tables.kv_list(&GoStr::EMPTY, off).1 {
        all.insert(format!("key/{}", entry.key), Record::Key(DirEntry::clone(&entry)));
    }
    let empty = Tables::new();
    let since = proconsul_state::Comparison::new(&empty, tables);
    for entry in since.records::<ConfigEntry>(&[]).filter_map(|it| it.after) {
        all.insert(key("entry", &GoStr::from(&entry.kind()), entry.name()), Record::Entry(ConfigEntry::clone(entry)));
    }
    for query in since.records::<PreparedQuery>(&[]).filter_map(|it| it.after) {
        all.insert(format!("query/{}", query.id), Record::Query(Box::new(PreparedQuery::clone(query))));
    }
    all
}

/// True if two versions of a record are equal, but for the names of its owners, which are records of their own.
fn is_same(before: Option<&Record>, after: Option<&Record>) -> bool {
    match (before, after) {
        (Some(Record::Service(_, before)), Some(Record::Service(_, after))) => before == after,
        (Some(Record::Check(.., before)), Some(Record::Check(.., after))) => before == after,
        (Some(Record::Session(_, before)), Some(Record::Session(_, after))) => before == after,
        _ => before == after,
    }
}

/// One applied write.
struct Judge<'a> {
    rights: &'a Rights,
    before: &'a Records,
    after: &'a Records,
}

impl Judge<'_> {
    fn owns(&self, record: &Record) -> bool {
        let access = match record {
            Record::Imported(_) => return false,
            Record::Node(Node { node, .. }) | Record::Check(node, None, _) => Access::NodeWrite(node),
            Record::Service(_, service) => Access::ServiceWrite(&service.service),
            Record::Check(_, Some(service), _) => Access::ServiceWrite(service),
            Record::Session(_, session) => Access::SessionWrite(&session.node),
            Record::Key(entry) => Access::KeyWrite(&entry.key),
            Record::Entry(ConfigEntry::ServiceIntentions(entry)) => Access::IntentionWrite(&entry.name),
            Record::Entry(entry) => Access::ServiceWrite(entry.name()),
            Record::Query(query) if query.name.is_empty() => return true,
            Record::Query(query) => Access::PreparedQueryWrite(&query.name),
        };
        // An exact rule for a lower-case service may displace the records of its other spellings.
        let lower_case = GoStr::from(access.subject().unwrap().to_ascii_lowercase());
        self.rights.allows(access)
            || matches!(access, Access::ServiceWrite(_) | Access::IntentionWrite(_))
                && self.rights.allows(Access::ServiceWrite(&lower_case))
    }

    fn may_create(&self, record: &Record) -> bool {
        self.owns(record)
            && match record {
                Record::Service(_, service) if !self.rights.allows(Access::ServiceWrite(&service.service)) => false,
                Record::Service(_, service) if !service.proxy.destination_service_name.is_empty() => {
                    self.rights.allows(Access::ServiceWrite(&service.proxy.destination_service_name))
                }
                Record::Session(node, _) => self.rights.allows(Access::SessionWrite(node)),
                _ => true,
            }
    }

    fn differs(&self, key: &str) -> bool {
        !is_same(self.before.get(key), self.after.get(key))
    }

    fn has_ended(&self, session: &GoStr) -> bool {
        self.before.contains_key(&format!("session/{session}")) && self.differs(&format!("session/{session}"))
    }

    /// True if a change follows from another one, which is judged by itself.
    fn is_consequence(&self, before: &Record, after: Option<&Record>) -> bool {
        match (before, after) {
            (Record::Service(node, _) | Record::Check(node, ..), None) => self.rights.allows(Access::NodeWrite(node)),
            (Record::Session(node, session), None) => {
                let checks = session.node_checks.iter().flatten().map(|id| key("check", node, id));
                let mut ends_with = checks.chain([key("node", node, node)]);
                ends_with.any(|key| self.differs(&key) || self.before.get(&key).is_some_and(|it| self.owns(it)))
            }
            (Record::Key(entry), None) => self.has_ended(&entry.session),
            (Record::Key(entry), Some(Record::Key(free))) => {
                let released = DirEntry { session: GoStr::EMPTY, raft_index: free.raft_index, ..entry.clone() };
                self.has_ended(&entry.session) && released == *free
            }
            (Record::Query(query), None) => self.has_ended(&query.session),
            (Record::Check(.., check), Some(Record::Check(.., now))) if check.check_type == "session" => {
                let mut keys = self.before.keys().chain(self.after.keys());
                (&now.service_id, &now.definition) == (&check.service_id, &check.definition)
                    && keys.any(|key| key.starts_with("session/") && self.differs(key))
            }
            _ => false,
        }
    }

    /// Keys of the records that differ. Panics if the token may not change one of them.
    fn changed(&self, context: &dyn Fn() -> String) -> Vec<&String> {
        let keys: BTreeSet<_> = self.before.keys().chain(self.after.keys()).filter(|key| self.differs(key)).collect();
        for key in &keys {
            let (before, after) = (self.before.get(*key), self.after.get(*key));
            let is_permitted = before.is_none_or(|it| self.owns(it)) && after.is_none_or(|it| self.may_create(it));
            let is_allowed = is_permitted || before.is_some_and(|before| self.is_consequence(before, after));
            assert!(is_allowed, "{}\nchanged {key}\nfrom {before:?}\nto {after:?}", context());
        }
        keys.into_iter().collect()
    }
}

struct Generator {
    rng: Rng,
    /// Ids of the sessions and prepared queries that exist.
    sessions: Vec<String>,
    queries: Vec<String>,
    /// Modify indexes of the nodes, instances and checks that exist.
    indexes: Vec<u64>,
}

impl Generator {
    fn pick<T: Clone + Default>(&mut self, from: &[T]) -> T {
        self.rng.choice(from).cloned().unwrap_or_default()
    }

    fn look_at(&mut self, records: &Records) {
        let ids = |table| records.keys().filter_map(|key| key.strip_prefix(table)).map(str::to_owned).collect();
        // Servers choose ids at random: the order of creation keeps a seed's choices the same.
        let in_order = |table: &'static str| {
            let mut ids: Vec<String> = ids(table);
            ids.sort_by_key(|id| match &records[&format!("{table}{id}")] {
                Record::Session(_, session) => session.raft_index.create_index,
                Record::Query(query) => query.raft_index.create_index,
                _ => 0,
            });
            ids
        };
        (self.sessions, self.queries) = (in_order("session/"), in_order("query/"));
        let index = |record: &Record| match record {
            Record::Node(node) => Some(node.raft_index.modify_index),
            Record::Service(_, service) => Some(service.raft_index.modify_index),
            Record::Check(.., check) => Some(check.raft_index.modify_index),
            _ => None,
        };
        self.indexes = records.values().filter_map(index).chain([0]).collect();
    }

    fn rules(&mut self) -> String {
        let named = [("node", &NODES[1..]), ("session", &NODES[1..]), ("service", &SERVICES), ("query", &QUERIES[1..])];
        let all = named.iter().flat_map(|(resource, names)| names.iter().map(|name| may_write(resource, name)));
        let keys =
            [may_write("key_prefix", "a"), may_write("key", "b"), "key \"a\" { policy = \"deny\" }\n".to_owned()];
        all.chain(keys).filter(|_| self.rng.bool()).collect()
    }

    fn peer(&mut self) -> &'static str {
        self.pick(&["", "", "", "", "", "", "", "", "", "", "p", "~"])
    }

    fn index(&mut self) -> u64 {
        self.pick(&self.indexes.clone())
    }

    fn session(&mut self) -> String {
        self.pick(&self.sessions.clone())
    }

    fn node(&mut self) -> Value {
        let id = self.pick(&[String::new(), uuid(1), uuid(1).to_uppercase(), uuid(2)]);
        json!({"Node": self.pick(&NODES), "ID": id, "Address": self.pick(&["a", "a", "b"])})
    }

    fn service(&mut self) -> Value {
        let mut service =
            json!({"ID": self.pick(&INSTANCES), "Service": self.pick(&SERVICES), "Port": self.rng.u8(1..3)});
        if self.rng.u8(..5) == 0 {
            service["Kind"] = "connect-proxy".into();
            service["Proxy"] = json!({"DestinationServiceName": self.pick(&SERVICES)});
        }
        service
    }

    fn check(&mut self, node: &Value) -> Value {
        json!({
            "Node": node, "CheckID": self.pick(&CHECKS), "ServiceID": self.pick(&["", "i1", "I1", "i2"]),
            "ServiceName": self.pick(&SERVICES), "Status": self.pick(&["passing", "passing", "critical"]),
            "Type": self.pick(&["ttl", "ttl", "session"]),
        })
    }

    fn key(&mut self) -> (&'static str, Value) {
        let verb = self.pick(&["set", "lock", "lock", "unlock", "delete", "delete-tree"]);
        (verb, json!({"Key": self.pick(&KEYS), "Flags": self.rng.u8(..), "Session": self.session()}))
    }

    fn step(&mut self) -> Value {
        let node = json!(self.pick(&NODES));
        let (kind, mut record) = match self.rng.u8(..9) {
            0 | 1 => ("Node", self.node()),
            2..=4 => ("Service", self.service()),
            5 | 6 => ("Check", self.check(&node)),
            7 => return step("Session", "delete", json!({"ID": self.session(), "Node": node})),
            _ => {
                let (verb, entry) = self.key();
                return json!({"KV": {"Verb": verb, "DirEnt": entry}});
            }
        };
        (record["PeerName"], record["ModifyIndex"]) = (self.peer().into(), self.index().into());
        let mut step = step(kind, self.pick(&["set", "set", "set", "cas", "delete", "delete-cas"]), record);
        if kind == "Service" {
            step[kind]["Node"] = node;
        }
        step
    }

    fn registration(&mut self) -> Value {
        let mut request = self.node();
        request["SkipNodeUpdate"] = self.rng.bool().into();
        if self.rng.bool() {
            request["Service"] = self.service();
        }
        request["Checks"] =
            (0..self.rng.u8(..3) / 2 + self.rng.u8(..2)).map(|_| self.check(&request["Node"])).collect();
        request
    }

    fn request(&mut self) -> Request {
        match self.rng.u8(..22) {
            0..=5 => ("Catalog.Register", self.registration()),
            6 | 7 => {
                let (service, check) = (self.pick(&["", "", "i1", "I2"]), self.pick(&["", "c1", "C2"]));
                let node = self.pick(&NODES);
                (
                    "Catalog.Deregister",
                    json!({"Node": node, "ServiceID": service, "CheckID": check, "PeerName": self.peer()}),
                )
            }
            8..=13 => txn((0..self.pick(&[1, 1, 2, 3])).map(|_| self.step()).collect::<Vec<_>>()),
            14 | 15 => {
                let checks = &CHECKS[..self.rng.usize(..2)];
                let behavior = self.pick(&["release", "delete"]);
                let session = json!({"ID": self.session(), "Node": self.pick(&NODES), "NodeChecks": checks, "Behavior": behavior});
                (
                    "Session.Apply",
                    json!({"Op": self.pick(&["create", "create", "create", "destroy"]), "Session": session}),
                )
            }
            16 | 17 => {
                let (verb, entry) = self.key();
                ("KVS.Apply", json!({"Op": verb, "DirEnt": entry}))
            }
            18 => {
                let entry = json!({"Kind": "service-defaults", "Name": self.pick(&SERVICES), "MaxInboundConnections": self.rng.u8(..)});
                (self.pick(&["ConfigEntry.Apply", "ConfigEntry.Apply", "ConfigEntry.Delete"]), entry)
            }
            19 => {
                let intention = json!({"SourceName": self.pick(&SERVICES), "DestinationName": self.pick(&SERVICES), "Action": "allow"});
                ("Intention.Apply", json!({"Op": self.pick(&["create", "upsert", "delete"]), "Intention": intention}))
            }
            _ => {
                let op = self.pick(&["create", "update", "update", "delete"]);
                let id = if op == "create" { String::new() } else { self.pick(&self.queries.clone()) };
                let query = json!({"ID": id, "Name": self.pick(&QUERIES), "Session": self.session(), "Service": {"Service": "web"}});
                ("PreparedQuery.Apply", json!({"Op": op, "Query": query}))
            }
        }
    }
}

/// Runs the writes of one seed. Returns the tables in which a token other than the root has changed a record.
async fn run(seed: u64) -> Vec<String> {
    let server = Harness::new();
    let mut random = Generator { rng: Rng::with_seed(seed), sessions: vec![], queries: vec![], indexes: vec![] };
    TOKENS[1..4].iter().for_each(|token| server.token(token, &random.rules()));
    let imported =
        json!({"Node": "n1", "PeerName": "p", "Service": random.service(), "Check": {"Node": "n1", "CheckID": "c1"}});
    server.store(Entry::Register(typed(&imported)));
    let (mut in_flight, mut before, mut tables) = (VecDeque::new(), records(&server.tables()), Vec::new());
    for _ in 0..WRITES {
        let (token, request) = (random.pick(&TOKENS), random.request());
        if let Submitted::InFlight(answer) = server.submit(token, &request).await {
            in_flight.push_back((token, request, answer));
        }
        while random.rng.u8(..3) == 0
            && let Some((token, request, mut answer)) = in_flight.pop_front()
        {
            server.apply_next();
            let _succeeded_or_not = reply(&mut answer).await;
            let (rights, after) = (server.rights(token), records(&server.tables()));
            let judge = Judge { rights: &rights, before: &before, after: &after };
            let changed = judge.changed(&|| format!("seed {seed}, token {token:?}: {} {}", request.0, request.1));
            let changed = changed.into_iter().filter(|_| token != ROOT);
            tables.extend(changed.filter_map(|key| Some(key.split_once('/')?.0.to_owned())));
            random.look_at(&after);
            before = after;
        }
    }
    tables
}

#[tokio::test]
async fn a_write_changes_only_records_that_its_token_may_write() {
    let mut changes = BTreeMap::<String, u32>::new();
    let seeds = quick_set::count(SEEDS);
    for seed in 0..SEEDS {
        run(seed.into()).await.into_iter().for_each(|table| *changes.entry(table).or_default() += 1);
        // A server that refuses everything would pass otherwise. The quick set goes on until each table has its changes.
        let has_changed = |table| changes.get(table).is_some_and(|count| *count >= seeds / 3);
        let tables = ["node", "service", "check", "session", "key", "entry", "query"];
        if seed + 1 >= seeds && tables.into_iter().all(has_changed) {
            return;
        }
    }
    panic!("a table has too few changes: {changes:?}");
}
