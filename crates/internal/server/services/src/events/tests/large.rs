//! Batches over [`EVENTS_BYTES_MAX`].
use std::{
    collections::BTreeMap,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use proconsul_proto::pbevents::{self, event};
use proconsul_state::Store;
use proconsul_stream::End;
use proconsul_structs::{
    catalog::RegisterRequest,
    kvs::{DirEntry, KvOp, KvsRequest},
    service::NodeService,
};
use prost::Message;

use super::entries;
use crate::events::{EVENTS_BYTES_MAX, Ended, Feed, Subject, Subscription, Topic};

/// Takes the messages that are there.
fn messages(subscription: &mut Subscription) -> Vec<Result<Bytes, Ended>> {
    let mut messages = Vec::new();
    while let Poll::Ready(message) = subscription.poll_encoded(&mut Context::from_waker(Waker::noop())) {
        let is_end = message.is_err();
        messages.push(message);
        if is_end {
            break;
        }
    }
    messages
}

#[test]
fn a_snapshot_of_many_events_comes_in_messages_that_clients_accept() {
    const KEYS: usize = 3_000;
    let (store, value) = (Arc::new(Store::new()), Bytes::from(vec![7; 3_000]));
    let set = |key: String, value: Bytes| {
        let dir_ent = DirEntry { key: key.into(), value: Some(value), ..DirEntry::default() };
        proconsul_state::Entry::Kvs(Box::new(KvsRequest { op: KvOp::Set, dir_ent, ..KvsRequest::default() }))
    };
    // One event is larger than a message with several may be.
    let large = Bytes::from(vec![7; EVENTS_BYTES_MAX + 1]);
    for number in 0..KEYS {
        let value = if number == KEYS / 2 { &large } else { &value };
        store.apply(number as u64 + 2, &set(format!("{number:04}"), value.clone()));
    }
    let feed = Feed::new(&store);
    let all = Subject::all(Topic::Keys).expect("it has all");
    let mut subscription = feed.subscribe(&all, 0).expect("there is room");
    let (mut keys, mut sizes) = (Vec::new(), Vec::new());
    for message in messages(&mut subscription) {
        let message = message.expect("it is open");
        sizes.push(message.len());
        match pbevents::Event::decode(message).expect("it was just encoded").payload {
            Some(event::Payload::EventBatch(batch)) => {
                keys.extend(batch.events.into_iter().map(|event| match event.payload {
                    Some(event::Payload::Key(key)) => key.entry.expect("it is sent").key,
                    other => panic!("{other:?}"),
                }))
            }
            Some(event::Payload::EndOfSnapshot(true)) => break,
            other => panic!("{other:?}"),
        }
    }
    assert!(keys.len() == KEYS && keys.is_sorted(), "{} keys", keys.len());
    let (accepted, too_large): (Vec<usize>, Vec<_>) = sizes.iter().partition(|size| **size <= EVENTS_BYTES_MAX);
    assert_eq!((accepted.len(), too_large.len()), (5, 1), "{sizes:?}");
    assert!(accepted.iter().filter(|size| **size > EVENTS_BYTES_MAX - 4_000).count() >= 2, "they are full: {sizes:?}");

    let mut withdrawn = feed.subscribe(&all, 0).expect("there is room");
    assert!(matches!(withdrawn.poll_encoded(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(_))));
    withdrawn.cancel_handle().end(End::RightsChanged);
    assert_eq!(messages(&mut withdrawn), [Err(Ended::Ended(End::RightsChanged))], "the rest is not sent");
}

/// Node with many instances of a service, whose address is in each event.
fn node(address: &str) -> RegisterRequest {
    let node_meta =
        Some((0..8).map(|key| (format!("{key}").into(), "x".repeat(250).into())).collect::<BTreeMap<_, _>>());
    RegisterRequest { address: address.into(), node_meta, ..entries::of_node("n1") }
}

#[test]
fn a_change_that_one_message_cannot_hold_leads_to_a_snapshot() {
    const INSTANCES: usize = 2_500;
    let store = Arc::new(Store::new());
    for number in 0..INSTANCES {
        let service = NodeService { id: format!("w{number}").into(), service: "web".into(), ..NodeService::default() };
        let request = RegisterRequest { service: Some(service), ..node("10.0.0.1") };
        store.apply(number as u64 + 2, &entries::register(request));
    }
    let feed = Feed::new(&store);
    let web = Subject::named(Topic::ServiceHealth, b"", b"web").expect("it has named subjects");
    let mut subscriptions: Vec<_> = (0..10).map(|_| feed.subscribe(&web, 0).expect("there is room")).collect();
    assert!(subscriptions.iter_mut().all(|one| messages(one).len() == INSTANCES + 1));

    let before = store.snapshot().index;
    store.apply(before + 1, &entries::register(node("10.0.0.2")));
    feed.catch_up();
    for subscription in &mut subscriptions {
        assert_eq!(messages(subscription), [Err(Ended::Ended(End::Reset))], "no part of the index is seen");
    }
    let mut again: Vec<_> = (0..10).map(|_| feed.subscribe(&web, before).expect("there is room")).collect();
    for subscription in &mut again {
        assert_eq!(messages(subscription).len(), 1 + INSTANCES + 1, "it is told to forget what it has");
    }
    assert_eq!(feed.counts().snapshots_built, 2);

    store.apply(
        before + 2,
        &entries::service(
            "n1",
            NodeService { id: "w0".into(), service: "web".into(), port: 1, ..NodeService::default() },
        ),
    );
    feed.catch_up();
    assert!(again.iter_mut().all(|one| matches!(messages(one)[..], [Ok(_)])), "later changes follow");
}
