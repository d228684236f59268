//! Deposed leaders, old snapshots, and entries that cannot be applied.
use bytes::Bytes;
use futures_util::{FutureExt, future::join_all};
use proconsul_raft::{
    Entry, Error, Role,
    wire::{AppendEntriesResponse, InstallSnapshotResponse, Request},
};
use tokio::time::sleep;

use crate::{
    lab::{Lab, TICK, TIMEOUT, soon, until},
    link::{append, commands, encoded, founders, heartbeat, log, noop, snapshot},
    machine::{NO_OUTPUT, PANICS, PANICS_IN_APPLY, TWO_OUTPUTS, UNKNOWN},
    peer::Script,
};

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_appends_no_waiting_write_under_a_later_term() {
    let lab = Lab::leader().await;
    lab.script(&Script::StallDisk);
    let propose = |number: usize| lab.raft.propose(format!("waiting {number}").into(), Bytes::new());
    let mut writes: Vec<_> = (0..10).map(propose).collect();
    sleep(TICK).await;
    // No task runs between the heartbeat and these writes: a leader takes them, and its successor is heard while they wait.
    let (mut link, _) = lab.dial();
    link.send(&encoded(&Request::AppendEntries(heartbeat(4)))).await;
    writes.extend((10..2000).map(propose));
    assert!(lab.raft.leads());
    assert!(link.response::<AppendEntriesResponse>().await.success);
    sleep(TICK).await;

    let appended = lab.entries().await.split_off(4);
    assert!((10..2000).contains(&appended.len()), "{} were appended", appended.len());
    assert_eq!(appended.iter().find(|entry| entry.term != 3), None);
    for (number, outcome) in soon(join_all(writes)).await.into_iter().enumerate() {
        let error = outcome.unwrap_err();
        assert!(
            error == Error::LeadershipLost || error == Error::NotLeader && number >= appended.len(),
            "{number}: {error}"
        );
    }

    // They do not come back in its own next term either.
    lab.accept(append(4, (3, 4), commands(4, 5..=5), 5)).await;
    lab.script(&Script::Follow);
    lab.elect().await;
    lab.write("later").await;
    assert_eq!(lab.state(), ["2/2", "2/3", "4/5", "later"]);
}

#[tokio::test(start_paused = true)]
async fn an_old_snapshot_replaces_no_state_and_drops_no_acknowledged_entry() {
    let mut lab = Lab::follower(log(30), 20).await;
    lab.compact().await;
    let before = (lab.state(), lab.entries().await);
    let (mut link, _) = lab.dial();
    // Compacted, applied, the last applied, acknowledged only, the last acknowledged.
    for last in [5, 19, 20, 25, 30] {
        link.send(&snapshot(last, b"old", |_| ())).await;
        assert!(link.response::<InstallSnapshotResponse>().await.success, "a Go leader would send {last} again");
        sleep(TICK).await;
        assert_eq!((lab.state(), lab.entries().await), before, "{last}");
    }
    lab.restart().await.unwrap();
    lab.accept(append(2, (2, 30), Vec::new(), 30)).await;
    assert_eq!(lab.state(), (2..=30).map(|index| format!("2/{index}")).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_entries_overtake_drops_none_of_them() {
    for commit in [3, 7] {
        let mut lab = Lab::follower(log(3), 3).await;
        let ((mut link, _), bytes) = (lab.dial(), snapshot(5, b"2/2\n2/3\n2/4\n2/5", |_| ()));
        let (most, rest) = bytes.split_at(bytes.len() - 1);
        link.send(most).await;
        sleep(TICK).await;
        lab.accept(append(2, (2, 3), commands(2, 4..=8), commit)).await;
        let before = lab.state();
        link.send(rest).await;
        assert!(link.response::<InstallSnapshotResponse>().await.success);
        assert!(lab.state().starts_with(&before));

        lab.restart().await.unwrap();
        lab.accept(append(2, (2, 8), Vec::new(), 8)).await;
        assert_eq!(lab.state(), ["2/2", "2/3", "2/4", "2/5", "2/6", "2/7", "2/8"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_newer_snapshot_is_installed_from_the_current_leader_only() {
    let mut lab = Lab::follower(log(2), 2).await;
    lab.accept(heartbeat(3)).await;
    let (mut link, _) = lab.dial();
    for (term, success, state) in [(2, false, "2/2"), (3, true, "newer")] {
        link.send(&snapshot(9, b"newer", |request| request.term = term)).await;
        let response: InstallSnapshotResponse = link.response().await;
        assert_eq!((response.success, response.term), (success, 3));
        if success {
            lab.accept(append(3, (2, 9), vec![noop(3, 10)], 10)).await;
        }
        assert_eq!(lab.state(), [state]);
    }
    lab.restart().await.unwrap();
    assert_eq!(lab.state(), ["newer"]);
    assert_eq!(*lab.raft.view().configuration, founders());
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_cannot_be_applied_stops_the_server_with_its_name() {
    for (kind, name) in [(Entry::COMMAND, UNKNOWN), (77, "type 77")] {
        let mut entries = log(4);
        (entries[2].kind, entries[2].data) = (kind, UNKNOWN.into());
        let mut lab = Lab::follower(entries, 2).await;
        // A restart does not skip it.
        for _ in 0..2 {
            lab.accept(append(2, (2, 4), Vec::new(), 2)).await;
            lab.dial().0.send(&encoded(&Request::AppendEntries(append(2, (2, 4), Vec::new(), 4)))).await;
            until(|| lab.raft.view().role == Role::Shutdown).await;
            let failure = lab.raft.view().failure.unwrap();
            assert!(failure.contains(name) && failure.contains("index 3"), "{failure}");
            assert_eq!(lab.state(), ["2/2"]);
            assert!(!lab.raft.has_caught_up());
            assert_eq!(soon(lab.raft.barrier()).await, Err(Error::Shutdown));
            lab.restart().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_panics_stops_the_server() {
    let lab = Lab::leader().await;
    lab.write(PANICS).await;
    soon(lab.raft.snapshot()).await.unwrap_err();
    until(|| lab.raft.view().failure.is_some_and(|failure| failure.contains("panicked"))).await;
    assert!(!lab.raft.leads());
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_apply_or_a_wrong_number_of_outputs_stops_the_server() {
    for (command, cause) in [
        (PANICS_IN_APPLY, "up to index 6: a bug in apply"),
        (NO_OUTPUT, "1 outputs for the 2 entries"),
        (TWO_OUTPUTS, "3 outputs for the 2 entries"),
    ] {
        let lab = Lab::leader().await;
        let writes = [command, "next"].map(|command| lab.raft.propose(command.into(), Bytes::new()));
        for outcome in soon(join_all(writes)).await {
            assert_eq!(outcome.unwrap_err(), Error::LeadershipLost, "{command}");
        }
        let failure = lab.raft.view().failure.expect(command);
        assert!(failure.contains(cause), "{failure}");
        assert!(!lab.raft.serves());
    }
}

/// Returns a leader whose first entry no follower stores.
async fn newly_elected() -> Lab {
    let lab = Lab::follower(log(3), 3).await;
    lab.script(&Script::StallDisk);
    lab.win().await;
    lab
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_queues_commands_in_their_order_until_it_serves() {
    let lab = newly_elected().await;
    let writes = ["first", "second"].map(|command| lab.raft.propose(command.into(), Bytes::new()));
    sleep(TIMEOUT / 2).await;
    assert_eq!((lab.raft.serves(), lab.raft.progress().last.index), (false, 4));
    lab.script(&Script::Follow);
    let indexes: Vec<_> = soon(join_all(writes)).await.into_iter().map(|outcome| outcome.unwrap().0.index).collect();
    assert_eq!(indexes, [5, 6]);
    assert_eq!(lab.state(), ["2/2", "2/3", "first", "second"]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_deposed_before_it_serves_refuses_its_queued_commands() {
    let lab = newly_elected().await;
    let write = lab.raft.propose("queued".into(), Bytes::new());
    sleep(TICK).await;
    lab.accept(heartbeat(4)).await;
    assert_eq!(soon(write).await.unwrap_err(), Error::NotLeader);
    lab.script(&Script::Follow);
    lab.elect().await;
    lab.write("later").await;
    assert_eq!(lab.state(), ["2/2", "2/3", "later"]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_and_a_leader_without_a_lease_queue_no_command() {
    let follower = Lab::follower(log(3), 3).await;
    let leader = Lab::leader().await;
    leader.script(&Script::Pause);
    until(|| !leader.raft.serves()).await;
    assert_eq!(leader.raft.view().role, Role::Leader);
    for lab in [follower, leader] {
        let refused = lab.raft.propose("write".into(), Bytes::new()).now_or_never();
        assert_eq!(refused.unwrap().unwrap_err(), Error::NotLeader);
    }
}
