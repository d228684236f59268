//! A server gets a vote only after its log has caught up with the leader's.
use std::{collections::BTreeMap, io, pin::pin, sync::Arc};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_raft::{
    Change, Configuration, Connect, Entry, Error, Options, Raft, Server, Stream, storage::FileSystem, wire::Request,
};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::{
    lab::{Lab, TIMEOUT, soon, until},
    link::{founders, heartbeat, voter},
    machine::Machine,
    peer::Script,
};

fn non_voter(id: &str) -> Server {
    Server { voter: false, ..voter(id) }
}

fn listed(raft: &Raft, id: &str) -> Option<Server> {
    raft.view().configuration.server(id).cloned()
}

/// Returns the text with which a change is refused.
async fn refusal(change: impl Future<Output = Result<(), Error>>) -> String {
    match soon(change).await {
        Err(Error::Refused(text)) => text,
        other => panic!("the change ended with {other:?}"),
    }
}

/// The scripted peer behaves as hashicorp/raft's followers do.
#[tokio::test(start_paused = true)]
async fn a_new_voter_first_catches_up_by_entries_or_by_a_snapshot() {
    for is_compacted in [false, true] {
        let lab = Lab::leader().await;
        if is_compacted {
            lab.write_beyond_the_bound().await;
            lab.compact().await;
        }
        lab.peers.get("c").script = Script::StallTransfers;
        let mut adding = pin!(lab.raft.change(Change::Add(voter("c"))));
        timeout(TIMEOUT, &mut adding).await.expect_err("it responds to heartbeats, but stores nothing");
        assert_eq!(listed(&lab.raft, "c"), Some(non_voter("c")));

        lab.script(&Script::Follow);
        soon(adding).await.unwrap();
        let expected = [non_voter("c"), voter("c")].map(|server| founders().changed(&Change::Add(server)));
        let appended: Vec<_> = lab.entries().await.iter().filter_map(Entry::configuration).collect();
        assert!(appended.ends_with(&expected), "{appended:?}");
        assert_eq!(lab.peers.get("c").snapshots().is_empty(), !is_compacted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_does_not_catch_up_stays_a_non_voter_and_the_error_says_why() {
    let lab = Lab::leader().await;
    let add = || lab.raft.change(Change::Add(voter("c")));
    lab.peers.get("c").exit();
    assert!(refusal(add()).await.contains("connection refused"));
    lab.peers.get("c").restart();
    lab.peers.get("c").script = Script::StallDisk;
    assert!(refusal(add()).await.contains("matches only up to index 0"));
    assert_eq!(listed(&lab.raft, "c"), Some(non_voter("c")));

    lab.script(&Script::Follow);
    soon(add()).await.unwrap();
    assert_eq!(listed(&lab.raft, "c"), Some(voter("c")));
}

#[tokio::test(start_paused = true)]
async fn a_non_voter_that_had_caught_up_gets_no_vote_once_it_is_unreachable() {
    // It has exited, or the promotion has a wrong address.
    for address in ["c", "d"] {
        let lab = Lab::leader().await;
        soon(lab.raft.change(Change::Add(non_voter("c")))).await.unwrap();
        lab.replicated_to("c").await;
        lab.peers.get(address).exit();
        let promotion = Change::Add(Server { address: address.into(), ..voter("c") });
        assert!(refusal(lab.raft.change(promotion)).await.contains("connection refused"));
        assert!(!lab.raft.view().configuration.is_voter("c"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_is_not_checked_when_its_address_changes() {
    let lab = Lab::leader().await;
    lab.peers.get("d").exit();
    let moved = Server { address: "d".into(), ..voter("b") };
    soon(lab.raft.change(Change::Add(moved.clone()))).await.unwrap();
    assert_eq!(listed(&lab.raft, "b"), Some(moved));
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_a_new_voter_blocks_no_write_no_change_and_no_transfer() {
    let lab = Lab::leader().await;
    lab.peers.get("c").script = Script::Pause;
    let raft = lab.raft.clone();
    let adding = tokio::spawn(async move { raft.change(Change::Add(voter("c"))).await });
    until(|| listed(&lab.raft, "c").is_some()).await;

    lab.write("meanwhile").await;
    soon(lab.raft.change(Change::Add(voter("d")))).await.unwrap();
    // The scripted peer never campaigns, so the transfer fails after it has sent its request.
    soon(lab.raft.transfer(Some("a"))).await.unwrap_err();
    assert!(lab.peers.get("a").requests.iter().any(|request| matches!(request, Request::TimeoutNow(_))));
    assert!(!adding.is_finished());

    // The removal is not undone when the server catches up after all.
    soon(lab.raft.change(Change::Remove("c".into()))).await.unwrap();
    lab.script(&Script::Follow);
    assert!(refusal(async { adding.await.unwrap() }).await.contains("another change removed it"));
    assert_eq!(listed(&lab.raft, "c"), None);
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_a_new_voter_ends_with_the_leadership() {
    let lab = Lab::leader().await;
    lab.peers.get("c").exit();
    let mut adding = pin!(lab.raft.change(Change::Add(voter("c"))));
    timeout(TIMEOUT, &mut adding).await.expect_err("it waits for the server");
    lab.accept(heartbeat(4)).await;
    assert_eq!(soon(adding).await, Err(Error::LeadershipLost));
}

/// Real servers that reach each other in memory. A server's address is its id.
#[derive(Default)]
struct Site(Mutex<BTreeMap<String, Raft>>);

impl Connect for Site {
    fn connect<'a>(&'a self, _: &'a str, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let raft = self.0.lock().get(address).cloned().ok_or(io::ErrorKind::ConnectionRefused)?;
            let (near, far) = tokio::io::duplex(1 << 16);
            tokio::spawn(async move { raft.serve(far).await });
            Ok(Box::new(near) as Box<dyn Stream>)
        })
    }
}

impl Site {
    /// Starts a cluster of one from `directory`, and commits `commands`.
    async fn start(self: &Arc<Self>, id: &str, directory: &TempDir, commands: &[&'static str]) -> (Raft, Arc<Machine>) {
        let (options, machine) = (Options::new(id, id, directory.path()), Arc::new(Machine::default()));
        let raft = Raft::start(options, Arc::new(FileSystem), self.clone(), machine.clone()).await.unwrap();
        if !raft.has_state() {
            raft.bootstrap(Configuration { servers: vec![voter(id)] }).await.unwrap();
        }
        until(|| raft.serves()).await;
        for command in commands {
            soon(raft.propose((*command).into(), Bytes::new())).await.unwrap();
        }
        self.0.lock().insert(id.to_owned(), raft.clone());
        (raft, machine)
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_of_one_survives_a_mistyped_address_and_a_server_with_another_history() {
    let (site, directories) = (Arc::new(Site::default()), [(); 2].map(|()| TempDir::new().unwrap()));
    // The restart puts `a` into a later term. Both logs have entries of term 2 at the same indexes.
    soon(site.start("a", &directories[0], &["a1", "a2", "a3"]).await.0.shutdown()).await;
    let (a, _) = site.start("a", &directories[0], &[]).await;
    let (b, state_of_b) = site.start("b", &directories[1], &["b1", "b2"]).await;

    for (id, cause) in [("mistyped", "connection refused"), ("b", "of another cluster")] {
        let text = refusal(a.change(Change::Add(voter(id)))).await;
        assert!(text.contains(cause), "{text}");
        soon(a.propose("later".into(), Bytes::new())).await.unwrap();
        sleep(TIMEOUT).await;
        soon(a.change(Change::Remove(id.into()))).await.unwrap();
    }
    assert!(a.leads() && b.leads());
    assert_eq!(*state_of_b.0.lock(), ["b1", "b2"]);
}
