//! What the process supplies to its agent and its HTTP API. Both a server and a client agent implement [`Host`].
mod gossip; // members and user events
mod grpc; // unary gRPC calls within the process
mod identity; // the node, its ACL settings and its tokens
mod process; // descriptions of the process, and its log
#[cfg(test)]
pub(crate) mod test_stub; // a host for tests

use std::{net::SocketAddr, pin::Pin, sync::Arc};

use bytes::Bytes;
pub use futures_util::future::BoxFuture;
use proconsul_backend::CallError;
pub use proconsul_rights::{Access, Rights};
pub use proconsul_state::acl::ANONYMOUS_SECRET;
use proconsul_structs::{Token, coordinate::Point, query::QueryMeta, snapshot::SnapshotRequest};
use serde_json::Value;
use tokio::{
    io::AsyncRead,
    sync::{broadcast, mpsc, watch},
};

pub use self::{
    gossip::{GossipEvent, GossipPool, Member, MemberDiagnosis, MemberStatus},
    grpc::{GrpcReply, GrpcRequest, GrpcStatus},
    identity::{AclFacts, AgentTls, NodeIdentity, TokenKind},
    process::{Description, LogLevel, Stats},
};

/// Bytes of a snapshot file. A read fails if the file was cut off on this node.
pub type SnapshotStream = Pin<Box<dyn AsyncRead + Send>>;

/// Failure of a request to the process. The text is the same as in Consul's HTTP API.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
#[non_exhaustive]
pub struct HostError(pub String);

impl HostError {
    /// Creates an error with this text.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

/// The process that an agent runs in.
///
/// Only [`snapshot`](Self::snapshot) and [`grpc`](Self::grpc) check permissions. Before any other method is called on behalf of a
/// client, the caller checks the client's [`rights`](Self::rights).
pub trait Host: Send + Sync + 'static {
    /// Returns the node's identity. Its metadata changes with a reload.
    fn node(&self) -> Arc<NodeIdentity>;

    /// Returns the ACL settings, which never change while the process runs.
    fn acl(&self) -> AclFacts;

    /// Resolves a token to its permissions. The agent recovery token is known. An empty token is the anonymous token: the caller
    /// substitutes the [default token](TokenKind::Default) before. With ACLs off, every token may do everything.
    ///
    /// # Errors
    /// The token does not exist (`ACL not found`), or no server that knows it can be reached.
    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>>;

    /// Returns one of the agent's own tokens, or an empty token. The [agent](TokenKind::Agent) and [DNS](TokenKind::Dns) tokens fall
    /// back to the default token, as in Consul; the others do not.
    fn token(&self, kind: TokenKind) -> Token;

    /// Returns the management token of this datacenter's servers, which is empty with ACLs off and until a leader has made it. `None`:
    /// the process has no copy of the state store.
    fn server_token(&self) -> Option<Token> {
        None
    }

    /// Returns the secrets that are no UUIDs, which the log of the HTTP API hides.
    fn free_form_secrets(&self) -> Arc<proconsul_backend::audit::FreeFormSecrets> {
        Arc::default()
    }

    /// Returns the auditor of the HTTP API; `None`: the audit log is off.
    fn auditor(&self) -> Option<proconsul_backend::audit::Auditor> {
        None
    }

    /// Replaces one of the agent's own tokens. With `acl.enable_token_persistence` it is on disk when this returns.
    ///
    /// # Errors
    /// ACLs are off, or the token cannot be persisted. Nothing changes then.
    fn set_token(&self, kind: TokenKind, token: Token) -> BoxFuture<'_, Result<(), HostError>>;

    /// Returns a receiver that is marked as changed whenever one of the agent's own tokens is set or reloaded.
    fn token_changes(&self) -> watch::Receiver<()>;

    /// Returns the members of a gossip pool, failed and departed ones included; none if the process is not in that pool.
    fn members(&self, pool: GossipPool) -> Vec<Member>;

    /// Returns this node as a member of the LAN pool.
    fn local_member(&self) -> Member;

    /// Returns a member of the LAN pool with its recent troubles; `None`: the pool has no member of this name.
    #[expect(unused_variables, reason = "implementations need the name")]
    fn diagnose_member(&self, name: &str) -> Option<MemberDiagnosis> {
        None
    }

    /// Describes the connections and calls of the server port, in the JSON of the admin listener's `/v1/snapshot`, without members and
    /// Raft. `None`: the process has no server port.
    fn port_view(&self) -> BoxFuture<'_, Option<Value>> {
        Box::pin(async { None })
    }

    /// Returns the number of members of the LAN pool, at least one. Anti-entropy scales its pauses by it.
    fn cluster_size(&self) -> usize;

    /// Returns false while a client agent knows no server that it could call. Anti-entropy waits then.
    fn knows_server(&self) -> bool {
        true
    }

    /// Joins a pool through members at these addresses (`HOST` or `HOST:PORT`), and returns how many were reached.
    ///
    /// # Errors
    /// None was reached, or the process is not in that pool.
    fn join(&self, pool: GossipPool, addresses: Vec<String>) -> BoxFuture<'_, Result<usize, HostError>>;

    /// Marks a failed member as departed, in both pools or in the WAN pool only. `prune` removes it from the list at once.
    ///
    /// # Errors
    /// No pool has a member of that name.
    fn force_leave(&self, node: &str, prune: bool, wan_only: bool) -> Result<(), HostError>;

    /// Leaves the cluster gracefully, then asks the process to stop. The leave continues if the future is dropped.
    fn leave(&self) -> BoxFuture<'_, ()>;

    /// Subscribes to the user events of the LAN pool, this node's own included. Events are fired by `Internal.EventFire`. A receiver
    /// that falls behind loses the oldest events.
    fn user_events(&self) -> broadcast::Receiver<GossipEvent>;

    /// Returns this node's network coordinate in the LAN pool; `None`: it has none. `Coordinate.ListDatacenters` has the WAN pool's.
    fn coordinate(&self) -> Option<Point>;

    /// Saves or restores a snapshot, with the permission check and the forwarding of the server port. `input` is the file of a restore;
    /// the returned stream is the file of a save. The request must name its datacenter. Dropping the future or the stream cancels.
    ///
    /// # Errors
    /// The request was refused, `input` failed or is no valid snapshot, or no server was reached.
    fn snapshot(
        &self,
        request: SnapshotRequest,
        input: Option<SnapshotStream>,
    ) -> BoxFuture<'_, Result<(QueryMeta, SnapshotStream), CallError>>;

    /// Calls a unary gRPC method of the servers for the client at `peer`, with the authorization, forwarding and rate limits of a port.
    /// Dropping the future cancels the call.
    ///
    /// # Errors
    /// The status of the call, unless it is `OK`.
    fn grpc(&self, peer: SocketAddr, request: GrpcRequest) -> BoxFuture<'_, Result<GrpcReply, GrpcStatus>>;

    /// Returns the certificates for HTTPS, gRPC and HTTP/2 checks; `None`: `enable_agent_tls_for_checks` is off.
    fn check_tls(&self) -> Option<AgentTls>;

    /// Describes the process and its configuration, without secrets.
    fn describe(&self) -> Description;

    /// Returns the statistics of `consul info`, except the counts of the agent's own services and checks.
    fn stats(&self) -> Stats;

    /// Describes the machine as `/v1/agent/host` does.
    fn machine(&self) -> BoxFuture<'_, Value>;

    /// Returns the metrics of the last complete interval of 10 seconds, in the JSON form of go-metrics.
    fn metrics(&self) -> Value;

    /// Waits until the current interval is complete, and returns its [`metrics`](Self::metrics); `None`: no further interval comes.
    fn next_metrics(&self) -> BoxFuture<'_, Option<Value>>;

    /// Returns all metrics in Prometheus's text format; `None`: `telemetry.prometheus_retention_time` is not set.
    fn prometheus_metrics(&self) -> Option<String>;

    /// Subscribes to the log from `level` upwards, whatever `log_level` is. Each item is one line with its line end, in hclog's text or
    /// JSON form. A receiver that falls behind loses lines.
    ///
    /// # Errors
    /// The log has too many listeners, or the process does not own the log.
    fn monitor(&self, level: LogLevel, json: bool) -> Result<mpsc::Receiver<Bytes>, HostError>;

    /// Reloads the configuration, as SIGHUP does, and waits for the outcome.
    ///
    /// # Errors
    /// The configuration is invalid, or the process is stopping.
    fn reload(&self) -> BoxFuture<'_, Result<(), HostError>>;
}
