//! `proconsul bench` against a server of ours: it runs every scenario and deletes its data. Speed is not tested.
use serde_json::Value;

use crate::support::{Refusing, Running, code, err, out, run};

/// The rows that a bench printed as JSON.
fn rows(server: &Running, arguments: &[&str]) -> Vec<Value> {
    let address = server.address.to_string();
    let output = run(&[&["bench", &address, "--json"], arguments].concat());
    assert_eq!(code(&output), Some(0), "{}", err(&output));
    out(&output).lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
}

#[test]
#[ignore = "needs time"]
fn every_scenario_runs_and_nothing_of_it_is_left() {
    let server = Running::dev();
    let keys = || server.reply("KVS.ListKeys", "{}")["Keys"].clone();
    let (before, services) = (keys(), server.reply("Catalog.ListServices", "{}")["Services"].clone());
    let rows = rows(&server, &["all", "-n", "100", "-c", "2", "-f", "4", "--duration", "50ms"]);
    let names: Vec<&str> = rows.iter().filter_map(|row| row["scenario"].as_str()).collect();
    for name in [
        "ping",
        "kv-get",
        "kv-list",
        "kv-put",
        "txn",
        "services",
        "health",
        "register",
        "load",
        "parked",
        "wake",
        "subscribers",
        "mixed",
        "snapshot",
    ] {
        assert!(names.contains(&name), "{name}: {names:?}");
    }
    for row in &rows {
        assert!(row["calls"].as_u64() > Some(0) && row["errors"] == 0, "{row}");
    }
    assert_eq!(keys(), before);
    assert_eq!(server.reply("Catalog.ListServices", "{}")["Services"], services);
}

#[test]
fn a_server_that_says_nothing_is_not_waited_for() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = silent.local_addr().expect("it is bound").to_string();
    let output = run(&["bench", &address, "ping"]);
    assert!(code(&output) == Some(4) && err(&output).contains("does not answer"), "{}", err(&output));
    let output = run(&["bench", &address, "ping", "--duration", "0s"]);
    assert!(code(&output) == Some(1) && err(&output).contains("--duration"), "{}", err(&output));
}

#[test]
fn writes_go_on_at_their_rate_beside_reads() {
    let server = Running::dev();
    let rows = rows(&server, &["mixed", "--rate", "2000", "--duration", "500ms"]);
    let [row] = &rows[..] else { panic!("{rows:?}") };
    // Holds on a busy machine, too: twice as many writes were made as reads.
    let (reads, seconds) = (row["calls"].as_f64().unwrap_or_default(), row["seconds"].as_f64().unwrap_or_default());
    let writes = row["writes_per_second"].as_f64().unwrap_or_default() * seconds;
    assert!(row["errors"] == 0 && row["calls"] == 500 && (1.99..2.01).contains(&(writes / reads)), "{row}");
}

#[test]
fn every_subscriber_receives_every_change() {
    let server = Running::dev();
    let pid = server.id().to_string();
    let rows = rows(&server, &["subscribers", "-n", "301", "-c", "3", "--pid", &pid]);
    let [row] = &rows[..] else { panic!("{rows:?}") };
    assert_eq!(row["calls"], 20 * 301, "{row}");
    assert!(row["last_event_ms"].as_f64() > Some(0.0) && row["bytes_per_subscription"].is_f64(), "{row}");
}

#[test]
fn a_store_is_saved_and_restored_whole() {
    let server = Running::dev();
    let set = r#"{"Op": "set", "DirEnt": {"Key": "kept", "Value": "YQ=="}}"#;
    server.reply("KVS.Apply", set);
    let rows = rows(&server, &["snapshot", "-n", "500"]);
    let [row] = &rows[..] else { panic!("{rows:?}") };
    // Each of the keys is more than a hundred bytes in a snapshot.
    assert!(row["state_bytes"].as_u64() > Some(50_000) && row["save_mb_per_second"].as_f64() > Some(0.0), "{row}");
    assert_eq!(server.reply("KVS.Get", r#"{"Key": "kept"}"#)["Entries"][0]["Key"], "kept");
}

#[test]
fn a_load_has_an_end() {
    let refusing = Refusing::new();
    let output = run(&["bench", &refusing.address, "ping", "--duration", "2m"]);
    assert_eq!(code(&output), Some(1));
    assert!(err(&output).contains("at most"), "{}", err(&output));
}
