//! Heuristics that recognise a protocol from its content, for a recording that lacks the beginning of a connection.

use proconsul_yamux::internal::{Flags, HEADER_BYTES, Header, Kind};

use crate::Direction;

/// Number of bytes with which any of the protocols can be recognised.
pub(crate) const BYTES: usize = HEADER_BYTES;

/// The number of bytes needed to recognise a net/rpc header, with or without a yamux frame header before it.
pub(crate) const SOUGHT_BYTES: usize = HEADER_BYTES + 6;

/// A yamux data frame that declares more than this length is not believed to be a real frame.
const FRAME_BYTES_BELIEVED: u32 = 16 * 1024 * 1024;

/// The maximum number of frames that are examined to tell whether the client or the server sent them.
const FRAMES_MAX: usize = 64;

/// First bytes of net/rpc headers, with their direction.
const RPC: [(&[u8], Direction); 4] = [
    (b"\x82\xa3Seq", Direction::ToServer),
    (b"\x83\xa3Seq", Direction::ToServer),
    (b"\x82\xadServ", Direction::ToServer),
    (b"\x83\xa5Erro", Direction::ToClient),
];
const RAFT: &[u8] = b"\xa4Addr";
const HTTP2: &[u8] = b"PRI * HTTP/2";

/// Returns true if `bytes`, which are shorter than [`BYTES`], could be the beginning of a known protocol.
pub(crate) fn may_become(bytes: &[u8]) -> bool {
    let begins = |pattern: &[u8]| pattern.iter().zip(bytes).all(|(wanted, byte)| wanted == byte);
    let first = |byte: &u8| matches!(byte, 0..=4 | 0x14..=0x17 | 0xa0);
    RPC.iter().any(|(pattern, _)| begins(pattern)) || begins(HTTP2) || bytes.first().is_some_and(first)
}

/// Recognises a net/rpc header, and returns its direction.
pub(crate) fn rpc(bytes: &[u8]) -> Option<Direction> {
    RPC.iter().find(|(pattern, _)| bytes.starts_with(pattern)).map(|(_, sender)| *sender)
}

/// Finds the first net/rpc header.
pub(crate) fn find_rpc(bytes: &[u8]) -> Option<usize> {
    (0..bytes.len()).find(|at| matches!(bytes[*at], 0x82 | 0x83) && rpc(&bytes[*at..]).is_some())
}

/// Returns the position of the yamux data frame whose payload begins at `header`, if there is one.
pub(crate) fn frame_before(bytes: &[u8], header: usize) -> Option<usize> {
    header.checked_sub(HEADER_BYTES).filter(|frame| is_data(&bytes[*frame..]))
}

/// Recognises a Raft message. A request is a type byte and a map whose first key is `Addr`. A reply is an empty error
/// string and such a map.
pub(crate) fn raft(bytes: &[u8], direction: Direction) -> bool {
    let first = match direction {
        Direction::ToServer => bytes.first().is_some_and(|byte| *byte <= 4),
        Direction::ToClient => bytes.first() == Some(&0xa0),
    };
    first && bytes.get(1).is_some_and(|byte| byte >> 4 == 8) && bytes[2..].starts_with(RAFT)
}

/// Recognises a TLS record.
pub(crate) fn tls(bytes: &[u8]) -> bool {
    matches!(bytes, [0x14..=0x17, 3, 0..=4, ..])
}

/// Recognises a yamux frame by its header.
pub(crate) fn yamux(bytes: &[u8]) -> bool {
    let Some(Ok(header)) = bytes.first_chunk().map(Header::decode) else { return false };
    let flags = header.flags.0 <= 0x0f;
    match header.kind {
        Kind::Data => flags && header.stream > 0 && header.length <= FRAME_BYTES_BELIEVED,
        Kind::WindowUpdate => flags && header.stream > 0,
        Kind::Ping => header.stream == 0 && matches!(header.flags.0, 1 | 2),
        Kind::GoAway => header.stream == 0 && header.length <= 2,
    }
}

/// The number of bytes needed to check that an apparent frame header is real, and is not the tail of an earlier header ([`is_misaligned`]).
pub(crate) const FRAME_BYTES: usize = HEADER_BYTES - 1 + SOUGHT_BYTES;

/// Returns true if the bytes only look like a frame header. That is the case if a net/rpc message, or a frame with one,
/// begins within the supposed header, so the bytes are really the tail of an earlier header.
pub(crate) fn is_misaligned(bytes: &[u8]) -> bool {
    (1..HEADER_BYTES).filter_map(|at| bytes.get(at..)).any(|rest| {
        let message = if is_data(rest) { &rest[HEADER_BYTES..] } else { rest };
        rpc(message).is_some()
    })
}

/// Recognises a yamux frame with data.
fn is_data(bytes: &[u8]) -> bool {
    yamux(bytes)
        && matches!(bytes.first_chunk().map(Header::decode), Some(Ok(Header { kind: Kind::Data, length: 1.., .. })))
}

/// Recognises an HTTP/2 frame whose length fits its type, or the preface.
pub(crate) fn http2(bytes: &[u8]) -> bool {
    if bytes.starts_with(HTTP2) {
        return true;
    }
    let &[l0, l1, l2, kind, _, s0, s1, s2, s3, ..] = bytes else { return false };
    let length = u32::from_be_bytes([0, l0, l1, l2]);
    let stream = u32::from_be_bytes([s0, s1, s2, s3]);
    match kind {
        0 | 1 | 9 => stream > 0 && stream < 1 << 31 && length <= 16_384,
        3 | 8 => length == 4,
        4 => stream == 0 && length.is_multiple_of(6) && length <= 60,
        6 => stream == 0 && length == 8,
        7 => stream == 0 && (8..=1024).contains(&length),
        _ => false,
    }
}

/// Recognises a type byte, which selects a protocol on the server port, followed by a message of that protocol.
pub(crate) fn has_type_byte(bytes: &[u8]) -> bool {
    match bytes {
        [0, rest @ ..] => rpc(rest) == Some(Direction::ToServer),
        [1, rest @ ..] => raft(rest, Direction::ToServer),
        [3 | 7, rest @ ..] => tls(rest),
        [4, rest @ ..] => yamux(rest),
        [8 | 9, rest @ ..] => rest.starts_with(HTTP2),
        _ => false,
    }
}

/// Returns true if `bytes` begin with a protocol-selecting byte for TLS (7) or gRPC (8 or 9), but are too short to confirm that protocol.
///
/// [`may_become`] covers the other protocols' first bytes.
pub(crate) fn may_have_type_byte(bytes: &[u8]) -> bool {
    match bytes {
        [7] | [7, 0x14..=0x17] | [7, 0x14..=0x17, 3] => true,
        [8 | 9, rest @ ..] => rest.len() < HTTP2.len() && HTTP2.starts_with(rest),
        _ => false,
    }
}

/// Infers the direction of bytes from their content, if possible. Only a client sends the type byte that selects a protocol, sends
/// requests, and opens streams with odd IDs.
pub(crate) fn sender(bytes: &[u8]) -> Option<Direction> {
    let (to_server, to_client) = (Some(Direction::ToServer), Some(Direction::ToClient));
    match bytes {
        [0x16, 3, _, _, _, 1, ..] => return to_server,
        [0x16, 3, _, _, _, 2, ..] => return to_client,
        // A lone byte from 0 to 9 is the byte with which a client selects the connection's protocol.
        [0..=9] => return to_server,
        _ if has_type_byte(bytes) || bytes.starts_with(HTTP2) || raft(bytes, Direction::ToServer) => return to_server,
        _ if raft(bytes, Direction::ToClient) => return to_client,
        _ => {}
    }
    rpc(bytes).or_else(|| of_frames(bytes)).or_else(|| of_http2(bytes))
}

/// Infers the direction of yamux frames from the streams that they open or acknowledge, or from the messages in them.
fn of_frames(mut bytes: &[u8]) -> Option<Direction> {
    for _ in 0..FRAMES_MAX {
        let Some(Ok(header)) = bytes.first_chunk().map(Header::decode).filter(|_| yamux(bytes)) else { return None };
        let of_stream = matches!(header.kind, Kind::Data | Kind::WindowUpdate);
        if of_stream && header.flags.intersects(Flags(Flags::SYN.0 | Flags::ACK.0)) {
            let opens = header.flags.intersects(Flags::SYN);
            let by_client = opens == (header.stream % 2 == 1);
            return Some(if by_client { Direction::ToServer } else { Direction::ToClient });
        }
        bytes = &bytes[HEADER_BYTES..];
        if header.kind == Kind::Data {
            let told = rpc(bytes);
            if told.is_some() {
                return told;
            }
            bytes = bytes.get(header.length as usize..)?;
        }
    }
    None
}

/// Infers the direction of HTTP/2 frames from their headers: a client's begin with a request pseudo-header, and a
/// server's with `:status`.
fn of_http2(mut bytes: &[u8]) -> Option<Direction> {
    for _ in 0..FRAMES_MAX {
        let (&[l0, l1, l2, kind, ..], true) = (bytes, http2(bytes)) else { return None };
        let content = bytes.get(9..)?;
        match (kind, content.first()) {
            // Indexed fields of HPACK's static table: 2 to 7 are `:method`, `:path` and `:scheme`, and 8 to 14 are
            // `:status`.
            (1, Some(0x82..=0x87)) => return Some(Direction::ToServer),
            (1, Some(0x88..=0x8e)) => return Some(Direction::ToClient),
            _ => {}
        }
        bytes = content.get(u32::from_be_bytes([0, l0, l1, l2]) as usize..)?;
    }
    None
}
