//! Identifies the cluster that a catalog record belongs to: the local cluster, or the peer from which it was imported.

use crate::compact::is_plain;
use crate::fold::same;
use proconsul_msgpack::GoStr;
use proconsul_structs::__private::folded;

/// Cluster that data belongs to: this one, or the peered one that it was imported from. It is a part of every key of the catalog,
/// so that two clusters may have nodes and services of one name. Letter case does not count, as for other names.
#[derive(Clone, Copy, Debug, Default)]
pub struct Peer<'a>(&'a [u8]);

/// Consul's name for this cluster in its keys. No peering can have this name.
const FILED_LOCAL: &[u8] = b"~";

impl<'a> Peer<'a> {
    /// This cluster.
    pub const LOCAL: Peer<'static> = Peer(b"");

    /// Peered cluster, by the name that it has here. The empty name stands for this cluster, and so does Consul's `~`.
    pub fn named(name: &'a [u8]) -> Self {
        if name == FILED_LOCAL { Peer::LOCAL } else { Peer(name) }
    }

    /// Name of the peer; empty for this cluster.
    pub fn name(self) -> &'a [u8] {
        self.0
    }

    /// True for this cluster.
    pub fn is_local(self) -> bool {
        self.0.is_empty()
    }

    /// True if both are the same cluster.
    pub fn is(self, other: Peer<'_>) -> bool {
        same(self.0, other.0)
    }

    /// Folded name, as in keys.
    pub(crate) fn folded(self) -> GoStr {
        folded(self.0)
    }
}

/// Folded name of a node or service, with the folded name of its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PeeredName {
    /// Cluster that the node or service was imported from; empty for this one.
    pub peer: GoStr,
    /// Name of the node or service.
    pub name: GoStr,
}

impl PeeredName {
    /// Folds both names.
    pub fn new(peer: Peer<'_>, name: &[u8]) -> Self {
        PeeredName { peer: peer.folded(), name: if is_plain(name) { name.into() } else { folded(name) } }
    }
}
