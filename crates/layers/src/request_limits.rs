//! Rate limits of a server, `limits.request_limits`: one bucket for reads and one for writes, shared by all callers.
//!
//! Each bucket is a `governor` limiter, which admits the same calls as the token bucket of Go's `x/time/rate` and keeps
//! its state in one atomic number. Unlike Go's limiter, it can express neither a rate of zero nor an unlimited rate, so
//! those are separate variants of `Bucket`.
use std::{
    fmt,
    num::NonZeroU32,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use governor::{
    Quota, RateLimiter,
    clock::{Clock, MonotonicClock},
    middleware::NoOpMiddleware,
    state::{InMemoryState, NotKeyed},
};
use parking_lot::Mutex;
use proconsul_types::{Operation, Rejected};

/// Size of the burst that a rate limit allows after an idle time, in seconds' worth of calls.
pub const REQUEST_BURST_SECONDS: u32 = 10;

/// Longest period between two permitted calls. A lower rate is rounded up to one call in this period.
pub(crate) const PERIOD_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// Treatment of calls beyond a rate: `limits.request_limits.mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LimitMode {
    /// Calls are not limited or counted.
    #[default]
    Disabled,
    /// Calls beyond a rate are counted and logged, but still served.
    Permissive,
    /// Calls beyond a rate are counted, logged and rejected.
    Enforcing,
}

impl LimitMode {
    /// Every mode, the mildest first.
    pub const ALL: [Self; 3] = [Self::Disabled, Self::Permissive, Self::Enforcing];

    /// Its name in Consul's configuration.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Permissive => "permissive",
            Self::Enforcing => "enforcing",
        }
    }
}

/// The mode and the rates of a rate limit for reads and writes, as in Consul's setting `limits.request_limits`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RequestRates {
    /// Treatment of calls beyond the rates.
    pub mode: LimitMode,
    /// The permitted reads per second, for all clients together or, within `CallerRates`, for one caller. A negative
    /// rate means no limit.
    pub read_rate: f64,
    /// The permitted writes per second, for all clients together or, within `CallerRates`, for one caller. A negative
    /// rate means no limit.
    pub write_rate: f64,
}

impl RequestRates {
    /// The rate that stands for no limit.
    pub const ANY: f64 = -1.0;
}

impl Default for RequestRates {
    fn default() -> Self {
        Self { mode: LimitMode::Disabled, read_rate: Self::ANY, write_rate: Self::ANY }
    }
}

/// The server-wide rate limit (reads or writes) that a call has exceeded, and whether that limit is enforced or only logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Exceeded {
    pub(crate) operation: Operation,
    pub(crate) mode: LimitMode,
}

impl Exceeded {
    /// Consul's name of the limit.
    pub(crate) const fn limit_type(self) -> &'static str {
        match self.operation {
            Operation::Read => "global/read",
            Operation::Write | Operation::Exempt => "global/write",
        }
    }

    pub(crate) fn is_enforced(self) -> bool {
        self.mode == LimitMode::Enforcing
    }
}

/// The rate limits of a server, which all its listeners share. They can be changed at run time.
///
/// While they are disabled, a call costs one relaxed atomic load.
pub struct RequestLimits<C: Clock = MonotonicClock> {
    enabled: AtomicBool,
    now: ArcSwap<Buckets<C>>,
    changing: Mutex<()>,
    leads: Box<dyn Fn() -> bool + Send + Sync>,
    clock: C,
}

impl RequestLimits {
    /// Creates limits with these rates.
    ///
    /// `leads` returns true if this server is the leader. It chooses the error for a rejected write: a follower tells
    /// the client to try another server, and the leader tells it to try again later.
    pub fn new(rates: RequestRates, leads: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self::with_clock(rates, leads, MonotonicClock)
    }

    /// True while this server is the leader.
    pub(crate) fn leads(&self) -> bool {
        (self.leads)()
    }
}

impl Default for RequestLimits {
    /// Creates disabled limits.
    fn default() -> Self {
        Self::new(RequestRates::default(), || false)
    }
}

impl<C: Clock + Clone> RequestLimits<C> {
    pub(crate) fn with_clock(rates: RequestRates, leads: impl Fn() -> bool + Send + Sync + 'static, clock: C) -> Self {
        let buckets = Buckets {
            rates,
            read: Arc::new(Bucket::new(rates.read_rate, &clock)),
            write: Arc::new(Bucket::new(rates.write_rate, &clock)),
        };
        Self {
            enabled: AtomicBool::new(buckets.counts()),
            now: ArcSwap::from_pointee(buckets),
            changing: Mutex::new(()),
            leads: Box::new(leads),
            clock,
        }
    }

    /// Rates that are in effect.
    pub fn rates(&self) -> RequestRates {
        self.now.load().rates
    }

    /// Changes the rates. The bucket of an unchanged rate keeps its state, and the bucket of a changed rate starts
    /// full.
    pub fn set(&self, rates: RequestRates) {
        let _guard = self.changing.lock();
        let before = self.now.load();
        let after = Buckets {
            rates,
            read: before.read.kept_or_new(before.rates.read_rate, rates.read_rate, &self.clock),
            write: before.write.kept_or_new(before.rates.write_rate, rates.write_rate, &self.clock),
        };
        let counts = after.counts();
        self.now.store(Arc::new(after));
        self.enabled.store(counts, Relaxed);
    }

    /// Counts a call. Returns the limit that it exceeds, if any.
    #[inline]
    pub(crate) fn count(&self, operation: Operation) -> Option<Exceeded> {
        if self.enabled.load(Relaxed) { self.take(operation) } else { None }
    }

    fn take(&self, operation: Operation) -> Option<Exceeded> {
        let now = self.now.load();
        (!now.of(operation)?.take()).then_some(Exceeded { operation, mode: now.rates.mode })
    }

    /// Returns the rejection for a call that exceeds a limit, or `None` if the limit is not enforced.
    pub(crate) fn refusal(&self, exceeded: Exceeded) -> Option<Rejected> {
        if !exceeded.is_enforced() {
            return None;
        }
        let only_leader_may = exceeded.operation == Operation::Write && (self.leads)();
        Some(if only_leader_may { Rejected::RateLimitedAtLeader } else { Rejected::RateLimited })
    }
}

/// The methods of [`RequestLimits`] for a server that also limits each caller.
pub trait RequestLimitsExt {
    /// Refunds a call that a caller's own limit has rejected, so that it does not use up the rate that all callers
    /// share.
    fn give_back(&self, operation: Operation);
}

impl<C: Clock + Clone> RequestLimitsExt for RequestLimits<C> {
    fn give_back(&self, operation: Operation) {
        if let Some(Bucket::Counted { returned, burst, .. }) = self.now.load().of(operation) {
            // `returned` counts the unused refunds, and is capped at the rate limit's burst size. At that cap, this refund is dropped.
            let _ = returned.try_update(Relaxed, Relaxed, |calls| (calls < burst.get()).then(|| calls + 1));
        }
    }
}

impl<C: Clock> fmt::Debug for RequestLimits<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RequestLimits").field(&self.now.load().rates).finish()
    }
}

struct Buckets<C: Clock> {
    rates: RequestRates,
    read: Arc<Bucket<C>>,
    write: Arc<Bucket<C>>,
}

impl<C: Clock> Buckets<C> {
    fn of(&self, operation: Operation) -> Option<&Bucket<C>> {
        match operation {
            Operation::Read => Some(&self.read),
            Operation::Write => Some(&self.write),
            Operation::Exempt => None,
        }
    }

    /// Returns whether any call can exceed a rate.
    fn counts(&self) -> bool {
        let is_any = |bucket: &Bucket<C>| matches!(bucket, Bucket::Any);
        self.rates.mode != LimitMode::Disabled && !(is_any(&self.read) && is_any(&self.write))
    }
}

enum Bucket<C: Clock> {
    /// Every call is allowed.
    Any,
    /// No call is allowed.
    Closed,
    Counted {
        limiter: RateLimiter<NotKeyed, InMemoryState, C, NoOpMiddleware<C::Instant>>,
        /// Number of refunded calls. `governor` has no refunds, so later calls use these up before they ask the
        /// limiter.
        returned: AtomicU32,
        burst: NonZeroU32,
    },
}

impl<C: Clock + Clone> Bucket<C> {
    fn new(rate: f64, clock: &C) -> Self {
        if rate.is_nan() || rate < 0.0 {
            return Self::Any;
        }
        if rate == 0.0 {
            return Self::Closed;
        }
        let period = Duration::try_from_secs_f64(rate.recip()).unwrap_or(PERIOD_MAX).min(PERIOD_MAX);
        // A period that rounds to zero nanoseconds means a rate so high that it is treated as unlimited.
        let Some(quota) = Quota::with_period(period) else { return Self::Any };
        let burst = burst(rate);
        let limiter = RateLimiter::direct_with_clock(quota.allow_burst(burst), clock.clone());
        Self::Counted { limiter, returned: AtomicU32::new(0), burst }
    }

    fn kept_or_new(self: &Arc<Self>, before: f64, after: f64, clock: &C) -> Arc<Self> {
        if before == after { Arc::clone(self) } else { Arc::new(Self::new(after, clock)) }
    }

    fn take(&self) -> bool {
        match self {
            Self::Any => true,
            Self::Closed => false,
            Self::Counted { limiter, returned, .. } => {
                returned.try_update(Relaxed, Relaxed, |calls| calls.checked_sub(1)).is_ok() || limiter.check().is_ok()
            }
        }
    }
}

/// Returns the burst of a rate: ten seconds' worth of whole calls, as in Consul. Unlike in Consul it is at least one.
/// Consul's burst is zero for a rate below 1, so it rejects every call.
pub(crate) fn burst(rate: f64) -> NonZeroU32 {
    let a_second = rate.trunc() as u32; // saturates at the largest `u32`
    NonZeroU32::new(a_second.saturating_mul(REQUEST_BURST_SECONDS)).unwrap_or(NonZeroU32::MIN)
}

#[cfg(test)]
mod tests;
