//! What becomes of a request whose caller goes, or whose connection ends.

use super::{begin, content, header, next, send, soon, start};
use bytes::Bytes;
use futures_util::FutureExt;
use proconsul_yamux::{
    Config, Control, Side, Stream,
    internal::{ControlExt as _, ExchangeExt as _, Flags, Kind, Request},
};
use std::io::ErrorKind;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::{Instant, sleep};

const CANCEL: Flags = Flags(0x0200);
const DRAINED: Flags = Flags(0x0400);

/// Creates a client and the raw byte stream of its server.
fn client() -> (Control, DuplexStream) {
    let (here, there) = tokio::io::duplex(1 << 20);
    (start(here, Side::Client, Config::default()).0, there)
}

/// Begins an exchange, and reads its two frames.
async fn sent(control: &Control, server: &mut DuplexStream) -> Stream {
    let stream = begin(control, b"x", Bytes::new());
    assert_eq!((next(server).await.flags, next(server).await.kind), (Flags::SYN, Kind::Data));
    stream
}

async fn error_of(stream: &mut Stream) -> ErrorKind {
    soon(stream.read_u8()).await.unwrap_err().kind()
}

#[tokio::test(start_paused = true)]
async fn a_request_that_has_not_left_is_withdrawn_from_among_the_others() {
    for (cancelled, is_in_batch) in (0..16).flat_map(|cancelled| [(cancelled, false), (cancelled, true)]) {
        // The connection takes only the first frame of the batch, which is a ping.
        let (here, mut server) = tokio::io::duplex(12);
        let control = start(here, Side::Client, Config::default()).0;
        assert!(control.ping().now_or_never().is_none());
        let lengths = [20_000, 10, 30_000, 0];
        let mut streams = Vec::new();
        for (seed, length) in (0..).zip(lengths) {
            streams.push(begin(&control, b"x", content(seed, length).into()));
        }
        if is_in_batch {
            sleep(Duration::from_millis(1)).await;
            assert!(streams.iter().all(|stream| stream.id().is_some()));
        }
        let is_cancelled = |number: usize| cancelled >> number & 1 == 1;
        streams.iter_mut().enumerate().filter(|(number, _)| is_cancelled(*number)).for_each(|(_, it)| it.cancel());
        assert_eq!(next(&mut server).await.kind, Kind::Ping);
        for (number, length) in lengths.into_iter().enumerate().filter(|(number, _)| !is_cancelled(*number)) {
            let syn = next(&mut server).await;
            assert_eq!(syn, header(Kind::WindowUpdate, Flags::SYN, streams[number].id().unwrap().0, 0));
            let mut frame = vec![0; 13 + length];
            server.read_exact(&mut frame).await.unwrap();
            assert!(frame[13..] == content(number as u32, length));
        }
        assert_eq!(next(&mut server).await.kind, Kind::Ping, "only the keepalive follows");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reset_waits_until_the_server_has_certainly_read_the_first_byte() {
    let (control, mut server) = client();
    let began = Instant::now();
    for id in [1, 3] {
        sent(&control, &mut server).await.cancel();
        assert_eq!(next(&mut server).await, header(Kind::WindowUpdate, CANCEL, id, 0));
    }
    for id in [1, 3] {
        send(&mut server, Kind::WindowUpdate, Flags::ACK, id, 0).await;
    }
    for (id, after) in [(1, Duration::ZERO), (3, Duration::from_secs(1))] {
        assert_eq!((next(&mut server).await, began.elapsed()), (header(Kind::WindowUpdate, Flags::RST, id, 0), after));
    }

    let mut answered = sent(&control, &mut server).await;
    send(&mut server, Kind::Data, Flags::ACK, 5, 1).await;
    server.write_u8(7).await.unwrap();
    answered.read_u8().await.unwrap();
    answered.cancel();
    assert_eq!(next(&mut server).await, header(Kind::WindowUpdate, Flags::RST, 5, 0));
    assert_eq!(control.streams(), 0);
}

#[tokio::test(start_paused = true)]
async fn only_a_refusal_a_drain_or_an_end_before_the_first_byte_prove_a_request_unread() {
    let (control, mut server) = client();
    for (flags, expected) in [(Flags::NONE, ErrorKind::NotConnected), (Flags::ACK, ErrorKind::ConnectionReset)] {
        let mut stream = sent(&control, &mut server).await;
        send(&mut server, Kind::WindowUpdate, flags | Flags::RST, stream.id().unwrap().0, 0).await;
        assert_eq!(error_of(&mut stream).await, expected);
    }
    for (flags, expected) in [(DRAINED, ErrorKind::NotConnected), (Flags::NONE, ErrorKind::ConnectionAborted)] {
        let (control, mut server) = client();
        let mut stream = sent(&control, &mut server).await;
        send(&mut server, Kind::GoAway, flags, 0, 0).await;
        drop(server);
        assert_eq!(error_of(&mut stream).await, expected);
    }

    let mut left = sent(&control, &mut server).await;
    let mut queued = begin(&control, b"x", Bytes::new());
    server.shutdown().await.unwrap();
    assert_eq!(
        [error_of(&mut left).await, error_of(&mut queued).await],
        [ErrorKind::ConnectionAborted, ErrorKind::NotConnected]
    );
    assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_with_a_response_is_not_unread_after_a_drain() {
    let (control, mut server) = client();
    let mut stream = sent(&control, &mut server).await;
    send(&mut server, Kind::Data, Flags::ACK, 1, 1).await;
    server.write_u8(7).await.unwrap();
    send(&mut server, Kind::GoAway, DRAINED, 0, 0).await;
    drop(server);
    control.closed().await;
    assert_eq!(stream.read_u8().await.unwrap(), 7);
    assert_eq!(error_of(&mut stream).await, ErrorKind::ConnectionAborted);
}

#[tokio::test(start_paused = true)]
async fn a_request_can_be_withdrawn_until_the_connection_has_taken_its_first_byte() {
    // Each request takes 25 bytes: SYN, the header of its data, and that byte.
    for (capacity, sent) in [(24, 1), (25, 1), (26, 2), (51, 3)] {
        let (here, mut server) = tokio::io::duplex(capacity);
        let (control, _, _task) = start(here, Side::Client, Config::default());
        let exchanges = [0, 1, 2, 3].map(|byte| {
            let mut stream = control.unopened_stream(true);
            let handle = stream.next_request();
            stream.begin(Request::new(vec![byte], Vec::new()));
            (stream, handle)
        });
        sleep(Duration::from_millis(1)).await;
        let expected = [0, 1, 2, 3].map(|number| number >= sent);
        assert_eq!(exchanges.each_ref().map(|(_, handle)| handle.is_unsent()), expected);
        assert_eq!(exchanges.each_ref().map(|(_, handle)| handle.withdraw()), expected);
        server.read_exact(&mut vec![0; 25 * sent]).await.unwrap();
        assert_eq!((next(&mut server).await.kind, control.streams()), (Kind::Ping, sent));
    }
}

#[tokio::test(start_paused = true)]
async fn the_handle_of_an_earlier_request_does_not_withdraw_a_later_one() {
    let (control, mut server) = client();
    let mut stream = control.unopened_stream(true);
    let earlier = stream.next_request();
    stream.begin(Request::new(vec![1], Vec::new()));
    server.read_exact(&mut [0; 25]).await.unwrap();
    stream.begin(Request::new(vec![2], Vec::new()));
    assert!(!earlier.withdraw());
    assert_eq!(next(&mut server).await, header(Kind::Data, Flags::NONE, 1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_request_on_an_idle_stream_overtakes_those_that_wait_for_an_acknowledgement() {
    let (here, mut server) = tokio::io::duplex(1 << 20);
    let (control, _, _task) = start(here, Side::Client, Config { accept_backlog: 1, ..Config::default() });
    let mut idle = sent(&control, &mut server).await;
    send(&mut server, Kind::WindowUpdate, Flags::ACK, 1, 0).await;
    let _unacknowledged = sent(&control, &mut server).await;
    let mut waiting = begin(&control, b"x", Bytes::new());
    idle.begin(Request::new(vec![2], Vec::new()));
    assert_eq!(next(&mut server).await, header(Kind::Data, Flags::NONE, 1, 1));
    send(&mut server, Kind::GoAway, Flags::NONE, 0, 0).await;
    assert_eq!(error_of(&mut waiting).await, ErrorKind::NotConnected);
}
