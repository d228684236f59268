//! Tests of views against a fake source, whose subscriptions each test drives.
mod health; // order and conditions of `ServiceHealth`
mod store; // views by topic

use std::{sync::Arc, time::Duration};

use futures_util::{
    StreamExt,
    future::BoxFuture,
    stream::{pending, unfold},
};
use proconsul_proto::pbsubscribe::SubscribeRequest;
use tokio::{sync::mpsc, time::Instant};
use tonic::{Code, Status};

use super::*;

/// A subscription that a view has opened.
struct Opened {
    request: SubscribeRequest,
    send: mpsc::Sender<Result<Message<Updates>, Status>>,
}

struct Fake(mpsc::Sender<Opened>);

fn source() -> (Fake, mpsc::Receiver<Opened>) {
    let (told, opened) = mpsc::channel(16);
    (Fake(told), opened)
}

impl Source for Fake {
    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, Status>> {
        let (send, messages) = mpsc::channel(64);
        let told = self.0.clone();
        Box::pin(async move {
            if told.send(Opened { request, send }).await.is_err() {
                return Ok(pending().boxed()); // the test is over
            }
            Ok(unfold(messages, |mut messages| async { Some((messages.recv().await?, messages)) }).boxed())
        })
    }
}

impl Opened {
    async fn say(&self, message: Message<Updates>) {
        self.send.send(Ok(message)).await.expect("the view listens");
    }

    async fn service(&self, index: u64, name: &str, exists: bool) {
        let update = Update::Service { name: name.into(), peer: "".into(), exists };
        self.say(Message::Batch(Arc::new(Updates { index, bytes: 1, updates: vec![(index, update)] }))).await;
    }

    async fn end_of_snapshot(&self, index: u64) {
        self.say(Message::EndOfSnapshot { index }).await;
    }

    async fn fail(self, code: Code) {
        self.send.send(Err(Status::new(code, "played"))).await.expect("the view listens");
    }
}

fn start(source: Fake) -> View<ServiceNames> {
    View::start(ServiceNames::default(), Arc::new(source), ViewOptions::default()).expect("there is no filter")
}

fn names(reading: &Reading<Vec<crate::structs::catalog::ServiceName>>) -> (u64, Vec<String>) {
    (reading.index, reading.value.iter().map(|service| service.name.to_string()).collect())
}

/// A view that has read `web` at index 5, and its subscription.
async fn with_web() -> (View<ServiceNames>, Opened, mpsc::Receiver<Opened>) {
    let (fake, mut opened) = source();
    let view = start(fake);
    let first = opened.recv().await.expect("it subscribes");
    assert_eq!(first.request.index, 0);
    first.service(5, "web", true).await;
    first.end_of_snapshot(5).await;
    let reading = view.newer_than(0).await.expect("no failure");
    assert_eq!(names(&reading), (5, vec!["web".to_owned()]));
    (view, first, opened)
}

#[tokio::test(start_paused = true)]
async fn readers_wait_by_index_on_one_subscription() {
    let (view, first, mut opened) = with_web().await;
    let readers: Vec<_> = (0..10)
        .map(|_| {
            let view = view.clone();
            tokio::spawn(async move { view.newer_than(6).await })
        })
        .collect();
    first.service(6, "api", true).await;
    assert_eq!(names(&view.newer_than(5).await.expect("no failure")).1, ["api", "web"]);
    first.service(9, "web", false).await;
    for reader in readers {
        let reading = reader.await.expect("no panic").expect("no failure");
        assert_eq!(names(&reading), (9, vec!["api".to_owned()]));
    }
    assert!(opened.try_recv().is_err(), "there is one subscription");
}

#[tokio::test(start_paused = true)]
async fn after_a_lost_connection_it_goes_on_where_it_was() {
    let (view, first, mut opened) = with_web().await;
    let began = Instant::now();
    first.fail(Code::Unavailable).await;
    let second = opened.recv().await.expect("it subscribes again");
    assert_eq!(
        (second.request.index, began.elapsed()),
        (5, Duration::ZERO),
        "there is no pause after the first failure"
    );
    assert_eq!(names(&view.now().expect("it stays readable")).0, 5);
    second.service(7, "api", true).await;
    assert_eq!(names(&view.newer_than(5).await.expect("nobody is told of one failure")).1, ["api", "web"]);
    drop(second);
    let third = opened.recv().await.expect("it subscribes again");
    assert_eq!(third.request.index, 7);
    third.say(Message::NewSnapshotToFollow).await;
    third.end_of_snapshot(3).await;
    assert_eq!(names(&view.other_than(7).await.expect("no failure")), (3, vec![]), "the servers were restored");
}

#[tokio::test(start_paused = true)]
async fn a_reset_or_a_broken_rule_leads_to_a_start_from_zero() {
    let (view, mut last, mut opened) = with_web().await;
    for breaks in [false, true] {
        if breaks {
            last.service(5, "web", true).await;
        } else {
            last.fail(Code::Aborted).await;
        }
        last = opened.recv().await.expect("it subscribes again");
        assert_eq!(last.request.index, 0);
        assert!(view.now().is_none(), "readers wait");
        last.end_of_snapshot(5).await;
        assert_eq!(names(&view.newer_than(0).await.expect("nobody is told")), (5, vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_its_server_did_not_finish_is_read_anew() {
    let (fake, mut opened) = source();
    let view = start(fake);
    let first = opened.recv().await.expect("it subscribes");
    first.service(5, "of-the-old-server", true).await;
    first.fail(Code::Unavailable).await;
    let second = opened.recv().await.expect("it subscribes again");
    assert_eq!(second.request.index, 0);
    second.service(3, "web", true).await;
    tokio::time::sleep(VIEW_RESET).await;
    assert!(view.now().is_none(), "readers wait for the end of a snapshot");
    second.end_of_snapshot(3).await;
    assert_eq!(names(&view.newer_than(0).await.expect("no failure")), (3, vec!["web".to_owned()]));
}

#[tokio::test(start_paused = true)]
async fn a_server_that_keeps_breaking_the_rules_is_named_to_readers() {
    let batch = |index, bytes| {
        let update = Update::Service { name: "api".into(), peer: "".into(), exists: true };
        Message::Batch(Arc::new(Updates { index, bytes, updates: vec![(index, update)] }))
    };
    let end = |index| Message::EndOfSnapshot { index };
    for (messages, why) in [
        (vec![end(5), batch(5, 1)], "the events of index 5 came twice"),
        (vec![end(5), batch(9, 1), batch(7, 1)], "the events of index 7 came after those of 9"),
        (vec![end(5), end(6)], "a snapshot ended at index 6 that had not begun"),
        (vec![batch(5, 1), Message::NewSnapshotToFollow], "a snapshot was announced before the end of the last one"),
        (vec![batch(5, 300 << 20), batch(5, 300 << 20)], "a snapshot did not end within"),
    ] {
        let (fake, mut opened) = source();
        let view = start(fake);
        let reader = view.clone();
        let told = tokio::spawn(async move { reader.newer_than(100).await });
        for _ in 0..2 {
            let subscription = opened.recv().await.expect("it subscribes");
            assert_eq!(subscription.request.index, 0, "it starts over after a broken rule: {why}");
            for message in &messages {
                subscription.say(message.clone()).await;
            }
            subscription.send.closed().await;
            assert!(view.now().is_none(), "nothing is left of it: {why}");
        }
        let told = told.await.expect("no panic");
        let Err(ViewError::Violation(violation)) = told else { panic!("{told:?} where {why:?} was due") };
        assert!(violation.to_string().contains(why), "{violation}");
    }
}

#[tokio::test(start_paused = true)]
async fn pauses_grow_and_readers_are_told_from_the_second_failure_on() {
    let (view, mut last, mut opened) = with_web().await;
    let waits = tokio::spawn({
        let view = view.clone();
        async move { view.newer_than(5).await }
    });
    let mut pauses = Vec::new();
    for _ in 0..12 {
        let began = Instant::now();
        last.fail(Code::Unavailable).await;
        last = opened.recv().await.expect("it subscribes again");
        pauses.push(began.elapsed());
    }
    assert_eq!(pauses[0], Duration::ZERO);
    assert!(pauses[1..9].windows(2).all(|pair| pair[1] >= pair[0]), "{pauses:?}");
    assert!(pauses[1] >= VIEW_BACKOFF.first / 2 && pauses[11] >= VIEW_BACKOFF.most / 2, "{pauses:?}");
    assert!(pauses.iter().all(|pause| *pause <= VIEW_BACKOFF.most), "{pauses:?}");
    let told = waits.await.expect("no panic").expect_err("it is told");
    assert!(told.to_string().contains("Unavailable"), "{told}");
    tokio::time::sleep(VIEW_RESET).await;
    let began = Instant::now();
    last.fail(Code::Unavailable).await;
    opened.recv().await.expect("it subscribes again");
    assert_eq!(began.elapsed(), Duration::ZERO, "it is the first failure again");
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_told_at_once_and_leaves_nothing_to_read() {
    for code in [Code::PermissionDenied, Code::Unknown, Code::InvalidArgument] {
        let (view, first, _opened) = with_web().await;
        let (told, ()) = tokio::join!(view.newer_than(5), first.fail(code));
        assert!(matches!(told, Err(ViewError::Ended(status)) if status.code() == code));
        assert!(view.now().is_none(), "the token may have lost its rights");
    }
}

#[tokio::test(start_paused = true)]
async fn a_view_of_its_own_ends_with_its_last_handle() {
    let (view, first, _opened) = with_web().await;
    let other = view.clone();
    drop(view);
    first.service(6, "api", true).await;
    other.newer_than(5).await.expect("it goes on");
    drop(other);
    first.send.closed().await;
}

#[tokio::test(start_paused = true)]
async fn the_unchanged_state_follows_an_error() {
    let (view, first, mut opened) = with_web().await;
    let mut states = view.states();
    states.next().await.unwrap().unwrap();
    first.fail(Code::Unavailable).await;
    opened.recv().await.unwrap().fail(Code::Unavailable).await;
    states.next().await.unwrap().unwrap_err();
    let _quiet = opened.recv().await;
    assert_eq!(tokio::time::timeout(VIEW_RESET, states.next()).await.unwrap().unwrap().unwrap().index, 5);
}

#[tokio::test(start_paused = true)]
async fn the_loop_of_the_guide_shows_the_restored_state() {
    let guide = include_str!("../../guide.md");
    assert!(guide.contains(".states();") && !guide.contains(".newer_than("));
    let (view, first, mut opened) = with_web().await;
    let mut states = view.states();
    assert_eq!(names(&states.next().await.unwrap().unwrap()).0, 5);
    first.fail(Code::Aborted).await;
    let restored = opened.recv().await.unwrap();
    restored.end_of_snapshot(3).await;
    assert_eq!(names(&states.next().await.unwrap().unwrap()), (3, vec![]));
}
