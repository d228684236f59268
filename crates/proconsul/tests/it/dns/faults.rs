//! A silent datacenter or recursor costs only the queries that need it.
use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    time::Instant,
};

use super::*;
use crate::support::{back_off, proconsul};

/// Queries that are sent without waiting. They fit into a socket's buffer.
const BATCH: usize = 32;

fn addresses(dns: SocketAddr, name: &str) -> Vec<String> {
    answers(&over_udp(dns, name, RecordType::A))
}

fn await_address(dns: SocketAddr, name: &str, address: &str) {
    let began = Instant::now();
    while addresses(dns, name) != [address] {
        assert!(began.elapsed() < PROMPTLY, "{name} does not resolve to {address}");
        back_off(began);
    }
}

/// Sends `count` queries for a name, ignores their responses, and calls `between` after each batch.
fn load(dns: SocketAddr, name: &str, count: usize, between: impl Fn()) {
    let socket = connected(dns);
    for _ in 0..count / BATCH {
        for _ in 0..BATCH {
            socket.send(&query(name, RecordType::A)).unwrap();
        }
        between();
    }
}

fn sent_over_tcp(dns: SocketAddr, name: &str) -> TcpStream {
    let mut stream = TcpStream::connect(dns).unwrap();
    write_frame(&mut stream, &query(name, RecordType::A));
    stream
}

fn is_for(query: &Message, name: &str) -> bool {
    query.queries[0].name.to_ascii() == name
}

#[test]
fn local_names_outlast_a_silent_datacenter() {
    let near = Running::dev();
    let gossip = |pool: &str| near.announced["listening"][pool].as_str().unwrap();
    let far = Running::dev_with(&["--datacenter", "dc2", "--retry-join-wan", gossip("serf_wan")]);
    let data = tempfile::tempdir().unwrap();
    let mut command = proconsul();
    command.args(["agent", "--json", "-node=client", "-bind=127.0.0.1", "-serf-lan-port=0", "-admin-port=-1"]);
    let client = Running::of(command.args(["-retry-join", gossip("serf_lan"), "-data-dir"]).arg(data.path()));
    let dns = dns_address(&client);
    register(&near, "db", "192.0.2.5");
    await_address(dns, "consul.service.dc2.consul.", "127.0.0.1");
    far.signal("STOP");

    // Each load exceeds the limit of one client address.
    load(dns, "web.service.dc2.consul.", 1200, || assert_eq!(addresses(dns, "db.service.consul."), ["192.0.2.5"]));
    for _ in 0..40 {
        (0..8).for_each(|_| drop(sent_over_tcp(dns, "web.service.dc2.consul.")));
        assert_eq!(answers(&read_frame(&mut sent_over_tcp(dns, "db.service.consul."))), ["192.0.2.5"]);
    }
}

#[test]
fn the_second_recursor_serves_under_load() {
    let silent = recursor(|_| Vec::new());
    let healthy = recursor(|query| vec![resolved(query, [192, 0, 2, 7])]);
    // No query times out, so the first recursor's slots stay taken.
    let (server, dns) = start_with_patience_for(&[silent, healthy]);
    register(&server, "db", "a.test");
    load(dns, "a.test.", 576, || assert_eq!(addresses(dns, "n1.node.consul."), ["10.0.0.1"]));
    load(dns, "a.test.", 576, || assert_eq!(addresses(dns, "a.test."), ["192.0.2.7"]));
    assert_eq!(addresses(dns, "db.service.consul."), ["a.test.", "192.0.2.7"]);
}

#[test]
fn a_silent_recursor_is_skipped_until_it_is_back() {
    static IS_BACK: AtomicBool = AtomicBool::new(false);
    static TXT_QUERIES: AtomicUsize = AtomicUsize::new(0);
    let first = recursor(|query| {
        TXT_QUERIES.fetch_add(usize::from(query.queries[0].query_type() == RecordType::TXT), Relaxed);
        Vec::from_iter((IS_BACK.load(Relaxed) && !is_for(query, ".")).then(|| resolved(query, [192, 0, 2, 1])))
    });
    let second = recursor(|query| vec![resolved(query, [192, 0, 2, 2])]);
    let (server, dns) = start(&format!(r#"recursors = ["{first}", "{second}"]"#));
    for _ in 0..3 {
        assert_eq!(answers(&over_udp(dns, "a.test.", RecordType::TXT)), ["192.0.2.2"]);
    }
    assert!(server.logged("the recursor is silent").contains(&first.to_string()));
    IS_BACK.store(true, Relaxed);
    await_address(dns, "a.test.", "192.0.2.1");
    server.logged("the recursor responds again");
    assert_eq!(TXT_QUERIES.load(Relaxed), 1);
}

#[test]
fn the_only_recursor_is_asked_although_it_was_silent() {
    let only = recursor(|query| Vec::from_iter(is_for(query, "b.test.").then(|| resolved(query, [192, 0, 2, 1]))));
    let (server, dns) = start(&format!(r#"recursors = ["{only}"]"#));
    register(&server, "db", "db.test");
    assert_eq!(over_udp(dns, "a.test.", RecordType::A).response_code, ResponseCode::ServFail);
    server.logged("the recursor is silent");
    assert_eq!(addresses(dns, "db.service.consul."), ["db.test."]);
    assert_eq!(addresses(dns, "b.test."), ["192.0.2.1"]);
}

#[test]
fn a_slow_name_neither_condemns_its_recursor_nor_takes_all_its_slots() {
    let first =
        recursor(|query| Vec::from_iter((!is_for(query, "slow.test.")).then(|| resolved(query, [192, 0, 2, 1]))));
    let second = recursor(|query| vec![resolved(query, [192, 0, 2, 2])]);
    let (_server, dns) = start(&format!(r#"recursors = ["{first}", "{second}"]"#));
    assert_eq!(addresses(dns, "slow.test."), ["192.0.2.2"]);
    load(dns, "slow.test.", 640, || assert_eq!(addresses(dns, "a.test."), ["192.0.2.1"]));
}

#[test]
fn an_overdue_query_does_not_hold_up_its_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (server, dns) = start_with_patience_for(&[listener.local_addr().unwrap()]);
    register(&server, "db", "192.0.2.5");
    let mut stream = sent_over_tcp(dns, "a.test.");
    write_frame(&mut stream, &query("db.service.consul.", RecordType::A));
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!(answers(&read_frame(&mut stream)), ["192.0.2.5"]);
    drop(listener.accept().unwrap());
    assert_eq!(read_frame(&mut stream).response_code, ResponseCode::ServFail);
}
