//! Serves many net/rpc streams on one yamux session (type byte 4).
//!
//! One task serves the whole connection. In each poll, called a turn, it writes the responses that have become ready,
//! reads and serves new requests, serves the queued streams, and arms one timer for the earliest deadline. The module
//! `pressure` explains when a stream is queued, rejected or reset.
pub(crate) mod abort; // aborts a session, and notifies the peer
mod closing; // the end of a drain, and the close that follows
mod deferred; // interleaves the frames of large responses and of streaming calls
mod describe; // description of a session
mod duplex; // moves the bytes of streaming calls
mod gather; // one write for the replies of several tasks
mod input; // reads from the socket, and buffers incomplete frames
mod input_bytes; // counts the input that streams keep in memory
mod memory; // the session's part in the server's bound on memory
mod pressure; // back pressure: queues, rejects and resets streams
mod sink; // writes responses into frames
mod window; // extra window for large requests

use std::{
    collections::VecDeque,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use proconsul_budget::connection_turn_is_over;
use proconsul_yamux::{
    Event, Session, Side, StreamKey, StreamState,
    internal::{AdditionsExt as _, BatchingExt as _, WritesExt as _},
};
use tokio::io::{AsyncRead, AsyncWrite};

use self::{
    input::Read,
    input_bytes::{Charge, Input, InputBytes},
};
use super::{
    Connection, End, RpcService, Server, Stop,
    buffers::Buffers,
    calls::Calls,
    go_away::GoAway,
    lingering_close::LingeringClose,
    memory::BacklogCheck,
    output::{OUTPUT_BYTES_STOP_READING, OUTPUT_BYTES_STOP_SERVING, Unsent},
    processor::{After, Answered, CallProcessor},
    reset::ResetCause,
    stream::{Stream, spend_on_buffering},
    timer::Timer,
};
use crate::{Answer, Fault, HEADER_BYTES_MAX};

/// Limit on the request bytes that a session buffers, for requests that are incomplete or queued behind a pending call.
///
/// Above it, the requests that have stalled for the longest time are rejected. It leaves room for the full windows of a thousand streams. A
/// `proconsul-rpc` server uses its `request_memory_max` instead.
pub const HELD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Limit on the response bytes that wait for their streams' windows. At this limit, calls with large responses wait,
/// and streams that the client has abandoned are reset. All other calls continue.
pub const BACKLOG_BYTES_STOP_SERVING: usize = 64 * 1024 * 1024;

/// A session's queues of waiting streams are purged of closed streams only once they have at least this many entries.
const FORGET_FROM: usize = 64;

/// Number of socket reads in one poll, after which the task yields to other connections.
const READS_PER_TURN: usize = 16;

/// The first byte that marks a yamux stream as carrying gossip instead of net/rpc. Consul's community edition rejects such a stream.
const GOSSIP: u8 = 6;

/// A connection that carries many net/rpc streams. The future completes when the connection closes.
pub struct SessionServer<IO, S, F> {
    io: IO,
    processor: CallProcessor<S, F, StreamKey>,
    session: Session<StreamEntry>,
    unsent: Unsent,
    timer: Timer,
    input_bytes: InputBytes,
    /// The server's memory account currently has a non-zero charge for this session's enlarged receive windows.
    has_growth: bool,
    backlog_check: BacklogCheck,
    /// A FIFO queue of streams whose buffered requests cannot start yet.
    ///
    /// They wait for the peer to read earlier output, for the task's next poll, or until the socket has been drained, in case it contains
    /// their cancellation.
    blocked_on_peer: VecDeque<StreamKey>,
    /// True while costly read-only calls are paused, because the peer has left too many responses unread.
    holds_reads: bool,
    /// Streams whose next call may have a large response, in order of arrival. They wait until fewer response bytes are buffered, or for
    /// the task's next poll. The queue is served alternately from both ends.
    large_pending: VecDeque<StreamKey>,
    /// Streams that wait to start a call with a large response are taken alternately from the two ends of their queue. True if the last one
    /// came from the newest end.
    served_newest: bool,
    /// Calls that may have a large response do not leave their queue before this time. The pause lets small calls through while many
    /// response bytes are unsent.
    large_paused_until: Instant,
    /// The earliest time at which any stream's buffered response can have gone unread for `write_timeout`. Searching for stalled streams
    /// before then is pointless.
    next_stall: Instant,
    /// True if there may be a stream that the peer has half-closed and that still has unsent response bytes.
    has_ended_backlog: bool,
    /// Streams with an incomplete request, ordered by the time when it began. At most one entry a stream.
    slow: VecDeque<(Instant, StreamKey)>,
    /// The session closes once its output is written.
    closing: bool,
    go_away: GoAway,
    gather: gather::Gather,
    lingering_close: LingeringClose,
}

/// State that a session keeps for each stream, in addition to yamux's state.
#[derive(Debug, Default)]
struct StreamEntry {
    stream: Stream,
    /// Received bytes that are still buffered, and so have not been credited to the peer's window.
    uncredited: u32,
    charge: Charge,
    /// True once the stream's first byte has arrived. That byte shows whether the stream carries net/rpc or gossip.
    begun: bool,
    /// The peer will send no more.
    ended: bool,
    /// True if the stream is in [`SessionServer::slow`], the queue of incomplete requests whose read timeout is running.
    in_slow: bool,
    /// True if the stream is in [`SessionServer::blocked_on_peer`], the queue of streams whose buffered requests cannot start yet.
    blocked_on_peer: bool,
    /// The stream belongs to a streaming call whose output waits in the [round-robin queue](deferred) for the socket.
    awaits_turn: bool,
    /// True if the stream is in [`SessionServer::large_pending`], the queue of streams whose next call may have a large response.
    large_pending: bool,
    /// The server has postponed the stream's buffered request. The sender gets no flow-control credit meanwhile, so the request must not
    /// count as stalled.
    is_put_off: bool,
    /// The last time that bytes arrived and had to be buffered, in milliseconds since the connection began.
    last_data_ms: u32,
}

impl StreamEntry {
    /// Updates the session's total of buffered request bytes with the amount that this stream buffers now.
    #[inline]
    fn charge_held(&mut self, totals: &InputBytes) {
        self.charge.set(totals, Input::Held, self.stream.held());
    }
}

impl<S> Server<S> {
    /// Serves a yamux session of net/rpc streams on `io`. The caller must already have consumed the connection's first byte, which selects
    /// this protocol.
    pub fn session<IO, F>(&self, io: IO, connection: Arc<Connection>) -> SessionServer<IO, S, F>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
        S: RpcService<F>,
        F: Future<Output = Result<Answer, Fault>> + Unpin,
    {
        let processor = CallProcessor::new(self.clone(), connection);
        let mut session = Session::new(Side::Server, Arc::clone(&self.limits.yamux), super::now());
        session.defer_large_writes();
        if processor.has_own_services() {
            session.support_extension(proconsul_compact::Version::LATEST.number());
        }
        SessionServer {
            io,
            processor,
            session,
            unsent: Unsent::default(),
            timer: Timer::default(),
            input_bytes: InputBytes::default(),
            has_growth: false,
            backlog_check: BacklogCheck::default(),
            blocked_on_peer: VecDeque::new(),
            holds_reads: false,
            large_pending: VecDeque::new(),
            served_newest: false,
            large_paused_until: super::now(),
            next_stall: super::now(),
            has_ended_backlog: false,
            slow: VecDeque::new(),
            closing: false,
            go_away: GoAway::default(),
            gather: gather::Gather::default(),
            lingering_close: LingeringClose::default(),
        }
    }
}

impl<IO, S, F> Future for SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F> + Unpin,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    type Output = Result<(), End>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        if this.gather.yields() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        this.processor.connection.listen(cx);
        let mut buffers = Buffers::borrow();
        this.session.swap_output(&mut buffers.output);
        let serving = this.processor.account.begin_turn();
        let polled = this.take_turn(&mut buffers.input, cx);
        this.processor.account = serving.end();
        this.session.swap_output(&mut buffers.output);
        buffers.give_back();
        this.gather.offer_turn();
        polled.map(|result| result.or_else(|end| this.accept_early_close(end)))
    }
}

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    fn take_turn(&mut self, input: &mut [u8], cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        let now = super::now();
        let asked = self.processor.connection.asked();
        if asked.describe {
            self.processor.connection.tell(self.describe(now));
        }
        match asked.stop {
            Stop::Now => return Poll::Ready(Err(End::Stopped)),
            Stop::No if asked.gives_way => {
                self.go_away.finish(&mut self.session);
                return Poll::Ready(self.flush(now, cx).and(Err(End::Stopped)));
            }
            Stop::Drain => self.go_away.advance(&mut self.session, now),
            Stop::No => {}
        }
        if self.lingering_close.has_begun() {
            return self.close_lingering(input, now, cx);
        }
        self.session.advance(now);
        self.processor.large_answers.begin_turn();
        let pending = self.processor.calls.len();
        self.take_answers(now, cx);
        // If responses were just produced, add deferred frames to the first write, so that the header of a large response is sent together
        // with the first frame of its body.
        self.send_deferred(usize::from(self.session.output_len() > 0), now, cx)?;
        let left = self.processor.calls.len();
        for read in 0.. {
            self.flush(now, cx)?;
            self.serve_blocked(now, cx);
            if self.unsent.len() >= OUTPUT_BYTES_STOP_READING {
                break;
            }
            if self.is_closing() {
                self.processor.lookahead.end();
                break;
            }
            // Read from the socket at least once in every poll, even if the connection has used up its share of CPU time for this poll, so
            // that pings and window updates are processed while many calls wait.
            if read == READS_PER_TURN || (read > 0 && connection_turn_is_over()) {
                cx.waker().wake_by_ref();
                break;
            }
            let held = self.input_bytes.get(Input::Held);
            let silence = now.saturating_duration_since(self.session.last_input());
            let Read { bytes, wanted, in_input } = match self.poll_read(input, now, cx) {
                // Some requests were delayed in case their cancellation was still in the socket. The socket is now empty, so loop again to
                // start them.
                Poll::Pending if self.processor.lookahead.end() && !self.blocked_on_peer.is_empty() => continue,
                Poll::Pending => break,
                Poll::Ready(result) => result?,
            };
            if bytes == 0 {
                return Poll::Ready(Ok(()));
            }
            let mut chunk = &input[..in_input];
            let may_cancel = bytes == wanted || self.session.has_reset(chunk);
            self.processor.lookahead.on_read(wanted, may_cancel, silence);
            if let Err(error) = self.receive(&mut chunk, now, cx) {
                // The session has failed. Before closing, try to send the responses to the requests that came before the error.
                self.flush(now, cx)?;
                return Poll::Ready(Err(error));
            }
            self.processor.lookahead.end_if_spent();
            spend_on_buffering(held, self.input_bytes.get(Input::Held), self.processor.has_own_services());
        }
        if self.processor.has_own_services() {
            self.gather.count(pending.saturating_sub(left), self.processor.calls.len().saturating_sub(left));
        }
        self.send_deferred(deferred::WRITES_PER_TURN, now, cx)?;
        self.serve_large_pending(now, cx);
        self.make_room_for_held_reads(now);
        self.settle_memory(now, cx);
        self.flush(now, cx)?;
        if self.go_away == GoAway::Acknowledged && !self.closing && self.unsent.len() == 0 && self.is_drained() {
            self.go_away.finish(&mut self.session);
            self.flush(now, cx)?;
        }
        if self.is_closing() && self.unsent.len() == 0 && !self.session.has_deferred() {
            // Pending calls are dropped: their responses could not be sent any more.
            self.processor.calls = Calls::default();
            return self.close_lingering(input, now, cx);
        }
        self.unsent.check(self.stall_limit(), now)?;
        self.wait(now, cx)
    }

    #[inline]
    fn flush(&mut self, now: Instant, cx: &mut Context<'_>) -> Result<(), End> {
        let before = self.unsent.len() + self.session.output_len();
        if before > 0 || self.unsent.needs_flush() {
            self.unsent.write(&mut self.io, self.session.output_mut(), now, cx)?;
            self.session.after_write(before - self.unsent.len(), self.unsent.len(), || now);
        }
        Ok(())
    }

    /// Returns how long the socket may accept no output before the connection is closed.
    #[inline]
    fn stall_limit(&self) -> Duration {
        let limit = self.processor.server.limits.write_timeout;
        if self.unsent.len() == 0 { limit } else { self.session.stall_limit(limit).unwrap_or(limit) }
    }

    /// Writes the responses that have become ready since the task's last poll.
    fn take_answers(&mut self, now: Instant, cx: &mut Context<'_>) {
        for (number, delivery) in self.processor.connection.take_answers() {
            let errors = self.processor.errors;
            if let Some((key, answered)) = self.processor.deliver(&mut self.session, number, delivery)
                && !self.pump(key, &[])
            {
                self.note(key, answered, self.processor.errors - errors, now, cx);
            }
        }
        while let Poll::Ready((to, received_ms, result)) = self.processor.calls.poll_ready(cx) {
            let errors = self.processor.errors;
            let answered = self.processor.settle(&mut self.session, to, received_ms, result);
            self.note(to.stream, answered, self.processor.errors - errors, now, cx);
        }
    }

    /// Records the outcome of a stream's pending call, and serves the requests behind it.
    fn note(&mut self, key: StreamKey, answered: Answered, errors: u64, now: Instant, cx: &mut Context<'_>) {
        let Some(entry) = self.session.get_mut(key) else { return };
        entry.stream.count_errors(errors);
        match answered {
            Answered::Later(number) => entry.stream.wait_for(number),
            Answered::Close | Answered::ReadOn => self.close(key),
            Answered::Open => {
                entry.stream.answered();
                if entry.stream.held() > 0 || entry.ended {
                    self.serve(key, &[], now, cx);
                }
            }
        }
        self.after_answer(key, now);
    }

    fn receive(&mut self, chunk: &mut &[u8], now: Instant, cx: &mut Context<'_>) -> Result<(), End> {
        while let Some(event) = self.session.receive(chunk, now)? {
            match event {
                Event::Data { stream, bytes, more } => self.data(stream, bytes, more, now, cx),
                Event::Finished(stream) => self.finished(stream, now, cx),
                Event::Reset(stream) => self.reset(stream),
                Event::Writable(stream) => self.writable(stream, now, cx),
                Event::Pong { id, .. } => self.go_away.on_pong(&mut self.session, id),
                Event::Opened(_) => self.processor.connection.mark_used(),
                Event::Acked(_) | Event::GoAway(_) => {}
            }
        }
        Ok(())
    }

    fn data(&mut self, key: StreamKey, bytes: &[u8], more: bool, now: Instant, cx: &mut Context<'_>) {
        let Some(entry) = self.session.get_mut(key) else { return };
        if !entry.begun {
            entry.begun = true;
            if bytes.first() == Some(&GOSSIP) {
                self.close(key);
                return;
            }
        }
        // A frame is normally parsed only when it is complete, as in Go. A `proconsul-rpc` server need not imitate that. It parses a large
        // request once `HEADER_BYTES_MAX` bytes, and so the whole header, have arrived, to learn the body's size and allocate its buffer
        // only once.
        let held = entry.stream.held();
        let is_parsed_early =
            (held..held + bytes.len()).contains(&HEADER_BYTES_MAX) && self.processor.has_own_services();
        if self.pump(key, bytes) {
            return;
        }
        if more && !is_parsed_early {
            self.keep(key, bytes, now);
        } else {
            self.serve(key, bytes, now, cx);
        }
    }

    fn finished(&mut self, key: StreamKey, now: Instant, cx: &mut Context<'_>) {
        let Some(entry) = self.session.get_mut(key) else { return };
        entry.ended = true;
        entry.stream.end();
        let (is_begun, is_idle) = (entry.begun, entry.stream.pending().is_none());
        self.note_ended_backlog(key);
        if !is_begun {
            // Consul closes the whole session if a stream ends before its first byte, because it cannot determine the stream's protocol.
            // Only a server that imitates Consul does the same.
            self.close(key);
            self.closing |= !self.processor.has_own_services();
        } else if is_idle {
            self.serve(key, &[], now, cx);
        } else {
            self.pump(key, &[]);
        }
    }

    /// Resumes a stream that can send again: serves its buffered requests, or sends more output of its streaming call.
    fn writable(&mut self, key: StreamKey, now: Instant, cx: &mut Context<'_>) {
        let Some(entry) = self.session.get_mut(key) else { return };
        if entry.stream.pending().is_none() && (entry.stream.held() > 0 || entry.ended) {
            self.serve(key, &[], now, cx);
        } else {
            self.pump(key, &[]);
        }
    }

    fn reset(&mut self, key: StreamKey) {
        self.unsent.copy_shared(key);
        let Some(entry) = self.session.release(key) else { return };
        self.end_reservation(key);
        if let Some(number) = entry.stream.pending() {
            self.processor.calls.cancel(number);
        }
    }

    /// Serves the requests that a stream has buffered, then those in `bytes`. While the peer does not read earlier
    /// responses, it only buffers `bytes`.
    fn serve(&mut self, key: StreamKey, bytes: &[u8], now: Instant, cx: &mut Context<'_>) {
        let Some(slot) = self.session.get_mut(key) else { return };
        if slot.stream.is_closed() {
            // Discard the bytes, but grant flow-control credit for them. A peer that is blocked on writing would otherwise never read the
            // error that closed the stream.
            self.session.consumed(key, bytes.len());
            return;
        }
        // The entry is moved out while it is served, because serving borrows the whole session to write the response.
        let mut entry = std::mem::take(slot);
        // Report the connection's memory use to the server's limiter now, so that memory freed by earlier cancellations is available to a
        // new call. Leave out this stream's buffered bytes and the flow-control credit granted to it in advance, or a large request would
        // be rejected on an otherwise idle connection.
        self.charge_memory_except(entry.charge.get(Input::Held) + entry.charge.get(Input::Promised));
        entry.uncredited = entry.uncredited.saturating_add(bytes.len() as u32);
        let unread = self.is_behind() || self.session.backlog_bytes(key) > 0;
        let after = if unread && entry.stream.held() + bytes.len() > 0 {
            entry.stream.hold(bytes);
            After::BlockedOnPeer
        } else {
            let waits = entry.stream.pending().is_some();
            let after = entry.stream.serve(&mut self.processor, &mut self.session, key, bytes, now, cx);
            // Buffered bytes are not credited to the window, so the window limits the memory that a stream can occupy.
            if !waits && !matches!(after, After::BlockedOnPeer | After::LargePending) {
                self.credit(key, &mut entry);
            }
            after
        };
        entry.charge_held(&self.input_bytes);
        entry.is_put_off = matches!(after, After::BlockedOnPeer | After::LargePending);
        if !bytes.is_empty() && entry.stream.held() > 0 {
            entry.last_data_ms = self.millis(now);
        }
        // Queue the stream for a retry only if the whole connection is delaying requests. A stream that merely lacks flow-control credit is
        // resumed by `Event::Writable`.
        if after == After::BlockedOnPeer && self.holds_requests() && !entry.blocked_on_peer {
            entry.blocked_on_peer = true;
            self.forget_closed_streams();
            self.blocked_on_peer.push_back(key);
        }
        if let Some(since) = entry.stream.since()
            && !entry.in_slow
        {
            entry.in_slow = true;
            self.forget_closed_streams();
            self.slow.push_back((since, key));
        }
        // An error response has to repeat the request's sequence number, so a request can be rejected only once its header is complete.
        let can_refuse = entry.stream.has_body_in_first_window();
        if let Some(slot) = self.session.get_mut(key) {
            *slot = entry;
        }
        match after {
            After::Wait if can_refuse => self.refuse_if_full(key),
            After::Close => self.close(key),
            After::LargePending => self.queue_large(key),
            After::Wait | After::BlockedOnPeer | After::Pending(_) => {}
        }
        self.pace_request(key, now);
        self.after_answer(key, now);
        self.refuse_unfinished(now);
    }

    /// Runs after a response was written. Cleans up the stream if yamux reset it because its send buffers were full, and applies the limits
    /// on response bytes that the client has not read.
    #[inline]
    fn after_answer(&mut self, key: StreamKey, now: Instant) {
        if self.session.state(key) == Some(StreamState::Reset) {
            // yamux has reset the stream, because the response would have exceeded the session's limit on buffered output.
            self.report_reset(key, ResetCause::Unread, 0, Duration::ZERO);
            self.reset(key);
        }
        self.note_ended_backlog(key);
        self.reset_unread(now);
        self.hold_reads_while_full();
    }

    /// Removes closed streams from the session's three queues of waiting streams, once a queue has over twice as many entries as there are
    /// streams.
    ///
    /// So the queues stay bounded when a peer keeps opening and resetting streams.
    fn forget_closed_streams(&mut self) {
        let most = 2 * self.session.streams() + FORGET_FROM;
        let session = &self.session;
        if self.slow.len() > most {
            self.slow.retain(|(_, key)| session.get(*key).is_some_and(|entry| entry.in_slow));
        }
        if self.blocked_on_peer.len() > most {
            self.blocked_on_peer.retain(|key| session.get(*key).is_some_and(|entry| entry.blocked_on_peer));
        }
        if self.large_pending.len() > most {
            self.large_pending.retain(|key| session.get(*key).is_some_and(|entry| entry.large_pending));
        }
    }

    /// Returns true while so much output is waiting for the peer to read it that no further call may start.
    fn is_behind(&self) -> bool {
        self.unsent.len() + self.session.output_len() >= OUTPUT_BYTES_STOP_SERVING || self.has_excess_backlog()
    }

    /// Returns true while no queued request may start: too much output is unsent, this poll has used its share of CPU time, or the socket
    /// is still being read for cancellations.
    fn holds_requests(&self) -> bool {
        self.is_behind() || connection_turn_is_over() || self.processor.lookahead.is_on()
    }

    /// Resumes the streams whose requests were postponed, oldest first, until the socket is full again or this poll has used its share of
    /// CPU time.
    fn serve_blocked(&mut self, now: Instant, cx: &mut Context<'_>) {
        while !self.holds_requests()
            && let Some(key) = self.blocked_on_peer.pop_front()
        {
            if let Some(entry) = self.session.get_mut(key) {
                entry.blocked_on_peer = false;
                if !self.pump(key, &[]) {
                    self.serve(key, &[], now, cx);
                }
            }
        }
    }

    /// Half-closes a stream after its last response, cancels its pending call and frees its buffer.
    fn close(&mut self, key: StreamKey) {
        if let Some(entry) = self.session.get_mut(key) {
            if let Some(number) = entry.stream.pending() {
                self.processor.calls.cancel(number);
            }
            entry.stream.close();
            let dropped = std::mem::take(&mut entry.uncredited);
            entry.charge = Charge::default();
            self.session.consumed(key, dropped as usize);
            self.end_reservation(key);
        }
        self.session.finish(key);
    }

    /// Handles due deadlines, and arms the timer for the next one.
    fn wait(&mut self, now: Instant, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        let slow = self.refuse_slow(self.processor.server.limits.request_read_timeout, now);
        if self.session.poll_timeout().is_some_and(|due| due <= now) {
            self.session.handle_timeout(now)?;
        }
        if self.session.output_len() > 0 {
            self.flush(now, cx)?;
        }
        let unsent = self.unsent.deadline(self.stall_limit());
        let memory = self.backlog_check.0;
        let next =
            [slow, unsent, memory, self.session.poll_timeout(), self.waiting_until(now), self.go_away.deadline()];
        if self.timer.poll(next.into_iter().flatten().min(), cx) || self.can_send_deferred() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}
