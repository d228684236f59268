//! Comparison of two states of the tables.

mod health; // service instances with their checks

use std::cell::OnceCell;
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_structs::kvs::DirEntry;
use proconsul_structs::node::Node;
use proconsul_structs::service::ServiceKind;
use proconsul_structs::session::Session;

use super::keys::{compose, of_peer};
use super::{KindName, Record, StoredCheck, Tables, checks};
use crate::peer::Peer;
use crate::radix::{Key, Radix};

/// Record that differs between two states. At least one of the two is there.
#[derive(Clone, Debug, PartialEq)]
pub struct Difference<T> {
    /// Record in the earlier state; `None` if it was added since.
    pub before: Option<T>,
    /// Record in the later state; `None` if it is gone.
    pub after: Option<T>,
}

/// Finds what differs between two states of the tables, each a version of the same log or of none.
///
/// The states share all records that did not change, and these are skipped. So the time depends on the number of changes between the
/// states, not on the size of the tables. Records come in the order in which the tables list them.
pub struct Comparison<'a> {
    before: &'a Tables,
    after: &'a Tables,
    /// Instances with a changed check, found at first use.
    checked: OnceCell<health::Checked>,
}

impl<'a> Comparison<'a> {
    /// Creates the comparison of an earlier state with a later one.
    pub fn new(before: &'a Tables, after: &'a Tables) -> Self {
        Self { before, after, checked: OnceCell::new() }
    }

    /// The earlier state.
    pub fn before(&self) -> &'a Tables {
        self.before
    }

    /// The later state.
    pub fn after(&self) -> &'a Tables {
        self.after
    }

    /// The entries whose key begins with `prefix`.
    pub fn keys(&self, prefix: &GoStr) -> impl Iterator<Item = Difference<&'a Arc<DirEntry>>> + use<'a> {
        changed(&self.before.kv.entries, &self.after.kv.entries, prefix.as_bytes())
    }

    /// The nodes of a peer, or only the node with this name.
    pub fn nodes(
        &self,
        peer: Peer<'_>,
        name: Option<&[u8]>,
    ) -> impl Iterator<Item = Difference<&'a Arc<Node>>> + use<'a> {
        changed(&self.before.nodes.by_name, &self.after.nodes.by_name, &below(peer, name))
    }

    /// The checks of a peer as they are stored, or only those on the node with this name.
    pub fn stored_checks(
        &self,
        peer: Peer<'_>,
        node: Option<&[u8]>,
    ) -> impl Iterator<Item = Difference<&'a Arc<StoredCheck>>> + use<'a> {
        self.changed_checks(&below(peer, node))
    }

    fn changed_checks(&self, prefix: &[u8]) -> impl Iterator<Item = Difference<&'a Arc<StoredCheck>>> + use<'a> {
        let pairs = self.after.checks.by_node.since(&self.before.checks.by_node, prefix, &checks::BY_NODE);
        pairs.into_iter().map(|(before, after)| Difference { before, after })
    }

    /// The sessions, or only those on the node with this name.
    pub fn sessions(&self, node: Option<&[u8]>) -> impl Iterator<Item = Difference<&'a Arc<Session>>> + use<'a> {
        let (before, after) = (&self.before.sessions, &self.after.sessions);
        match node {
            Some(node) => changed(&before.by_node, &after.by_node, &compose(&[node])),
            None => changed(&before.by_id, &after.by_id, &[]),
        }
    }

    /// The names of one kind of services.
    pub fn names_of_kind(&self, kind: &ServiceKind) -> impl Iterator<Item = Difference<&'a Arc<KindName>>> + use<'a> {
        changed(&self.before.kind_names.0, &self.after.kind_names.0, &compose(&[&GoStr::from(kind)]))
    }

    /// The records of one type whose names begin with these: the kind, or kind and name, for config entries; none for all records.
    /// For types that are named by an id, any names find nothing.
    pub fn records<R: Record>(&self, names: &[&[u8]]) -> impl Iterator<Item = Difference<&'a Arc<R>>> + use<'a, R> {
        changed(R::of(&self.before.records), R::of(&self.after.records), &compose(names))
    }
}

/// Key that all records of a peer begin with, or all that belong to the node with this name.
fn below(peer: Peer<'_>, node: Option<&[u8]>) -> Key {
    node.map_or_else(|| of_peer(peer, []), |node| of_peer(peer, [node]))
}

/// Records below a prefix that differ. A record is replaced when it changes, never edited.
fn changed<'a, T>(
    before: &'a Radix<Arc<T>>,
    after: &'a Radix<Arc<T>>,
    prefix: &[u8],
) -> impl Iterator<Item = Difference<&'a Arc<T>>> + use<'a, T> {
    let pairs = after.since(before, prefix);
    pairs.filter(|pair| !is_same(pair.0, pair.1)).map(|(before, after)| Difference { before, after })
}

/// True if both are one record, or none.
fn is_same<T>(left: Option<&Arc<T>>, right: Option<&Arc<T>>) -> bool {
    left.map(Arc::as_ptr) == right.map(Arc::as_ptr)
}
