//! `exported-services`, which lists the services that other clusters may use, and `sameness-group`, which lists the clusters whose
//! services of the same name are interchangeable.

use proconsul_msgpack::{GoStr, Rest, Wire};

use crate::{List, Map, raft::RaftIndex};

/// The `exported-services` config entry, which makes services available to other clusters. There is at most one per admin partition. Its
/// encoding does not include the kind.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ExportedServices {
    /// The name of the admin partition whose services are exported. proconsul has no other partitions, so this must be `default`.
    pub name: GoStr,
    /// The services to export, each with the consumers that may use it.
    pub services: List<ExportedService>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Hash of the config entry's content, which the server computes when it stores the entry. Zero if it has not been computed.
    pub hash: u64,
    /// The Raft indexes at which the config entry was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A service that is exported, together with the peered clusters or admin partitions that may use it.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ExportedService {
    /// The name of the exported service, or `*` for all services.
    pub name: GoStr,
    /// The namespace of the exported service. Namespaces are a Consul Enterprise feature, so proconsul clears this field before it stores
    /// the entry.
    pub namespace: GoStr,
    /// The peered clusters or admin partitions that may use the service. At least one is required.
    pub consumers: List<ServiceConsumer>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A consumer of an exported service: an admin partition, a peered cluster or a sameness group. At most one of the three may be set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceConsumer {
    /// The admin partition to export the service to. Partitions are a Consul Enterprise feature, but proconsul stores any name given here
    /// except `*`.
    pub partition: GoStr,
    /// The name of the peered cluster to export the service to. The wildcard `*` is not allowed.
    pub peer: GoStr,
    /// The sameness group (a named set of clusters) to export the service to. This is a Consul Enterprise feature, so proconsul rejects a
    /// non-empty value.
    pub sameness_group: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The `sameness-group` config entry, which lists admin partitions and peered clusters whose services of the same name are
/// interchangeable.
///
/// This is a Consul Enterprise feature, so proconsul rejects writes of this kind. The entry's encoding does not include the kind.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SamenessGroup {
    /// The name of the sameness group.
    pub name: GoStr,
    /// If true, services without failover settings of their own fail over to the group's members, and DNS lookups fall back to the
    /// members too.
    pub default_for_failover: bool,
    /// If true, the local admin partition is the group's first member even if `members` does not list it.
    pub include_local: bool,
    /// The admin partitions and peered clusters in the group, in the order in which failover tries them.
    pub members: List<SamenessGroupMember>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Hash of the config entry's content, which the server computes when it stores the entry. Zero if it has not been computed.
    pub hash: u64,
    /// The Raft indexes at which the config entry was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A member of a sameness group: either an admin partition or a peered cluster.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct SamenessGroupMember {
    /// The name of an admin partition in the local cluster.
    pub partition: GoStr,
    /// The name of a peered cluster.
    pub peer: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
