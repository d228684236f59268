//! Input of a gRPC connection: HTTP/2 frames with HPACK header blocks.
use std::time::{Duration, Instant};

use proconsul_grpc_server::GrpcServerSettings;
use proconsul_grpc_server::internal::{Event, PREFACE, Session, Violation};

use super::pieces::pieces;

/// Bytes of the client after which the server responds.
const ROUND_BYTES: usize = 96;
const STREAMS_MAX: u32 = 4;
/// Data that the server offers to each stream. It is more than one frame holds, so the stream waits for further turns.
static RESPONSE: [u8; 16_385] = [0; 16_385];
/// Frames that the server sends in one round at most, however large the client's windows are.
const FRAMES_PER_ROUND: usize = 4;

/// Feeds a session with the client's bytes after its preface. The first byte of `data` chooses where reads end, which must change
/// neither the requests, nor the events, nor the server's bytes. The server writes whole frames, and a `GOAWAY` after a violation.
pub fn http2(data: &[u8]) {
    let Some((&seed, bytes)) = data.split_first() else { return };
    let now = Instant::now();
    // An odd seed tries the rules for applications.
    let session = || match seed % 2 {
        0 => Session::new(STREAMS_MAX, Duration::from_secs(10), now),
        _ => Session::with_settings(GrpcServerSettings::default().max_concurrent_streams(STREAMS_MAX).into(), now),
    };
    let whole = converse(session(), now, bytes, None);
    assert!(whole == converse(session(), now, bytes, Some(seed)), "the outcome depends on where reads end");
    let (mut output, mut last_kind) = (&whole.output[..], None);
    while let Some(&[a, b, c, kind, ..]) = output.first_chunk::<9>() {
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        assert!(length <= 16_384 && 9 + length <= output.len(), "a frame of {length} bytes");
        (output, last_kind) = (&output[9 + length..], Some(kind));
    }
    assert!(output.is_empty() && (whole.result.is_ok() || last_kind == Some(7)));
}

#[derive(PartialEq)]
struct Outcome {
    log: Vec<String>,
    output: Vec<u8>,
    result: Result<(), Violation>,
}

fn converse(mut session: Session, now: Instant, bytes: &[u8], seed: Option<u8>) -> Outcome {
    let mut log = Vec::new();
    let result = std::iter::once(PREFACE).chain(bytes.chunks(ROUND_BYTES)).try_for_each(|round| {
        let mut read = Vec::new();
        for mut piece in seed.map_or_else(|| vec![round], |seed| pieces(seed, round).collect()) {
            while !piece.is_empty() {
                let taken = session.receive(piece, now, &mut |event| {
                    log.push(format!("{event:?}"));
                    if let Event::Data { stream, bytes, is_last } = event {
                        read.push((stream, bytes.len(), is_last));
                    }
                })?;
                piece = &piece[taken..];
            }
        }
        respond(&mut session, &read, &mut log);
        Ok(())
    });
    Outcome { log, output: std::mem::take(session.output().make_contiguous()), result }
}

/// Returns each request's headers and then data, until the request ends. `read` has the stream, length and end of each piece of a body.
fn respond(session: &mut Session, read: &[(u32, usize, bool)], log: &mut Vec<String>) {
    for &(stream, bytes, is_last) in read {
        session.release(stream, bytes);
        if is_last {
            session.send_end(stream, None);
        }
    }
    while let Some(request) = session.next_request() {
        log.push(format!("{request:?}"));
        session.release(request.stream, request.body.len());
        session.send_head(request.stream, Default::default(), &request.head.headers, request.is_complete);
        session.send_data(request.stream, &mut RESPONSE[..].into());
    }
    for _ in 0..FRAMES_PER_ROUND {
        let Some(stream) = session.next_sender() else { break };
        session.send_data(stream, &mut RESPONSE[..].into());
    }
}
