//! Routes, as in a `service-router`. A route chooses the group of splits that the picker then works on.
//!
//! The table arrives with the servers, and each attempt consults it. So a route never refers to the splits of another
//! list, and a call that waits for a server follows a route that is corrected meanwhile.
mod headers; // the header changes of a split or a route

use std::{fmt::Debug, sync::Arc, time::Duration};

#[cfg(feature = "driver")]
use proconsul_netrpc::internal::Metadata;

#[cfg(feature = "grpc")]
pub use self::headers::HeaderChanges;
pub use self::headers::SplitHeaders;

/// Chooses the route of a call. It runs while the list of servers is locked.
pub trait RouteTable: Debug + Send + Sync {
    /// Returns the action of the first route that matches.
    fn select(&self, request: RequestHead<'_>) -> Arc<RouteAction>;
}

/// The part of a call that routes match on.
#[derive(Clone, Copy)]
pub enum RequestHead<'a> {
    /// A connection, whose requests are unknown.
    Connection,
    /// A net/rpc call.
    NetRpc {
        /// The method, as `Service.Method`.
        method: &'a str,
        /// The call's metadata.
        #[cfg(feature = "driver")]
        metadata: &'a Metadata,
        /// The call's token.
        token: Option<&'a str>,
    },
    /// A gRPC call, or a request of plain HTTP.
    #[cfg(feature = "grpc")]
    Http(&'a http::request::Parts),
}

/// What a route does with its calls.
#[derive(Clone, Debug, Default)]
pub struct RouteAction {
    /// The [number](SplitGroup::number) of the destination's splits.
    pub group: usize,
    /// The length of the path's matched prefix, and its replacement. A greater length stands for the whole path.
    pub prefix_rewrite: Option<(usize, String)>,
    /// Header changes, which are applied after the split's.
    pub headers: SplitHeaders,
    /// Limits the wait for a server, a stall of the upload, and the time from the request's end to the response's end.
    pub request_timeout: Option<Duration>,
    /// Limits the time in which neither the request nor the response makes progress.
    pub idle_timeout: Option<Duration>,
}

/// The splits of one destination. A call never leaves its group, even if none of its servers works.
#[derive(Clone, Debug)]
pub struct SplitGroup {
    /// Groups are numbered from 0.
    pub number: usize,
    /// The routes, which are the same for all groups of a list.
    pub table: Arc<dyn RouteTable>,
}

impl PartialEq for SplitGroup {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number && Arc::ptr_eq(&self.table, &other.table)
    }
}

impl Eq for SplitGroup {}

#[cfg(feature = "grpc")]
impl RouteAction {
    /// Rewrites the prefix of the path. As in Envoy, the query stays, and a header keeps the original path.
    pub(crate) fn rewrite_path(&self, head: &mut http::request::Parts) -> Result<(), http::Error> {
        let Some((length, replacement)) = &self.prefix_rewrite else { return Ok(()) };
        let (path, query) = (head.uri.path(), head.uri.query().map(|query| format!("?{query}")).unwrap_or_default());
        let rest = path.get(*length..).unwrap_or_default();
        // As in a sidecar, the replacement `/` turns `/v1/count` into `/count`, and not into `//count`.
        let rest = rest.strip_prefix('/').filter(|_| replacement == "/").unwrap_or(rest);
        let rewritten = format!("{replacement}{rest}{query}");
        // A path may have UTF-8, which a header takes only as bytes.
        head.headers.try_insert("x-envoy-original-path", format!("{path}{query}").into_bytes().try_into()?)?;
        head.uri = http::uri::Builder::from(head.uri.clone()).path_and_query(rewritten).build()?;
        Ok(())
    }
}

#[cfg(all(test, feature = "grpc"))]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_that_is_replaced_by_a_slash_leaves_one_slash() {
        let action = RouteAction { prefix_rewrite: Some((3, "/".into())), ..RouteAction::default() };
        for (path, rewritten) in [("/v1/count?a", "/count?a"), ("/v1", "/"), ("/v1x", "/x")] {
            let (mut head, ()) = http::Request::get(path).body(()).unwrap().into_parts();
            action.rewrite_path(&mut head).unwrap();
            assert_eq!(head.uri, rewritten);
        }
    }

    #[test]
    fn a_path_with_utf_8_is_rewritten() {
        let action = RouteAction { prefix_rewrite: Some((4, "/new".into())), ..RouteAction::default() };
        let (mut head, ()) = http::Request::get("/old/é?a=b").body(()).unwrap().into_parts();
        action.rewrite_path(&mut head).unwrap();
        assert_eq!(head.uri, "/new/é?a=b");
        assert_eq!(head.headers["x-envoy-original-path"].as_bytes(), "/old/é?a=b".as_bytes());
    }
}
