//! The catalog's record of a node (a machine that runs services), and the region and zone in which a node or service runs.

use proconsul_msgpack::{GoStr, Wire};

use crate::{Map, raft::RaftIndex};

/// A node in the catalog: a physical or virtual machine on which services run.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Node {
    /// A UUID that stays the same when the node is renamed. It may be empty for nodes that no agent registered.
    #[wire("ID")]
    pub id: GoStr,
    /// The node's name, by which services, checks and sessions refer to it. Names are compared case-insensitively.
    pub node: GoStr,
    /// The node's address on the network of its datacenter.
    #[wire(carrier)]
    pub address: GoStr,
    /// The node's datacenter.
    pub datacenter: GoStr,
    /// The node's partition. Namespaces and admin partitions are Consul Enterprise features, so this is normally empty.
    pub partition: GoStr,
    /// Name of the cluster peer that this record was imported from. Empty for a record of the local cluster.
    pub peer_name: GoStr,
    /// Additional addresses of the node, keyed by a tag such as `lan`, `wan` or `lan_ipv4`.
    pub tagged_addresses: Map<GoStr>,
    /// Arbitrary key/value metadata, which queries can filter by.
    pub meta: Map<GoStr>,
    /// Region and zone.
    pub locality: Option<Locality>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// The cloud region and availability zone in which a node or service runs.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct Locality {
    /// Region.
    pub region: GoStr,
    /// The zone within the region. It may be set only if the region is set.
    pub zone: GoStr,
}
