//! Tracks the large messages that are still arriving on one connection. It decides which of their senders get more
//! flow-control window while memory is short, and detects senders that have stalled.
use std::{
    collections::HashMap,
    fmt,
    hash::Hash,
    mem::take,
    pin::Pin,
    sync::Arc,
    task::{Context, Waker},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::{Sleep, sleep};

use super::{
    MemoryRefusal, RequestMemory, Reservation,
    reserve::{LaneKey, size_class},
};

/// The time between two checks for stalled senders of incomplete messages. A stall is measured in checks instead of elapsed time, so that a
/// pause of the server itself counts as only one check.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// An incomplete request message fails as stalled after this many periodic checks (5 s) in which almost none of it has arrived, if no other
/// message on its connection has advanced either.
const STALL_CHECKS: u32 = 20;
/// An incomplete request message fails as stalled after this many periodic checks (30 s) in which almost none of it has arrived, even if
/// other messages on its connection advance.
///
/// This is longer than `STALL_CHECKS` because many uploads may share a slow link. It is finite because a proxy's connection may carry one
/// frozen client among live ones.
const STALL_CHECKS_ON_BUSY_CONNECTION: u32 = 120;

/// The state of an unfinished message, as its connection sees it.
#[derive(Clone, Copy, Debug)]
pub struct MessageProgress {
    /// The message's sequence number within its stream.
    pub number: u32,
    /// Bytes that have arrived.
    pub arrived: usize,
    /// Bytes that are still to come. For a net/rpc request this is a lower limit, because MessagePack announces only
    /// the length of the value that is being read.
    pub missing: usize,
    /// The sender has not exhausted its window.
    pub has_window: bool,
    /// For a net/rpc request, which is received whole before its handler starts, the index of its method in the method table. `None` if the
    /// handler already runs and awaits this message.
    pub method: Option<u16>,
}

/// What a connection does with an unfinished message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Memory is plentiful, so the connection grants window as the message arrives.
    Free,
    /// The server has set memory aside for the bytes that are still to come, so the sender gets flow-control window for the whole message.
    Reserved,
    /// The server is short of memory, so the sender gets no more flow-control window until that ends or memory is set aside for this
    /// message.
    Held,
    /// The sender has stopped in mid-message while the server is short of memory, so the call fails with [`RequestMemory::STALLED`].
    Stalled,
}

/// The unfinished messages of one connection, by their streams `K`.
///
/// The connection's task calls [`pace`](Self::pace) when bytes of a message have arrived, and for each stream that is
/// [due](Self::poll_due). It calls [`end`](Self::end) when the message is whole or its stream has closed.
pub struct PartialMessages<K> {
    memory: Arc<RequestMemory>,
    messages: HashMap<K, PartialMessage>,
    grants: Option<Arc<Mutex<Grants<K>>>>,
    timer: Option<Pin<Box<Sleep>>>,
    /// The number of periodic stall checks since any message on the connection last made progress.
    idle_checks: u32,
}

#[derive(Default)]
struct PartialMessage {
    number: u32,
    /// The message's size when it last made progress.
    moved_at_bytes: usize,
    /// The number of consecutive periodic checks at which this message had not advanced, although its sender had flow-control window and
    /// the server was short of memory.
    idle_checks: u32,
    reservation: Option<Reservation>,
    /// The memory that was reserved for this request before it turned out to be larger, and had to queue for a larger reservation.
    ///
    /// It is kept until the larger reservation is granted. Otherwise any number of requests could each take a small reservation in turn,
    /// fill it and release it, and together exceed the memory limit.
    outgrown: Option<Reservation>,
    /// True once the server is known to have set memory aside for this message. It saves taking the server-wide lock to check that again.
    is_reserved: bool,
}

/// The streams for whose incomplete messages the server has set memory aside since the connection last polled, and the waker of its task.
struct Grants<K> {
    streams: Vec<K>,
    task: Option<Waker>,
}

impl<K: Copy + Eq + Hash + Send + 'static> PartialMessages<K> {
    /// Creates the tracker of one connection's incomplete messages. It allocates nothing until the first large message.
    pub fn new(memory: &Arc<RequestMemory>) -> Self {
        Self { memory: Arc::clone(memory), messages: HashMap::new(), grants: None, timer: None, idle_checks: 0 }
    }

    /// Records how much of a stream's incomplete message has arrived, and decides whether its sender gets more flow-control window.
    ///
    /// While the server is short of memory, a message that has used up its window waits until memory is reserved for it. It queues with
    /// messages of the same size class, which is its known size rounded up to a power of two. A long MessagePack list does not announce its
    /// size in bytes. Such a net/rpc request therefore queues again each time that it doubles, and can delay smaller requests of its method
    /// meanwhile.
    pub fn pace(&mut self, stream: K, progress: MessageProgress) -> Pace {
        let MessageProgress { number, arrived, missing, has_window, method } = progress;
        let new = || PartialMessage { number, moved_at_bytes: arrived, ..PartialMessage::default() };
        let message = self.messages.entry(stream).or_insert_with(new);
        if message.number != number {
            *message = new();
        }
        if arrived >= message.moved_at_bytes + RequestMemory::PROGRESS_BYTES {
            (message.moved_at_bytes, message.idle_checks, self.idle_checks) = (arrived, 0, 0);
        }
        let class = size_class(arrived.saturating_add(missing));
        if let Some(reservation) = message.reservation.take_if(|reservation| reservation.class() < class)
            && take(&mut message.is_reserved)
        {
            message.outgrown = Some(reservation);
        }
        let is_tight = self.memory.is_tight();
        if is_tight && !has_window && message.reservation.is_none() {
            let grants =
                self.grants.get_or_insert_with(|| Arc::new(Mutex::new(Grants { streams: Vec::new(), task: None })));
            let grants = Arc::clone(grants);
            let on_grant = Box::new(move || {
                let mut grants = grants.lock();
                grants.streams.push(stream);
                let task = grants.task.take();
                drop(grants);
                if let Some(task) = task {
                    task.wake();
                }
            });
            let bytes = if method.is_some() { class } else { missing };
            message.reservation = Some(Reservation::request(&self.memory, LaneKey { method, class }, bytes, on_grant));
        }
        message.is_reserved = message.is_reserved || message.reservation.as_ref().is_some_and(Reservation::is_granted);
        if message.is_reserved {
            message.outgrown = None;
        }
        // A sender without window is waiting for the server, and a slow sender is harmless while memory is plentiful.
        // Neither counts towards a stall.
        if !has_window || !is_tight {
            message.idle_checks = 0;
        }
        let checks_max = if self.idle_checks > STALL_CHECKS { STALL_CHECKS } else { STALL_CHECKS_ON_BUSY_CONNECTION };
        if message.idle_checks > checks_max {
            tracing::debug!(arrived, "{}", RequestMemory::STALLED);
            MemoryRefusal::Stalled.count(1);
            self.messages.remove(&stream);
            Pace::Stalled
        } else if message.is_reserved {
            Pace::Reserved
        } else if is_tight {
            Pace::Held
        } else {
            Pace::Free
        }
    }

    /// Stops tracking a stream's incomplete message. If memory was reserved for it, returns that reservation, reduced to `bytes`, for the
    /// request to hold while it waits for its handler.
    #[inline]
    pub fn end(&mut self, stream: K, bytes: usize) -> Option<Reservation> {
        if self.messages.is_empty() {
            return None;
        }
        let PartialMessage { reservation, outgrown, .. } = self.messages.remove(&stream)?;
        let mut reservation = reservation.filter(Reservation::is_granted).or(outgrown)?;
        reservation.shrink_to(bytes);
        Some(reservation)
    }

    /// Returns the streams whose senders' windows must be reconsidered with [`pace`](Self::pace): those for which memory has just been
    /// reserved, or all when the periodic check for stalls is due.
    ///
    /// Call it until it returns an empty list. The task is then woken when there are more.
    #[inline]
    pub fn poll_due(&mut self, cx: &mut Context<'_>) -> Vec<K> {
        if self.messages.is_empty() && self.timer.is_none() { Vec::new() } else { self.poll_messages(cx) }
    }

    fn poll_messages(&mut self, cx: &mut Context<'_>) -> Vec<K> {
        let granted = self.grants.as_ref().map_or_else(Vec::new, |grants| {
            let mut grants = grants.lock();
            grants.task = Some(cx.waker().clone());
            take(&mut grants.streams)
        });
        // If a handler in this task has exhausted tokio's cooperative budget, the timer returns `Pending` and wakes the
        // task again, so the check is only postponed.
        if self.timer.get_or_insert_with(|| Box::pin(sleep(CHECK_INTERVAL))).as_mut().poll(cx).is_pending() {
            return granted;
        }
        self.timer = None;
        if self.messages.is_empty() {
            *self = Self::new(&self.memory);
        }
        self.idle_checks = self.idle_checks.saturating_add(1);
        self.messages.values_mut().for_each(|message| message.idle_checks += 1);
        self.messages.keys().copied().collect()
    }
}

impl<K> fmt::Debug for PartialMessages<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartialMessages").field("count", &self.messages.len()).finish_non_exhaustive()
    }
}
