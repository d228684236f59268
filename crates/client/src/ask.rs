//! Extension traits with builder methods that set the ACL token, the datacenter and the query options of a Consul RPC request.
use std::time::Duration;

use proconsul_msgpack::GoStr;
use proconsul_structs::{HasCaller, HasQueryOptions, Token};

use crate::shared_token::for_request;

/// Sets the token and the datacenter of a request.
pub trait Ask: HasCaller + Sized {
    /// Makes the request with this token instead of the client's. An empty token is anonymous.
    #[must_use]
    fn with_token(mut self, secret: impl Into<GoStr>) -> Self {
        *self.token_mut() = for_request(&Token::new(secret));
        self
    }

    /// Sends the request to this datacenter; the server that receives it forwards it.
    #[must_use]
    fn in_datacenter(mut self, name: impl Into<GoStr>) -> Self {
        *self.datacenter_mut() = name.into();
        self
    }
}

impl<T: HasCaller> Ask for T {}

/// Builder methods that set a read request's consistency mode, its filter expression, and its blocking query (long poll) options.
pub trait AskQuery: HasQueryOptions + Sized {
    /// Allows any server to reply from its local state, however old that is. This is faster, and works without a
    /// leader.
    #[must_use]
    fn stale(mut self) -> Self {
        let options = self.options_mut();
        (options.allow_stale, options.require_consistent) = (true, false);
        self
    }

    /// Makes the leader confirm its leadership with a quorum before it replies. This is slower, and never returns stale
    /// data.
    #[must_use]
    fn consistent(mut self) -> Self {
        let options = self.options_mut();
        (options.allow_stale, options.require_consistent) = (false, true);
        self
    }

    /// Keeps only entries that match this expression, for example `Service.Port == 80`.
    #[must_use]
    fn filter(mut self, expression: impl Into<GoStr>) -> Self {
        self.options_mut().filter = expression.into();
        self
    }

    /// Makes this a blocking query, which the server holds until the result's index is greater than `index`. A
    /// [`Watch`](crate::Watch) sets this for you.
    #[must_use]
    fn newer_than(mut self, index: u64) -> Self {
        self.options_mut().min_query_index = index;
        self
    }

    /// Limits how long a blocking query waits. After that time, the server replies with the unchanged result.
    ///
    /// Servers cap this time, and add a random jitter of up to a sixteenth of it.
    #[must_use]
    fn wait(mut self, at_most: Duration) -> Self {
        self.options_mut().max_query_time = at_most.into();
        self
    }
}

impl<T: HasQueryOptions> AskQuery for T {}

#[cfg(test)]
mod tests {
    use proconsul_structs::{RpcInfo, kvs::KeyRequest, kvs::KvsRequest};

    use super::*;

    #[test]
    fn a_request_is_filled_in_while_it_is_written() {
        let request = KeyRequest { key: "a".into(), ..KeyRequest::default() };
        let request = request.with_token("secret").in_datacenter("dc2").consistent().stale().filter("Flags == 1");
        let request = request.newer_than(7).wait(Duration::from_secs(30));
        let options = request.query_options().expect("a query");
        assert_eq!((options.allow_stale, options.require_consistent), (true, false), "the last one holds");
        assert_eq!((options.min_query_index, options.max_query_time.0), (7, 30_000_000_000));
        assert_eq!(options.filter, "Flags == 1");
        assert_eq!(request.datacenter, "dc2");
        assert_eq!(*options.token.reveal(), "secret");
        assert!(!format!("{request:?}").contains("secret"));
        assert!(!KvsRequest::default().with_token("x").write_request.token.is_anonymous());
    }
}
