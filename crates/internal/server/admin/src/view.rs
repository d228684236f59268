//! The types of the JSON responses. Fields have their Rust names, times are milliseconds, and missing values are `null`.
//!
//! A peer chooses the names in its certificate: a program that shows them must escape markup and control characters.
mod agent; // a node's own services in the catalog
mod agent_token; // change of a server's own ACL tokens
mod gossip; // members of the gossip pools, requests to them
mod proxies; // Envoy's xDS streams
mod raft; // a server's Raft role and log positions
mod routed; // servers that calls are forwarded to
mod tokens; // the busiest ACL tokens

use serde::{Deserialize, Serialize};

pub use agent::{AgentView, RecordView, SyncError, SyncErrorKind};
pub use agent_token::{AgentTokenRequest, AgentTokenSet};
pub use gossip::{GossipAnswer, GossipRequest, KeyringOperation, KeyringView, MemberStatus, MemberView, StatusPattern};
pub use proxies::{LeafView, NackView, ProxiesView, ProxyView};
pub use raft::{PeerView, RaftView};
pub use routed::RoutedServerView;
pub use tokens::{TokenView, TokensView};

/// A connection on the server port, at `/v1/conns`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnView {
    /// Its number: unique since the server's start; `kill` takes it.
    pub id: u64,
    /// The peer's address and port.
    pub peer: String,
    /// The label of its route; `detecting` until that is known.
    pub route: String,
    /// Facts of its TLS; `None`: in clear.
    pub tls: Option<TlsView>,
    /// Names in the peer's certificate; empty without one.
    pub certificate_names: Vec<String>,
    /// Time for which it is open.
    pub age_ms: u64,
    /// Bytes that the peer sent, without TLS overhead.
    pub bytes_in: u64,
    /// Bytes that the peer was sent, likewise.
    pub bytes_out: u64,
    /// Calls answered on it.
    pub calls: u64,
    /// Calls answered with an error.
    pub errors: u64,
    /// Streams that are open on it.
    pub streams: u64,
    /// The oldest call in flight.
    pub current: Option<CallView>,
    /// Its state.
    pub state: ConnState,
}

/// State of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ConnState {
    /// Its route is not known yet: first byte, TLS handshake, inner byte.
    #[default]
    Detecting,
    /// No call is in flight.
    Idle,
    /// A call is being answered.
    Running,
    /// Every call in flight waits for a change.
    Parked,
}

/// The TLS of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsView {
    /// `1.2` or `1.3`; `yes` for a connection of a client agent to a server.
    pub version: String,
    /// The protocol name that was agreed on.
    pub alpn: Option<String>,
    /// The server name that the peer asked for.
    pub sni: Option<String>,
}

/// A call in flight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallView {
    /// Its method.
    pub method: String,
    /// The number that the client gave it on its stream.
    pub seq: u64,
    /// Time for which it is in flight.
    pub age_ms: u64,
    /// Its state.
    pub state: CallState,
}

/// State of a call in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CallState {
    /// It is being answered.
    Running,
    /// It waits for a change.
    Parked,
}

/// A stream of a connection, at `/v1/streams`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamView {
    /// The connection's number.
    pub conn: u64,
    /// The peer's address and port.
    pub peer: String,
    /// The stream's number on its connection; 0 where the connection is one stream.
    pub stream: u64,
    /// The method in flight.
    pub method: Option<String>,
    /// Time for which that call is in flight.
    pub call_age_ms: Option<u64>,
    /// State of that call; `None`: no call is in flight.
    pub state: Option<CallState>,
    /// Calls answered on it.
    pub calls: u64,
}

/// A stream that the server gave up, at `/v1/resets`; the latest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ResetView {
    /// The number of its connection.
    pub conn: u64,
    /// The peer's address and port.
    pub peer: String,
    /// The stream's number on its connection.
    pub stream: u64,
    /// The cause's label, as in `rpc.stream.reset`.
    pub cause: String,
    /// The cause in words.
    pub detail: String,
    /// Bytes that the stream held.
    pub bytes: u64,
    /// Time since the peer last took or sent any of these bytes.
    pub idle_ms: u64,
    /// Time since it was given up.
    pub ago_ms: u64,
}

/// One of the slowest recent calls, at `/v1/slow`. Time that a call was parked, waiting for a change, is not counted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SlowView {
    /// Its method.
    pub method: String,
    /// The caller's address and port.
    pub peer: String,
    /// Its duration.
    pub ms: f64,
    /// Time since its end.
    pub ended_ms_ago: u64,
    /// True if it was answered with an error.
    pub errored: bool,
}

/// Connections of one peer that ended for one reason, at `/v1/closed`; the latest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedView {
    /// The address and port of the last such connection.
    pub peer: String,
    /// The reason's label, as in `rpc.conn.closed`.
    pub reason: String,
    /// The reason in an operator's words.
    pub detail: String,
    /// True if this is a usual end of a connection, which needs no operator's attention.
    #[serde(default)]
    pub ordinary: bool,
    /// Time since the last such connection closed.
    pub ago_ms: u64,
    /// Number of such connections.
    pub count: u64,
}

/// A row of the route table with its traffic, at `/v1/routes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteView {
    /// Its name.
    pub label: String,
    /// Its first byte.
    pub byte: Option<u8>,
    /// Its protocol name in TLS.
    pub alpn: Option<String>,
    /// Connections that are on it now.
    pub live: u64,
    /// Connections that took it since the start.
    pub accepted: u64,
}

/// A method that was called, at `/v1/methods`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MethodView {
    /// Its name.
    pub method: String,
    /// Calls answered since the start.
    pub calls: u64,
    /// Calls answered with an error.
    pub errors: u64,
    /// Calls per second, over about the last minute.
    pub rate: f64,
    /// Median duration of recent calls; `None`: there were none.
    pub p50_ms: Option<f64>,
    /// 99th percentile of the duration of recent calls; `None`: there were none.
    pub p99_ms: Option<f64>,
}

/// The server that answers, at `/v1/server`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerView {
    /// Its node's name.
    pub node: String,
    /// Its datacenter.
    pub datacenter: String,
    /// Version of the program.
    pub version: String,
    /// Address of its server port.
    pub rpc_address: String,
    /// Time since its start.
    pub up_ms: u64,
}

/// Health of the server, at `/healthz`, there with status 200 or 503.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// True if it serves.
    pub ok: bool,
    /// Explanation in words.
    pub detail: String,
}

/// All views together: at `/v1/snapshot`, and at `/events` once a second.
///
/// If the server has gossip, the JSON also has `members`: at most [`MEMBERS_SHOWN_MAX`](crate::MEMBERS_SHOWN_MAX) members, each a
/// [`MemberView`], and their number as `members_total`. [`Client::members`](crate::client::Client::members) returns all.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    /// Time at which it was made, since 1970.
    pub at_unix_ms: u64,
    /// The server that answers.
    pub server: ServerView,
    /// Its health.
    pub health: Health,
    /// Connections: at most [`CONNS_SHOWN_MAX`](crate::CONNS_SHOWN_MAX).
    pub conns: Vec<ConnView>,
    /// Number of all connections.
    pub conns_total: u64,
    /// The route table.
    pub routes: Vec<RouteView>,
    /// Methods that were called.
    pub methods: Vec<MethodView>,
    /// Connections that ended, the latest first: at most [`LATEST_SHOWN_MAX`](crate::LATEST_SHOWN_MAX) lines of ordinary ends, and as
    /// many of others.
    pub closed: Vec<ClosedView>,
    /// The slowest recent calls, the slowest first: at most [`LATEST_SHOWN_MAX`](crate::LATEST_SHOWN_MAX).
    pub slow: Vec<SlowView>,
}

/// The answer to a kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Killed {
    /// Number of the connection that was ended.
    pub killed: u64,
}
