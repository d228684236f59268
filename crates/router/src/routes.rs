//! Request routing, as in Consul's `service-router` config entry. A route selects a group of traffic splits, within which the picker then
//! chooses a server.
//!
//! The route table is updated together with the server list, and each attempt consults it again. So a route never refers to the splits of
//! an outdated list, and a call that is waiting for a server follows a route that is corrected meanwhile.
mod headers; // the header changes of a split or a route

use std::{fmt::Debug, sync::Arc, time::Duration};

#[cfg(feature = "driver")]
use proconsul_netrpc::internal::Metadata;

#[cfg(feature = "grpc")]
pub use self::headers::HeaderChanges;
pub use self::headers::SplitHeaders;

/// Chooses the route of a call. The implementation is called while the client's server list is locked.
pub trait RouteTable: Debug + Send + Sync {
    /// Returns the action of the first route that matches.
    fn select(&self, request: RequestHead<'_>) -> Arc<RouteAction>;
}

/// The part of a call that routes match on.
#[derive(Clone, Copy)]
pub enum RequestHead<'a> {
    /// A request for a plain byte stream to a server. The router does not parse what is sent on it, so there is no method, path or header
    /// to match.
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
    /// The route's destination, as the [number](SplitGroup::number) of a group of traffic splits (weighted sets of servers).
    pub group: usize,
    /// The length of the path prefix that the route matched, and the text that replaces that prefix. If the length exceeds the path's
    /// length, the whole path is replaced.
    pub prefix_rewrite: Option<(usize, String)>,
    /// The route's header changes, which are applied after the split's header changes.
    pub headers: SplitHeaders,
    /// A timeout that applies separately to the wait for a server, to any stall of the upload, and to the time from the request's end to
    /// the response's end.
    pub request_timeout: Option<Duration>,
    /// Limits the time in which neither the request nor the response makes progress.
    pub idle_timeout: Option<Duration>,
}

/// Identifies the traffic splits (weighted sets of servers, such as 90% v1 and 10% v2) among which a routing rule divides its calls.
///
/// A call never moves to another group, even if no server of its group works.
#[derive(Clone, Debug)]
pub struct SplitGroup {
    /// The number by which a routing rule selects this group of traffic splits, counted from 0.
    pub number: usize,
    /// The routing rules. All groups of traffic splits in one server list share the same table.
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
    /// Applies `prefix_rewrite` to the request's path. As in Envoy, the query string is kept, and the header `x-envoy-original-path` gets
    /// the original path.
    pub(crate) fn rewrite_path(&self, head: &mut http::request::Parts) -> Result<(), http::Error> {
        let Some((length, replacement)) = &self.prefix_rewrite else { return Ok(()) };
        let (path, query) = (head.uri.path(), head.uri.query().map(|query| format!("?{query}")).unwrap_or_default());
        let rest = path.get(*length..).unwrap_or_default();
        // As in Consul's Envoy sidecar, the replacement `/` for the prefix `/v1` turns `/v1/count` into `/count`, and not into `//count`.
        let rest = rest.strip_prefix('/').filter(|_| replacement == "/").unwrap_or(rest);
        let rewritten = format!("{replacement}{rest}{query}");
        // A path may contain non-ASCII characters, so the header value is built from bytes.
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
