//! Default time limits of calls.
use std::time::Duration;

use proconsul_msgpack::Wire;
use proconsul_types::MethodRow;

/// Part of a query's wait that servers add at most, as jitter: queries which began together end apart.
const JITTER_PART: u32 = 16;

/// Time limits of calls. Consul's connection pool has the same rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeLimits {
    /// Of a call that does not block; zero: none. Consul's `limits.rpc_client_timeout`.
    pub call_timeout: Duration,
    /// On top of a query's wait, for a change of leader. Consul's `rpc_hold_timeout`.
    pub hold: Duration,
    /// Wait of a query that sets none. Consul's `default_query_time`.
    pub default_query_time: Duration,
    /// Longest wait of a query. Consul's `max_query_time`.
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
    /// In nanoseconds; zero or less: not set.
    max_query_time: i64,
}

fn wait_options(body: &[u8]) -> WaitOptions {
    proconsul_msgpack::from_slice(body).unwrap_or_default()
}

/// Returns whether a call of `row` with this body is a blocking query: it names the index of an earlier answer.
pub fn waits_for_news(row: &MethodRow, body: &[u8]) -> bool {
    row.blocking && wait_options(body).min_query_index > 0
}

impl TimeLimits {
    /// Returns the time limit of a call of `row` with this body; `None`: no limit. A blocking query gets its wait, the
    /// server's jitter, and the hold time.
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
