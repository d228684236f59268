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

/// The smallest of the power-of-two size classes by which messages queue for memory. It is about twice the smallest
/// stream window.
const CLASS_BYTES_MIN: usize = 128 * 1024;
/// Each size class may always hold this fraction of the reserve. There are 16 classes up to 4 GiB, so together their
/// shares exceed the reserve by at most half.
const CLASS_SHARE_DIVISOR: usize = 32;

/// Returns the size class of a message: its whole size, rounded up to a power of two.
pub(super) fn size_class(bytes: usize) -> usize {
    bytes.max(CLASS_BYTES_MIN).checked_next_power_of_two().unwrap_or(usize::MAX)
}

/// Identifies a lane, which is one FIFO queue of messages that wait for a memory reservation. The number of lanes is
/// limited by the method table and the size classes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LaneKey {
    /// See [`MessageProgress::method`](super::MessageProgress::method).
    pub(super) method: Option<u16>,
    /// See [`size_class`].
    pub(super) class: usize,
}

/// A callback that runs, outside the reserve's lock, when a waiting message is granted its reservation.
type OnGrant = Box<dyn FnOnce() + Send>;

pub(super) struct Reserve {
    bytes_max: usize,
    /// The granted bytes of each size class.
    reserved: BTreeMap<usize, usize>,
    next_ticket: u64,
    lanes: BTreeMap<LaneKey, Lane>,
}

#[derive(Default)]
struct Lane {
    /// The messages that wait for a reservation, by their ticket numbers and thus oldest first. Each has the bytes that
    /// it needs, and the callback for the grant.
    waiting: BTreeMap<u64, (usize, OnGrant)>,
    /// Number of reservations that are granted and not returned.
    granted: usize,
}

impl Reserve {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, reserved: BTreeMap::new(), next_ticket: 0, lanes: BTreeMap::new() }
    }

    /// Grants the oldest reservation that can be granted.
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

/// A message's place in the queue for the reserve and, once granted, its share of the reserve. Dropping it releases
/// either.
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
        // Cap the request at the size of the reserve. A larger one would have the same effect, and could overflow the
        // sum.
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

/// Applies `change` to the server's memory reserve under its lock, and then grants every waiting reservation that has
/// become possible.
fn update<T>(memory: &RequestMemory, change: impl FnOnce(&mut Reserve) -> T) -> T {
    let mut reserve = memory.reserve.lock();
    let result = change(&mut reserve);
    let granted: Vec<_> = std::iter::from_fn(|| reserve.grant_next()).collect();
    drop(reserve);
    granted.into_iter().for_each(|on_grant| on_grant());
    result
}
