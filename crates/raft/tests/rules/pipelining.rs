//! Round trips of writes on a long link, and several requests in flight.
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all, try_join_all};
use tokio::time::{Instant, sleep};

use crate::{
    lab::{Lab, TICK, TIMEOUT, soon, until},
    link::log,
    peer::Script,
};

const MS: Duration = Duration::from_millis(1);
const ROUND_TRIP: Duration = Duration::from_millis(80);

/// A leader whose followers are `round_trip` away, and take `sync_time` for each request with entries.
async fn leader(round_trip: Duration, sync_time: Duration) -> Lab {
    let lab = Lab::follower(log(3), 3).await;
    lab.peers.each(|peer| (peer.latency, peer.sync_time) = (round_trip, sync_time));
    lab.elect().await;
    sleep(TIMEOUT).await;
    lab
}

async fn round_trips(call: impl Future) -> f64 {
    let began = Instant::now();
    call.await;
    began.elapsed().div_duration_f64(ROUND_TRIP)
}

/// Returns the round trips of the slowest write. The writers begin within `spread`, and write eight times each.
async fn slowest_write(lab: &Lab, writers: u32, spread: Duration) -> f64 {
    let writer = async |number| {
        sleep(spread * number / writers).await;
        let mut slowest = 0.0;
        for _ in 0..8 {
            slowest = round_trips(lab.write("write")).await.max(slowest);
        }
        slowest
    };
    join_all((0..writers).map(writer)).await.into_iter().fold(0.0, f64::max)
}

/// Proposes a command at each tick. The returned future waits for their commit.
async fn propose_each_tick(lab: &Lab, count: usize, command: Bytes) -> impl Future<Output = ()> {
    let mut writes = Vec::new();
    for _ in 0..count {
        writes.push(lab.raft.propose(command.clone(), Bytes::new()));
        sleep(TICK).await;
    }
    async { drop(soon(try_join_all(writes)).await.unwrap()) }
}

fn requests_with_entries(lab: &Lab, id: &str) -> usize {
    lab.peers.get(id).appends().filter(|request| !request.entries.is_empty()).count()
}

async fn assert_replicated(lab: &Lab) {
    let entries = lab.entries().await;
    for id in ["a", "b"] {
        lab.replicated_to(id).await;
        assert!(lab.peers.get(id).log.values().eq(&entries), "the log of {id} differs");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_does_not_wait_for_the_response_to_a_commit_index() {
    let lab = leader(ROUND_TRIP, Duration::ZERO).await;
    for pause_ms in [0, 1, 2, 5, 40, 79] {
        sleep(MS * pause_ms).await;
        assert_eq!(round_trips(lab.write("lone")).await, 1.0, "after {pause_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_does_not_wait_for_the_response_to_a_probe() {
    let lab = leader(ROUND_TRIP, Duration::ZERO).await;
    lab.peers.get("b").exit();
    lab.peers.get("a").requests.clear();
    until(|| lab.peers.get("a").appends().any(|request| !request.is_heartbeat())).await;
    assert_eq!(round_trips(lab.write("lone")).await, 1.0);
}

#[tokio::test(start_paused = true)]
async fn concurrent_writes_take_one_round_trip() {
    let lab = leader(ROUND_TRIP, MS).await;
    for (writers, spread) in [(8, ROUND_TRIP), (64, ROUND_TRIP), (64, ROUND_TRIP / 8)] {
        let slowest = slowest_write(&lab, writers, spread).await;
        assert!(slowest <= 1.1, "{slowest} round trips among {writers} writers");
    }
    assert_replicated(&lab).await;
}

#[tokio::test(start_paused = true)]
async fn writes_take_one_round_trip_after_the_near_follower_has_failed_and_the_other_has_become_distant() {
    let lab = Lab::leader().await;
    lab.peers.get("a").exit();
    lab.peers.get("b").latency = ROUND_TRIP;
    slowest_write(&lab, 8, ROUND_TRIP).await;
    let slowest = slowest_write(&lab, 8, ROUND_TRIP).await;
    assert!(slowest <= 1.1, "{slowest}");
}

#[tokio::test(start_paused = true)]
async fn requests_do_not_queue_up_before_a_slow_disk() {
    let lab = leader(ROUND_TRIP, ROUND_TRIP / 8).await;
    slowest_write(&lab, 8, ROUND_TRIP).await;
    let slowest = slowest_write(&lab, 64, ROUND_TRIP).await;
    assert!(slowest <= 1.3, "{slowest} is more than a round trip, a sync and the wait for the next request");
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_is_slower_than_its_link_gets_one_batch_at_a_time() {
    let lab = leader(TICK, TICK * 3).await;
    slowest_write(&lab, 1, Duration::ZERO).await;
    lab.peers.get("a").requests.clear();
    propose_each_tick(&lab, 40, "write".into()).await.await;
    assert_eq!(requests_with_entries(&lab, "a"), 11);
}

#[tokio::test(start_paused = true)]
async fn a_consistent_read_is_not_confirmed_by_requests_that_were_in_flight_before_it() {
    let lab = leader(ROUND_TRIP, Duration::ZERO).await;
    let reads = async {
        for _ in 0..5 {
            sleep(TICK * 3).await;
            let took = round_trips(async { lab.raft.confirm().await.unwrap() }).await;
            assert!(took >= 1.0, "{took}");
        }
    };
    join(slowest_write(&lab, 16, ROUND_TRIP), reads).await;
}

#[tokio::test(start_paused = true)]
async fn requests_and_bytes_in_flight_are_limited() {
    for (count, bytes, requests) in [(100, 1, 64), (12, 1 << 20, 8)] {
        let lab = leader(ROUND_TRIP, Duration::ZERO).await;
        lab.peers.get("b").latency = TIMEOUT;
        lab.peers.get("b").requests.clear();
        propose_each_tick(&lab, count, vec![b'x'; bytes].into()).await.await;
        let sent = lab.peers.get("b").appends().filter(|request| !request.is_heartbeat()).count();
        assert!(sent <= 128, "{sent}");
        assert_eq!(requests_with_entries(&lab, "b"), requests);
        assert_replicated(&lab).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_acknowledges_only_its_own_request() {
    let lab = leader(ROUND_TRIP, Duration::ZERO).await;
    let stored = propose_each_tick(&lab, 3, "stored".into()).await;
    lab.script(&Script::StallDisk);
    // These fill the connection, which must not keep the leader from reading responses.
    let stalled = propose_each_tick(&lab, 4, vec![b'x'; 1 << 20].into()).await;
    assert!(round_trips(stored).await < 1.0);
    sleep(ROUND_TRIP * 3).await;
    assert_eq!(lab.state()[2..], ["stored"; 3]);
    lab.script(&Script::Follow);
    stalled.await;
}

#[tokio::test(start_paused = true)]
async fn requests_in_flight_on_a_broken_connection_are_sent_again() {
    let lab = leader(ROUND_TRIP, Duration::ZERO).await;
    let stored = propose_each_tick(&lab, 3, "stored".into()).await;
    lab.script(&Script::StallDisk);
    let lost = propose_each_tick(&lab, 3, "lost".into()).await;
    assert_eq!(lab.peers.get("a").log.len(), 7);
    lab.peers.each(|peer| peer.hang_up());
    lab.script(&Script::Follow);
    join(stored, lost).await;
    assert_replicated(&lab).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_loses_its_log_between_requests_in_flight_gets_it_again() {
    let lab = leader(ROUND_TRIP, Duration::ZERO).await;
    let accepted = propose_each_tick(&lab, 3, "accepted".into()).await;
    assert_eq!(std::mem::take(&mut lab.peers.get("b").log).len(), 7);
    let rejected = propose_each_tick(&lab, 3, "rejected".into()).await;
    join(accepted, rejected).await;
    assert_replicated(&lab).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_returns_gets_its_whole_backlog_after_its_first_acknowledgement() {
    let lab = leader(ROUND_TRIP, Duration::ZERO).await;
    lab.peers.get("b").script = Script::Reply(b"\xa6broken".into());
    propose_each_tick(&lab, 4, vec![b'x'; 1 << 20].into()).await.await;
    sleep(TIMEOUT * 3).await;
    lab.script(&Script::Follow);
    until(|| lab.peers.get("b").log.len() > 4).await;
    let took = round_trips(until(|| lab.peers.get("b").log.len() == 8)).await;
    assert!(took <= 1.1, "{took}");
}

#[tokio::test(start_paused = true)]
async fn the_log_is_compacted_at_once_and_only_a_follower_behind_its_trailing_entries_gets_a_snapshot() {
    // Two entries trail the snapshot.
    for (behind, gets_snapshot) in [(2, false), (3, true)] {
        let lab = leader(MS, Duration::ZERO).await;
        lab.peers.get("b").script = Script::StallDisk;
        for _ in 0..behind {
            lab.write_beyond_the_bound().await;
        }
        lab.compact().await;
        // openraft releases the entries of a failed stream after one backoff.
        sleep(TIMEOUT / 10).await;
        assert_eq!(lab.entries().await.len(), 2, "{behind}");
        lab.script(&Script::Follow);
        lab.replicated_to("b").await;
        assert_eq!(lab.peers.get("b").snapshots().len(), usize::from(gets_snapshot), "{behind}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_learns_that_its_snapshot_is_committed_although_the_next_entries_are_compacted() {
    let lab = leader(MS, Duration::ZERO).await;
    let write_and_compact = async || {
        for _ in 0..3 {
            lab.write_beyond_the_bound().await;
        }
        lab.compact().await;
    };
    lab.peers.get("b").script = Script::StallTransfers;
    write_and_compact().await;
    until(|| !lab.peers.get("b").snapshots().is_empty()).await;
    write_and_compact().await;
    lab.script(&Script::Follow);
    lab.replicated_to("b").await;

    let follower = lab.peers.get("b");
    let [first, second] = follower.snapshots()[..] else { panic!("{:?}", follower.snapshots()) };
    let told = follower.appends().filter(|request| request.prev_log_entry == first);
    assert_eq!(told.map(|request| request.leader_commit_index).max(), Some(second));
}
