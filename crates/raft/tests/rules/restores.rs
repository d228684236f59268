//! Restores that the cluster takes, and that it does not. The leader `a` restores in term 2, at index 9.
use std::{io::Write, sync::Arc};

use proconsul_raft::{
    Error, Position, Role, StateMachine,
    internal::Snapshots,
    storage::FileSystem,
    wire::{InstallSnapshotResponse, Request, VoteResponse},
};
use tokio::time::{sleep, timeout};

use crate::{
    lab::{Lab, TICK, TIMEOUT, soon, until},
    link::{append, candidacy, commands, founders, log, noop, snapshot},
    machine::Machine,
};

const BEFORE: [&str; 2] = ["2/2", "2/3"];

/// A follower that has caught up, and has then received the restore's snapshot.
async fn restoring() -> Lab {
    let lab = Lab::follower(log(3), 3).await;
    lab.accept(append(2, (2, 3), Vec::new(), 3)).await;
    let mut link = lab.dial().0;
    link.send(&snapshot(9, b"restored", |request| request.term = 4)).await;
    assert!(link.response::<InstallSnapshotResponse>().await.success);
    lab
}

#[tokio::test(start_paused = true)]
async fn a_restored_state_shows_only_once_an_entry_after_it_is_committed() {
    let lab = restoring().await;
    lab.accept(append(4, (2, 9), vec![noop(4, 10)], 9)).await;
    assert_eq!(lab.state(), BEFORE);
    lab.accept(append(4, (4, 10), Vec::new(), 10)).await;
    assert_eq!(lab.state(), ["restored"]);
}

#[tokio::test(start_paused = true)]
async fn an_uncommitted_restore_does_not_count_as_applied() {
    let mut lab = restoring().await;
    timeout(TICK, lab.raft.wait_applied(9)).await.expect_err("the snapshot is held back");
    lab.restart().await.unwrap();
    timeout(TICK, lab.raft.wait_applied(9)).await.expect_err("no leader has confirmed the snapshot");
    lab.accept(append(4, (2, 9), vec![noop(4, 10)], 10)).await;
    soon(lab.raft.wait_applied(9)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_server_with_a_restore_that_the_others_did_not_take_gets_their_log() {
    for restarts in [false, true] {
        let mut lab = restoring().await;
        if restarts {
            lab.restart().await.unwrap();
        }
        let refusal = lab.offer(append(5, (2, 3), commands(5, 4..=4), 4)).await;
        assert_eq!((refusal.success, refusal.last_log), (false, 0));
        assert!(!lab.raft.has_caught_up() && (restarts || lab.state() == BEFORE));
        lab.accept(append(5, (0, 0), [log(3), commands(5, 4..=4)].concat(), 4)).await;
        assert!(!lab.raft.is_behind_leader());
        for _ in 0..2 {
            assert_eq!(lab.state(), ["2/2", "2/3", "5/4"]);
            lab.restart().await.unwrap();
            lab.accept(append(5, (5, 4), Vec::new(), 4)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_rollback_no_candidate_without_the_acknowledged_entries_gets_a_vote() {
    let mut lab = restoring().await;
    lab.offer(append(5, (2, 3), commands(5, 4..=4), 4)).await;
    lab.accept(append(5, (0, 0), log(2), 2)).await;
    lab.restart().await.unwrap();
    lab.peers.each(|peer| peer.grants_votes = true);
    sleep(TIMEOUT * 8).await;
    assert_eq!(lab.raft.view().term, 5, "it does not campaign with half a log");
    for (last_log_term, granted) in [(2, false), (5, true)] {
        let mut request = candidacy("b", 6, 2 + u64::from(granted) * 2);
        request.last_log_term = last_log_term;
        assert_eq!(lab.dial().0.call::<VoteResponse>(Request::Vote(request)).await.granted, granted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_whose_sender_is_deposed_meanwhile_is_not_kept() {
    let mut lab = Lab::follower(log(3), 3).await;
    let (mut link, bytes) = (lab.dial().0, snapshot(9, b"restored", |_| ()));
    let (most, rest) = bytes.split_at(bytes.len() - 1);
    link.send(most).await;
    sleep(TICK).await;
    lab.accept(append(3, (2, 3), commands(3, 4..=4), 4)).await;
    link.send(rest).await;
    assert!(!link.response::<InstallSnapshotResponse>().await.success);
    assert_eq!(lab.directory.path().join("snapshots").read_dir().unwrap().count(), 0);
    lab.restart().await.unwrap();
    lab.accept(append(3, (3, 4), Vec::new(), 4)).await;
    assert_eq!(lab.state(), ["2/2", "2/3", "3/4"]);
}

#[tokio::test(start_paused = true)]
async fn a_directory_with_the_snapshot_of_a_failed_restore_opens_with_its_log() {
    // The later entries end before the snapshot's index, or after it. The log is whole, or begins at an older snapshot.
    for (last, is_compacted) in [(5, false), (12, false), (5, true), (12, true)] {
        let mut lab = Lab::follower(log(3), 3).await;
        if is_compacted {
            lab.compact().await;
        }
        lab.accept(append(3, (2, 3), commands(3, 4..=last), last)).await;
        let before = lab.state();
        soon(lab.raft.shutdown()).await;
        let (snapshots, at) =
            (Snapshots::open(Arc::new(FileSystem), lab.directory.path()).unwrap(), Position { term: 2, index: 9 });
        let mut orphan = snapshots.create(at, founders(), Position { term: 1, index: 1 }).unwrap();
        orphan.write_all(b"restored").unwrap();
        orphan.finish().unwrap();
        for _ in 0..2 {
            lab.restart().await.unwrap();
            lab.accept(append(3, (3, last), Vec::new(), last)).await;
            assert_eq!(lab.state(), before, "{last} {is_compacted}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_of_the_leaders_term_shows_at_a_commit_index_beyond_it() {
    let lab = Lab::follower(log(3), 3).await;
    let mut link = lab.dial().0;
    link.send(&snapshot(9, b"installed", |_| ())).await;
    assert!(link.response::<InstallSnapshotResponse>().await.success);
    assert_eq!(lab.state(), BEFORE);
    lab.accept(append(2, (2, 9), Vec::new(), 20)).await;
    assert_eq!(lab.state(), ["installed"]);
}

/// Its blocking queries wait on for the restored state.
#[tokio::test(start_paused = true)]
async fn a_leader_that_restores_is_behind_only_once_its_restore_is_in_doubt() {
    let lab = Lab::leader().await;
    let raft = lab.raft.clone();
    let restore = tokio::spawn(async move { raft.restore(9, Machine::default().image()).await });
    until(|| lab.raft.view().role == Role::Candidate).await;
    assert!(!lab.raft.is_behind_leader() && lab.raft.has_caught_up());
    assert_eq!(soon(restore).await.unwrap(), Err(Error::LeadershipLost));
    assert!(lab.raft.is_behind_leader());
}
