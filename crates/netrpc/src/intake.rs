//! Splits the bytes of one stream into calls.
use std::{net::SocketAddr, time::Duration};

use proconsul_msgpack::{GoStr, Scan, Scanner};
use proconsul_types::RequestSeq;

use crate::{
    HEADER_BYTES_MAX, MethodTable,
    header::{Additions, read_header_and_additions},
    methods::Mode,
};

/// Largest request body that is accepted. Consul has no such limit, but its largest legitimate request, the write of a KV value, is limited
/// by Raft to a few MiB.
pub const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Limit on an irregular body, whose end cannot be found by scanning its msgpack structure, but only by running the method's decoder.
///
/// Such a body is decoded again each time more bytes arrive, so the limit is low. No well-behaved client sends such a body.
pub const ODD_BODY_BYTES_MAX: usize = 64 * 1024;

/// What the code that reads the stream has to do next, as returned by [`Intake::next`].
#[derive(Debug, PartialEq)]
pub enum Step<'d> {
    /// More bytes are needed, or the pending call has to be answered first.
    Wait,
    /// A whole request. Nothing more is read until [`Intake::answered`].
    Call {
        /// The method's index in the method table.
        method: u16,
        /// The request's sequence number.
        seq: RequestSeq,
        /// Time that the caller will wait, if the header has it.
        timeout: Option<Duration>,
        /// The argument, one msgpack value.
        body: &'d [u8],
    },
    /// The request body's length cannot be determined from its MessagePack structure alone. Run the method's typed decoder on `bytes`, and
    /// pass the length that it consumed to [`Intake::ends_after`].
    Measure {
        /// The method's index in the method table.
        method: u16,
        /// Bytes of the body so far, and perhaps of later requests.
        bytes: &'d [u8],
    },
    /// Send this error response, and then close the stream.
    Refuse {
        /// The request's sequence number, which the response has to repeat.
        seq: RequestSeq,
        /// The method name as the client sent it, which the response has to repeat.
        method: GoStr,
        /// The error's text.
        text: GoStr,
    },
    /// Close without an answer: the header was invalid, or the client has gone.
    Close,
}

#[derive(Debug, Default)]
enum Phase {
    /// Between requests, or within a header.
    #[default]
    Header,
    /// The header is read, and the body is incomplete. Boxed to keep idle streams small: few are in this phase.
    Partial(Box<Partial>),
    /// A call is pending. Further bytes are not parsed until it has its response.
    Busy,
    /// Nothing more is read.
    Closed,
}

/// The fields of a request header, with the method name resolved to its index in the method table.
#[derive(Clone, Copy, Debug)]
struct ResolvedHeader {
    method: u16,
    seq: RequestSeq,
    timeout: Option<Duration>,
}

/// A request with an incomplete body.
#[derive(Debug)]
struct Partial {
    asked: ResolvedHeader,
    body: Body,
}

/// How the end of a body is found. net/rpc messages have no length prefix.
#[derive(Debug)]
enum Body {
    /// A scanner follows the msgpack structure; it has seen `scanned` bytes.
    Scanned { scanner: Scanner, scanned: usize },
    /// The end of the body is not found by following its MessagePack structure. If `length` is known, the body ends there.
    ///
    /// Otherwise the method's typed decoder is run to find the end, as soon as more than `seen` bytes have arrived.
    Odd { seen: usize, length: Option<usize> },
}

/// The result of searching the received bytes for the end of a request's body, which is necessary because net/rpc has no length prefix.
enum Look {
    /// The request's body ends after this many bytes.
    Ends(usize),
    /// More bytes are needed.
    Wait,
    /// Scanning cannot find the end of the body, so the method's decoder has to be run to find it.
    Measure,
    /// The body exceeds its size limit or is malformed, and the request is rejected with this error text.
    Refused(GoStr),
}

impl Partial {
    /// Looks for the end of the body in `bytes`, which start with the body and may go past it.
    #[inline]
    fn look(&mut self, bytes: &[u8], methods: &MethodTable) -> Look {
        let (own_max, may_be_compact) = (methods.mode.body_bytes_max(), methods.mode.has_own_services());
        let counted = |length| if may_be_compact { proconsul_compact::counted_bytes(bytes, length) } else { length };
        if let Body::Scanned { scanner, scanned } = &mut self.body {
            match scanner.feed(bytes.get(*scanned..).unwrap_or_default()) {
                Ok(Scan::More) if counted(bytes.len()) > own_max.unwrap_or(BODY_BYTES_MAX) => {
                    return too_large(own_max);
                }
                Ok(Scan::Complete { used }) if own_max.is_some_and(|max| counted(*scanned + used) > max) => {
                    return too_large(own_max);
                }
                Ok(Scan::More) => {
                    *scanned = bytes.len();
                    return Look::Wait;
                }
                Ok(Scan::Complete { used }) => return Look::Ends(*scanned + used),
                // This server accepts any method name, so it has no typed decoder that could find the end of the body.
                Err(error) if methods.mode == Mode::AnyName => return Look::Refused(error.wire_text().as_ref().into()),
                // The body is not well-formed MessagePack, or is nested too deeply. Fall back to the method's typed decoder, which produces
                // the same error text as Go.
                Err(_) => self.body = Body::Odd { seen: 0, length: None },
            }
        }
        let Body::Odd { seen, length } = &mut self.body else { return Look::Wait };
        match length {
            Some(length) => Look::Ends((*length).min(bytes.len())),
            None if bytes.len() <= *seen => Look::Wait,
            None if *seen > ODD_BODY_BYTES_MAX => Look::Refused(ODD_TOO_LARGE.into()),
            None => {
                *seen = bytes.len();
                Look::Measure
            }
        }
    }
}

/// The receiving half of one net/rpc stream: finds whole requests in bytes that come in pieces of any size.
///
/// It does no I/O. The caller owns the received bytes and buffers those that are not consumed yet, while the `Intake` only tracks the
/// parser's state. So a request that arrives in one piece is never copied, and an idle stream needs no buffer.
#[derive(Debug, Default)]
pub struct Intake {
    phase: Phase,
    /// The keys that proconsul adds to Go's request header, if the pending call has any.
    additions: Option<Box<Additions>>,
    /// The token that is cached from the previous request. The next request can refer to it with `SameToken` instead of sending it again.
    #[cfg(feature = "tokio")]
    kept_token: Option<std::sync::Arc<proconsul_types::Secret>>,
}

impl Intake {
    /// Parses the received bytes `data` from the offset `*at`, and returns what the caller has to do next, such as dispatch a call or wait
    /// for more bytes. Advances `*at` past the consumed bytes.
    pub fn next<'d>(&mut self, data: &'d [u8], at: &mut usize, methods: &MethodTable) -> Step<'d> {
        let rest = data.get(*at..).unwrap_or_default();
        match &mut self.phase {
            Phase::Busy => Step::Wait,
            Phase::Closed => Step::Close,
            Phase::Header if rest.is_empty() => Step::Wait,
            Phase::Header => self.header(rest, at, methods),
            Phase::Partial(partial) => {
                let (asked, look) = (partial.asked, partial.look(rest, methods));
                self.body(asked, &look, rest, at, methods)
            }
        }
    }

    fn header<'d>(&mut self, rest: &'d [u8], at: &mut usize, methods: &MethodTable) -> Step<'d> {
        let (header, additions, used) = match read_header_and_additions(rest) {
            Ok(None) if rest.len() <= HEADER_BYTES_MAX => return Step::Wait,
            Ok(Some((header, additions, used))) if used <= HEADER_BYTES_MAX => (header, additions, used),
            _ => return self.close(),
        };
        self.additions = additions;
        *at += used;
        let method = match methods.find(&header.method) {
            Ok(method) => method,
            Err(unknown) => {
                self.phase = Phase::Closed;
                let text = unknown.text(&header.method);
                return Step::Refuse { seq: header.seq, method: GoStr::from(header.method.into_owned()), text };
            }
        };
        let asked = ResolvedHeader { method, seq: header.seq, timeout: header.timeout };
        if methods.mode == Mode::AnyName {
            self.additions.get_or_insert_default().method = Some(GoStr::from(header.method.into_owned()));
        }
        let body = &rest[used..];
        if let Mode::OwnServices { body_bytes_max } = methods.mode
            && let Some(length) = proconsul_compact::whole_length(body).filter(|length| *length <= body_bytes_max)
        {
            return self.body(asked, &Look::Ends(length), body, at, methods);
        }
        let scanner = if methods.mode == Mode::Consul { Scanner::new() } else { Scanner::standard() };
        let mut partial = Partial { asked, body: Body::Scanned { scanner, scanned: 0 } };
        let look = partial.look(body, methods);
        // A request that arrives whole, as most do, is never boxed.
        if !matches!(look, Look::Ends(_)) {
            self.phase = Phase::Partial(Box::new(partial));
        }
        self.body(asked, &look, body, at, methods)
    }

    /// Converts `look`, the result of searching `rest` for the end of a request body, into the caller's next action. A complete body is
    /// consumed, and returned as a call.
    #[inline]
    fn body<'d>(
        &mut self,
        asked: ResolvedHeader,
        look: &Look,
        rest: &'d [u8],
        at: &mut usize,
        methods: &MethodTable,
    ) -> Step<'d> {
        let ResolvedHeader { method, seq, timeout } = asked;
        match look {
            Look::Wait => Step::Wait,
            Look::Measure => Step::Measure { method, bytes: rest },
            Look::Refused(text) => self.refuse(methods, method, seq, text.clone()),
            Look::Ends(length) => {
                *at += length;
                self.phase = Phase::Busy;
                Step::Call { method, seq, timeout, body: &rest[..*length] }
            }
        }
    }

    /// Reports the length of the current request's body, after [`Step::Measure`] has asked the caller to find it by running the method's
    /// decoder.
    pub fn ends_after(&mut self, bytes: usize) {
        if let Phase::Partial(partial) = &mut self.phase
            && let Body::Odd { length, .. } = &mut partial.body
        {
            *length = Some(bytes);
        }
    }

    /// Undoes the dispatch of the current request, and waits for more of its body. Use it if the body seemed complete at `seen` bytes, but
    /// the method's decoder then ran out of input.
    ///
    /// The caller must pass those bytes to [`next`](Self::next) again, together with the bytes that follow.
    pub fn read_on(&mut self, method: u16, seq: RequestSeq, timeout: Option<Duration>, seen: usize) {
        if self.is_busy() {
            let (asked, body) = (ResolvedHeader { method, seq, timeout }, Body::Odd { seen, length: None });
            self.phase = Phase::Partial(Box::new(Partial { asked, body }));
        }
    }

    /// Puts the pending call back, so that [`next`](Self::next) returns it again. The caller must rewind its position to the start of the
    /// body, which has `length` bytes.
    pub fn postpone(&mut self, method: u16, seq: RequestSeq, timeout: Option<Duration>, length: usize) {
        if self.is_busy() {
            let (asked, body) = (ResolvedHeader { method, seq, timeout }, Body::Odd { seen: 0, length: Some(length) });
            self.phase = Phase::Partial(Box::new(Partial { asked, body }));
        }
    }

    /// Ends the pending call after its answer, so that the next one may be read.
    #[inline]
    pub fn answered(&mut self) {
        if matches!(self.phase, Phase::Busy) {
            self.phase = Phase::Header;
        }
    }

    /// Ends the stream: nothing more is read.
    pub fn closed(&mut self) {
        self.phase = Phase::Closed;
    }

    /// Returns true if a request is incomplete, which means that its read timeout should run. `held` is the number of unconsumed bytes that
    /// the caller has buffered.
    pub fn is_partial(&self, held: usize) -> bool {
        match self.phase {
            Phase::Header => held > 0,
            Phase::Partial(_) => true,
            Phase::Busy | Phase::Closed => false,
        }
    }

    /// Returns the address of the pending call's original caller, as reported by the server that forwarded the call. Returns `None` if the
    /// call was not forwarded.
    pub fn caller(&self) -> Option<SocketAddr> {
        self.additions.as_ref()?.caller
    }

    /// Returns the `Token` in the header of the pending call.
    pub fn token(&self) -> Option<&GoStr> {
        self.additions.as_ref()?.token.as_ref()
    }

    #[cfg(feature = "tokio")]
    pub(crate) fn additions(&mut self) -> &mut Option<Box<Additions>> {
        &mut self.additions
    }

    /// Stores, reuses or clears the authentication token that is cached for this stream, as the current request's header asks.
    ///
    /// Returns whether the response must confirm that the token was cached, or `None` if the request refers to a cached token but there is
    /// none.
    #[cfg(feature = "tokio")]
    #[inline]
    pub(crate) fn apply_token(&mut self, tokens: &mut crate::kept_token::KeptTokens) -> Option<bool> {
        tokens.apply(&mut self.kept_token, self.additions.as_deref_mut())
    }

    /// Returns the minimum number of bytes that are still missing from an incomplete body of which `arrived` bytes have been received. It
    /// relies on the lengths that the sender has declared.
    #[cfg(feature = "tokio")]
    pub(crate) fn announced_bytes(&self, arrived: usize) -> usize {
        let Phase::Partial(partial) = &self.phase else { return 0 };
        let Body::Scanned { scanner, scanned } = &partial.body else { return 0 };
        usize::try_from(scanner.announced_bytes())
            .unwrap_or(usize::MAX)
            .saturating_sub(arrived.saturating_sub(*scanned))
    }

    /// Returns true while a call is being answered.
    pub fn is_busy(&self) -> bool {
        matches!(self.phase, Phase::Busy)
    }

    /// Returns true once nothing more is read.
    pub fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed)
    }

    /// If a request has a complete header and an incomplete body, returns the index of its method in the method table.
    pub fn method_in_body(&self) -> Option<u16> {
        match &self.phase {
            Phase::Partial(partial) => Some(partial.asked.method),
            _ => None,
        }
    }

    /// Closes the stream. If a request's body is incomplete, returns the step that rejects that request with the error `text`. Otherwise
    /// returns [`Step::Close`].
    pub fn give_up(&mut self, methods: &MethodTable, text: GoStr) -> Step<'static> {
        let Phase::Partial(partial) = &self.phase else { return self.close() };
        let ResolvedHeader { method, seq, .. } = partial.asked;
        self.refuse(methods, method, seq, text)
    }

    fn refuse(&mut self, methods: &MethodTable, method: u16, seq: RequestSeq, text: GoStr) -> Step<'static> {
        self.phase = Phase::Closed;
        let name = methods.row(method).map(|row| row.name).unwrap_or_default();
        let sent = self.additions.as_mut().and_then(|additions| additions.method.take());
        Step::Refuse { seq, method: sent.unwrap_or_else(|| name.into()), text }
    }

    fn close(&mut self) -> Step<'static> {
        self.phase = Phase::Closed;
        Step::Close
    }
}

#[cold]
fn too_large(own_max: Option<usize>) -> Look {
    Look::Refused(own_max.map_or(TOO_LARGE.into(), |max| {
        format!("rpc: request body is larger than {max} bytes: send it in parts, or raise the server's netrpc_message_bytes_max").into()
    }))
}

/// The error text for a request body that exceeds the size limit. Consul has no such error, because it keeps reading a body until it runs
/// out of memory.
const TOO_LARGE: &str = "rpc: request body is larger than 16 MiB (netrpc::BODY_BYTES_MAX)";
const ODD_TOO_LARGE: &str = "rpc: request body has no end after 64 KiB (netrpc::ODD_BODY_BYTES_MAX)";
