//! The setting of the standby thread. That thread belongs to the process, so each case runs in a child process.
use std::{env, fs, process::Command};

use proconsul_rpc::{Client, Server};

use crate::fixture::*;

/// Names the side that a child process builds with the default setting.
const SIDE: &str = "PROCONSUL_TEST_STANDBY_SIDE";

fn threads() -> usize {
    fs::read_dir("/proc/self/task").unwrap().count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_thread_starts_unless_it_is_turned_off() {
    let Ok(side) = env::var(SIDE) else {
        for side in ["server", "client"] {
            let arguments = ["--exact", "standby::the_thread_starts_unless_it_is_turned_off"];
            let output = Command::new(env::current_exe().unwrap()).args(arguments).env(SIDE, side).output().unwrap();
            let report = String::from_utf8_lossy(&output.stdout);
            assert!(output.status.success() && report.contains(" 1 passed"), "{side}: {report}");
        }
        return;
    };
    let before = threads();
    let server = Node::new("alpha").builder().standby_thread(false).in_memory().await.unwrap();
    for client in [Client::builder().in_memory(&server).standby_thread(false).build().await, server.client().await] {
        let client = client.unwrap();
        assert_eq!(LaboratoryClient::new(&client).name().await.unwrap(), "alpha");
        assert_eq!(query::<String>(client.channel(), "name").await.unwrap(), "alpha");
    }
    assert_eq!(threads(), before);
    if side == "server" {
        drop(Server::builder().in_memory().await.unwrap());
    } else {
        drop(Client::builder().in_memory(&server).build().await.unwrap());
    }
    assert_eq!(threads(), before + 1);
}
