//! Messages to a new subscriber, by the index that it has and by what others have read before it.
use std::time::{Duration, Instant};

use proconsul_stream::{End, Limits, Publisher, RESUMABLE_SNAPSHOTS_MAX, Snapshot, Subscription};

use crate::common::{Change, change, read, snapshot, subscribe};

const SECOND: Duration = Duration::from_secs(1);

/// Returns a publisher whose subject "web" has a snapshot of index 10, the batches 12, 14 and 16, and a subscriber that keeps them.
fn busy(now: Instant) -> (Publisher<&'static str, Change>, Subscription<Change>) {
    let mut publisher = Publisher::new(Limits::default());
    let subscription = subscribe(&mut publisher, 0, now, 10);
    for index in [12, 14, 16] {
        assert!(publisher.publish(&"web", change(index)));
    }
    (publisher, subscription)
}

#[test]
fn a_subscriber_continues_behind_an_index_that_is_known_and_gets_a_snapshot_otherwise() {
    let now = Instant::now();
    for (after, expected) in [
        (0, "10 =10 12 14 16"),
        (10, "12 14 16"),
        (12, "14 16"),
        (14, "16"),
        (16, ""),
        (9, "N 10 =10 12 14 16"),
        (11, "N 10 =10 12 14 16"),
        (15, "N 10 =10 12 14 16"),
        (17, "N 10 =10 12 14 16"),
        (u64::MAX, "N 10 =10 12 14 16"),
    ] {
        let (mut publisher, _kept) = busy(now);
        let mut subscription = publisher.subscribe(&"web", after, now, || unreachable!("there is a snapshot to share"));
        assert_eq!(read(&mut subscription), expected, "after {after}");
        assert!(publisher.publish(&"web", change(18)));
        assert_eq!(read(&mut subscription), "18", "after {after}");
    }
}

#[test]
fn a_snapshot_is_followed_by_the_batches_above_its_index() {
    let now = Instant::now();
    for (index, expected) in [(10, "10 =10 12 14 16 18"), (13, "13 =13 14 16 18"), (16, "16 =16 18"), (17, "17 =17 18")]
    {
        let (mut publisher, _kept) = busy(now);
        let mut subscription = subscribe(&mut publisher, 0, now + 10 * SECOND, index);
        publisher.publish(&"web", change(18));
        assert_eq!(read(&mut subscription), expected);
    }
}

#[test]
fn a_snapshot_that_is_ahead_of_the_publisher_hides_the_batches_that_it_covers() {
    let now = Instant::now();
    let (mut publisher, _kept) = busy(now);
    let later = now + 10 * SECOND;
    let mut subscription = subscribe(&mut publisher, 0, later, 20);
    publisher.publish(&"web", change(18));
    assert_eq!(read(&mut subscription), "20 =20");
    let mut resumed = subscribe(&mut publisher, 20, later, 0);
    for index in [20, 22] {
        publisher.publish(&"web", change(index));
    }
    assert_eq!(read(&mut subscription), "22");
    assert_eq!(read(&mut resumed), "22");
}

#[test]
fn an_empty_state_without_an_index_is_announced_as_1() {
    let now = Instant::now();
    let mut publisher = Publisher::<_, Change>::new(Limits::default());
    let empty = || Snapshot { index: 0, batches: Vec::new() };
    let mut first = publisher.subscribe(&"web", 0, now, empty);
    assert_eq!(read(&mut first), "=1");
    let mut resumed = publisher.subscribe(&"web", 1, now, empty);
    publisher.publish(&"web", change(2));
    assert_eq!((read(&mut first), read(&mut resumed)), ("2".to_owned(), "2".to_owned()));
}

#[test]
fn those_who_arrive_together_share_a_snapshot() {
    let now = Instant::now();
    let mut publisher = Publisher::new(Limits::default());
    let mut all: Vec<_> = (0..100).map(|_| subscribe(&mut publisher, 0, now + 9 * SECOND, 10)).collect();
    assert_eq!(publisher.counts().snapshots_built, 1);
    assert_eq!(publisher.counts().bytes, 8, "one copy");
    assert!(all.iter_mut().all(|subscription| read(subscription) == "10 =10"));
    let mut late = subscribe(&mut publisher, 0, now + 19 * SECOND, 11);
    assert_eq!(read(&mut late), "11 =11");
    assert_eq!(publisher.counts().snapshots_built, 2);
}

#[test]
fn a_snapshot_goes_when_it_is_read_and_past_its_time() {
    let now = Instant::now();
    let mut publisher = Publisher::new(Limits::default());
    let (mut reads, stalls) = (subscribe(&mut publisher, 0, now, 10), subscribe(&mut publisher, 0, now, 10));
    read(&mut reads);
    publisher.prune(now + 10 * SECOND);
    assert_eq!(publisher.counts().bytes, 8, "a subscriber has not read it");
    drop(stalls);
    publisher.prune(now + 9 * SECOND);
    assert_eq!(publisher.counts().bytes, 8, "others may share it");
    publisher.prune(now + 10 * SECOND);
    assert_eq!(publisher.counts().bytes, 0);
}

#[test]
fn the_last_subscriber_takes_buffer_and_snapshot_with_it() {
    let now = Instant::now();
    let (mut publisher, kept) = busy(now);
    assert!(publisher.has_subscribers(&"web"));
    assert_eq!(publisher.prune(now), Vec::<&str>::new());
    drop(kept);
    assert!(!publisher.has_subscribers(&"web"));
    assert!(!publisher.publish(&"web", change(18)));
    assert_eq!(publisher.counts().bytes, 0);

    let mut resumed = subscribe(&mut publisher, 16, now, 18);
    assert_eq!(read(&mut resumed), "N 18 =18");
    drop(resumed);
    assert_eq!(publisher.prune(now), ["web"]);
    assert_eq!(publisher.prune(now), Vec::<&str>::new(), "told once");
    assert!(!publisher.publish(&"web", change(20)));
}

#[test]
fn a_reset_ends_all_and_what_follows_starts_anew() {
    let now = Instant::now();
    for everything in [false, true] {
        let (mut publisher, _kept) = busy(now);
        let mut web = subscribe(&mut publisher, 16, now, 0);
        let mut db = publisher.subscribe(&"db", 0, now, || snapshot(5));
        if everything {
            publisher.reset_all(End::Stopped);
            assert_eq!((read(&mut web), read(&mut web)), ("Stopped".to_owned(), "Stopped".to_owned()), "asked again");
            assert_eq!(read(&mut db), "Stopped");
        } else {
            publisher.reset(&"web", End::Reset);
            assert_eq!(read(&mut web), "Reset");
            assert_eq!(read(&mut db), "5 =5", "another subject");
        }
        assert!(!publisher.publish(&"web", change(18)));
        let mut anew = subscribe(&mut publisher, 16, now, 7);
        publisher.publish(&"web", change(8));
        assert_eq!(read(&mut anew), "N 7 =7 8", "indexes may be lower than before");
        drop(web);
        assert!(publisher.has_subscribers(&"web"), "an ended subscription is no longer part of the subject");
    }
}

#[test]
fn a_batch_out_of_order_ends_the_subscriptions() {
    let now = Instant::now();
    for index in [16, 15] {
        let (mut publisher, _kept) = busy(now);
        let mut subscription = subscribe(&mut publisher, 14, now, 0);
        assert!(!publisher.publish(&"web", change(index)));
        assert_eq!(read(&mut subscription), "Reset", "after a second batch of index {index}");
        assert_eq!(publisher.counts().bytes, 0);
    }
}

#[test]
fn an_ender_ends_its_own_subscription_only() {
    let now = Instant::now();
    let (mut publisher, _kept) = busy(now);
    let (mut one, mut other) = (subscribe(&mut publisher, 16, now, 0), subscribe(&mut publisher, 16, now, 0));
    let ender = one.cancel_handle();
    assert!(ender.is_open());
    ender.clone().end(End::RightsChanged);
    ender.end(End::Reset);
    assert!(!ender.is_open());
    assert_eq!((read(&mut one), read(&mut other)), ("RightsChanged".to_owned(), String::new()));

    drop(one);
    let mut next = subscribe(&mut publisher, 16, now, 0);
    ender.end(End::Reset);
    assert_eq!(read(&mut next), "", "it has the place in memory that the ended one had");

    let ender = next.cancel_handle();
    drop((next, other, publisher));
    assert!(!ender.is_open());
    ender.end(End::Reset);
}

#[test]
fn a_subject_whose_subscriptions_ended_keeps_nothing_for_them() {
    let now = Instant::now();
    let mut publisher = Publisher::new(Limits::default());
    let ended = subscribe(&mut publisher, 0, now, 10);
    ended.cancel_handle().end(End::RightsChanged);
    assert!(!publisher.has_subscribers(&"web"));
    assert_eq!(publisher.counts().bytes, 0);

    let next = subscribe(&mut publisher, 0, now, 11);
    drop(ended);
    publisher.prune(now + 10 * SECOND);
    assert_eq!(publisher.counts().bytes, 8, "the next one still reads its snapshot");
    drop(next);
}

#[test]
fn the_latest_snapshots_can_be_resumed_from() {
    let now = Instant::now();
    let mut publisher = Publisher::new(Limits::default());
    let last = RESUMABLE_SNAPSHOTS_MAX as u64 + 1;
    let all: Vec<_> =
        (1..=last).map(|index| subscribe(&mut publisher, 0, now + 10 * index as u32 * SECOND, index)).collect();
    let now = now + 10 * last as u32 * SECOND;
    assert_eq!(read(&mut subscribe(&mut publisher, 2, now, 0)), "");
    assert_eq!(read(&mut subscribe(&mut publisher, 1, now, 0)), format!("N {last} ={last}"));
    drop(all);
}
