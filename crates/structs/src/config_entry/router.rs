//! The `service-router` config entry, which routes the HTTP requests to a service by their path, headers, query parameters or method.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, HttpHeaderModifiers};
use crate::{GoDuration, List, Map, raft::RaftIndex};

/// The `service-router` config entry, which routes the HTTP requests to a service by their path, headers, query parameters or method.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceRouter {
    /// The kind of the config entry, which is `service-router`.
    pub kind: ConfigEntryKind,
    /// The name of the service whose requests are routed.
    pub name: GoStr,
    /// The routes, in order. The first route that matches a request is used. A request that matches no route goes to the service itself.
    pub routes: List<ServiceRoute>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Hash of the config entry's content, which the server computes when it stores the entry. Zero if it has not been computed.
    pub hash: u64,
    /// The Raft indexes at which the config entry was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// One route of a `service-router`: the criteria that a request must match, and the destination of matching requests.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceRoute {
    /// The criteria that a request must match to take this route. If unset, every request matches.
    #[wire("Match")]
    pub matching: Option<ServiceRouteMatch>,
    /// Where matching requests are sent. If unset, they go to the service that the router is named after.
    pub destination: Option<ServiceRouteDestination>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The criteria that a request must match to take a route of a `service-router`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceRouteMatch {
    /// The criteria for the path, headers, query parameters and method of an HTTP request.
    #[wire("HTTP")]
    pub http: Option<ServiceRouteHttpMatch>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Match criteria for an HTTP request, which must meet all that are set. At most one of the three path fields may be set.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceRouteHttpMatch {
    /// Matches a request whose path equals this value.
    pub path_exact: GoStr,
    /// Matches a request whose path starts with this value.
    pub path_prefix: GoStr,
    /// Matches a request whose path matches this regular expression.
    pub path_regex: GoStr,
    /// If true, `path_exact` and `path_prefix` are compared case-insensitively. Does not affect `path_regex`.
    pub case_insensitive: bool,
    /// Criteria for the request's headers, all of which must match.
    pub header: List<ServiceRouteHttpMatchHeader>,
    /// Criteria for the request's URL query parameters, all of which must match.
    pub query_param: List<ServiceRouteHttpMatchQueryParam>,
    /// The HTTP methods that match. If empty, every method matches.
    pub methods: List<GoStr>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A route's criterion for one HTTP request header. Exactly one of `present`, `exact`, `prefix`, `suffix` and `regex` must be set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceRouteHttpMatchHeader {
    /// The name of the header to match.
    pub name: GoStr,
    /// If true, matches when the header is present, whatever its value.
    pub present: bool,
    /// Matches when the header's value equals this value.
    pub exact: GoStr,
    /// Matches when the header's value starts with this value.
    pub prefix: GoStr,
    /// Matches when the header's value ends with this value.
    pub suffix: GoStr,
    /// Matches when the header's value matches this regular expression.
    pub regex: GoStr,
    /// If true, the result is inverted, so the criterion is met when the header does not match.
    pub invert: bool,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A route's criterion for one URL query parameter. Exactly one of `present`, `exact` and `regex` must be set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceRouteHttpMatchQueryParam {
    /// The name of the query parameter to match.
    pub name: GoStr,
    /// If true, matches when the query parameter is present, whatever its value.
    pub present: bool,
    /// Matches when the query parameter's value equals this value.
    pub exact: GoStr,
    /// Matches when the query parameter's value matches this regular expression.
    pub regex: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The service that a route sends matching requests to, with the rewrites, timeouts and retries that apply to those requests.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceRouteDestination {
    /// The destination service. If empty, the service that the router is named after is used.
    pub service: GoStr,
    /// A subset of the target service, as defined in its `service-resolver`. If empty, the service's default subset is used.
    pub service_subset: GoStr,
    /// The namespace of the destination service. Namespaces are a Consul Enterprise feature, but proconsul stores a value given here.
    pub namespace: GoStr,
    /// The admin partition of the destination service. Partitions are a Consul Enterprise feature, but proconsul stores a value given
    /// here.
    pub partition: GoStr,
    /// Replaces the matched path prefix, or the whole path after an exact match, before the request is forwarded. If empty, the path is
    /// unchanged.
    pub prefix_rewrite: GoStr,
    /// The timeout for a whole request, including retries. Zero means the proxy's default.
    pub request_timeout: GoDuration,
    /// How long a request's stream may be idle before it times out. Zero means the proxy's default.
    pub idle_timeout: GoDuration,
    /// The maximum number of retries of a request whose failure matches `retry_on_connect_failure`, `retry_on` or
    /// `retry_on_status_codes`.
    pub num_retries: u32,
    /// If true, a request is retried when connecting to the upstream service fails.
    pub retry_on_connect_failure: bool,
    /// Envoy's retry conditions under which a request is retried, such as `5xx` or `reset`.
    pub retry_on: List<GoStr>,
    /// HTTP response status codes that trigger a retry.
    pub retry_on_status_codes: List<u32>,
    /// Headers to add, set or remove on the HTTP request before it is forwarded to the service.
    pub request_headers: Option<HttpHeaderModifiers>,
    /// Headers to add, set or remove on the service's HTTP response before it is returned to the client.
    pub response_headers: Option<HttpHeaderModifiers>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
