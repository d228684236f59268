//! `service-router`: routes for the requests to a service.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, HttpHeaderModifiers};
use crate::{GoDuration, List, Map, raft::RaftIndex};

/// `service-router`: routes for the HTTP requests to a service, under the service's name.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceRouter {
    /// `service-router`.
    pub kind: ConfigEntryKind,
    /// The service.
    pub name: GoStr,
    /// The routes, of which the first that fits counts. A request that fits none goes to the service itself.
    pub routes: List<ServiceRoute>,
    /// Metadata.
    pub meta: Map<GoStr>,
    /// A digest of its content, which the server makes. Zero: none made yet.
    pub hash: u64,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// One route: conditions on requests, and their destination.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceRoute {
    /// Requests that it matches. Nil: all.
    #[wire("Match")]
    pub matching: Option<ServiceRouteMatch>,
    /// Destination of the requests. Nil: the service itself.
    pub destination: Option<ServiceRouteDestination>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Requests that a route matches.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceRouteMatch {
    /// Conditions on an HTTP request.
    #[wire("HTTP")]
    pub http: Option<ServiceRouteHttpMatch>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Conditions on an HTTP request. At most one of the paths is set; all that is set must match.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceRouteHttpMatch {
    /// The whole path.
    pub path_exact: GoStr,
    /// Beginning of the path.
    pub path_prefix: GoStr,
    /// A regular expression for the path.
    pub path_regex: GoStr,
    /// Compares paths without regard to case; does not apply to a regular expression.
    pub case_insensitive: bool,
    /// Header fields.
    pub header: List<ServiceRouteHttpMatchHeader>,
    /// Parameters of the query.
    pub query_param: List<ServiceRouteHttpMatchQueryParam>,
    /// Methods. Empty: all.
    pub methods: List<GoStr>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// A header field that a route looks at, in one of several ways.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceRouteHttpMatchHeader {
    /// Name of the field.
    pub name: GoStr,
    /// True if the field must be there.
    pub present: bool,
    /// Its whole value.
    pub exact: GoStr,
    /// Beginning of its value.
    pub prefix: GoStr,
    /// End of its value.
    pub suffix: GoStr,
    /// A regular expression for its value.
    pub regex: GoStr,
    /// Inverts the match: the route fits when the field does not match.
    pub invert: bool,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// A parameter of the query that a route looks at, in one of several ways.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceRouteHttpMatchQueryParam {
    /// Name of the parameter.
    pub name: GoStr,
    /// True if the parameter must be there.
    pub present: bool,
    /// Its whole value.
    pub exact: GoStr,
    /// A regular expression for its value.
    pub regex: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Destination of a route's requests, with changes to them on the way.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceRouteDestination {
    /// The service. Empty: the router's own.
    pub service: GoStr,
    /// A subset of the service. Empty: its default subset.
    pub service_subset: GoStr,
    /// Its namespace. Empty here always.
    pub namespace: GoStr,
    /// Its partition. Empty here always.
    pub partition: GoStr,
    /// Replacement for the matched beginning of the path, or for the matched path. Empty: it stays.
    pub prefix_rewrite: GoStr,
    /// Time limit of a request, retries included. Zero: the proxy's default.
    pub request_timeout: GoDuration,
    /// Maximum idle time of a request. Zero: the proxy's default.
    pub idle_timeout: GoDuration,
    /// Number of retries when a request fails in one of the ways below.
    pub num_retries: u32,
    /// Retries when no connection could be made.
    pub retry_on_connect_failure: bool,
    /// Envoy's conditions for a retry.
    pub retry_on: List<GoStr>,
    /// Status codes that lead to a retry.
    pub retry_on_status_codes: List<u32>,
    /// Changes to the request's header.
    pub request_headers: Option<HttpHeaderModifiers>,
    /// Changes to the answer's header.
    pub response_headers: Option<HttpHeaderModifiers>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
