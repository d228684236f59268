//! What becomes of a request whose caller goes, or whose connection ends.

use super::{content, header, next, send, soon, start};
use bytes::Bytes;
use proconsul_yamux::{
    Config, Control, Side, Stream,
    internal::{ControlExt as _, ExchangeExt as _, Flags, Kind},
};
use std::future::poll_fn;
use std::io::{ErrorKind, IoSlice};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::Instant;

const CANCEL: Flags = Flags(0x0200);
const DRAINED: Flags = Flags(0x0400);

/// Creates a client and the raw byte stream of its server.
fn client() -> (Control, DuplexStream) {
    let (here, there) = tokio::io::duplex(1 << 20);
    (start(here, Side::Client, Config::default()).0, there)
}

/// Begins an exchange whose request is a byte, and then `lent`.
async fn begin(control: &Control, lent: &Bytes) -> Stream {
    let parts = [IoSlice::new(b"x"), IoSlice::new(lent)];
    poll_fn(|cx| control.poll_open_exchange(cx, &parts, Some(lent), true)).await.unwrap().0
}

/// Begins an exchange, and reads its two frames.
async fn sent(control: &Control, server: &mut DuplexStream) -> Stream {
    let stream = begin(control, &Bytes::new()).await;
    assert_eq!((next(server).await.flags, next(server).await.kind), (Flags::SYN, Kind::Data));
    stream
}

async fn error_of(stream: &mut Stream) -> ErrorKind {
    soon(stream.read_u8()).await.unwrap_err().kind()
}

#[tokio::test(start_paused = true)]
async fn a_request_that_has_not_left_is_withdrawn_from_among_the_others() {
    for cancelled in 0..16 {
        let (control, mut server) = client();
        let lengths = [20_000, 10, 30_000, 0];
        let mut streams = Vec::new();
        for (seed, length) in (0..).zip(lengths) {
            streams.push(begin(&control, &content(seed, length).into()).await);
        }
        let is_cancelled = |number: usize| cancelled >> number & 1 == 1;
        streams.iter_mut().enumerate().filter(|(number, _)| is_cancelled(*number)).for_each(|(_, it)| it.cancel());
        for (number, length) in lengths.into_iter().enumerate().filter(|(number, _)| !is_cancelled(*number)) {
            assert_eq!(next(&mut server).await, header(Kind::WindowUpdate, Flags::SYN, 2 * number as u32 + 1, 0));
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
    let mut queued = begin(&control, &Bytes::new()).await;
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
