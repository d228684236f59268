//! Transactions: the results and errors of each step, and that all steps take effect or none does.

use super::*;
use proconsul_structs::coordinate::{Coordinate, Point};
use proconsul_structs::intention::{Intention, IntentionOp, IntentionRequest};
use proconsul_structs::node::Node;
use proconsul_structs::session::Session;
use proconsul_structs::txn::{
    OPS_MAX, RecordOp, TxnCheckOp, TxnIntentionOp, TxnKvOp, TxnNodeOp, TxnOp, TxnRequest, TxnResponse, TxnServiceOp,
    TxnSessionOp,
};

fn off() -> WatchSet {
    WatchSet::off()
}

fn txn(ops: Vec<TxnOp>) -> Entry {
    Entry::Txn(Box::new(TxnRequest { ops: Some(ops), ..TxnRequest::default() }))
}

fn kv(verb: KvOp, dir_ent: DirEntry) -> TxnOp {
    TxnOp { kv: Some(Box::new(TxnKvOp { verb, dir_ent })), ..TxnOp::default() }
}

fn key(verb: KvOp, name: &str) -> TxnOp {
    kv(verb, entry(name, "v"))
}

fn on_node(verb: RecordOp, node: Node) -> TxnOp {
    TxnOp { node: Some(Box::new(TxnNodeOp { verb, node })), ..TxnOp::default() }
}

fn named(name: &str) -> Node {
    Node { node: text(name), address: text("10.1.1.1"), ..Node::default() }
}

fn on_service(verb: RecordOp, node: &str, service: NodeService) -> TxnOp {
    TxnOp { service: Some(Box::new(TxnServiceOp { verb, node: text(node), service })), ..TxnOp::default() }
}

fn on_check(verb: RecordOp, node: &str, id: &str) -> TxnOp {
    let check = HealthCheck { node: text(node), check_id: text(id), ..HealthCheck::default() };
    TxnOp { check: Some(Box::new(TxnCheckOp { verb, check })), ..TxnOp::default() }
}

fn on_session(verb: RecordOp, id: &str) -> TxnOp {
    let session = Session { id: text(id), ..Session::default() };
    TxnOp { session: Some(Box::new(TxnSessionOp { verb, session })), ..TxnOp::default() }
}

fn intention(op: IntentionOp) -> TxnOp {
    TxnOp { intention: Some(Box::new(TxnIntentionOp { op, ..TxnIntentionOp::default() })), ..TxnOp::default() }
}

/// Step on an intention of the older form, from `web` to `db` in one namespace.
fn on_intention(op: IntentionOp, id: &str, namespace: &str) -> TxnOp {
    let intention = Some(Intention {
        id: text(id),
        source_ns: text(namespace),
        source_name: text("web"),
        destination_ns: text(namespace),
        destination_name: text("db"),
        ..Intention::default()
    });
    TxnOp {
        intention: Some(Box::new(TxnIntentionOp { op, intention, ..TxnIntentionOp::default() })),
        ..TxnOp::default()
    }
}

/// Sets the expected modify index in any kind of record.
fn expecting(mut op: TxnOp, index: u64) -> TxnOp {
    if let Some(kv) = &mut op.kv {
        kv.dir_ent.raft_index.modify_index = index;
    } else if let Some(node) = &mut op.node {
        node.node.raft_index.modify_index = index;
    } else if let Some(service) = &mut op.service {
        service.service.raft_index.modify_index = index;
    } else if let Some(check) = &mut op.check {
        check.check.raft_index.modify_index = index;
    }
    op
}

fn response(outcome: Outcome) -> TxnResponse {
    match outcome {
        Outcome::Txn(response) => *response,
        other => panic!("a transaction answers with {other:?}"),
    }
}

/// Errors, each with the position of its step.
fn errors(response: &TxnResponse) -> Vec<(i64, String)> {
    let errors = response.errors.iter().flatten();
    errors.map(|error| (error.op_index, error.what.to_string())).collect()
}

/// Results in short: a key with its value and indexes, or the name of any other record.
fn shown(response: &TxnResponse) -> Vec<String> {
    let results = response.results.as_ref().expect("nothing failed").iter();
    let show = |result: &proconsul_structs::txn::TxnResult| {
        if let Some(kv) = &result.kv {
            let value = kv.value.as_ref().map(|value| String::from_utf8_lossy(value).into_owned());
            format!("{} {value:?} {}", kv.key, kv.raft_index.modify_index)
        } else if let Some(node) = &result.node {
            format!("node {} {}", node.node, node.raft_index.modify_index)
        } else if let Some(service) = &result.service {
            format!("service {} {}", service.id, service.raft_index.modify_index)
        } else {
            let check = result.check.as_ref().expect("a result is one of four");
            format!("check {} {} {}", check.check_id, check.status, check.raft_index.modify_index)
        }
    };
    results.map(show).collect()
}

/// World with a key, a node, a service and a check, at indexes 1 to 4.
fn fixture() -> World {
    let mut world = World::default();
    world.done(&set("k", "v"));
    world.done(&register(node("n")));
    world.done(&register(with_service(node("n"), service("web"))));
    world.done(&register(with_check(node("n"), "c", "web", "passing")));
    world
}

#[test]
fn a_step_gives_what_it_read_or_stored() {
    let mut world = fixture();
    world.done(&set("k/a", "1"));
    let id = "11111111-2222-3333-4444-555555555555";
    world.done(&register(RegisterRequest { id: text(id), ..node("m") }));
    let part = Node { id: text("1111"), ..Node::default() };
    for (op, gives) in [
        (key(KvOp::Get, "k"), vec![r#"k Some("v") 1"#]),
        (key(KvOp::GetOrEmpty, "k"), vec![r#"k Some("v") 1"#]),
        (key(KvOp::GetOrEmpty, "none"), vec!["none None 0"]),
        (key(KvOp::GetTree, "k"), vec![r#"k Some("v") 1"#, r#"k/a Some("1") 5"#]),
        (key(KvOp::GetTree, "none"), vec![]),
        (key(KvOp::CheckSession, "k"), vec!["k None 1"]),
        (expecting(key(KvOp::CheckIndex, "k"), 1), vec!["k None 1"]),
        (key(KvOp::CheckNotExists, "none"), vec![]),
        (key(KvOp::Delete, "none"), vec![]),
        (expecting(key(KvOp::DeleteCas, "none"), 7), vec![]),
        (key(KvOp::DeleteTree, "none"), vec![]),
        (key(KvOp::Set, "k"), vec!["k None 1"]),
        (expecting(key(KvOp::Cas, "k"), 1), vec!["k None 1"]),
        (on_node(RecordOp::Get, named("N")), vec!["node n 2"]),
        (on_node(RecordOp::Get, part), vec!["node m 6"]),
        (on_node(RecordOp::Delete, named("none")), vec![]),
        (on_service(RecordOp::Get, "n", service("web")), vec!["service web 3"]),
        (on_service(RecordOp::Set, "n", service("web")), vec!["service web 3"]),
        (on_service(RecordOp::Delete, "n", service("none")), vec![]),
        (on_check(RecordOp::Get, "n", "c"), vec!["check c passing 4"]),
        (on_check(RecordOp::Delete, "n", "none"), vec![]),
    ] {
        let before = world.tables.clone();
        let said = format!("{op:?}");
        let read = world.tables.txn_read(std::slice::from_ref(&op));
        let applied = world.apply(&txn(vec![op]));
        let response = response(applied.outcome);
        assert_eq!(errors(&response), [], "{said}");
        assert_eq!(shown(&response), gives, "{said}");
        assert!(applied.changes.is_empty() && world.tables == before, "{said} changes nothing");
        // None of these steps changes anything, so a read-only transaction allows them, except for deleting a tree.
        if !said.contains("DeleteTree") {
            assert_eq!(read, response, "{said}");
        }
    }
    for (op, gives) in [
        (key(KvOp::Set, "new"), vec!["new None {}"]),
        (on_node(RecordOp::Set, named("new")), vec!["node new {}"]),
        (on_service(RecordOp::Set, "new", service("s")), vec!["service s {}"]),
        (on_check(RecordOp::Set, "new", "c"), vec!["check c critical {}"]),
        (expecting(on_check(RecordOp::Cas, "new", "c2"), 0), vec!["check c2 critical {}"]),
        (key(KvOp::Delete, "new"), vec![]),
        (on_node(RecordOp::Delete, named("new")), vec![]),
    ] {
        let applied = world.apply(&txn(vec![op]));
        let gives: Vec<_> = gives.iter().map(|text| text.replace("{}", &world.index.to_string())).collect();
        assert_eq!(shown(&response(applied.outcome)), gives);
        assert!(!applied.changes.is_empty());
    }
}

#[test]
fn a_step_that_fails_says_why_in_consuls_words() {
    let mut world = fixture();
    let unknown = || RecordOp::Unknown(text("x"));
    let other_session = kv(KvOp::CheckSession, DirEntry { session: text("s"), ..entry("k", "") });
    for (op, text) in [
        (key(KvOp::Get, "none"), r#"key "none" doesn't exist"#),
        (key(KvOp::CheckNotExists, "k"), r#"key "k" exists"#),
        (key(KvOp::CheckSession, "none"), r#"failed to check session, key "none" doesn't exist"#),
        (other_session, r#"failed session check for key "k", current session "" != "s""#),
        (key(KvOp::CheckIndex, "none"), r#"failed to check index, key "none" doesn't exist"#),
        (expecting(key(KvOp::CheckIndex, "k"), 9), r#"failed index check for key "k", current modify index 1 != 9"#),
        (key(KvOp::Cas, "k"), r#"failed to set key "k", index is stale"#),
        (expecting(key(KvOp::DeleteCas, "k"), 9), r#"failed to delete key "k", index is stale"#),
        (key(KvOp::Lock, "k"), "missing session"),
        (key(KvOp::Unlock, "k"), "missing session"),
        (
            kv(KvOp::Unlock, DirEntry { session: text("s"), ..entry("k", "") }),
            r#"failed to unlock key "k", lock isn't held, or is held by another session"#,
        ),
        (key(KvOp::Get, ""), "failed kvs lookup: index error: object is missing a value for this index"),
        (key(KvOp::Unknown(text("x")), "k"), r#"unknown KV verb "x""#),
        (on_node(RecordOp::Get, named("none")), r#"node "none" doesn't exist"#),
        (on_node(RecordOp::Cas, named("n")), r#"failed to set node "n", index is stale"#),
        (expecting(on_node(RecordOp::Cas, named("none")), 9), r#"failed to set node "none", index is stale"#),
        (expecting(on_node(RecordOp::DeleteCas, named("n")), 9), r#"failed to delete node "n", index is stale"#),
        (on_node(RecordOp::DeleteCas, named("none")), r#"failed to delete node "none", index is stale"#),
        (
            on_node(RecordOp::Get, Node { id: text("123"), ..Node::default() }),
            "node lookup by ID failed: index error: UUID (without hyphens) must be even length",
        ),
        (on_node(unknown(), named("n")), r#"unknown Node verb "x""#),
        (on_service(RecordOp::Get, "n", service("none")), r#"service "none" on node "n" doesn't exist"#),
        (on_service(RecordOp::Get, "", service("none")), r#"service "none" on node "" doesn't exist"#),
        (on_service(RecordOp::Set, "none", service("s")), "Missing node registration"),
        (on_service(RecordOp::Cas, "n", service("web")), r#"failed to set service "web" on node "n", index is stale"#),
        (
            expecting(on_service(RecordOp::DeleteCas, "n", service("web")), 9),
            r#"failed to delete service "web" on node "n", index is stale"#,
        ),
        (on_service(unknown(), "n", service("web")), r#"unknown Service verb "x""#),
        (on_check(RecordOp::Get, "n", "none"), r#"check "none" on node "n" doesn't exist"#),
        (on_check(RecordOp::Cas, "n", "c"), r#"failed to set check "c" on node "n", index is stale"#),
        (
            expecting(on_check(RecordOp::DeleteCas, "n", "c"), 9),
            r#"failed to delete check "c" on node "n", index is stale"#,
        ),
        (on_check(RecordOp::Set, "none", "c"), "Missing node registration"),
        (
            on_check(RecordOp::Get, "n", ""),
            "failed check lookup: index error: object is missing a value for this index",
        ),
        (on_check(unknown(), "n", "c"), r#"unknown check verb "x""#),
        (on_session(RecordOp::Delete, "s"), "failed to delete session: failed deleting session: not found"),
        (
            on_session(RecordOp::Delete, ""),
            "failed to delete session: failed deleting session: object missing primary index",
        ),
        (on_session(RecordOp::Get, "s"), r#"unknown session verb "get""#),
        (intention(IntentionOp::Upsert), r#"Intention op not supported "upsert""#),
        (intention(IntentionOp::Create), "missing intention"),
        (on_intention(IntentionOp::Update, "", "default"), "Missing Intention ID"),
        (TxnOp::default(), "unknown operation type"),
    ] {
        let (before, said) = (world.tables.clone(), format!("{op:?}"));
        let read = world.tables.txn_read(std::slice::from_ref(&op));
        // A change before the failed step is undone.
        let applied = world.apply(&txn(vec![key(KvOp::Set, "before"), op]));
        let response = response(applied.outcome);
        assert_eq!(errors(&response), [(1, text.to_owned())], "{said}");
        assert_eq!(response.results, None, "{said}");
        assert!(applied.changes.is_empty() && world.tables == before, "{said}");
        assert_eq!(errors(&read), [(0, text.to_owned())], "{said} read");
    }
}

#[test]
fn every_failure_is_reported_and_steps_see_each_other() {
    let mut world = fixture();
    let applied = world.apply(&txn(vec![
        key(KvOp::Get, "x"),
        key(KvOp::Set, "x"),
        key(KvOp::Get, "x"),
        key(KvOp::CheckNotExists, "x"),
    ]));
    let failed = errors(&response(applied.outcome));
    assert_eq!(failed, [(0, r#"key "x" doesn't exist"#.to_owned()), (3, r#"key "x" exists"#.to_owned())]);
    let contradictory = vec![
        on_node(RecordOp::Set, named("t")),
        on_service(RecordOp::Set, "t", service("s")),
        on_node(RecordOp::Delete, named("t")),
        on_service(RecordOp::Set, "t", service("s")),
    ];
    let failed = errors(&response(world.outcome(&txn(contradictory))));
    assert_eq!(failed, [(3, "Missing node registration".to_owned())]);
    assert!(!world.tables.has_node(Peer::LOCAL, b"t"), "all was taken back");
}

#[test]
fn writes_in_a_reading_transaction_are_refused_one_by_one() {
    let mut world = fixture();
    for name in ["bare", "somewhere", "checked"] {
        world.done(&register(node(name)));
    }
    world.done(&register(with_check(node("checked"), "c", "", "passing")));
    world.done(&register(with_service(node("n"), service("plain"))));
    let here = Coordinate { node: text("somewhere"), coord: Some(Point::origin()), ..Coordinate::default() };
    world.done(&Entry::Coordinates(Box::new(Some(vec![here]))));
    let insert = |what: &str| format!("{what}: cannot insert in read-only transaction");
    let delete = |what: &str| format!("{what}: cannot delete in read-only transaction");
    for (op, text) in [
        (key(KvOp::Set, "new"), insert("failed inserting kvs entry")),
        (key(KvOp::Cas, "new"), insert("failed inserting kvs entry")),
        (key(KvOp::Delete, "k"), insert("failed adding to graveyard: failed inserting tombstone")),
        (expecting(key(KvOp::DeleteCas, "k"), 1), insert("failed adding to graveyard: failed inserting tombstone")),
        (key(KvOp::DeleteTree, "none"), delete("failed recursive deleting kvs entry")),
        (on_node(RecordOp::Set, named("new")), insert("failed inserting node")),
        (on_node(RecordOp::Delete, named("bare")), delete("failed deleting node")),
        (on_node(RecordOp::Delete, named("n")), delete("failed deleting service")),
        (on_node(RecordOp::Delete, named("checked")), delete("failed removing check")),
        (
            on_node(RecordOp::Delete, named("somewhere")),
            delete("failed deleting coordinate: failed deleting coordinate"),
        ),
        (on_service(RecordOp::Set, "n", service("new")), insert("failed inserting service")),
        (on_service(RecordOp::Delete, "n", service("plain")), delete("failed deleting service")),
        (on_service(RecordOp::Delete, "n", service("web")), delete("failed removing check")),
        (on_check(RecordOp::Set, "n", "new"), insert("failed inserting check")),
        (on_check(RecordOp::Delete, "n", "c"), delete("failed removing check")),
    ] {
        let before = world.tables.clone();
        let read = world.tables.txn_read(&[op.clone(), key(KvOp::Get, "k"), op.clone()]);
        assert_eq!(errors(&read), [(0, text.clone()), (2, text)], "{op:?}");
        assert_eq!(world.tables, before, "{op:?}");
    }
}

#[test]
fn no_limit_fails_a_committed_transaction() {
    let mut world = World::default();
    let mut steps = vec![key(KvOp::Delete, "none"); OPS_MAX + 1];
    steps.push(key(KvOp::Set, "last"));
    assert_eq!(shown(&response(world.outcome(&txn(steps)))), ["last None 1"]);

    let large = kv(KvOp::Set, DirEntry { value: Some(vec![b'x'; 1 << 20].into()), ..entry("large", "") });
    let mut steps = [vec![large], vec![key(KvOp::GetTree, "large"); 300], vec![key(KvOp::Set, "after")]].concat();
    let predicted = world.tables.txn_limit_error(&steps).expect("the steps read what the first one stores");
    assert_eq!(predicted.op_index, 256);
    assert_eq!(world.tables.txn_limit_error(&steps[..256]), None);
    assert_eq!(response(world.outcome(&txn(steps.clone()))), TxnResponse { results: None, errors: None });
    assert_eq!(world.tables.kv_len(), 3);

    // Steps behind the limit still decide the outcome.
    steps.extend([key(KvOp::Delete, "last"), key(KvOp::Get, "none")]);
    assert_eq!(errors(&response(world.outcome(&txn(steps)))), [(303, r#"key "none" doesn't exist"#.to_owned())]);
    assert_eq!(world.tables.kv_len(), 3);
}

#[test]
fn intention_steps_change_the_legacy_table_also_after_the_migration() {
    let mut world = World::default();
    let migrate = IntentionRequest { op: IntentionOp::DeleteAll, ..IntentionRequest::default() };
    world.done(&Entry::Intention(Box::new(migrate)));
    let [a, b, c] = ["a", "b", "c"].map(|digit| format!("{}-0000-0000-0000-000000000000", digit.repeat(8)));
    let mut apply = |op, id: &str, namespace| {
        let failed = errors(&response(world.outcome(&txn(vec![on_intention(op, id, namespace)]))));
        let stored = world.tables.record::<Intention>(&[id.as_bytes()], &mut off()).1;
        (failed.is_empty(), stored.map(|intention| intention.precedence))
    };
    assert_eq!(apply(IntentionOp::Delete, &a, ""), (true, None));
    assert_eq!(apply(IntentionOp::Create, &a, "default"), (true, Some(9)));
    assert_eq!(apply(IntentionOp::Create, &b, "DEFAULT"), (false, None), "a duplicate");
    assert_eq!(apply(IntentionOp::Update, &a, "*"), (true, Some(1)));
    assert_eq!(apply(IntentionOp::Create, &b, ""), (true, Some(9)));
    assert_eq!(apply(IntentionOp::Create, &c, ""), (true, Some(9)), "no duplicate without a namespace");
    assert_eq!(apply(IntentionOp::Delete, &a, ""), (true, None));
}

#[test]
fn a_read_with_too_many_steps_or_results_is_refused() {
    let mut world = World::default();
    let failed = errors(&world.tables.txn_read(&vec![key(KvOp::GetTree, "x"); OPS_MAX + 1]));
    assert_eq!(failed, [(OPS_MAX as i64, format!("transaction has more than {OPS_MAX} operations"))]);
    for place in 0..100 {
        world.done(&set(&format!("k{place}"), "v"));
    }
    let steps = vec![key(KvOp::GetTree, ""); OPS_MAX];
    let failed = errors(&world.tables.txn_read(&steps));
    let most = limits::TXN_RESULTS_MAX;
    assert_eq!(
        failed,
        [((most / 100) as i64, format!("transaction gives more than {most} results"))],
        "nothing more is done"
    );
    let large = DirEntry { value: Some(vec![b'x'; 1 << 20].into()), ..entry("large", "") };
    world.done(&kvs(KvOp::Set, large));
    let most = limits::TXN_RESULT_BYTES_MAX;
    let failed = errors(&world.tables.txn_read(&vec![key(KvOp::Get, "large"); 300]));
    assert_eq!(failed, [(255, format!("results of the transaction have more than {most} bytes"))]);
}

#[test]
fn a_cas_of_a_check_without_its_node_does_not_stop_the_other_steps() {
    let ops = vec![on_check(RecordOp::Cas, "none", "c"), on_node(RecordOp::Set, named("n"))];
    assert_eq!(shown(&response(World::default().outcome(&txn(ops)))), ["node n 1"]);
}

#[test]
fn a_transaction_wakes_each_waiter_once() {
    let mut world = fixture();
    let mut watches = WatchSet::new();
    let _ = world.tables.kv_list(&text("k"), &mut watches);
    let _ = world.tables.service_nodes(Peer::LOCAL, b"web", &mut watches);
    let steps = vec![
        key(KvOp::Set, "k/1"),
        key(KvOp::Set, "k/2"),
        on_service(RecordOp::Set, "n", NodeService { port: 80, ..service("web") }),
    ];
    let applied = world.apply(&txn(steps));
    assert!(watches.is_affected(&applied.changes));
    let (index, entries) = world.tables.kv_list(&text("k"), &mut off());
    assert_eq!((index, entries.len()), (world.index, 3), "one index for all steps");
    assert_eq!(world.tables.service_nodes(Peer::LOCAL, b"web", &mut off()).0, world.index);
}

mod properties {
    use super::*;
    use crate::{Change, Changes};
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    fn any_verb() -> impl Strategy<Value = RecordOp> {
        use RecordOp::*;
        select(vec![Get, Set, Set, Set, Cas, Delete, DeleteCas])
    }

    fn any_key_op() -> impl Strategy<Value = TxnOp> {
        use KvOp::*;
        let known = [Set, Set, Set, Cas, Delete, DeleteCas, DeleteTree, Unlock, Get, GetOrEmpty, GetTree];
        let verbs = [&known[..], &[CheckSession, CheckIndex, CheckNotExists]].concat();
        let keys = vec(select(vec!["a", "b", "/"]), 1..4).prop_map(|parts| parts.concat());
        (select(verbs), keys, select(vec!["1", "2"])).prop_map(|(verb, key, value)| kv(verb, entry(&key, value)))
    }

    fn any_name() -> impl Strategy<Value = &'static str> {
        select(vec!["web", "db", "Web"])
    }

    /// Steps whose conditions are sometimes met: indexes are small numbers.
    fn any_op() -> impl Strategy<Value = TxnOp> {
        let any_op = prop_oneof![
            4 => any_key_op(),
            3 => (any_verb(), any_name()).prop_map(|(verb, name)| on_node(verb, named(name))),
            3 => (any_verb(), any_name(), any_name(), any::<bool>()).prop_map(|(verb, node, name, native)| {
                let mut service = service(name);
                service.connect.native = native;
                on_service(verb, node, service)
            }),
            2 => (any_verb(), any_name(), any_name()).prop_map(|(verb, node, id)| on_check(verb, node, id)),
        ];
        (any_op, 0u64..6).prop_map(|(op, index)| expecting(op, index))
    }

    /// Removes usage counts: they are noted at the end of each entry, so several entries note them several times.
    fn uncounted(mut tables: Tables, mut changes: Changes) -> (Tables, Vec<Change>) {
        tables.indexes.usage = 0;
        changes.settle();
        (tables, changes.iter().filter(|change| **change != Change::Usage).cloned().collect())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(512))]

        #[test]
        fn a_transaction_is_its_steps_one_by_one_or_nothing(history in vec(vec(any_op(), 1..5), 1..12)) {
            let mut world = World::default();
            for ops in history {
                let before = world.clone();
                let applied = world.apply(&txn(ops.clone()));
                let whole = response(applied.outcome.clone());
                // Runs the same steps as transactions of one step, all at one index, until one fails.
                let (mut tables, mut changes, mut results) = (before.tables.clone(), Changes::default(), Vec::new());
                let mut failed = None;
                for (place, op) in ops.iter().enumerate() {
                    let (next, one) = tables.apply(world.index, &txn(vec![op.clone()]));
                    let one_response = response(one.outcome);
                    if let Some((_, what)) = errors(&one_response).pop() {
                        failed = Some((place as i64, what));
                        break;
                    }
                    tables = next;
                    changes.absorb(one.changes);
                    results.extend(one_response.results.unwrap_or_default());
                }
                match failed {
                    Some(first) => {
                        prop_assert_eq!(errors(&whole).into_iter().next(), Some(first));
                        prop_assert_eq!(&world.tables, &before.tables);
                        prop_assert!(applied.changes.is_empty());
                    }
                    None => {
                        prop_assert_eq!(whole.results, Some(results));
                        let (here, there) = (world.tables.clone(), tables);
                        prop_assert_eq!(uncounted(here, applied.changes), uncounted(there, changes));
                    }
                }
                let read = world.tables.txn_read(&ops);
                prop_assert!(read.results.is_some() != read.errors.is_some());
            }
        }

        #[test]
        fn a_step_on_a_key_does_what_a_request_of_its_own_does(history in vec(any_key_op(), 1..30)) {
            let mut world = World::default();
            for (step, op) in history.into_iter().enumerate() {
                let op = expecting(op, step as u64 / 2);
                let Some(kv) = op.kv.clone() else { continue };
                let alone = world.tables.apply(world.index + 1, &kvs(kv.verb, kv.dir_ent));
                let failed = matches!(alone.1.outcome, Outcome::Error(_) | Outcome::Bool(false));
                let before = world.tables.clone();
                let applied = world.apply(&txn(vec![op]));
                if failed {
                    prop_assert_eq!(&world.tables, &before, "reads, and what is refused");
                } else {
                    prop_assert_eq!((&world.tables, &applied.changes), (&alone.0, &alone.1.changes));
                }
            }
        }
    }
}
