//! Tests of the local state against the real state store.

use proconsul_state::{Entry, Peer, Tables, WatchSet};
use proconsul_structs::{
    Shared,
    catalog::{DeregisterRequest, NodeServiceList, RegisterRequest},
    check::{PASSING, WARNING},
};
use serde_json::{Value, json};

use super::{
    sync::{Outcome, Record, SyncTokens, Write},
    *,
};
use crate::registrations::{
    Registrations,
    tests::{check, empty, parse},
};

mod simulation; // random changes and faults, after which the catalog equals the local state

/// An agent's core and the catalog.
struct World {
    all: Registrations,
    local: LocalState,
    tokens: SyncTokens,
    catalog: Tables,
    index: u64,
    now: Instant,
}

impl World {
    fn new(seed: u64) -> Self {
        let node = json!({"ID": "11111111-2222-3333-4444-555555555555", "Node": "node", "Address": "127.0.0.1", "Meta": {"a": "b"}});
        let local = LocalState::new(parse(&node), &Settings::default(), fastrand::Rng::with_seed(seed));
        Self {
            all: empty(),
            local,
            tokens: SyncTokens::default(),
            catalog: Tables::new(),
            index: 0,
            now: Instant::now(),
        }
    }

    fn change(&mut self, edit: impl FnOnce(&mut Registrations)) {
        let mut next = self.all.clone();
        edit(&mut next);
        self.local.apply(&next.changes_since(&self.all));
        self.all = next;
    }

    fn register(&mut self, definition: &Value) {
        self.change(|all| all.register(definition).unwrap());
    }

    fn report(&mut self, id: &str, status: &str, output: &str) -> CheckUpdate {
        self.local.update_check(&id.into(), &status.into(), output.into(), self.now)
    }

    fn write(&mut self, write: &Write) -> Outcome {
        let entry = match write.clone() {
            Write::Register(request) => Entry::Register(request),
            Write::Deregister(request) => Entry::Deregister(Box::new(request)),
        };
        self.index += 1;
        let (catalog, applied) = self.catalog.apply(self.index, &entry);
        self.catalog = catalog;
        if matches!(applied.outcome, proconsul_state::Outcome::Error(_)) { Outcome::Failed } else { Outcome::Applied }
    }

    /// Registers something on the node through the catalog, past the agent.
    fn interfere(&mut self, request: &Value) {
        let request = RegisterRequest { node: "node".into(), skip_node_update: true, ..parse(request) };
        self.write(&Write::Register(Box::new(request)));
    }

    fn read_catalog(&self) -> (NodeServiceList, Vec<Shared<HealthCheck>>) {
        let found = self.catalog.node_services(Peer::LOCAL, b"node", &mut WatchSet::off()).found;
        let list = found.map(|found| NodeServiceList { node: Some(found.node), services: Some(found.services) });
        (list.unwrap_or_default(), self.catalog.node_checks(Peer::LOCAL, b"node", &mut WatchSet::off()).1)
    }

    /// Runs a partial sync, and returns its writes.
    fn sync(&mut self) -> Vec<Write> {
        self.local.release_deferred(self.now);
        let mut writes = Vec::new();
        for record in self.local.pending() {
            let Some(write) = self.local.begin(&record, &self.tokens) else { continue };
            let outcome = self.write(&write);
            self.local.finish(&record, &write, outcome);
            writes.push(write);
        }
        writes
    }

    fn compare(&mut self) {
        let (services, checks) = self.read_catalog();
        self.local.compare(&services, &checks);
    }

    fn full_sync(&mut self) -> Vec<Write> {
        self.compare();
        self.sync()
    }
}

#[test]
fn a_service_and_its_checks_take_one_write_to_register_and_one_to_deregister() {
    let mut world = World::new(1);
    assert_eq!(world.full_sync().len(), 1, "the node");
    world.register(&json!({"Name": "web", "Checks": [{"TTL": "1s"}, {"TTL": "1s"}]}));
    assert_eq!((world.sync().len(), world.read_catalog().1.len()), (1, 2));
    world.change(|all| all.remove_service(&"web".into()));
    assert_eq!((world.sync().len(), world.read_catalog().1.len()), (1, 0));
}

#[test]
fn the_records_of_the_leader_are_left_alone_and_strangers_are_removed() {
    let mut world = World::new(1);
    world.full_sync();
    for (service, check) in [("consul", "serfHealth"), ("stranger", "strange")] {
        world.interfere(
            &json!({"Service": {"ID": service, "Service": service}, "Checks": [{"Node": "node", "CheckID": check}]}),
        );
    }
    assert_eq!(world.full_sync().len(), 2);
    let (list, checks) = world.read_catalog();
    assert_eq!(list.services.unwrap().iter().map(|it| &it.id).collect::<Vec<_>>(), ["consul"]);
    assert_eq!(checks.iter().map(|it| &it.check_id).collect::<Vec<_>>(), ["serfHealth"]);

    world.register(&json!({"Name": "Consul", "Port": 1}));
    world.register(&json!({"Name": "web", "Check": {"CheckID": "serfhealth", "TTL": "1s"}}));
    world.sync();
    world.change(|all| ["Consul", "web"].into_iter().for_each(|id| all.remove_service(&id.into())));
    world.sync();
    let (list, checks_after) = world.read_catalog();
    assert_eq!((list.services.unwrap()[0].port, checks_after), (0, checks));
}

#[test]
fn tags_are_taken_from_the_catalog_only_with_tag_override() {
    for (overrides, expected) in [(true, "theirs"), (false, "ours")] {
        let mut world = World::new(1);
        world.full_sync();
        let definition =
            json!({"Name": "web", "Tags": ["ours"], "EnableTagOverride": overrides, "Check": {"TTL": "1s"}});
        let tags = |world: &World| world.read_catalog().0.services.unwrap()[0].tags.clone().unwrap();
        world.register(&definition);
        world.sync();
        world.interfere(&json!({"Service": {"ID": "web", "Service": "web", "Tags": ["theirs"], "Port": 9}}));
        world.full_sync();
        assert_eq!((tags(&world), world.read_catalog().0.services.unwrap()[0].port), (vec![expected.into()], 0));
        world.register(&definition);
        world.full_sync();
        assert_eq!(tags(&world), ["ours"], "a new registration wins");
    }
}

#[test]
fn a_new_output_is_deferred_and_a_new_status_is_not() {
    let mut world = World::new(1);
    world.register(&json!({"Name": "web", "Check": {"TTL": "1s"}}));
    world.full_sync();
    let output = |world: &World| world.read_catalog().1[0].output.clone();
    assert_eq!(world.report("service:web", PASSING, "1"), CheckUpdate::Status);
    world.sync();
    assert_eq!(world.report("service:web", PASSING, "2"), CheckUpdate::Output);
    assert_eq!(world.report("service:web", PASSING, "3"), CheckUpdate::Nothing);
    world.now += Duration::from_secs(149);
    world.full_sync();
    assert_eq!(output(&world), "1");
    world.now += Duration::from_secs(301);
    world.sync();
    assert_eq!((output(&world), world.local.next_deferred()), ("3".into(), None));
    world.local.set_discards_output(true);
    world.report("service:web", WARNING, "4");
    world.sync();
    assert_eq!(output(&world), "");
}

#[test]
fn each_write_has_the_token_that_consul_chooses() {
    let mut world = World::new(1);
    let [agent, config_file_registration, default] = ["agent", "files", "default"].map(Token::new);
    world.tokens = SyncTokens { agent, config_file_registration, default };
    world.register(&json!({"Name": "a", "Token": "own"}));
    world.register(&json!({"Name": "b"}));
    world.change(|all| all.add_check(check("a", &json!({"Name": "c", "TTL": "1s"})), Source::ConfigFile).unwrap());
    let tokens = |writes: Vec<Write>| -> Vec<GoStr> {
        let token = |write| match write {
            Write::Register(request) => request.write_request.token,
            Write::Deregister(request) => request.write_request.token,
        };
        writes.into_iter().map(|write| token(write).reveal().clone()).collect()
    };
    assert_eq!(tokens(world.sync()), ["agent", "own", "default", "files"]);
    world.change(|all| all.remove_service(&"a".into()));
    assert_eq!(tokens(world.sync()), ["agent"]);
}

#[test]
fn a_denied_write_waits_for_a_full_sync_or_another_token() {
    let mut world = World::new(1);
    world.full_sync();
    let record = Record::Service("web".into());
    let deny = |world: &mut World| {
        let write = world.local.begin(&record, &world.tokens).unwrap();
        world.local.finish(&record, &write, Outcome::Denied);
        assert_eq!(world.local.pending(), []);
    };
    world.register(&json!({"Name": "web"}));
    deny(&mut world);
    world.register(&json!({"Name": "web", "Token": "other"}));
    deny(&mut world);
    assert_eq!(world.full_sync().len(), 1);
}

#[test]
fn a_service_expires_after_a_check_was_critical_without_a_break() {
    let mut world = World::new(1);
    world.register(&json!({"Name": "web", "Check": {"TTL": "1s", "DeregisterCriticalServiceAfter": "1s"}}));
    world.register(&json!({"Name": "db", "Check": {"TTL": "1s"}}));
    world.report("service:db", CRITICAL, "");
    let mut expired_after = |status, seconds| {
        world.report("service:web", status, "");
        world.now += Duration::from_secs(seconds);
        Vec::from_iter(world.local.expired_services(world.now))
    };
    assert_eq!(expired_after(CRITICAL, 59), [""; 0], "the minimum is one minute");
    assert_eq!(expired_after(WARNING, 100), [""; 0]);
    assert_eq!(expired_after(CRITICAL, 59), [""; 0]);
    assert_eq!(expired_after(CRITICAL, 2), ["web"]);
}
