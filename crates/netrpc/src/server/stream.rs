//! State of one stream: unused bytes and the pending call.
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
    /// Bytes that have arrived and are not used yet: the beginning of a request, or requests behind the pending one.
    held: Vec<u8>,
    /// Counts `held` while it is a spare buffer that the request has not filled.
    loan: Loan,
    /// Memory of the header that `intake` keeps until its body is complete.
    header_bytes: u32,
    /// Length of the incomplete body when it was last checked for errors.
    probed: u32,
    /// Number of calls so far, and of those answered with an error.
    calls: u32,
    errors: u32,
    /// Start of the incomplete request.
    since: Option<Instant>,
    /// Number of the pending call.
    pending: Option<u64>,
    /// Complete requests are held, and wait until the peer reads what was written to it.
    deferred: bool,
    /// The peer will send no more.
    ended: bool,
}

/// Capacity up to which the buffer of an incomplete request grows in steps. Each step copies all earlier bytes, which would stall the
/// thread for a larger buffer. So that one gets room for the largest request at once: unused capacity costs no memory.
const STEPWISE_BYTES_MAX: usize = 1024 * 1024;

/// Room for the fields that follow a large string in a body.
const TAIL_BYTES: usize = 4096;

/// Buffered bytes that count as one unit of work. They are copied to new pages and scanned, which costs more than a plain copy.
const BUFFERED_BYTES_PER_UNIT: usize = 16;

/// Returns the capacity to which the buffer of a large request grows when so many bytes have arrived.
fn growth_step(arrived: usize) -> usize {
    match arrived {
        ..=STEPWISE_BYTES_MAX => (4 * arrived).min(STEPWISE_BYTES_MAX) + TAIL_BYTES,
        _ => (BODY_BYTES_MAX + STEPWISE_BYTES_MAX).max(arrived + arrived / 2),
    }
}

/// Charges the connection's turn for the bytes that one read has added to its buffers.
///
/// This is done between reads. If the turn ended within a read, the incomplete request would be put off, and its timeout would restart.
///
/// A user's services pay only for a copy, because a compact message is not scanned, and its buffer is usually a spare one.
pub(super) fn spend_on_buffering(held_before: usize, held: usize, has_own_services: bool) {
    let bytes_per_unit = if has_own_services { BYTES_PER_UNIT } else { BUFFERED_BYTES_PER_UNIT };
    spend(held.saturating_sub(held_before) / bytes_per_unit);
}

impl Stream {
    /// Returns the number of held bytes, with what the header of an incomplete request takes in memory.
    pub(super) fn held(&self) -> usize {
        self.held.len() + self.header_bytes as usize
    }

    /// Returns the bytes that the incomplete request lacks at least, by its own account.
    pub(super) fn missing(&self) -> usize {
        self.intake.announced_bytes(self.held.len())
    }

    /// Returns the incomplete request.
    pub(super) fn unfinished(&self, has_window: bool) -> Option<Unfinished> {
        let method = self.intake.method_in_body();
        // A header needs no window update. So a request asks for memory only when its method is known, which is after its first frame.
        let (kind, has_window) =
            (MessageKind::Request { method, missing: self.missing() }, has_window || method.is_none());
        self.since.map(|_| Unfinished { kind, arrived: self.held(), has_window })
    }

    /// Returns true if a request's header is whole, and so little of its body has arrived that it may not have needed a window update yet.
    pub(super) fn has_body_in_first_window(&self) -> bool {
        let is_in_body = self.since.is_some() && self.intake.method_in_body().is_some();
        is_in_body && self.held.len() <= proconsul_yamux::INITIAL_WINDOW_BYTES as usize
    }

    /// Lets the read timeout of the incomplete request begin again.
    pub(super) fn restart_timeout(&mut self, now: Instant) {
        self.since = self.since.map(|_| now);
    }

    /// Returns the start of the incomplete request.
    pub(super) fn since(&self) -> Option<Instant> {
        self.since
    }

    /// Returns the number of the pending call.
    pub(super) fn pending(&self) -> Option<u64> {
        self.pending
    }

    /// Returns true if held requests wait until the peer reads what was written to it.
    pub(super) fn is_deferred(&self) -> bool {
        self.deferred
    }

    /// Returns true once nothing more is read or answered.
    pub(super) fn is_closed(&self) -> bool {
        self.intake.is_closed()
    }

    /// Ends reading and answering, and frees the held bytes.
    pub(super) fn close(&mut self) {
        self.intake.closed();
        *self.intake.additions() = None;
        (self.header_bytes, self.loan) = (0, Loan::default());
        (self.held, self.since, self.pending, self.deferred) = (Vec::new(), None, None, false);
    }

    /// Keeps bytes without parsing them.
    pub(super) fn hold(&mut self, chunk: &[u8]) {
        let arrived = self.held.len() + chunk.len();
        if arrived >= LARGE_REQUEST_BYTES && arrived > self.held.capacity() {
            let step = growth_step(arrived);
            match declared_length(if self.held.is_empty() { chunk } else { &self.held }) {
                // A request that found no spare buffer finishes its own, which then joins the pool. If it took one later, the pool would
                // stay one short, and every such request would first fill a buffer that it discards.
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

    /// Takes the bytes behind the pending call, which has taken over the stream.
    pub(super) fn take_held(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.held)
    }

    /// Takes the buffer of a large request for one read, if its header has arrived and the buffer has room for so many more bytes.
    pub(super) fn take_buffer(&mut self, bytes: usize) -> Option<Vec<u8>> {
        let has_room = self.held.len() > HEADER_BYTES_MAX && bytes <= self.held.capacity() - self.held.len();
        has_room.then(|| self.take_held())
    }

    pub(super) fn return_buffer(&mut self, held: Vec<u8>) {
        self.held = held;
    }

    /// Starts the read timeout of a request whose beginning is [held](Self::hold).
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

    /// Replaces the number of the pending call.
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

    /// Serves the held bytes and `chunk` as far as possible. `After::Close`: close the stream once its output is written.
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
            // The header is read, so the body moves to a buffer for its declared length.
            self.hold(rest);
        } else if after != After::Close {
            if let Some(large) = large {
                // The allocation is reused, unless a call has kept it. Then only the requests behind that call are copied.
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
        // The read timeout does not run for a request that the server put off.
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
        proconsul_compact::encode_into(&mut message, proconsul_compact::Version::LATEST, &"x".repeat(length)).unwrap();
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
