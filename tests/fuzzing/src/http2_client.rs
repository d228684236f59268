//! Input of a gRPC client: a server's HTTP/2 frames, and its health reports.
use std::task::{Context, Poll, Waker};

use proconsul_http2::{
    client::{Config, Piece, Session},
    frame::{self, PREFACE},
};
use proconsul_router::internal::HealthReports;

use super::pieces::pieces;

/// Bytes of the server after which the client reads its responses, and begins another call.
const ROUND_BYTES: usize = 48;
/// Calls in flight. The oldest is cancelled for a further one.
const CALLS_MAX: usize = 4;
const CONFIG: Config =
    Config { stream_window: 64, connection_window: 1 << 20, frame_bytes_max: 16_384, header_bytes_max: 512 };
/// Four of these exceed the connection's initial window.
static REQUEST: [u8; 20_000] = [0; 20_000];

/// Feeds a session with a server's bytes. The first byte of `data` chooses where reads end, which must change neither the responses nor
/// the client's bytes. The client writes whole frames, and holds no more data than its window.
pub fn http2_client(data: &[u8]) {
    let Some((&seed, bytes)) = data.split_first() else { return };
    let whole = converse(bytes, None);
    assert!(whole == converse(bytes, Some(seed)), "the outcome depends on where reads end");
    let mut output = &whole.1[PREFACE.len()..];
    while !output.is_empty() {
        output = &output[frame::length(output)..];
    }
    let read_reports = |pieces: Vec<&[u8]>| {
        let mut reports = HealthReports::default();
        (pieces.iter().try_for_each(|piece| reports.feed(piece)), reports)
    };
    assert_eq!(read_reports(vec![bytes]), read_reports(pieces(seed, bytes).collect()));
}

/// Returns what the callers have seen, and what the client has written.
fn converse(bytes: &[u8], seed: Option<u8>) -> (Vec<String>, Vec<u8>) {
    let cx = &mut Context::from_waker(Waker::noop());
    let mut session = Session::new(CONFIG);
    let mut output = session.take_output().frames;
    let mut calls = Vec::new();
    let mut log = Vec::new();
    for round in bytes.chunks(ROUND_BYTES) {
        if let Ok(id) = session.open(vec![0x83]) {
            assert!(session.poll_send(id, &mut REQUEST[..].into(), cx).is_ready());
            session.release_writer(id, true);
            calls.push(id);
        }
        if calls.len() > CALLS_MAX {
            session.release_reader(calls.remove(0));
        }
        output.append(session.take_output().make_contiguous());
        for mut piece in seed.map_or_else(|| vec![round], |seed| pieces(seed, round).collect()) {
            while !piece.is_empty() {
                piece = &piece[session.receive(piece)..];
            }
        }
        for &id in &calls {
            let head = session.poll_head(id, cx);
            let body = session.poll_body(id, cx);
            assert!(body.is_ready() || !session.is_closed(), "a call waits on a closed connection");
            assert!(!matches!(&body, Poll::Ready(Ok(Piece::Data(data))) if data.len() > CONFIG.stream_window as usize));
            log.push(format!("{head:?} {body:?}"));
        }
    }
    (log, output)
}
