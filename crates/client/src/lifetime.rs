//! Computes the default timeout of an RPC call, which depends on whether the call is a blocking query (a long poll).
use std::time::Duration;

use proconsul_router::internal::TimeLimits;
use proconsul_types::MethodRow;

use crate::Options;

/// Returns the default timeout for a call of the method that `row` describes, with this request body. `None` means no limit.
///
/// A blocking query gets its wait time, plus the server's jitter, plus the time allowed for a leader election ([`Options::hold`]). Any
/// other call gets [`Options::call_timeout`].
pub fn lifetime(row: &MethodRow, body: &[u8], options: &Options) -> Option<Duration> {
    let Options { call_timeout, hold, default_query_time, max_query_time, .. } = *options;
    TimeLimits { call_timeout, hold, default_query_time, max_query_time }.of(row, body)
}

#[cfg(test)]
mod tests {
    use proconsul_structs::{Method, kvs::KeyRequest, methods::kvs, query::QueryOptions};

    use super::*;

    fn of(index: u64, wait_secs: u64, options: &Options) -> Option<u64> {
        let query_options = QueryOptions {
            min_query_index: index,
            max_query_time: Duration::from_secs(wait_secs).into(),
            ..QueryOptions::default()
        };
        let body = proconsul_msgpack::to_vec(&KeyRequest { query_options, ..KeyRequest::default() }).expect("a body");
        lifetime(kvs::Get::ROW, &body, options).map(|limit| limit.as_secs())
    }

    #[test]
    fn a_query_that_waits_has_its_wait_and_more() {
        let options = Options::default();
        assert_eq!(of(0, 160, &options), Some(60), "no index: it does not wait");
        assert_eq!(of(7, 160, &options), Some(160 + 10 + 7));
        assert_eq!(of(7, 0, &options), Some(300 + 18 + 7), "the server's default");
        assert_eq!(of(7, 86_400, &options), Some(600 + 37 + 7), "the server's longest");
    }

    #[test]
    fn no_limit_is_none() {
        let options = Options { call_timeout: Duration::ZERO, ..Options::default() };
        assert_eq!(of(0, 0, &options), None);
        assert_eq!(lifetime(kvs::Apply::ROW, b"\xc1", &options), None, "a body that is no request");
    }
}
