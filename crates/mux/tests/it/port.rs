//! A port with the user's routes, and its dialler.
mod certs;
mod resumption;

use std::{
    future::pending,
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::FutureExt;
use proconsul_mux::{
    Dialler,
    Match::{Alpn, Byte, Http1, Http2},
    Port, Source,
    driver::UNFINISHED_HANDSHAKES_MAX,
    internal::HTTP2_PREFACE,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt, DuplexStream, duplex, split},
    net::TcpListener,
    time::{Instant, sleep, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use self::certs::{client_config, over_tls, server_config};

const SECOND: Duration = Duration::from_secs(1);
const GET: &[u8] = b"GET / HTTP/1.1\r\n\r\n";

/// Returns a port and its only client.
fn in_memory() -> (Port, DuplexStream) {
    let (client, server) = duplex(4096);
    (Port::new(Source::from_stream(futures_util::stream::iter([Ok(server)]))), client)
}

fn start(port: Port) {
    tokio::spawn(port.run(pending::<()>()));
}

async fn handshake(io: DuplexStream, names: &[&str]) -> TlsStream<DuplexStream> {
    let mut config = client_config();
    config.alpn_protocols = names.iter().map(|name| Vec::from(*name)).collect();
    TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), io).await.unwrap()
}

async fn rest_of(mut io: impl AsyncRead + Unpin) -> Vec<u8> {
    let mut rest = Vec::new();
    io.read_to_end(&mut rest).await.unwrap();
    rest
}

#[tokio::test]
async fn every_byte_can_be_a_route() {
    for byte in 0..=u8::MAX {
        let (mut port, mut client) = in_memory();
        let mut route = port.route("own", [Byte(byte)]);
        start(port);
        client.write_all(&[byte, 7]).await.unwrap();
        assert_eq!(route.accept().await.unwrap().read_u8().await.unwrap(), 7);
    }
}

#[tokio::test]
async fn each_way_reaches_its_route_with_all_its_bytes() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut port =
        Port::new(listener).optional_tls(server_config()).tls_after_byte(40).handshake_timeout(Duration::ZERO);
    let ways = [(Byte(3), &b"own"[..]), (Alpn("consul/raft"), b"named"), (Http1, GET), (Http2, HTTP2_PREFACE)];
    let routes = ways.map(|(way, _)| port.route(format!("{way:?}"), [way]));
    start(port);
    for ((way, sent), mut route) in ways.into_iter().zip(routes) {
        for (at, dialler) in [over_tls(way), over_tls(way).tls_after_byte(40), Dialler::new(way)].iter().enumerate() {
            let dialled = dialler.connect(address).await;
            assert_eq!(dialled.is_err(), matches!(way, Alpn(_)) && at > 0, "{way:?} {at}");
            let Ok(mut client) = dialled else { continue };
            for byte in sent {
                client.write_u8(*byte).await.unwrap();
                tokio::task::yield_now().await;
            }
            client.shutdown().await.unwrap();
            let mut server = route.accept().await.unwrap();
            assert_eq!((server.is_tls(), Some(server.peer_addr())), (at < 2, client.local_addr()));
            assert_eq!(rest_of(&mut server).await, sent);
            server.shutdown().await.unwrap();
            assert_eq!(rest_of(client).await, b"");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_port_that_requires_tls_serves_nothing_in_clear() {
    for sent in [&[1][..], &[4], &[7], GET, HTTP2_PREFACE] {
        let (port, mut client) = in_memory();
        let mut port = port.tls(server_config());
        let mut route = port.route("all", [Byte(1), Http1, Http2]);
        start(port);
        client.write_all(sent).await.unwrap();
        assert_eq!(timeout(SECOND, rest_of(client)).await.unwrap().starts_with(b"HTTP/1.1 400"), sent == GET);
        assert!(route.accept().now_or_never().is_none());
    }
}

#[tokio::test]
async fn a_browser_gets_http2_only_from_the_route_of_http1() {
    for (routes, expected) in [(vec![vec![Http2], vec![Http1]], "http/1.1"), (vec![vec![Http1, Http2]], "h2")] {
        // A program that has served HTTPS before has the second list.
        for configured in [&[][..], &["h2", "http/1.1"]] {
            let ((mut port, client), mut config) = (in_memory(), server_config());
            config.alpn_protocols = configured.iter().map(|name| Vec::from(*name)).collect();
            let _routes: Vec<_> = routes.iter().map(|ways| port.route("web", ways.clone())).collect();
            start(port.tls(config));
            let client = handshake(client, &["h2", "http/1.1"]).await;
            assert_eq!(client.get_ref().1.alpn_protocol(), Some(expected.as_bytes()));
        }
    }
}

#[tokio::test]
async fn a_listener_supplies_the_address_that_routes_and_limits_see() {
    let peers = ["192.0.2.7:1", "192.0.2.7:2", "192.0.2.8:1"].map(|peer| peer.parse().unwrap());
    let (mut clients, servers): (Vec<_>, Vec<_>) = peers.iter().map(|_| duplex(4096)).unzip();
    let accepts = futures_util::stream::iter(servers.into_iter().zip(peers).map(Ok));
    let mut port = Port::new(Source::from_accepts(accepts)).connections_per_client(1);
    let mut route = port.route("own", [Byte(1)]);
    start(port);
    let mut open = Vec::new();
    for at in [0, 2] {
        clients[at].write_u8(1).await.unwrap();
        open.push(route.accept().await.unwrap());
        assert_eq!(open.last().unwrap().peer_addr(), peers[at]);
    }
    assert_eq!(rest_of(&mut clients[1]).await, b"", "the address has its one connection");
}

#[tokio::test(start_paused = true)]
async fn only_the_systems_exhaustion_pauses_accepting() {
    let failures: [(fn() -> io::Error, _, _); 3] = [
        (|| io::ErrorKind::UnexpectedEof.into(), 1000, 0),
        (|| io::Error::other("no PROXY header"), 1000, 0),
        (|| io::ErrorKind::OutOfMemory.into(), 20, 5),
    ];
    for (failure, count, seconds_min) in failures {
        let (mut client, server) = duplex(4096);
        let accepts = (0..count).map(move |_| Err(failure())).chain([Ok(server)]);
        let mut port = Port::new(Source::from_stream(futures_util::stream::iter(accepts)));
        let (mut route, began) = (port.route("own", [Byte(1)]), Instant::now());
        start(port);
        client.write_u8(1).await.unwrap();
        route.accept().await.unwrap();
        let waited = began.elapsed();
        assert!(waited >= SECOND * seconds_min && waited.is_zero() == (seconds_min == 0), "{}: {waited:?}", failure());
    }
}

#[tokio::test(start_paused = true)]
async fn a_source_that_fails_for_ever_does_not_spin() {
    let polls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&polls);
    let failures = (0..1_000_000).map(move |_| {
        counted.fetch_add(1, Relaxed);
        Err::<DuplexStream, _>(io::ErrorKind::ConnectionAborted.into())
    });
    start(Port::new(Source::from_stream(futures_util::stream::iter(failures))));
    sleep(SECOND).await;
    assert!((1000..3000).contains(&polls.load(Relaxed)), "{polls:?}");
}

#[tokio::test(start_paused = true)]
async fn a_stalled_handshake_gives_way_to_a_later_connection_of_its_address_alone() {
    let (arrivals, mut queue) = tokio::sync::mpsc::channel(1);
    let accepts = futures_util::stream::poll_fn(move |cx| queue.poll_recv(cx));
    let mut port = Port::new(Source::from_accepts(accepts)).connections_per_client(1);
    let mut route = port.route("own", [Byte(1)]);
    start(port);
    let dial = async |host: u8, first: &[u8]| {
        let (mut client, server) = duplex(4096);
        client.write_all(first).await.unwrap();
        arrivals.try_send(Ok((server, ([192, 0, 2, host], 1).into()))).unwrap();
        sleep(SECOND).await;
        client
    };
    let (mut other, mut stalled, _later) = (dial(8, b"").await, dial(7, b"").await, dial(7, &[1]).await);
    let _served = timeout(SECOND, route.accept()).await.expect("the later connection has the place");
    timeout(SECOND, rest_of(&mut stalled)).await.expect("it is closed");
    timeout(SECOND, rest_of(&mut dial(7, &[1]).await)).await.expect("a connection with a route keeps its place");
    timeout(SECOND, other.read_u8()).await.expect_err("it is open");
}

#[tokio::test]
async fn a_port_with_a_route_that_it_cannot_serve_does_not_start() {
    for (has_tls, first, second, expected) in [
        (false, Byte(1), Byte(1), "overlaps"),
        (false, Http1, Byte(b'G'), "overlaps"),
        (false, Byte(b'P'), Http2, "overlaps"),
        (true, Http2, Alpn("h2"), "overlaps"),
        (false, Byte(1), Alpn("a"), "cannot be reached"),
        (true, Byte(1), Alpn(""), "1 to 255"),
        (true, Byte(1), Byte(22), "starts TLS"),
        (true, Byte(1), Byte(3), "starts TLS"),
    ] {
        let (mut port, _client) = in_memory();
        let (mut route, _second) = (port.route("a", [first]), port.route("b", [second]));
        let port = if has_tls { port.tls(server_config()).tls_after_byte(3) } else { port };
        let error = port.run(async {}).await.unwrap_err().to_string();
        assert!(error.starts_with("the route \"b\"") && error.contains(expected), "{error}");
        assert!(route.accept().await.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn written_bytes_arrive_over_tls_as_on_a_socket() {
    for is_dropped in [true, false] {
        let (mut port, client) = in_memory();
        let mut feed = port.route("feed", [Alpn("feed")]);
        start(port.tls(server_config()));
        let mut client = handshake(client, &["feed"]).await;
        let (mut server, mut written) = (feed.accept().await.unwrap(), 0);
        while let Ok(count) = timeout(SECOND, server.write(&[7; 10_000])).await {
            written += count.unwrap();
        }
        let kept = (!is_dropped).then_some(server);
        sleep(5 * SECOND).await;
        timeout(SECOND, client.read_exact(&mut vec![0; written])).await.unwrap().unwrap();
        drop(kept);
        assert_eq!(rest_of(client).await, b"");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_in_another_task_does_not_stall_a_writer_over_tls() {
    let (mut port, client) = in_memory();
    let mut feed = port.route("feed", [Alpn("feed")]);
    start(port.tls(server_config()));
    let mut client = handshake(client, &["feed"]).await;
    let (reader, mut writer) = split(feed.accept().await.unwrap());
    tokio::spawn(async move { writer.write_all(&vec![7; 200_000]).await });
    sleep(SECOND).await;
    tokio::spawn(rest_of(reader));
    sleep(SECOND).await;
    timeout(SECOND, client.read_exact(&mut vec![0; 200_000])).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_a_connection_until_the_grace_period_ends() {
    for (handler_seconds, expected) in [(2, 3), (100, 6)] {
        let ((mut port, mut client), began) = (in_memory(), Instant::now());
        let mut route = port.route("own", [Byte(1)]);
        let running = tokio::spawn(port.grace_period(5 * SECOND).run(sleep(SECOND)));
        client.write_u8(1).await.unwrap();
        let mut server = route.accept().await.unwrap();
        server.stopping().await;
        assert!(route.accept().await.is_none());
        server.write_all(b"bye").await.unwrap();
        tokio::spawn(timeout(handler_seconds * SECOND, async move { server.read_u8().await }));
        running.await.unwrap().unwrap();
        assert_eq!(rest_of(client).await, b"bye");
        assert_eq!(began.elapsed().as_secs(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_handshake_has_two_minutes_and_does_not_delay_a_stop() {
    for (stop_seconds, expected) in [(1000, 120), (30, 30)] {
        let ((mut port, mut client), began) = (in_memory(), Instant::now());
        let _route = port.route("own", [Byte(1)]);
        tokio::spawn(port.tls(server_config()).run(sleep(stop_seconds * SECOND)));
        client.write_all(b"\x16\x03\x01").await.unwrap();
        assert_eq!(rest_of(client).await, b"");
        assert_eq!(began.elapsed().as_secs(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn one_handshake_too_many_closes_the_oldest_and_no_connection_that_has_a_route() {
    let (arrivals, mut queue) = tokio::sync::mpsc::channel(2 * UNFINISHED_HANDSHAKES_MAX);
    let mut port = Port::new(Source::from_stream(futures_util::stream::poll_fn(move |cx| queue.poll_recv(cx))));
    let mut route = port.route("own", [Byte(1)]);
    start(port);
    let connect = || {
        let (client, server) = duplex(64);
        arrivals.try_send(Ok(server)).unwrap();
        client
    };
    let mut routed = connect();
    routed.write_u8(1).await.unwrap();
    let _served = route.accept().await.unwrap();
    // A handshake that has failed no longer counts either.
    drop(connect());
    sleep(SECOND).await;

    let mut silent: Vec<_> = (0..=UNFINISHED_HANDSHAKES_MAX).map(|_| connect()).collect();
    sleep(SECOND).await;
    let is_closed = |client: &mut DuplexStream| client.read_u8().now_or_never().is_some();
    assert_eq!(
        [&mut routed].into_iter().chain(&mut silent[..2]).map(is_closed).collect::<Vec<_>>(),
        [false, true, false]
    );
}

#[cfg(unix)]
#[tokio::test]
async fn a_dropped_route_or_port_closes_its_connections() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("port");
    let mut port = Port::new(tokio::net::UnixListener::bind(&path).unwrap());
    let (mut kept, _) = (port.route("kept", [Byte(1)]), port.route("dropped", [Byte(2)]));
    let running = tokio::spawn(port.run(pending::<()>()));
    let dial = async |byte| {
        let mut client = tokio::net::UnixStream::connect(&path).await.unwrap();
        client.write_u8(byte).await.unwrap();
        client
    };
    assert_eq!(rest_of(dial(2).await).await, b"");
    let (client, mut server) = (dial(1).await, kept.accept().await.unwrap());
    running.abort();
    assert_eq!(server.read_u8().await.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
    assert_eq!(rest_of(client).await, b"");
}

#[tokio::test]
async fn a_client_that_offers_only_http_1_0_gets_the_route_of_http1() {
    let (mut port, client) = in_memory();
    let mut web = port.route("web", [Http1]);
    start(port.tls(server_config()));
    let _client = handshake(client, &["http/1.0"]).await;
    assert!(web.accept().await.unwrap().is_tls());
}

#[tokio::test]
async fn a_dialler_that_lacks_tls_does_not_blame_the_address() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let error = Dialler::new(Alpn("feed")).connect(address).await.unwrap_err();
    assert_eq!(error.to_string(), format!("dialling {address} failed"));
}

#[tokio::test]
async fn a_port_whose_settings_would_drop_tls_does_not_start() {
    for (port, remedy) in [
        (in_memory().0.tls(server_config()).optional_tls(server_config()), "call only one of them"),
        (in_memory().0.tls_after_byte(3), "call `tls`"),
    ] {
        let error = port.run(async {}).await.unwrap_err();
        assert!(error.to_string().contains(remedy), "{error}");
    }
}
