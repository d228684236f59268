//! `exported-services`, which lists the services that other clusters may use, and `sameness-group`, which lists the clusters whose
//! services of the same name are interchangeable.

use proconsul_msgpack::{GoStr, Rest, Wire};

use crate::{List, Map, raft::RaftIndex};

/// `exported-services`: services that other clusters may see. There is one for each partition; its kind is not on the wire.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ExportedServices {
    /// The partition: `default`.
    pub name: GoStr,
    /// Services that are exported.
    pub services: List<ExportedService>,
    /// Metadata.
    pub meta: Map<GoStr>,
    /// A digest of its content, which the server makes. Zero: none made yet.
    pub hash: u64,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// A service that is exported.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ExportedService {
    /// Its name, or `*` for all.
    pub name: GoStr,
    /// Its namespace. Empty here always.
    pub namespace: GoStr,
    /// Partitions and clusters that may see it.
    pub consumers: List<ServiceConsumer>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// A partition, cluster or group of clusters that may see an exported service: one of these.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceConsumer {
    /// A partition. Empty here always.
    pub partition: GoStr,
    /// A peered cluster.
    pub peer: GoStr,
    /// A group of clusters. Only where the edition has it.
    pub sameness_group: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// `sameness-group`: clusters that stand for each other, so that a service of one is a service of all. Only where the edition
/// has it; its kind is not on the wire.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SamenessGroup {
    /// Its name.
    pub name: GoStr,
    /// Makes services fail over to its members, and DNS ask them, unless something else is said.
    pub default_for_failover: bool,
    /// Makes our own partition the first member even if it is not listed.
    pub include_local: bool,
    /// Its members, in the order in which they are asked.
    pub members: List<SamenessGroupMember>,
    /// Metadata.
    pub meta: Map<GoStr>,
    /// A digest of its content, which the server makes. Zero: none made yet.
    pub hash: u64,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// A member of a group of clusters: one of these.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct SamenessGroupMember {
    /// A partition of our own cluster.
    pub partition: GoStr,
    /// A peered cluster.
    pub peer: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
