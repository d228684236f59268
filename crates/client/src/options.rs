//! The settings of a client and of a single call, such as timeouts, retries and concurrency limits, with their default values.
use std::time::Duration;

use proconsul_router::internal::CALL_BACKOFF;
pub use proconsul_router::{DIAL_TIMEOUT, HOLD, IDLE_STREAMS_MAX};

use crate::{Backoff, SharedToken};

/// The default timeout of a call that is not a blocking query, for all of its attempts together. This is Consul's
/// `limits.rpc_client_timeout`.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The wait time of a blocking query that does not set one. This is Consul's `default_query_time`.
pub const DEFAULT_QUERY_TIME: Duration = Duration::from_secs(300);
/// The default upper limit on the wait time of a blocking query (a long poll). This is Consul's `max_query_time`.
pub const MAX_QUERY_TIME: Duration = Duration::from_secs(600);
/// The default maximum number of calls that a client has in flight for each datacenter that its requests name. Each call has its own yamux
/// stream.
pub const CALLS_MAX: usize = 4096;
/// The default maximum number of calls that may queue for a datacenter while its limit on calls in flight is reached. Any further call is
/// rejected at once.
pub const WAITING_MAX: usize = 16_384;

/// Settings of a client.
#[derive(Clone, Debug)]
pub struct Options {
    /// The timeout of a call that is not a blocking query, for all attempts together. Zero means no limit. The default is [`CALL_TIMEOUT`].
    pub call_timeout: Duration,
    /// The timeout for connecting to a server. The default is [`DIAL_TIMEOUT`].
    pub dial_timeout: Duration,
    /// How long a failed call is retried; see [`HOLD`]. Zero turns retries off.
    pub hold: Duration,
    /// The time for which the servers hold a blocking query that sets no wait time. It must equal the servers' setting. The default is
    /// [`DEFAULT_QUERY_TIME`].
    pub default_query_time: Duration,
    /// The servers' upper limit on the wait time of a blocking query. It must equal the servers' setting. The default is
    /// [`MAX_QUERY_TIME`].
    pub max_query_time: Duration,
    /// The backoff between the attempts of one call.
    pub backoff: Backoff,
    /// The maximum number of calls in flight for each datacenter. Zero is treated as one. The default is [`CALLS_MAX`].
    pub calls_max: usize,
    /// The maximum number of calls that may queue for a datacenter while `calls_max` is reached. The default is [`WAITING_MAX`].
    pub waiting_max: usize,
    /// The maximum number of idle yamux streams that a connection keeps for reuse. The default is [`IDLE_STREAMS_MAX`].
    pub idle_streams_max: usize,
    /// The source of random numbers for the jitter of the backoff. Tests can replace it.
    pub random: fn() -> u64,
    /// The settings of yamux, the stream multiplexer on each connection, such as its keepalive and its flow-control windows.
    pub yamux: proconsul_yamux::Config,
    /// The ACL token for requests that do not set a token. With `None`, such requests are anonymous.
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
    /// If true, the call is not retried with backoff, and is not treated as repeatable. A `Cluster` may still try each of its servers once.
    pub once: bool,
}

impl CallOptions {
    /// Returns options with this timeout. Zero means no limit.
    pub fn within(timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..Self::default() }
    }
}
