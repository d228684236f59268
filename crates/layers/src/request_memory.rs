//! The bound on the request bytes that a whole server holds, for both RPC systems.
//!
//! Transports charge what they buffer at its real size, and ask how to go on:
//!
//! | charged | a large message | windows | a new call |
//! |---|---|---|---|
//! | below half of the bound | is read | are wide | begins |
//! | from half on ([tight](RequestMemory::is_tight)) | waits for [room](MemoryCharge::poll_room) | stay small | begins |
//! | at the bound ([full](RequestMemory::is_full)) | the same | the same | is refused, if its connection holds much |
//!
//! Slowing all senders alike would deadlock, because only a complete message frees memory. So a quarter of the bound is a reserve, from
//! which a message takes all that it still needs. Messages get their room in the order of asking, and one that has it can finish.
use std::{
    fmt,
    future::poll_fn,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use proconsul_types::metric;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Bytes that one permit of the reserve stands for.
const PERMIT_BYTES: usize = 1024;

/// The request bytes that all connections of a server hold.
#[derive(Debug)]
pub struct RequestMemory {
    bytes_max: usize,
    charged: AtomicUsize,
    reserve: Arc<Semaphore>,
    reserve_permits: u32,
    /// Notified when memory is no longer tight.
    eased: Notify,
}

impl RequestMemory {
    /// Default of the bound.
    pub const DEFAULT_BYTES_MAX: usize = 512 * 1024 * 1024;
    /// Bytes that a connection may hold even while the server is full, so that small calls are served.
    pub const CONNECTION_ALLOWANCE_BYTES: usize = 256 * 1024;
    /// Time within which a sender that has room must send [`PROGRESS_BYTES`](Self::PROGRESS_BYTES) while memory is tight.
    pub const STALL: Duration = Duration::from_secs(5);
    /// See [`STALL`](Self::STALL).
    pub const PROGRESS_BYTES: usize = 16 * 1024;
    /// The error for a sender that does not move.
    pub const STALLED: &str = "the request has stalled while the server is short of memory (`request_memory_max`)";
    /// The error for a call that is refused at the bound.
    pub const FULL: &str = "the server holds as many request bytes as `request_memory_max` allows";

    /// Creates a bound, which is at least 1 MiB.
    pub fn new(bytes_max: usize) -> Self {
        let bytes_max = bytes_max.max(1024 * 1024);
        let reserve_permits = (bytes_max / 4 / PERMIT_BYTES).min(1 << 28) as u32;
        let reserve = Arc::new(Semaphore::new(reserve_permits as usize));
        Self { bytes_max, charged: AtomicUsize::new(0), reserve, reserve_permits, eased: Notify::new() }
    }

    /// Returns a charge of no bytes.
    pub fn charge(self: &Arc<Self>) -> MemoryCharge {
        MemoryCharge { memory: Arc::clone(self), bytes: 0, room: Room::None }
    }

    /// Returns the bound.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Returns the sum of all charges.
    pub fn charged(&self) -> usize {
        self.charged.load(Relaxed)
    }

    /// Returns true from half of the bound on: senders are slowed.
    pub fn is_tight(&self) -> bool {
        self.charged() >= self.bytes_max / 2
    }

    /// Returns true at the bound: connections beyond their [allowance](Self::CONNECTION_ALLOWANCE_BYTES) get no more.
    pub fn is_full(&self) -> bool {
        self.charged() >= self.bytes_max
    }

    /// Waits for room in the reserve. Returns `None` when memory is no longer tight, because those who have room need never finish then.
    async fn room(self: Arc<Self>, missing_bytes: usize) -> Option<OwnedSemaphorePermit> {
        // A message that is larger than the reserve takes all of it.
        let permits = missing_bytes.div_ceil(PERMIT_BYTES).min(self.reserve_permits as usize);
        let mut permit = pin!(Arc::clone(&self.reserve).acquire_many_owned(permits as u32));
        let mut eased = pin!(self.eased.notified());
        poll_fn(|cx| match eased.as_mut().poll(cx) {
            Poll::Pending if self.is_tight() => permit.as_mut().poll(cx).map(Result::ok),
            _ => Poll::Ready(None),
        })
        .await
    }
}

impl Default for RequestMemory {
    fn default() -> Self {
        Self::new(Self::DEFAULT_BYTES_MAX)
    }
}

/// Bytes that count towards a [`RequestMemory`] until this is dropped.
pub struct MemoryCharge {
    memory: Arc<RequestMemory>,
    bytes: usize,
    room: Room,
}

/// A message's share of the reserve.
enum Room {
    None,
    Awaited(Pin<Box<dyn Future<Output = Option<OwnedSemaphorePermit>> + Send + Sync>>),
    Granted { _permit: OwnedSemaphorePermit },
}

impl MemoryCharge {
    /// Returns the bound.
    pub fn memory(&self) -> &RequestMemory {
        &self.memory
    }

    /// Returns the charged bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the charged bytes. They are in memory already, so this cannot fail.
    #[inline]
    pub fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        let Self { memory, .. } = self;
        if bytes > before {
            let sum = memory.charged.fetch_add(bytes - before, Relaxed);
            report(sum, sum + (bytes - before));
        } else if bytes < before {
            let (sum, half) = (memory.charged.fetch_sub(before - bytes, Relaxed), memory.bytes_max / 2);
            report(sum, sum - (before - bytes));
            if sum >= half && sum - (before - bytes) < half {
                memory.eased.notify_waiters();
            }
        }
    }

    /// Is ready when more of an unfinished message may be read, of which up to `missing_bytes` are still to come. Once the message has
    /// room in the reserve, it keeps that room until [`end_message`](Self::end_message).
    pub fn poll_room(&mut self, cx: &mut Context<'_>, missing_bytes: usize) -> Poll<()> {
        loop {
            match &mut self.room {
                Room::Granted { .. } => return Poll::Ready(()),
                _ if !self.memory.is_tight() => {
                    self.room = Room::None;
                    return Poll::Ready(());
                }
                Room::Awaited(room) => {
                    self.room = ready!(room.as_mut().poll(cx)).map_or(Room::None, |_permit| Room::Granted { _permit });
                }
                Room::None => self.room = Room::Awaited(Box::pin(Arc::clone(&self.memory).room(missing_bytes))),
            }
        }
    }

    /// Gives back the room of a message that is complete or given up.
    pub fn end_message(&mut self) {
        self.room = Room::None;
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl fmt::Debug for MemoryCharge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryCharge").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

/// Sets the gauge when the sum of all charges crosses a multiple of 1 MiB, so that small requests never touch it.
fn report(before: usize, after: usize) {
    if before >> 20 != after >> 20 {
        metrics::gauge!(metric::RPC_REQUEST_MEMORY.name).set((after >> 20 << 20) as f64);
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    const MIB: usize = 1024 * 1024;

    fn has_room(charge: &mut MemoryCharge, missing_bytes: usize) -> bool {
        charge.poll_room(&mut Context::from_waker(Waker::noop()), missing_bytes).is_ready()
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_message_is_woken_when_memory_is_free_again() {
        let memory = Arc::new(RequestMemory::new(16 * MIB));
        let [mut other, mut stuck, mut waiting] = [(); 3].map(|()| memory.charge());
        other.set(8 * MIB);
        assert!(has_room(&mut stuck, 100 * MIB));
        let waiting = tokio::spawn(poll_fn(move |cx| waiting.poll_room(cx, MIB)));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(!waiting.is_finished());
        drop(other);
        tokio::time::timeout(Duration::from_secs(1), waiting).await.expect("it is woken").expect("no panic");
    }

    #[test]
    fn while_memory_is_tight_messages_take_turns_in_the_reserve() {
        let memory = Arc::new(RequestMemory::new(16 * MIB));
        let [mut first, mut huge, mut last] = [(); 3].map(|()| memory.charge());
        assert!(has_room(&mut huge, 100 * MIB));
        first.set(8 * MIB);
        assert!(memory.is_tight() && !memory.is_full());
        assert_eq!(
            [has_room(&mut first, MIB), has_room(&mut huge, 100 * MIB), has_room(&mut last, MIB)],
            [true, false, false]
        );
        first.end_message();
        assert_eq!([has_room(&mut huge, 100 * MIB), has_room(&mut last, MIB)], [true, false]);
        drop(first);
        assert!(has_room(&mut last, MIB) && memory.charged() == 0);
    }
}
