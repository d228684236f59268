//! A long log that is committed in one step, as after an import from Consul, which stores no commit index.
use std::{fs, os::unix::fs::FileExt};

use proconsul_raft::{Entry, PROPOSALS_MAX, wire::Request};

use crate::{
    lab::{Lab, until},
    link::{append, commands, encoded, log},
};

/// The server stops when it reads the damaged last entry, so its state shows what it had applied by then.
#[tokio::test(start_paused = true)]
async fn a_backlog_is_read_only_as_fast_as_it_is_applied() {
    const LAST: u64 = 12;
    let mut lab = Lab::follower(log(1), 1).await;
    for entry in commands(2, 2..=LAST) {
        let previous = lab.raft.progress().last;
        let entry = Entry { extensions: vec![1; 600 << 10].into(), ..entry };
        lab.accept(append(2, (previous.term, previous.index), vec![entry], 1)).await;
    }
    lab.restart().await.unwrap();
    let files = fs::read_dir(lab.directory.path().join("log")).unwrap().map(|file| file.unwrap().path());
    let newest = files.filter(|path| path.extension().is_some_and(|ending| ending == "seg")).max().unwrap();
    fs::File::options().write(true).open(newest).unwrap().write_all_at(b"damage", 1000).unwrap();

    let mut link = lab.dial().0;
    link.send(&encoded(&Request::AppendEntries(append(2, (2, LAST), Vec::new(), LAST)))).await;
    until(|| lab.raft.view().failure.is_some()).await;
    assert!(lab.raft.progress().applied.index >= LAST - 2, "{:?}", lab.state());
}

#[tokio::test(start_paused = true)]
async fn a_backlog_of_more_entries_than_a_leader_has_proposals_is_applied_whole() {
    let last = PROPOSALS_MAX as u64 + 2000;
    let lab = Lab::follower(log(1), 1).await;
    for entries in commands(2, 2..=last).chunks(1024) {
        let previous = lab.raft.progress().last;
        lab.accept(append(2, (previous.term, previous.index), entries.to_vec(), 1)).await;
    }
    lab.accept(append(2, (2, last), Vec::new(), last)).await;
    until(|| lab.raft.progress().applied.index == last).await;
    assert!(lab.state().into_iter().eq((2..=last).map(|index| format!("2/{index}"))));
}
