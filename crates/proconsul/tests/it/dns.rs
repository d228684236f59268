//! The DNS ports, and recursors. Messages are written and read by another library.
mod faults; // silent datacenters and recursors

use std::{
    io::{Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    thread,
};

use hickory_proto::{
    op::{Message, MessageType, OpCode, Query, ResponseCode},
    rr::{Name, RData, Record, RecordType, rdata::A},
};
use serde_json::json;

use crate::support::{DEV, PROMPTLY, Running};

fn start(hcl: &str) -> (Running, SocketAddr) {
    let server = Running::dev_with(&["--hcl", hcl]);
    let address = dns_address(&server);
    (server, address)
}

/// Starts a server with these recursors, which it neither probes nor gives up on during a test.
fn start_with_patience_for(recursors: &[SocketAddr]) -> (Running, SocketAddr) {
    start(&format!("recursors = {}\ndns_config {{ recursor_timeout = \"10m\" }}", json!(recursors)))
}

fn dns_address(server: &Running) -> SocketAddr {
    server.announced["listening"]["dns"].as_str().unwrap().parse().unwrap()
}

fn register(server: &Running, service: &str, address: &str) {
    let request = json!({"Datacenter": "dc1", "Node": "n1", "Address": "10.0.0.1", "Service": {"Service": service, "Address": address, "Port": 80}});
    server.reply("Catalog.Register", &request.to_string());
}

fn query(name: &str, kind: RecordType) -> Vec<u8> {
    let mut message = Message::new(4711, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message.to_vec().unwrap()
}

/// A socket that takes datagrams only from this address, as resolvers do.
fn connected(to: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(PROMPTLY)).unwrap();
    socket.connect(to).unwrap();
    socket
}

fn receive(socket: &UdpSocket) -> Message {
    let mut buffer = [0; 4096];
    let len = socket.recv(&mut buffer).unwrap();
    Message::from_vec(&buffer[..len]).unwrap()
}

pub(crate) fn over_udp(to: SocketAddr, name: &str, kind: RecordType) -> Message {
    let socket = connected(to);
    socket.send(&query(name, kind)).unwrap();
    let response = receive(&socket);
    assert_eq!(response.id, 4711);
    response
}

fn write_frame(stream: &mut TcpStream, message: &[u8]) {
    stream.write_all(&[&u16::try_from(message.len()).unwrap().to_be_bytes(), message].concat()).unwrap();
}

fn read_frame(stream: &mut TcpStream) -> Message {
    stream.set_read_timeout(Some(PROMPTLY)).unwrap();
    let mut len = [0; 2];
    stream.read_exact(&mut len).unwrap();
    let mut message = vec![0; u16::from_be_bytes(len).into()];
    stream.read_exact(&mut message).unwrap();
    Message::from_vec(&message).unwrap()
}

pub(crate) fn answers(response: &Message) -> Vec<String> {
    response.answers.iter().map(|record| record.data.to_string()).collect()
}

/// The response of a recursor that gives every name this address.
fn resolved(query: &Message, address: [u8; 4]) -> Message {
    let record = Record::from_rdata(query.queries[0].name.clone(), 30, RData::A(A(Ipv4Addr::from(address))));
    let mut response = query.clone();
    response.metadata.message_type = MessageType::Response;
    response.add_answer(record);
    response
}

/// Starts a recursor that sends these responses to each query, and ends when no more queries come.
fn recursor(responses: fn(&Message) -> Vec<Message>) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(PROMPTLY * 3)).unwrap();
    let address = socket.local_addr().unwrap();
    thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((len, from)) = socket.recv_from(&mut buffer) {
            for response in responses(&Message::from_vec(&buffer[..len]).unwrap()) {
                socket.send_to(&response.to_vec().unwrap(), from).unwrap();
            }
        }
    });
    address
}

#[test]
fn services_are_found_over_udp_and_tcp_in_both_domains() {
    let (server, dns) = start(r#"alt_domain = "example.""#);
    register(&server, "web", "10.0.0.2");
    let response = over_udp(dns, "web.service.consul.", RecordType::A);
    assert_eq!((answers(&response), response.recursion_available), (vec!["10.0.0.2".to_owned()], false));
    assert_eq!(answers(&over_udp(dns, "1.0.0.10.in-addr.arpa.", RecordType::PTR)), ["n1.node.dc1.consul."]);
    assert_eq!(over_udp(dns, "a.test.", RecordType::A).response_code, ResponseCode::Refused);
    let mut stream = TcpStream::connect(dns).unwrap();
    for (name, expected) in [("web.service.example.", "10.0.0.2"), ("n1.node.consul.", "10.0.0.1")] {
        write_frame(&mut stream, &query(name, RecordType::A));
        assert_eq!(answers(&read_frame(&mut stream)), [expected]);
    }
}

#[test]
fn a_message_that_is_no_query_harms_no_later_one() {
    let (server, dns) = start("dns_config {}");
    register(&server, "web", "10.0.0.2");
    let socket = connected(dns);
    let good = query("web.service.consul.", RecordType::A);
    let looping = [&good[..12], b"\xC0\x0C"].concat();
    for message in [&b""[..], b"\0", &[0xFF; 2000], &looping] {
        socket.send(message).unwrap();
    }
    assert_eq!(receive(&socket).response_code, ResponseCode::FormErr);
    // This connection announces 65,535 bytes and sends none.
    let mut stalled = TcpStream::connect(dns).unwrap();
    stalled.write_all(&[0xFF, 0xFF]).unwrap();
    socket.send(&good).unwrap();
    assert_eq!(answers(&receive(&socket)), ["10.0.0.2"]);
    stalled.set_read_timeout(Some(PROMPTLY)).unwrap();
    assert_eq!(stalled.read(&mut [0]).unwrap(), 0, "the server closes it");
}

#[test]
fn lookups_have_only_the_permissions_of_the_dns_token() {
    for (token, expected) in [("", ResponseCode::NXDomain), ("root", ResponseCode::NoError)] {
        let (server, dns) = start(&format!(
            r#"acl {{ enabled = true, default_policy = "deny", tokens {{ initial_management = "root", dns = "{token}" }} }}"#
        ));
        server.reply("Catalog.Register", r#"{"Node": "n1", "Address": "10.0.0.1", "Token": "root"}"#);
        assert_eq!(over_udp(dns, "n1.node.consul.", RecordType::A).response_code, expected);
    }
}

#[test]
fn recursors_that_are_silent_fail_or_lie_are_passed_over() {
    let silent = recursor(|_| Vec::new());
    let failing = recursor(|query| {
        let mut failure = resolved(query, [10, 6, 6, 6]);
        failure.metadata.response_code = ResponseCode::ServFail;
        vec![failure]
    });
    let answering = recursor(|query| {
        let mut other_id = resolved(query, [10, 6, 6, 6]);
        other_id.metadata.id = query.id.wrapping_add(1);
        let other_name = Message::from_vec(&self::query("other.test.", RecordType::A)).unwrap();
        let mut other_name = resolved(&other_name, [10, 6, 6, 6]);
        other_name.metadata.id = query.id;
        vec![other_id, other_name, resolved(query, [192, 0, 2, 1])]
    });
    let (server, dns) = start(&format!(r#"recursors = ["{silent}", "{failing}", "{answering}"]"#));
    register(&server, "db", "db.test");
    // All three wait for the silent recursor at once.
    thread::scope(|scope| {
        scope.spawn(|| assert_eq!(answers(&over_udp(dns, "a.test.", RecordType::A)), ["192.0.2.1"]));
        scope.spawn(|| assert_eq!(answers(&over_udp(dns, "9.9.9.10.in-addr.arpa.", RecordType::PTR)), ["192.0.2.1"]));
        let alias = over_udp(dns, "db.service.consul.", RecordType::A);
        assert_eq!(answers(&alias), ["db.test.", "192.0.2.1"]);
        assert!(alias.recursion_available);
    });
}

#[test]
fn a_query_over_tcp_is_forwarded_over_tcp_and_fails_without_a_recursor() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (server, dns) = start_with_patience_for(&[listener.local_addr().unwrap()]);
    let mut stream = TcpStream::connect(dns).unwrap();
    write_frame(&mut stream, &query("a.test.", RecordType::A));
    let (mut forwarded, _) = listener.accept().unwrap();
    let response = resolved(&read_frame(&mut forwarded), [192, 0, 2, 1]);
    write_frame(&mut forwarded, &response.to_vec().unwrap());
    assert_eq!(answers(&read_frame(&mut stream)), ["192.0.2.1"]);
    write_frame(&mut stream, &query("b.test.", RecordType::A));
    drop(listener.accept().unwrap());
    assert_eq!(read_frame(&mut stream).response_code, ResponseCode::ServFail);
    assert!(server.logged("a query to the recursor failed").contains(&listener.local_addr().unwrap().to_string()));
    server.logged("all recursors failed");
}

#[test]
fn a_reload_changes_the_settings_of_responses() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("dns.hcl");
    std::fs::write(&file, "").unwrap();
    let server = Running::start(&[&DEV[..], &["--config-file", file.to_str().unwrap()]].concat());
    register(&server, "web", "10.0.0.2");
    std::fs::write(&file, r#"dns_config { node_ttl = "30s" }"#).unwrap();
    server.signal("HUP");
    server.logged("reloaded");
    assert_eq!(over_udp(dns_address(&server), "n1.node.consul.", RecordType::A).answers[0].ttl, 30);
}

#[test]
fn the_log_shows_only_the_beginning_of_the_id_of_a_prepared_query() {
    let server = Running::dev_with(&["--log-level", "debug"]);
    over_udp(dns_address(&server), "8f246b77-f3e1-ff88-5b48-8ec93abf3e05.query.consul.", RecordType::A);
    let line = server.logged("DNS query served");
    assert!(line.contains("8f246b77<hidden>.query.consul") && !line.contains("8ec93abf3e05"), "{line}");
}
