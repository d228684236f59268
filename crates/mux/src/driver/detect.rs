//! Reads the first bytes of a connection, or of the stream inside its TLS, and decides on them.
use std::{
    future::poll_fn,
    io,
    pin::Pin,
    task::{Poll, ready},
};

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, ReadBuf},
    time::{Instant as Deadline, timeout_at},
};

use super::{Application, Printable, Serve, dispatch::Dispatcher, own};
use crate::{
    FOREIGN_PROTOCOL_BYTES, ForeignProtocol, HTTP2_PREFACE, Posture, Reason, Verdict, by_first_byte, by_first_bytes,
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

/// What the first bytes choose.
pub(super) enum Choice {
    Table(Verdict),
    /// The embedder's protocol at this position.
    Own(usize),
    /// The same for a protocol without a type byte, whose handler gets the first byte too.
    Recognized(usize),
    /// HTTP/1 on an application's port.
    Http1,
}

/// Reads until there is a verdict. Returns it with all bytes read, the type byte included; they belong to the following protocol.
pub(super) async fn read_verdict<IO: AsyncRead + Unpin>(
    io: &mut IO,
    on: Posture,
    port: &Dispatcher<impl Serve>,
    deadline: Deadline,
) -> Result<(Choice, Bytes), Failed> {
    let serves_plain_http = port.handler.application().is_some_and(Application::serves_plain_http);
    let mut ahead = Bytes::new();
    loop {
        let more = match timeout_at(deadline, read_ahead(io)).await {
            Ok(Ok(more)) => more,
            // The connection ended without TLS's close_notify, as probes do.
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(cut_off(&ahead, on)),
            Ok(Err(error)) => return Err(Failed { reason: Reason::Reset, detail: Some(error.to_string()) }),
            // The pools of hyper and Envoy keep a new connection unused if another one has become free for its request. To close such a
            // connection early would lose the request that is just being sent on it. Clients of the other protocols speak at once.
            Err(_) if ahead.is_empty() && on.inside_tls && serves_plain_http => return Ok((Choice::Http1, ahead)),
            Err(_) => return Err(timed_out(&ahead, on)),
        };
        if more.is_empty() {
            return Err(cut_off(&ahead, on));
        }
        // The first read is nearly always enough.
        ahead = if ahead.is_empty() { more } else { joined(&ahead, &more) };
        if let Some(routes) = port.own_routes() {
            match routes.by_first_bytes(&ahead, on) {
                Some(choice) => return Ok((choice, ahead)),
                None => continue,
            }
        }
        if let Some(index) = own::by_first_byte(&port.handler, &port.settings, &ahead) {
            let forbidden = Choice::Table(Verdict::Refuse(Reason::PlaintextForbidden));
            return Ok((if on.require_tls && !on.inside_tls { forbidden } else { Choice::Own(index) }, ahead));
        }
        if port.handler.application().is_some() {
            match begins_http1(&ahead) {
                Some(true) => return Ok((Choice::Http1, ahead)),
                Some(false) => {}
                None => continue,
            }
        }
        if let Some(verdict) = by_first_bytes(&ahead, on) {
            return Ok((Choice::Table(verdict), ahead));
        }
    }
}

/// Returns true if these bytes begin an HTTP/1 request, whose method is any token (RFC 9110, 9.1) that begins with a letter, as no type
/// byte of the table does. A path, `*` or a URL must follow it, so that other text, such as a wrong preface of HTTP/2, gets no response.
/// `None` while that is undecided.
pub(super) fn begins_http1(ahead: &[u8]) -> Option<bool> {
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
