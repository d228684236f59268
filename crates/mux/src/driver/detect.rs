//! Detects a connection's protocol from its first bytes or, after a TLS handshake, from its first decrypted bytes.
use std::{
    future::poll_fn,
    io,
    pin::Pin,
    task::{Poll, ready},
};

use bytes::{Buf, Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, ReadBuf},
    time::{Instant as Deadline, timeout_at},
};

use super::{Entry, Printable, rules::PortRules};
use crate::{
    FOREIGN_PROTOCOL_BYTES, ForeignProtocol, Posture, Reason, Row, Then, Verdict, by_first_byte, by_first_bytes,
    routes::{H2, HTTP2_PREFACE, row_of_alpn, row_of_byte},
};

/// Size of the read that fetches a connection's first byte. A small request fits into it, and then needs no second read.
const READ_AHEAD_BYTES: usize = 1024;

/// Maximum length of the method name in a connection's first HTTP/1 request.
const HTTP_METHOD_BYTES_MAX: usize = 64;

/// The reason why a new connection's protocol could not be determined, or its TLS handshake failed, with details for the log.
#[derive(Debug)]
pub(super) struct Failed {
    pub(super) reason: Reason,
    pub(super) detail: Option<String>,
}

/// The protocol that a client has selected with its first bytes or its ALPN name.
#[derive(Clone, Copy, Debug)]
pub enum Choice {
    /// One of Consul's built-in protocols, as described by this entry of `ROUTES` or, on a gRPC port, of `PORTS`. The entry may call for a
    /// TLS handshake first.
    Row(&'static Row),
    /// The listener's custom protocol with this index. Its handler receives the stream from the first byte.
    Own(usize),
    /// The listener's custom protocol with this index, which the client has selected by sending one identifying byte first. The handler
    /// does not receive that byte.
    TypeByte(usize),
    /// The listener's custom protocol with this index, which is HTTP/1. If the port requires TLS, a plaintext client gets an HTTP error
    /// response before the close.
    Http1(usize),
    /// The client has started a TLS handshake directly, without a type byte.
    ClientHello,
    /// The connection is to be rejected for this reason.
    Refuse(Reason),
}

impl Choice {
    /// Determines which of Consul's built-in protocols a connection's first bytes, `ahead`, select. Returns `None` if more bytes are
    /// needed.
    pub fn by_table(ahead: &[u8], on: Posture) -> Option<Self> {
        Some(match by_first_bytes(ahead, on)? {
            Verdict::Serve(_) | Verdict::StartTls(_) | Verdict::Refuse(Reason::Retired) => {
                Self::Row(row_of_byte(ahead[0])?)
            }
            Verdict::Http2 => Self::Row(row_of_alpn(H2)?),
            Verdict::NativeTls => Self::ClientHello,
            Verdict::Refuse(reason) => Self::Refuse(reason),
        })
    }
}

/// Reads until `rules` can identify the protocol. Returns the choice, and the bytes already read that the protocol's handler must still
/// receive.
pub(super) async fn read_choice<IO: AsyncRead + Unpin>(
    io: &mut IO,
    on: Posture,
    rules: &impl PortRules,
    deadline: Deadline,
    entry: &Entry,
) -> Result<(Choice, Bytes), Failed> {
    let mut ahead = Bytes::new();
    loop {
        let more = match timeout_at(deadline, read_ahead(io)).await {
            Ok(Ok(more)) => more,
            // The client closed the connection without a TLS `close_notify`, as health checks and port scanners do.
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(cut_off(&ahead, on)),
            Ok(Err(error)) => return Err(Failed { reason: Reason::Reset, detail: Some(error.to_string()) }),
            // The client has finished its TLS handshake but has sent nothing, so let the rules choose a default protocol. The HTTP
            // connection pools of hyper and Envoy leave a new connection unused if another connection became free first. Closing it
            // could race with a request that the pool has just started to send on it. Clients of the other protocols send at once.
            Err(_) if ahead.is_empty() && on.inside_tls => {
                return Ok((rules.by_silence().ok_or_else(|| timed_out(&[], on))?, ahead));
            }
            Err(_) => return Err(timed_out(&ahead, on)),
        };
        if more.is_empty() {
            return Err(cut_off(&ahead, on));
        }
        // The first read is nearly always enough.
        ahead = if ahead.is_empty() { more } else { joined(&ahead, &more) };
        let choice = match rules.by_first_bytes(&ahead, on) {
            Some(Choice::Own(_) | Choice::TypeByte(_)) if on.require_tls && !on.inside_tls => {
                Choice::Refuse(Reason::PlaintextForbidden)
            }
            Some(choice) => choice,
            None => continue,
        };
        match choice {
            Choice::Refuse(_) | Choice::Row(Row { then: Then::Retired, .. }) => {
                entry.note(first_bytes(&std::mem::take(&mut ahead)).unwrap_or_default());
            }
            // Keep the first byte for the handler in these cases. HTTP/2, for example, has no type byte: its first byte is part of the
            // preface.
            Choice::Row(Row { alpn: Some(H2), .. }) | Choice::Own(_) | Choice::Http1(_) | Choice::ClientHello => {}
            Choice::Row(_) | Choice::TypeByte(_) => ahead.advance(1),
        }
        return Ok((choice, ahead));
    }
}

/// Returns whether these bytes are the start of an HTTP/1 request, or `None` if more bytes are needed.
///
/// The method may be any token (RFC 9110, section 9.1) that starts with a letter, which none of Consul's type bytes is. The method must
/// be followed by a path, `*` or a URL. That keeps other text, such as a malformed HTTP/2 preface, from getting an HTTP/1 response.
pub fn begins_http1(ahead: &[u8]) -> Option<bool> {
    if !ahead.first()?.is_ascii_alphabetic() {
        return Some(false);
    }
    if let Some(known) = ForeignProtocol::classify(ahead) {
        return Some(known == ForeignProtocol::Http1);
    }
    let is_in_token = |byte: &u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte);
    match ahead.iter().take(HTTP_METHOD_BYTES_MAX + 1).position(|byte| !is_in_token(byte)) {
        _ if ForeignProtocol::may_become(ahead) => None,
        Some(end) if ahead[end] == b' ' => ahead.get(end + 1).map(|target| b"/*hH".contains(target)),
        Some(_) => Some(false),
        None => (ahead.len() > HTTP_METHOD_BYTES_MAX).then_some(false),
    }
}

fn joined(ahead: &Bytes, more: &Bytes) -> Bytes {
    let mut all = BytesMut::with_capacity(ahead.len() + more.len());
    all.extend_from_slice(ahead);
    all.extend_from_slice(more);
    all.freeze()
}

/// Returns the close reason for a connection whose protocol was still unknown at the deadline.
fn timed_out(ahead: &[u8], on: Posture) -> Failed {
    let reason = match ahead.first() {
        None if on.inside_tls => Reason::InnerByteTimeout,
        None => Reason::FirstByteTimeout,
        Some(_) if HTTP2_PREFACE.starts_with(ahead) => Reason::PrefaceTimeout,
        Some(_) => Reason::TlsTimeout,
    };
    Failed { reason, detail: first_bytes(ahead) }
}

/// Returns the close reason for a connection that the client closed before its protocol was known.
fn cut_off(ahead: &[u8], on: Posture) -> Failed {
    let reason = match ahead.first() {
        None => Reason::Empty,
        Some(byte) => match by_first_byte(*byte, Posture { http2_preface: false, ..on }) {
            Verdict::Refuse(reason) => reason,
            _ => Reason::TlsCutOff,
        },
    };
    Failed { reason, detail: first_bytes(ahead) }
}

/// Formats the first bytes for the log.
pub(super) fn first_bytes(ahead: &[u8]) -> Option<String> {
    let first = &ahead[..ahead.len().min(FOREIGN_PROTOCOL_BYTES)];
    let hex: String = first.iter().map(|byte| format!("{byte:02x}")).collect();
    (!first.is_empty()).then(|| format!("it began with {hex}, in text {}", Printable(first)))
}

/// Waits for input, and returns the bytes of one read. The result is empty at the end of the stream.
async fn read_ahead<IO: AsyncRead + Unpin>(io: &mut IO) -> io::Result<Bytes> {
    poll_fn(|cx| {
        // The buffer is on the stack during each poll and not in the future, so a connection that sends nothing needs no buffer.
        let mut bytes = [0; READ_AHEAD_BYTES];
        let mut buffer = ReadBuf::new(&mut bytes);
        ready!(Pin::new(&mut *io).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(Bytes::copy_from_slice(buffer.filled())))
    })
    .await
}
