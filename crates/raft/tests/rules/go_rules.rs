//! Rules without which a cluster with hashicorp/raft's servers diverges, hangs or panics.
use std::pin::pin;

use bytes::Bytes;
use futures_util::future::try_join;
use proconsul_msgpack::Time;
use proconsul_raft::{
    Change, Entry, Role, Server,
    wire::{Request, VoteResponse},
};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    lab::{Lab, TIMEOUT, soon, until},
    link::{append, candidacy, commands, founders, heartbeat, log, voter},
    peer::Script,
};

#[tokio::test(start_paused = true)]
async fn a_follower_is_told_no_commit_beyond_the_request() {
    let lab = Lab::follower(log(3), 3).await;
    lab.peers.get("b").store(&log(20));
    lab.peers.get("b").script = Script::StallDisk;
    lab.elect().await;
    // More than one request holds.
    for _ in 0..4 {
        lab.write("x".repeat(600 << 10)).await;
    }
    sleep(TIMEOUT).await;
    lab.script(&Script::Follow);
    lab.replicated_to("b").await;

    let entries = lab.entries().await;
    let b = lab.peers.get("b");
    assert_eq!(b.applied, entries);
    assert!(b.appends().any(|request| request.is_heartbeat()));
    assert_eq!(b.appends().find(|request| request.leader_commit_index > request.covered().index), None);
}

#[tokio::test(start_paused = true)]
async fn a_commit_beyond_the_request_does_not_commit_the_own_tail() {
    let lab = Lab::follower(log(6), 2).await;
    lab.accept(append(3, (2, 3), Vec::new(), 5)).await;
    assert_eq!(lab.state(), ["2/2", "2/3"]);
    lab.accept(append(3, (2, 3), commands(3, 4..=5), 5)).await;
    assert_eq!(lab.state(), ["2/2", "2/3", "3/4", "3/5"]);
}

/// Returns the snapshots that a leader with one at 20 sends to a follower whose log agrees up to 90 and goes on to 95.
async fn snapshots_for_a_follower_compacted_to(index: u64) -> Vec<u64> {
    let lab = Lab::follower([log(90), commands(3, 91..=100)].concat(), 20).await;
    lab.compact().await;
    lab.peers.get("b").store(&log(95));
    lab.peers.get("b").compact(index);
    lab.elect().await;
    lab.replicated_to("b").await;
    lab.peers.get("b").snapshots()
}

#[tokio::test(start_paused = true)]
async fn the_common_entry_is_sought_from_the_top_down() {
    assert_eq!(snapshots_for_a_follower_compacted_to(89).await, Vec::<u64>::new());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_compacted_the_common_entry_gets_no_older_snapshot() {
    assert_eq!(snapshots_for_a_follower_compacted_to(90).await, [101]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_applied_less_than_its_follower_sends_no_older_snapshot() {
    let lab = Lab::follower([log(90), commands(3, 91..=100)].concat(), 20).await;
    lab.compact().await;
    lab.peers.get("b").store(&log(95));
    lab.peers.get("b").compact(90);
    lab.peers.get("a").script = Script::StallDisk;
    lab.win().await;
    sleep(TIMEOUT * 3 / 2).await;
    lab.script(&Script::Follow);
    lab.replicated_to("b").await;
    assert_eq!(lab.peers.get("b").snapshots(), [101]);
}

#[tokio::test(start_paused = true)]
async fn extensions_without_content_travel_as_nil() {
    let lab = Lab::leader().await;
    lab.write("plain").await;
    soon(lab.raft.barrier()).await.unwrap();
    soon(lab.raft.propose("chunk".into(), "1 of 2".into())).await.unwrap();
    lab.replicated_to("b").await;

    let b = lab.peers.get("b");
    let count = |bytes: &[u8]| b.received.windows(bytes.len()).filter(|window| *window == bytes).count();
    let without = b.appends().flat_map(|request| &request.entries).filter(|entry| entry.data != "chunk");
    assert_eq!(count(b"Extensions\xc0"), without.count());
    assert_eq!(b.log[&7].extensions, "1 of 2");
}

#[tokio::test(start_paused = true)]
async fn a_change_is_one_entry_and_waits_until_the_last_is_committed() {
    let lab = Lab::leader().await;
    lab.script(&Script::StallDisk);
    let (add, remove) = (Change::Add(Server { voter: false, ..voter("c") }), Change::Remove("a".to_owned()));
    let mut changes = pin!(try_join(lab.raft.change(add.clone()), lab.raft.change(remove.clone())));
    timeout(TIMEOUT, &mut changes).await.expect_err("no quorum has the first");
    assert_eq!(lab.raft.progress().last.index, 5);

    lab.script(&Script::Follow);
    soon(changes).await.unwrap();
    lab.replicated_to("b").await;
    let sent: Vec<_> = lab.peers.get("b").log.range(5..).map(|(_, entry)| (entry.kind, entry.data.clone())).collect();
    let expected = [founders().changed(&add), founders().changed(&add).changed(&remove)];
    assert_eq!(sent, expected.map(|configuration| (Entry::CONFIGURATION, configuration.encode())));
}

#[tokio::test(start_paused = true)]
async fn a_conflict_without_a_previous_entry_does_not_end_replication() {
    for compacted in [false, true] {
        let lab = Lab::follower(log(10), 10).await;
        if compacted {
            lab.compact().await;
        }
        lab.peers.get("b").script = Script::Conflict;
        lab.elect().await;
        for _ in 0..3 {
            lab.write("meanwhile").await;
            sleep(TIMEOUT / 2).await;
        }
        lab.script(&Script::Follow);
        lab.replicated_to("b").await;
        assert_eq!(lab.peers.get("b").snapshots().is_empty(), !compacted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_without_a_previous_entry_succeeds_on_any_log() {
    Lab::empty().await.accept(heartbeat(2)).await;
    let lab = Lab::follower(log(10), 10).await;
    lab.compact().await;
    lab.accept(heartbeat(3)).await;
    lab.accept(append(3, (0, 0), log(4), 4)).await;
    assert_eq!((lab.raft.progress().last.index, lab.state().len()), (10, 9));
}

#[tokio::test(start_paused = true)]
async fn the_term_that_a_refused_pre_vote_repeats_is_not_adopted() {
    let lab = Lab::follower(log(3), 3).await;
    until(|| lab.peers.get("b").requests.len() >= 3).await;
    assert_eq!(lab.raft.view().term, 2);
    assert!(lab.peers.get("b").requests.iter().all(|request| matches!(request, Request::PreVote(it) if it.term == 3)));

    lab.peers.get("b").term = 9;
    until(|| lab.raft.view().term == 9).await;
}

#[tokio::test(start_paused = true)]
async fn a_configuration_is_stored_and_passed_on_in_its_original_bytes() {
    // `c` is staging, which reads as a non-voter, and the keys are in an order of their own.
    let original = b"\x81\xa7Servers\x94\
        \x83\xa2ID\xa4ours\xa7Address\xa4ours\xa8Suffrage\x00\x83\xa2ID\xa1a\xa7Address\xa1a\xa8Suffrage\x00\
        \x83\xa2ID\xa1b\xa7Address\xa1b\xa8Suffrage\x00\x83\xa2ID\xa1c\xa7Address\xa1c\xa8Suffrage\x02";
    let mut entries = log(3);
    (entries[2].kind, entries[2].data) = (Entry::CONFIGURATION, Bytes::from_static(original));
    entries[2].appended_at = Time::from_unix(1_700_000_000, 123_456_789);
    let mut lab = Lab::follower(entries.clone(), 3).await;
    lab.restart().await.unwrap();
    assert_eq!(lab.raft.view().configuration.server("c"), Some(&Server { voter: false, ..voter("c") }));
    lab.elect().await;
    lab.replicated_to("c").await;
    assert_eq!(lab.peers.get("c").applied[..3], entries);
}

#[tokio::test(start_paused = true)]
async fn only_a_voter_of_the_configuration_gets_a_vote() {
    let mut entries = log(3);
    entries[0].data = founders().changed(&Change::Add(Server { voter: false, ..voter("c") })).encode();
    let lab = Lab::follower(entries, 3).await;
    sleep(TIMEOUT * 2).await;
    for (candidate, granted, term) in [("stranger", false, 2), ("c", false, 2), ("b", true, 7)] {
        for ask in [Request::PreVote, Request::Vote] {
            let response: VoteResponse = lab.dial().0.call(ask(candidacy(candidate, 7, 3))).await;
            assert_eq!(response.granted, granted, "{candidate}");
        }
        assert_eq!(lab.raft.view().term, term, "{candidate}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_does_not_resume_its_term() {
    let mut lab = Lab::leader().await;
    soon(lab.raft.shutdown()).await;
    lab.peers.each(|peer| peer.requests.clear());
    lab.restart().await.unwrap();
    sleep(TIMEOUT * 3).await;
    assert_eq!((lab.raft.view().role, lab.peers.get("a").appends().count()), (Role::Follower, 0));
    lab.elect().await;
    assert_eq!(lab.raft.view().term, 4);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_holds_barriers_and_changes_until_a_quorum_has_its_first_entry() {
    let lab = Lab::follower(log(3), 3).await;
    lab.script(&Script::StallDisk);
    lab.win().await;
    let mut held = pin!(try_join(lab.raft.barrier(), lab.raft.change(Change::Add(voter("c")))));
    timeout(TIMEOUT, &mut held).await.expect_err("they neither fail nor succeed");
    assert_eq!(lab.raft.progress().last.index, 4);
    lab.script(&Script::Follow);
    soon(held).await.unwrap();
}

/// A Go follower campaigns after one to three timeouts.
#[tokio::test(start_paused = true)]
async fn a_follower_campaigns_as_early_as_a_go_server() {
    let heard = Instant::now();
    Lab::follower(log(3), 3).await.win().await;
    assert!((TIMEOUT / 2..TIMEOUT * 3 / 2).contains(&heard.elapsed()), "{:?}", heard.elapsed());
}
