//! Stop of a server: it ends accepting first, then waiting queries, then running calls, all without delay.
use std::{
    io::{Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use proconsul_admin::view::ConnView;
use proconsul_msgpack::Value;
use proconsul_testkit::{ReservedPort, report_time};

use crate::support::{
    PROMPTLY, Running, http,
    raw::{Session, dial, field, query, read, request, text},
    until,
};

/// Longest stop without running calls, much less than the time that those are given.
const AT_ONCE: Duration = Duration::from_secs(2);

/// What a server logs when the grace period ends before its calls.
const GRACE_ENDED: &str = "still busy";

#[track_caller]
fn assert_exits_before_its_grace_ends(server: &mut Running, signalled: Instant) {
    assert_eq!(server.ended(PROMPTLY).code(), Some(0));
    report_time("the stop", signalled.elapsed(), AT_ONCE);
    let log = server.rest_of_log();
    assert!(!log.contains(GRACE_ENDED), "{log}");
}

/// Sends `bytes` on a new net/rpc connection, and waits until the server has read them. A server that stops does not serve a connection
/// that is still in the kernel's accept queue.
fn deliver(server: &Running, bytes: &[u8]) -> TcpStream {
    let mut tcp = dial(server.address, &[0]);
    tcp.write_all(bytes).expect("it takes the bytes");
    let peer = tcp.local_addr().expect("it is connected").to_string();
    let admin = server.admin().parse().expect("an address");
    let bytes_read = || {
        let response = http::request(admin, "GET", "/v1/conns", &[], b"").expect("a response");
        let connections: Vec<ConnView> = serde_json::from_slice(&response.body).expect("a list of connections");
        connections.into_iter().find(|connection| connection.peer == peer).map_or(0, |connection| connection.bytes_in)
    };
    until("the server reads the bytes", bytes_read, |count| *count >= bytes.len() as u64);
    tcp
}

#[test]
fn either_signal_ends_it_in_order() {
    for signal in ["INT", "TERM"] {
        let port = ReservedPort::new();
        let number = port.address.port().to_string();
        let mut server = Running::dev_with(&["--server-port", &number, "--http-port=0", "--dns-port=0"]);
        let began = Instant::now();
        server.signal(signal);
        assert_exits_before_its_grace_ends(&mut server, began);
        assert!(TcpStream::connect(server.address).is_err(), "nobody listens any more");
    }
}

#[test]
fn clients_that_are_idle_keep_it_from_nothing() {
    let mut server = Running::dev();
    let mut session = Session::start(server.address);
    session.settle();
    let mut idle: Vec<_> = [&[][..], &[0], &[1], &[3]].iter().map(|first| dial(server.address, first)).collect();
    // Here the server speaks first, and then waits for a preface.
    let mut grpc = dial(server.address, &[8]);
    server.reply("Status.Ping", "{}");
    let began = Instant::now();
    server.signal("TERM");
    assert_exits_before_its_grace_ends(&mut server, began);
    session.listen_to_the_end();
    assert!(session.told_to_go, "a session is told before it is closed");
    for tcp in &mut idle {
        assert_eq!(read(tcp, 1), b"");
    }
    let mut said = Vec::new();
    // A reset is an end too.
    let _reset = grpc.read_to_end(&mut said);
    assert!(said.len() < 100, "its settings, and no more: {said:?}");
}

#[test]
fn queries_that_wait_are_answered_early_with_the_index_of_now() {
    let mut server = Running::dev();
    server.put("k", "dg==");
    let index = server.reply("KVS.Get", r#"{"Key":"k"}"#)["Index"].as_i64().expect("an index");
    let mut session = Session::start(server.address);
    for n in 0..500 {
        session.open(2 * n + 1, &query("k", index));
    }
    session.settle();
    let mut single = deliver(&server, &query("k", index));
    assert!(session.streams.is_empty(), "they wait");
    let began = Instant::now();
    server.signal("TERM");
    session.listen_to_the_end();
    assert!(session.told_to_go);
    assert_exits_before_its_grace_ends(&mut server, began);
    for n in 0..500 {
        let reply = session.reply(2 * n + 1).expect("each is answered");
        assert_eq!(field(&reply, &["Index"]), &Value::Int(index), "with its current index");
    }
    assert!(!read(&mut single, 4096).is_empty(), "one on a connection of its own too");
}

#[test]
fn answers_on_their_way_are_not_cut_off() {
    let mut server = Running::dev();
    let large = "v".repeat(200_000);
    let mut session = Session::start(server.address);
    let entry = Value::Map(vec![("Key".into(), text("large")), ("Value".into(), text(&large))]);
    session.open(1, &request("KVS.Apply", &[("Op", text("set")), ("DirEnt", entry)]));
    session.listen("the write's answer", |session| session.streams.contains_key(&1));
    let index = server.reply("KVS.Get", r#"{"Key":"large"}"#)["Index"].as_i64().expect("an index");
    for n in 1..100 {
        session.open(2 * n + 1, &query("large", index));
    }
    session.settle();
    server.signal("TERM");
    session.listen("the go-away", |session| session.told_to_go);
    // A client stays active while its answers arrive: here, it sends pings, which need no answer any more.
    for answered in 1..=99 {
        session.listen("every answer", |session| {
            session.streams.values().filter(|bytes| bytes.len() > large.len()).count() >= answered
        });
        session.ping();
    }
    drop(session);
    assert_eq!(server.ended(PROMPTLY).code(), Some(0));
}

#[test]
fn a_write_in_hand_is_finished() {
    let mut server = Running::dev();
    let entry = Value::Map(vec![("Key".into(), text("late")), ("Value".into(), text("v"))]);
    let write = request("KVS.Apply", &[("Op", text("set")), ("DirEnt", entry)]);
    let (first, rest) = write.split_at(write.len() - 5);
    let mut session = Session::start(server.address);
    session.open(1, first);
    session.settle();
    let mut single = deliver(&server, first);
    server.signal("TERM");
    session.listen("the go-away", |session| session.told_to_go);
    session.send(1, rest);
    session.listen("the answer", |session| session.streams.contains_key(&1));
    assert_eq!(session.reply(1), Some(Value::Bool(false)), "a set without a condition has nothing to tell");
    single.write_all(rest).expect("it takes the bytes");
    assert!(!read(&mut single, 4096).is_empty(), "an answer on the other connection too");
    assert_eq!(server.ended(PROMPTLY).code(), Some(0));
}

#[test]
fn one_that_never_ends_its_request_is_not_waited_for_longer_than_the_grace() {
    let mut server = Running::dev();
    let write = request("KVS.Apply", &[("Op", text("set"))]);
    let mut session = Session::start(server.address);
    session.open(1, &write[..write.len() - 2]);
    session.settle();
    let began = Instant::now();
    server.signal("INT");
    assert_eq!(server.ended(PROMPTLY).code(), Some(0));
    assert!(began.elapsed() >= Duration::from_secs(4), "it had its grace: {:?}", began.elapsed());
    report_time("the stop", began.elapsed(), Duration::from_secs(8));
    server.logged(GRACE_ENDED);
}
