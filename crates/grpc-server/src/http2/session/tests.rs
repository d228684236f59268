mod application; // windows and pings under the rules for applications
mod errors; // connection errors, stream errors and floods
mod properties; // property tests with arbitrary frames and read sizes

use http::{HeaderMap, StatusCode};

use super::*;
use crate::http2::{
    KEEPALIVE_INTERVAL, Violation,
    limits::{RECEIVE_WINDOW_BYTES, UNREAD_BYTES_MAX},
    liveness::BDP_SAMPLE_BYTES,
    test_frames::*,
};

const STREAMS_MAX: u32 = 100;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Session with a clock and a log of its events.
struct Peer {
    session: Session,
    now: Instant,
    events: Vec<String>,
}

impl Peer {
    fn silent() -> Self {
        let now = Instant::now();
        Self { session: Session::new(STREAMS_MAX, TIMEOUT, now), now, events: Vec::new() }
    }

    /// Makes a session that has exchanged settings.
    fn new(settings: &[(u16, u32)]) -> Self {
        let mut peer = Self::silent();
        peer.send(&hello(settings));
        peer.frames();
        peer
    }

    fn try_send(&mut self, mut bytes: &[u8]) -> Result<(), Violation> {
        while !bytes.is_empty() {
            let mut log = |event: Event<'_>| {
                self.events.push(match event {
                    Event::Data { stream, bytes, is_last } => format!("data {stream} {} {is_last}", bytes.len()),
                    Event::Reset { stream } => format!("reset {stream}"),
                });
            };
            bytes = &bytes[self.session.receive(bytes, self.now, &mut log)?..];
        }
        Ok(())
    }

    fn send(&mut self, bytes: &[u8]) {
        self.try_send(bytes).expect("valid frames");
    }

    /// Opens a stream and takes its request.
    fn open(&mut self, stream: u32) {
        self.send(&headers(stream, &block("/a/b"), false));
        assert_eq!(self.session.next_request().map(|request| request.stream), Some(stream));
    }

    /// Takes the server's frames.
    fn frames(&mut self) -> Vec<Sent> {
        split(&std::mem::take(self.session.output().make_contiguous()))
    }

    /// Takes the server's frames, as their types, flags and streams.
    fn kinds(&mut self) -> Vec<(u8, u8, u32)> {
        self.frames().iter().map(|frame| (frame.kind, frame.flags, frame.stream)).collect()
    }

    fn wait_for_timeout(&mut self) -> Result<(), KeepaliveTimeout> {
        self.now = self.session.poll_timeout().expect("a timeout");
        self.session.handle_timeout(self.now)
    }
}

#[test]
fn the_server_speaks_first_and_has_no_timeout_before_the_preface() {
    let mut peer = Peer::silent();
    let announced = [
        (MAX_CONCURRENT_STREAMS, STREAMS_MAX),
        (INITIAL_WINDOW_SIZE, 1 << 20),
        (MAX_FRAME_SIZE, 16_384),
        (MAX_HEADER_LIST_SIZE, 1 << 20),
    ];
    assert_eq!(peer.frames(), split(&[settings(&announced), window_update(0, (1 << 20) - 65_535)].concat()));
    assert_eq!(peer.session.poll_timeout(), None);
    peer.send(&hello(&[(0x99, 1)]));
    assert_eq!(peer.kinds(), [(SETTINGS, ACK, 0)]);
}

#[test]
fn padding_priorities_continuations_trailers_and_unknown_frames_change_no_request() {
    let (mut peer, block) = (Peer::new(&[]), block("/a/b"));
    let first = [&[2, 0, 0, 0, 9, 200], &block[..5], &[0, 0]].concat();
    peer.send(&frame(PRIORITY, 0, 7, &[0, 0, 0, 0, 1]));
    peer.send(&frame(HEADERS, PADDED | HAS_PRIORITY, 1, &first));
    peer.send(&[frame(CONTINUATION, 0, 1, &[]), frame(CONTINUATION, END_HEADERS, 1, &block[5..])].concat());
    peer.send(&[frame(DATA, PADDED, 1, b"\x03ab\0\0\0"), frame(0x42, 0xff, 1, b"?"), frame(DATA, 0, 1, b"c")].concat());
    peer.send(&headers(1, &field("trailer", "x"), true));
    let mut request = peer.session.next_request().expect("a request");
    let body = request.body.pop().expect("a body");
    assert_eq!((request.head.uri.path(), &body[..], request.is_complete), ("/a/b", &b"abc"[..], true));
    assert_eq!(peer.frames(), []);
}

#[test]
fn data_waits_for_the_window_of_its_stream_through_changes_of_the_initial_size() {
    let mut peer = Peer::new(&[(INITIAL_WINDOW_SIZE, 10)]);
    peer.open(1);
    assert_eq!((peer.session.send_data(1, &mut vec![0; 100].into()), peer.session.next_sender()), (10, None));
    // The window becomes -6, and then zero.
    peer.send(&[settings(&[(INITIAL_WINDOW_SIZE, 4)]), window_update(1, 6)].concat());
    assert_eq!((peer.session.next_sender(), peer.session.send_data(1, &mut vec![0; 90].into())), (None, 0));
    peer.send(&settings(&[(INITIAL_WINDOW_SIZE, 1000), (INITIAL_WINDOW_SIZE, 7)]));
    assert_eq!((peer.session.next_sender(), peer.session.send_data(1, &mut vec![0; 90].into())), (Some(1), 3));
    peer.send(&window_update(1, 1000));
    assert_eq!((peer.session.next_sender(), peer.session.send_data(1, &mut vec![0; 87].into())), (Some(1), 87));
    assert_eq!(peer.session.next_sender(), None);
}

#[test]
fn streams_take_turns_at_the_window_of_the_connection() {
    let (mut peer, bytes) = (Peer::new(&[(INITIAL_WINDOW_SIZE, 1 << 30)]), vec![0; 1 << 20]);
    for stream in [1, 3, 5] {
        peer.open(stream);
        peer.session.send_data(stream, &mut bytes.clone().into());
    }
    let mut turns = Vec::new();
    for _ in 0..4 {
        while let Some(stream) = peer.session.next_sender() {
            turns.push((stream, peer.session.send_data(stream, &mut bytes.clone().into())));
        }
        peer.send(&window_update(0, 100));
    }
    assert_eq!(turns, [(1, 16_383), (3, 100), (5, 100), (1, 100)]);
}

#[test]
fn only_read_bytes_reopen_a_stream_and_unread_bytes_of_a_connection_are_limited() {
    let mut peer = Peer::new(&[]);
    let mut connection_window = RECEIVE_WINDOW_BYTES;
    for stream in (1..).step_by(2).take((UNREAD_BYTES_MAX / RECEIVE_WINDOW_BYTES) as usize) {
        peer.open(stream);
        peer.send(&frame(DATA, 0, stream, &[0; 16_384]).repeat(64));
        let updates = peer.frames();
        assert!(updates.iter().all(|update| (update.kind, update.stream) == (WINDOW_UPDATE, 0)));
        connection_window += updates.iter().map(|update| update.number(0)).sum::<u32>();
        connection_window -= RECEIVE_WINDOW_BYTES;
    }
    assert_eq!(connection_window, 0);
    peer.session.release(1, 500);
    assert_eq!(peer.frames(), split(&[window_update(1, 500), window_update(0, 500)].concat()));
    peer.send(&cancel(3));
    assert_eq!(peer.frames(), split(&window_update(0, RECEIVE_WINDOW_BYTES - 500)));
    peer.send(&frame(DATA, 0, 1, &[0; 501]));
    assert_eq!(peer.frames().last().map(|reset| reset.number(0)), Some(ErrorCode::FlowControl as u32));
}

#[test]
fn a_response_that_ends_first_stops_the_request_and_frames_under_way_are_ignored() {
    let mut peer = Peer::new(&[(HEADER_TABLE_SIZE, 0)]);
    peer.open(1);
    peer.session.send_head(1, StatusCode::OK, &HeaderMap::new(), true);
    let head = frame(HEADERS, END_HEADERS | END_STREAM, 1, &[hpack::EMPTY_TABLE, 0x88]);
    assert_eq!(peer.frames(), split(&[head, frame(RST_STREAM, 0, 1, &[0; 4])].concat()));
    // The trailers add a field to the dynamic table, and the next request uses it.
    peer.send(
        &[frame(DATA, 0, 1, b"late"), headers(1, b"\x40\x01a\x01b", true), window_update(1, 1), cancel(1)].concat(),
    );
    peer.send(&headers(3, &[block("/a/b"), vec![0xbe]].concat(), true));
    assert_eq!(peer.session.next_request().expect("a request").head.headers["a"], "b");
    assert_eq!((peer.frames(), peer.events), (vec![], vec![]));
}

#[test]
fn a_graceful_shutdown_serves_the_requests_that_were_under_way() {
    let mut peer = Peer::new(&[]);
    peer.session.shut_down();
    let [go_away, ping] = &peer.frames()[..] else { panic!("two frames") };
    assert_eq!((go_away.kind, go_away.number(0), go_away.number(4)), (GOAWAY, U31_MAX, 0));
    assert!(!peer.session.is_finished());
    peer.open(1);
    peer.send(&[frame(PING, ACK, 0, &ping.payload), headers(3, &block("/a/b"), true)].concat());
    let [go_away, reset] = &peer.frames()[..] else { panic!("two frames") };
    assert_eq!((go_away.number(0), reset.stream, reset.number(0)), (1, 3, ErrorCode::RefusedStream as u32));
    assert!(peer.session.next_request().is_none() && !peer.session.is_finished());
    peer.session.send_end(1, None);
    assert!(peer.session.is_finished());
}

#[test]
fn a_silent_client_is_pinged_and_then_given_up() {
    let mut peer = Peer::new(&[]);
    let start = peer.now;
    for _ in 0..2 {
        assert_eq!((peer.wait_for_timeout(), peer.kinds()), (Ok(()), vec![(PING, 0, 0)]));
        peer.send(&frame(PING, ACK, 0, &[0; 8]));
    }
    assert_eq!((peer.wait_for_timeout(), peer.wait_for_timeout()), (Ok(()), Err(KeepaliveTimeout)));
    assert_eq!(
        (peer.now - start, peer.kinds()),
        (3 * KEEPALIVE_INTERVAL + TIMEOUT, vec![(PING, 0, 0), (GOAWAY, 0, 0)])
    );
}

#[test]
fn the_acknowledgement_of_a_bdp_ping_is_held_only_while_little_is_sent() {
    let (bdp_ping, data, ack) = (frame(PING, 0, 0, &BDP_PING), (DATA, 0, 1), (PING, ACK, 0));
    let holding = || {
        let mut peer = Peer::new(&[]);
        peer.open(1);
        peer.session.send_data(1, &mut vec![0; 100].into());
        peer.send(&bdp_ping);
        peer.session.send_data(1, &mut vec![0; 100].into());
        assert_eq!(peer.kinds(), [data, data]);
        peer
    };
    let mut peer = holding();
    peer.session.send_data(1, &mut vec![0; BDP_SAMPLE_BYTES - 200].into());
    assert_eq!(peer.kinds(), [data, ack]);
    peer.session.send_data(1, &mut vec![0; BDP_SAMPLE_BYTES].into());
    peer.send(&bdp_ping);
    assert_eq!(peer.kinds(), [data, ack], "a bulk transfer is measured without delay");
    peer.send(&bdp_ping);
    assert_eq!(peer.kinds(), [ack], "no data has caused this ping");

    let mut peer = holding();
    peer.send(&frame(PING, 0, 0, &[0; 8]));
    assert_eq!(peer.frames(), split(&[frame(PING, ACK, 0, &BDP_PING), frame(PING, ACK, 0, &[0; 8])].concat()));

    let mut peer = holding();
    let pinged = peer.now;
    peer.now += Duration::from_secs(5);
    peer.send(&window_update(0, 1));
    assert_eq!((peer.wait_for_timeout(), peer.now - pinged, peer.kinds()), (Ok(()), KEEPALIVE_INTERVAL, vec![ack]));
}
