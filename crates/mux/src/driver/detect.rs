//! Reads the first bytes of a connection, or of the stream inside its TLS, and decides on them.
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

/// Bytes that are read with the first byte: enough for a small request, which then needs no further read.
const READ_AHEAD_BYTES: usize = 1024;

/// Longest method with which a connection of HTTP/1 may begin.
const HTTP_METHOD_BYTES_MAX: usize = 64;

/// Reason of a failed detection or handshake, with details.
#[derive(Debug)]
pub(super) struct Failed {
    pub(super) reason: Reason,
    pub(super) detail: Option<String>,
}

/// What a connection has chosen by its first bytes, or by its ALPN name.
#[derive(Clone, Copy, Debug)]
pub enum Choice {
    /// A row of Consul's table, or the only row of a port. It may begin a TLS handshake.
    Row(&'static Row),
    /// The listener's own protocol at this position, whose handler gets all bytes.
    Own(usize),
    /// As `Own`, but the first byte is removed.
    TypeByte(usize),
    /// As `Own`, but a client in clear gets a response if it needs TLS.
    Http1(usize),
    /// A TLS handshake without a type byte.
    ClientHello,
    /// Nothing that the listener serves.
    Refuse(Reason),
}

impl Choice {
    /// Decides by Consul's table; `None` when more bytes are needed.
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

/// Reads until the rules have a choice. Returns it with the bytes that belong to the chosen protocol.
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
            // The connection ended without TLS's close_notify, as probes do.
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(cut_off(&ahead, on)),
            Ok(Err(error)) => return Err(Failed { reason: Reason::Reset, detail: Some(error.to_string()) }),
            // The pools of hyper and Envoy keep a new connection unused if another one has become free for its request. To close such a
            // connection early would lose the request that is just being sent on it. Clients of the other protocols speak at once.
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
            // HTTP/2's row has no type byte: its first byte is part of the preface.
            Choice::Row(Row { alpn: Some(H2), .. }) | Choice::Own(_) | Choice::Http1(_) | Choice::ClientHello => {}
            Choice::Row(_) | Choice::TypeByte(_) => ahead.advance(1),
        }
        return Ok((choice, ahead));
    }
}

/// Returns true if these bytes begin an HTTP/1 request, whose method is any token (RFC 9110, 9.1) that begins with a letter, as no type
/// byte of the table does. A path, `*` or a URL must follow it, so that other text, such as a wrong preface of HTTP/2, gets no response.
/// `None` while that is undecided.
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

/// Returns the reason for a connection without a verdict at its deadline.
fn timed_out(ahead: &[u8], on: Posture) -> Failed {
    let reason = match ahead.first() {
        None if on.inside_tls => Reason::InnerByteTimeout,
        None => Reason::FirstByteTimeout,
        Some(_) if HTTP2_PREFACE.starts_with(ahead) => Reason::PrefaceTimeout,
        Some(_) => Reason::TlsTimeout,
    };
    Failed { reason, detail: first_bytes(ahead) }
}

/// Returns the reason for a connection that ended before a verdict.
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

/// Reads the available bytes, at least one; none at the end of the stream.
async fn read_ahead<IO: AsyncRead + Unpin>(io: &mut IO) -> io::Result<Bytes> {
    poll_fn(|cx| {
        // On the stack only while it reads: a silent connection holds no buffer.
        let mut bytes = [0; READ_AHEAD_BYTES];
        let mut buffer = ReadBuf::new(&mut bytes);
        ready!(Pin::new(&mut *io).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(Bytes::copy_from_slice(buffer.filled())))
    })
    .await
}
