//! Settings of a router.
use std::time::Duration;

use crate::{Backoff, PoolOptions};

/// The default hold time: for how long after its first failure a call is retried. This is Consul's `rpc_hold_timeout`.
///
/// A blocking query gets this much time in addition to its wait.
pub const HOLD: Duration = Duration::from_secs(7);

/// The default backoff between the rounds of attempts of one call.
pub const CALL_BACKOFF: Backoff = Backoff { first: Duration::from_millis(50), most: Duration::from_secs(2) };

/// Settings of a router.
#[derive(Clone, Copy, Debug)]
pub struct RouterOptions {
    /// Settings of the router's connection pool.
    pub pool: PoolOptions,
    /// For how long a failing call is retried: see [`HOLD`]. With zero, only transparent retries and the retries of a retry policy remain.
    pub hold: Duration,
    /// Backoff before a retry, once the call has failed at every server of its datacenter.
    pub backoff: Backoff,
    /// Seed for the jitter of backoffs.
    pub seed: u64,
}

impl Default for RouterOptions {
    fn default() -> Self {
        Self { pool: PoolOptions::default(), hold: HOLD, backoff: CALL_BACKOFF, seed: fastrand::u64(..) }
    }
}
