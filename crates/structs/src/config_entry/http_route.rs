//! `http-route`: routes of API gateways for HTTP requests.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, ResourceReference, Status};
use crate::{GoDuration, List, Map, raft::RaftIndex, text_set::text_set};

/// `http-route`: a route of API gateways for HTTP requests.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct HttpRoute {
    /// `http-route`.
    pub kind: ConfigEntryKind,
    /// Its name.
    pub name: GoStr,
    /// The gateways, or gateway listeners, that it belongs to.
    pub parents: List<ResourceReference>,
    /// Its rules, of which the most exact that fits counts.
    pub rules: List<HttpRouteRule>,
    /// Host names it is for. Empty: all.
    pub hostnames: List<GoStr>,
    /// Metadata.
    pub meta: Map<GoStr>,
    /// Its conditions, which servers write.
    pub status: Status,
    /// A digest of its content, which the server makes. Zero: none made yet.
    pub hash: u64,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Rule of an HTTP route: the requests it matches, the services they go to, and filters on the way.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct HttpRouteRule {
    /// Filters of requests.
    pub filters: HttpFilters,
    /// Filters of answers.
    pub response_filters: HttpResponseFilters,
    /// Conditions on requests, of which one must match. Empty: all requests match.
    pub matches: List<HttpMatch>,
    /// Services that requests go to, shared out by weight.
    pub services: List<HttpService>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Condition on a request: all of this must match.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpMatch {
    /// Header fields.
    pub headers: List<HttpHeaderMatch>,
    /// Its method.
    pub method: HttpMatchMethod,
    /// Its path.
    pub path: HttpPathMatch,
    /// Parameters of the query.
    pub query: List<HttpQueryMatch>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// A method of HTTP.
    pub enum HttpMatchMethod {
        /// Any.
        All = "",
        /// Opens a tunnel.
        Connect = "CONNECT",
        /// Removes something.
        Delete = "DELETE",
        /// Reads something.
        Get = "GET",
        /// Reads only the header.
        Head = "HEAD",
        /// Asks what can be done.
        Options = "OPTIONS",
        /// Changes a part of something.
        Patch = "PATCH",
        /// Hands something over.
        Post = "POST",
        /// Stores something.
        Put = "PUT",
        /// Asks for the request as it arrived.
        Trace = "TRACE",
    }
}

text_set! {
    /// Comparison of a header field.
    pub enum HttpHeaderMatchType {
        /// The whole value.
        Exact = "exact",
        /// The beginning of the value.
        Prefix = "prefix",
        /// No value: the field must be there.
        Present = "present",
        /// A regular expression for the value.
        RegularExpression = "regex",
        /// The end of the value.
        Suffix = "suffix",
    }
}

/// Condition on a header field.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpHeaderMatch {
    /// Kind of comparison.
    #[wire("Match")]
    pub matching: HttpHeaderMatchType,
    /// Its name.
    pub name: GoStr,
    /// Value that it is compared with.
    pub value: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// Comparison of a path.
    pub enum HttpPathMatchType {
        /// The whole path.
        Exact = "exact",
        /// The beginning of the path, level by level.
        Prefix = "prefix",
        /// A regular expression for the path.
        RegularExpression = "regex",
    }
}

/// Condition on a path.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpPathMatch {
    /// Kind of comparison. Empty: the beginning of the path.
    #[wire("Match")]
    pub matching: HttpPathMatchType,
    /// Value that it is compared with. Empty: `/`.
    pub value: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// Comparison of a parameter of the query.
    pub enum HttpQueryMatchType {
        /// The whole value.
        Exact = "exact",
        /// No value: the parameter must be there.
        Present = "present",
        /// A regular expression for the value.
        RegularExpression = "regex",
    }
}

/// Condition on a parameter of the query.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpQueryMatch {
    /// Kind of comparison.
    #[wire("Match")]
    pub matching: HttpQueryMatchType,
    /// Its name.
    pub name: GoStr,
    /// Value that it is compared with.
    pub value: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Filters of requests: changes, retries, timeouts and demands on web tokens.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct HttpFilters {
    /// Changes to the header.
    pub headers: List<HttpHeaderFilter>,
    /// A change to the path.
    #[wire("URLRewrite")]
    pub url_rewrite: Option<UrlRewrite>,
    /// Retries of requests. Nil: none.
    pub retry_filter: Option<RetryFilter>,
    /// Timeouts of requests. Nil: the proxy's defaults.
    pub timeout_filter: Option<TimeoutFilter>,
    /// Demands on the caller's web token.
    #[wire("JWT")]
    pub jwt: Option<JwtFilter>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Filters of answers.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpResponseFilters {
    /// Changes to the header.
    pub headers: List<HttpHeaderFilter>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Changes to the header of an HTTP request or answer.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpHeaderFilter {
    /// Fields to add, beside any of the same name.
    pub add: Map<GoStr>,
    /// Names of fields to take out.
    pub remove: List<GoStr>,
    /// Fields to put in place of any of the same name.
    pub set: Map<GoStr>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// A change to the path.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct UrlRewrite {
    /// Replacement for the matched beginning of the path.
    pub path: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Retries of requests.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RetryFilter {
    /// Maximum number of retries.
    pub num_retries: u32,
    /// Envoy's conditions for a retry.
    pub retry_on: List<GoStr>,
    /// Status codes that lead to a retry.
    pub retry_on_status_codes: List<u32>,
    /// Retries when no connection could be made.
    pub retry_on_connect_failure: bool,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Timeouts of requests.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct TimeoutFilter {
    /// Timeout of a whole request, retries included. Zero: the proxy's default.
    pub request_timeout: GoDuration,
    /// Timeout of a request without any data. Zero: the proxy's default.
    pub idle_timeout: GoDuration,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Demands on a caller's web token; without content outside the edition that has them.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwtFilter {
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// A service that requests of a rule go to.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct HttpService {
    /// Its name.
    pub name: GoStr,
    /// Its share, in proportion to the others' weights. Zero or less: 1.
    pub weight: i64,
    /// Filters of requests, after the rule's filters.
    pub filters: HttpFilters,
    /// Filters of answers, after the rule's filters.
    pub response_filters: HttpResponseFilters,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
