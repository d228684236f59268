//! Settings of a client and of one call.
use std::time::Duration;

use proconsul_router::internal::CALL_BACKOFF;
pub use proconsul_router::{DIAL_TIMEOUT, HOLD, IDLE_STREAMS_MAX};

use crate::{Backoff, SharedToken};

/// The default timeout of a call that is not a blocking query, for all of its attempts together. This is Consul's
/// `limits.rpc_client_timeout`.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The wait time of a blocking query that does not set one. This is Consul's `default_query_time`.
pub const DEFAULT_QUERY_TIME: Duration = Duration::from_secs(300);
/// Longest wait of a blocking query. Consul's `max_query_time`.
pub const MAX_QUERY_TIME: Duration = Duration::from_secs(600);
/// The most calls that a client has in flight for each datacenter that its requests name. Each call has its own yamux
/// stream.
pub const CALLS_MAX: usize = 4096;
/// Number of further calls that wait for a call in flight to finish. Any call beyond that is rejected at once.
pub const WAITING_MAX: usize = 16_384;

/// Settings of a client.
#[derive(Clone, Debug)]
pub struct Options {
    /// See [`CALL_TIMEOUT`]. Zero: no limit.
    pub call_timeout: Duration,
    /// See [`DIAL_TIMEOUT`].
    pub dial_timeout: Duration,
    /// How long a failed call is retried; see [`HOLD`]. Zero turns retries off.
    pub hold: Duration,
    /// See [`DEFAULT_QUERY_TIME`]; must equal the servers' setting.
    pub default_query_time: Duration,
    /// See [`MAX_QUERY_TIME`]; must equal the servers' setting.
    pub max_query_time: Duration,
    /// The backoff between the attempts of one call.
    pub backoff: Backoff,
    /// See [`CALLS_MAX`]; at least one.
    pub calls_max: usize,
    /// See [`WAITING_MAX`].
    pub waiting_max: usize,
    /// See [`IDLE_STREAMS_MAX`].
    pub idle_streams_max: usize,
    /// The source of random numbers for the jitter of the backoff. Tests can replace it.
    pub random: fn() -> u64,
    /// Settings of the yamux connection: keepalive, windows.
    pub yamux: proconsul_yamux::Config,
    /// Token of requests that have none of their own. `None`: they are anonymous.
    pub token: Option<SharedToken>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            call_timeout: CALL_TIMEOUT,
            dial_timeout: DIAL_TIMEOUT,
            hold: HOLD,
            default_query_time: DEFAULT_QUERY_TIME,
            max_query_time: MAX_QUERY_TIME,
            backoff: CALL_BACKOFF,
            calls_max: CALLS_MAX,
            waiting_max: WAITING_MAX,
            idle_streams_max: IDLE_STREAMS_MAX,
            random: || fastrand::u64(..),
            yamux: proconsul_yamux::Config::default(),
            token: None,
        }
    }
}

/// Settings of one call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallOptions {
    /// The timeout for all attempts together. It is sent with the call, so a proconsul server stops working on the call
    /// too. Zero means no limit.
    ///
    /// `None` selects [`Options::call_timeout`]. For a blocking query, it selects the query's wait time, plus the
    /// server's jitter, plus [`Options::hold`].
    pub timeout: Option<Duration>,
    /// Makes one attempt only.
    pub once: bool,
}

impl CallOptions {
    /// Returns options with this timeout. Zero means no limit.
    pub fn within(timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..Self::default() }
    }
}
