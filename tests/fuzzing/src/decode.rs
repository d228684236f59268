//! Recordings of connections in every file format, and their decoding.
use std::{io::Read, time::Duration};

use flate2::read::MultiGzDecoder;
use proconsul_decode::{
    Body, ConnId, Decoder, Direction, Event, EventKind,
    input::{self, Item, Options},
};

use super::pieces::pieces;

/// Maximum bytes that are unpacked of a recording.
const UNPACKED_BYTES_MAX: u64 = 1024 * 1024;

/// Input: a recording in any format.
///
/// It is read to its end or refused. The decoded events hold no more bytes than the input. A recording that is not refused has at
/// least one event.
pub fn recording(data: &[u8]) {
    let mut unpacked = Vec::new();
    let packed = data.starts_with(b"\x1f\x8b");
    let _as_far_as_it_goes = MultiGzDecoder::new(data).take(UNPACKED_BYTES_MAX).read_to_end(&mut unpacked);
    let data = if packed { &unpacked } else { data };
    // In hex dumps, a star replaces any number of equal rows.
    let starred = data.windows(2).any(|pair| pair == b"\n*");
    let (mut body_bytes, mut found) = (0, false);
    let read = input::read(data, &Options::default(), &mut |item| {
        if let Item::Event(event) = item {
            body_bytes += body(&event.what).map_or(0, |body| body.bytes.len());
            found |= !matches!(
                event.what,
                EventKind::Opened { .. } | EventKind::Route { .. } | EventKind::Ended | EventKind::Trouble { .. }
            );
        }
    });
    // Entries of raft's log are reported twice: within their message, and each by itself.
    assert!(starred || body_bytes <= 2 * data.len(), "{body_bytes} bytes out of {}", data.len());
    assert!(read.is_err() || found, "it is taken for a recording, and nothing is in it");
}

/// Input: the seed of the split, the start of the connection, the number of bytes to the server (two bytes), then the bytes.
///
/// The events do not depend on the split.
pub fn conversation(data: &[u8]) {
    let [seed, how, high, low, bytes @ ..] = data else { return };
    let split = usize::from(u16::from_be_bytes([*high, *low]));
    let (to_server, to_client) = bytes.split_at(split.min(bytes.len()));
    let whole = event_texts(*how, [to_server].into_iter(), [to_client].into_iter());
    let cut = event_texts(*how, pieces(*seed, to_server), pieces(*seed, to_client));
    assert_eq!(whole, cut, "where a read ends matters");
}

/// Decodes a connection and formats its events. The text of an error is left out, as it may quote all bytes at hand.
fn event_texts<'d>(
    how: u8,
    to_server: impl Iterator<Item = &'d [u8]>,
    to_client: impl Iterator<Item = &'d [u8]>,
) -> Vec<String> {
    let (mut decoder, conn, at) = (Decoder::default(), ConnId(1), Duration::ZERO);
    match how & 3 {
        0 | 1 => decoder.open(conn, at, None, false),
        2 => decoder.open(conn, at, None, true),
        _ => decoder.open_excerpt(conn, at),
    }
    for (direction, bytes) in
        to_server.map(|bytes| (Direction::ToServer, bytes)).chain(to_client.map(|bytes| (Direction::ToClient, bytes)))
    {
        decoder.bytes(conn, at, direction, bytes);
    }
    decoder.end(conn, at);
    std::iter::from_fn(|| decoder.next_event()).map(|event| event_text(&event)).collect()
}

fn event_text(event: &Event) -> String {
    match &event.what {
        EventKind::Trouble { offset, .. } => format!("{:?} {:?} trouble at {offset}", event.stream, event.direction),
        _ => format!("{event:?}"),
    }
}

fn body(what: &EventKind) -> Option<&Body> {
    match what {
        EventKind::Call(message) | EventKind::Reply { message, .. } => Some(&message.body),
        EventKind::Value(body)
        | EventKind::Raft { body, .. }
        | EventKind::RaftEntry { body, .. }
        | EventKind::Snapshot { body, .. }
        | EventKind::GrpcMessage { body, .. } => Some(body),
        _ => None,
    }
}
