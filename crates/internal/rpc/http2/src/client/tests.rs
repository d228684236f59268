use std::task::{Context, Poll};

use proptest::{collection::vec, prelude::*};

use super::*;
use crate::frame::{flag::*, kind::*, setting::*};

const CONFIG: Config =
    Config { stream_window: 1000, connection_window: 1, frame_bytes_max: 16_384, header_bytes_max: 5000 };
const OK: &[u8] = &[0x88];

fn cx() -> Context<'static> {
    Context::from_waker(Waker::noop())
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&frame::header(kind, flags, stream, payload.len()), payload].concat()
}

fn head(stream: u32) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, stream, OK)
}

fn settings(settings: &[(u16, u32)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame::put_settings(&mut bytes, settings);
    bytes
}

fn go_away(last_stream: u8, code: u8) -> Vec<u8> {
    frame(GOAWAY, 0, 0, &[0, 0, 0, last_stream, 0, 0, 0, code, b'\n'])
}

/// Returns a head that has a field of 4,000 bytes, and `copies` references to that field, which take one byte each.
fn expanding(stream: u32, copies: usize) -> Vec<u8> {
    let mut block = b"\x88\x40\x01a".to_vec();
    hpack::put_string(&mut block, &[b'b'; 4000]);
    frame(HEADERS, END_HEADERS, stream, &[block, vec![0xbe; copies]].concat())
}

impl Session {
    /// Makes a session that has exchanged settings, and has written some calls.
    fn with_calls(of_server: &[(u16, u32)], calls: usize) -> Self {
        let mut session = Self::new(CONFIG);
        session.feed(&[settings(of_server), frame(SETTINGS, ACK, 0, &[])].concat());
        (0..calls).for_each(|_| _ = session.call(5));
        session.take_output();
        session
    }

    fn call(&mut self, bytes: usize) -> u32 {
        let mut block = Vec::new();
        hpack::put_request(&mut block, "POST", "http", "a", "/b");
        let id = self.open(block).unwrap();
        assert_eq!(self.poll_send(id, &mut vec![0; bytes].into(), &mut cx()), Poll::Ready(true));
        self.release_writer(id, true);
        id
    }

    fn feed(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            bytes = &bytes[self.receive(bytes)..];
        }
    }

    /// Takes the client's frames, as their types, flags and streams.
    fn written(&mut self) -> Vec<(u8, u8, u32)> {
        let mut output = self.take_output();
        let mut bytes = &output.make_contiguous()[..];
        let mut frames = Vec::new();
        while let Some(&[_, _, _, kind, flags, stream @ ..]) = bytes.first_chunk::<9>() {
            frames.push((kind, flags, u32::from_be_bytes(stream)));
            bytes = &bytes[frame::length(bytes)..];
        }
        frames
    }

    /// Reads what has arrived of a response, and returns its error.
    fn error(&mut self, id: u32) -> Option<StreamError> {
        loop {
            match self.poll_body(id, &mut cx()) {
                Poll::Ready(Ok(Piece::Data(_))) => {}
                Poll::Ready(Err(error)) => return Some(error),
                _ => return None,
            }
        }
    }
}

#[test]
fn a_unary_call_is_two_frames_and_leaves_nothing() {
    let mut session = Session::with_calls(&[], 0);
    session.call(100);
    assert_eq!(session.written(), [(HEADERS, END_HEADERS, 1), (DATA, END_STREAM, 1)]);
    session.feed(&[frame(HEADERS, END_HEADERS, 1, b"\x08\x03103"), head(1)].concat());
    session.feed(&[frame(DATA, PADDED, 1, b"\x01a\0"), frame(DATA, 0, 1, b"b")].concat());
    session.feed(&[frame(HEADERS, END_STREAM, 1, b"\0\x01x"), frame(CONTINUATION, END_HEADERS, 1, b"\x01y")].concat());
    assert_eq!(session.poll_head(1, &mut cx()), Poll::Ready(Ok((StatusCode::OK, HeaderMap::new()))));
    assert_eq!(session.poll_body(1, &mut cx()), Poll::Ready(Ok(Piece::Data("ab".into()))));
    assert!(
        matches!(session.poll_body(1, &mut cx()), Poll::Ready(Ok(Piece::End(Some(trailers)))) if trailers["x"] == "y")
    );
    session.release_reader(1);
    assert!(!session.has_output() && session.streams.is_empty() && session.output.frames.capacity() == 0);
}

#[test]
fn a_socket_that_keeps_up_gets_a_mebibyte_in_three_batches() {
    let mut session = Session::with_calls(&[(INITIAL_WINDOW_SIZE, 1 << 24)], 0);
    session.feed(&frame(WINDOW_UPDATE, 0, 0, &[1, 0, 0, 0]));
    session.call(1 << 20);
    assert!(session.take_output().len() < 2 * BACKLOG_BYTES_STOP_DATA);
    session.set_batch_bytes(usize::MAX);
    session.take_output();
    session.take_output();
    session.set_batch_bytes(BACKLOG_BYTES_STOP_DATA);
    assert!(!session.has_output());
}

#[test]
fn a_request_is_unprocessed_only_if_that_is_proven() {
    let reset = |code| frame(RST_STREAM, 0, 3, &[0, 0, 0, code]);
    for (frames, expected) in [
        (reset(7), Some(true)),
        (go_away(1, 0), Some(true)),
        ([go_away(9, 0), go_away(1, 0)].concat(), Some(true)),
        (go_away(3, 0), None),
        (reset(0), Some(false)),
        (go_away(1, 2), Some(true)),
        (go_away(3, 2), None),
        (go_away(1, 1), Some(false)),
        (go_away(1, 11), Some(false)),
        ([head(3), reset(7)].concat(), Some(false)),
        ([head(3), go_away(1, 0)].concat(), Some(false)),
        ([head(3), frame(DATA, END_STREAM, 3, &[]), reset(8)].concat(), None),
    ] {
        let mut session = Session::with_calls(&[], 2);
        session.feed(&frames);
        assert_eq!(session.error(3).map(|error| error.is_unprocessed), expected, "{frames:?}");
        assert_eq!(session.error(1), None);
    }
    // The first call is written, the second waits for the driver, and the third waits for a stream.
    let mut session = Session::with_calls(&[(MAX_CONCURRENT_STREAMS, 2)], 1);
    let ids = [1, session.call(5), session.call(5)];
    session.disconnect(None);
    assert_eq!(ids.map(|id| session.error(id).unwrap().is_unprocessed), [false, true, true]);
    assert_eq!(session.written(), []);
}

#[test]
fn calls_wait_for_the_servers_limit_and_a_cancelled_one_is_never_sent() {
    let mut session = Session::with_calls(&[(MAX_CONCURRENT_STREAMS, 1)], 4);
    session.release_reader(3);
    assert!(!session.has_output());
    session.release_reader(1);
    assert_eq!(session.written(), [(RST_STREAM, 0, 1), (HEADERS, END_HEADERS, 5), (DATA, END_STREAM, 5)]);
    session.feed(&go_away(99, 0));
    assert!(session.error(7).unwrap().failure.to_string().ends_with("(GOAWAY with NO_ERROR: \\n)"));
    session.feed(&frame(HEADERS, END_HEADERS | END_STREAM, 5, OK));
    assert!(session.written() == [(GOAWAY, 0, 0)] && session.is_closed());
}

#[test]
fn an_incomplete_request_is_reset_and_not_ended() {
    let mut session = Session::with_calls(&[], 0);
    session.next_stream = U31_MAX;
    let id = session.open(Vec::new()).unwrap();
    assert_eq!(session.written(), [(HEADERS, END_HEADERS, id)]);
    assert_eq!(session.open(Vec::new()), Err(Failure::Retired), "that was the last identifier");
    session.release_writer(id, false);
    assert_eq!(session.written(), [(RST_STREAM, 0, id), (GOAWAY, 0, 0)]);
}

#[test]
fn uploads_take_turns_and_a_small_call_passes_them() {
    let mut session = Session::with_calls(&[(INITIAL_WINDOW_SIZE, 1 << 30)], 0);
    session.feed(&frame(WINDOW_UPDATE, 0, 0, &[1, 0, 0, 0]));
    let [first, second, small] = [1 << 20, 1 << 20, 5].map(|bytes| session.call(bytes));
    assert!(session.written()[..6].ends_with(&[(DATA, END_STREAM, small)]));
    assert_eq!(session.written(), [(DATA, 0, first), (DATA, 0, second)].repeat(4));
}

#[test]
fn medium_requests_go_whole_while_nobody_waits_and_leave_room_for_a_small_call() {
    let mut session = Session::with_calls(&[(INITIAL_WINDOW_SIZE, 1 << 30)], 0);
    session.feed(&frame(WINDOW_UPDATE, 0, 0, &[1, 0, 0, 0]));
    let medium = [64 << 10; 10].map(|bytes| session.call(bytes));
    let small = session.call(5);
    let ended = session.written().into_iter().filter(|(_, flags, _)| *flags == END_STREAM).map(|(.., id)| id);
    assert_eq!(Vec::from_iter(ended), [&medium[..4], &[small]].concat());
}

#[test]
fn medium_requests_pool_their_turns_and_take_none_from_others() {
    let mut session = Session::with_calls(&[(INITIAL_WINDOW_SIZE, 0)], 0);
    session.feed(&frame(WINDOW_UPDATE, 0, 0, &[1, 0, 0, 0]));
    let [first, second, large, small] = [48 << 10, 48 << 10, 1 << 20, 5].map(|bytes| session.call(bytes));
    session.written();
    session.feed(&settings(&[(INITIAL_WINDOW_SIZE, 1 << 30)]));
    let senders = Vec::from_iter(session.written().into_iter().skip(1).map(|(.., id)| id));
    assert_eq!(senders, [first, first, large, small, first, second, large, second, large]);
}

#[test]
fn a_medium_request_that_is_cancelled_or_has_no_window_holds_up_no_other() {
    let mut session = Session::with_calls(&[(INITIAL_WINDOW_SIZE, 0)], 0);
    let [cancelled, _blocked, last] = [32 << 10; 3].map(|bytes| session.call(bytes));
    session.written();
    session.release_reader(cancelled);
    session.written();
    session.feed(&frame(WINDOW_UPDATE, 0, last, &[1, 0, 0, 0]));
    assert_eq!(session.written(), [(DATA, 0, last), (DATA, END_STREAM, last)]);
}

#[test]
fn cancelled_calls_to_a_server_that_does_not_read_take_limited_memory() {
    let mut session = Session::with_calls(&[], 1);
    for _ in 0..1000 {
        let id = session.open(vec![0; 1000]).unwrap();
        session.release_reader(id);
        session.release_writer(id, false);
    }
    assert!(session.queued.len() < 100 && session.written().is_empty());
}

#[test]
fn a_call_that_is_cancelled_before_the_driver_takes_it_never_leaves() {
    let mut session = Session::with_calls(&[], 0);
    let [dropped, kept] = [5; 2].map(|bytes| session.call(bytes));
    session.release_reader(dropped);
    assert_eq!(session.written(), [(HEADERS, END_HEADERS, kept), (DATA, END_STREAM, kept)]);
}

#[test]
fn the_end_of_a_request_is_sent_although_its_response_was_dropped() {
    for (frames, expected) in [
        (frame(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 2]), &[(DATA, END_STREAM, 1), (RST_STREAM, 0, 1)][..]),
        (frame(RST_STREAM, 0, 1, &[0; 4]), &[]),
    ] {
        let mut session = Session::with_calls(&[(INITIAL_WINDOW_SIZE, 3)], 1);
        session.feed(&head(1));
        session.release_reader(1);
        assert_eq!(session.written(), []);
        session.feed(&frames);
        assert!(session.written() == expected && session.streams.is_empty());
    }
}

#[test]
fn many_resets_wait_until_the_server_has_accepted_their_streams() {
    let mut session = Session::with_calls(&[(MAX_CONCURRENT_STREAMS, 100)], 100);
    session.pace_resets();
    (0..100).for_each(|number| session.release_reader(2 * number + 1));
    assert_eq!((session.written().len(), session.unaccepted()), (16, Some(199)));
    (0..20).for_each(|_| _ = session.call(5));
    assert_eq!(session.written().len(), 2 * 16, "the server still counts the other streams");
    session.feed(&head(59));
    let resets = session.written().into_iter().filter(|(kind, ..)| *kind == RST_STREAM);
    assert_eq!(resets.count(), 14 + 16);
    session.accepted(199);
    assert_eq!((session.written().len(), session.unaccepted()), (54, None));
}

#[test]
fn unread_data_occupies_the_connections_window_unless_that_is_the_largest() {
    for (connection_window, unread) in [(U31_MAX - 1, 1000), (U31_MAX, 0)] {
        let mut session = Session::with_calls(&[], 1);
        session.config.connection_window = connection_window;
        session.feed(&[head(1), frame(DATA, 0, 1, &[0; 1000])].concat());
        assert_eq!(session.receive_window.unread, unread);
        session.release_reader(1);
        assert_eq!(session.receive_window.unread, 0);
    }
}

#[test]
fn only_reading_reopens_a_window() {
    let mut session = Session::with_calls(&[], 1);
    session.feed(&[head(1), frame(DATA, 0, 1, &[0]).repeat(1000)].concat());
    assert_eq!(session.written(), []);
    assert_eq!(session.poll_body(1, &mut cx()), Poll::Ready(Ok(Piece::Data(vec![0; 1000].into()))));
    assert_eq!(session.written(), [(WINDOW_UPDATE, 0, 1)]);
}

#[test]
fn a_malformed_response_fails_its_stream_alone() {
    let block = |block: &[u8]| frame(HEADERS, END_HEADERS, 1, block);
    for frames in [
        block(b""),
        block(b"\x88\x88"),
        block(b"\x88\x83"),
        block(b"\0\x01a\x01b\x88"),
        block(b"\x88\0\x01A\x01b"),
        block(b"\x88\0\x01a\x01\n"),
        block(b"\x88\0\x07upgrade\x01b"),
        expanding(1, 1),
        frame(DATA, 0, 1, b"early"),
        frame(WINDOW_UPDATE, 0, 1, &[0; 4]),
        frame(WINDOW_UPDATE, 0, 1, &[0xff; 4]),
        [head(1), block(b"")].concat(),
        [head(1), frame(DATA, 0, 1, &[0; 1001])].concat(),
    ] {
        let mut session = Session::with_calls(&[], 2);
        session.feed(&frames);
        assert_eq!(session.written(), [(RST_STREAM, 0, 1)], "{frames:?}");
        assert!(session.error(1).is_some() && session.error(3).is_none());
    }
}

#[test]
fn a_violation_or_a_flood_closes_the_connection() {
    let unfinished = |rest: Vec<u8>| [frame(HEADERS, 0, 1, OK), rest].concat();
    for (frames, reason) in [
        (head(2), "never opened"),
        (head(3), "never opened"),
        (frame(PUSH_PROMISE, 0, 1, &[0; 4]), "PUSH_PROMISE"),
        (b"HTTP/1.1 400".to_vec(), "MAX_FRAME_SIZE"),
        (frame(HEADERS, END_HEADERS, 1, &[0x80]), "HPACK"),
        (frame(DATA, 0, 1, &[0; 16_384]).repeat(4), "connection's window"),
        (unfinished(head(1)), "interrupts"),
        (unfinished(frame(CONTINUATION, 0, 1, &[]).repeat(120_000)), "too large"),
        (expanding(1, 300), "too large"),
        (frame(PING, 0, 0, &[0; 8]).repeat(REPLY_BYTES_MAX / 16), "unread"),
    ] {
        let mut session = Session::with_calls(&[], 1);
        session.feed(&frames);
        assert!(session.refusal().unwrap().to_string().contains(reason), "{reason}");
        assert!(session.written() == [(GOAWAY, 0, 0)] && !session.error(1).unwrap().is_unprocessed);
    }
}

#[test]
fn costly_frames_are_handled_with_pauses() {
    let costly = expanding(1, 200);
    assert_eq!(Session::with_calls(&[], 1).receive(&costly.repeat(3)), costly.len());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_order_of_frames_and_callers_keeps_the_accounts(steps in vec((0..12_u8, 0..4_usize, 0..9_u8), 0..80), cut in 1..30_usize) {
        let mut session = Session::with_calls(&[(INITIAL_WINDOW_SIZE, 3)], 1);
        for (step, age, number) in steps {
            let id = session.last_taken.saturating_sub(2 * age as u32).max(1);
            let mut frames = Vec::new();
            match step {
                0 | 1 if session.refusal().is_none() => _ = session.call(number.into()),
                2 => session.release_reader(id),
                3 => _ = session.error(id),
                4 => frames = frame(HEADERS, END_HEADERS | (number & 1), id, OK),
                5 => frames = frame(DATA, number & 1, id, &[0; 400]),
                6 => frames = frame(WINDOW_UPDATE, 0, id, &[0, 0, 0, number]),
                7 => frames = settings(&[(MAX_CONCURRENT_STREAMS, age as u32), (INITIAL_WINDOW_SIZE, number.into())]),
                8 => frames = frame(RST_STREAM, 0, id, &[0, 0, 0, number]),
                9 if number == 0 => frames = go_away(id as u8, 0),
                _ => _ = session.written(),
            }
            frames.chunks(cut).for_each(|piece| session.feed(piece));
            let streams = || session.streams.values();
            prop_assert!(streams().all(|stream| stream.is_in_use()));
            prop_assert_eq!(session.open_streams as usize, streams().filter(|stream| stream.state == State::Open).count());
            prop_assert_eq!(session.receive_window.unread as usize, streams().map(|stream| stream.data.len()).sum::<usize>());
        }
    }
}
