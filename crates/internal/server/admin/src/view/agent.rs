//! The state of a node's own services in the catalog. Users choose IDs and names: a program that shows them must escape control characters.
use serde::{Deserialize, Serialize};

/// A node's agent, at `/v1/agent`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(default)]
pub struct AgentView {
    /// Name of the node.
    pub node: String,
    /// Its datacenter.
    pub datacenter: String,
    /// The node is a server.
    pub is_server: bool,
    /// Members of its gossip pool that are servers, whatever their status.
    pub servers_known: u64,
    /// Servers of its gossip pool that are alive.
    pub servers_alive: u64,
    /// Why no server with a leader has answered just now; `None`: one has.
    pub servers_error: Option<SyncError>,
    /// Time since the last comparison with the catalog; `None`: none has succeeded.
    pub compared_ms_ago: Option<u64>,
    /// The node's own record. Its ID and name are empty.
    pub own_record: RecordView,
    /// The services that are registered at the node, by ID, and then those that were removed for being critical.
    pub services: Vec<RecordView>,
}

/// A node or a service, as anti-entropy writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(default)]
pub struct RecordView {
    /// ID of the service.
    pub id: String,
    /// Name of the service.
    pub name: String,
    /// Its last write is outstanding.
    pub is_pending: bool,
    /// The error of its last write.
    pub error: Option<SyncError>,
    /// Key of `acl.tokens` with which it is written; `None`: it was registered with a token.
    pub token: Option<String>,
    /// The catalog has it just now; `None`: not known.
    pub is_in_catalog: Option<bool>,
    /// Time since `deregister_critical_service_after` removed it; `None`: it is registered.
    pub reaped_ms_ago: Option<u64>,
}

/// An error of a call to the servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SyncError {
    /// Its meaning.
    pub kind: SyncErrorKind,
    /// Its text.
    pub text: String,
}

impl SyncError {
    /// Creates an error.
    pub fn new(kind: SyncErrorKind, text: String) -> Self {
        Self { kind, text }
    }
}

/// Meaning of a [`SyncError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(rename_all = "snake_case")]
pub enum SyncErrorKind {
    /// The token lacks a permission.
    PermissionDenied,
    /// The token does not exist.
    UnknownToken,
    /// The servers have no leader.
    NoLeader,
    /// A rate limit is reached.
    RateLimited,
    /// Any other error.
    #[serde(other)]
    Other,
}
