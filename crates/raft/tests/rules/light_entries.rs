//! Entries that are applied on the thread of a `RaftRuntime`. These tests have real threads, files and time.
use std::{
    io,
    sync::{Arc, Barrier},
    thread,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_raft::{
    Configuration, Connect, Entry, Image, Options, Output, Raft, RaftRuntime, Server, StateMachine, Stream,
    storage::FileSystem,
};
use tokio::sync::Notify;

/// A state machine without a state. The output of an entry is the name of the thread that applied it.
struct ThreadNames {
    has_stalled: Notify,
    /// Holds the command `stall`.
    release: Barrier,
}

struct Nothing;

impl Image for Nothing {
    fn write(&self, _: &mut dyn io::Write) -> io::Result<()> {
        Ok(())
    }
}

impl Connect for Nothing {
    fn connect<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(std::future::pending())
    }
}

impl StateMachine for ThreadNames {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        if entries.iter().any(|entry| entry.data == "stall") {
            self.has_stalled.notify_one();
            self.release.wait();
        }
        Ok(entries.iter().map(|_| Box::new(thread::current().name().unwrap().to_owned()) as Output).collect())
    }

    fn schedule(&self, job: Box<dyn FnOnce() + Send>) {
        thread::Builder::new().name("scheduled".into()).spawn(job).unwrap();
    }

    fn are_light(&self, entries: &[Entry]) -> bool {
        entries.iter().all(|entry| entry.kind == Entry::COMMAND && entry.data != "heavy")
    }

    fn image(&self) -> Arc<dyn Image> {
        Arc::new(Nothing)
    }

    fn read(&self, _: &mut dyn io::Read) -> io::Result<Arc<dyn Image>> {
        Ok(self.image())
    }

    fn replace(&self, _: u64, _: Arc<dyn Image>) {}
}

#[tokio::test]
async fn a_light_entry_is_applied_on_rafts_thread_and_commits_go_on_if_it_stalls() {
    let runtime = RaftRuntime::start("lane").unwrap();
    let directory = tempfile::tempdir().unwrap();
    let machine = Arc::new(ThreadNames { has_stalled: Notify::new(), release: Barrier::new(2) });
    let options = Options::new("a", "a:1", directory.path());
    let starting = Raft::start(options, Arc::new(FileSystem), Arc::new(Nothing), Arc::clone(&machine) as _);
    let raft = runtime.handle().spawn(starting).await.unwrap().unwrap();
    let servers = vec![Server { id: "a".into(), address: "a:1".into(), voter: true }];
    raft.bootstrap(Configuration { servers }).await.unwrap();
    let mut changes = raft.leader_changes();
    while !raft.leads() {
        changes.changed().await.unwrap();
    }
    let thread_of = |command: &'static str| {
        let proposed = raft.propose(command.into(), Bytes::new());
        async { *proposed.await.unwrap().1.downcast::<String>().unwrap() }
    };
    // On a busy machine a sync may outlast the takeover. Then its thread is still away when the next job begins.
    let mut tries = 0..100;
    while thread_of("light").await != "lane" {
        assert!(tries.next().is_some(), "no light entry was applied on Raft's thread");
    }
    assert_eq!(thread_of("heavy").await, "scheduled");

    let stalled = thread_of("stall");
    machine.has_stalled.notified().await;
    let applied = raft.progress().applied.index;
    let next = thread_of("light");
    while raft.progress().committed < applied + 2 {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    assert_eq!(raft.progress().applied.index, applied, "entries are applied in their order");
    machine.release.wait();
    tokio::join!(stalled, next);
    raft.shutdown().await;
}
