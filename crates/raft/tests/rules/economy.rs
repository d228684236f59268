//! Messages, syncs and waits that a server does without.
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    lab::{Lab, TICK, TIMEOUT, soon, until},
    link::log,
    peer::Script,
};

const MS: Duration = Duration::from_millis(1);

/// Lets the other tasks run, while the clock stands still.
async fn settle() {
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn writes_that_arrive_during_a_round_are_appended_together_after_it() {
    let lab = Lab::leader().await;
    lab.script(&Script::StallDisk);
    let mut writes = Vec::new();
    for _ in 0..10 {
        writes.push(lab.raft.propose("write".into(), Bytes::new()));
        sleep(TICK).await;
    }
    assert_eq!(lab.raft.progress().last.index, 5, "only the first is in the log");
    lab.script(&Script::Follow);
    soon(try_join_all(writes)).await.unwrap();
    assert_eq!(lab.peers.get("a").appends().map(|request| request.entries.len()).max(), Some(9));
}

#[tokio::test(start_paused = true)]
async fn followers_learn_the_commit_of_a_sparse_write_without_a_delay() {
    let lab = Lab::leader().await;
    for _ in 0..3 {
        sleep(TICK * 2).await;
        let index = lab.write("sparse").await;
        settle().await;
        assert!(["a", "b"].iter().any(|id| lab.peers.get(id).committed == index));
    }
}

#[tokio::test(start_paused = true)]
async fn the_commit_index_of_dense_writes_travels_with_the_next_entries() {
    let lab = Lab::leader().await;
    // The round trip is longer than the time for which a commit index waits.
    lab.peers.each(|peer| peer.latency = MS * 3);
    sleep(TICK * 4).await;
    lab.write("first").await;
    lab.write("second").await;
    lab.write("third").await;
    lab.peers.get("a").requests.clear();
    for _ in 0..20 {
        lab.write("dense").await;
    }
    let empty = lab.peers.get("a").appends().filter(|it| it.entries.is_empty() && !it.is_heartbeat()).count();
    assert_eq!(empty, 0);
    timeout(TICK * 3, lab.replicated_to("a")).await.expect("the last commit index travels alone");
}

#[tokio::test(start_paused = true)]
async fn in_pairs_of_writes_the_first_commit_index_travels_with_the_second_write_and_the_second_waits_for_nothing() {
    let lab = Lab::leader().await;
    let mut is_known = Vec::new();
    for _ in 0..10 {
        sleep(TICK * 2).await;
        is_known.clear();
        for command in ["register", "deregister"] {
            let index = lab.write(command).await;
            settle().await;
            is_known.push(lab.peers.get("a").committed == index);
        }
    }
    assert_eq!(is_known, [false, true]);
}

#[tokio::test(start_paused = true)]
async fn in_a_flood_the_follower_that_the_quorum_does_not_need_gets_fewer_requests() {
    let lab = Lab::leader().await;
    lab.peers.get("b").latency = MS * 2;
    let flood = async |rounds| {
        lab.peers.each(|peer| peer.requests.clear());
        for _ in 0..rounds {
            soon(try_join_all((0..10).map(|_| lab.raft.propose("flood".into(), Bytes::new())))).await.unwrap();
        }
        ["a", "b"].map(|id| lab.peers.get(id).appends().filter(|request| !request.entries.is_empty()).count())
    };
    flood(30).await;
    // Without a pause, b would get a request in every second round.
    let [a, b] = flood(60).await;
    assert!(a == 60 && (10..=20).contains(&b), "{a} and {b} requests");

    // Once the quorum needs b, each round takes its latency and no more.
    lab.peers.get("a").script = Script::Pause;
    flood(2).await;
    let began = Instant::now();
    flood(20).await;
    assert!(began.elapsed() <= MS * 60, "{:?}", began.elapsed());
}

/// Time between two requests to an idle follower.
const STEP: Duration = Duration::from_millis(100);

/// Counts the heartbeats and the probes that the idle follower `a` gets in five seconds.
async fn idle_requests(lab: &Lab) -> [usize; 2] {
    sleep(TIMEOUT).await;
    lab.peers.get("a").requests.clear();
    sleep(STEP * 50).await;
    [true, false].map(|wanted| lab.peers.get("a").appends().filter(|it| it.is_heartbeat() == wanted).count())
}

/// Waits until the idle follower `a` has just got the one probe of a timeout.
async fn probed(lab: &Lab) {
    sleep(TIMEOUT).await;
    lab.peers.get("a").requests.clear();
    until(|| lab.peers.get("a").appends().any(|request| !request.is_heartbeat())).await;
    sleep(TICK).await;
}

#[tokio::test(start_paused = true)]
async fn heartbeats_stand_in_for_probes_only_while_their_responses_come_in_time() {
    let lab = Lab::leader().await;
    assert_eq!(idle_requests(&lab).await, [50, 5]);
    lab.peers.get("a").latency = STEP * 3 / 2;
    assert_eq!(idle_requests(&lab).await, [50, 5]);
    lab.peers.get("a").script = Script::StallHeartbeats;
    assert_eq!(idle_requests(&lab).await[1], 25);
}

#[tokio::test(start_paused = true)]
async fn a_distant_follower_hears_from_its_leader_at_every_step_whatever_their_timeout() {
    for round_trip in [MS, MS * 230, MS * 900] {
        let mut lab = Lab::follower(log(3), 3).await;
        lab.timeout = TIMEOUT * 5;
        lab.restart().await.unwrap();
        lab.peers.each(|peer| peer.lease = TIMEOUT * 5 / 2);
        lab.elect().await;
        lab.peers.get("a").latency = round_trip;
        sleep(TIMEOUT * 5).await;
        assert_eq!(idle_requests(&lab).await, [50, 1], "{round_trip:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_follower_that_restarts_or_loses_entries_does_not_wait_for_the_probe_of_the_next_timeout() {
    let lab = Lab::leader().await;
    probed(&lab).await;
    lab.peers.get("a").hang_up();
    lab.peers.get("a").committed = 0;
    timeout(STEP * 4, lab.replicated_to("a")).await.expect("it learns the commit index again");

    probed(&lab).await;
    lab.peers.get("a").log.clear();
    lab.peers.get("a").committed = 0;
    timeout(STEP * 5, lab.replicated_to("a")).await.expect("it gets the entries again");
}

#[tokio::test(start_paused = true)]
async fn idle_followers_get_their_requests_at_the_same_moments() {
    let lab = Lab::leader().await;
    lab.peers.get("a").hang_up();
    lab.peers.get("b").latency = MS * 7;
    sleep(TIMEOUT * 2).await;
    let mut moments = 0;
    for _ in 0..1000 {
        lab.peers.each(|peer| peer.requests.clear());
        sleep(MS).await;
        settle().await;
        moments += u32::from(["a", "b"].iter().any(|id| !lab.peers.get(id).requests.is_empty()));
    }
    assert_eq!(moments, 10);
}
