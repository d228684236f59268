//! Recovery from a lost quorum by `peers.json`.
use std::{fs, path::PathBuf};

use proconsul_raft::{Configuration, Entry, Server, StartError, wire::InstallSnapshotResponse};

use crate::{
    lab::{Lab, OURS, until},
    link::{append, founders, log, noop, snapshot, voter},
};

const SURVIVORS: &str = r#"[{"id": "ours", "address": "ours"}, {"id": "c", "address": "c", "non_voter": true}]"#;

fn put(lab: &Lab, content: &str) -> PathBuf {
    let path = lab.directory.path().join("peers.json");
    fs::write(&path, content).unwrap();
    path
}

#[tokio::test(start_paused = true)]
async fn a_survivor_leads_with_its_whole_log_and_the_listed_servers() {
    // With 5, its own snapshot has the position of the recovery's.
    for commit in [2, 5] {
        let mut entries = log(5);
        (entries[3].kind, entries[3].data) = (Entry::CONFIGURATION, founders().encode());
        let mut lab = Lab::follower(entries, commit).await;
        lab.compact().await;
        let path = put(&lab, SURVIVORS);
        let mut expected = vec!["2/2", "2/3", "2/5"];
        for _ in 0..2 {
            lab.restart().await.unwrap();
            assert!(!path.exists());
            assert_eq!(lab.raft.view().configuration.servers, [voter(OURS), Server { voter: false, ..voter("c") }]);
            until(|| lab.raft.leads()).await;
            lab.write("recovered").await;
            expected.push("recovered");
            assert_eq!(lab.state(), expected);
            lab.replicated_to("c").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_faulty_file_is_named_and_changes_nothing() {
    let mut lab = Lab::follower(log(5), 2).await;
    let cases = [
        ("", "must be a list"),
        (r#"["127.0.0.1:8300"]"#, "must be a list"),
        ("[]", "at least one voter"),
        (r#"[{"id": "ours", "address": "ours", "non_voter": true}]"#, "at least one voter"),
        (r#"[{"id": "ours", "address": "ours"}, {"id": "ours", "address": "a"}]"#, "duplicate ID"),
        (r#"[{"id": "a", "address": "a"}]"#, "does not list this server"),
    ];
    for (content, reason) in cases {
        let path = put(&lab, content);
        let error = lab.restart().await.unwrap_err().to_string();
        assert!(error.contains(path.to_str().unwrap()) && error.contains(reason), "{content}: {error}");
        fs::remove_file(path).unwrap();
    }
    lab.restart().await.unwrap();
    assert_eq!((lab.entries().await, &*lab.raft.view().configuration), (log(5), &founders()));
}

#[tokio::test(start_paused = true)]
async fn a_server_without_data_is_not_recovered() {
    let mut lab = Lab::empty().await;
    put(&lab, SURVIVORS);
    assert!(matches!(lab.restart().await, Err(StartError::Peers { reason, .. }) if reason.contains("no data")));
}

#[tokio::test(start_paused = true)]
async fn a_survivor_with_a_longer_tail_of_an_older_term_follows_the_leader() {
    let mut lab = Lab::follower(log(9), 3).await;
    put(&lab, r#"[{"id": "ours", "address": "ours"}, {"id": "a", "address": "a"}]"#);
    lab.restart().await.unwrap();
    // The other survivor's log ended at index 5 of term 3.
    assert!(!lab.offer(append(4, (3, 5), vec![noop(4, 6)], 0)).await.success);
    let (mut link, survivors) = (lab.dial().0, Configuration { servers: vec![voter(OURS), voter("a")] });
    link.send(&snapshot(5, b"recovered", |it| {
        (it.term, it.last_log_term, it.configuration) = (4, 3, survivors.encode())
    }))
    .await;
    assert!(link.response::<InstallSnapshotResponse>().await.success);
    lab.accept(append(4, (3, 5), vec![noop(4, 6)], 6)).await;
    assert_eq!(lab.state(), ["recovered"]);
    assert!(
        lab.directory.path().join("snapshots/2-9-2.abandoned/state.bin").exists(),
        "its tail is kept for the operator"
    );
}

#[tokio::test(start_paused = true)]
async fn the_file_is_read_as_people_write_it() {
    for content in [
        "[{\"id\": \"ours\", \"address\": \"ours\"}]\nEOF\n",
        "\u{feff}[\r\n{\"ID\": \"ours\", \"ADDRESS\": \"ours\", \"Non_Voter\": null, \"note\": 1}\r\n]\r\n",
    ] {
        let mut lab = Lab::follower(log(3), 3).await;
        put(&lab, content);
        lab.restart().await.unwrap();
        assert_eq!(lab.raft.view().configuration.servers, [voter(OURS)]);
    }
}
