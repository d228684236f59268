use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_proto::pbsubscribe::{Event, event::Payload};
use proconsul_services::Rights;
use proconsul_state::{Store, WatchSet};
use proconsul_stream::Limits;
use proconsul_structs::acl::{AclToken, AclTokenBatchDeleteRequest, AclTokenBatchSetRequest};

use super::*;

fn all(topic: i32) -> SubscribeRequest {
    let subject = Some(Subject::WildcardSubject(true));
    SubscribeRequest { topic, subject, ..SubscribeRequest::default() }
}

#[tokio::test]
async fn a_subject_that_is_none_is_refused_with_consuls_code_and_words() {
    let world = World::new();
    let client = world.connect().await;
    for (request, code, text) in [
        (SubscribeRequest::default(), Code::InvalidArgument, "either WildcardSubject or NamedSubject.Key is required"),
        (named(1, ""), Code::InvalidArgument, "either WildcardSubject or NamedSubject.Key is required"),
        (named(999, "x"), Code::InvalidArgument, "cannot construct subject for topic 999"),
        (all(999), Code::Unknown, "unknown topic 999"),
        (all(-1), Code::Unknown, "unknown topic -1"),
        (all(1), Code::Unknown, "topic ServiceHealth does not support wildcard subscriptions"),
        (SubscribeRequest { datacenter: "dc9".into(), ..all(7) }, Code::Unknown, "No path to datacenter"),
    ] {
        let refused = client.subscribe::<Event>(request.clone()).await.expect_err("it is refused");
        assert_eq!((refused.code(), refused.message()), (code, text), "{request:?}");
    }
    assert_eq!(world.context.feed.counts().subjects, 0);
}

#[tokio::test]
async fn an_index_from_the_future_leads_to_a_snapshot() {
    let world = World::new();
    let index = world.apply(&web("n1", "w", 1));
    let client = world.connect().await;
    for future in [index + 1, u64::MAX] {
        let request = SubscribeRequest { index: future, ..named(1, "web") };
        let mut events = client.subscribe::<Event>(request).await.expect("it is open");
        let mut read = async || next(&mut events).await.expect("it is open");
        assert_eq!(read().await.payload, Some(Payload::NewSnapshotToFollow(true)), "after {future}");
        assert!(matches!(read().await.payload, Some(Payload::ServiceHealth(_))));
        assert_eq!(read().await, Event { index, payload: Some(Payload::EndOfSnapshot(true)) });
    }
}

#[tokio::test]
async fn a_client_that_never_reads_is_given_up_and_delays_nobody() {
    const EVENTS: u64 = 10_000;
    // A client of hyper closes its connection when many small frames are unread, unless this window is wide.
    let mut world = World::new();
    world.window = 16 * WINDOW_BYTES;
    let (stalled, reads) = (world.connect().await, world.connect().await);
    let mut stalled = stalled.subscribe::<Event>(named(1, "web")).await.expect("it is open");
    let mut reads = reads.subscribe::<Event>(named(1, "web")).await.expect("it is open");
    assert!(next(&mut reads).await.is_ok(), "the end of the snapshot");
    for port in 0..EVENTS {
        let index = world.apply(&web("n1", "w", port as i64));
        world.context.feed.catch_up();
        assert_eq!(next(&mut reads).await.expect("it is open").index, index);
    }
    let bytes = world.context.feed.counts().bytes;
    assert!(bytes <= 2 * Limits::default().bytes as u64, "{bytes} bytes");

    let mut read = 0;
    let end = loop {
        match next(&mut stalled).await {
            Ok(_) => read += 1,
            Err(end) => break end,
        }
    };
    assert_eq!(end.code(), Code::Aborted, "{end}");
    assert!(read < EVENTS / 2, "{read} events were sent to a client that does not read");
}

#[tokio::test]
async fn subscribers_that_come_and_go_leave_nothing() {
    let world = World::new();
    world.apply(&web("n1", "w", 0));
    for round in 0..20 {
        let client = world.connect().await;
        let (mut kept, mut index) = (Vec::new(), 0);
        for number in 0..50 {
            let name = if number % 2 == 0 { "web".to_owned() } else { format!("other-{number}") };
            let mut events = client.subscribe::<Event>(named(1, &name)).await.expect("it is open");
            if number % 3 == 0 {
                next(&mut events).await.expect("it is open");
            }
            if number % 10 == 0 {
                index = world.apply(&web("n1", "w", round * 100 + number));
                kept.push(events);
            }
        }
        for events in &mut kept {
            while next(events).await.expect("it is open").index < index {}
        }
        // The connection ends with its last subscriptions.
    }
    let gone = async {
        while world.context.feed.counts().subscribers > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(60), gone).await.expect("no subscription is left");
    assert_eq!(world.context.feed.counts().bytes, 0);
}

/// Gives all permissions to the tokens in a store, and none to others.
struct Known(Arc<Store>);

impl Authorizers for Known {
    fn of(&self, token: Option<&Token>) -> Result<Rights, Fault> {
        let secret = token.map_or(GoStr::EMPTY, |token| token.reveal().clone());
        let (_, found) = self.0.snapshot().token_by_secret(&secret, &mut WatchSet::off());
        found.map(|_| Rights::default()).ok_or_else(|| WireText::ACL_NOT_FOUND.into())
    }
}

#[tokio::test]
async fn a_subscription_ends_when_its_token_changes_and_when_it_goes() {
    const ACCESSOR: &str = "00000000-0000-0000-0000-0000000000a1";
    let world = World::with(|context| Arc::new(Known(Arc::clone(&context.store))));
    let set = |description: &str| {
        let token = AclToken {
            accessor_id: ACCESSOR.into(),
            secret_id: Token::new("secret"),
            description: description.into(),
            ..AclToken::default()
        };
        let tokens = Some(vec![token.into()]);
        Entry::AclTokenSet(Box::new(AclTokenBatchSetRequest { tokens, ..AclTokenBatchSetRequest::default() }))
    };
    let gone = AclTokenBatchDeleteRequest { token_ids: Some(vec![ACCESSOR.into()]) };
    world.apply(&set("before"));
    let client = world.connect().await;
    let request = || SubscribeRequest { token: "secret".into(), ..named(1, "web") };
    for (change, code, text) in [
        (set("after"), Code::Aborted, "subscription closed by server, ACL change occurred"),
        (Entry::AclTokenDelete(Box::new(gone)), Code::Unknown, "ACL not found"),
    ] {
        let mut events = client.subscribe::<Event>(request()).await.expect("it is open");
        assert!(next(&mut events).await.is_ok(), "the end of the snapshot");
        world.apply(&change);
        let end = next(&mut events).await.expect_err("the rights are others");
        assert_eq!((end.code(), end.message()), (code, text));
    }
    let refused = client.subscribe::<Event>(request()).await.expect_err("there is no such token");
    assert_eq!((refused.code(), refused.message()), (Code::Unknown, "ACL not found"));
}
