//! Candidates and leaders that are not known as voters.
use proconsul_msgpack::{Wire, to_vec};
use proconsul_raft::{
    Change, Configuration, Entry, Server,
    wire::{AppendEntriesRequest, Header, InstallSnapshotResponse, VoteRequest, VoteResponse},
};
use tokio::time::sleep;

use crate::{
    lab::{Lab, OURS, TIMEOUT, soon, until},
    link::{append, candidacy, commands, founders, heartbeat, log, snapshot, voter},
};

/// A request for a vote, as proconsul sends it.
#[derive(Default, Wire)]
struct Addressed {
    #[wire(embed)]
    request: VoteRequest,
    #[wire("VoterID", omit_empty)]
    voter_id: String,
}

/// A follower of `a` that knows `c` as a non-voter.
async fn follower() -> Lab {
    let mut entries = log(3);
    entries[0].data = founders().changed(&Change::Add(Server { voter: false, ..voter("c") })).encode();
    Lab::follower(entries, 3).await
}

fn from(id: &str, request: AppendEntriesRequest) -> AppendEntriesRequest {
    AppendEntriesRequest { header: Header::new(id, id), ..request }
}

#[tokio::test(start_paused = true)]
async fn a_stranger_gets_a_vote_only_if_its_log_is_longer_and_it_knows_this_voter() {
    for (candidate, voter_id, last, waited, granted) in [
        ("stranger", "", 4, 8, false),
        ("stranger", "another", 4, 8, false),
        ("stranger", OURS, 3, 8, false),
        ("stranger", OURS, 4, 4, false),
        ("stranger", OURS, 4, 8, true),
        ("c", "", 4, 8, false),
        ("c", OURS, 4, 2, true),
        ("b", "another", 4, 2, false),
    ] {
        let lab = follower().await;
        sleep(TIMEOUT * waited).await;
        let request = to_vec(&Addressed { request: candidacy(candidate, 7, last), voter_id: voter_id.into() }).unwrap();
        for kind in [4, 1] {
            let mut link = lab.dial().0;
            link.send(&[&[kind], &request[..]].concat()).await;
            assert_eq!(
                link.response::<VoteResponse>().await.granted,
                granted,
                "{candidate} {voter_id:?} {last} {waited}"
            );
        }
        assert_eq!(lab.raft.view().term == 7, granted);
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_of_another_cluster_changes_nothing() {
    let theirs = Configuration { servers: vec![voter("c"), voter("stranger"), Server { voter: false, ..voter(OURS) }] };
    // Their log has the same positions, with other content.
    let mut entries = log(5);
    entries.iter_mut().for_each(|entry| entry.data = "theirs".into());
    entries[0].data = theirs.encode();
    for id in ["stranger", "c"] {
        let lab = follower().await;
        let before = (lab.state(), lab.entries().await, lab.raft.view());
        assert!(!lab.offer(from(id, heartbeat(7))).await.success);
        for (previous, asked_for) in [((2, 3), 2), ((2, 2), 0), ((0, 0), 0)] {
            let response = lab.offer(from(id, append(7, previous, entries[previous.1 as usize..].to_vec(), 5))).await;
            assert_eq!((response.success, response.last_log), (false, asked_for));
        }
        let (mut link, served) = lab.dial();
        link.send(&snapshot(9, b"theirs", |it| {
            (it.header, it.term, it.configuration) = (Header::new(id, id), 7, theirs.encode())
        }))
        .await;
        assert!(soon(served).await.unwrap().is_err());
        assert_eq!((lab.state(), lab.entries().await, lab.raft.view()), before);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_leader_is_followed_once_it_repeats_an_entry_of_this_log() {
    let lab = follower().await;
    let asked_for = lab.offer(from("d", append(7, (2, 5), commands(7, 6..=6), 6))).await.last_log;
    assert_eq!(asked_for, 2);
    lab.accept(from("d", append(7, (2, 2), [commands(2, 3..=5), commands(7, 6..=6)].concat(), 6))).await;
    lab.accept(from("d", heartbeat(7))).await;
    assert_eq!(lab.state(), ["2/2", "2/3", "2/4", "2/5", "7/6"]);
}

#[tokio::test(start_paused = true)]
async fn an_unknown_leader_is_followed_if_its_snapshot_shares_a_voter() {
    for shared in [OURS, "b"] {
        let (lab, now) = (follower().await, Configuration { servers: vec![voter("d"), voter(shared)] });
        let mut link = lab.dial().0;
        link.send(&snapshot(9, b"newer", |it| {
            (it.header, it.term, it.configuration) = (Header::new("d", "d"), 7, now.encode())
        }))
        .await;
        assert!(link.response::<InstallSnapshotResponse>().await.success);
        lab.accept(from("d", append(7, (2, 9), commands(7, 10..=10), 10))).await;
        assert_eq!(lab.state(), ["newer", "7/10"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_non_voter_that_deposes_this_leader_with_its_term_is_not_followed_for_that() {
    let lab = Lab::leader().await;
    lab.peers.get("c").term = 7;
    let _deposed = soon(lab.raft.change(Change::Add(Server { voter: false, ..voter("c") }))).await;
    until(|| lab.raft.view().term == 7).await;
    let theirs = vec![Entry { data: "theirs".into(), ..commands(7, 4..=4).remove(0) }];
    assert!(!lab.offer(from("c", append(7, (2, 3), theirs, 4))).await.success);
}
