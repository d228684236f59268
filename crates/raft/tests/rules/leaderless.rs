//! A server that finds no leader logs why, once.
use std::fs;

use proconsul_raft::{Change, Server};
use tempfile::NamedTempFile;
use tokio::time::sleep;
use tracing::{Dispatch, Level, subscriber::DefaultGuard};

use crate::{
    lab::{Lab, OURS, TIMEOUT},
    link::{founders, heartbeat, log, voter},
    peer::Script,
};

/// Collects the warnings of this thread.
struct Warnings {
    file: NamedTempFile,
    _logging: (Dispatch, DefaultGuard),
}

impl Warnings {
    fn collect() -> Self {
        let file = NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_max_level(Level::WARN).with_writer(file.reopen().unwrap());
        // With a single dispatcher, tracing would let the thread of another test decide that nobody wants these events.
        let second_dispatcher = Dispatch::new(tracing_subscriber::registry());
        Self { file, _logging: (second_dispatcher, tracing::subscriber::set_default(subscriber.finish())) }
    }

    /// Lets many elections fail, and returns all warnings about a missing leader so far.
    async fn after_many_timeouts(&self) -> Vec<String> {
        sleep(TIMEOUT * 12).await;
        let text = fs::read_to_string(self.file.path()).unwrap();
        text.lines().filter(|line| line.contains("has no leader")).map(str::to_owned).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_without_a_quorum_logs_each_voters_response_once_in_each_outage() {
    let (warnings, lab) = (Warnings::collect(), Lab::follower(log(3), 3).await);
    lab.peers.get("a").exit();
    let [first] = &warnings.after_many_timeouts().await[..] else { panic!("not exactly one warning") };
    assert!(first.contains("a at a (connection refused)") && first.contains("b at b (denied"), "{first}");

    lab.accept(heartbeat(2)).await;
    lab.peers.get("b").script = Script::Pause;
    let [_, second] = &warnings.after_many_timeouts().await[..] else { panic!("not exactly two warnings") };
    assert!(second.contains("b at b (no response)"), "{second}");
}

#[tokio::test(start_paused = true)]
async fn a_server_that_may_not_campaign_logs_why() {
    let (warnings, _empty) = (Warnings::collect(), Lab::empty().await);
    let [first] = &warnings.after_many_timeouts().await[..] else { panic!("not exactly one warning") };
    assert!(first.contains("belongs to no cluster"), "{first}");

    let mut entries = log(3);
    entries[0].data = founders().changed(&Change::Demote(OURS.into())).encode();
    let non_voter = Lab::follower(entries, 3).await;
    assert_eq!(non_voter.raft.view().configuration.server(OURS), Some(&Server { voter: false, ..voter(OURS) }));
    let [_, second] = &warnings.after_many_timeouts().await[..] else { panic!("not exactly two warnings") };
    assert!(second.contains("not a voter"), "{second}");
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_election_logs_no_such_warning() {
    let (warnings, _leader) = (Warnings::collect(), Lab::leader().await);
    assert_eq!(warnings.after_many_timeouts().await, [""; 0]);
}
