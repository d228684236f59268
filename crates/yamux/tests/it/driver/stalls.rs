//! Connections that take nothing for a while, narrow ones, and processes that pause.

use super::*;
use futures_util::FutureExt;
use proconsul_yamux::{KEEPALIVE_INTERVAL, SessionError, Stream, WRITE_TIMEOUT};
use std::io::ErrorKind;
use tokio::time::{Instant, advance, sleep};

const SECOND: Duration = Duration::from_secs(1);
const KEEPALIVE_TIME: Duration = KEEPALIVE_INTERVAL.saturating_add(WRITE_TIMEOUT);

fn with_timeout(seconds: u32) -> Config {
    Config { write_timeout: SECOND * seconds, ..Config::default() }
}

/// Starts a client that writes to one stream without end, and returns the raw byte stream of its server.
async fn endless_upload(config: Config) -> (DuplexStream, Control, Task) {
    let (here, mut peer) = tokio::io::duplex(4096);
    let (client, _incoming, task) = start(here, Side::Client, config);
    let mut stream = client.open().await.expect("open");
    send(&mut peer, Kind::WindowUpdate, Flags::ACK, 1, 1 << 30).await;
    tokio::spawn(async move { tokio::io::copy(&mut tokio::io::repeat(0), &mut stream).await });
    (peer, client, task)
}

/// Reads one frame at 16 KiB a second.
async fn next_slowly(peer: &mut DuplexStream) -> std::io::Result<Header> {
    let mut bytes = [0; 12];
    peer.read_exact(&mut bytes).await?;
    let header = Header::decode(&bytes).expect("a frame");
    let mut payload = vec![0; if header.kind == Kind::Data { header.length as usize } else { 0 }];
    for packet in payload.chunks_mut(4096) {
        peer.read_exact(packet).await?;
        sleep(SECOND / 4).await;
    }
    Ok(header)
}

/// Reads slowly for at least this time, and answers pings.
async fn read_for(peer: &mut DuplexStream, time: Duration) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        let header = next_slowly(peer).await.expect("the session goes on");
        if header.kind == Kind::Ping {
            send(peer, Kind::Ping, Flags::ACK, 0, header.length).await;
        }
    }
}

async fn error_of(task: Task) -> SessionError {
    match soon(task).await.expect("no panic") {
        Err(ConnectionError::Session(error)) => error,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_outlasts_an_outage_that_is_shorter_than_the_keepalives_time() {
    for (before, outage) in [(1, 12), (1, 38), (20, 12), (25, 25), (28, 38), (45, 25)] {
        let (mut peer, _client, task) = endless_upload(Config::default()).await;
        read_for(&mut peer, SECOND * before).await;
        sleep(SECOND * outage).await;
        read_for(&mut peer, KEEPALIVE_TIME * 2).await;
        assert!(!task.is_finished(), "an outage of {outage} s after {before} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_takes_nothing_is_closed_after_the_keepalives_time_although_it_pings() {
    let (mut peer, _client, task) = endless_upload(Config::default()).await;
    let began = Instant::now();
    tokio::spawn(async move {
        while peer.write_all(&frame(Kind::Ping, Flags::SYN, 0, 1)).await.is_ok() {
            sleep(SECOND * 3).await;
        }
    });
    assert_eq!((error_of(task).await, began.elapsed()), (SessionError::WriteTimeout, KEEPALIVE_TIME));
}

#[tokio::test(start_paused = true)]
async fn a_longer_timeout_tolerates_no_shorter_stall_and_a_shorter_timeout_keeps_its_effect() {
    for (config, seconds) in [
        (Config { keepalive_interval: None, ..Config::default() }, 10),
        (with_timeout(2), 2),
        (with_timeout(10), 40),
        (with_timeout(11), 41),
        (with_timeout(15), 45),
        (with_timeout(90), 120),
    ] {
        let began = Instant::now();
        let (_peer, _client, task) = endless_upload(config).await;
        assert_eq!((error_of(task).await, began.elapsed()), (SessionError::WriteTimeout, SECOND * seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_a_live_peer_does_not_acknowledge_fails_alone() {
    let (here, mut peer) = tokio::io::duplex(4096);
    let (client, _incoming, task) = start(here, Side::Client, Config::default());
    let (mut first, mut second) = (client.open().await.expect("open"), client.open().await.expect("open"));
    send(&mut peer, Kind::WindowUpdate, Flags::ACK, 1, 0).await;
    let began = Instant::now();
    let answering = async {
        while next(&mut peer).await != header(Kind::WindowUpdate, Flags::RST, 3, 0) {
            send(&mut peer, Kind::WindowUpdate, Flags::NONE, 1, 0).await;
        }
    };
    let error = tokio::join!(second.read_u8(), answering).0.unwrap_err();
    assert!(error.to_string().contains("acknowledge") && began.elapsed() == SECOND * 75, "{error}");
    // The late response is dropped.
    for (flags, stream) in [(Flags::ACK, 3), (Flags::NONE, 1)] {
        send(&mut peer, Kind::Data, flags, stream, 1).await;
        peer.write_u8(7).await.expect("read");
    }
    assert_eq!(soon(first.read_u8()).await.expect("its byte"), 7);
    assert!(!task.is_finished());
}

#[tokio::test(start_paused = true)]
async fn bytes_behind_a_ping_do_not_excuse_its_pong() {
    let (mut peer, _client, task) = endless_upload(Config::default()).await;
    while next_slowly(&mut peer).await.expect("the session goes on").kind != Kind::Ping {}
    let pinged = Instant::now();
    tokio::spawn(async move { while next_slowly(&mut peer).await.is_ok() {} });
    assert_eq!(error_of(task).await, SessionError::KeepaliveTimeout);
    assert!(pinged.elapsed() <= WRITE_TIMEOUT + 2 * SECOND, "{:?}", pinged.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_sender_is_heard_from_while_its_ping_waits_in_the_buffers_of_a_narrow_link() {
    // The receiver may be far more patient than the sender.
    for receiver in [Config::default(), with_timeout(90), Config { keepalive_interval: None, ..Config::default() }] {
        send_through_a_narrow_link(receiver).await;
    }
}

async fn send_through_a_narrow_link(receiver: Config) {
    let (here, near) = tokio::io::duplex(1 << 20);
    let (there, far) = tokio::io::duplex(1024);
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (tokio::io::split(near), tokio::io::split(far));
    tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
    tokio::spawn(async move {
        let mut packet = [0; 1000];
        while let Ok(length @ 1..) = from_client.read(&mut packet).await {
            let _closed = to_server.write_all(&packet[..length]).await;
            sleep(SECOND).await;
        }
    });
    let (client, _in, task) = start(here, Side::Client, Config::default());
    let (_server, mut incoming, _task) = start(there, Side::Server, receiver);
    let mut stream = client.open().await.expect("open");
    stream.write_all(&[0; 120_000]).await.expect("within its window");
    // A ping that is not answered also makes the client distrust the pings of the server.
    sleep(SECOND).await;
    assert!(client.ping().await.is_err());
    let mut accepted = soon(incoming.accept()).await.expect("a stream");
    soon(accepted.read_exact(&mut vec![0; 120_000])).await.expect("all bytes");
    assert!(!task.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_small_write_waits_behind_few_frames_on_a_narrow_link() {
    let (mut peer, client, _task) = endless_upload(Config::default()).await;
    read_for(&mut peer, SECOND * 20).await;
    let mut small = soon(client.open()).await.expect("open");
    soon(small.write_all(b"x")).await.expect("written");
    let began = Instant::now();
    while next_slowly(&mut peer).await.expect("the session goes on").stream != 3 {}
    assert!(began.elapsed() <= 3 * SECOND, "{:?}", began.elapsed());
}

/// Pauses a client with one used stream for longer than the default keepalive's time. Then the client's next exchange waits,
/// and the server has got only pings. Returns the ID of the last.
async fn paused_client(timeout: u32, has_input: bool) -> (DuplexStream, JoinHandle<std::io::Result<u8>>, u32) {
    let (here, mut peer) = tokio::io::duplex(4096);
    let (client, _incoming, mut driver) = Connection::new(here, Side::Client, with_timeout(timeout));
    let mut stream: Stream = client.open().await.expect("open");
    send(&mut peer, Kind::WindowUpdate, Flags::ACK, 1, 0).await;
    assert!((&mut driver).now_or_never().is_none());
    assert_eq!(next(&mut peer).await.flags, Flags::SYN);
    if has_input {
        send(&mut peer, Kind::Ping, Flags::SYN, 0, 77).await;
    }
    advance(KEEPALIVE_TIME + 5 * SECOND).await;
    if has_input {
        assert!((&mut driver).now_or_never().is_none());
    }
    assert!(client.open().now_or_never().is_none(), "no stream is opened either");
    stream.begin(Request::new(b"request".to_vec(), Vec::new()));
    let call = tokio::spawn(async move { stream.read_u8().await });
    tokio::spawn(driver);
    sleep(SECOND).await;
    let mut ping = None;
    while let Some(header) = next(&mut peer).now_or_never() {
        assert_eq!(header.kind, Kind::Ping);
        ping = ping.or((header.flags == Flags::SYN).then_some(header.length));
    }
    assert!(!call.is_finished());
    (peer, call, ping.expect("a ping"))
}

#[tokio::test(start_paused = true)]
async fn after_a_pause_no_request_is_written_to_a_session_that_the_peer_has_closed() {
    for (timeout, has_input) in [(10, false), (10, true), (90, false), (90, true)] {
        let (peer, call, _) = paused_client(timeout, has_input).await;
        drop(peer);
        assert_eq!(soon(call).await.expect("no panic").map_err(|error| error.kind()), Err(ErrorKind::NotConnected));
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_pause_a_session_goes_on_if_the_peer_still_has_it() {
    for has_input in [false, true] {
        let (mut peer, _call, ping) = paused_client(10, has_input).await;
        send(&mut peer, Kind::Ping, Flags::ACK, 0, ping).await;
        assert_eq!(next(&mut peer).await, header(Kind::Data, Flags::NONE, 1, 7));
    }
}

#[tokio::test(start_paused = true)]
async fn a_patient_client_also_notices_a_pause_that_begins_right_after_its_ping() {
    let (here, mut peer) = tokio::io::duplex(4096);
    let (client, _incoming, mut driver) = Connection::new(here, Side::Client, with_timeout(90));
    advance(KEEPALIVE_INTERVAL).await;
    assert!((&mut driver).now_or_never().is_none());
    let ping = next(&mut peer).await;
    send(&mut peer, Kind::Ping, Flags::ACK, 0, ping.length).await;
    advance(KEEPALIVE_TIME + 5 * SECOND).await;
    assert!((&mut driver).now_or_never().is_none());
    assert!(client.open().now_or_never().is_none(), "the old pong shows nothing");
}
