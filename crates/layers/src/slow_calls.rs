//! List of the slowest recent calls.
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_types::MethodRow;

/// The maximum number of calls in the list of the slowest calls.
pub const SLOW_CALLS_MAX: usize = 64;

/// The time for which a finished call stays in the list of the slowest calls, unless slower calls displace it.
pub const SLOW_CALLS_WINDOW: Duration = Duration::from_secs(5 * 60);

/// The interval at which to call [`SlowCalls::remove_expired`]. Until that call, a new slow call must be slower than the expired entries to
/// enter a full list, so it may be missed.
pub const SLOW_CALLS_CLEANUP_INTERVAL: Duration = Duration::from_secs(5);

/// One slow call. It holds no data from the request, so it is safe to show.
#[derive(Clone, Copy, Debug)]
pub struct SlowCall {
    /// The entry of the called method in the method table.
    pub method: &'static MethodRow,
    /// The caller's address.
    pub peer: SocketAddr,
    /// Time from the request's first byte until the response, or until a blocking query began to wait for a change.
    pub took: Duration,
    /// The time at which the call got its response or, for a blocking query, began to wait for a change.
    pub ended: Instant,
    /// True if the call's response was an error. It is always false for a blocking query, which is recorded when it begins to wait.
    pub errored: bool,
}

/// Keeps the [`SLOW_CALLS_MAX`] slowest calls of the last [`SLOW_CALLS_WINDOW`].
///
/// A call that is not among the slowest, which is nearly every call, costs one relaxed atomic load.
#[derive(Debug, Default)]
pub struct SlowCalls {
    /// Threshold: calls that took no longer than this are not kept.
    threshold_ns: AtomicU64,
    /// The slowest recent calls, sorted with the slowest first.
    kept: Mutex<Vec<SlowCall>>,
}

impl SlowCalls {
    /// Keeps a call if it belongs to the slowest. `took` and `errored` as in [`SlowCall`]; `since` is the time of its first byte.
    #[inline]
    pub fn note(&self, method: &'static MethodRow, peer: SocketAddr, since: Instant, took: Duration, errored: bool) {
        if nanos(took) > self.threshold_ns.load(Relaxed) {
            self.keep(SlowCall { method, peer, took, ended: since + took, errored });
        }
    }

    #[cold]
    fn keep(&self, call: SlowCall) {
        let mut kept = self.kept.lock();
        forget(&mut kept, call.ended);
        let place = kept.partition_point(|kept| kept.took >= call.took);
        if place < SLOW_CALLS_MAX {
            kept.truncate(SLOW_CALLS_MAX - 1);
            kept.insert(place, call);
        }
        self.set_threshold(&kept);
    }

    /// Removes calls that have expired at `now`, so that slower calls of the past do not hide slow calls of the present.
    pub fn remove_expired(&self, now: Instant) {
        let mut kept = self.kept.lock();
        forget(&mut kept, now);
        self.set_threshold(&kept);
    }

    /// The slowest calls at `now`, the slowest first.
    pub fn list(&self, now: Instant) -> Vec<SlowCall> {
        self.remove_expired(now);
        // The lock was released in between. That is harmless, because a call that was added meanwhile is recent.
        self.kept.lock().clone()
    }

    /// Updates the duration that a call must exceed to enter the list: the fastest entry's if the list is full, or else zero. Must be
    /// called with `kept` locked.
    fn set_threshold(&self, kept: &[SlowCall]) {
        self.threshold_ns.store(kept.get(SLOW_CALLS_MAX - 1).map_or(0, |fastest| nanos(fastest.took)), Relaxed);
    }
}

fn forget(kept: &mut Vec<SlowCall>, now: Instant) {
    if let Some(expiry) = now.checked_sub(SLOW_CALLS_WINDOW) {
        kept.retain(|call| call.ended > expiry);
    }
}

/// Nanoseconds of a duration; wraps after 584 years.
fn nanos(took: Duration) -> u64 {
    took.as_secs().wrapping_mul(1_000_000_000).wrapping_add(took.subsec_nanos().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    static ROW: MethodRow = MethodRow::bare("Test.Call");

    fn note(calls: &SlowCalls, ended: Instant, ms: u64) {
        let took = Duration::from_millis(ms);
        calls.note(&ROW, ([127, 0, 0, 1], 1).into(), ended - took, took, false);
    }

    fn listed(calls: &SlowCalls, now: Instant) -> Vec<u64> {
        calls.list(now).iter().map(|call| call.took.as_millis() as u64).collect()
    }

    #[test]
    fn the_slowest_are_kept_and_the_slowest_comes_first() {
        let (calls, start) = (SlowCalls::default(), Instant::now() + Duration::from_secs(3600));
        let many = 10 * SLOW_CALLS_MAX as u64;
        // In an order that is neither rising nor falling; 7 and the count have no common factor.
        for n in 0..many {
            note(&calls, start, 1 + n * 7 % many);
        }
        let expected: Vec<u64> = (1..=many).rev().take(SLOW_CALLS_MAX).collect();
        assert_eq!(listed(&calls, start), expected);
    }

    #[test]
    fn expired_calls_make_room_for_new_ones() {
        let (calls, start) = (SlowCalls::default(), Instant::now() + Duration::from_secs(3600));
        for _ in 0..SLOW_CALLS_MAX {
            note(&calls, start, 1000);
        }
        note(&calls, start, 10);
        assert_eq!(listed(&calls, start).last(), Some(&1000), "10 ms are fast beside them");
        let later = start + SLOW_CALLS_WINDOW;
        note(&calls, later, 10);
        assert!(
            calls.kept.lock().iter().all(|call| call.took.as_millis() == 1000),
            "the threshold stays until expired calls are removed"
        );
        calls.remove_expired(later);
        note(&calls, later, 10);
        assert_eq!(listed(&calls, later), [10]);
    }

    #[test]
    fn the_list_is_bounded_when_many_call_at_once() {
        let (calls, start) = (SlowCalls::default(), Instant::now() + Duration::from_secs(3600));
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (1..2000).for_each(|ms| note(&calls, start, ms)));
            }
        });
        let listed = listed(&calls, start);
        assert_eq!((listed.len(), listed[..4].to_vec()), (SLOW_CALLS_MAX, vec![1999; 4]));
    }
}
