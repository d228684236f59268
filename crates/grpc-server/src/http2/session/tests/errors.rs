//! Connection errors, stream errors and floods.
use ErrorCode::*;

use super::*;
use crate::http2::limits::*;

/// Makes a session in which stream 3 is closed, stream 5 is half-closed by the client, and stream 7 is open.
fn busy() -> Peer {
    let mut peer = Peer::new(&[]);
    [3, 5, 7].into_iter().for_each(|stream| peer.open(stream));
    peer.send(&[cancel(3), frame(DATA, END_STREAM, 5, &[])].concat());
    peer.events.clear();
    peer
}

/// Header block that decodes to about `fields` times 4 KiB.
fn expanding(fields: usize) -> Vec<u8> {
    let mut large = field("x", &"x".repeat(4000));
    large[0] = 0x40;
    [block("/a/b"), large, vec![0xbe; fields - 1]].concat()
}

#[test]
fn connection_errors_send_a_goaway_with_their_code() {
    let (request, unfinished) = (block("/a/b"), frame(HEADERS, 0, 9, &[0x83]));
    let cases = [
        (Protocol, frame(DATA, 0, 0, b"x")),
        (Protocol, frame(DATA, 0, 9, b"x")),
        (Protocol, frame(DATA, 0, 2, b"x")),
        (Protocol, frame(DATA, PADDED, 7, &[2, 0])),
        (FrameSize, frame(DATA, PADDED, 7, &[])),
        (FrameSize, frame(DATA, 0, 7, &[0; 16_385])[..9].to_vec()),
        (Protocol, headers(0, &request, true)),
        (Protocol, headers(8, &request, true)),
        (Protocol, headers(1, &request, true)),
        (StreamClosed, [cancel(7), headers(7, &request, true)].concat()),
        (FrameSize, frame(HEADERS, HAS_PRIORITY, 9, &[0; 4])),
        (Compression, headers(9, &[0x80], true)),
        (Protocol, frame(CONTINUATION, END_HEADERS, 7, &[])),
        (Protocol, [&unfinished[..], &frame(CONTINUATION, END_HEADERS, 7, &[])].concat()),
        (Protocol, [&unfinished[..], &frame(0x42, 0, 9, &[])].concat()),
        (Protocol, frame(PRIORITY, 0, 9, &[0, 0, 0, 9, 1])),
        (Protocol, cancel(9)),
        (FrameSize, frame(RST_STREAM, 0, 7, &[0; 3])),
        (Protocol, frame(SETTINGS, 0, 7, &[])),
        (FrameSize, frame(SETTINGS, 0, 0, &[0; 5])),
        (FrameSize, frame(SETTINGS, ACK, 0, &[0; 6])),
        (Protocol, settings(&[(ENABLE_PUSH, 2)])),
        (Protocol, settings(&[(MAX_FRAME_SIZE, 16_383)])),
        (Protocol, settings(&[(MAX_FRAME_SIZE, 1 << 24)])),
        (FlowControl, settings(&[(INITIAL_WINDOW_SIZE, 1 << 31)])),
        (FlowControl, [window_update(7, 1), settings(&[(INITIAL_WINDOW_SIZE, U31_MAX)])].concat()),
        (Protocol, frame(PUSH_PROMISE, END_HEADERS, 7, &[0; 4])),
        (Protocol, frame(PING, 0, 7, &[0; 8])),
        (FrameSize, frame(PING, 0, 0, &[0; 7])),
        (FrameSize, frame(GOAWAY, 0, 0, &[0; 7])),
        (NoError, frame(GOAWAY, 0, 0, &[0, 0, 0, 0, 0, 0, 0, 1])),
        (Protocol, window_update(0, 0)),
        (Protocol, window_update(9, 1)),
        (FlowControl, window_update(0, U31_MAX)),
        (EnhanceYourCalm, frame(PING, 0, 0, &[0; 8]).repeat(4)),
        (EnhanceYourCalm, headers(9, &expanding(600), true)),
        (EnhanceYourCalm, [&unfinished[..], &frame(CONTINUATION, 0, 9, &[0; 16_384]).repeat(128)].concat()),
        (EnhanceYourCalm, [&unfinished[..], &frame(CONTINUATION, 0, 9, &[]).repeat(WASTED_FRAMES_MAX)].concat()),
    ];
    for (number, (code, bytes)) in cases.into_iter().enumerate() {
        let mut peer = busy();
        assert_eq!(peer.try_send(&bytes).map_err(|error| error.code), Err(code), "case {number}");
        let last = peer.frames().pop().expect("a frame");
        assert_eq!((last.kind, last.number(0), last.number(4)), (GOAWAY, 7, code as u32), "case {number}");
    }
    for start in [b"GET / HTTP/1.1".to_vec(), [PREFACE, &frame(PING, 0, 0, &[0; 8])].concat()] {
        assert_eq!(Peer::silent().try_send(&start).map_err(|error| error.code), Err(Protocol));
    }
}

#[test]
fn stream_errors_reset_their_stream_alone() {
    let declaring = |length| [block("/a/b"), field("content-length", length)].concat();
    let dependent = [&[0, 0, 0, 9, 1], &block("/a/b")[..]].concat();
    let cases = [
        (3, StreamClosed, frame(DATA, 0, 3, b"x")),
        (5, StreamClosed, frame(DATA, 0, 5, b"x")),
        (5, StreamClosed, headers(5, &[], true)),
        (7, Protocol, headers(7, &[], false)),
        (7, Protocol, headers(7, &[0x83], true)),
        (7, Protocol, frame(PRIORITY, 0, 7, &[0, 0, 0, 7, 1])),
        (7, FrameSize, frame(PRIORITY, 0, 7, &[0; 4])),
        (7, Protocol, window_update(7, 0)),
        (7, FlowControl, window_update(7, U31_MAX)),
        (9, Protocol, headers(9, &[0x83], true)),
        (9, Protocol, frame(HEADERS, END_HEADERS | HAS_PRIORITY, 9, &dependent)),
        (9, Protocol, headers(9, &declaring("1"), true)),
        (9, Protocol, [headers(9, &declaring("1"), false), frame(DATA, 0, 9, b"xx")].concat()),
        (9, Protocol, [headers(9, &declaring("3"), false), frame(DATA, END_STREAM, 9, b"xx")].concat()),
    ];
    for (number, (stream, code, bytes)) in cases.into_iter().enumerate() {
        let mut peer = busy();
        peer.send(&bytes);
        assert_eq!(peer.frames(), split(&frame(RST_STREAM, 0, stream, &(code as u32).to_be_bytes())), "case {number}");
        let had_call = matches!(stream, 5 | 7);
        assert_eq!(peer.events, Vec::from_iter(had_call.then(|| format!("reset {stream}"))), "case {number}");
        peer.open(11);
    }
}

#[test]
fn a_stream_over_the_limit_is_refused_until_another_closes() {
    let mut peer = Peer::new(&[]);
    (0..STREAMS_MAX).for_each(|number| peer.open(2 * number + 1));
    peer.send(&headers(1001, &block("/a/b"), true));
    assert_eq!(peer.frames(), split(&frame(RST_STREAM, 0, 1001, &(RefusedStream as u32).to_be_bytes())));
    peer.send(&cancel(1));
    peer.open(1003);
}

#[test]
fn frames_that_advance_no_call_are_limited_by_the_second() {
    let wasted = [settings(&[]), frame(DATA, 0, 7, &[]), frame(PRIORITY, 0, 7, &[0; 5]), frame(0x42, 0, 0, &[])];
    for frame in wasted {
        let mut peer = busy();
        for _ in 0..2 {
            peer.now += Duration::from_secs(1);
            peer.send(&frame.repeat(WASTED_FRAMES_MAX));
        }
        assert_eq!(peer.try_send(&frame).map_err(|error| error.code), Err(EnhanceYourCalm));
    }
}

/// A rate limit may refuse thousands of calls whose messages are still under way.
#[test]
fn late_data_of_any_number_of_refused_calls_keeps_the_connection() {
    let mut peer = Peer::new(&[]);
    let streams = (1..).step_by(2).take(WASTED_FRAMES_MAX + REMEMBERED_RESETS_MAX + 1);
    for stream in streams.clone() {
        peer.open(stream);
        peer.session.send_head(stream, StatusCode::OK, &HeaderMap::new(), true);
    }
    streams.for_each(|stream| peer.send(&frame(DATA, END_STREAM, stream, &[0; 5])));
    assert!(peer.session.recent_resets.len() <= REMEMBERED_RESETS_MAX);
}

#[test]
fn rapid_resets_start_no_call_hold_no_memory_and_end_the_connection() {
    let mut peer = Peer::new(&[]);
    let opened_and_reset = |stream| [headers(stream, &block("/a/b"), false), cancel(stream)].concat();
    let mut streams = (1..).step_by(2);
    streams.by_ref().take(PENDING_RESETS_MAX).for_each(|stream| peer.send(&opened_and_reset(stream)));
    assert!(peer.session.new_requests.len() <= 64 && peer.events.is_empty());
    // A call that starts clears the count of reset streams.
    streams.by_ref().take(1).for_each(|stream| peer.open(stream));
    streams.by_ref().take(PENDING_RESETS_MAX).for_each(|stream| peer.send(&opened_and_reset(stream)));
    assert_eq!(peer.try_send(&opened_and_reset(99_999)).map_err(|error| error.code), Err(EnhanceYourCalm));
}

#[test]
fn headers_that_expand_are_limited_for_a_request_a_connection_and_a_turn() {
    let mut peer = Peer::new(&[]);
    peer.send(&headers(1, &expanding(300), true));
    assert_eq!(peer.frames(), split(&frame(HEADERS, END_HEADERS | END_STREAM, 1, b"\x08\x03431")));

    let first = headers(3, &expanding(250), true);
    let both = [&first[..], &headers(5, &expanding(250), true)].concat();
    assert_eq!(peer.session.receive(&both, peer.now, &mut |_| {}), Ok(first.len()));

    // Headers of 1 MB take twice that in memory.
    peer.session.large_header_bytes += LARGE_HEADERS_BYTES_MAX - (2 << 20);
    peer.send(&[&both[first.len()..], &headers(7, &block("/a/b"), true)].concat());
    assert_eq!(peer.frames(), split(&frame(RST_STREAM, 0, 5, &(RefusedStream as u32).to_be_bytes())));
    assert_eq!(peer.session.take_refusals().headers, 1);
    peer.send(&[cancel(3), headers(9, &expanding(250), true)].concat());
    assert_eq!(peer.frames(), []);
}
