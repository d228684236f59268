//! `tcp-route`: routes of API gateways for connections.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, ResourceReference, Status};
use crate::{List, Map, raft::RaftIndex};

/// `tcp-route`: a route of API gateways for connections.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TcpRoute {
    /// `tcp-route`.
    pub kind: ConfigEntryKind,
    /// Its name.
    pub name: GoStr,
    /// The gateways, or gateway listeners, that it belongs to.
    pub parents: List<ResourceReference>,
    /// Services that connections go to: one at most.
    pub services: List<TcpService>,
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

/// A service that connections go to.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct TcpService {
    /// Its name.
    pub name: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
