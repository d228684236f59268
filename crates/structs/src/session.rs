//! Session: sessions, which hold locks on keys. A session is invalidated when its node is deregistered, or one of its health checks turns
//! critical.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    GoDuration, List, Shared,
    query::{QueryMeta, QueryOptions, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

text_set! {
    /// Operation on a session.
    pub enum SessionOp {
        /// Creates a session.
        Create = "create",
        /// Destroys a session.
        Destroy = "destroy",
    }
}

text_set! {
    /// What happens to the keys that a session has locked when the session is invalidated.
    pub enum SessionBehavior {
        /// The locks are released, and the keys remain.
        Release = "release",
        /// When the session is invalidated, the KV keys that it has locked are deleted.
        Delete = "delete",
    }
}

/// A session, which can hold locks on KV keys. It is invalidated when its TTL expires, its node is deregistered, or one of its checks
/// becomes critical.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Session {
    /// The session's id, a UUID. The server chooses it.
    #[wire("ID")]
    pub id: GoStr,
    /// Human-readable name of the session.
    #[wire(carrier)]
    pub name: GoStr,
    /// Name of the node that the session belongs to.
    pub node: GoStr,
    /// Time after the session is invalidated during which its locks cannot be acquired again. Zero means no delay.
    pub lock_delay: GoDuration,
    /// What happens to the session's locked keys when it is invalidated. Empty in a request means `release`.
    pub behavior: SessionBehavior,
    /// How long the session lives without being renewed, as a Go duration string. Empty means that it does not expire.
    #[wire("TTL")]
    pub ttl: GoStr,
    /// IDs of node health checks. The session is invalidated if any of them becomes critical.
    pub node_checks: List<GoStr>,
    /// Service health checks. The session is invalidated if any of them becomes critical.
    pub service_checks: List<ServiceCheck>,
    /// The deprecated predecessor of `node_checks`, which older Consul versions send and read.
    pub checks: List<GoStr>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Identifies a service health check whose failure invalidates a session.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceCheck {
    /// Id of the check.
    #[wire("ID")]
    pub id: GoStr,
    /// The check's namespace. Namespaces and admin partitions are Consul Enterprise features, so this is normally empty.
    pub namespace: GoStr,
}

/// Request of `Session.Apply`, which creates or destroys a session. It is also a Raft log entry.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SessionRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: SessionOp,
    /// The session. To destroy a session, only its ID is needed.
    pub session: Session,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `Session.Get` and `Session.Renew`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SessionSpecificRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The session's id.
    #[wire("SessionID")]
    pub session_id: GoStr,
    /// The session's ID as old clients send it. It is used only if `session_id` is empty.
    pub session: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of the `Session` methods that read.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedSessions {
    /// The sessions.
    pub sessions: List<Shared<Session>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: SessionSpecificRequest);
rpc_info!(write: SessionRequest);
has_query_meta!(IndexedSessions);
