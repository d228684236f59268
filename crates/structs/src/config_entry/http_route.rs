//! The `http-route` config entry, which tells API gateways which services to send HTTP requests to, and how to modify the requests.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, ResourceReference, Status};
use crate::{GoDuration, List, Map, raft::RaftIndex, text_set::text_set};

/// The `http-route` config entry, which attaches to API gateway listeners and routes their HTTP requests to services.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct HttpRoute {
    /// The kind of the config entry, which is `http-route`.
    pub kind: ConfigEntryKind,
    /// The name of the route.
    pub name: GoStr,
    /// The API gateways, or individual listeners of API gateways, that this route attaches to.
    pub parents: List<ResourceReference>,
    /// The routing rules. If several rules match a request, the most specific match is used.
    pub rules: List<HttpRouteRule>,
    /// The host names of the requests that this route applies to. If empty, the route is not restricted by host name.
    pub hostnames: List<GoStr>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Status conditions of the entry, such as whether it was accepted. The servers write them.
    pub status: Status,
    /// Hash of the config entry's content, which the server computes when it stores the entry. Zero if it has not been computed.
    pub hash: u64,
    /// The Raft indexes at which the config entry was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A rule of an `http-route`: which requests it matches, which services receive them, and which filters are applied to them.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct HttpRouteRule {
    /// Filters applied to matching requests, such as header modifications, URL rewrites, retries and timeouts.
    pub filters: HttpFilters,
    /// Filters that modify the responses to matching requests.
    pub response_filters: HttpResponseFilters,
    /// Alternative sets of match criteria. The rule applies to a request that meets any of them, or to every request if the list is
    /// empty.
    pub matches: List<HttpMatch>,
    /// The backend services, among which matching requests are divided by weight.
    pub services: List<HttpService>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A set of match criteria in an `http-route` rule. A request matches only if it meets all of them.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpMatch {
    /// Criteria for the request's headers, all of which must match.
    pub headers: List<HttpHeaderMatch>,
    /// The HTTP method that the request must have. If empty, every method matches.
    pub method: HttpMatchMethod,
    /// The criterion for the request's path.
    pub path: HttpPathMatch,
    /// Criteria for the request's URL query parameters, all of which must match.
    pub query: List<HttpQueryMatch>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// The HTTP method that a request must have to match a rule of an `http-route`.
    pub enum HttpMatchMethod {
        /// Matches every HTTP method.
        All = "",
        /// Matches `CONNECT` requests.
        Connect = "CONNECT",
        /// Matches `DELETE` requests.
        Delete = "DELETE",
        /// Matches `GET` requests.
        Get = "GET",
        /// Matches `HEAD` requests.
        Head = "HEAD",
        /// Matches `OPTIONS` requests.
        Options = "OPTIONS",
        /// Matches `PATCH` requests.
        Patch = "PATCH",
        /// Matches `POST` requests.
        Post = "POST",
        /// Matches `PUT` requests.
        Put = "PUT",
        /// Matches `TRACE` requests.
        Trace = "TRACE",
    }
}

text_set! {
    /// How an `http-route` compares a request header with the configured value.
    pub enum HttpHeaderMatchType {
        /// The header's value must equal the configured value.
        Exact = "exact",
        /// The header's value must start with the configured value.
        Prefix = "prefix",
        /// The header must be present, whatever its value.
        Present = "present",
        /// The header's value must match the configured regular expression.
        RegularExpression = "regex",
        /// The header's value must end with the configured value.
        Suffix = "suffix",
    }
}

/// A match criterion for one HTTP request header.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpHeaderMatch {
    /// How the header is compared with `value`.
    #[wire("Match")]
    pub matching: HttpHeaderMatchType,
    /// The name of the header to match.
    pub name: GoStr,
    /// The string or regular expression that the header's value is compared with.
    pub value: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// How an `http-route` compares a request's path with the configured value.
    pub enum HttpPathMatchType {
        /// The path must equal the configured value.
        Exact = "exact",
        /// The path must start with the configured value.
        Prefix = "prefix",
        /// The path must match the configured regular expression.
        RegularExpression = "regex",
    }
}

/// A match criterion for the path of an HTTP request.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpPathMatch {
    /// How the path is compared with `value`. If empty, the server replaces the criterion with the prefix `/`, which matches every path.
    #[wire("Match")]
    pub matching: HttpPathMatchType,
    /// The string or regular expression that the path is compared with. For an exact or prefix match, it must start with `/`.
    pub value: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// How an `http-route` compares a URL query parameter with the configured value.
    pub enum HttpQueryMatchType {
        /// The query parameter's value must equal the configured value.
        Exact = "exact",
        /// The query parameter must be present, whatever its value.
        Present = "present",
        /// The query parameter's value must match the configured regular expression.
        RegularExpression = "regex",
    }
}

/// A match criterion for one URL query parameter.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpQueryMatch {
    /// How the query parameter is compared with `value`.
    #[wire("Match")]
    pub matching: HttpQueryMatchType,
    /// The name of the query parameter to match.
    pub name: GoStr,
    /// The string or regular expression that the query parameter's value is compared with.
    pub value: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The filters that an API gateway applies to HTTP requests: header modifications, URL rewrites, retries, timeouts and JWT verification.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct HttpFilters {
    /// Modifications to the request's headers.
    pub headers: List<HttpHeaderFilter>,
    /// Rewrites the request's path before the request is forwarded.
    #[wire("URLRewrite")]
    pub url_rewrite: Option<UrlRewrite>,
    /// When and how often the gateway retries a failed request. If unset, this filter adds no retries.
    pub retry_filter: Option<RetryFilter>,
    /// The request timeout and the idle timeout. If unset, this filter leaves the timeouts at their defaults.
    pub timeout_filter: Option<TimeoutFilter>,
    /// JWT verification of requests, which is a Consul Enterprise feature. proconsul rejects an entry that configures it.
    #[wire("JWT")]
    pub jwt: Option<JwtFilter>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The filters that an API gateway applies to HTTP responses.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpResponseFilters {
    /// Modifications to the response's headers.
    pub headers: List<HttpHeaderFilter>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Modifications to the headers of an HTTP request or response.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpHeaderFilter {
    /// Headers to append, by name. Existing headers of the same name are kept.
    pub add: Map<GoStr>,
    /// Names of the headers to remove.
    pub remove: List<GoStr>,
    /// Headers to set, by name. They replace existing headers of the same name.
    pub set: Map<GoStr>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A filter that rewrites the path of an HTTP request before an API gateway forwards it.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct UrlRewrite {
    /// The path that replaces the matched path prefix.
    pub path: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A filter that configures when and how often an API gateway retries a failed HTTP request.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RetryFilter {
    /// Maximum number of retries.
    pub num_retries: u32,
    /// Envoy's retry conditions under which a request is retried, such as `5xx` or `reset`.
    pub retry_on: List<GoStr>,
    /// HTTP response status codes that trigger a retry.
    pub retry_on_status_codes: List<u32>,
    /// If true, a request is retried when connecting to the upstream service fails.
    pub retry_on_connect_failure: bool,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A filter that configures an API gateway's timeouts for HTTP requests.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct TimeoutFilter {
    /// The timeout for a whole request, including retries. Zero means the proxy's default.
    pub request_timeout: GoDuration,
    /// How long a request's stream may be idle before it times out. Zero means the proxy's default.
    pub idle_timeout: GoDuration,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The JWT verification settings of an `http-route`. Only Consul Enterprise defines fields for them, so any content ends up in `rest`.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwtFilter {
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A backend service that receives the requests matching a rule of an `http-route`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct HttpService {
    /// The name of the backend service.
    pub name: GoStr,
    /// The service's share of the rule's requests, relative to the weights of the rule's other services.
    ///
    /// A negative weight is stored as 1. A service with weight 0 receives no requests, unless all weights of the rule are 0, in which
    /// case all are stored as 1.
    pub weight: i64,
    /// Filters applied to the requests sent to this service, after the rule's filters.
    pub filters: HttpFilters,
    /// Filters applied to this service's responses, in addition to the rule's response filters.
    pub response_filters: HttpResponseFilters,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
