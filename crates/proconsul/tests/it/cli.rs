//! The command line: output and exit codes.
use std::{
    fs,
    io::Write,
    net::TcpListener,
    process::Stdio,
    time::{Duration, Instant},
};

use proconsul_testkit::ReservedPort;
use serde_json::{Value, json};

use crate::support::{Refusing, Running, code, err, out, proconsul, run};

#[test]
fn the_version_names_consuls_too() {
    let told = out(&run(&["version"]));
    assert!(told.starts_with(&format!("proconsul v{}", env!("CARGO_PKG_VERSION"))), "{told}");
    let told: Value = serde_json::from_str(&out(&run(&["version", "--json"]))).expect("--json prints JSON");
    assert_eq!(told["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(told["consul_version"], proconsul_server::CONSUL_VERSION);
}

#[test]
fn the_version_has_flags_too() {
    for flag in ["--version", "-v", "-V", "-version"] {
        for json in [&[][..], &["--json"]] {
            let wanted = run(&[json, &["version"]].concat());
            let told = run(&[json, &[flag]].concat());
            assert_eq!((code(&told), out(&told)), (Some(0), out(&wanted)), "{flag}");
        }
    }
    assert!(out(&run(&["--help"])).contains("--version"));
}

#[test]
fn a_command_line_that_is_not_understood_is_code_2() {
    for arguments in
        [&[][..], &["--json"], &["nonsense"], &["rpc"], &["rpc", "call"], &["server", "--server-port", "many"]]
    {
        let output = run(arguments);
        assert_eq!(code(&output), Some(2), "{arguments:?}");
        assert!(!err(&output).is_empty());
    }
}

#[test]
fn every_method_is_listed_and_served() {
    let all = out(&run(&["rpc", "list"]));
    assert!(all.lines().next().is_some_and(|header| header.contains("METHOD") && header.contains("SERVED")), "{all}");
    let names = |arguments: &[&str]| -> Vec<String> {
        serde_json::from_slice(&run(arguments).stdout).expect("--json prints JSON")
    };
    let every = names(&["rpc", "list", "--json"]);
    assert_eq!(every.len(), proconsul_convert::methods::METHOD_COUNT);
    assert!(every.iter().all(|name| all.contains(name.as_str())));
    let served = names(&["rpc", "list", "--served", "--json"]);
    let missing: Vec<_> = every.iter().filter(|name| !served.contains(name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
    assert_eq!(names(&["rpc", "list", "--json", "kvs.g"]), ["KVS.Get"], "a part of a name, whatever its case");
}

#[test]
fn a_method_that_does_not_exist_is_answered_with_the_nearest() {
    for (asked, near) in
        [("KVS.Gat", "KVS.Get"), ("Status.leader", "Status.Leader"), ("Catalog.ListNode", "Catalog.ListNodes")]
    {
        let output = run(&["rpc", "call", asked]);
        assert_eq!(code(&output), Some(1));
        assert!(err(&output).contains(&format!("did you mean {near}?")), "{}", err(&output));
    }
    let output = run(&["rpc", "call", "Nope.Nope"]);
    assert_eq!(code(&output), Some(1));
    assert!(!err(&output).contains("did you mean"), "nothing is near: {}", err(&output));
}

#[test]
fn a_request_that_is_no_json_never_leaves() {
    let output = run(&["rpc", "call", "KVS.Get", "-d", "{Key: a}"]);
    assert_eq!(code(&output), Some(1));
    assert!(err(&output).contains("JSON"), "{}", err(&output));
    let output = run(&["rpc", "call", "KVS.Apply", "-d", r#"{"DirEnt":{"Key":"a","Value":"not base64!"}}"#]);
    assert_eq!(code(&output), Some(1));
    assert!(err(&output).contains("Value") && err(&output).contains("base64"), "{}", err(&output));
}

#[test]
fn no_answer_is_code_4_whatever_the_reason() {
    let port = ReservedPort::new();
    let silent = TcpListener::bind(port.address).expect("a free port");
    let address = silent.local_addr().expect("it is bound").to_string();
    let began = Instant::now();
    let output = run(&["rpc", "call", "Status.Leader", "--server", &address, "--timeout", "300ms"]);
    assert_eq!(code(&output), Some(4), "{}", err(&output));
    assert!(err(&output).contains("--timeout") && err(&output).contains(&address), "{}", err(&output));
    assert!(began.elapsed() >= Duration::from_millis(300));

    let closes = std::thread::spawn(move || drop(silent.accept().and_then(|_| silent.accept())));
    let output = run(&["rpc", "call", "Status.Leader", "--server", &address, "--timeout", "10s"]);
    assert_eq!(code(&output), Some(4), "{}", err(&output));
    closes.join().expect("no panic");

    let output = run(&["rpc", "call", "Status.Leader", "--server", &address]);
    assert_eq!(code(&output), Some(4), "nobody listens any more: {}", err(&output));
    assert!(err(&output).contains("--server"), "{}", err(&output));
}

#[test]
fn an_error_that_the_server_answers_is_code_3() {
    let server = Running::dev();
    let output = server.call("KVS.Apply", r#"{"Op":"set"}"#);
    assert_eq!(code(&output), Some(3));
    assert!(err(&output).contains("Must provide key"), "{}", err(&output));
    assert_eq!(out(&output), "");
}

#[test]
fn a_url_is_explained_by_every_command_that_takes_a_server() {
    let refusing = Refusing::new();
    let url = &format!("http://{}", refusing.address);
    for command in [
        &["rpc", "call", "Status.Leader", "--server", url][..],
        &["snapshot", "save", "x", "--server", url],
        &["doctor", url],
        &["bench", url, "ping"],
        &["grpc-proxy", url],
    ] {
        let output = run(command);
        assert_eq!(code(&output), Some(2), "{command:?}: {}", err(&output));
        assert!(err(&output).contains("HTTP API") && err(&output).contains("127.0.0.1:8300"), "{}", err(&output));
    }
}

#[test]
fn a_bare_reply_is_explained_where_people_read_and_stays_as_it_is() {
    let server = Running::dev();
    for (data, reply, said) in [
        (r#"{"Op":"set","DirEnt":{"Key":"a","Value":"YQ=="}}"#, "false", "succeeded"),
        (r#"{"Op":"cas","DirEnt":{"Key":"a","Value":"Yg==","ModifyIndex":1}}"#, "false", "Nothing was changed"),
        (r#"{"Op":"cas","DirEnt":{"Key":"b","Value":"Yg=="}}"#, "true", ""),
        (r#"{"Op":"delete","DirEnt":{"Key":"a"}}"#, "false", "succeeded"),
    ] {
        let output = server.call("KVS.Apply", data);
        assert_eq!((code(&output), out(&output).trim()), (Some(0), reply), "{data}");
        assert!(err(&output).contains(said) && err(&output).is_empty() == said.is_empty(), "{data}: {}", err(&output));
    }
}

#[test]
fn payloads_of_the_http_api_are_taken_in_whatever_encoding() {
    let server = Running::dev();
    let folder = tempfile::tempdir().expect("a folder");
    let payload = r#"{
  "Node": "ext-1", "address": "192.0.2.7", "Address": "192.0.2.8",
  "Service": { "Service": "web", "Port": 80, "TaggedAddresses": { "lan": { "address": "192.0.2.7", "port": 80 } } },
  "Checks": [ { "Name": "http", "status": "passing", "Definition": { "http": "http://192.0.2.7", "interval": "30s" } } ]
}"#
    .replace('\n', "\r\n");
    let utf16: Vec<u8> = payload.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let files = [
        payload.clone().into_bytes(),
        [b"\xef\xbb\xbf", payload.as_bytes()].concat(),
        [b"\xff\xfe", &utf16[..]].concat(),
    ];
    for bytes in files {
        let file = folder.path().join("payload.json");
        fs::write(&file, bytes).expect("a file");
        assert_eq!(server.reply("Catalog.Register", &format!("@{}", file.display())), json!({}));
        let found = server.reply("Health.ServiceNodes", r#"{"servicename": "web", "DATACENTER": "dc1"}"#);
        let node = &found["Nodes"][0];
        assert_eq!(node["Node"]["Address"], "192.0.2.8", "an exact name wins");
        assert_eq!(node["Service"]["TaggedAddresses"]["lan"]["Port"], 80);
        assert_eq!(node["Checks"][0]["Definition"]["Interval"], "30s");
        server.reply("Catalog.Deregister", r#"{"Node": "ext-1", "Address": "obsolete"}"#);
    }
    for (data, meant) in [(r#"{"Nod": "a"}"#, "did you mean Node?"), (r#"{"Namespace": "a"}"#, "Enterprise")] {
        let output = server.call("Catalog.Register", data);
        assert!(code(&output) == Some(1) && err(&output).contains(meant), "{}", err(&output));
    }
    let output = server.call("KVS.Apply", r#"{"Op": "set", "Key": "a"}"#);
    assert!(err(&output).contains("did you mean DirEnt.Key?"), "{}", err(&output));
}

#[test]
fn a_key_is_written_read_and_waited_for() {
    let server = Running::dev();
    assert_eq!(server.reply("Status.Leader", "{}"), server.address.to_string());
    let set = r#"{"Op":"set","DirEnt":{"Key":"a","Value":"/wD+","Flags":42}}"#;
    assert_eq!(server.reply("KVS.Apply", set), false, "a set without a condition has nothing to tell");
    let reply = server.reply("KVS.Get", r#"{"Key":"a"}"#);
    let entry = &reply["Entries"][0];
    assert_eq!((&entry["Value"], &entry["Flags"]), (&json!("/wD+"), &json!(42)), "bytes that are no text come back");
    // For people it is the same, on more lines.
    let pretty = proconsul()
        .args(["rpc", "call", "KVS.Get", "-d", r#"{"Key":"a"}"#, "--server", &server.address.to_string()])
        .output()
        .expect("the binary runs");
    assert!(out(&pretty).lines().count() > 5);
    assert_eq!(serde_json::from_slice::<Value>(&pretty.stdout).expect("JSON all the same"), reply);
}

#[test]
fn a_request_may_come_from_a_file_or_a_pipe() {
    let server = Running::dev();
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("request.json");
    fs::write(&file, r#"{"Op":"set","DirEnt":{"Key":"f","Value":"Zg=="}}"#).expect("a file");
    server.reply("KVS.Apply", &format!("@{}", file.display()));
    let mut child =
        server.calling("KVS.Get", "-").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the binary runs");
    child.stdin.take().expect("asked for above").write_all(br#"{"Key":"f"}"#).expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    let reply: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(reply["Entries"][0]["Value"], "Zg==");
}

#[test]
fn a_call_with_an_index_waits_until_another_call_writes() {
    let server = Running::dev();
    server.put("w", "b25l");
    let index = server.reply("KVS.Get", r#"{"Key":"w"}"#)["Index"].as_u64().expect("an index");
    let mut waits = server.park("w", index);
    let quiet = Instant::now();
    while quiet.elapsed() < Duration::from_millis(300) {
        server.put("another", "eA==");
        assert!(waits.try_wait().expect("it is ours").is_none(), "nothing has changed for it");
    }
    server.put("w", "dHdv");
    proconsul_testkit::until_blocking("the write wakes the query", || waits.try_wait().expect("it is ours"));
    let output = waits.wait_with_output().expect("it ends");
    assert_eq!(output.status.code(), Some(0), "{}", err(&output));
    let reply: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(reply["Entries"][0]["Value"], "dHdv");
    assert!(reply["Index"].as_u64() > Some(index));
}
