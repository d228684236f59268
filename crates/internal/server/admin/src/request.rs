//! Endpoints by path, and bounds of a request's body.
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::{
    Method,
    body::{Body, Incoming},
};
use tokio::time::timeout;

use crate::serve::{ANSWER_TIME_MAX, EXPLAIN_TIME_MAX, GOSSIP_TIME_MAX};

/// Largest body of a request, in bytes. Gossip requests have a bound of their own.
pub const BODY_BYTES_MAX: usize = 1024;

/// Largest body of a gossip request, in bytes.
pub const GOSSIP_BODY_BYTES_MAX: usize = 16 << 10;

/// Time limit for receiving a request's body.
pub const BODY_TIME_MAX: Duration = Duration::from_secs(5);

/// An endpoint of the listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Page,
    Healthz,
    Metrics,
    Events,
    Conns,
    Streams,
    Resets,
    Slow,
    Closed,
    Routes,
    Methods,
    Server,
    Snapshot,
    Members {
        wan: bool,
    },
    Servers,
    Raft,
    Agent,
    Tokens,
    Proxies,
    /// Explains the configuration of an xDS stream.
    Proxy(u64),
    /// Joins, leaves and changes gossip pools.
    Gossip,
    /// Sets one of the server's own ACL tokens.
    AgentToken,
    /// Ends a connection.
    Kill(u64),
}

impl Endpoint {
    /// Returns whether requests may change anything.
    pub(crate) const fn is_for_changes(self) -> bool {
        matches!(self, Self::Gossip | Self::AgentToken | Self::Kill(_))
    }

    /// Largest body of a request, in bytes.
    pub(crate) const fn body_bytes_max(self) -> usize {
        if matches!(self, Self::Gossip) { GOSSIP_BODY_BYTES_MAX } else { BODY_BYTES_MAX }
    }

    /// Time limit for the server's answer.
    pub(crate) const fn answer_time_max(self) -> Duration {
        match self {
            Self::Gossip => GOSSIP_TIME_MAX,
            Self::Proxy(_) => EXPLAIN_TIME_MAX,
            _ => ANSWER_TIME_MAX,
        }
    }
}

/// Endpoints that GET requests reach, by path.
const ENDPOINTS: &[(&str, Endpoint)] = &[
    ("/", Endpoint::Page),
    ("/healthz", Endpoint::Healthz),
    ("/metrics", Endpoint::Metrics),
    ("/events", Endpoint::Events),
    ("/v1/conns", Endpoint::Conns),
    ("/v1/streams", Endpoint::Streams),
    ("/v1/resets", Endpoint::Resets),
    ("/v1/slow", Endpoint::Slow),
    ("/v1/closed", Endpoint::Closed),
    ("/v1/routes", Endpoint::Routes),
    ("/v1/methods", Endpoint::Methods),
    ("/v1/server", Endpoint::Server),
    ("/v1/snapshot", Endpoint::Snapshot),
    ("/v1/members", Endpoint::Members { wan: false }),
    ("/v1/members/wan", Endpoint::Members { wan: true }),
    ("/v1/servers", Endpoint::Servers),
    ("/v1/raft", Endpoint::Raft),
    ("/v1/agent", Endpoint::Agent),
    ("/v1/tokens", Endpoint::Tokens),
    ("/v1/proxies", Endpoint::Proxies),
];

/// Path of gossip requests.
pub(crate) const GOSSIP: &str = "/v1/gossip";

/// Path of the report about a proxy, before the number of its stream.
pub(crate) const PROXY: &str = "/v1/proxies/";

/// Path of changes of the server's own ACL tokens.
pub(crate) const AGENT_TOKEN: &str = "/v1/agent-token";

/// Reason why a request reaches no endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteError {
    /// No endpoint has this path.
    Unknown,
    /// The endpoint at this path takes this method only.
    Only(&'static str),
}

/// Returns the endpoint for `method` and `path`. The guard decides on access.
pub(crate) fn find_endpoint(method: &Method, path: &str) -> Result<Endpoint, RouteError> {
    let (endpoint, by) = match ENDPOINTS.iter().find(|(at, _)| *at == path) {
        Some((_, endpoint)) => (*endpoint, Method::GET),
        None if path == GOSSIP => (Endpoint::Gossip, Method::POST),
        None if path == AGENT_TOKEN => (Endpoint::AgentToken, Method::POST),
        None => match number_in(path, PROXY, "") {
            Some(stream) => (Endpoint::Proxy(stream), Method::GET),
            None => (Endpoint::Kill(number_in(path, "/v1/conns/", "/kill").ok_or(RouteError::Unknown)?), Method::POST),
        },
    };
    let only = if by == Method::GET { "GET" } else { "POST" };
    if *method == by { Ok(endpoint) } else { Err(RouteError::Only(only)) }
}

/// Parses the number in a path such as `/v1/conns/{id}/kill`.
fn number_in(path: &str, prefix: &str, suffix: &str) -> Option<u64> {
    let id = path.strip_prefix(prefix)?.strip_suffix(suffix)?;
    // `parse` would take a sign.
    if id.bytes().all(|byte| byte.is_ascii_digit()) { id.parse().ok() } else { None }
}

/// Reason for refusing a request's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BadBody {
    TooLong,
    TooSlow,
}

/// Reads a body of at most `bytes_max` bytes to its end.
pub(crate) async fn read_body(body: Incoming, bytes_max: usize) -> Result<Bytes, BadBody> {
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(BadBody::TooLong); // declared in the head, so the body is not read at all
    }
    let all = timeout(BODY_TIME_MAX, Limited::new(body, bytes_max).collect()).await.map_err(|_| BadBody::TooSlow)?;
    // Hyper reports a broken connection itself.
    all.map(|body| body.to_bytes()).map_err(|_| BadBody::TooLong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_place_is_asked_for_by_get_and_by_nothing_else() {
        for (path, endpoint) in ENDPOINTS {
            assert_eq!(find_endpoint(&Method::GET, path), Ok(*endpoint));
            assert_eq!(find_endpoint(&Method::POST, path), Err(RouteError::Only("GET")));
            assert_eq!(find_endpoint(&Method::GET, &format!("{path}x")), Err(RouteError::Unknown));
        }
    }

    #[test]
    fn changes_are_asked_for_by_post() {
        assert_eq!(find_endpoint(&Method::POST, GOSSIP), Ok(Endpoint::Gossip));
        assert_eq!(find_endpoint(&Method::GET, GOSSIP), Err(RouteError::Only("POST")));
        assert!(ENDPOINTS.iter().all(|(path, endpoint)| !endpoint.is_for_changes() && *path != GOSSIP));
        assert!(Endpoint::Gossip.is_for_changes() && Endpoint::Kill(1).is_for_changes());
    }

    #[test]
    fn a_kill_is_asked_for_by_post_and_names_a_number() {
        assert_eq!(find_endpoint(&Method::POST, "/v1/conns/7/kill"), Ok(Endpoint::Kill(7)));
        assert_eq!(find_endpoint(&Method::GET, "/v1/conns/7/kill"), Err(RouteError::Only("POST")));
        for id in ["", "-1", "+1", " 1", "1/2", "%31", "18446744073709551616", "٣"] {
            assert_eq!(find_endpoint(&Method::POST, &format!("/v1/conns/{id}/kill")), Err(RouteError::Unknown), "{id}");
        }
    }
}
