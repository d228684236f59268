//! Serves a connection without yamux (type byte 0), which carries a single net/rpc stream.
use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use bytes::Bytes;
use proconsul_budget::connection_turn_is_over;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{
    Connection, End, RpcService, Server, Stop,
    buffers::Buffers,
    describe::Description,
    lingering_close::LingeringClose,
    memory::{AccountStream, Flow, HALF_WINDOW_BYTES},
    output::{OUTPUT_BYTES_STOP_READING, OUTPUT_BYTES_STOP_SERVING, Unsent},
    processor::{AnswerSink, Answered, CallProcessor},
    stream::{Stream, spend_on_buffering},
    timer::Timer,
};
use crate::{Answer, Fault};

/// The server stops reading from the socket once it has buffered this many bytes of input behind a pending call.
const PIPELINED_BYTES_MAX: usize = 64 * 1024;

/// The maximum number of calls that run at once on a connection of [`Server::serve_single`]. Further requests wait in the socket.
pub const CONCURRENT_CALLS_MAX: usize = 1024;

/// Number of socket reads in one poll, after which the task yields to other connections.
const READS_PER_TURN: usize = 16;

/// A connection that carries one net/rpc stream. The future completes when the connection closes.
pub struct SingleServer<IO, S, F> {
    io: IO,
    processor: CallProcessor<S, F, ()>,
    stream: Stream,
    unsent: Unsent,
    /// Rest of a long encoded reply. It is copied to the output piece by piece, as the peer reads.
    long_reply: Bytes,
    timer: Timer,
    /// The peer will send no more.
    ended: bool,
    /// A streaming call uses the connection as its byte pipe, so the connection closes when that call ends.
    is_taken_over: bool,
    /// The latest decision of the server's memory limit about the partially received request or item: continue, pause or discard it.
    flow: Option<Flow>,
    lingering_close: LingeringClose,
}

impl<S> Server<S> {
    /// Serves one net/rpc stream on `io`. The type byte has been read already.
    pub fn single<IO, F>(&self, io: IO, connection: Arc<Connection>) -> SingleServer<IO, S, F>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
        S: RpcService<F>,
        F: Future<Output = Result<Answer, Fault>> + Unpin,
    {
        SingleServer {
            io,
            processor: CallProcessor::new(self.clone(), connection),
            stream: Stream::default(),
            unsent: Unsent::default(),
            long_reply: Bytes::new(),
            timer: Timer::default(),
            ended: false,
            is_taken_over: false,
            flow: None,
            lingering_close: LingeringClose::default(),
        }
    }
}

impl<IO, S, F> SingleServer<IO, S, F> {
    /// Makes the connection start further calls while earlier calls are pending. The service must have no streaming calls, because those
    /// need the connection to themselves.
    pub(super) fn concurrently(mut self) -> Self {
        self.processor.is_concurrent = true;
        self
    }
}

/// The output of a connection without yamux. Responses are appended to the write buffer of the current poll.
struct Output<'o> {
    bytes: &'o mut Vec<u8>,
    /// The number of bytes from earlier polls that the socket has not accepted yet.
    unsent: usize,
    /// The unsent rest of a long reply, which is sent after `bytes`. See [`SingleServer::long_reply`].
    long_reply: &'o mut Bytes,
}

impl AnswerSink for Output<'_> {
    type Stream = ();

    fn id(&self, (): ()) -> Option<u32> {
        None
    }

    fn in_account((): ()) -> AccountStream {
        None
    }

    fn takes_more(&self, (): ()) -> bool {
        self.long_reply.is_empty() && self.unsent + self.bytes.len() < OUTPUT_BYTES_STOP_SERVING
    }

    fn waiting(&self) -> usize {
        self.unsent + self.bytes.len() + self.long_reply.len()
    }

    /// Always returns true, because this connection has no other stream that a large response could delay.
    fn takes_large(&self, _in_turn: usize) -> bool {
        true
    }

    fn send(&mut self, (): (), write: impl FnOnce(&mut Vec<u8>)) {
        // No new call starts while part of a long reply is unsent. If there is other output all the same, it must not overtake that reply,
        // so append the rest of the reply first.
        if !self.long_reply.is_empty() {
            self.bytes.extend_from_slice(&std::mem::take(self.long_reply));
        }
        write(self.bytes);
    }

    fn send_shared(&mut self, (): (), write: impl FnOnce(&mut Vec<u8>), shared: Bytes) {
        self.send((), write);
        if shared.len() > OUTPUT_BYTES_STOP_SERVING {
            *self.long_reply = shared;
        } else {
            self.bytes.extend_from_slice(&shared);
        }
    }
}

impl<IO, S, F> Future for SingleServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F> + Unpin,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    type Output = Result<(), End>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        this.processor.connection.listen(cx);
        let mut buffers = Buffers::borrow();
        let serving = this.processor.account.begin_turn();
        let polled = this.take_turn(&mut buffers, cx);
        this.processor.account = serving.end();
        buffers.give_back();
        // This connection normally has one call at a time, so there are no replies to batch into one write. `offer_turn` allows the task
        // that finishes a call to poll this connection directly, which writes the reply without a switch of tasks.
        proconsul_budget::standby::offer_turn();
        polled
    }
}

impl<IO, S, F> SingleServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    fn take_turn(&mut self, buffers: &mut Buffers, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        let now = super::now();
        let asked = self.processor.connection.asked();
        if asked.describe {
            self.processor.connection.tell(self.describe(now));
        }
        if asked.stop == Stop::Now {
            return Poll::Ready(Err(End::Stopped));
        }
        if self.lingering_close.has_begun() {
            return self.close_lingering(&mut buffers.input, now, cx);
        }
        self.processor.large_answers.begin_turn();
        self.take_answers(&mut buffers.output, now, cx);
        for read in 0.. {
            self.unsent.write(&mut self.io, &mut buffers.output, now, cx)?;
            if self.pump(&mut buffers.output).is_some() {
                self.unsent.write(&mut self.io, &mut buffers.output, now, cx)?;
            }
            if !self.long_reply.is_empty() {
                if self.unsent.len() > 0 {
                    break;
                } else if read == READS_PER_TURN {
                    cx.waker().wake_by_ref();
                    break;
                }
                let piece = self.long_reply.split_to(self.long_reply.len().min(OUTPUT_BYTES_STOP_SERVING));
                buffers.output.extend_from_slice(&piece);
                if self.long_reply.is_empty() {
                    // Even an empty `Bytes` would keep the reply's whole allocation alive.
                    self.long_reply = Bytes::new();
                }
                continue;
            }
            let unwritten = buffers.output.len();
            if self.waits_for_memory(&mut buffers.output, now) {
                break;
            } else if buffers.output.len() > unwritten {
                continue;
            }
            let deferred = self.stream.is_deferred();
            let may_go_on = if deferred { self.unsent.len() < OUTPUT_BYTES_STOP_SERVING } else { self.may_read() };
            if self.stream.is_closed() || !may_go_on {
                break;
            }
            if read == READS_PER_TURN || connection_turn_is_over() {
                cx.waker().wake_by_ref();
                break;
            }
            let mut sink =
                Output { bytes: &mut buffers.output, unsent: self.unsent.len(), long_reply: &mut self.long_reply };
            if deferred {
                self.stream.serve(&mut self.processor, &mut sink, (), &[], now, cx);
                continue;
            }
            let mut buffer = ReadBuf::new(&mut buffers.input);
            match super::unbudgeted(cx, |cx| Pin::new(&mut self.io).poll_read(cx, &mut buffer)) {
                Poll::Pending => break,
                Poll::Ready(result) => result?,
            }
            let chunk = buffer.filled();
            if chunk.is_empty() {
                self.ended = true;
                self.stream.end();
            }
            let held = self.stream.held();
            self.stream.serve(&mut self.processor, &mut sink, (), chunk, now, cx);
            spend_on_buffering(held, self.stream.held(), self.processor.has_own_services());
        }
        if self.processor.memory.as_mut().is_some_and(|account| !account.poll_due(cx).is_empty()) {
            cx.waker().wake_by_ref();
        }
        let idle = self.stream.pending().is_none() && self.stream.since().is_none() && !self.stream.is_deferred();
        if self.processor.connection.stopping() == Stop::Drain && idle {
            self.stream.close();
        }
        // Concurrent calls that began before the stream's end still get their responses.
        let has_calls = self.processor.is_concurrent && self.processor.calls.len() > 0;
        if self.stream.is_closed() && !has_calls && self.unsent.len() + self.long_reply.len() == 0 {
            if self.ended {
                // The peer has closed its side, so no lingering close is needed.
                return Pin::new(&mut self.io).poll_shutdown(cx).map_err(End::Io);
            }
            return self.close_lingering(&mut buffers.input, now, cx);
        }
        if let Some(limit) = self.write_timeout() {
            self.unsent.check(limit, now)?;
        }
        self.wait(now, cx)
    }

    /// Closes the connection from the server's side, with a lingering close. This happens at shutdown, after a streaming call, and after a
    /// rejected or malformed request.
    fn close_lingering(&mut self, input: &mut [u8], now: Instant, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        ready!(self.lingering_close.poll(&mut self.io, input, &mut self.timer, now, cx))?;
        let stops = self.processor.connection.stopping() != Stop::No;
        Poll::Ready(match self.processor.refused {
            _ if stops || self.is_taken_over => Ok(()),
            true => Err(End::Refused),
            false => Err(End::Malformed),
        })
    }

    /// Moves bytes in both directions between the connection and its streaming call. Returns `None` if there is no streaming call.
    fn pump(&mut self, output: &mut Vec<u8>) -> Option<()> {
        let number = self.stream.pending()?;
        let room = if self.unsent.len() == 0 { usize::MAX } else { 0 };
        let pumped = self.processor.calls.pipe(number)?.lock().pump(&self.stream.take_held(), room);
        self.is_taken_over = true;
        output.extend_from_slice(&pumped.output);
        match pumped.outcome {
            Some(ok) => self.processor.end_duplex(number, ok),
            None if self.ended => self.processor.calls.cancel(number),
            None => return Some(()),
        }
        self.stream.close();
        Some(())
    }

    /// Reports the buffered bytes to the server's memory account, and discards a partially received message whose sender has stalled.
    ///
    /// Returns true if the connection must stop reading until memory is available for the rest of a large message. Without yamux, leaving
    /// bytes in the socket is the only form of flow control.
    fn waits_for_memory(&mut self, output: &mut Vec<u8>, now: Instant) -> bool {
        let was_read = self.flow == Some(Flow::Continue);
        let pipe = self.stream.pending().and_then(|number| self.processor.calls.pipe(number));
        let (mut charged, mut has_window) = (self.stream.held(), self.stream.held() < HALF_WINDOW_BYTES);
        if let Some(mut pipe) = pipe.map(|pipe| pipe.lock()) {
            has_window = pipe.unread() < PIPELINED_BYTES_MAX;
            self.flow = pipe.pace(self.processor.memory.as_deref_mut(), None, has_window || was_read);
            charged += pipe.charged();
        } else if let Some(account) = &mut self.processor.memory {
            let request = self.stream.unfinished(has_window || was_read);
            self.flow = request.map(|request| account.pace(None, request));
            if self.flow.is_none() && !self.stream.is_deferred() {
                account.end(None, 0);
            }
        }
        let Some(account) = &mut self.processor.memory else { return false };
        account.set(charged + self.unsent.len() + self.long_reply.len());
        if self.flow == Some(Flow::GiveUp) && self.stream.since().is_some() {
            let text = account.stalled_text();
            let mut sink = Output { bytes: output, unsent: self.unsent.len(), long_reply: &mut self.long_reply };
            self.stream.give_up(&mut self.processor, &mut sink, (), text);
        }
        let waits = self.flow == Some(Flow::Hold) && !has_window;
        if waits && was_read {
            // The memory limiter has just told this connection to stop reading, but was asked under the assumption that the client can
            // still send. Call it again, now reporting the client as blocked, which queues the message for a memory reservation.
            return self.waits_for_memory(output, now);
        }
        if waits {
            self.stream.restart_timeout(now);
        }
        waits
    }

    /// Returns the write timeout, or `None` during a streaming call. Without yamux, a full socket is the normal way in which a slow reader
    /// applies backpressure to such a call.
    fn write_timeout(&self) -> Option<std::time::Duration> {
        (!self.processor.calls.has_pipes()).then_some(self.processor.server.limits.write_timeout)
    }

    fn may_read(&self) -> bool {
        if let Some(pipe) = self.stream.pending().and_then(|number| self.processor.calls.pipe(number)) {
            return self.flow == Some(Flow::Continue) || pipe.lock().unread() < PIPELINED_BYTES_MAX;
        }
        let busy = self.stream.pending().is_some();
        !self.ended
            && self.unsent.len() < if busy { OUTPUT_BYTES_STOP_READING } else { OUTPUT_BYTES_STOP_SERVING }
            && !(busy && self.stream.held() >= PIPELINED_BYTES_MAX)
    }

    /// Describes the connection at `now`.
    fn describe(&self, now: Instant) -> Description {
        let start = self.processor.connection.since();
        Description {
            calls: self.processor.served,
            errors: self.processor.errors,
            held_bytes: self.stream.held(),
            unsent_bytes: self.unsent.len() + self.long_reply.len(),
            streams_total: 1,
            streams: vec![self.stream.describe(None, &self.processor.calls, start, now)],
        }
    }

    /// Writes the responses that have become ready since the task's last poll, and then serves any pipelined requests.
    fn take_answers(&mut self, output: &mut Vec<u8>, now: Instant, cx: &mut Context<'_>) {
        let mut sink = Output { bytes: output, unsent: self.unsent.len(), long_reply: &mut self.long_reply };
        let mut any = false;
        for (number, delivery) in self.processor.connection.take_answers() {
            let errors = self.processor.errors;
            if let Some(((), answered)) = self.processor.deliver(&mut sink, number, delivery) {
                self.stream.count_errors(self.processor.errors - errors);
                any |= note(&mut self.stream, answered);
            }
        }
        while let Poll::Ready((to, received_ms, result)) = self.processor.calls.poll_ready(cx) {
            let errors = self.processor.errors;
            let answered = self.processor.settle(&mut sink, to, received_ms, result);
            self.stream.count_errors(self.processor.errors - errors);
            any |= note(&mut self.stream, answered);
        }
        if any && !self.stream.is_closed() {
            self.stream.serve(&mut self.processor, &mut sink, (), &[], now, cx);
        }
    }

    /// Arms the timer for the next deadline.
    fn wait(&mut self, now: Instant, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        let limits = &self.processor.server.limits;
        let limit = limits.request_read_timeout;
        let request = self.stream.since().map(|since| since + limit);
        if request.is_some_and(|deadline| deadline <= now) {
            return Poll::Ready(Err(End::SlowRequest { limit }));
        }
        let next =
            [request, self.write_timeout().and_then(|limit| self.unsent.deadline(limit))].into_iter().flatten().min();
        if self.timer.poll(next, cx) {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

/// Records the outcome of the pending call. Returns true if the stream is ready for its next request.
fn note(stream: &mut Stream, answered: Answered) -> bool {
    match answered {
        Answered::Open => {
            stream.answered();
            true
        }
        Answered::Close | Answered::ReadOn => {
            stream.close();
            false
        }
        Answered::Later(number) => {
            stream.wait_for(number);
            false
        }
    }
}
