//! Invalid TLS handshakes. Each ends in time with the right reason, and other clients are not affected.
use std::{
    net::Ipv4Addr,
    time::{Duration, Instant},
};

use proconsul_server::{Config, Server};
use rustls::ClientConfig;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinSet,
};

use crate::support::{
    self, Neighbour, PEER_IP, dial,
    pki::{CLIENT_NAME, Identity, Pki},
    promptly, read_until_closed,
    reasons::{end_reasons, ended, reasons},
    request, start,
    tls::{Begin, SINGLE, SansIoClient, TLS, TLS_INSECURE, client, client_hello, connect_and_ping, handshake, ping},
    write_until_closed,
};

/// All ways to begin a handshake.
const WAYS: [Begin; 3] = [Begin::Byte(TLS), Begin::Byte(TLS_INSECURE), Begin::Name(SINGLE)];

/// Handshake timeout of the tests about it.
const BRIEF: Duration = Duration::from_millis(400);

/// Tolerance for timers that fire early.
const TICK: Duration = Duration::from_millis(5);

/// Starts a server with TLS. Returns it with a certificate for its clients.
async fn server(change: impl FnOnce(&mut Config)) -> (Server, Identity) {
    let pki = Pki::new();
    let identity = pki.issue(&[CLIENT_NAME]);
    let mut config = pki.config(|_| {});
    change(&mut config);
    (start(config).await, identity)
}

/// Checks that new clients are still served on each way with a ping, and that the neighbour was not affected.
async fn assert_healthy(server: &Server, identity: &Identity, neighbour: Neighbour) {
    for begin in WAYS {
        if begin == Begin::Byte(TLS_INSECURE) {
            continue; // has no ping
        }
        connect_and_ping(PEER_IP, server, begin, client(Some(identity))).await.expect("a new client is served");
    }
    neighbour.assert_unaffected().await;
}

/// Runs the peers in parallel, at most 64 at a time, and checks that none panics.
async fn together(peers: impl IntoIterator<Item = impl Future<Output = ()> + Send + 'static>) {
    let mut running = JoinSet::new();
    for peer in peers {
        running.spawn(peer);
        if running.len() >= 64 {
            running.join_next().await.expect("some are left").expect("a peer saw what it should");
        }
    }
    while let Some(peer) = running.join_next().await {
        peer.expect("a peer saw what it should");
    }
}

/// Returns every proper prefix of a client's first bytes, the shortest first.
fn beginnings(begin: Begin, config: ClientConfig) -> impl Iterator<Item = Vec<u8>> {
    let hello = client_hello(begin, config);
    (0..hello.len()).map(move |cut| [begin.first(), &hello[..cut]].concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_hello_cut_off_anywhere_is_the_end_of_its_connection_only() {
    let (server, identity) = server(|_| {}).await;
    let neighbour = Neighbour::connect(&server).await;
    let (address, mut cut_off) = (server.rpc_address(), 0);
    for begin in WAYS {
        let inputs: Vec<_> = beginnings(begin, client(Some(&identity))).collect();
        cut_off += inputs.iter().filter(|input| !input.is_empty()).count() as u64;
        together(inputs.into_iter().map(|input| async move {
            let mut tcp = dial(PEER_IP, address, &[]).await;
            write_until_closed(&mut tcp, &input).await;
            let _closed = tcp.shutdown().await;
            read_until_closed("a ClientHello cut off", &mut tcp).await;
        }))
        .await;
    }
    ended(&server, "tls_cut_off", cut_off).await;
    ended(&server, "empty", 1).await;
    assert_healthy(&server, &identity, neighbour).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_hello_that_stops_anywhere_is_given_up_in_time() {
    let (server, identity) = server(|config| config.rpc_handshake_timeout = BRIEF).await;
    let neighbour = Neighbour::connect(&server).await;
    let (address, mut stopped) = (server.rpc_address(), 0);
    for begin in WAYS {
        let inputs: Vec<_> = beginnings(begin, client(Some(&identity))).filter(|input| !input.is_empty()).collect();
        stopped += inputs.len() as u64;
        together(inputs.into_iter().map(|input| async move {
            let began = Instant::now();
            let mut tcp = dial(PEER_IP, address, &input).await;
            assert!(read_until_closed("a ClientHello that stops", &mut tcp).await.is_empty(), "nothing is said to it");
            assert!(began.elapsed() >= BRIEF - TICK, "it had its time: {:?}", began.elapsed());
        }))
        .await;
    }
    ended(&server, "tls_timeout", stopped).await;
    assert_healthy(&server, &identity, neighbour).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_hello_that_trickles_has_no_more_time_for_it() {
    let (server, identity) = server(|config| config.rpc_handshake_timeout = BRIEF).await;
    let address = server.rpc_address();
    for begin in WAYS {
        let hello = client_hello(begin, client(Some(&identity)));
        let pause = Duration::from_millis(40);
        let all = pause * hello.len() as u32;
        assert!(all > 10 * BRIEF, "a whole one would take {all:?}");
        let mut tcp = dial(PEER_IP, address, begin.first()).await;
        let mut byte = [0];
        let mut unsent = hello.chunks(1);
        for part in &mut unsent {
            write_until_closed(&mut tcp, part).await;
            // The end shows here, or else the pause is over.
            if tokio::time::timeout(pause, tcp.read(&mut byte)).await.is_ok() {
                break;
            }
        }
        assert!(
            unsent.len() > hello.len() / 2,
            "{begin:?}: it was given up only {} bytes before its end",
            unsent.len()
        );
    }
    ended(&server, "tls_timeout", WAYS.len() as u64).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inner_byte_that_never_comes_is_given_up_in_time() {
    let (server, identity) = server(|config| config.rpc_handshake_timeout = BRIEF).await;
    let neighbour = Neighbour::connect(&server).await;
    let began = Instant::now();
    let mut silent =
        handshake(PEER_IP, server.rpc_address(), Begin::Byte(TLS), client(Some(&identity))).await.expect("TLS");
    let mut got = Vec::new();
    let _reset = promptly("the end", silent.read_to_end(&mut got)).await;
    assert!(got.is_empty() && began.elapsed() >= BRIEF - TICK, "it had its time: {:?}", began.elapsed());
    ended(&server, "inner_byte_timeout", 1).await;
    neighbour.assert_unaffected().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_has_named_its_route_may_be_silent() {
    let (server, identity) = server(|config| config.rpc_handshake_timeout = BRIEF).await;
    let address = server.rpc_address();
    let mut by_byte = handshake(PEER_IP, address, Begin::Byte(TLS), client(Some(&identity))).await.expect("TLS");
    by_byte.write_all(&[0]).await.expect("the inner byte");
    let mut by_name = handshake(PEER_IP, address, Begin::Name(SINGLE), client(Some(&identity))).await.expect("TLS");
    let mut insecure = handshake(PEER_IP, address, Begin::Byte(TLS_INSECURE), client(None)).await.expect("TLS");
    let mut byte = [0];
    for stream in [&mut by_byte, &mut by_name, &mut insecure] {
        let quiet = tokio::time::timeout(2 * BRIEF, stream.read(&mut byte)).await;
        assert!(quiet.is_err(), "an idle connection was closed: {quiet:?}");
    }
    ping(&mut by_byte).await.expect("it is still served");
    ping(&mut by_name).await.expect("it is still served");
    insecure.write_all(&request("AutoEncrypt.Sign", &json!({}))).await.expect("it is open");
    promptly("an answer", insecure.read_exact(&mut byte)).await.expect("it is still served");
}

/// Phase in which a client closes its side.
#[derive(Clone, Copy, Debug)]
enum Phase {
    First,
    TypeByte,
    HalfHello,
    Hello,
    Handshake,
    Route,
    HalfRequest,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_closes_its_side_in_any_phase_is_let_go_at_once() {
    // Nothing here may end by the clock.
    let (server, identity) = server(|config| config.rpc_handshake_timeout = Duration::from_secs(600)).await;
    let neighbour = Neighbour::connect(&server).await;
    use Phase::{First, HalfHello, HalfRequest, Handshake, Hello, Route, TypeByte};
    let table = [
        (First, "empty", "empty"),
        // A name has no byte before its ClientHello.
        (TypeByte, "tls_cut_off", "empty"),
        (HalfHello, "tls_cut_off", "tls_cut_off"),
        (Hello, "tls_cut_off", "tls_cut_off"),
        // These end below TLS, without its own end: who is killed has none.
        (Handshake, "empty", "peer_closed"),
        (Route, "peer_closed", "peer_closed"),
        (HalfRequest, "peer_closed", "peer_closed"),
    ];
    for (way, begin) in [Begin::Byte(TLS), Begin::Name(SINGLE)].into_iter().enumerate() {
        for (at, (phase, after_byte, by_name)) in table.into_iter().enumerate() {
            let from = Ipv4Addr::new(127, 0, 50 + way as u8, 1 + at as u8);
            let mut tcp = connect_up_to(from, &server, begin, phase, client(Some(&identity))).await;
            tcp.shutdown().await.expect("it is open");
            read_until_closed(&format!("{begin:?} {phase:?}"), &mut tcp).await;
            let expected = if way == 0 { after_byte } else { by_name };
            assert_eq!(end_reasons(&server, from).await[0].0, expected, "{begin:?} {phase:?}");
        }
    }
    assert_healthy(&server, &identity, neighbour).await;
}

/// Opens a connection and brings it to `phase`.
async fn connect_up_to(
    from: Ipv4Addr,
    server: &Server,
    begin: Begin,
    phase: Phase,
    mut config: ClientConfig,
) -> TcpStream {
    if let Begin::Name(name) = begin {
        config.alpn_protocols = vec![name.as_bytes().to_vec()];
    }
    let mut tcp = dial(from, server.rpc_address(), &[]).await;
    let mut peer = SansIoClient::new(config);
    let phase = phase as usize;
    if phase >= Phase::TypeByte as usize {
        write_until_closed(&mut tcp, begin.first()).await;
    }
    if phase == Phase::HalfHello as usize {
        let hello = peer.written();
        write_until_closed(&mut tcp, &hello[..hello.len() / 2]).await;
    }
    if phase >= Phase::Hello as usize {
        peer.send(&mut tcp).await;
        // The server's part is there, and the last of the client's is still to come.
        assert!(peer.receive(&mut tcp).await.expect("a handshake"));
    }
    if phase >= Phase::Handshake as usize {
        peer.handshake(&mut tcp).await;
    }
    let mut say = |bytes: &[u8]| {
        use std::io::Write;
        peer.tls.writer().write_all(bytes).expect("a buffer takes it");
        peer.written()
    };
    if phase >= Phase::Route as usize {
        let bytes = say(begin.inner());
        write_until_closed(&mut tcp, &bytes).await;
    }
    if phase >= Phase::HalfRequest as usize {
        let ping = request("Status.Ping", &json!({}));
        let bytes = say(&ping[..ping.len() / 2]);
        write_until_closed(&mut tcp, &bytes).await;
    }
    tcp
}

#[tokio::test(flavor = "multi_thread")]
async fn who_asks_and_closes_its_side_is_answered() {
    let (server, identity) = server(|_| {}).await;
    for begin in [Begin::Byte(TLS), Begin::Name(SINGLE)] {
        let mut stream = handshake(PEER_IP, server.rpc_address(), begin, client(Some(&identity))).await.expect("TLS");
        let asked = [begin.inner(), &request("Status.Ping", &json!({}))].concat();
        stream.write_all(&asked).await.expect("it is open");
        stream.shutdown().await.expect("close_notify and FIN");
        let mut got = Vec::new();
        promptly("an answer and the end", stream.read_to_end(&mut got)).await.expect("an end that TLS vouches for");
        assert!(got.ends_with(b"Status.Ping\x80"), "{begin:?}: {got:02x?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_and_messages_that_say_too_much_of_themselves_end_their_connection() {
    let (server, identity) = server(|config| config.rpc_handshake_timeout = Duration::from_secs(600)).await;
    let neighbour = Neighbour::connect(&server).await;
    let hello = client_hello(Begin::Byte(TLS), client(Some(&identity)));
    let longer = [&[0x16, 3, 1, 0x40, 0x00][..], &[1, 0xff, 0xff, 0xff], &[0; 0x4000 - 4]].concat();
    let inputs: [(&str, Vec<u8>); 7] = [
        ("a record of 64 KiB", [&[0x16, 3, 1, 0xff, 0xff][..], &[1; 300]].concat()),
        ("a record that is no handshake", [&[0x17, 3, 3, 0, 20][..], &[1; 20]].concat()),
        ("a handshake message of 16 MiB", longer),
        ("a record without content", vec![0x16, 3, 1, 0, 0]),
        ("an unknown kind of record", vec![0x55, 3, 1, 0, 1, 0]),
        ("a ServerHello", [&[0x16, 3, 1][..], &hello[3..5], &[2], &hello[6..]].concat()),
        ("a ClientHello with a byte too many", {
            let body = [&hello[5..], &[0]].concat();
            let length = (body.len() - 4) as u32;
            let head =
                [&[0x16, 3, 1][..], &(body.len() as u16).to_be_bytes(), &[1], &length.to_be_bytes()[1..]].concat();
            [head, body[4..].to_vec()].concat()
        }),
    ];
    for (at, (what, input)) in inputs.iter().enumerate() {
        let from = Ipv4Addr::new(127, 0, 7, 1 + at as u8);
        let mut tcp = dial(from, server.rpc_address(), &[TLS]).await;
        write_until_closed(&mut tcp, input).await;
        let said = read_until_closed(what, &mut tcp).await;
        assert!(said.len() < 64, "{what}: no more than an alert: {said:02x?}");
        let why = end_reasons(&server, from).await;
        assert!(why[0].0.starts_with("tls_"), "{what}: {why:?}");
    }
    assert_healthy(&server, &identity, neighbour).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_are_not_what_they_should_be_end_an_established_connection() {
    let (server, identity) = server(|_| {}).await;
    let neighbour = Neighbour::connect(&server).await;
    let hello = client_hello(Begin::Byte(TLS), client(Some(&identity)));
    let forged: [(&str, Vec<u8>); 5] = [
        ("a ClientHello in clear", hello),
        ("a record of 64 KiB", [&[0x17, 3, 3, 0xff, 0xff][..], &[1; 300]].concat()),
        ("a record that was not encrypted for us", [&[0x17, 3, 3, 0, 40][..], &[7; 40]].concat()),
        ("an alert in clear", vec![0x15, 3, 3, 0, 2, 1, 0]),
        ("no TLS", b"GET / HTTP/1.1\r\n\r\n".to_vec()),
    ];
    for (what, input) in &forged {
        let stream = connect_and_ping(PEER_IP, &server, Begin::Byte(TLS), client(Some(&identity))).await.expect("TLS");
        let (mut tcp, _) = stream.into_inner();
        write_until_closed(&mut tcp, input).await;
        read_until_closed(what, &mut tcp).await;
    }
    assert_healthy(&server, &identity, neighbour).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn random_bytes_in_place_of_tls_harm_nobody() {
    let (server, identity) = server(|config| config.rpc_handshake_timeout = BRIEF).await;
    let neighbour = Neighbour::connect(&server).await;
    let mut random = support::Random::new();
    let hello = client_hello(Begin::Name(SINGLE), client(Some(&identity)));
    let address = server.rpc_address();
    let inputs: Vec<Vec<u8>> = (0..1000)
        .map(|_| {
            let mut bytes = match random.below(3) {
                0 => [vec![[3, 7, 0x16][random.below(3)]], {
                    let n = random.below(400);
                    random.bytes(n)
                }]
                .concat(),
                1 => hello.clone(),
                _ => [vec![[3, 7][random.below(2)]], hello.clone()].concat(),
            };
            for _ in 0..random.below(4) {
                let at = random.below(bytes.len());
                bytes[at] = random.next() as u8;
            }
            bytes
        })
        .collect();
    together(inputs.into_iter().map(|input| async move {
        let mut tcp = dial(PEER_IP, address, &[]).await;
        write_until_closed(&mut tcp, &input).await;
        read_until_closed("what is not TLS, or half of it", &mut tcp).await;
    }))
    .await;
    println!("{:?}", reasons(&server));
    assert_healthy(&server, &identity, neighbour).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_in_tls_is_refused() {
    let (server, identity) = server(|_| {}).await;
    for (count, inner) in [(1, TLS), (2, TLS_INSECURE)] {
        let mut stream =
            handshake(PEER_IP, server.rpc_address(), Begin::Byte(TLS), client(Some(&identity))).await.expect("TLS");
        let hello = client_hello(Begin::Byte(TLS), client(None));
        stream.write_all(&[&[inner][..], &hello].concat()).await.expect("it is open");
        let mut got = Vec::new();
        let _reset = promptly("the end", stream.read_to_end(&mut got)).await;
        assert!(got.is_empty(), "nothing is said inside: {got:02x?}");
        ended(&server, "tls_in_tls", count).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn handshakes_end_when_they_are_killed_and_when_the_server_stops() {
    let (server, identity) = server(|config| config.rpc_handshake_timeout = Duration::from_secs(600)).await;
    let begun = async |phase| connect_up_to(PEER_IP, &server, Begin::Byte(TLS), phase, client(Some(&identity))).await;
    let mut killed = begun(Phase::Hello).await;
    let id = server.registry().entries().last().expect("it is there").id();
    assert!(server.registry().kill(id));
    read_until_closed("a handshake that is killed", &mut killed).await;
    ended(&server, "killed", 1).await;
    let mut stopped = [begun(Phase::TypeByte).await, begun(Phase::Hello).await, begun(Phase::Handshake).await];
    promptly("a stop that waits for no handshake", Box::pin(server.stop(Duration::from_secs(600)))).await;
    for tcp in &mut stopped {
        read_until_closed("a handshake when the server stops", tcp).await;
    }
}
