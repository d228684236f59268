//! A server answers no read that it cannot vouch for.
use std::pin::pin;

use futures_util::{FutureExt, future::try_join_all};
use proconsul_raft::{
    Change, Error, Role, Server,
    wire::{Request, VoteRequest, VoteResponse},
};
use tokio::time::{Instant, advance, sleep, timeout};

use crate::{
    lab::{Lab, TICK, TIMEOUT, soon, until},
    link::{append, candidacy, commands, heartbeat, log, voter},
    peer::Script,
};

#[tokio::test(start_paused = true)]
async fn a_restarted_follower_has_caught_up_only_with_all_that_is_committed() {
    let mut lab = Lab::follower(log(4), 3).await;
    assert!(lab.raft.has_caught_up());
    lab.restart().await.unwrap();
    assert_eq!((lab.raft.has_caught_up(), lab.raft.last_contact()), (false, None));
    let too_little = [
        ("a heartbeat", heartbeat(3)),
        ("a new leader's commit index, which may lag", append(3, (2, 4), Vec::new(), 3)),
        ("a part of the committed entries", append(3, (2, 4), commands(3, 5..=6), 9)),
        ("a commit index that may be cut to the entries", append(3, (3, 6), commands(3, 7..=8), 8)),
    ];
    for (name, request) in too_little {
        lab.accept(request).await;
        assert!(!lab.raft.has_caught_up(), "{name}");
    }
    lab.accept(append(3, (3, 8), commands(3, 9..=10), 9)).await;
    assert!(lab.raft.has_caught_up());
    assert_eq!(lab.state().last().unwrap(), "3/9");
    sleep(TIMEOUT * 3).await;
    assert!(lab.raft.last_contact().unwrap() >= TIMEOUT * 3);
}

/// A follower takes the first commit index that is not cut to the entries as proof that it has caught up.
#[tokio::test(start_paused = true)]
async fn a_restarted_follower_is_sent_no_commit_index_from_before_its_start() {
    let lab = Lab::leader().await;
    let writing = async {
        loop {
            lab.write("steady").await;
        }
    };
    // The outages end at different moments of the leader's backoff.
    let restarting = async {
        for outage in (25..50).step_by(4).map(|ticks| TICK * ticks) {
            lab.peers.get("b").exit();
            sleep(outage).await;
            let committed = lab.raft.progress().committed;
            lab.peers.get("b").restart();
            until(|| lab.peers.get("b").committed > committed).await;
            for request in lab.peers.get("b").appends() {
                let sent = request.leader_commit_index;
                let is_cut = request.entries.last().is_some_and(|last| last.index == sent);
                assert!(sent == 0 || is_cut || sent >= committed, "after {outage:?}: {sent} of {committed}");
            }
        }
    };
    tokio::select! {
        () = writing => {}
        () = restarting => {}
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_stood_still_knows_that_its_leader_is_overdue_before_its_timers_run() {
    let lab = Lab::follower(log(4), 3).await;
    assert!(!lab.raft.is_leader_overdue());
    // The first poll moves the clock, and lets no other task run.
    advance(TIMEOUT * 3).now_or_never();
    assert!(lab.raft.view().leader.is_some() && lab.raft.is_leader_overdue());
    lab.accept(heartbeat(9)).await;
    assert!(!lab.raft.is_leader_overdue());
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_serves_only_with_all_that_it_acknowledged() {
    let mut lab = Lab::leader().await;
    lab.write("acknowledged").await;
    lab.restart().await.unwrap();
    assert_eq!((lab.raft.leads(), lab.raft.has_caught_up()), (false, false));
    lab.script(&Script::StallDisk);
    lab.win().await;
    let mut read = pin!(lab.raft.confirm());
    timeout(TIMEOUT, &mut read).await.expect_err("heartbeats alone do not tell what is committed");
    assert_eq!((lab.raft.leads(), lab.raft.has_caught_up()), (false, false));

    lab.script(&Script::Follow);
    soon(read).await.unwrap();
    assert_eq!((lab.raft.leads(), lab.raft.has_caught_up()), (true, true));
    assert_eq!(lab.state(), ["2/2", "2/3", "acknowledged"]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_only_non_voters_answer_loses_its_lease_and_steps_down() {
    let lab = Lab::leader().await;
    for id in ["c", "d"] {
        soon(lab.raft.change(Change::Add(Server { voter: false, ..voter(id) }))).await.unwrap();
    }
    sleep(TICK).await;
    for id in ["a", "b"] {
        lab.peers.get(id).script = Script::Pause;
    }
    let mut read = pin!(lab.raft.confirm());
    timeout(TIMEOUT / 2, &mut read).await.expect_err("no quorum confirms it");
    assert!(!lab.raft.leads());
    assert!(lab.raft.last_contact().unwrap() >= TIMEOUT / 2);
    assert_eq!(soon(read).await, Err(Error::NotLeader));
    assert_eq!(lab.raft.view().role, Role::Follower);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stood_still_has_no_lease_from_late_answers() {
    let lab = Lab::leader().await;
    lab.peers.each(|peer| peer.latency = TIMEOUT / 5);
    sleep(TIMEOUT).await;
    assert!(lab.raft.leads());
    lab.script(&Script::Pause);
    advance(TIMEOUT / 2).await;
    assert!(!lab.raft.leads());
    sleep(TICK).await;
    assert!(!lab.raft.leads(), "the lease counts from the request");
}

#[tokio::test(start_paused = true)]
async fn the_lease_has_no_gaps_while_round_trips_take_most_of_it() {
    let lab = Lab::leader().await;
    lab.peers.each(|peer| peer.latency = TIMEOUT * 35 / 100);
    for _ in 0..300 {
        sleep(TIMEOUT / 100).await;
        assert!(lab.raft.leads());
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_votes_for_no_other_during_the_lease_unless_the_leader_asks() {
    let lab = Lab::follower(log(3), 3).await;
    sleep(TIMEOUT / 2).await;
    for leadership_transfer in [false, true] {
        let request = Request::Vote(VoteRequest { leadership_transfer, ..candidacy("b", 3, 3) });
        assert_eq!(lab.dial().0.call::<VoteResponse>(request).await.granted, leadership_transfer);
    }
}

#[tokio::test(start_paused = true)]
async fn all_waiting_reads_share_one_round_that_begins_after_them() {
    let (lab, round) = (Lab::leader().await, TICK * 8);
    lab.peers.each(|peer| peer.latency = round);
    sleep(TIMEOUT).await;
    let heartbeats = || lab.peers.get("a").appends().filter(|request| request.is_heartbeat()).count();
    let earlier = heartbeats();
    until(|| heartbeats() > earlier).await;
    sleep(TICK).await;

    let (begun, before) = (Instant::now(), heartbeats());
    soon(try_join_all((0..1000).map(|_| lab.raft.confirm()))).await.unwrap();
    assert!(begun.elapsed() >= round, "the round that was under way has confirmed them");
    assert!(begun.elapsed() <= round * 2, "they have waited for {:?}", begun.elapsed());
    assert_eq!(heartbeats() - before, 1);
    assert_eq!(lab.raft.progress().last.index, 4, "reads append nothing");
}

#[tokio::test(start_paused = true)]
async fn a_consistent_read_fails_within_the_lease_if_there_is_a_later_term() {
    let lab = Lab::leader().await;
    lab.peers.each(|peer| peer.term = 4);
    assert!(lab.raft.leads());
    assert_eq!(soon(lab.raft.confirm()).await, Err(Error::NotLeader));
    assert!(!lab.raft.leads());
}

#[tokio::test(start_paused = true)]
async fn a_follower_keeps_to_the_lease_across_a_restart() {
    let mut lab = Lab::follower(log(3), 3).await;
    lab.restart().await.unwrap();
    for granted in [false, true] {
        assert_eq!(lab.dial().0.call::<VoteResponse>(Request::Vote(candidacy("b", 3, 3))).await.granted, granted);
        sleep(TIMEOUT * 3 / 5).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_keeps_to_the_longer_lease_of_its_former_timeout() {
    let mut lab = Lab::follower(log(3), 3).await;
    for timeout in [TIMEOUT * 5, TIMEOUT] {
        lab.timeout = timeout;
        lab.restart().await.unwrap();
        sleep(TICK).await;
        lab.accept(heartbeat(2)).await;
    }
    for granted in [false, true] {
        sleep(TIMEOUT * 2).await;
        assert_eq!(lab.dial().0.call::<VoteResponse>(Request::Vote(candidacy("b", 3, 3))).await.granted, granted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_long_timeout_counts_on_consuls_servers_for_half_a_second() {
    let mut lab = Lab::follower(log(3), 3).await;
    lab.timeout = TIMEOUT * 5;
    lab.restart().await.unwrap();
    lab.elect().await;
    for _ in 0..20 {
        sleep(TIMEOUT / 4).await;
        assert!(lab.raft.leads(), "its heartbeats come in time for the short lease");
    }
    lab.script(&Script::Pause);
    sleep(TIMEOUT / 2).await;
    assert!(!lab.raft.leads());
    assert_eq!(lab.raft.view().role, Role::Leader);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_committed_nothing_catches_up_with_a_shorter_log() {
    let lab = Lab::follower(log(6), 0).await;
    lab.script(&Script::StallDisk);
    lab.win().await;
    lab.accept(append(4, (2, 2), commands(4, 3..=4), 3)).await;
    assert!(lab.raft.has_caught_up());
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_an_index_ends_when_it_is_applied_or_the_server_stops() {
    let lab = Lab::follower(log(5), 3).await;
    assert_eq!(lab.raft.wait_applied(3).now_or_never(), Some(Ok(())));

    let (mut fifth, mut sixth) = (pin!(lab.raft.wait_applied(5)), pin!(lab.raft.wait_applied(6)));
    lab.accept(append(2, (2, 5), Vec::new(), 4)).await;
    timeout(TICK, &mut fifth).await.expect_err("the entry is stored, but not committed");
    lab.accept(append(2, (2, 5), Vec::new(), 5)).await;
    soon(fifth).await.unwrap();
    assert_eq!(lab.state().last().unwrap(), "2/5");

    timeout(TICK, &mut sixth).await.expect_err("there is no such entry");
    soon(lab.raft.shutdown()).await;
    assert_eq!(soon(sixth).await, Err(Error::Shutdown));
}
