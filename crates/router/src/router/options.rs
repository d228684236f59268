//! Settings of a router.
use std::time::Duration;

use crate::{Backoff, PoolOptions};

/// Time after its first failure for which a call is made again; a blocking query has as much on top of its wait. Consul's
/// `rpc_hold_timeout`.
pub const HOLD: Duration = Duration::from_secs(7);

/// Pauses between attempts of one call.
pub const CALL_BACKOFF: Backoff = Backoff { first: Duration::from_millis(50), most: Duration::from_secs(2) };

/// Settings of a router.
#[derive(Clone, Copy, Debug)]
pub struct RouterOptions {
    /// Settings of its sessions.
    pub pool: PoolOptions,
    /// See [`HOLD`]. Zero: no call is made again.
    pub hold: Duration,
    /// Pauses of a call after every server of its datacenter has failed it.
    pub backoff: Backoff,
    /// Seed of the random part of pauses.
    pub seed: u64,
}

impl Default for RouterOptions {
    fn default() -> Self {
        Self { pool: PoolOptions::default(), hold: HOLD, backoff: CALL_BACKOFF, seed: fastrand::u64(..) }
    }
}
