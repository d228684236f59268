//! The feed over a store.
use std::{
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_proto::pbsubscribe::SubscribeRequest;
use proconsul_state::{Entry, Peer, Snapshot, Store, WatchSet};
use proconsul_stream::{Batch, End, Limits, Message};
use proconsul_structs::{
    Token,
    config_entry::{ConfigEntryOp, LinkedService, TerminatingGateway},
    kvs::KvOp,
    service::NodeService,
};
use proconsul_types::WireText;
use tokio::time::timeout;

use super::{entries, view};
use crate::{
    AllowAll, Authorizers, Rights,
    events::{Ended, EventBatch, Feed, Op, Payload, Refused, Subject, Subscription, Topic},
};

struct World {
    store: Arc<Store>,
    feed: Arc<Feed>,
    index: u64,
}

impl World {
    fn new() -> Self {
        let store = Arc::new(Store::new());
        Self { feed: Feed::new(&store), store, index: 10 }
    }

    fn apply(&mut self, entry: &Entry) -> u64 {
        self.index += 1;
        self.store.apply(self.index, entry);
        self.index
    }

    fn web(&mut self, node: &str, port: i64) -> u64 {
        let web = NodeService { id: "web".into(), service: "web".into(), port, ..NodeService::default() };
        self.apply(&entries::service(node, web))
    }
}

fn health(name: &str) -> Subject {
    Subject::named(Topic::ServiceHealth, b"", name.as_bytes()).expect("it has named subjects")
}

/// Takes the next message, which must be there.
fn next(subscription: &mut Subscription) -> Result<Message<EventBatch>, End> {
    match subscription.poll_next(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(message) => message,
        Poll::Pending => panic!("there is no message"),
    }
}

/// Takes the next message, which must be a batch.
fn next_batch(subscription: &mut Subscription) -> Arc<EventBatch> {
    match next(subscription) {
        Ok(Message::Batch(batch)) => batch,
        other => panic!("{other:?} is no batch"),
    }
}

/// Indexes of the events up to the end of the snapshot, and the index of the snapshot.
fn snapshot(subscription: &mut Subscription) -> (Vec<u64>, u64) {
    let mut events = Vec::new();
    loop {
        match next(subscription).expect("it is open") {
            Message::Batch(batch) => events.extend(batch.events().iter().map(|_| batch.index())),
            Message::EndOfSnapshot { index } => return (events, index),
            Message::NewSnapshotToFollow => panic!("the subscriber has nothing to discard"),
        }
    }
}

#[test]
fn a_subscriber_has_every_write_that_was_acknowledged_before() {
    let mut world = World::new();
    let (first, second) = (world.web("n1", 1), world.web("n2", 1));
    let mut early = world.feed.subscribe(&health("web"), 0).unwrap();
    assert_eq!(snapshot(&mut early), (vec![second, second], second));
    assert!(first < second);
    // Nobody publishes in between.
    let third = world.web("n1", 2);
    let mut late = world.feed.subscribe(&health("web"), 0).unwrap();
    let (mut reader, now) = (view::View::new(), view::at(&world.store.snapshot(), &health("web")));
    while reader != now {
        if let Message::Batch(batch) = next(&mut late).unwrap() {
            view::apply(&mut reader, &batch);
        }
    }
    let batch = next_batch(&mut early);
    assert_eq!(batch.index(), third);
    assert!(matches!(batch.events(), [Payload::Health(Op::Set, one)] if one.service.as_ref().unwrap().port == 2));
}

#[test]
fn changes_of_several_entries_merge_and_have_the_last_index_that_concerns_the_subject() {
    let mut world = World::new();
    let mut subscription = world.feed.subscribe(&health("web"), 0).unwrap();
    snapshot(&mut subscription);
    world.web("n1", 1);
    let last = world.web("n1", 2);
    world.apply(&entries::key(KvOp::Set, "elsewhere", "1"));
    world.feed.catch_up();
    let batch = next_batch(&mut subscription);
    assert_eq!((batch.index(), batch.events().len()), (last, 1));
}

/// The subject does not depend on the gateway before the first entry, and so does not notice the second.
#[test]
fn a_gateway_that_changes_right_after_it_was_linked_has_the_index_of_its_change() {
    let mut world = World::new();
    world.web("n1", 1);
    let connect = Subject::named(Topic::ServiceHealthConnect, b"", b"db").expect("it has named subjects");
    let mut subscription = world.feed.subscribe(&connect, 0).unwrap();
    snapshot(&mut subscription);
    let services = Some(vec![LinkedService { name: "db".into(), ..LinkedService::default() }]);
    let gateway = TerminatingGateway { name: "web".into(), services, ..TerminatingGateway::default() };
    world.apply(&entries::configure(ConfigEntryOp::Upsert, gateway.into()));
    let index = world.web("n1", 2);
    world.feed.catch_up();
    let batch = next_batch(&mut subscription);
    assert_eq!(batch.index(), index);
    assert!(matches!(batch.events(), [Payload::Health(Op::Set, one)] if one.service.as_ref().unwrap().port == 2));
}

#[tokio::test]
async fn the_driver_publishes_without_being_asked() {
    let mut world = World::new();
    let driver = tokio::spawn(Arc::clone(&world.feed).run());
    let mut subscription = world.feed.subscribe(&health("web"), 0).unwrap();
    snapshot(&mut subscription);
    for port in 1..5 {
        let index = world.web("n1", port);
        let message = timeout(Duration::from_secs(30), subscription.next()).await.expect("it is published").unwrap();
        assert!(matches!(message, Message::Batch(batch) if batch.index() == index));
    }
    driver.abort();
}

#[test]
fn a_restore_ends_every_subscription_and_the_next_has_the_new_state() {
    let mut world = World::new();
    world.web("n1", 1);
    let mut subscription = world.feed.subscribe(&health("web"), 0).unwrap();
    snapshot(&mut subscription);
    world.web("n1", 2);
    world.store.replace(Snapshot { index: 50, ..Snapshot::default() });
    world.index = 50;
    world.feed.catch_up();
    assert_eq!(next(&mut subscription).unwrap_err(), End::Reset);
    let mut later = world.feed.subscribe(&health("web"), 0).unwrap();
    assert_eq!(snapshot(&mut later), (vec![], 1));
    let index = world.web("n1", 3);
    world.feed.catch_up();
    assert_eq!(next_batch(&mut later).index(), index);
}

#[test]
fn a_closed_feed_ends_subscriptions_before_and_after() {
    let world = World::new();
    let mut before = world.feed.subscribe(&health("web"), 0).unwrap();
    world.feed.close();
    let mut after = world.feed.subscribe(&health("web"), 0).unwrap();
    for subscription in [&mut before, &mut after] {
        assert_eq!(next(subscription).unwrap_err(), End::Stopped);
    }
}

fn asked(token: &str) -> SubscribeRequest {
    SubscribeRequest { topic: 1, key: "web".into(), token: token.into(), ..SubscribeRequest::default() }
}

#[test]
fn a_change_of_rights_ends_the_subscriptions_of_the_tokens_concerned() {
    let mut world = World::new();
    for entry in
        [entries::policy(1, "a"), entries::policy(2, "a"), entries::token("one", 1, 1), entries::token("two", 2, 2)]
    {
        world.apply(&entry);
    }
    let open = |token: &str| world.feed.serve(&asked(token), &AllowAll).expect("the request is valid");
    let (mut one, mut two, mut nobody) = (open("one"), open("two"), open(""));
    for subscription in [&mut one, &mut two, &mut nobody] {
        snapshot(subscription);
    }
    world.apply(&entries::policy(1, "b"));
    world.web("n1", 1);
    world.feed.catch_up();
    assert_eq!(next(&mut one).unwrap_err(), End::RightsChanged);
    assert!(next(&mut two).is_ok() && next(&mut nobody).is_ok());
    world.apply(&entries::token("two", 2, 1));
    world.apply(&entries::token("anonymous", 3, 1));
    world.feed.catch_up();
    assert_eq!(next(&mut two).unwrap_err(), End::RightsChanged);
    assert_eq!(next(&mut nobody).unwrap_err(), End::RightsChanged, "callers without a token have that one");
}

/// Knows no token.
struct Unknown;

impl Authorizers for Unknown {
    fn of(&self, token: Option<&Token>) -> Result<Rights, Fault> {
        token.map_or_else(|| Ok(Rights::default()), |_| Err(WireText::ACL_NOT_FOUND.into()))
    }
}

#[test]
fn a_token_is_looked_at_before_the_subject() {
    let world = World::new();
    let refused = world.feed.serve(&SubscribeRequest { token: "x".into(), ..SubscribeRequest::default() }, &Unknown);
    assert_eq!(refused.unwrap_err(), Refused::Token(WireText::ACL_NOT_FOUND.into()));
    let refused = world.feed.serve(&SubscribeRequest::default(), &Unknown);
    assert_eq!(refused.unwrap_err(), Refused::Subject(WireText::NO_SUBJECT));
}

#[test]
fn ten_thousand_subscribers_that_return_after_a_restart_cost_one_snapshot_for_each_subject() {
    const SUBJECTS: u64 = 10;
    let mut world = World::new();
    let register = |world: &mut World, number: u64, port| {
        let name = GoStr::from(format!("s{number}"));
        let service = NodeService { id: name.clone(), service: name, port, ..NodeService::default() };
        world.apply(&entries::service("n1", service))
    };
    let mut last: Vec<u64> = (0..SUBJECTS).map(|number| register(&mut world, number, 0)).collect();
    let mut returned = Vec::new();
    for number in 0..10_000 {
        let subject = health(&format!("s{}", number % SUBJECTS));
        // The index is of the server's former life.
        returned.push(world.feed.subscribe(&subject, 1_000_000 + number).unwrap());
        if number % 100 == 99 {
            let changed = number / 100 % SUBJECTS;
            last[changed as usize] = register(&mut world, changed, number as i64);
        }
    }
    world.feed.catch_up();
    assert_eq!(world.feed.counts().snapshots_built, SUBJECTS);
    for (subscription, number) in returned.iter_mut().zip(0..) {
        assert!(matches!(next(subscription), Ok(Message::NewSnapshotToFollow)));
        let (_, mut index) = snapshot(subscription);
        while index < last[(number % SUBJECTS) as usize] {
            index = next_batch(subscription).index();
        }
    }
}

#[test]
fn subscriptions_have_a_bound_and_give_their_place_back() {
    let store = Arc::new(Store::new());
    let feed = Feed::bounded(&store, Limits::default(), 2);
    let first = feed.subscribe(&health("a"), 0).unwrap();
    let _second = feed.subscribe(&health("a"), 0).unwrap();
    assert_eq!(feed.subscribe(&health("a"), 0).unwrap_err(), Refused::TooMany);
    drop(first);
    assert!(feed.subscribe(&health("b"), 0).is_ok());
}

#[test]
fn a_record_without_a_message_ends_the_subscription() {
    let mut world = World::new();
    let mut subscription = world.feed.subscribe(&health("web"), 0).unwrap();
    let mut encoded = || subscription.poll_encoded(&mut Context::from_waker(Waker::noop()));
    assert!(matches!(encoded(), Poll::Ready(Ok(mark)) if !mark.is_empty()));
    let odd = NodeService { service: "web".into(), address: GoStr::from(&b"\xff"[..]), ..NodeService::default() };
    world.apply(&entries::service("n1", odd));
    world.feed.catch_up();
    assert!(matches!(encoded(), Poll::Ready(Err(Ended::Unencodable(_)))));
    assert_eq!(encoded(), Poll::Ready(Err(Ended::Ended(End::Reset))));
}

/// A built instance refers to its node, so the references to the node count the built forms.
#[tokio::test]
async fn a_batch_keeps_no_built_instance_for_a_subscriber_that_takes_bytes() {
    let mut world = World::new();
    world.web("n1", 1);
    let (_, node) = world.store.snapshot().node(Peer::LOCAL, b"n1", &mut WatchSet::off());
    let node = node.expect("it is registered").0;
    let references = Arc::strong_count(&node);
    let batch = next_batch(&mut world.feed.subscribe(&health("web"), 0).unwrap());
    assert!(!batch.message().unwrap().is_empty());
    assert_eq!(Arc::strong_count(&node), references);
    assert_eq!(batch.events().len(), 1);
    assert_eq!(Arc::strong_count(&node), references + 1);
}
