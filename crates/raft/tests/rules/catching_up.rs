//! Followers that need snapshots: the entries that a leader keeps for them, thin links, and snapshots that are held back.
use std::time::Duration;

use bytes::Bytes;
use proconsul_raft::{STALL_MAX, wire::InstallSnapshotResponse};
use tokio::time::{Instant, sleep};

use crate::{
    lab::{Lab, TICK, TIMEOUT, until},
    link::{append, commands, heartbeat, log, snapshot},
    peer::Script,
};

/// Returns a leader with a state of this size, whose follower `b` has exited and lacks compacted entries.
async fn leader_ahead_of_b(state_bytes: usize) -> Lab {
    let lab = Lab::leader().await;
    lab.replicated_to("b").await;
    lab.peers.get("b").exit();
    lab.write(vec![b'x'; state_bytes]).await;
    write_and_compact(&lab, 0).await;
    lab
}

/// Writes four entries that take `bytes` in the log, and nothing in the state. Two of them trail the snapshot.
async fn write_and_compact(lab: &Lab, bytes: usize) {
    for _ in 0..4 {
        lab.raft.propose(Bytes::new(), vec![1; bytes / 4].into()).await.unwrap();
    }
    sleep(TIMEOUT / 4).await;
    lab.compact().await;
    sleep(TIMEOUT / 4).await;
}

#[tokio::test(start_paused = true)]
async fn the_entries_after_a_transfer_are_kept_up_to_the_size_of_the_snapshot_or_a_segment() {
    // A segment has 64 KiB. The size of entries is known to within 32 KiB.
    for (state_bytes, log_bytes, is_kept) in
        [(10, 50_000, true), (10, 100_000, false), (300_000, 260_000, true), (300_000, 340_000, false)]
    {
        let (lab, case) = (leader_ahead_of_b(state_bytes).await, format!("{state_bytes}, {log_bytes}"));
        assert_eq!(lab.entries().await.len(), 2, "{case}: nothing is kept for a follower that is not reachable");
        lab.peers.get("b").script = Script::StallTransfers;
        lab.peers.get("b").restart();
        until(|| !lab.peers.get("b").snapshots().is_empty()).await;
        write_and_compact(&lab, log_bytes).await;
        assert_eq!(lab.entries().await.len(), if is_kept { 4 } else { 2 }, "{case}");

        lab.script(&Script::Follow);
        lab.replicated_to("b").await;
        assert_eq!(lab.peers.get("b").snapshots().len(), if is_kept { 1 } else { 2 }, "{case}");
        sleep(TIMEOUT * 2).await;
        assert_eq!(lab.entries().await.len(), 2, "{case}: the kept entries go without a further snapshot");
    }
}

#[tokio::test(start_paused = true)]
async fn kept_entries_go_when_their_follower_is_lost_or_exceeds_the_bound() {
    for exits in [false, true] {
        let lab = Lab::leader().await;
        lab.replicated_to("b").await;
        lab.peers.get("b").script = Script::StallDisk;
        write_and_compact(&lab, 1000).await;
        assert_eq!(lab.entries().await.len(), 4);
        if exits {
            lab.peers.get("b").exit();
        }
        lab.write(vec![b'x'; if exits { 1 } else { 70_000 }]).await;
        sleep(TIMEOUT * 2).await;
        assert_eq!(lab.entries().await.len(), 3, "{exits}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_number_of_trailing_entries_holds_from_the_next_snapshot() {
    let lab = Lab::leader().await;
    for (trailing, kept) in [(0, 0), (6, 4), (6, 6), (1, 1)] {
        lab.raft.set_trailing_logs(trailing);
        write_and_compact(&lab, 0).await;
        assert_eq!(lab.entries().await.len(), kept, "{trailing}");
    }
}

/// Waits until `b` has committed the leader's whole log, for at most `seconds`.
async fn catches_up(lab: &Lab, seconds: u64) -> bool {
    let end = Instant::now() + Duration::from_secs(seconds);
    while lab.peers.get("b").committed < lab.raft.progress().last.index && Instant::now() < end {
        sleep(TIMEOUT).await;
    }
    Instant::now() < end
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_and_a_large_entry_cross_a_thin_link() {
    // A piece of 1 MiB takes 35 s. As much again is still in the link's buffer when the last byte is written.
    let lab = leader_ahead_of_b(3 << 20).await;
    lab.peers.get("b").bytes_a_second = Some(30_000);
    lab.peers.get("b").restart();
    assert!(catches_up(&lab, 110).await);
    lab.write(vec![b'x'; 5 << 19]).await;
    assert!(catches_up(&lab, 95).await);
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_stalls_is_begun_anew() {
    // While heartbeats are answered, the 1 MiB in the link's buffer gets its 40 s too.
    for (script, seconds_more) in [(Script::Pause, 5), (Script::Follow, 45)] {
        let lab = leader_ahead_of_b(3 << 20).await;
        lab.peers.get("b").stops_reading_snapshots = true;
        lab.peers.get("b").restart();
        sleep(TIMEOUT).await;
        lab.peers.get("b").stops_reading_snapshots = false;
        lab.peers.get("b").script = script;
        sleep(STALL_MAX - TIMEOUT * 2).await;
        assert_eq!(lab.peers.get("b").snapshots(), [0; 0]);
        lab.script(&Script::Follow);
        assert!(catches_up(&lab, seconds_more).await, "{seconds_more}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_holds_a_snapshot_back_is_behind_with_and_without_a_leader() {
    let lab = Lab::follower(log(3), 3).await;
    lab.accept(append(2, (2, 3), Vec::new(), 3)).await;
    let changes = lab.raft.leader_changes();
    let status = || (lab.raft.is_behind_leader(), lab.raft.has_caught_up());
    assert_eq!(status(), (false, true));

    // hashicorp/raft's leader sends a slow follower only snapshots and heartbeats, and neither has a commit index.
    for last in [9, 19] {
        let mut link = lab.dial().0;
        link.send(&snapshot(last, b"installed", |_| ())).await;
        assert!(link.response::<InstallSnapshotResponse>().await.success);
        assert_eq!((status(), changes.has_changed().unwrap()), ((true, false), true));
        for _ in 0..10 {
            sleep(TIMEOUT / 2).await;
            lab.accept(heartbeat(2)).await;
        }
    }

    until(|| lab.raft.view().leader.is_none()).await;
    assert_eq!((status(), lab.raft.state_age()), ((true, false), None));

    lab.accept(append(2, (2, 19), commands(2, 20..=20), 20)).await;
    assert_eq!((status(), lab.state()[0].as_str()), ((false, true), "installed"));
    assert!(lab.raft.state_age().unwrap() <= TICK * 2);
}
