//! Decodes requests, passes them to the service, and writes their responses. Connections with and without yamux share this code.
use std::{
    borrow::Cow,
    future::Future,
    hash::Hash,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use bytes::Bytes;
use proconsul_budget::{Account, LARGE_REQUEST_BYTES, TURN, Work, connection_turn_is_over, within};
use proconsul_msgpack::{DecodeError, GoStr};
use proconsul_trace::{
    Entered, TraceParent,
    internal::{ContextExt as _, Hops},
};
use proconsul_types::{CallInfo, MethodRow, Rejected, RequestSeq};

use super::{
    CONCURRENT_CALLS_MAX, Connection, RpcService, Server,
    asked_hops::AskedHops,
    calls::{Calls, To, millis_since},
    connection::Delivery,
    large_answers::{LARGE_ANSWER_BYTES, LargeAnswers},
    late_encoding::LateEncoding,
    lookahead::Lookahead,
    memory::{AccountStream, MemoryAccount},
    spans,
};
use crate::{
    Answer, Call, Fault, Intake, Park, Reply, Step, Then,
    call::CallContext,
    header::{Additions, ResponseFlags, write_error, write_extended_response},
    kept_token::KeptTokens,
};

/// An incomplete body is trial-decoded, to report errors early, only while it has at most this many bytes.
const PROBED_BYTES_MAX: usize = 2 * LARGE_REQUEST_BYTES;

/// Longest error text that is sent unshortened.
///
/// A handler's error may quote megabytes of its request, and writing them would stall the thread. The text and the rest of the response
/// header must also fit the 64 KiB limit of a server that forwards the response.
const ERROR_TEXT_BYTES_MAX: usize = 60 * 1024;

/// The error for a request that asks to reuse its stream's cached token (`SameToken`) when the server has cached none.
const NO_KEPT_TOKEN: &str = "rpc: the request has SameToken, but its stream has no kept token";

/// The empty map, which stands in for the body of an error.
const NO_BODY: &[u8] = &[0x80];

/// Cuts the middle out of an overlong error text. The start and the end remain, because clients recognize errors by them.
fn shortened(text: &[u8]) -> Cow<'_, [u8]> {
    const HALF: usize = ERROR_TEXT_BYTES_MAX / 2;
    if text.len() <= ERROR_TEXT_BYTES_MAX {
        return Cow::Borrowed(text);
    }
    // Move each cut back by up to three continuation bytes, so that it does not split a UTF-8 character.
    let boundary = |near: usize| (near - 3..=near).rfind(|at| text[*at] & 0xc0 != 0x80).unwrap_or(near);
    Cow::Owned([&text[..boundary(HALF)], b" [...] ", &text[boundary(text.len() - HALF)..]].concat())
}

/// Output of a connection, with or without yamux.
pub(super) trait AnswerSink {
    /// Key of a stream of the connection.
    type Stream: Copy + Eq + Hash;

    /// Returns the stream's ID on the wire, if streams have one.
    fn id(&self, stream: Self::Stream) -> Option<u32>;

    /// Returns the key that identifies the stream in the connection's [`MemoryAccount`].
    fn in_account(stream: Self::Stream) -> AccountStream;

    /// Returns true if the peer has read enough of the earlier responses that the stream's next call may start.
    fn takes_more(&self, stream: Self::Stream) -> bool;

    /// Returns the number of response bytes that are buffered and not yet written to the socket.
    fn waiting(&self) -> usize;

    /// Returns true if a call that may have a large response can start. `in_turn` is the bytes of large responses written in this poll.
    fn takes_large(&self, in_turn: usize) -> bool;

    /// Sends the bytes that `write` appends to the buffer on the stream.
    fn send(&mut self, stream: Self::Stream, write: impl FnOnce(&mut Vec<u8>));

    /// Sends the bytes that `write` appends, followed by `shared`, which the sink may queue without copying it.
    fn send_shared(&mut self, stream: Self::Stream, write: impl FnOnce(&mut Vec<u8>), shared: Bytes);
}

/// The reason why serving a stream's requests has stopped, which tells the connection what to do with the stream next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum After {
    /// More bytes are needed.
    Wait,
    /// Buffered requests must wait: for the peer to read responses, for the next poll, or until the socket is checked for cancellations.
    BlockedOnPeer,
    /// The next call may have a large response, and must wait because too much is unsent or this poll has produced enough of those.
    LargePending,
    /// The call with this number is pending.
    Pending(u64),
    /// The stream is closed: nothing more is read or answered.
    Close,
}

/// Dispatches one connection's requests and tracks its pending calls. `S` is the service, `F` its future, and `K` the key of a stream.
pub(super) struct CallProcessor<S, F, K> {
    pub(super) server: Server<S>,
    pub(super) connection: Arc<Connection>,
    pub(super) calls: Calls<K, F>,
    pub(super) large_answers: LargeAnswers,
    pub(super) account: Account,
    pub(super) lookahead: Lookahead,
    pub(super) memory: Option<Box<dyn MemoryAccount>>,
    asked_hops: AskedHops,
    tokens: KeptTokens,
    /// The number of complete requests so far. `errors` is the number of error responses.
    pub(super) served: u64,
    pub(super) errors: u64,
    /// A request was answered with an error that ended its stream.
    pub(super) refused: bool,
    /// The connection's only stream starts further calls while earlier calls are pending, up to [`CONCURRENT_CALLS_MAX`] at once.
    pub(super) is_concurrent: bool,
}

impl<S, F, K> CallProcessor<S, F, K> {
    /// Returns true for a `proconsul-rpc` server, whose responses need not be identical to a Consul server's.
    pub(super) fn has_own_services(&self) -> bool {
        self.server.registry.methods().mode.has_own_services()
    }
}

impl<S, F, K> Drop for CallProcessor<S, F, K> {
    fn drop(&mut self) {
        self.connection.over();
    }
}

impl<S, F, K> CallProcessor<S, F, K>
where
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
    K: Copy + Eq + Hash,
{
    pub(super) fn new(server: Server<S>, connection: Arc<Connection>) -> Self {
        Self {
            memory: server.memory.as_ref().map(|open_account| open_account()),
            server,
            connection,
            calls: Calls::default(),
            large_answers: LargeAnswers::default(),
            account: Account::default(),
            lookahead: Lookahead::default(),
            asked_hops: AskedHops::default(),
            tokens: KeptTokens::default(),
            served: 0,
            errors: 0,
            refused: false,
            is_concurrent: false,
        }
    }

    /// Serves one stream's requests in `data`, starting at `*at`, until a request has to wait or more bytes are needed.
    ///
    /// `buffer`, if given, is `data` as reference-counted bytes, which lets a handler retain its body without a copy.
    #[expect(clippy::too_many_arguments, reason = "one call per read; a struct of these would only rename them")]
    pub(super) fn serve<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        stream: K,
        intake: &mut Intake,
        data: &[u8],
        buffer: Option<&Bytes>,
        at: &mut usize,
        received: Instant,
        cx: &mut Context<'_>,
    ) -> After {
        loop {
            // One read may contain many short requests with long responses, so check for backpressure before each request.
            if *at < data.len() && (!sink.takes_more(stream) || connection_turn_is_over()) {
                return After::BlockedOnPeer;
            }
            match intake.next(data, at, self.server.registry.methods()) {
                Step::Wait => return After::Wait,
                Step::Close => return After::Close,
                Step::Refuse { seq, method, text } => {
                    self.served += 1;
                    self.refuse(sink, stream, seq, &method, &text);
                    return After::Close;
                }
                Step::Measure { method, bytes } => match self.server.registry.probe(method, bytes) {
                    Ok(()) => intake.ends_after(bytes.len()),
                    Err(DecodeError::Trailing(more)) => intake.ends_after(bytes.len().saturating_sub(more)),
                    Err(error) if error.is_incomplete() => return After::Wait,
                    // Invalid or too costly to decode here. Dispatch it, so that middleware sees the call; the handler decodes it again.
                    Err(_) => intake.ends_after(bytes.len()),
                },
                Step::Call { method, seq, timeout, body } => {
                    let Some(row) = self.server.registry.methods().row(method) else { return After::Close };
                    let waits_for_room =
                        self.large_answers.is_large(method) && !sink.takes_large(self.large_answers.in_turn());
                    if waits_for_room || self.lookahead.holds(row) {
                        *at -= body.len();
                        intake.postpone(method, seq, timeout, body.len());
                        return if waits_for_room { After::LargePending } else { After::BlockedOnPeer };
                    }
                    self.served += 1;
                    let applied =
                        if self.has_own_services() { intake.apply_token(&mut self.tokens) } else { Some(false) };
                    let Some(is_token_kept) = applied else {
                        self.refuse(sink, stream, seq, &row.name.into(), &NO_KEPT_TOKEN.into());
                        return After::Close;
                    };
                    let info = CallInfo {
                        method: row,
                        method_index: method,
                        peer: intake.caller().unwrap_or_else(|| self.connection.peer()),
                        received,
                        deadline: timeout.and_then(|timeout| received.checked_add(timeout)),
                    };
                    let to = To { stream, seq, method: row, is_token_kept };
                    let waiting = sink.waiting();
                    let call = Call { info, body, context: None, buffer };
                    let answered = self.call_in_context(sink, to, call, intake.additions(), cx);
                    self.large_answers.answered(method, sink.waiting().saturating_sub(waiting));
                    match answered {
                        Answered::Open => intake.answered(),
                        Answered::ReadOn => {
                            *at -= body.len();
                            self.served -= 1;
                            intake.read_on(method, seq, timeout, body.len());
                        }
                        Answered::Close => {
                            intake.closed();
                            return After::Close;
                        }
                        Answered::Later(_) if self.is_concurrent && self.calls.len() < CONCURRENT_CALLS_MAX => {
                            intake.answered();
                        }
                        Answered::Later(number) => return After::Pending(number),
                    }
                }
            }
        }
    }

    /// Dispatches a call, and attaches a [`CallContext`] if it has extra header keys or reserved memory. Most Consul calls have neither.
    #[inline]
    fn call_in_context<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        to: To<K>,
        call: Call<'_>,
        additions: &mut Option<Box<Additions>>,
        cx: &mut Context<'_>,
    ) -> Answered {
        let admission = self.memory.as_mut().and_then(|account| account.end(L::in_account(to.stream), call.body.len()));
        if additions.is_none() && admission.is_none() {
            return self.call(sink, to, call, cx);
        }
        let _trace = additions.as_ref().and_then(|additions| self.enter_trace(additions, sink.id(to.stream), to.seq));
        let metadata = additions.as_mut().map(|additions| std::mem::take(&mut additions.metadata)).unwrap_or_default();
        let context = CallContext {
            additions: additions.as_deref(),
            metadata: metadata.into(),
            admission: admission.into(),
            peer: self.connection.peer(),
        };
        let answered = self.call(sink, to, Call { context: Some(&context), ..call }, cx);
        let metadata = context.metadata.into_inner().unwrap_or_default();
        // If the body proved incomplete (`ReadOn`), the call is retried later and needs the header's token and metadata. Else free them.
        match additions {
            Some(additions) if answered == Answered::ReadOn => additions.metadata = metadata,
            _ => *additions = None,
        }
        answered
    }

    /// Enters the caller's trace context, if the request header has a valid `traceparent`.
    fn enter_trace(&mut self, additions: &Additions, stream: Option<u32>, seq: RequestSeq) -> Option<Entered> {
        let parent = TraceParent::parse(additions.traceparent.as_ref()?)?;
        let context =
            proconsul_trace::Context::remote(parent, additions.wants_hops).with_state(additions.tracestate.as_deref());
        let context = context.with_baggage(additions.metadata.values(proconsul_trace::internal::BAGGAGE_KEY));
        if let Some(hops) = context.hops() {
            self.asked_hops.insert((stream, seq), Arc::clone(hops));
        }
        Some(context.enter())
    }

    fn call<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        to: To<K>,
        call: Call<'_>,
        cx: &mut Context<'_>,
    ) -> Answered {
        let _spans = spans::enter(sink, &to);
        let received = call.info.received;
        tracing::trace!("call");
        let mut future = match self.server.begin(call, cx) {
            Ok(future) => future,
            Err(fault) => return self.fault(sink, to, &fault),
        };
        match Pin::new(&mut future).poll(cx) {
            Poll::Ready(Err(fault)) if fault.then == Then::ReadOn => Answered::ReadOn,
            Poll::Ready(Ok(Answer::Now(reply))) => self.reply(sink, to, reply, |this| this.received_ms(received)),
            Poll::Ready(Ok(Answer::Later(park))) => self.park(to, self.received_ms(received), park),
            Poll::Ready(Err(fault)) => self.fault(sink, to, &fault),
            Poll::Pending => {
                tracing::trace!("in flight");
                Answered::Later(self.calls.keep(to, self.received_ms(received), future))
            }
        }
    }

    /// Handles the result of a handler future that was pending: writes the response, or records that another task will deliver it.
    pub(super) fn settle<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        to: To<K>,
        received_ms: u32,
        result: Result<Answer, Fault>,
    ) -> Answered {
        let _spans = spans::enter(sink, &to);
        match result {
            Ok(Answer::Now(reply)) => self.late_reply(sink, to, reply, received_ms),
            Ok(Answer::Later(park)) => self.park(to, received_ms, park),
            Err(fault) => self.fault(sink, to, &fault),
        }
    }

    fn park(&mut self, to: To<K>, received_ms: u32, call: Box<dyn Park>) -> Answered {
        tracing::trace!("parked");
        Answered::Later(self.calls.park(to, received_ms, call, &self.connection))
    }

    /// Converts a request's arrival time to milliseconds since the connection began, the form in which a pending call stores it.
    fn received_ms(&self, received: Instant) -> u32 {
        millis_since(self.connection.since(), received)
    }

    /// Handles a response or streaming progress that another task has sent for the pending call `number`. Returns the call's stream and
    /// state, or `None` if the call was cancelled.
    pub(super) fn deliver<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        number: u64,
        delivery: Delivery,
    ) -> Option<(K, Answered)> {
        let to = match &delivery {
            Delivery::Answer(answer) => self.calls.answered(number, answer.is_ok()),
            Delivery::Named(named) => self.calls.answered(number, named.1.is_ok()),
            Delivery::Refusal(_) | Delivery::Failure(_) => self.calls.answered(number, false),
            Delivery::Duplex(..) | Delivery::Progress => self.calls.destination(number),
        }?;
        let _spans = spans::enter(sink, &to);
        let answered = match delivery {
            Delivery::Answer(Ok(body)) => self.late_reply(sink, to, Reply::Encoded(body), 0),
            Delivery::Answer(Err(fault)) => self.fault(sink, to, &fault),
            Delivery::Named(named) => match *named {
                (name, Ok(body)) => {
                    let (hops, flags) =
                        (self.asked_hops.take(|| (sink.id(to.stream), to.seq)), ResponseFlags::default());
                    let header = |out: &mut _| {
                        write_extended_response(out, b"", to.seq, name.as_bytes(), hops.as_deref(), flags)
                    };
                    sink.send_shared(to.stream, header, body);
                    Answered::Open
                }
                (name, Err(fault)) => self.fault_with(sink, to, name.as_bytes(), &fault, NO_BODY, false),
            },
            Delivery::Refusal(refusal) => self.fault_with(sink, to, refusal.0.as_bytes(), &refusal.1, NO_BODY, true),
            Delivery::Failure(failure) => {
                self.fault_with(sink, to, to.method.name.as_bytes(), &failure.0, &failure.1, false)
            }
            Delivery::Duplex(reply, pipe) => {
                self.late_reply(sink, to, Reply::Encoded(reply), 0);
                self.calls.attach(number, pipe);
                Answered::Later(number)
            }
            Delivery::Progress => {
                self.calls.pipe(number)?.lock().acknowledge();
                Answered::Later(number)
            }
        };
        Some((to.stream, answered))
    }

    /// Completes a streaming call after its last output has been sent. `ok` is false if the call failed.
    pub(super) fn end_duplex(&mut self, number: u64, ok: bool) {
        self.calls.answered(number, ok);
        self.errors += u64::from(!ok);
    }

    /// Writes the reply of a call that was pending. If the reply is large, records that its method has large responses.
    fn late_reply<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        to: To<K>,
        reply: Reply,
        received_ms: u32,
    ) -> Answered {
        let waiting = sink.waiting();
        let answered = self.reply(sink, to, reply, |_| received_ms);
        let bytes = sink.waiting().saturating_sub(waiting);
        if bytes > LARGE_ANSWER_BYTES {
            self.large_answers.answered(self.index_of(to.method), bytes);
        }
        answered
    }

    /// Returns the position of a row in the method table.
    #[cold]
    fn index_of(&self, method: &MethodRow) -> u16 {
        self.server.registry.methods().find(method.name.as_bytes()).unwrap_or(u16::MAX)
    }

    /// Writes a reply. If encoding it would block this thread too long, it is encoded on the thread pool instead, and the call stays
    /// pending.
    fn reply<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        to: To<K>,
        reply: Reply,
        received_ms: impl FnOnce(&Self) -> u32,
    ) -> Answered {
        let (seq, name) = (to.seq, to.method.name.as_bytes());
        let hops = self.asked_hops.take(|| (sink.id(to.stream), seq));
        let flags = ResponseFlags { is_refusal: false, is_token_kept: to.is_token_kept };
        let write_header = |out: &mut Vec<u8>| write_extended_response(out, b"", seq, name, hops.as_deref(), flags);
        match reply {
            Reply::Encoded(body) => {
                sink.send_shared(to.stream, write_header, body);
            }
            Reply::Value(value) => {
                let mut is_interrupted = false;
                sink.send(to.stream, |out| {
                    let start = out.len();
                    write_header(out);
                    match catch_unwind(AssertUnwindSafe(|| within(TURN, || value.encode(out)))) {
                        Ok(Some(Ok(()))) => {}
                        Err(_panic) => {
                            self.errors += 1;
                            out.truncate(start);
                            tracing::error!(method = to.method.name, "the encoder of a reply panicked");
                            write_error(out, Fault::from(Rejected::Panicked).text.as_bytes(), seq, name);
                        }
                        Ok(Some(Err(error))) => {
                            self.errors += 1;
                            out.truncate(start);
                            tracing::error!(method = to.method.name, %error, "a reply cannot be encoded");
                            write_error(out, Fault::unencodable(&error).text.as_bytes(), seq, name);
                        }
                        Ok(None) => {
                            out.truncate(start);
                            is_interrupted = true;
                        }
                    }
                });
                if is_interrupted {
                    if let Some(hops) = hops {
                        self.asked_hops.insert((sink.id(to.stream), seq), Hops::encoded(hops).into());
                    }
                    let work = Work::read(self.index_of(to.method), 0).used_up_its_turn();
                    return self.park(to, received_ms(self), Box::new(LateEncoding { work, value }));
                }
            }
        }
        tracing::trace!("answered");
        Answered::Open
    }

    fn fault<L: AnswerSink<Stream = K>>(&mut self, sink: &mut L, to: To<K>, fault: &Fault) -> Answered {
        self.fault_with(sink, to, to.method.name.as_bytes(), fault, NO_BODY, false)
    }

    fn fault_with<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        to: To<K>,
        name: &[u8],
        fault: &Fault,
        body: &[u8],
        is_refusal: bool,
    ) -> Answered {
        self.errors += 1;
        // The text is not logged: it may repeat what the caller sent.
        tracing::trace!(then = ?fault.then, "answered with an error");
        let text = shortened(fault.text.as_bytes());
        // Omit the trace spans if they and the error text together would exceed the header size that a forwarding server accepts.
        let hops = self.asked_hops.take(|| (sink.id(to.stream), to.seq));
        let hops = hops.filter(|hops| hops.len() + text.len() <= ERROR_TEXT_BYTES_MAX);
        let flags = ResponseFlags { is_refusal: is_refusal || fault.is_refusal, is_token_kept: to.is_token_kept };
        sink.send(to.stream, |out| {
            write_extended_response(out, &text, to.seq, name, hops.as_deref(), flags);
            out.extend_from_slice(body);
        });
        match fault.then {
            Then::KeepOpen => Answered::Open,
            Then::Close | Then::ReadOn => {
                self.refused = true;
                Answered::Close
            }
        }
    }

    /// Trial-decodes an incomplete body, and rejects the request immediately if the bytes so far are invalid, as Go does.
    pub(super) fn probe<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        stream: K,
        intake: &mut Intake,
        partial: &[u8],
    ) -> After {
        // A long partial body is too costly to decode on the connection's thread. Its errors are reported once it is complete.
        let Some(method) = intake.method_in_body().filter(|_| partial.len() <= PROBED_BYTES_MAX) else {
            return After::Wait;
        };
        match self.server.registry.probe(method, partial) {
            Err(error)
                if !error.is_incomplete() && !matches!(error, DecodeError::Trailing(_) | DecodeError::TooLarge) =>
            {
                let text = GoStr::from(error.wire_text().as_ref());
                self.give_up(sink, stream, intake, text)
            }
            _ => After::Wait,
        }
    }

    /// Closes a stream whose peer will send no more. An incomplete request is answered with the error that Go's reader would
    /// give.
    pub(super) fn end_of_input<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        stream: K,
        intake: &mut Intake,
        partial: &[u8],
    ) -> After {
        let Some(method) = intake.method_in_body() else {
            intake.closed();
            return After::Close;
        };
        let text = match (partial.len() <= PROBED_BYTES_MAX).then(|| self.server.registry.probe(method, partial)) {
            Some(Ok(()) | Err(DecodeError::TooLarge)) | None => GoStr::from("unexpected EOF"),
            Some(Err(error)) => GoStr::from(error.wire_text().as_ref()),
        };
        self.give_up(sink, stream, intake, text)
    }

    /// Refuses a request that will never be complete, and ends its stream.
    pub(super) fn give_up<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        stream: K,
        intake: &mut Intake,
        text: GoStr,
    ) -> After {
        if let Step::Refuse { seq, method, text } = intake.give_up(self.server.registry.methods(), text) {
            self.refuse(sink, stream, seq, &method, &text);
        }
        After::Close
    }

    fn refuse<L: AnswerSink<Stream = K>>(
        &mut self,
        sink: &mut L,
        stream: K,
        seq: RequestSeq,
        method: &GoStr,
        text: &GoStr,
    ) {
        self.refused = true;
        tracing::trace!(stream = sink.id(stream), seq = seq.0, "refused a request");
        if let Some(observe) = &self.server.refusals {
            observe(self.server.methods().find(method.as_bytes()).ok(), text.as_bytes());
        }
        self.errors += 1;
        let flags = ResponseFlags { is_refusal: self.has_own_services(), is_token_kept: false };
        sink.send(stream, |out| {
            write_extended_response(out, text.as_bytes(), seq, method.as_bytes(), None, flags);
            out.extend_from_slice(NO_BODY);
        });
    }
}

/// The state of a call and its stream after the server has tried to respond to the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answered {
    /// The response has been written, and the stream stays open.
    Open,
    /// The response has been written, and the stream has to be closed.
    Close,
    /// No response was written: the body had seemed complete, but its decoder ran out of input. The call is retried with more bytes.
    ReadOn,
    /// The call is pending under this number.
    Later(u64),
}
