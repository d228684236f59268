//! Views of a store in the same process equal what it answers, at each index.
use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::unfold};
use proconsul_client::views::{Message, ServiceHealth, Source, Subscribed, View, ViewOptions, decode};
use proconsul_convert::Mirror;
use proconsul_proto::{
    pbservice,
    pbsubscribe::{Event, SubscribeRequest},
};
use proconsul_services::events::{Feed, Subject};
use proconsul_state::{Entry, Peer, Store, WatchSet};
use proconsul_structs::{
    catalog::{DeregisterRequest, RegisterRequest},
    check::HealthCheck,
    health::CheckServiceNode,
    service::{NodeService, ServiceConnect},
};
use prost::Message as _;
use tokio::time::timeout;
use tonic::Status;

/// Subscribes to a feed, with all rights.
struct Local(Arc<Feed>);

impl Source for Local {
    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, Status>> {
        let subject = Subject::of(&request).expect("it exists");
        let subscription = self.0.subscribe(&subject, request.index).expect("there is room");
        let messages = unfold(subscription, |mut subscription| async {
            let next = match subscription.next_encoded().await {
                Ok(bytes) => Ok(decode(Event::decode(bytes).expect("it was just encoded"))),
                Err(ended) => Err(Status::aborted(ended.to_string())),
            };
            Some((next, subscription))
        });
        async { Ok(messages.boxed()) }.boxed()
    }
}

/// Instances that come, change and go, on nodes and with ids that differ in letter case only at times.
fn entry(turn: usize) -> Entry {
    let node = ["a", "B", "b", "a-1"][turn % 4];
    let id = ["web", "Web-2", "web-2"][turn / 4 % 3];
    match turn % 7 {
        5 => Entry::Deregister(Box::new(DeregisterRequest {
            node: node.into(),
            service_id: if turn.is_multiple_of(2) { id.into() } else { "".into() },
            ..DeregisterRequest::default()
        })),
        _ => {
            let status = ["passing", "warning", "critical"][turn % 3];
            let check = HealthCheck {
                node: node.into(),
                check_id: "c".into(),
                status: status.into(),
                service_id: if turn.is_multiple_of(5) { id.into() } else { "".into() },
                ..HealthCheck::default()
            };
            Entry::Register(Box::new(RegisterRequest {
                node: node.into(),
                address: format!("10.0.0.{}", turn % 2).into(),
                service: Some(NodeService {
                    id: id.into(),
                    service: "web".into(),
                    port: turn as i64 % 5,
                    connect: ServiceConnect { native: turn.is_multiple_of(3), ..ServiceConnect::default() },
                    ..NodeService::default()
                }),
                checks: Some(vec![check]),
                ..RegisterRequest::default()
            }))
        }
    }
}

/// An answer as it comes out of messages, which do not tell nil from empty.
fn through_messages(answer: &[CheckServiceNode]) -> Vec<CheckServiceNode> {
    let through = |one: &CheckServiceNode| {
        let message: pbservice::CheckServiceNode = one.to_proto().expect("it is plain text");
        Mirror::from_proto(message).expect("it was converted above")
    };
    answer.iter().map(through).collect()
}

#[tokio::test]
async fn a_view_equals_the_answer_at_each_index() {
    let store = Arc::new(Store::new());
    let feed = Feed::new(&store);
    for connect in [false, true] {
        let topic = ServiceHealth { connect, ..ServiceHealth::new("web") };
        let view = View::start(topic, Arc::new(Local(Arc::clone(&feed))), ViewOptions::default()).expect("no filter");
        view.newer_than(0).await.expect("the first state");
        let (mut last, mut changes) = (Vec::new(), 0);
        for turn in 0..200 {
            let index = store.snapshot().index + 2;
            store.apply(index, &entry(turn));
            feed.catch_up();
            let (at, watches) = (store.snapshot(), &mut WatchSet::new());
            let (_, answer) = match connect {
                false => at.check_service_nodes(Peer::LOCAL, b"web", watches),
                true => at.check_connect_service_nodes(Peer::LOCAL, b"web", watches),
            };
            let answer = through_messages(&answer);
            if answer == last {
                continue;
            }
            let reading = timeout(Duration::from_secs(20), view.newer_than(index - 1)).await.expect("it is told");
            let reading = reading.expect("no failure");
            assert_eq!((reading.index, &*reading.value), (index, &answer), "turn {turn}");
            (last, changes) = (answer, changes + 1);
        }
        assert!(changes > 50, "{changes} changes");
    }
}

/// Node with instances of a service. Its address is in the events of all of them.
fn node(address: &str, instance: Option<usize>) -> Entry {
    let service =
        |number| NodeService { id: format!("w{number}").into(), service: "web".into(), ..NodeService::default() };
    Entry::Register(Box::new(RegisterRequest {
        node: "a".into(),
        address: address.into(),
        node_meta: Some((0..8).map(|key| (format!("{key}").into(), "x".repeat(250).into())).collect()),
        service: instance.map(service),
        ..RegisterRequest::default()
    }))
}

#[tokio::test]
async fn readers_see_no_part_of_a_change_that_is_larger_than_a_message() {
    const INSTANCES: usize = 2_500;
    let store = Arc::new(Store::new());
    store.apply_all((2..).zip(&(0..INSTANCES).map(|number| node("old", Some(number))).collect::<Vec<_>>()));
    let feed = Feed::new(&store);
    let source = Arc::new(Local(Arc::clone(&feed)));
    let view = View::start(ServiceHealth::new("web"), source, ViewOptions::default()).expect("no filter");
    let first = view.newer_than(0).await.expect("the first state");
    let index = store.snapshot().index + 1;
    store.apply(index, &node("new", None));
    feed.catch_up();
    let second = timeout(Duration::from_secs(60), view.other_than(first.index)).await.expect("it is told");
    let second = second.expect("nobody is told of a subscription that starts over");
    assert_eq!(second.index, index);
    for (reading, address) in [(first, "old"), (second, "new")] {
        assert_eq!(reading.value.len(), INSTANCES);
        assert!(reading.value.iter().flat_map(|one| &one.node).all(|node| node.address == address), "{address}");
    }
}

#[test]
fn a_feed_announces_an_empty_state() {
    let feed = Feed::new(&Arc::new(Store::new()));
    let request = SubscribeRequest { topic: 1, key: "web".into(), ..SubscribeRequest::default() };
    let opened = Local(feed).subscribe(request).now_or_never().expect("it does not wait");
    let first = opened.expect("it is open").next().now_or_never().expect("it does not wait");
    assert!(matches!(first, Some(Ok(Message::EndOfSnapshot { index: 1 }))));
}
