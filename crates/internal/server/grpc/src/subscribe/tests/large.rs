use std::collections::{BTreeMap, BTreeSet};

use proconsul_proto::pbsubscribe::{Event, event::Payload};

use super::*;

const INSTANCES: usize = 2_500;

/// Reads a snapshot, and returns its index and the ids and addresses of its instances.
async fn snapshot(events: &mut Streaming<Event>) -> (u64, BTreeSet<(String, String)>) {
    let mut found = BTreeSet::new();
    loop {
        let event = next(events).await.expect("no message is too large");
        match event.payload.expect("it is sent") {
            Payload::ServiceHealth(update) => {
                let one = update.check_service_node.expect("it is sent");
                found.insert((one.service.expect("it is sent").id, one.node.expect("it is sent").address));
            }
            Payload::EndOfSnapshot(true) => return (event.index, found),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_change_that_a_client_would_refuse_for_its_size_comes_as_a_snapshot() {
    let world = World::new();
    let all_on = |address: &str| -> BTreeSet<_> {
        (0..INSTANCES).map(|number| (format!("w{number}"), address.to_owned())).collect()
    };
    let node_meta: BTreeMap<_, _> = (0..8).map(|key| (format!("{key}").into(), "x".repeat(250).into())).collect();
    world.apply(&register(RegisterRequest { node_meta: Some(node_meta.clone()), ..of_node("n1") }));
    for number in 0..INSTANCES {
        world.apply(&web("n1", &format!("w{number}"), 80));
    }
    let client = world.connect().await;
    let mut events = client.subscribe::<Event>(named(1, "web")).await.expect("it is open");
    let (first, found) = snapshot(&mut events).await;
    assert_eq!(found, all_on("10.0.0.1"));

    // The node's address is in all events.
    let moved = RegisterRequest { address: "10.0.0.2".into(), node_meta: Some(node_meta), ..of_node("n1") };
    let index = world.apply(&register(moved));
    let end = next(&mut events).await.expect_err("there is no part of the index");
    assert_eq!(end.code(), Code::Aborted, "{end}: a Consul agent forgets its state and subscribes again");

    let request = SubscribeRequest { index: first, ..named(1, "web") };
    let mut events = client.subscribe::<Event>(request).await.expect("it is open");
    let told = next(&mut events).await.expect("it is open");
    assert_eq!(
        told.payload,
        Some(Payload::NewSnapshotToFollow(true)),
        "a client that kept its state is told to forget it"
    );
    assert_eq!(snapshot(&mut events).await, (index, all_on("10.0.0.2")));
}
