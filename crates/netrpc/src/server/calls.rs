//! Tracks the calls of one connection that have started and have no response yet, so that each can be completed or cancelled.
use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures_util::{
    future::{AbortHandle, Abortable},
    stream::{FuturesUnordered, Stream},
};
use parking_lot::Mutex;
use proconsul_types::{MethodRow, RequestSeq};
use slab::Slab;

use super::{
    Connection,
    describe::{CallDescription, CallState},
    duplex::{Pipe, Pipes},
};
use crate::{Answer, Fault, Park, Parked, answer::reply_to};

/// The destination of a response: a stream of the connection, and the sequence number and method that the response header has to repeat.
#[derive(Clone, Copy, Debug)]
pub(super) struct To<K> {
    pub(super) stream: K,
    pub(super) seq: RequestSeq,
    pub(super) method: &'static MethodRow,
    /// True if the response has to confirm, with `TokenKept`, that the server has cached the request's token for this stream.
    pub(super) is_token_kept: bool,
}

/// The pending calls of one connection. Each is either a future that the connection polls, or a *parked* call, whose response is delivered
/// from elsewhere.
pub(super) struct Calls<K, F> {
    slots: Slab<Slot<K>>,
    futures: FuturesUnordered<Abortable<Numbered<F>>>,
    /// The buffers of the streaming calls. The map is allocated only while there is such a call.
    pipes: Option<Box<Pipes>>,
    /// A counter that forms the upper 32 bits of each call's number. It distinguishes a call from earlier calls that used the same slot.
    generation: u32,
}

struct Slot<K> {
    generation: u32,
    /// Arrival of the call's first byte, in milliseconds since the connection began; wraps after 49 days.
    received_ms: u32,
    stream: K,
    seq: RequestSeq,
    method: &'static MethodRow,
    held: CancelHandle,
}

impl<K: Copy> Slot<K> {
    /// Returns the stream, sequence number and method with which this pending call's response has to be sent.
    ///
    /// To save memory, this record does not store whether the response must confirm that the request's token was cached, so
    /// [`To::is_token_kept`] is false here. A call that the connection polls as a future carries that flag with the future. If another task
    /// delivers the response, the flag is lost, which only makes the client send its token again.
    fn to(&self) -> To<K> {
        To { stream: self.stream, seq: self.seq, method: self.method, is_token_kept: false }
    }
}

enum CancelHandle {
    /// The call is a handler's future in [`Calls::futures`], which this handle aborts.
    Future(AbortHandle),
    /// The call is parked, which means that another task will deliver its response. Dropping this value cancels the call.
    Parked(Box<dyn Parked>),
}

/// A no-op cancellation handle. A pending call's record holds it briefly, because [`Park::park`] needs the record's number before it can
/// return the real handle.
struct Placeholder;

impl Parked for Placeholder {
    fn done(self: Box<Self>, _ok: bool) {}
}

impl<K, F> Default for Calls<K, F> {
    fn default() -> Self {
        Self { slots: Slab::new(), futures: FuturesUnordered::new(), pipes: None, generation: 0 }
    }
}

impl<K, F> Calls<K, F> {
    /// Describes the pending call with this number at `now`, on a connection that began at `start`.
    pub(super) fn describe(&self, number: u64, start: Instant, now: Instant) -> Option<CallDescription> {
        let slot = self.slots.get(index(number)).filter(|slot| u64::from(slot.generation) == number >> 32)?;
        let age_ms = millis_since(start, now).wrapping_sub(slot.received_ms);
        let state = match slot.held {
            CancelHandle::Future(_) => CallState::Running,
            CancelHandle::Parked(_) => CallState::Parked,
        };
        Some(CallDescription {
            method: slot.method.name,
            seq: slot.seq,
            age: Duration::from_millis(age_ms.into()),
            state,
        })
    }
}

impl<K: Copy, F> Calls<K, F>
where
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    /// Stores a handler's pending future, which [`poll_ready`](Self::poll_ready) then polls until it completes or is cancelled. Returns the
    /// call's number.
    pub(super) fn keep(&mut self, to: To<K>, received_ms: u32, future: F) -> u64 {
        let (abort, registration) = AbortHandle::new_pair();
        let number = self.insert(to, received_ms, CancelHandle::Future(abort));
        self.futures.push(Abortable::new(Numbered { number, is_token_kept: to.is_token_kept, future }, registration));
        number
    }

    /// Stores a parked call, which is a call whose response another task will deliver. Returns the call's number.
    pub(super) fn park(
        &mut self,
        to: To<K>,
        received_ms: u32,
        call: Box<dyn Park>,
        connection: &Arc<Connection>,
    ) -> u64 {
        let number = self.insert(to, received_ms, CancelHandle::Parked(Box::new(Placeholder)));
        let parked = call.park(reply_to(Arc::clone(connection) as _, number));
        if let Some(slot) = self.slots.get_mut(index(number)) {
            slot.held = CancelHandle::Parked(parked);
        }
        number
    }

    fn insert(&mut self, to: To<K>, received_ms: u32, held: CancelHandle) -> u64 {
        self.generation = self.generation.wrapping_add(1);
        let To { stream, seq, method, .. } = to;
        let index = self.slots.insert(Slot { generation: self.generation, received_ms, stream, seq, method, held });
        (u64::from(self.generation) << 32) | index as u64
    }

    /// Returns the stream, sequence number and method with which a pending call's response has to be sent.
    pub(super) fn destination(&self, number: u64) -> Option<To<K>> {
        self.slots.get(index(number)).filter(|slot| u64::from(slot.generation) == number >> 32).map(Slot::to)
    }

    /// Turns a pending call into a streaming call, which exchanges bytes with its stream through `pipe`.
    pub(super) fn attach(&mut self, number: u64, pipe: Arc<Mutex<Pipe>>) {
        self.pipes.get_or_insert_default().insert(number, pipe);
    }

    pub(super) fn has_pipes(&self) -> bool {
        self.pipes.is_some()
    }

    pub(super) fn pipe(&self, number: u64) -> Option<&Mutex<Pipe>> {
        self.pipes.as_ref()?.get(&number).map(|pipe| &**pipe)
    }

    fn remove(&mut self, number: u64) -> Option<Slot<K>> {
        self.pipes.take_if(|pipes| pipes.remove(&number).is_some() && pipes.is_empty());
        let slot = self.slots.get(index(number))?;
        (u64::from(slot.generation) == number >> 32).then(|| self.slots.remove(index(number)))
    }

    /// Removes the pending call `number`, for which another task has delivered a response, and returns the stream and sequence number to
    /// respond with. Returns `None` if the call was cancelled meanwhile.
    pub(super) fn answered(&mut self, number: u64, ok: bool) -> Option<To<K>> {
        let slot = self.remove(number)?;
        let to = slot.to();
        if let CancelHandle::Parked(parked) = slot.held {
            parked.done(ok);
        }
        Some(to)
    }

    /// Cancels a pending call whose client no longer waits. This aborts the handler's future or, if another task was to deliver the
    /// response, drops the handle to that work.
    pub(super) fn cancel(&mut self, number: u64) {
        if let Some(Slot { held: CancelHandle::Future(abort), .. }) = self.remove(number) {
            abort.abort();
        }
    }

    /// Returns the number of pending calls.
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns the next result that is ready, with its destination and the arrival of the call's first byte.
    pub(super) fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<(To<K>, u32, F::Output)> {
        while !self.futures.is_empty() {
            match Pin::new(&mut self.futures).poll_next(cx) {
                Poll::Ready(Some(Ok((number, is_token_kept, result)))) => {
                    if let Some(slot) = self.remove(number) {
                        return Poll::Ready((To { is_token_kept, ..slot.to() }, slot.received_ms, result));
                    }
                }
                Poll::Ready(Some(Err(_aborted))) => {}
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        Poll::Pending
    }
}

/// Returns the milliseconds from `start` to `now`, wrapped to 32 bits so that the record of a pending call stays small.
pub(super) fn millis_since(start: Instant, now: Instant) -> u32 {
    now.saturating_duration_since(start).as_millis() as u32
}

fn index(number: u64) -> usize {
    (number & u64::from(u32::MAX)) as usize
}

/// A future that returns its call's number with its output.
struct Numbered<F> {
    number: u64,
    is_token_kept: bool,
    future: F,
}

impl<F: Future + Unpin> Future for Numbered<F> {
    type Output = (u64, bool, F::Output);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { number, is_token_kept, .. } = *self;
        Pin::new(&mut self.future).poll(cx).map(|output| (number, is_token_kept, output))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server may have ten thousand parked calls, such as blocking queries. The arrival time fits into bytes that would otherwise be
    /// padding.
    #[test]
    fn a_pending_call_is_small() {
        let bytes = size_of::<Slot<proconsul_yamux::StreamKey>>();
        assert!(bytes <= 48, "{bytes}");
    }

    #[test]
    fn an_age_is_right_on_a_connection_older_than_its_clock_can_count() {
        let start = Instant::now();
        let received = start + Duration::from_millis(u64::from(u32::MAX) - 10);
        let now = received + Duration::from_millis(30);
        assert_eq!(millis_since(start, now).wrapping_sub(millis_since(start, received)), 30);
    }
}
