//! The `tcp-route` config entry, which tells API gateways which service to forward TCP connections to.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, ResourceReference, Status};
use crate::{List, Map, raft::RaftIndex};

/// The `tcp-route` config entry, which attaches to API gateway listeners and forwards their TCP connections to a service.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TcpRoute {
    /// The kind of the config entry, which is `tcp-route`.
    pub kind: ConfigEntryKind,
    /// The name of the route.
    pub name: GoStr,
    /// The API gateways, or individual listeners of API gateways, that this route attaches to.
    pub parents: List<ResourceReference>,
    /// The backend service that receives the connections. The list may have at most one element.
    pub services: List<TcpService>,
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

/// The backend service that receives the connections of a `tcp-route`.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct TcpService {
    /// The name of the backend service.
    pub name: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
