//! Matches requests against the routes of a `service-router` config entry, with the same results as an Envoy sidecar.
//!
//! Header values and regular expressions are compared in the same way as for intentions (Consul's authorization rules). The other rules
//! differ, because an intention can deny an ambiguous request, but a router must choose a route for it. So paths and queries are matched
//! without percent-decoding, and the values of a repeated header are joined.
use std::{borrow::Cow, fmt, sync::Arc};

use proconsul_router::internal::{RequestHead, RouteAction, RouteTable};
use serde::Deserialize;
use serde_json::Value;

use super::{duration, headers, text};
use crate::{
    Error,
    agent::or_default,
    intentions::permission::{HeaderCondition, Match, Pattern},
};

/// The path prefix of the gRPC health service. Its calls are exempt from the request and idle timeouts that a `service-router` sets.
const HEALTH_SERVICE: &str = "/grpc.health.v1.Health/";

/// The route table of one service. The first route that matches a request is used.
pub(super) struct Routes {
    pub(super) routes: Vec<Route>,
    /// The action for raw connections, and for requests that match no route. If the service has no `service-router`, it carries the
    /// `service-resolver`'s request timeout.
    pub(super) fallback: Arc<RouteAction>,
}

pub(super) struct Route {
    conditions: Conditions,
    action: Arc<RouteAction>,
    /// The route's action without its path rewrite, header changes and timeouts. It is used for net/rpc calls and raw connections, to which
    /// only the destination applies.
    pub(super) destination: Arc<RouteAction>,
    pub(super) matches_everything: bool,
}

impl Route {
    pub(super) fn read(definition: &Value, group: usize) -> Result<Self, Error> {
        let (http, destination) = (&definition["Match"]["HTTP"], &definition["Destination"]);
        let conditions: Conditions =
            or_default(http).map_err(|error| Error::Response(format!("a route is malformed: {error}")))?;
        let Conditions { path_exact, path_prefix, header, query_param, methods, .. } = &conditions;
        let path_regex = text(&http["PathRegex"]);
        // The number of bytes of the path that `PrefixRewrite` replaces. A route without a path condition has the prefix `/`, and an exact
        // or regex match covers the whole path.
        let matched =
            if path_exact.is_empty() && path_regex.is_empty() { path_prefix.len().max(1) } else { usize::MAX };
        let rewrite = text(&destination["PrefixRewrite"]);
        let action = RouteAction {
            group,
            prefix_rewrite: (!rewrite.is_empty()).then(|| (matched, rewrite.to_owned())),
            headers: headers::read(destination).0,
            request_timeout: duration(&destination["RequestTimeout"]),
            idle_timeout: duration(&destination["IdleTimeout"]),
        };
        let has_any_path = matched == 1 || matches!(path_regex, ".*" | "/.*");
        Ok(Self {
            matches_everything: has_any_path && header.is_empty() && query_param.is_empty() && methods.is_empty(),
            conditions,
            action: Arc::new(action),
            destination: Arc::new(RouteAction { group, ..RouteAction::default() }),
        })
    }
}

impl RouteTable for Routes {
    fn select(&self, head: RequestHead<'_>) -> Arc<RouteAction> {
        let request = match head {
            RequestHead::Connection => return Arc::clone(&self.fallback),
            RequestHead::NetRpc { method, .. } => {
                let (service, method) = method.rsplit_once('.').unwrap_or_default();
                Request { head, method: "POST", path: format!("/{service}/{method}").into(), query: None }
            }
            RequestHead::Http(it) => {
                Request { head, method: it.method.as_str(), path: it.uri.path().into(), query: it.uri.query() }
            }
        };
        let action = match self.routes.iter().find(|route| route.conditions.hold_for(&request)) {
            Some(route) if matches!(head, RequestHead::Http(_)) => &route.action,
            Some(route) => &route.destination,
            None => &self.fallback,
        };
        if request.path.starts_with(HEALTH_SERVICE) {
            return Arc::new(RouteAction { request_timeout: None, idle_timeout: None, ..RouteAction::clone(action) });
        }
        Arc::clone(action)
    }
}

/// Prints only the number of routes, because their conditions and header changes may contain secrets.
impl fmt::Debug for Routes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Routes").field("count", &self.routes.len()).finish_non_exhaustive()
    }
}

/// An HTTP request or a net/rpc call, presented as an HTTP request so that routes can be matched against it.
struct Request<'r> {
    head: RequestHead<'r>,
    method: &'r str,
    path: Cow<'r, str>,
    query: Option<&'r str>,
}

impl Request<'_> {
    /// Returns all values of the header `name` joined with commas, or `None` if it is missing. The values of `cookie` are joined with
    /// semicolons instead (RFC 9113, 8.2.3).
    fn header(&self, name: &str) -> Option<Vec<u8>> {
        let values: Vec<&[u8]> = match (&*name.to_ascii_lowercase(), self.head) {
            (":method", _) => return Some(self.method.into()),
            (":path", _) => return Some(Vec::from_iter([&*self.path].into_iter().chain(self.query)).join("?").into()),
            (":authority" | "host", RequestHead::Http(head)) => {
                let host = head.headers.get("host").map(|host| host.as_bytes());
                Vec::from_iter(host.or(head.uri.authority().map(|authority| authority.as_str().as_bytes())))
            }
            (name, RequestHead::Http(head)) => head.headers.get_all(name).iter().map(|it| it.as_bytes()).collect(),
            (name, RequestHead::NetRpc { metadata, token, .. }) => {
                metadata.values(name).chain(token.filter(|_| name == "x-consul-token")).map(str::as_bytes).collect()
            }
            (_, RequestHead::Connection) => Vec::new(),
        };
        let separator: &[u8] = if name.eq_ignore_ascii_case("cookie") { b"; " } else { b"," };
        (!values.is_empty()).then(|| values.join(separator))
    }

    /// Returns the first value of a query parameter, without decoding it.
    fn parameter(&self, name: &str) -> Option<&str> {
        let mut pairs = self.query?.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.find_map(|(key, value)| (key == name).then_some(value))
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Conditions {
    path_exact: String,
    path_prefix: String,
    path_regex: Pattern,
    /// Whether `path_exact` and `path_prefix` are compared without regard to ASCII case. It does not affect `path_regex`.
    case_insensitive: bool,
    #[serde(deserialize_with = "or_default")]
    header: Vec<HeaderCondition>,
    /// The conditions on query parameters. They reuse the type for header conditions, whose fields are a superset of theirs.
    #[serde(deserialize_with = "or_default")]
    query_param: Vec<HeaderCondition>,
    #[serde(deserialize_with = "or_default")]
    methods: Vec<String>,
}

impl Conditions {
    fn hold_for(&self, request: &Request<'_>) -> bool {
        self.match_path(&request.path)
            && (self.methods.is_empty() || self.methods.iter().any(|method| method == request.method))
            && self.header.iter().all(|it| holds(it, request.header(&it.name).as_deref()))
            && self.query_param.iter().all(|it| holds(it, request.parameter(&it.name).map(str::as_bytes)))
    }

    fn match_path(&self, path: &str) -> bool {
        let equals = |part: &str, text: &str| part == text || self.case_insensitive && part.eq_ignore_ascii_case(text);
        (self.path_exact.is_empty() || equals(path, &self.path_exact))
            && path.get(..self.path_prefix.len()).is_some_and(|start| equals(start, &self.path_prefix))
            && self.path_regex.matches(path.as_bytes()) == Match::Yes
    }
}

/// Returns true if `value`, the value of a header or query parameter, meets the condition. A missing value fails every condition except a
/// test for presence, even if the condition is inverted.
fn holds(condition: &HeaderCondition, value: Option<&[u8]>) -> bool {
    if condition.present {
        return value.is_some() != condition.invert;
    }
    value.is_some_and(|value| condition.matches(value) == Match::from(!condition.invert))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn table(definition: &Value) -> Routes {
        Routes { routes: vec![Route::read(definition, 1).unwrap()], fallback: Arc::default() }
    }

    /// Returns the action that `table` selects for a request. `request` lists the method, the URI and any values of the header `x`,
    /// separated by spaces.
    fn select(table: &Routes, request: &str) -> Arc<RouteAction> {
        let mut words = request.split(' ');
        let head = http::Request::builder().method(words.next().unwrap()).uri(words.next().unwrap());
        let head = words.fold(head, |head, value| head.header("x", value));
        table.select(RequestHead::Http(&head.body(()).unwrap().into_parts().0))
    }

    #[test]
    fn requests_match_as_in_envoy() {
        let header = |condition| json!({"Header": [condition]});
        for (http, matching, others) in [
            (json!({"PathExact": "/a"}), "GET /a?b", "GET /a/|GET /A|GET /%61"),
            (json!({"PathPrefix": "/a", "CaseInsensitive": true}), "GET /Ab", "GET /|GET //a"),
            (json!({"PathRegex": "/a+", "CaseInsensitive": true}), "GET /aa?b", "GET /ab|GET /A"),
            (json!({"Methods": ["PUT", "GET"], "PathPrefix": "/a"}), "PUT /a", "POST /a|PUT /b"),
            (header(json!({"Name": "X", "Exact": "a,b"})), "GET / a b|GET / a,b", "GET / a|GET /"),
            (header(json!({"Name": "x", "Suffix": "a", "Invert": true})), "GET / a b", "GET / ba|GET /"),
            (header(json!({"Name": "x", "Present": true, "Invert": true})), "GET /", "GET / a"),
            (header(json!({"Name": "host", "Exact": "a"})), "GET http://a/", "GET http://b/"),
            (header(json!({"Name": ":path", "Exact": "/a?b"})), "GET /a?b", "GET /a"),
            (json!({"QueryParam": [{"Name": "q", "Exact": "a"}]}), "GET /?p&q=a&q=b", "GET /?q=b&q=a|GET /?q=%61"),
            (json!({"QueryParam": [{"Name": "q", "Present": true}]}), "GET /?q", "GET /?Q|GET /"),
        ] {
            let table = table(&json!({"Match": {"HTTP": http}}));
            assert!(!table.routes[0].matches_everything, "{http}");
            for (requests, group) in [(matching, 1), (others, 0)] {
                requests.split('|').for_each(|it| assert_eq!(select(&table, it).group, group, "{http}: {it}"));
            }
        }
    }

    #[test]
    fn a_route_on_a_cookie_matches_its_parts() {
        let table =
            table(&json!({"Match": {"HTTP": {"Header": [{"Name": "Cookie", "Regex": "(.*; )?beta=1(;.*)?"}]}}}));
        let head = http::Request::builder().header("cookie", "a=b").header("cookie", "beta=1").header("cookie", "c=d");
        assert_eq!(table.select(RequestHead::Http(&head.body(()).unwrap().into_parts().0)).group, 1);
    }

    #[test]
    fn a_routes_timeout_spares_health_checks_and_netrpc() {
        let table = table(&json!({"Destination": {"RequestTimeout": "1m0.5s", "IdleTimeout": "-1s"}}));
        let timeouts = |it: Arc<RouteAction>| (it.group, it.request_timeout.map(|it| it.as_millis()), it.idle_timeout);
        assert_eq!(timeouts(select(&table, "GET /")), (1, Some(60_500), None));
        assert_eq!(timeouts(select(&table, "POST /grpc.health.v1.Health/Watch")), (1, None, None));
        let call = RequestHead::NetRpc {
            method: "Shop.Buy",
            metadata: proconsul_router::internal::Metadata::NONE,
            token: None,
        };
        assert_eq!(timeouts(table.select(call)), (1, None, None));
    }
}
