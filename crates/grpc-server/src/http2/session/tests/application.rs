use super::*;
use crate::http2::limits::APPLICATION_UNREAD_BYTES_MAX;

fn peer_with(settings: GrpcServerSettings) -> Peer {
    let mut peer = Peer::silent();
    peer.session = Session::with_settings(Arc::new(settings), peer.now);
    peer.send(&hello(&[]));
    peer.frames();
    peer
}

/// Returns the number of pings, up to 2,000, that an idle connection survives.
fn pings_survived(settings: GrpcServerSettings, interval: Duration) -> usize {
    let mut peer = peer_with(settings);
    let survives = |_: &u32| {
        peer.now += interval;
        peer.try_send(&frame(PING, 0, 0, &[1; 8])).is_ok()
    };
    (0..2000).take_while(survives).count()
}

#[test]
fn only_a_flood_of_pings_closes_a_connection_unless_a_rule_is_set() {
    let default = GrpcServerSettings::default;
    assert_eq!(pings_survived(default(), TIMEOUT), 2000);
    assert_eq!(pings_survived(default(), Duration::from_millis(5)), 2000);
    assert_eq!(pings_survived(default(), Duration::ZERO), 999);
    assert_eq!(pings_survived(default().min_client_ping_interval(TIMEOUT), TIMEOUT), 2000);
    assert_eq!(pings_survived(default().min_client_ping_interval(TIMEOUT * 2), TIMEOUT), 3);
    assert_eq!(pings_survived(default().permit_pings_without_calls(false), TIMEOUT), 3);
}

#[test]
fn the_keepalive_follows_its_setting() {
    let mut peer = peer_with(GrpcServerSettings::default().keepalive(TIMEOUT * 7, TIMEOUT * 4));
    let began = peer.now;
    assert_eq!((peer.wait_for_timeout(), peer.now - began), (Ok(()), TIMEOUT * 7));
    assert_eq!((peer.wait_for_timeout(), peer.now - began), (Err(KeepaliveTimeout), TIMEOUT * 11));
}

#[test]
fn the_connections_window_has_room_for_many_uploads() {
    let mut peer = Peer::silent();
    peer.session = Session::with_settings(Arc::default(), peer.now);
    assert_eq!(peer.frames()[1..], split(&window_update(0, (16 << 20) - INITIAL_WINDOW_BYTES)));
}

#[test]
fn narrowed_windows_reopen_for_the_streams_that_are_read_and_widen_when_memory_is_free() {
    const NARROW: u32 = 65 * 1024;
    let mut peer = peer_with(GrpcServerSettings::default().stream_window(500_000));
    for stream in [1, 3] {
        peer.open(stream);
        peer.send(&frame(DATA, 0, stream, &[0; 10_000]).repeat(10));
    }
    peer.session.release(1, 100_000);
    assert_eq!(peer.frames(), []);

    // Both windows are 100,000 bytes short of the narrow size now.
    peer.session.set_pressure(Pressure::Tight, peer.now);
    assert_eq!(peer.frames(), split(&[settings(&[(INITIAL_WINDOW_SIZE, NARROW)]), window_update(1, 100_000)].concat()));
    peer.send(&frame(DATA, 0, 3, &[0; 10_000]));
    peer.session.release(3, 110_000);
    assert_eq!(peer.frames(), split(&window_update(3, 110_000)), "data that was under way is accepted");

    peer.session.set_pressure(Pressure::None, peer.now);
    assert_eq!(peer.frames(), []);
    peer.session.set_pressure(Pressure::None, peer.now + Duration::from_secs(1));
    assert_eq!(peer.frames(), split(&settings(&[(INITIAL_WINDOW_SIZE, 500_000)])));
}

/// Returns the peer of a full server, with four streams that have sent nothing, and a connection's window of 100,000 bytes.
fn peer_of_full_server() -> Peer {
    let mut peer = peer_with(GrpcServerSettings::default().connection_window(100_000));
    peer.send(&frame(SETTINGS, ACK, 0, &[]));
    [1, 3, 5, 7].into_iter().for_each(|stream| peer.open(stream));
    peer.session.set_pressure(Pressure::Full, peer.now);
    assert_eq!(peer.frames(), split(&settings(&[(INITIAL_WINDOW_SIZE, 0)])));
    peer
}

#[test]
fn a_full_server_refuses_new_calls_and_accepts_what_is_under_way() {
    let mut peer = peer_of_full_server();
    peer.send(&[headers(9, &block("/a/b"), false), frame(DATA, 0, 1, &[0; 10_000]).repeat(10)].concat());
    let frames = peer.frames().into_iter().map(|reset| (reset.stream, reset.number(0)));
    assert_eq!(Vec::from_iter(frames), [(9, ErrorCode::RefusedStream as u32)], "no window before the acknowledgement");
    peer.send(&frame(SETTINGS, ACK, 0, &[]));
    assert_eq!(peer.frames(), split(&window_update(0, 100_000)));
    peer.session.release(3, 0);
    assert_eq!(peer.frames(), split(&window_update(3, 65 * 1024)), "a stream that is read gets a window");
}

#[test]
fn a_client_that_acknowledges_closed_windows_and_ignores_them_violates_flow_control() {
    let mut peer = peer_of_full_server();
    peer.send(&[frame(SETTINGS, ACK, 0, &[]), frame(DATA, 0, 1, &[0; 10_000]).repeat(10)].concat());
    assert!(peer.frames().iter().all(|frame| frame.stream == 0));
    peer.send(&frame(DATA, 0, 3, &[0; 10]));
    let frames = peer.frames().into_iter().map(|reset| (reset.stream, reset.number(0)));
    assert_eq!(Vec::from_iter(frames), [(3, ErrorCode::FlowControl as u32)]);
}

#[test]
fn beyond_the_connections_budget_of_unread_bytes_queued_calls_get_no_window() {
    let mut peer = peer_with(GrpcServerSettings::default());
    for stream in (1..=APPLICATION_UNREAD_BYTES_MAX / INITIAL_WINDOW_BYTES * 2 + 1).step_by(2) {
        peer.open(stream);
        peer.send(&frame(DATA, 0, stream, &[0; 13_107]).repeat(5));
    }
    peer.frames();
    peer.session.set_pressure(Pressure::None, peer.now);
    assert_eq!(peer.frames(), split(&settings(&[(INITIAL_WINDOW_SIZE, 0)])));
    assert!(peer.events.iter().all(|event| !event.starts_with("reset")));
}

#[test]
fn neither_many_refusals_for_memory_nor_a_refused_large_head_close_the_connection() {
    let mut peer = peer_of_full_server();
    let large = [block("/a/b"), field("note", &"x".repeat(300_000))].concat();
    peer.send(&headers(9, &large, true));
    let count = crate::http2::limits::WASTED_FRAMES_MAX;
    for stream in (11..).step_by(2).take(count) {
        peer.send(&headers(stream, &block("/a/b"), true));
    }
    assert!(peer.frames().iter().all(|reset| reset.number(0) == ErrorCode::RefusedStream as u32));
    assert_eq!(peer.session.take_refusals().full as usize, count + 1);
    assert!(peer.session.is_open(1));
}
