//! Rate limits for each caller: one bucket for its reads and one for its writes.
//!
//! The buckets use the generic cell rate algorithm (GCRA), whose only state is the time at which a bucket is full
//! again. The `governor` crate implements the same algorithm, but it can neither limit the number of keys nor refund a
//! call.
use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    hash::{BuildHasher, RandomState},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use proconsul_types::Operation;

use crate::{
    LimitMode, RequestRates,
    request_limits::{PERIOD_MAX, burst},
};

/// The maximum number of per-caller rate-limit buckets that are tracked. A bucket that has refilled completely can be dropped to make room.
///
/// Beyond it, further callers share one read bucket and one write bucket in each shard of the table. A caller that is configured with its
/// own rates always gets its own buckets.
pub const CALLER_BUCKETS_MAX: usize = SHARDS * SHARD_BUCKETS_MAX;

const SHARDS: usize = 16;
const SHARD_BUCKETS_MAX: usize = 7 * 1024;

/// The minimum time between two sweeps that remove a shard's completely refilled rate-limit buckets.
const PRUNE_INTERVAL: Duration = Duration::from_secs(1);

/// Rate limits that apply to each caller separately. By default no caller is limited.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct CallerRates {
    /// Mode and rates of each caller that has no override.
    pub each: RequestRates,
    /// Mode and rates of single callers, by name.
    pub overrides: BTreeMap<String, RequestRates>,
}

impl CallerRates {
    /// Limits each caller to these reads and writes per second, and rejects the calls beyond them. A negative rate
    /// means no limit.
    pub fn enforcing(read_rate: f64, write_rate: f64) -> Self {
        Self { each: RequestRates { mode: LimitMode::Enforcing, read_rate, write_rate }, overrides: BTreeMap::new() }
    }

    /// Gives one caller other rates, in the same mode.
    #[must_use]
    pub fn with_override(mut self, caller: impl Into<String>, read_rate: f64, write_rate: f64) -> Self {
        self.overrides.insert(caller.into(), RequestRates { read_rate, write_rate, ..self.each });
        self
    }

    /// Returns true if a call can exceed a rate.
    pub fn limits_anyone(&self) -> bool {
        let limits = |rates: &RequestRates| {
            rates.mode != LimitMode::Disabled && (rates.read_rate >= 0.0 || rates.write_rate >= 0.0)
        };
        limits(&self.each) || self.overrides.values().any(limits)
    }
}

/// The receipt for a call that [`CallerLimits::take`] has counted against a rate limit, with which the call can be
/// refunded.
#[derive(Clone, Copy, Debug)]
pub struct Charge(u64);

/// Rate limits for each caller, which can be changed at run time.
///
/// The buckets store only a keyed hash of a caller's name, so the name may be a secret, such as a token.
pub struct CallerLimits {
    is_enabled: AtomicBool,
    rates: ArcSwap<CallerRates>,
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
    epoch: Instant,
}

#[derive(Default)]
struct Shard {
    buckets: HashMap<u64, Bucket>,
    next_prune: Duration,
}

#[derive(Default)]
struct Bucket {
    /// GCRA's emission interval: the time that it takes to earn one call. If the configured rate no longer matches it,
    /// the bucket starts full again.
    period: Duration,
    /// GCRA's theoretical arrival time: the time since `epoch` at which the whole burst is available again.
    full_at: Duration,
}

impl CallerLimits {
    /// Creates limits with these rates.
    pub fn new(rates: CallerRates) -> Self {
        Self {
            is_enabled: AtomicBool::new(rates.limits_anyone()),
            rates: ArcSwap::from_pointee(rates),
            hasher: RandomState::new(),
            shards: Default::default(),
            epoch: Instant::now(),
        }
    }

    /// Changes the rates. A bucket starts full if its rate has changed, and otherwise keeps its state.
    pub fn set(&self, rates: CallerRates) {
        self.is_enabled.store(rates.limits_anyone(), Relaxed);
        self.rates.store(rates.into());
    }

    /// Returns false while nobody is limited.
    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.is_enabled.load(Relaxed)
    }

    /// Returns true if this caller has rates of its own.
    pub fn has_override(&self, caller: &str) -> bool {
        self.rates.load().overrides.contains_key(caller)
    }

    /// Counts a call against its caller's rate limit, and returns a receipt with which it can be refunded. Returns
    /// `None` if no rate applies to the call.
    ///
    /// # Errors
    /// The caller has exceeded its rate. The error is the limit's mode, and the call should be rejected only if that is
    /// [`LimitMode::Enforcing`].
    #[inline]
    pub fn take(&self, caller: &str, operation: Operation) -> Result<Option<Charge>, LimitMode> {
        if self.is_enabled() { self.take_at(caller, operation, self.epoch.elapsed()) } else { Ok(None) }
    }

    /// Refunds a call that [`take`](Self::take) has counted against its caller's rate limit. It is for a call that starts over, and
    /// would otherwise count twice.
    pub fn give_back(&self, Charge(key): Charge) {
        if let Some(bucket) = self.shard(key).lock().buckets.get_mut(&key) {
            bucket.full_at = bucket.full_at.saturating_sub(bucket.period);
        }
    }

    fn take_at(&self, caller: &str, operation: Operation, now: Duration) -> Result<Option<Charge>, LimitMode> {
        let all = self.rates.load();
        let own = all.overrides.get(caller);
        let RequestRates { mode, read_rate, write_rate } = *own.unwrap_or(&all.each);
        let rate = match operation {
            Operation::Read => read_rate,
            Operation::Write => write_rate,
            Operation::Exempt => RequestRates::ANY,
        };
        if mode == LimitMode::Disabled || rate.is_nan() || rate < 0.0 {
            return Ok(None);
        }
        if rate == 0.0 {
            return Err(mode);
        }
        let period = Duration::try_from_secs_f64(rate.recip()).unwrap_or(PERIOD_MAX).min(PERIOD_MAX);
        let mut key = self.hasher.hash_one((caller, operation));
        let mut shard = self.shard(key).lock();
        // The shard has no room for this caller, so use one of its two shared buckets. Their keys are the shard's index for reads, and that
        // index plus `SHARDS` for writes, which both select this same shard.
        if own.is_none() && !shard.has_room_for(key, now) {
            key = key % SHARDS as u64 + if operation == Operation::Read { 0 } else { SHARDS as u64 };
        }
        let bucket = shard.buckets.entry(key).or_default();
        // Each call moves the time at which the bucket is full one period later. The call exceeds the rate if that time
        // would be more than a whole burst ahead.
        let full_at = if bucket.period == period { bucket.full_at.max(now) } else { now } + period;
        if full_at > now + period * burst(rate).get() {
            return Err(mode);
        }
        *bucket = Bucket { period, full_at };
        Ok(Some(Charge(key)))
    }

    fn shard(&self, key: u64) -> &Mutex<Shard> {
        &self.shards[(key % SHARDS as u64) as usize]
    }
}

impl Shard {
    /// Returns true if the shard has a bucket for `key`, or room for one. It makes room by removing full buckets, which
    /// behave the same as missing ones.
    fn has_room_for(&mut self, key: u64, now: Duration) -> bool {
        if self.buckets.len() < SHARD_BUCKETS_MAX || self.buckets.contains_key(&key) {
            return true;
        }
        if now >= self.next_prune {
            self.next_prune = now + PRUNE_INTERVAL;
            self.buckets.retain(|_, bucket| bucket.full_at > now);
        }
        self.buckets.len() < SHARD_BUCKETS_MAX
    }
}

impl Default for CallerLimits {
    fn default() -> Self {
        Self::new(CallerRates::default())
    }
}

impl fmt::Debug for CallerLimits {
    /// Leaves out the names of callers, which may be secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallerLimits").field("each", &self.rates.load().each).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use Operation::{Exempt, Read, Write};

    use super::*;

    /// Returns how many of 1,000 calls pass at this second.
    fn passed(limits: &CallerLimits, caller: &str, operation: Operation, second: u64) -> usize {
        (0..1000).filter(|_| limits.take_at(caller, operation, Duration::from_secs(second)).is_ok()).count()
    }

    #[test]
    fn each_caller_has_its_own_burst_and_rate() {
        let limits = CallerLimits::new(CallerRates::enforcing(4.0, 0.5).with_override("own", -1.0, 0.0));
        for (caller, operation, second, expected) in [
            ("a", Read, 0, 40),
            ("a", Write, 0, 1),
            ("a", Exempt, 0, 1000),
            ("b", Read, 0, 40),
            ("a", Read, 2, 8),
            ("a", Write, 1, 0),
            ("a", Write, 2, 1),
            ("a", Read, 500, 40),
            ("own", Read, 0, 1000),
            ("own", Write, 9, 0),
        ] {
            assert_eq!(passed(&limits, caller, operation, second), expected, "{caller} {operation:?} at {second}");
        }
    }

    #[test]
    fn a_change_resets_only_the_rates_that_differ() {
        let limits = CallerLimits::new(CallerRates::enforcing(1.0, 1.0));
        assert_eq!([Read, Write].map(|operation| passed(&limits, "a", operation, 0)), [10, 10]);
        let mut rates = CallerRates::enforcing(1.0, 2.0);
        rates.each.mode = LimitMode::Permissive;
        limits.set(rates);
        assert_eq!([Read, Write].map(|operation| passed(&limits, "a", operation, 0)), [0, 20]);
        assert_eq!(limits.take_at("a", Read, Duration::ZERO).unwrap_err(), LimitMode::Permissive);
        limits.set(CallerRates::default());
        assert!(!limits.is_enabled() && limits.take("a", Read).is_ok());
    }

    #[test]
    fn a_call_that_is_given_back_may_be_made_again() {
        let limits = CallerLimits::new(CallerRates::enforcing(0.5, 0.5));
        limits.give_back(limits.take_at("a", Read, Duration::ZERO).unwrap().unwrap());
        assert_eq!(passed(&limits, "a", Read, 0), 1);
    }

    #[test]
    fn more_callers_than_buckets_cost_bounded_memory_and_nothing_to_known_callers() {
        let limits = CallerLimits::new(CallerRates::enforcing(1.0, 1.0).with_override("own", 2.0, 2.0));
        limits.take_at("known", Read, Duration::ZERO).unwrap();
        let strangers = (0..2 * CALLER_BUCKETS_MAX).map(|name| limits.take_at(&name.to_string(), Read, Duration::ZERO));
        assert!(strangers.flatten().count() <= CALLER_BUCKETS_MAX + 10 * SHARDS);
        assert!(limits.shards.iter().all(|shard| shard.lock().buckets.len() <= SHARD_BUCKETS_MAX + 1));
        assert_eq!([passed(&limits, "known", Read, 0), passed(&limits, "own", Read, 0)], [9, 20]);
        assert_eq!(passed(&limits, "later", Read, 2), 10, "the strangers' buckets are full again, and make room");
    }
}
