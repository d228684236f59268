//! Settings of a router.
use std::time::Duration;

use crate::{Backoff, PoolOptions, RequestExtras};

/// Time after its first failure for which a call is made again; a blocking query has as much on top of its wait. Consul's
/// `rpc_hold_timeout`.
pub const HOLD: Duration = Duration::from_secs(7);

/// Pauses between attempts of one call.
pub const CALL_BACKOFF: Backoff = Backoff { first: Duration::from_millis(50), most: Duration::from_secs(2) };

/// Attempts that a call may have. In every case, a call that is not repeatable is made again only if no server can have applied it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Persistence {
    /// Attempts go on, with pauses, for the [hold time](RouterOptions::hold), or until the datacenter
    /// [is down](crate::Directory::is_down).
    #[default]
    Hold,
    /// Each server is tried once, without a pause.
    EachServerOnce,
    /// There is one attempt.
    Once,
    /// No attempt follows a failure, but the call may go to another server while its server is suspected.
    UntilFailure,
}

/// Options of one call, for [`Router::send`](crate::Router::send).
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct SendOptions<'a> {
    /// Attempts that the call may have.
    pub persistence: Persistence,
    /// A hash from [`key_of`](crate::key_of). Calls with the same key go to the same server, for as long as it is listed and healthy.
    pub key: Option<u64>,
    /// The call stays with one server although it is repeatable, so that successive blocking queries see one server's state.
    pub is_sticky: bool,
    /// Additions to the request's header.
    #[doc(hidden)]
    pub extras: Option<&'a RequestExtras>,
}

impl From<Persistence> for SendOptions<'_> {
    fn from(persistence: Persistence) -> Self {
        Self { persistence, ..Self::default() }
    }
}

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
