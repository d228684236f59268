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
        /// Makes one.
        Create = "create",
        /// Ends one.
        Destroy = "destroy",
    }
}

text_set! {
    /// Treatment of the keys that a session holds when it ends.
    pub enum SessionBehavior {
        /// Gives the keys back.
        Release = "release",
        /// Deletes the keys.
        Delete = "delete",
    }
}

/// A claim on keys, which ends with its time to live, its node, or one of its checks.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Session {
    /// Its id, a UUID. The server chooses it.
    #[wire("ID")]
    pub id: GoStr,
    /// Its name, for people.
    #[wire(carrier)]
    pub name: GoStr,
    /// The node it lives on.
    pub node: GoStr,
    /// Time after its end for which keys cannot be locked again. Zero: none.
    pub lock_delay: GoDuration,
    /// Treatment of its keys when it ends. Empty in a request: release.
    pub behavior: SessionBehavior,
    /// Time to live without being renewed, in Go's notation. Empty: unlimited.
    #[wire("TTL")]
    pub ttl: GoStr,
    /// Ids of checks of its node that it ends with.
    pub node_checks: List<GoStr>,
    /// Checks of services that it ends with.
    pub service_checks: List<ServiceCheck>,
    /// Older form of `node_checks`, which old peers send and read.
    pub checks: List<GoStr>,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// A check of a service that a session ends with.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceCheck {
    /// Id of the check.
    #[wire("ID")]
    pub id: GoStr,
    /// Its namespace. Empty here always.
    pub namespace: GoStr,
}

/// `Session.Apply`: makes or ends a session. Also a raft log entry.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SessionRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: SessionOp,
    /// The session; to end one, its id is enough.
    pub session: Session,
    /// Token of the caller.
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
    /// The session's id, from old clients; counts when the other is empty.
    pub session: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of the `Session` methods that read.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedSessions {
    /// The sessions.
    pub sessions: List<Shared<Session>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: SessionSpecificRequest);
rpc_info!(write: SessionRequest);
has_query_meta!(IndexedSessions);
