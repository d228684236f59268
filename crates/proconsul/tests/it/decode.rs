//! `proconsul decode`: recordings of every format, and their events.
mod captures; // pcap, pcapng, and packets as text
mod cassettes; // the golden cassettes, every call of them
mod garbage; // invalid bytes

use std::{fs, io::Write, process::Stdio};

use serde_json::Value;

use crate::support::{code, err, out, proconsul, run};

/// Writes bytes to a file in a temporary directory, and returns both.
fn scratch(name: &str, bytes: &[u8]) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join(name);
    fs::write(&path, bytes).expect("it can be written to");
    let path = path.to_str().expect("a plain path").to_owned();
    (dir, path)
}

/// Events that `decode --json` prints.
fn events(arguments: &[&str]) -> Vec<Value> {
    let output = run(&[&["decode", "--json"], arguments].concat());
    assert_eq!(code(&output), Some(0), "{}", err(&output));
    let lines = out(&output);
    lines.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"))).collect()
}

/// The events of one kind.
fn of<'e>(events: &'e [Value], kind: &str) -> Vec<&'e Value> {
    events.iter().filter(|event| event["event"] == kind).collect()
}

const CALL: &str = "82a353657101ad536572766963654d6574686f64ab5374617475732e50696e6780";
const REPLY: &str = "83a54572726f72a0a353657101ad536572766963654d6574686f64ab5374617475732e50696e6780";

#[test]
fn hex_is_read_from_standard_input_and_the_direction_is_guessed() {
    for (text, kind) in [(CALL, "call"), (REPLY, "reply")] {
        let mut child = proconsul()
            .args(["decode", "-", "--json"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        child.stdin.take().expect("a pipe").write_all(text.as_bytes()).expect("it reads");
        let output = child.wait_with_output().expect("it ends");
        let told = out(&output);
        assert!(told.contains(&format!("\"event\":\"{kind}\"")) && told.contains("Status.Ping"), "{told}");
    }
}

#[test]
fn hex_of_both_directions_is_matched() {
    let (_dir, path) = scratch("hex", format!("# a call\n> 00 {CALL}\n< {REPLY}\n").as_bytes());
    let events = events(&[&path]);
    assert_eq!(of(&events, "route")[0]["route"], "rpc");
    let reply = of(&events, "reply")[0];
    assert_eq!((&reply["method"], &reply["seq"]), (&"Status.Ping".into(), &1.into()));
    assert!(reply["took_ms"].is_number(), "{reply}");
}

#[test]
fn values_that_somebody_cut_out_are_shown_by_themselves() {
    let (_dir, path) = scratch("hex", b"82a34b6579a161a556616c7565a162");
    let events = events(&[&path]);
    assert_eq!(of(&events, "value")[0]["body"], serde_json::json!({"Key": "a", "Value": "b"}));
}

#[test]
fn tokens_are_hidden_unless_asked_for() {
    let cassette = cassettes::path("kv.jsonl");
    let mut text = fs::read_to_string(cassette).expect("a cassette");
    // Hex of a KVS.Get request with this token, as a plain stream without yamux frames.
    let plain = |with: &str| {
        let body = "82a34b6579a161a5546f6b656e".to_owned() + with;
        format!("> 00 82a353657101ad536572766963654d6574686f64a74b56532e476574 {body}\n")
    };
    text.clear();
    text.push_str(&plain("a6736563726574"));
    let (_dir, path) = scratch("hex", text.as_bytes());
    assert_eq!(of(&events(&[&path]), "call")[0]["body"]["Token"], "<hidden>");
    assert_eq!(of(&events(&[&path, "--secrets"]), "call")[0]["body"]["Token"], "secret");
}

#[test]
fn the_tokens_that_an_agent_resolves_and_reports_are_hidden() {
    let text = |text: &str| {
        format!("{:x}", 0xa0 + text.len()) + &text.bytes().map(|byte| format!("{byte:02x}")).collect::<String>()
    };
    for (method, field, list) in [("ACL.TokenRead", "TokenID", ""), ("ACL.HoldTokens", "Tokens", "91")] {
        let header = ["82", &text("Seq"), "01", &text("ServiceMethod"), &text(method)].concat();
        let (_dir, path) =
            scratch("hex", format!("> 00 {header} 81{}{list}{}\n", text(field), text("s3cret")).as_bytes());
        let shown = of(&events(&[&path]), "call")[0]["body"][field].to_string();
        assert_eq!(shown.trim_matches(['[', ']']), r#""<hidden>""#, "{method}");
    }
}

#[test]
fn what_is_shown_can_be_narrowed() {
    let path = cassettes::path("kv.jsonl");
    let all = events(&[&path]);
    let only = |arguments: &[&str]| events(&[&[path.as_str()], arguments].concat());
    assert!(only(&["--calls"]).iter().all(|event| event["event"] != "frame"));
    assert!(only(&["--conn", "2"]).iter().all(|event| event["conn"] == 2));
    assert!(only(&["--stream", "1"]).iter().all(|event| event["stream"] == 1));
    let gets = only(&["--method", "kvs.get"]);
    assert!(!gets.is_empty() && gets.iter().all(|event| event["method"] == "KVS.Get"), "{gets:?}");
    assert!(gets.len() < all.len());
    assert!(only(&["--bodies", "none"]).iter().all(|event| event["body"].is_null()));
}

#[test]
fn filters_that_leave_nothing_say_so() {
    let output = run(&["decode", &cassettes::path("kv.jsonl"), "--method", "nonsense"]);
    assert!(code(&output) == Some(0) && out(&output).is_empty(), "{}", out(&output));
    assert!(err(&output).contains("--method"), "{}", err(&output));
}

#[test]
fn exports_and_packed_captures_are_read() {
    for name in ["tshark-follow-hex.txt", "tcpdump-tttt-XX.txt", "data-only.pcapng.gz"] {
        let path = format!("{}/../internal/rpc/decode/tests/exports/{name}", env!("CARGO_MANIFEST_DIR"));
        let events = events(&[&path]);
        assert_eq!((of(&events, "call").len(), of(&events, "reply").len()), (1, 1), "{name}: {events:?}");
    }
}

#[test]
fn a_file_that_is_not_there_is_named() {
    let output = run(&["decode", "no-such-file"]);
    assert_eq!(code(&output), Some(1));
    assert!(err(&output).contains("no-such-file"), "{}", err(&output));
}
