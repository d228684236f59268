//! No second leader is elected while a leader counts on its lease.
use proconsul_msgpack::{Wire, to_vec};
use proconsul_raft::{
    Role,
    wire::{AppendEntriesResponse, Header, Request, VoteResponse},
};
use tokio::time::sleep;

use crate::{
    lab::{Lab, TICK, TIMEOUT, soon, until},
    link::{candidacy, encoded, heartbeat, log},
    peer::Script,
};

/// `TimeoutNow`, as proconsul sends it.
#[derive(Default, Wire)]
struct TimeoutNow {
    #[wire(embed)]
    header: Header,
    term: u64,
}

async fn grants_vote(lab: &Lab, term: u64) -> bool {
    lab.dial().0.call::<VoteResponse>(Request::Vote(candidacy("b", term, 3))).await.granted
}

/// A firewall that resets packets looks the same as an exit.
#[tokio::test(start_paused = true)]
async fn a_follower_keeps_to_the_lease_of_a_leader_that_closes_and_refuses_connections() {
    let lab = Lab::follower(log(3), 3).await;
    lab.peers.get("a").exit();
    lab.accept(heartbeat(2)).await;
    sleep(TIMEOUT / 2).await;
    assert_eq!(lab.peers.get("b").requests, [], "it has campaigned");
    assert!(!grants_vote(&lab, 3).await);
    lab.elect().await;
}

#[tokio::test(start_paused = true)]
async fn a_late_response_with_a_higher_term_does_not_free_a_follower_from_the_lease() {
    let lab = Lab::follower(log(3), 3).await;
    lab.peers.get("b").term = 9;
    lab.peers.get("b").latency = TIMEOUT / 4;
    lab.dial().0.call::<Header>(Request::TimeoutNow(Header::new("a", "a"))).await;
    until(|| !lab.peers.get("b").requests.is_empty()).await;
    lab.accept(heartbeat(4)).await;
    sleep(TIMEOUT / 3).await;
    assert!(!grants_vote(&lab, 10).await);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_casting_a_vote_grants_no_new_lease() {
    let lab = Lab::follower(log(3), 3).await;
    let (mut candidate, mut leader) = (lab.dial().0, lab.dial().0);
    sleep(TIMEOUT * 4 / 5).await;
    // Both requests are read before the engine runs.
    candidate.send(&encoded(&Request::Vote(candidacy("b", 3, 3)))).await;
    leader.send(&encoded(&Request::AppendEntries(heartbeat(2)))).await;
    let has_voted = candidate.response::<VoteResponse>().await.granted;
    assert_ne!(has_voted, leader.response::<AppendEntriesResponse>().await.success);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_sent_timeout_now_has_no_lease_for_the_rest_of_its_term() {
    let lab = Lab::leader().await;
    soon(lab.raft.transfer(Some("b"))).await.expect_err("the scripted peer does not campaign");
    for _ in 0..3 {
        lab.write("still accepted").await;
        soon(lab.raft.confirm()).await.unwrap();
        assert!(!lab.raft.leads());
        sleep(TIMEOUT * 5).await;
    }
    let order = to_vec(&TimeoutNow { header: Header::new("ours", "ours"), term: 3 }).unwrap();
    assert!(lab.peers.get("b").received.windows(order.len()).any(|bytes| bytes == order));

    lab.script(&Script::Pause);
    until(|| lab.raft.view().role != Role::Leader).await;
    lab.script(&Script::Follow);
    lab.elect().await;
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_reaches_no_server_leaves_the_lease() {
    let lab = Lab::leader().await;
    lab.replicated_to("b").await;
    sleep(TICK).await;
    lab.peers.get("b").exit();
    assert!(soon(lab.raft.transfer(Some("b"))).await.unwrap_err().to_string().contains("TimeoutNow"));
    assert!(lab.raft.leads());
}

/// The sender has been elected again, and has a new lease.
#[tokio::test(start_paused = true)]
async fn timeout_now_of_an_earlier_term_starts_no_election() {
    let lab = Lab::follower(log(3), 3).await;
    lab.accept(heartbeat(4)).await;
    for (term, role) in [(2, Role::Follower), (4, Role::Candidate)] {
        let (mut link, order) = (lab.dial().0, to_vec(&TimeoutNow { header: Header::new("a", "a"), term }).unwrap());
        link.send(&[&[3], &order[..]].concat()).await;
        soon(link.read(|decoder| decoder.value::<String>().unwrap())).await.unwrap();
        assert_eq!(lab.raft.view().role, role, "{term}");
    }
}
