//! Nodes, indexed by name and by id.
//!
//! Source: `catalog.go`, `catalog_schema.go`; golden cases `catalog/node-id-conflict`, `catalog/skip-node-update`.

use super::keys::of_peer;
use super::transaction::Transaction;
use super::{Tables, same};
use crate::fold;
use crate::peer::Peer;
use crate::radix::{Key, Radix};
use crate::watch::{Change, Watch, WatchSet};
use proconsul_msgpack::GoStr;
use proconsul_structs::Shared;
use proconsul_structs::check::{CRITICAL, SERF_CHECK_ID};
use proconsul_structs::conditions::satisfies;
use proconsul_structs::node::Node;
use proconsul_types::internal::GoQuoted;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Hexadecimal digits of a node id, which is a UUID.
const ID_DIGITS: usize = 32;
/// Characters of a node id, hyphens included.
const ID_TEXT_BYTES: usize = 36;
/// Hyphens that a node id, or a prefix of one, may have.
const ID_HYPHENS_MAX: usize = 4;
/// Length in bytes from which on a name may be a prefix of an id.
pub(super) const ID_PREFIX_BYTES_MIN: usize = 2;

/// Nodes by peer and folded name, and their names by peer and the digits of their id.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct NodeTable {
    pub(super) by_name: Radix<Arc<Node>>,
    by_id: Radix<GoStr>,
    /// Number of local nodes.
    local: i64,
}

impl NodeTable {
    pub(super) fn by_name(&self, peer: Peer<'_>, name: &[u8]) -> Option<&Arc<Node>> {
        self.by_name.get(&of_peer(peer, [name]))
    }

    /// Every node of a peer, in order of folded names.
    pub(super) fn of(&self, peer: Peer<'_>) -> impl Iterator<Item = &Arc<Node>> {
        self.by_name.values_below(&of_peer(peer, []))
    }

    /// Every node, peer by peer.
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.by_name.values()
    }

    /// Number of local nodes.
    pub(super) fn count(&self) -> i64 {
        self.local
    }

    pub(super) fn insert(&mut self, node: Arc<Node>) {
        let peer = peer_of(&node);
        match self.by_name.insert(&of_peer(peer, [&node.node]), node.clone()) {
            Some(old) if old.id != node.id => self.forget_id(&old),
            None if peer.is_local() => self.local += 1,
            _ => {}
        }
        // Comes after the removal: both may be the same id in other letter case.
        if let Ok(id) = whole_id(&node.id) {
            self.by_id.insert(&id_key(peer, &id), node.node.clone());
        }
    }

    fn remove(&mut self, peer: Peer<'_>, name: &[u8]) -> Option<Arc<Node>> {
        let old = self.by_name.remove(&of_peer(peer, [name]))?;
        if peer.is_local() {
            self.local -= 1;
        }
        self.forget_id(&old);
        Some(old)
    }

    fn forget_id(&mut self, old: &Node) {
        let Ok(id) = whole_id(&old.id) else { return };
        let key = id_key(peer_of(old), &id);
        if self.by_id.get(&key).is_some_and(|name| fold::same(name, &old.node)) {
            self.by_id.remove(&key);
        }
    }

    fn by_id(&self, peer: Peer<'_>, id: &[u8]) -> Option<&Arc<Node>> {
        self.by_name(peer, self.by_id.get(&id_key(peer, id))?)
    }

    fn first_by_id(&self, peer: Peer<'_>, digits: &[u8]) -> Option<&Arc<Node>> {
        self.by_name(peer, self.by_id.values_below(&id_key(peer, digits)).next()?)
    }
}

/// Index key of an id, or of a prefix of one: unlike composed keys, it has no end.
fn id_key(peer: Peer<'_>, digits: &[u8]) -> Key {
    let mut key = of_peer(peer, []);
    key.extend_from_slice_copy(digits);
    key
}

fn peer_of(node: &Node) -> Peer<'_> {
    Peer::named(&node.peer_name)
}

/// Result of a search for one node by name or id.
pub(super) enum Found<'a> {
    One {
        node: &'a Arc<Node>,
        /// True if only a prefix of the node's id was given.
        by_prefix: bool,
    },
    None {
        /// True if the text could be an id, or a prefix of one.
        could_be_id: bool,
    },
    /// The text is a prefix of several nodes' ids.
    Several,
}

impl Tables {
    /// Every node of a peer, in order of folded names. Watches all its nodes' records. The index also moves with services.
    pub fn nodes(&self, peer: Peer<'_>, watches: &mut WatchSet) -> (u64, Vec<Shared<Node>>) {
        watches.add(|| Watch::nodes(peer));
        (self.indexes.of(peer).nodes, self.nodes.of(peer).cloned().map(Shared).collect())
    }

    /// The nodes whose metadata has all of the given pairs; none without any pair. Otherwise like [`nodes`](Self::nodes).
    pub fn nodes_by_meta(
        &self,
        peer: Peer<'_>,
        pairs: &BTreeMap<GoStr, GoStr>,
        watches: &mut WatchSet,
    ) -> (u64, Vec<Shared<Node>>) {
        watches.add(|| Watch::nodes(peer));
        let fitting = self.nodes.of(peer).filter(|node| !pairs.is_empty() && satisfies(&node.meta, pairs));
        (self.indexes.of(peer).nodes, fitting.cloned().map(Shared).collect())
    }

    /// One node by name. Watches the node. The index is the index of the nodes table.
    pub fn node(&self, peer: Peer<'_>, name: &[u8], watches: &mut WatchSet) -> (u64, Option<Shared<Node>>) {
        watches.add(|| Watch::node(peer, name));
        (self.indexes.of(peer).nodes, self.nodes.by_name(peer, name).cloned().map(Shared))
    }

    /// One node by its whole id. Watches the node, or all nodes while there is none: any may get the id.
    pub fn node_by_id(&self, peer: Peer<'_>, id: &[u8], watches: &mut WatchSet) -> (u64, Option<Shared<Node>>) {
        let node = whole_id(id).ok().and_then(|id| self.nodes.by_id(peer, &id));
        watches.add(|| node.map_or(Watch::nodes(peer), |node| Watch::node(peer, &node.node)));
        (self.indexes.of(peer).nodes, node.cloned().map(Shared))
    }

    /// Finds a node by name, or else by a prefix of its id that no other node has.
    pub fn node_by_name_or_id(&self, peer: Peer<'_>, name_or_id: &[u8]) -> Option<Shared<Node>> {
        match self.find_node(peer, name_or_id, &mut WatchSet::off()) {
            Found::One { node, .. } => Some(Shared(node.clone())),
            Found::None { .. } | Found::Several => None,
        }
    }

    /// True if there is a node with that name.
    pub fn has_node(&self, peer: Peer<'_>, name: &[u8]) -> bool {
        self.nodes.by_name(peer, name).is_some()
    }

    /// Finds a node by name, or else by a prefix of its id. Watches everything that the result depends on.
    pub(super) fn find_node(&self, peer: Peer<'_>, name_or_id: &[u8], watches: &mut WatchSet) -> Found<'_> {
        watches.add(|| Watch::node(peer, name_or_id));
        if let Some(node) = self.nodes.by_name(peer, name_or_id) {
            return Found::One { node, by_prefix: false };
        }
        let Some(prefix) = id_digits(name_or_id) else { return Found::None { could_be_id: false } };
        if prefix.len() < ID_DIGITS {
            // Any other node may come to match the prefix too.
            watches.add(|| Watch::nodes(peer));
        }
        let mut names = self.nodes.by_id.values_below(&id_key(peer, &prefix));
        match (names.next().and_then(|name| self.nodes.by_name(peer, name)), names.next()) {
            (Some(node), None) => {
                watches.add(|| Watch::node(peer, &node.node));
                Found::One { node, by_prefix: prefix.len() < ID_DIGITS }
            }
            (Some(_), Some(_)) => Found::Several,
            (None, _) => {
                watches.add(|| Watch::nodes(peer));
                Found::None { could_be_id: true }
            }
        }
    }
}

impl Tables {
    /// Finds the node whose id begins with this text; if several match, the node with the lowest id.
    pub(super) fn first_node_by_id(&self, peer: Peer<'_>, part: &[u8]) -> Result<Option<Shared<Node>>, String> {
        let digits = part_of_id(part)?;
        Ok(self.nodes.first_by_id(peer, &digits).cloned().map(Shared))
    }
}

impl Transaction<'_> {
    /// Adds or changes a node, of the peer that its record names. The error lacks the prefix that names the step.
    pub(super) fn ensure_node(&mut self, mut node: Node) -> Result<(), String> {
        let peer_name = node.peer_name.clone();
        let peer = Peer::named(&peer_name);
        let mut known = None;
        if !node.id.is_empty() {
            let id = whole_id(&node.id)
                .map_err(|cause| format!("node lookup failed: node lookup by ID failed: index error: {cause}"))?;
            match self.tables.nodes.by_id(peer, &id).cloned() {
                Some(held) if fold::same(&held.node, &node.node) => known = Some(held),
                Some(held) => {
                    let quoted = node.id.to_str_lossy();
                    self.name_is_free(&node, false).map_err(|taken| {
                        format!("Error while renaming Node ID: {} ({}): {taken}", GoQuoted(&quoted), node.address)
                    })?;
                    self.delete_node(peer, &held.node);
                    known = Some(held);
                }
                None => self.name_is_free(&node, true).map_err(|taken| {
                    format!("Error while renaming Node ID: {}: {taken}", GoQuoted(&node.id.to_str_lossy()))
                })?,
            }
        }
        let known = known.or_else(|| self.tables.nodes.by_name(peer, &node.node).cloned());
        if let Some(known) = &known
            && same::node(known, &node)
        {
            return Ok(());
        }
        node.partition = GoStr::EMPTY;
        node.raft_index.create_index = known.map_or(self.index, |known| known.raft_index.create_index);
        node.raft_index.modify_index = self.index;
        let node = Arc::new(node);
        self.tables.nodes.insert(node.clone());
        self.changes.note(Change::Nodes(peer.folded()));
        self.touch_node(peer, &node.node);
        self.node_of_services_changed(&node);
        Ok(())
    }

    /// Checks that no other healthy node has the name, letter case aside. With `without_id_is_free`, a node without an id may be
    /// replaced.
    fn name_is_free(&self, node: &Node, without_id_is_free: bool) -> Result<(), String> {
        let peer = peer_of(node);
        let Some(holder) = self.tables.nodes.by_name(peer, &node.node) else { return Ok(()) };
        let healthy = self
            .tables
            .checks
            .get(peer, &holder.node, SERF_CHECK_ID.as_bytes())
            .is_some_and(|check| check.status() != CRITICAL.as_bytes());
        if holder.id == node.id || !healthy || (without_id_is_free && holder.id.is_empty()) {
            return Ok(());
        }
        let Node { id, node: name, address, .. } = &**holder;
        Err(format!("Node name {} is reserved by node {id} with name {name} ({address})", node.node))
    }

    /// Removes a node with its services, checks and sessions. Does nothing if there is no such node.
    pub(super) fn delete_node(&mut self, peer: Peer<'_>, name: &[u8]) {
        if self.tables.nodes.by_name(peer, name).is_none() {
            return;
        }
        for id in self.tables.services.ids_on(peer, name) {
            self.delete_service(peer, name, &id);
        }
        for id in self.tables.checks.ids_on(peer, name) {
            self.delete_check(peer, name, &id);
        }
        if peer.is_local() {
            self.forget_coordinates(name);
        }
        self.tables.nodes.remove(peer, name);
        self.changes.note(Change::Nodes(peer.folded()));
        self.touch_node(peer, name);
        self.tables.indexes.forget_node(peer, name);
        let index = self.index;
        self.tables.indexes.touch(peer, |own| own.node_extinction = index);
        if peer.is_local() {
            self.end_sessions_of_node(name);
        }
    }
}

/// Digits of a whole id.
fn whole_id(text: &[u8]) -> Result<Vec<u8>, &'static str> {
    if text.len() != ID_TEXT_BYTES {
        return Err("UUID must be 36 characters");
    }
    id_digits(text).filter(|digits| digits.len() == ID_DIGITS).ok_or("invalid UUID")
}

/// Digits of an id, or of a prefix of one that ends with a whole byte. The error says what is wrong with the text.
fn part_of_id(text: &[u8]) -> Result<Vec<u8>, String> {
    if text.len() > ID_TEXT_BYTES {
        return Err(format!("Invalid UUID length. UUID have 36 characters; got {}", text.len()));
    }
    let hyphens = text.iter().filter(|byte| **byte == b'-').count();
    if hyphens > ID_HYPHENS_MAX {
        return Err(format!("UUID should have maximum of 4 \"-\"; got {hyphens}"));
    }
    if !(text.len() - hyphens).is_multiple_of(2) {
        return Err("UUID (without hyphens) must be even length".to_owned());
    }
    let digits: Vec<u8> = text.iter().filter(|byte| **byte != b'-').map(u8::to_ascii_lowercase).collect();
    if digits.iter().all(u8::is_ascii_hexdigit) { Ok(digits) } else { Err("invalid UUID".to_owned()) }
}

/// Digits in lower case with which an id begins that has this text as a prefix; hyphens do not count. `None` if no id can.
fn id_digits(text: &[u8]) -> Option<Vec<u8>> {
    if !(ID_PREFIX_BYTES_MIN..=ID_TEXT_BYTES).contains(&text.len()) {
        return None;
    }
    let digits: Vec<u8> = text.iter().filter(|byte| **byte != b'-').map(u8::to_ascii_lowercase).collect();
    let fits = (1..=ID_DIGITS).contains(&digits.len()) && text.len() - digits.len() <= ID_HYPHENS_MAX;
    (fits && digits.iter().all(u8::is_ascii_hexdigit)).then_some(digits)
}
