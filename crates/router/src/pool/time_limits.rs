//! Default time limits of calls.
use std::time::Duration;

use proconsul_msgpack::Wire;
use proconsul_types::MethodRow;

/// A server adds up to 1/16 of a blocking query's wait time as jitter, so that queries that began together do not end together.
const JITTER_PART: u32 = 16;

/// The settings from which a call's default timeout is computed, by the same rule as in Consul's connection pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeLimits {
    /// The timeout of a call that is not a blocking query, or zero for no timeout. This is Consul's `limits.rpc_client_timeout`.
    pub call_timeout: Duration,
    /// The time that is added to a blocking query's wait time, to allow for a leader election. This is Consul's `rpc_hold_timeout`.
    pub hold: Duration,
    /// The wait time of a blocking query that does not set one. This is Consul's `default_query_time`.
    pub default_query_time: Duration,
    /// The maximum wait time of a blocking query. This is Consul's `max_query_time`.
    pub max_query_time: Duration,
}

impl Default for TimeLimits {
    /// Consul's defaults.
    fn default() -> Self {
        Self {
            call_timeout: Duration::from_secs(60),
            hold: Duration::from_secs(7),
            default_query_time: Duration::from_secs(300),
            max_query_time: Duration::from_secs(600),
        }
    }
}

/// Wait options in a request's body; all other fields are skipped.
#[derive(Wire, Clone, Debug, Default)]
struct WaitOptions {
    min_query_index: u64,
    /// The requested wait time in nanoseconds. Zero or less means that it is not set.
    max_query_time: i64,
}

fn wait_options(body: &[u8]) -> WaitOptions {
    proconsul_msgpack::from_slice(body).unwrap_or_default()
}

/// Returns true if a call is a blocking query: its method (`row`) supports blocking, and its body sets `MinQueryIndex` to the index of an
/// earlier response.
pub fn waits_for_news(row: &MethodRow, body: &[u8]) -> bool {
    row.blocking && wait_options(body).min_query_index > 0
}

impl TimeLimits {
    /// Returns the timeout for a call with this request body, or `None` for no timeout. `row` describes the called method.
    ///
    /// A blocking query's timeout is the sum of its wait time, the server's maximum jitter, and an allowance for a leader election
    /// (`self.hold`).
    pub fn of(&self, row: &MethodRow, body: &[u8]) -> Option<Duration> {
        let waits = row.blocking.then(|| wait_options(body));
        match waits {
            Some(WaitOptions { min_query_index: 1.., max_query_time }) => {
                let asked = u64::try_from(max_query_time).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos);
                let wait = asked.unwrap_or(self.default_query_time).min(self.max_query_time);
                Some((wait + wait / JITTER_PART).saturating_add(self.hold))
            }
            _ => Some(self.call_timeout).filter(|limit| !limit.is_zero()),
        }
    }
}
