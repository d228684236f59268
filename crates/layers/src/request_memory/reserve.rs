//! Manages the reserve, a part of the server's request memory. While memory is tight, an incomplete message reserves
//! all its missing bytes from it at once, oldest message first.
//!
//! Messages wait in FIFO queues, called lanes. The oldest message of a lane gets its reservation if the reserve has
//! room for it, or if no other message of that lane holds one. So one message in each lane can always complete,
//! whatever its size and whatever the other lanes hold.
//!
//! Messages that a running handler waits for share their lanes, and release their reservations once they are complete.
//! A net/rpc request is different: it must be complete before it enters the layers, and keeps its reservation while it
//! waits there. Each net/rpc method therefore has its own lanes. Otherwise, requests that are queued behind a
//! concurrency limit could deadlock the running handlers, by blocking the uploads or the calls to other methods for
//! which those handlers wait.
//!
//! A slow sender keeps its reservation for a long time. So lanes are also divided by [size class](size_class), and a
//! message never queues behind a message of a larger class. Each class may hold a small share even if the reserve is
//! full, because otherwise the whole server would complete only one small message in each round trip.
use std::{collections::BTreeMap, fmt, sync::Arc};

use super::RequestMemory;

/// Incomplete messages that wait for memory are queued by their size, rounded up to a power of two and to at least this value. It is about
/// twice the smallest stream window.
const CLASS_BYTES_MIN: usize = 128 * 1024;
/// Incomplete messages of one size class (a power of two) may always hold 1/32 of the memory that is set aside for completing messages.
///
/// There are 16 classes up to 4 GiB, so together their shares exceed that memory by at most half.
const CLASS_SHARE_DIVISOR: usize = 32;

/// Returns the size class of a message: its whole size, rounded up to a power of two.
pub(super) fn size_class(bytes: usize) -> usize {
    bytes.max(CLASS_BYTES_MIN).checked_next_power_of_two().unwrap_or(usize::MAX)
}

/// Identifies a lane, which is one FIFO queue of messages that wait for a memory reservation. The number of lanes is
/// limited by the method table and the size classes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LaneKey {
    /// The index of the net/rpc method whose requests wait in this queue, or `None` for messages that a running handler awaits.
    pub(super) method: Option<u16>,
    /// The size of the messages in this queue, rounded up to a power of two.
    pub(super) class: usize,
}

/// A callback that runs when memory has been reserved for a waiting message. No lock is held while it runs.
type OnGrant = Box<dyn FnOnce() + Send>;

pub(super) struct Reserve {
    bytes_max: usize,
    /// The bytes that are currently reserved for incomplete messages, keyed by the messages' size rounded up to a power of two.
    reserved: BTreeMap<usize, usize>,
    next_ticket: u64,
    lanes: BTreeMap<LaneKey, Lane>,
}

#[derive(Default)]
struct Lane {
    /// The messages that wait for memory, keyed by an increasing number and thus oldest first. Each has the bytes that it needs, and the
    /// callback to run when they are reserved.
    waiting: BTreeMap<u64, (usize, OnGrant)>,
    /// The number of messages from this queue that currently hold reserved memory.
    granted: usize,
}

impl Reserve {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, reserved: BTreeMap::new(), next_ticket: 0, lanes: BTreeMap::new() }
    }

    /// Reserves memory for the oldest message that is first in its queue and may have it now. Returns that message's callback, or `None` if
    /// no message qualifies.
    fn grant_next(&mut self) -> Option<OnGrant> {
        let free = self.bytes_max.saturating_sub(self.reserved.values().sum());
        let share = self.bytes_max / CLASS_SHARE_DIVISOR;
        let heads = self.lanes.iter_mut().filter_map(|(key, lane)| {
            let (&ticket, &(bytes, _)) = lane.waiting.first_key_value()?;
            let fits_share = self.reserved.get(&key.class).unwrap_or(&0) + bytes <= share;
            (bytes <= free || fits_share || lane.granted == 0).then_some((ticket, key.class, lane))
        });
        let (_, class, lane) = heads.min_by_key(|(ticket, ..)| *ticket)?;
        let (_, (bytes, on_grant)) = lane.waiting.pop_first()?;
        lane.granted += 1;
        *self.reserved.entry(class).or_default() += bytes;
        Some(on_grant)
    }
}

/// An incomplete message's claim on the memory that a server sets aside for completing messages: first a place in a queue, then the
/// reserved bytes. Dropping it releases either.
pub struct Reservation {
    memory: Arc<RequestMemory>,
    lane: LaneKey,
    ticket: u64,
    bytes: usize,
}

impl Reservation {
    /// Queues a request to reserve `bytes` of memory in the FIFO queue `lane`. `on_grant` runs when it is granted,
    /// which may be at once.
    pub(super) fn request(memory: &Arc<RequestMemory>, lane: LaneKey, bytes: usize, on_grant: OnGrant) -> Self {
        // Only a quarter of the memory limit can be reserved, so cap `bytes` there. A larger amount would have the same effect, and could
        // overflow the total of the reserved bytes.
        let bytes = bytes.min(memory.bytes_max / 4);
        let ticket = update(memory, |reserve| {
            reserve.next_ticket += 1;
            reserve.lanes.entry(lane).or_default().waiting.insert(reserve.next_ticket, (bytes, on_grant));
            reserve.next_ticket
        });
        Self { memory: Arc::clone(memory), lane, ticket, bytes }
    }

    pub(super) fn class(&self) -> usize {
        self.lane.class
    }

    pub(super) fn is_granted(&self) -> bool {
        let reserve = self.memory.reserve.lock();
        reserve.lanes.get(&self.lane).is_none_or(|lane| !lane.waiting.contains_key(&self.ticket))
    }

    /// Releases the part of a granted reservation that exceeds `bytes`.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        let unused = self.bytes.saturating_sub(bytes);
        self.bytes -= unused;
        update(&self.memory, |reserve| *reserve.reserved.entry(self.lane.class).or_default() -= unused);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        update(&self.memory, |reserve| {
            let lane = reserve.lanes.entry(self.lane).or_default();
            let never_granted = lane.waiting.remove(&self.ticket);
            if never_granted.is_none() {
                lane.granted -= 1;
                *reserve.reserved.entry(self.lane.class).or_default() -= self.bytes;
            }
            never_granted
        });
    }
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reservation").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

/// Locks the server's queues of messages that wait for memory, and applies `change`. It then reserves memory for every waiting message that
/// now qualifies, and runs their callbacks.
fn update<T>(memory: &RequestMemory, change: impl FnOnce(&mut Reserve) -> T) -> T {
    let mut reserve = memory.reserve.lock();
    let result = change(&mut reserve);
    let granted: Vec<_> = std::iter::from_fn(|| reserve.grant_next()).collect();
    drop(reserve);
    granted.into_iter().for_each(|on_grant| on_grant());
    result
}
