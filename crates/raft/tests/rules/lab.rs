//! The server under test, with its directory and its peers. The paused clock stands still while the disk works.
use std::{io, panic::Location, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_raft::{
    Entry, Options, Raft, Role, StartError,
    storage::FileSystem,
    wire::{AppendEntriesRequest, AppendEntriesResponse, Request},
};
use tempfile::TempDir;
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use crate::{
    link::{Link, append, log},
    machine::Machine,
    peer::{Peers, Script},
};

/// Id of the server under test.
pub(crate) const OURS: &str = "ours";
/// Its heartbeat timeout.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two looks at a condition. All that needs no timer has happened after it.
pub(crate) const TICK: Duration = Duration::from_millis(5);
/// Longest wait on the paused clock.
const PATIENCE: Duration = Duration::from_secs(10);

pub(crate) struct Lab {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) directory: TempDir,
    /// Heartbeat timeout of the next start.
    pub(crate) timeout: Duration,
    machine: Arc<Machine>,
}

impl Lab {
    pub(crate) async fn empty() -> Self {
        let (directory, peers, machine) = (tempfile::tempdir().unwrap(), Arc::new(Peers::new()), Arc::default());
        let raft = start(directory.path(), TIMEOUT, &peers, &machine).await.unwrap();
        Self { raft, peers, directory, timeout: TIMEOUT, machine }
    }

    /// A follower of `a` in the term of the last entry. No peer grants it a vote.
    pub(crate) async fn follower(entries: Vec<Entry>, commit: u64) -> Self {
        let lab = Self::empty().await;
        lab.peers.get("a").store(&entries);
        lab.accept(append(entries.last().unwrap().term, (0, 0), entries, commit)).await;
        lab
    }

    /// The leader of term 3, whose first entry has index 4.
    pub(crate) async fn leader() -> Self {
        let lab = Self::follower(log(3), 3).await;
        lab.elect().await;
        lab
    }

    /// Lets the server win one election.
    pub(crate) async fn win(&self) {
        self.peers.each(|peer| peer.grants_votes = true);
        until(|| self.raft.view().role == Role::Leader).await;
        self.peers.each(|peer| peer.grants_votes = false);
    }

    /// Lets the server win one election, and waits until it serves.
    pub(crate) async fn elect(&self) {
        self.win().await;
        until(|| self.raft.leads()).await;
    }

    pub(crate) fn script(&self, script: &Script) {
        self.peers.each(|peer| peer.script = script.clone());
    }

    pub(crate) async fn restart(&mut self) -> Result<(), StartError> {
        soon(self.raft.shutdown()).await;
        self.machine = Arc::default();
        self.raft = start(self.directory.path(), self.timeout, &self.peers, &self.machine).await?;
        Ok(())
    }

    /// Opens a connection to the server. The task ends with the result of [`Raft::serve`].
    pub(crate) fn dial(&self) -> (Link, JoinHandle<io::Result<()>>) {
        let ((link, stream), raft) = (Link::new(), self.raft.clone());
        (link, tokio::spawn(async move { raft.serve(stream).await }))
    }

    /// Sends a request that must succeed, and lets the server apply what it commits.
    pub(crate) async fn accept(&self, request: AppendEntriesRequest) {
        let response = self.offer(request).await;
        assert!(response.success, "{response:?}");
        sleep(TICK).await;
    }

    pub(crate) async fn offer(&self, request: AppendEntriesRequest) -> AppendEntriesResponse {
        self.dial().0.call(Request::AppendEntries(request)).await
    }

    /// Commits a command, and returns its index.
    pub(crate) async fn write(&self, command: impl Into<Bytes>) -> u64 {
        soon(self.raft.propose(command.into(), Bytes::new())).await.unwrap().0.index
    }

    /// Commits an entry that is larger than a segment, and adds nothing to a snapshot. It is kept for no follower.
    pub(crate) async fn write_beyond_the_bound(&self) {
        soon(self.raft.propose(Bytes::new(), vec![1; 70_000].into())).await.unwrap();
    }

    /// Waits until a peer has committed the server's whole log.
    pub(crate) async fn replicated_to(&self, id: &str) {
        until(|| self.peers.get(id).committed == self.raft.progress().last.index).await;
    }

    pub(crate) async fn compact(&self) {
        soon(self.raft.snapshot()).await.unwrap();
        sleep(TICK).await;
    }

    pub(crate) async fn entries(&self) -> Vec<Entry> {
        self.raft.entries(1..self.raft.progress().last.index + 1).await.unwrap()
    }

    /// Commands in the state machine.
    pub(crate) fn state(&self) -> Vec<String> {
        self.machine.0.lock().clone()
    }
}

async fn start(
    directory: &Path,
    timeout: Duration,
    peers: &Arc<Peers>,
    machine: &Arc<Machine>,
) -> Result<Raft, StartError> {
    let mut options = Options::new(OURS, OURS, directory);
    (options.heartbeat_timeout, options.trailing_logs, options.segment_bytes, options.seed) = (timeout, 2, 64 << 10, 1);
    Raft::start(options, Arc::new(FileSystem), peers.clone(), machine.clone()).await
}

#[track_caller]
pub(crate) fn soon<T>(future: impl Future<Output = T>) -> impl Future<Output = T> {
    let (caller, future) = (Location::caller(), Box::pin(future));
    async move { timeout(PATIENCE, future).await.unwrap_or_else(|_| panic!("waited in vain at {caller}")) }
}

#[track_caller]
pub(crate) fn until(condition: impl Fn() -> bool) -> impl Future<Output = ()> {
    soon(async move {
        while !condition() {
            sleep(TICK).await;
        }
    })
}
