//! The server's state for one stream: its buffered input and its pending call.
use std::{future::Future, task::Context, time::Instant};

use bytes::Bytes;
use proconsul_budget::{
    BYTES_PER_UNIT, LARGE_REQUEST_BYTES,
    spare::{Loan, Recycled},
    spend,
};
use proconsul_compact::{SHARED_BYTES_MIN, declared_length, is_compact};
use proconsul_msgpack::GoStr;

use super::{
    RpcService,
    calls::Calls,
    describe::StreamDescription,
    memory::{MessageKind, Unfinished},
    processor::{After, AnswerSink, CallProcessor},
};
use crate::{
    Answer, BODY_BYTES_MAX, Fault, HEADER_BYTES_MAX, Intake,
    declared_buffer::{grow_declared, reserve_declared},
};

/// A net/rpc stream. An idle one holds no buffer.
#[derive(Debug, Default)]
pub(super) struct Stream {
    intake: Intake,
    /// Buffered input: the beginning of an incomplete request, or pipelined requests that wait behind the pending call.
    held: Vec<u8>,
    /// If the stream's input buffer came from the process-wide pool of large buffers, this guard counts it towards the pool's size limit
    /// until the request is complete.
    loan: Loan,
    /// The memory, in bytes, of the current request's parsed header fields, such as its token, which are stored until the body is complete.
    header_bytes: u32,
    /// Length of the incomplete body when it was last checked for errors.
    probed: u32,
    /// Number of calls so far, and of those answered with an error.
    calls: u32,
    errors: u32,
    /// The time from which the read timeout of the incomplete request runs.
    since: Option<Instant>,
    /// The ID of the call that is in flight on this stream, if there is one. It is the call's key in the connection's [`Calls`].
    pending: Option<u64>,
    /// True if buffered requests have been postponed, usually until the peer has read earlier responses.
    deferred: bool,
    /// The peer will send no more.
    ended: bool,
}

/// Capacity up to which the buffer of an incomplete request grows in steps.
///
/// Each step copies all earlier bytes, which would stall the thread if the buffer were larger. So beyond this size, the buffer grows to the
/// maximum request size in one step. Capacity that is never written uses no physical memory.
const STEPWISE_BYTES_MAX: usize = 1024 * 1024;

/// Extra buffer capacity for the fields that follow a large string in a request body.
const TAIL_BYTES: usize = 4096;

/// The number of buffered request bytes that cost one unit of the CPU budget that limits each poll of a connection.
///
/// These bytes are copied to new pages and scanned for the end of the message, which costs more than a plain copy.
const BUFFERED_BYTES_PER_UNIT: usize = 16;

/// Returns the capacity to which the buffer of a large request grows once `arrived` bytes have been received.
fn growth_step(arrived: usize) -> usize {
    match arrived {
        ..=STEPWISE_BYTES_MAX => (4 * arrived).min(STEPWISE_BYTES_MAX) + TAIL_BYTES,
        _ => (BODY_BYTES_MAX + STEPWISE_BYTES_MAX).max(arrived + arrived / 2),
    }
}

/// Deducts the cost of buffering one socket read from the CPU budget that limits each poll of a connection. The buffered bytes have grown
/// from `held_before` to `held`.
///
/// Call it only between reads. If the budget ran out while a read's bytes were being processed, the incomplete request would be postponed,
/// which would restart its read timeout.
///
/// A `proconsul-rpc` server (`has_own_services`) pays a lower rate, the cost of a plain copy. Its messages usually declare their length, so
/// they need not be parsed to find their end, and their buffers usually come from a pool.
pub(super) fn spend_on_buffering(held_before: usize, held: usize, has_own_services: bool) {
    let bytes_per_unit = if has_own_services { BYTES_PER_UNIT } else { BUFFERED_BYTES_PER_UNIT };
    spend(held.saturating_sub(held_before) / bytes_per_unit);
}

impl Stream {
    /// Returns the number of buffered input bytes, plus the memory of an incomplete request's parsed header.
    pub(super) fn held(&self) -> usize {
        self.held.len() + self.header_bytes as usize
    }

    /// Returns the minimum number of bytes that are still missing from the incomplete request, according to the lengths that its sender has
    /// declared.
    pub(super) fn missing(&self) -> usize {
        self.intake.announced_bytes(self.held.len())
    }

    /// Describes the stream's incomplete request, if there is one, for the server's memory account. `has_window` says whether the sender
    /// has flow-control credit left.
    pub(super) fn unfinished(&self, has_window: bool) -> Option<Unfinished> {
        let method = self.intake.method_in_body();
        // Until the method is known, claim that the sender has flow-control credit: a header always fits into the stream's window.
        // Otherwise the memory limiter would start to reserve memory for the request before its header has been parsed.
        let (kind, has_window) =
            (MessageKind::Request { method, missing: self.missing() }, has_window || method.is_none());
        self.since.map(|_| Unfinished { kind, arrived: self.held(), has_window })
    }

    /// Returns true if an incomplete request has a complete header, and the buffered part of its body still fits into the stream's initial
    /// flow-control window.
    pub(super) fn has_body_in_first_window(&self) -> bool {
        let is_in_body = self.since.is_some() && self.intake.method_in_body().is_some();
        is_in_body && self.held.len() <= proconsul_yamux::INITIAL_WINDOW_BYTES as usize
    }

    /// Restarts the read timeout of the incomplete request, if there is one.
    pub(super) fn restart_timeout(&mut self, now: Instant) {
        self.since = self.since.map(|_| now);
    }

    /// Returns the time from which the read timeout of the incomplete request runs, or `None` if there is no such request.
    pub(super) fn since(&self) -> Option<Instant> {
        self.since
    }

    /// Returns the number of the pending call.
    pub(super) fn pending(&self) -> Option<u64> {
        self.pending
    }

    /// Returns true if buffered requests have been postponed, usually until the peer has read earlier responses.
    pub(super) fn is_deferred(&self) -> bool {
        self.deferred
    }

    /// Returns true once nothing more is read or answered.
    pub(super) fn is_closed(&self) -> bool {
        self.intake.is_closed()
    }

    /// Closes the stream, so that it reads no more requests, and frees its buffered input.
    pub(super) fn close(&mut self) {
        self.intake.closed();
        *self.intake.additions() = None;
        (self.header_bytes, self.loan) = (0, Loan::default());
        (self.held, self.since, self.pending, self.deferred) = (Vec::new(), None, None, false);
    }

    /// Appends `chunk` to the stream's buffered input without parsing it.
    pub(super) fn hold(&mut self, chunk: &[u8]) {
        let arrived = self.held.len() + chunk.len();
        if arrived >= LARGE_REQUEST_BYTES && arrived > self.held.capacity() {
            let step = growth_step(arrived);
            match declared_length(if self.held.is_empty() { chunk } else { &self.held }) {
                // Try the shared pool of large buffers only the first time that this request needs a large buffer. If the pool has none,
                // keep growing the request's own buffer, which is added to the pool afterwards. Switching to a pooled buffer midway would
                // discard that buffer, so the pool would never grow to meet the demand.
                Some(declared) if arrived <= declared.min(BODY_BYTES_MAX) => {
                    if self.held.capacity() < growth_step(LARGE_REQUEST_BYTES) {
                        self.loan = reserve_declared(&mut self.held, declared, step);
                    } else {
                        grow_declared(&mut self.held, declared, step);
                    }
                }
                _ => self.held.reserve_exact(step - self.held.len()),
            }
        }
        self.held.extend_from_slice(chunk);
    }

    /// Takes the buffered input. This is used to hand the bytes that follow a streaming call's request to that call.
    pub(super) fn take_held(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.held)
    }

    /// Takes the buffer of a large request, so that the socket can read directly into it. Returns `None` unless the header has arrived and
    /// the buffer has room for `bytes` more.
    pub(super) fn take_buffer(&mut self, bytes: usize) -> Option<Vec<u8>> {
        let has_room = self.held.len() > HEADER_BYTES_MAX && bytes <= self.held.capacity() - self.held.len();
        has_room.then(|| self.take_held())
    }

    pub(super) fn return_buffer(&mut self, held: Vec<u8>) {
        self.held = held;
    }

    /// Starts the read timeout for a request whose first bytes were [buffered](Self::hold) without being parsed. Does nothing while the
    /// stream's previous call is still in flight.
    pub(super) fn begin(&mut self, now: Instant) {
        if !self.intake.is_busy() {
            self.since.get_or_insert(now);
        }
    }

    /// Notes that the peer will send no more; requests that it has sent are still answered.
    pub(super) fn end(&mut self) {
        self.ended = true;
    }

    /// Clears the pending call after its answer. Call [`serve`](Self::serve) next: more requests may wait behind it.
    pub(super) fn answered(&mut self) {
        self.pending = None;
        self.intake.answered();
    }

    /// Records that the stream's call is in flight under the ID `number`. The ID changes if a handler's future completes by leaving the
    /// response to another task.
    pub(super) fn wait_for(&mut self, number: u64) {
        self.pending = Some(number);
    }

    /// Adds `more` to the number of calls answered with an error.
    pub(super) fn count_errors(&mut self, more: u64) {
        self.errors = self.errors.saturating_add(more as u32);
    }

    /// Describes the stream at `now`; its connection began at `start`.
    pub(super) fn describe<K, F>(
        &self,
        id: Option<u32>,
        calls: &Calls<K, F>,
        start: Instant,
        now: Instant,
    ) -> StreamDescription {
        StreamDescription {
            id,
            calls: self.calls,
            errors: self.errors,
            current: self.pending.and_then(|number| calls.describe(number, start, now)),
            receiving: self.since.is_some(),
            put_off: self.deferred,
        }
    }

    /// Refuses an incomplete request and closes the stream.
    pub(super) fn give_up<S, F, L: AnswerSink>(
        &mut self,
        processor: &mut CallProcessor<S, F, L::Stream>,
        sink: &mut L,
        id: L::Stream,
        text: GoStr,
    ) where
        S: RpcService<F>,
        F: Future<Output = Result<Answer, Fault>> + Unpin,
    {
        processor.give_up(sink, id, &mut self.intake, text);
        self.close();
    }

    /// Serves the requests in the buffered input and in `chunk`, until one has to wait or is incomplete, and buffers the rest.
    ///
    /// If the result is `After::Close`, the caller must close the stream once its output is written.
    pub(super) fn serve<S, F, L: AnswerSink>(
        &mut self,
        processor: &mut CallProcessor<S, F, L::Stream>,
        sink: &mut L,
        id: L::Stream,
        chunk: &[u8],
        now: Instant,
        cx: &mut Context<'_>,
    ) -> After
    where
        S: RpcService<F>,
        F: Future<Output = Result<Answer, Fault>> + Unpin,
    {
        if self.intake.is_busy() {
            self.hold(chunk);
            return After::Wait;
        }
        if !self.held.is_empty() {
            self.hold(chunk);
        }
        let mut held = std::mem::take(&mut self.held);
        let large = (held.len() >= SHARED_BYTES_MIN).then(|| Recycled::new(std::mem::take(&mut held)));
        let data = large.as_ref().map_or(if held.is_empty() { chunk } else { &held }, Recycled::as_ref);
        let (mut at, calls, errors) = (0, processor.served, processor.errors);
        let received = self.since.unwrap_or(now);
        let buffer = large.clone().map(Bytes::from_owner);
        let mut after = processor.serve(sink, id, &mut self.intake, data, buffer.as_ref(), &mut at, received, cx);
        drop(buffer);
        let rest = &data[at.min(data.len())..];
        if processor.served != calls {
            (self.since, self.probed, self.loan) = (None, 0, Loan::default());
        }
        // Trial-decode an incomplete body only each time its length has doubled, so that the total cost stays linear.
        if after == After::Wait && !rest.is_empty() && rest.len() >= 2 * self.probed as usize {
            self.probed = u32::try_from(rest.len()).unwrap_or(u32::MAX);
            after = processor.probe(sink, id, &mut self.intake, rest);
        }
        if after == After::Wait && self.ended {
            after = processor.end_of_input(sink, id, &mut self.intake, rest);
        }
        self.calls = self.calls.saturating_add((processor.served - calls) as u32);
        self.count_errors(processor.errors - errors);
        match after {
            After::Close => self.close(),
            After::Pending(number) => self.pending = Some(number),
            After::Wait | After::BlockedOnPeer | After::LargePending => {}
        }
        if after == After::Wait && at > 0 && rest.len() >= LARGE_REQUEST_BYTES && is_compact(rest) {
            // The header has been consumed, so `rest` starts with the body's declared length. `hold` copies it into a buffer that is sized
            // by that length.
            self.hold(rest);
        } else if after != After::Close {
            if let Some(large) = large {
                // Reuse the allocation, unless a call still references it. In that case, only the bytes after that call's request are
                // copied.
                self.held = large.into_rest(at);
            } else if held.is_empty() {
                self.hold(rest);
            } else if at > 0 {
                held.drain(..at.min(held.len()));
                if !held.is_empty() {
                    self.held = held;
                }
            } else {
                self.held = held;
            }
        }
        self.header_bytes = self.intake.additions().as_ref().map_or(0, |additions| additions.memory_bytes() as u32);
        self.deferred = matches!(after, After::BlockedOnPeer | After::LargePending);
        // The read timeout does not run for a request that the server itself has postponed.
        let timed = self.intake.is_partial(self.held.len()) && !self.deferred;
        self.since = if timed { self.since.or(Some(now)) } else { None };
        after
    }
}

#[cfg(test)]
mod tests {
    use proconsul_yamux::INITIAL_WINDOW_BYTES;

    use super::*;

    fn compact_text(length: usize) -> Vec<u8> {
        let mut message = Vec::new();
        proconsul_compact::encode_into(&mut message, &"x".repeat(length)).unwrap();
        message
    }

    /// Returns the capacity of a stream that has received the first bytes of a compact message.
    fn capacity_after(arrived: usize, declared: usize) -> usize {
        let (message, mut stream) = (compact_text(declared), Stream::default());
        message[..arrived].chunks(16 * 1024).for_each(|chunk| stream.hold(chunk));
        assert_eq!(stream.held, message[..arrived]);
        stream.held.capacity()
    }

    #[test]
    fn a_declared_length_allocates_no_more_than_the_bytes_that_have_arrived_would() {
        assert!(capacity_after(64 * 1024, 15 << 20) <= INITIAL_WINDOW_BYTES as usize);
        assert!(capacity_after(STEPWISE_BYTES_MAX, 15 << 20) <= STEPWISE_BYTES_MAX + TAIL_BYTES);
        assert!((3 << 20..4 << 20).contains(&capacity_after(2 << 20, 3 << 20)));
    }

    #[test]
    fn a_request_that_found_no_spare_buffer_takes_none_later() {
        let (message, mut stream) = (compact_text(5 << 20), Stream::default());
        stream.hold(&message[..LARGE_REQUEST_BYTES]);
        drop(Recycled::new(Vec::with_capacity(proconsul_budget::spare::size_class(message.len()))));
        stream.hold(&message[LARGE_REQUEST_BYTES..STEPWISE_BYTES_MAX]);
        assert_eq!(stream.held.capacity(), STEPWISE_BYTES_MAX + TAIL_BYTES);
    }
}
