use proconsul_proto::{
    pbevents::{CheckUpdate, Event, KeyUpdate, NodeUpdate, SessionUpdate, Topic, event::Payload},
    pbsubscribe,
};
use proconsul_structs::{
    catalog::DeregisterRequest,
    check::HealthCheck,
    kvs::{DirEntry, KvOp, KvsRequest},
    session::{Session, SessionOp, SessionRequest},
};

use super::*;

fn key(op: KvOp, key: &str, value: &'static str) -> Entry {
    let dir_ent = DirEntry { key: key.into(), value: Some(value.into()), ..DirEntry::default() };
    Entry::Kvs(Box::new(KvsRequest { op, dir_ent, ..KvsRequest::default() }))
}

fn check(node: &str, id: &str, status: &str) -> Entry {
    let check = HealthCheck { node: node.into(), check_id: id.into(), status: status.into(), ..HealthCheck::default() };
    register(RegisterRequest { check: Some(check), ..of_node(node) })
}

fn deregister(node: &str, check_id: &str) -> Entry {
    let request = DeregisterRequest { node: node.into(), check_id: check_id.into(), ..DeregisterRequest::default() };
    Entry::Deregister(Box::new(request))
}

fn session(op: SessionOp, digit: u8, node: &str) -> Entry {
    let id = format!("00000000-0000-0000-0000-00000000000{digit}").into();
    let session = Session { id, node: node.into(), ..Session::default() };
    Entry::Session(Box::new(SessionRequest { op, session, ..SessionRequest::default() }))
}

/// Summary of an event.
fn told(event: Event) -> Vec<String> {
    let sign = |op| if op == 0 { '+' } else { '-' };
    vec![match event.payload.expect("it is decoded by the messages of private topics") {
        Payload::EventBatch(batch) => return batch.events.into_iter().flat_map(told).collect(),
        Payload::EndOfSnapshot(_) => "end".to_owned(),
        Payload::NewSnapshotToFollow(_) => "new".to_owned(),
        Payload::Key(KeyUpdate { op, entry: Some(entry) }) => {
            format!("{}{}={}", sign(op), entry.key.escape_ascii(), entry.value.escape_ascii())
        }
        Payload::Node(NodeUpdate { op, node: Some(node) }) => format!("{}{} {}", sign(op), node.node, node.address),
        Payload::Check(CheckUpdate { op, check: Some(check) }) => {
            format!("{}{}/{} {}", sign(op), check.node, check.check_id, check.status)
        }
        Payload::Session(SessionUpdate { op, session: Some(session) }) => {
            format!("{}{} on {}", sign(op), &session.id[35..], session.node)
        }
        other => panic!("{other:?}"),
    }]
}

/// Subscribes, compares the snapshot, then applies entries one by one and compares what each leads to.
async fn check_topic(world: &World, request: SubscribeRequest, snapshot: &[&str], changes: &[(Entry, &[&str])]) {
    let client = world.connect().await;
    let mut events = client.subscribe::<Event>(request.clone()).await.expect("it is open");
    let mut seen = Vec::new();
    while seen.last().is_none_or(|last| last != "end") {
        seen.extend(told(next(&mut events).await.expect("it is open")));
    }
    assert_eq!(seen, [snapshot, &["end"]].concat(), "{request:?}");
    for (entry, expected) in changes {
        let index = world.apply(entry);
        if !expected.is_empty() {
            let event = next(&mut events).await.expect("it is open");
            assert_eq!(
                (event.index, told(event)),
                (index, expected.iter().map(ToString::to_string).collect()),
                "{entry:?}"
            );
        }
    }

    // The client continues behind the last index, or is told to start over.
    drop(events);
    let later = SubscribeRequest { index: u64::MAX, ..request };
    let mut again = client.subscribe::<pbsubscribe::Event>(later).await.expect("it is open");
    let mark = next(&mut again).await.expect("it is open").payload;
    assert_eq!(
        mark,
        Some(pbsubscribe::event::Payload::NewSnapshotToFollow(true)),
        "marks are those of Consul's topics"
    );
}

#[tokio::test]
async fn each_private_topic_tells_of_its_records_below_a_name_and_of_all() {
    let world = World::new();
    for entry in [
        key(KvOp::Set, "a/1", "x"),
        key(KvOp::Set, "b", "x"),
        check("n1", "c1", "passing"),
        check("n2", "c1", "passing"),
        session(SessionOp::Create, 1, "n1"),
        session(SessionOp::Create, 2, "n2"),
    ] {
        world.apply(&entry);
    }
    let all = |topic: Topic| SubscribeRequest {
        topic: topic.into(),
        subject: Some(Subject::WildcardSubject(true)),
        ..SubscribeRequest::default()
    };
    let of = |topic: Topic, name| named(topic.into(), name);

    let changes = [
        (key(KvOp::Set, "b", "y"), &[][..]),
        (key(KvOp::Set, "a/2", "y"), &["+a/2=y"]),
        (key(KvOp::DeleteTree, "a/", ""), &["-a/1=", "-a/2="]),
    ];
    check_topic(&world, of(Topic::Keys, "a/"), &["+a/1=x"], &changes).await;
    check_topic(&world, all(Topic::Keys), &["+b=y"], &[(key(KvOp::Delete, "b", ""), &["-b="])]).await;

    let moved = || register(RegisterRequest { address: "10.0.0.9".into(), ..of_node("n2") });
    let node = [(key(KvOp::Set, "a", ""), &[][..]), (moved(), &["+n2 10.0.0.9"])];
    check_topic(&world, of(Topic::Nodes, "N2"), &["+n2 10.0.0.1"], &node).await;
    let nodes = [(register(of_node("n3")), &["+n3 10.0.0.1"][..]), (deregister("n3", ""), &["-n3 "])];
    check_topic(&world, all(Topic::Nodes), &["+n1 10.0.0.1", "+n2 10.0.0.9"], &nodes).await;

    let checks = [
        (check("n2", "c1", "critical"), &[][..]),
        (check("n1", "c2", "passing"), &["+n1/c2 passing"]),
        (deregister("n1", "c2"), &["-n1/c2 "]),
    ];
    check_topic(&world, of(Topic::Checks, "n1"), &["+n1/c1 passing"], &checks).await;
    let failed = [(check("n1", "c1", "critical"), &["+n1/c1 critical"][..])];
    check_topic(&world, all(Topic::Checks), &["+n1/c1 passing", "+n2/c1 critical"], &failed).await;

    let sessions =
        [(session(SessionOp::Destroy, 2, ""), &[][..]), (session(SessionOp::Create, 3, "n1"), &["+3 on n1"])];
    check_topic(&world, of(Topic::Sessions, "n1"), &["+1 on n1"], &sessions).await;
    let ended = [(session(SessionOp::Destroy, 1, ""), &["-1 on n1"][..])];
    check_topic(&world, all(Topic::Sessions), &["+1 on n1", "+3 on n1"], &ended).await;
}
