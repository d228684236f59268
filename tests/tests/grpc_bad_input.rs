//! Misbehaving gRPC clients. Each loses only its own call or connection, bounds hold, and other clients are not affected.
#![cfg(target_os = "linux")] // They read /proc, and call from several loopback addresses.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod support;

use std::{convert::Infallible, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{Either, Full, StreamBody};
use hyper::{Request, body::Frame, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proconsul_grpc::UNFINISHED_BYTES_MAX;
use proconsul_server::{Config, ListenAt, PortAt, Server};
use proconsul_tests::golden::{Port, Target, grpc};
use serde_json::{Map, Value, json};
use support::{
    Neighbour, PEER_IP, PROMPTLY, assert_no_panic, config, dial,
    http2::{
        CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, PING, RST_STREAM, Received, begin, call_headers, frame,
        hello, message,
    },
    pki::Pki,
    promptly, read_until_closed,
    reasons::ended,
    resident_bytes, start, tls, until, write_until_closed,
};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpStream, UnixStream},
    sync::RwLock,
};
use tokio_rustls::TlsConnector;

const FEATURES: &str = "/hashicorp.consul.dataplane.DataplaneService/GetSupportedDataplaneFeatures";
const WATCH: &str = "/hashicorp.consul.serverdiscovery.ServerDiscoveryService/WatchServers";
const LOGOUT: &str = "/hashicorp.consul.acl.ACLService/Logout";

/// Lock that every test shares, except the test that measures the memory of the whole process.
static PROCESS: RwLock<()> = RwLock::const_new(());

/// Starts a server with a gRPC port.
async fn server() -> Server {
    start(Config { grpc: PortAt::At(0), rpc_max_conns_per_client: 0, ..config() }).await
}

/// Starts a server with a gRPC port and one with TLS.
async fn server_in_tls(pki: &Pki) -> Server {
    let config = pki.config(|_| {});
    let tls = proconsul_tls::Settings { grpc: config.tls.internal_rpc.clone(), ..config.tls.clone() };
    start(Config { grpc: PortAt::At(0), grpc_tls: PortAt::At(0), tls, ..config }).await
}

/// Opens an HTTP/2 connection to the gRPC port and sends the preface and settings.
async fn open_http2(server: &Server) -> TcpStream {
    let address = server.grpc_address().expect("a gRPC port");
    let mut tcp = dial(PEER_IP, address, &[]).await;
    write_until_closed(&mut tcp, &hello()).await;
    tcp
}

/// Calls a method with a well-behaved client and returns the outcome.
async fn call(server: &Server, path: &'static str, meta: &[(&str, &str)], message: Vec<u8>) -> Value {
    let mut target = Target::at(server.rpc_address());
    target.grpc = server.grpc_address();
    let meta: Map<String, Value> = meta.iter().map(|(name, value)| ((*name).to_owned(), json!(value))).collect();
    let calling = tokio::task::spawn_blocking(move || {
        let mut client = grpc::Client::new().expect("a client");
        client.call(&target, Port::Grpc, path, &meta, &message, PROMPTLY).expect("an answer")
    });
    calling.await.expect("no panic")
}

/// Checks that a well-behaved client gets an answer.
async fn assert_serves(server: &Server) {
    assert_eq!(call(server, FEATURES, &[], Vec::new()).await["code"], "OK");
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_that_make_no_call_are_refused_alone() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let mut tcp = open_http2(&server).await;
    let calls: [(&str, &[(&str, &str)]); 4] = [
        (FEATURES, &[("content-type", "text/plain")]),
        (FEATURES, &[("grpc-timeout", "soon")]),
        ("/nopath", &[]),
        ("/a.B/C", &[]),
    ];
    for (stream, (path, more)) in (1..).step_by(2).zip(calls) {
        write_until_closed(&mut tcp, &[begin(stream, path, more), message(stream, &[])].concat()).await;
    }
    write_until_closed(&mut tcp, &[begin(9, FEATURES, &[]), message(9, &[])].concat()).await;
    let mut received = Received::default();
    let all = received
        .read_until(&mut tcp, PROMPTLY, |received| [1, 3, 5, 7, 9].iter().all(|stream| received.has_ended(*stream)));
    assert!(all.await, "{received:?}");
    assert!(
        received.frames[&DATA] == 1 && received.go_away.is_none(),
        "the last alone was answered with a message: {received:?}"
    );
    neighbour.assert_unaffected().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_over_the_cap_and_broken_ones_cost_their_call_alone() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let outcome = call(&server, LOGOUT, &[], vec![0x0a, 0xff, 0xff]).await;
    assert_eq!(
        outcome,
        json!({"code": "Internal", "message": "grpc: error unmarshalling request: proto:\u{a0}cannot parse invalid wire-format data"})
    );
    // It declares 60 MiB, and then nothing: refused by the length.
    let mut tcp = open_http2(&server).await;
    let declared = [&[0][..], &(60u32 << 20).to_be_bytes()].concat();
    write_until_closed(&mut tcp, &[begin(1, LOGOUT, &[]), frame(DATA, 0, 1, &declared)].concat()).await;
    let mut received = Received::default();
    assert!(received.read_until(&mut tcp, PROMPTLY, |received| received.has_ended(1)).await, "{received:?}");
    assert_serves(&server).await;
    neighbour.assert_unaffected().await;
}

/// Makes 200 calls that declare 49 MiB each and send 200 bytes. Bytes that are declared but not sent take no memory.
#[tokio::test(flavor = "multi_thread")]
async fn a_declared_length_allocates_nothing() {
    let _alone = PROCESS.write().await;
    let server = server().await;
    assert_serves(&server).await;
    let before = resident_bytes();
    let mut tcp = open_http2(&server).await;
    let declared = [&[0][..], &(49u32 << 20).to_be_bytes(), &[0x0a; 200]].concat();
    for stream in (1..400).step_by(2) {
        write_until_closed(&mut tcp, &[begin(stream, LOGOUT, &[]), frame(DATA, 0, stream, &declared)].concat()).await;
    }
    let calls = || conns(&server).iter().map(|conn| conn.calls().len()).sum::<usize>();
    until("the calls to have begun", PROMPTLY, || calls() >= 200).await;
    let after = resident_bytes();
    let grown = after.saturating_sub(before);
    assert!(grown < 64 << 20, "{grown} bytes for 40 kilobytes");
    drop(tcp);
    until("the calls to be gone with their client", PROMPTLY, || calls() == 0).await;
    assert_no_panic();
}

/// gRPC connections of the server.
fn conns(server: &Server) -> Vec<std::sync::Arc<proconsul_grpc::Connection>> {
    server.grpc_connections()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_metadata_is_refused_within_a_bound() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let mut tcp = open_http2(&server).await;
    // Headers without end: a frame that begins them and others that go on.
    let block = call_headers(FEATURES, &[]);
    write_until_closed(&mut tcp, &frame(HEADERS, 0, 1, &block)).await;
    let piece = support::http2::header("x-flood", &"f".repeat(16_000));
    for _ in 0..1000 {
        if tcp.write_all(&frame(CONTINUATION, 0, 1, &piece)).await.is_err() {
            break;
        }
    }
    let _rest = tcp.write_all(&frame(CONTINUATION, END_HEADERS, 1, &[])).await;
    let mut received = Received::default();
    let refused = received.read_until(&mut tcp, PROMPTLY, |received| {
        received.closed || received.go_away.is_some() || received.has_ended(1)
    });
    assert!(refused.await || received.closed, "{received:?}");
    assert_serves(&server).await;
    neighbour.assert_unaffected().await;
}

/// Opens and resets more streams than a connection may have, one after another.
#[tokio::test(flavor = "multi_thread")]
async fn a_hundred_thousand_streams_opened_and_reset_hold_nothing() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let mut sent = 0;
    // A server may tell such a client to calm down, and close: then it comes again.
    while sent < 100_000 {
        let mut tcp = open_http2(&server).await;
        for stream in (1..20_001).step_by(2) {
            let both = [begin(stream, WATCH, &[]), frame(RST_STREAM, 0, stream, &8u32.to_be_bytes())].concat();
            sent += 1;
            if tcp.write_all(&both).await.is_err() {
                break;
            }
        }
    }
    until("the connections to be gone", PROMPTLY, || conns(&server).is_empty()).await;
    assert_serves(&server).await;
    neighbour.assert_unaffected().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_protocols_on_a_grpc_port_are_closed() {
    let _shared = PROCESS.read().await;
    let server = server_in_tls(&Pki::new()).await;
    let (plain, in_tls) = (server.grpc_address().expect("a port"), server.grpc_tls_address().expect("a port"));
    // HTTP/1 on the plain port, TLS on the plain port, plain HTTP/2 on the port with TLS.
    for (address, first) in [
        (plain, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec()),
        (plain, vec![0x16, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]),
        (in_tls, hello()),
    ] {
        let mut tcp = dial(PEER_IP, address, &[]).await;
        write_until_closed(&mut tcp, &first).await;
        read_until_closed("a connection of another protocol", &mut tcp).await;
    }
    ended(&server, "http2_violation", 2).await;
    ended(&server, "tls_not_tls", 1).await;
    assert_no_panic();
}

#[tokio::test]
async fn one_address_holds_a_limited_number_of_silent_connections_for_a_limited_time() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let address = server.grpc_address().expect("a port");
    let mut speaks = open_http2(&server).await;
    let mut silent = Vec::new();
    for _ in 1..proconsul_mux::CONNECTIONS_PER_CLIENT_MAX {
        silent.push(dial(PEER_IP, address, b"PRI * HT").await);
    }
    until("all to be there", PROMPTLY, || conns(&server).len() == silent.len() + 1).await;
    read_until_closed("a connection over the limit", &mut dial(PEER_IP, address, &[]).await).await;

    tokio::time::pause();
    tokio::time::advance(proconsul_server::GRPC_HANDSHAKE_TIMEOUT).await;
    tokio::time::resume();
    for tcp in &mut silent {
        read_until_closed("a connection without a preface", tcp).await;
    }
    write_until_closed(&mut speaks, &[begin(1, FEATURES, &[]), message(1, &[])].concat()).await;
    let mut received = Received::default();
    assert!(received.read_until(&mut speaks, PROMPTLY, |received| received.has_ended(1)).await, "{received:?}");
}

/// Sends no preface or only its first bytes. Such a client does not delay a stop.
#[tokio::test(flavor = "multi_thread")]
async fn a_connection_without_a_preface_does_not_hold_a_stop() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let address = server.grpc_address().expect("a port");
    let _silent = dial(PEER_IP, address, &[]).await;
    let _half = dial(PEER_IP, address, b"PRI * HT").await;
    let _byte = dial(PEER_IP, server.rpc_address(), &[8]).await;
    let mut waits = open_http2(&server).await;
    write_until_closed(&mut waits, &[begin(1, WATCH, &[]), message(1, &[])].concat()).await;
    until("all to be there", PROMPTLY, || conns(&server).len() == 4).await;
    let mut received = Received::default();
    assert!(
        received.read_until(&mut waits, PROMPTLY, |received| received.frames.contains_key(&DATA)).await,
        "{received:?}"
    );
    // It answers the server's ping, as any client does: that is how a server knows that its GOAWAY has been read.
    tokio::join!(
        promptly("a stop before its grace period ends", Box::pin(server.stop(Duration::from_secs(600)))),
        received.read_until(&mut waits, PROMPTLY, |received| received.closed)
    );
    assert!(received.has_ended(1) && received.go_away == Some(0), "it was told: {received:?}");
    assert_no_panic();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadline_that_has_passed_ends_a_call_and_one_that_passes_ends_a_stream() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let late = json!({"code": "DeadlineExceeded", "message": "context deadline exceeded"});
    assert_eq!(call(&server, FEATURES, &[("grpc-timeout", "0n")], Vec::new()).await, late);
    let mut tcp = open_http2(&server).await;
    write_until_closed(&mut tcp, &[begin(1, WATCH, &[("grpc-timeout", "300m")]), message(1, &[])].concat()).await;
    let mut received = Received::default();
    assert!(received.read_until(&mut tcp, PROMPTLY, |received| received.has_ended(1)).await, "{received:?}");
    assert_eq!(received.frames[&DATA], 1, "the first message came before: {received:?}");
    assert_no_panic();
}

/// Sets the window to zero. Such a client receives no data, and its calls are freed when it disconnects.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_never_reads_holds_its_own_streams_alone() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let mut tcp = dial(PEER_IP, server.grpc_address().expect("a port"), &[]).await;
    // SETTINGS_INITIAL_WINDOW_SIZE = 0: nothing may be sent.
    let shut = frame(support::http2::SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]);
    write_until_closed(&mut tcp, &[support::http2::PREFACE, &shut].concat()).await;
    for stream in (1..2000).step_by(2) {
        write_until_closed(&mut tcp, &[begin(stream, WATCH, &[]), message(stream, &[])].concat()).await;
    }
    until("the calls to be there", PROMPTLY, || conns(&server).iter().any(|conn| conn.calls().len() >= 1000)).await;
    assert_serves(&server).await;
    drop(tcp);
    until("all of it to be gone", PROMPTLY, || conns(&server).is_empty()).await;
    neighbour.assert_unaffected().await;
}

/// Sends half a request, and frames for streams that do not exist.
#[tokio::test(flavor = "multi_thread")]
async fn half_open_requests_and_strange_frames_harm_nobody() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let mut half = open_http2(&server).await;
    write_until_closed(&mut half, &[begin(1, FEATURES, &[]), frame(DATA, 0, 1, &[0, 0])].concat()).await;
    let mut strange = open_http2(&server).await;
    write_until_closed(&mut strange, &frame(PING, 0, 0, &[7; 8])).await;
    write_until_closed(&mut strange, &frame(DATA, END_STREAM, 99, b"to nobody")).await;
    let mut received = Received::default();
    received.read_until(&mut strange, PROMPTLY, |received| received.closed).await;
    assert!(received.closed, "{received:?}");
    assert_serves(&server).await;
    drop(half);
    until("both to be gone", PROMPTLY, || conns(&server).is_empty()).await;
    neighbour.assert_unaffected().await;
}

/// Begins large messages on one connection and never finishes them. The longest idle call is refused, and another call goes on.
#[tokio::test(flavor = "multi_thread")]
async fn messages_that_are_never_finished_are_refused_the_stillest_first() {
    const BEGUN: usize = 40 * 1024 * 1024;
    const REFUSAL_MAX: Duration = Duration::from_secs(60);
    let _shared = PROCESS.read().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let io = TokioIo::new(dial(PEER_IP, server.grpc_address().expect("a port"), &[]).await);
    let (client, driver) = http2::handshake(TokioExecutor::new(), io).await.expect("HTTP/2");
    tokio::spawn(driver);
    let prefix = [&[0], &u32::try_from(BEGUN + 1).expect("a u32").to_be_bytes()[..]].concat();
    let megabyte = Bytes::from(vec![0; 1024 * 1024]);
    let mut calls = Vec::new();
    for _ in 0..=UNFINISHED_BYTES_MAX / BEGUN {
        let pieces = std::iter::once(Bytes::from(prefix.clone())).chain(std::iter::repeat_n(megabyte.clone(), 40));
        let body = StreamBody::new(
            stream::iter(pieces.map(|piece| Ok::<_, Infallible>(Frame::data(piece)))).chain(stream::pending()),
        );
        let request = Request::post(format!("http://x{LOGOUT}")).header("content-type", "application/grpc");
        let mut client = client.clone();
        let request = request.body(Either::Left(body)).expect("a request");
        calls.push(tokio::spawn(async move { client.send_request(request).await }));
    }
    // Hundreds of megabytes go before it, which takes its time on a busy machine.
    let refusal = tokio::time::timeout(REFUSAL_MAX, futures_util::future::select_all(calls)).await;
    let (first, _, _) = refusal.expect("one is refused");
    let refused = first.expect("no panic").expect("an answer");
    assert_eq!(refused.headers().get("grpc-status").map(|code| code.as_bytes()), Some(&b"8"[..]), "{refused:?}");
    let empty = Either::Right(Full::new(Bytes::from_static(&[0; 5])));
    let request = Request::post(format!("http://x{FEATURES}")).header("content-type", "application/grpc");
    let mut client = client.clone();
    let answer = client.send_request(request.body(empty).expect("a request"));
    let answer = promptly("a call beside them", answer).await.expect("an answer");
    assert!(answer.headers().get("grpc-status").is_none(), "{answer:?}");
    neighbour.assert_unaffected().await;
}

/// Sends pings without a call, as fast as they are answered. Three are allowed, as in Go's library.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_pings_too_often_is_told_so_and_let_go() {
    const ENHANCE_YOUR_CALM: u32 = 11;
    let _shared = PROCESS.read().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let mut tcp = open_http2(&server).await;
    let mut received = Received::default();
    for answered in 1..=3 {
        write_until_closed(&mut tcp, &frame(PING, 0, 0, &[7; 8])).await;
        let pings = |received: &Received| received.frames.get(&PING).copied();
        assert!(
            received.read_until(&mut tcp, PROMPTLY, |received| pings(received) == Some(answered)).await,
            "{received:?}"
        );
        assert_eq!(received.go_away, None, "{answered} pings are let pass");
    }
    write_until_closed(&mut tcp, &frame(PING, 0, 0, &[7; 8])).await;
    assert!(received.read_until(&mut tcp, PROMPTLY, |received| received.closed).await, "{received:?}");
    assert_eq!((received.go_away, &received.go_away_word[..]), (Some(ENHANCE_YOUR_CALM), &b"too_many_pings"[..]));
    ended(&server, "http2_pings", 1).await;
    assert_serves(&server).await;
    neighbour.assert_unaffected().await;
}

/// Sends a ping after each answer, as Go's clients do to measure a connection. Each answer resets the count of pings.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_may_ping_as_often_as_it_is_answered() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let mut tcp = open_http2(&server).await;
    let mut received = Received::default();
    for stream in (1..80).step_by(2) {
        write_until_closed(&mut tcp, &[begin(stream, FEATURES, &[]), message(stream, &[])].concat()).await;
        assert!(received.read_until(&mut tcp, PROMPTLY, |received| received.has_ended(stream)).await, "{received:?}");
        write_until_closed(&mut tcp, &frame(PING, 0, 0, &[7; 8])).await;
    }
    assert!(
        received.read_until(&mut tcp, PROMPTLY, |received| received.frames.get(&PING) == Some(&40)).await,
        "{received:?}"
    );
    assert_eq!(received.go_away, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_path_without_its_leading_slash_reaches_no_method() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let mut tcp = open_http2(&server).await;
    write_until_closed(&mut tcp, &[begin(1, &FEATURES[1..], &[]), message(1, &[])].concat()).await;
    let mut received = Received::default();
    assert!(received.read_until(&mut tcp, PROMPTLY, |received| received.has_ended(1) || received.closed).await);
    assert!(!received.frames.contains_key(&DATA), "{received:?}");
}

/// Connects with the server name of a peered cluster. Such a client reaches only the service that checks a peering secret.
#[tokio::test(flavor = "multi_thread")]
async fn a_peering_server_name_reaches_streams_of_peers_only() {
    const EXCHANGE: &str = "/hashicorp.consul.internal.peerstream.PeerStreamService/ExchangeSecret";
    let _shared = PROCESS.read().await;
    let server = server_in_tls(&Pki::new()).await;
    let address = server.grpc_tls_address().expect("a port");
    for (name, features) in [
        ("server.dc1.peering.11111111-2222.consul", Some("invalid permissions to the specified endpoint")),
        ("server.dc1.consul", None),
    ] {
        let io = tls::handshake_for(name, PEER_IP, address, tls::Begin::Name("h2"), tls::client(None)).await;
        let io = TokioIo::new(io.expect("a handshake"));
        let (mut client, driver) = http2::handshake(TokioExecutor::new(), io).await.expect("HTTP/2");
        tokio::spawn(driver);
        let mut said = Vec::new();
        for path in [FEATURES, EXCHANGE] {
            let empty = Full::new(Bytes::from_static(&[0; 5]));
            let request = Request::post(format!("https://{name}{path}")).header("content-type", "application/grpc");
            let response = client.send_request(request.body(empty).expect("a request")).await.expect("an answer");
            let text = response.headers().get("grpc-message").map(|text| String::from_utf8_lossy(text.as_bytes()));
            said.push(text.map(|text| text.replace("%20", " ")));
        }
        assert_eq!(said[0].as_deref(), features, "{name}");
        let exchanged = said[1].as_deref().unwrap_or_default();
        assert!(exchanged.starts_with("failed to read peering secret"), "{name} reaches that one: {exchanged:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_unix_socket_has_the_tls_policy_of_its_port_and_its_connections_count_beside_the_others() {
    let _shared = PROCESS.read().await;
    let pki = Pki::new();
    let (config, path) = (pki.config(|policy| policy.verify_incoming = true), pki.path("grpc.sock"));
    let tls = proconsul_tls::Settings { grpc: config.tls.internal_rpc.clone(), ..config.tls.clone() };
    let grpc_tls_listen = vec![ListenAt::Unix(path.clone())];
    let server = start(Config { grpc: PortAt::At(0), grpc_tls: PortAt::At(0), grpc_tls_listen, tls, ..config }).await;
    let over_tcp = open_http2(&server).await;
    let call = async |name: &'static str, identity| {
        let connector = TlsConnector::from(std::sync::Arc::new(tls::client(identity)));
        let io = connector.connect(name.try_into()?, UnixStream::connect(&path).await?).await?;
        let (mut client, driver) = http2::handshake(TokioExecutor::new(), TokioIo::new(io)).await?;
        tokio::spawn(driver);
        let request = Request::post(format!("https://{name}{FEATURES}")).header("content-type", "application/grpc");
        let response = client.send_request(request.body(Full::new(Bytes::from_static(&[0; 5])))?).await?;
        Ok::<_, Box<dyn std::error::Error>>((response.headers().contains_key("grpc-message"), client))
    };

    let identity = pki.issue(&["client.dc1.consul"]);
    let (is_denied, _open) = call("server.dc1.consul", Some(&identity)).await.unwrap();
    assert!(!is_denied);
    until("both connections to count", PROMPTLY, || server.connections() == 2).await;
    let (is_denied, _) = call("server.dc1.peering.11111111-2222.consul", Some(&identity)).await.unwrap();
    assert!(is_denied);
    assert!(call("server.dc1.consul", None).await.is_err());
    // This client would never acknowledge the ping of a graceful stop.
    drop(over_tcp);
    promptly("the stop", server.stop(Duration::from_secs(600))).await;
    assert!(!path.exists());
}

/// Sends the valid request of HashiCorp's consul-server-connection-manager, which dials `consul://`.
#[tokio::test(flavor = "multi_thread")]
async fn a_call_with_an_empty_authority_is_answered() {
    let _shared = PROCESS.read().await;
    let server = server().await;
    let mut tcp = open_http2(&server).await;
    let path = support::http2::header(":path", FEATURES);
    let content = support::http2::header("content-type", "application/grpc");
    let block = [&[0x83, 0x86], &path[..], &[0x81], &content[..]].concat();
    write_until_closed(&mut tcp, &[frame(HEADERS, END_HEADERS, 1, &block), message(1, &[])].concat()).await;
    let mut received = Received::default();
    assert!(received.read_until(&mut tcp, PROMPTLY, |received| received.has_ended(1)).await, "{received:?}");
    assert_eq!(received.frames.get(&DATA), Some(&1), "{received:?}");
}
