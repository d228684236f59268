//! Assigns an index to each distinct list of struct field names (a *shape*) in a message, and writes the table of these lists.
//!
//! serde passes the names one by one, and a struct may skip any of them. So the lists are stored in a trie, in which each field name leads
//! from a node to its child. The names are `'static`, and are compared by their addresses: a field usually costs one comparison. A thread
//! keeps its trie, so that a message of known types allocates nothing here.
use std::{cell::Cell, iter::successors, ptr};

use proconsul_msgpack::EncodeError;

use super::{
    Result,
    put::{self, Counted},
};

/// The maximum size of the trie of field names that a thread caches between messages.
///
/// A larger trie is dropped, because a struct that skips many of its fields can produce millions of different lists of names.
const KEPT_NODES_MAX: usize = 4096;

/// The number of slots in the cache that maps a struct's first field name, or a variant's name, to its node in the trie of names.
const SHORTCUTS: usize = 256;

thread_local! {
    static KEPT: Cell<Option<Shapes>> = const { Cell::new(None) };
}

/// A list of a struct's field names, represented as the index of its node in the trie of all such lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Node(u32);

impl Node {
    /// The root of the trie, which stands for the empty list of field names. No node has the root as its child or sibling, so those links
    /// use this value for "none".
    pub(super) const ROOT: Self = Self(0);

    #[inline]
    fn index(self) -> usize {
        self.0 as usize
    }
}

/// A cached edge of the trie of field names: the field `name` leads to the node `child`. A lookup compares only the name's address.
#[derive(Clone, Copy)]
struct TrieEdge {
    name: &'static str,
    child: Node,
}

impl TrieEdge {
    /// Returns an empty cache entry. Names are compared by address, and this entry's name is a private static, so it matches no field.
    fn none() -> Self {
        static UNUSED: [u8; 1] = *b"-";
        Self { name: str::from_utf8(&UNUSED).unwrap_or_default(), child: Node::ROOT }
    }

    #[inline]
    fn by(&self, name: &'static str) -> Option<Node> {
        ptr::eq(self.name, name).then_some(self.child)
    }
}

struct Links {
    /// The field name that leads from the parent to this node of the trie.
    name: &'static str,
    parent: Node,
    /// A one-entry cache: the field that most recently followed this node's field, and its node. The root uses [`Shapes::shortcuts`]
    /// instead.
    latest: TrieEdge,
    /// The first node in the linked list of this node's children, which continues through `sibling`.
    child: Node,
    sibling: Node,
    /// The index of this node's list of field names in the current message's table, if the message uses that list.
    number: Option<u32>,
    /// This node's list of field names, encoded for a message's table. It is empty until a struct with exactly these fields has been
    /// written.
    row: Vec<u8>,
}

impl Links {
    fn new(name: &'static str, parent: Node, sibling: Node) -> Self {
        Self { name, parent, latest: TrieEdge::none(), child: Node::ROOT, sibling, number: None, row: Vec::new() }
    }
}

/// A trie of the lists of struct field names, and which of these lists the current message uses.
///
/// It is empty until the message's first field, when it takes the trie that the thread has cached from earlier messages.
#[derive(Default)]
pub(super) struct Shapes {
    nodes: Vec<Links>,
    /// The lists of field names that the current message uses, in the order of their indexes in its table.
    used: Vec<Node>,
    /// A cache of the trie's nodes for first fields and variant names, indexed by the address of the name.
    ///
    /// All of these are children of the root, so the one-entry cache that other nodes have would rarely hit.
    shortcuts: Vec<TrieEdge>,
}

impl Shapes {
    /// Takes the trie of field names from the thread-local cache, or creates one. A `Serialize` that encodes another message meanwhile gets
    /// a new trie.
    fn borrow() -> Self {
        let new = || Self {
            nodes: vec![Links::new("", Node::ROOT, Node::ROOT)],
            used: Vec::new(),
            shortcuts: vec![TrieEdge::none(); SHORTCUTS],
        };
        KEPT.try_with(Cell::take).ok().flatten().unwrap_or_else(new)
    }

    /// Appends the current message's table of field names to `out`. It then returns the trie of names to the thread-local cache, unless the
    /// trie has grown too large.
    #[inline]
    pub(super) fn finish(&mut self, out: &mut Vec<u8>) {
        if !self.nodes.is_empty() {
            std::mem::take(self).give_back(out);
        }
    }

    fn give_back(mut self, out: &mut Vec<u8>) {
        for node in self.used.drain(..) {
            out.extend_from_slice(&self.nodes[node.index()].row);
            self.nodes[node.index()].number = None;
        }
        if self.nodes.len() <= KEPT_NODES_MAX {
            // This fails only while the thread exits, when no cache is needed.
            let _ = KEPT.try_with(|kept| kept.set(Some(self)));
        }
    }

    /// Returns the trie node for a struct whose first field is `name`, or `None` on a cache miss.
    #[inline]
    pub(super) fn known_first(&self, name: &'static str) -> Option<Node> {
        self.shortcuts.get(slot_of(name))?.by(name)
    }

    /// Returns the trie node for the field names of `parent` followed by `name`. This is the fast path: it returns `None` unless `name` is
    /// the field that followed `parent` most recently.
    #[inline]
    pub(super) fn known_next(&self, parent: Node, name: &'static str) -> Option<Node> {
        self.nodes.get(parent.index())?.latest.by(name)
    }

    /// Returns the trie node for the field names of `parent` followed by `name`. It adds the node if necessary, and caches the lookup.
    pub(super) fn then(&mut self, parent: Node, name: &'static str) -> Result<Node> {
        if self.nodes.is_empty() {
            *self = Self::borrow();
        }
        if let Some(known) = self.known_first(name).filter(|_| parent == Node::ROOT) {
            return Ok(known);
        }
        let child = self.find(parent, name)?;
        let step = if parent == Node::ROOT {
            &mut self.shortcuts[slot_of(name)]
        } else {
            &mut self.nodes[parent.index()].latest
        };
        *step = TrieEdge { name, child };
        Ok(child)
    }

    /// Returns the child of `parent` for the field `name` in the trie of field names, and adds that child if it is missing.
    fn find(&mut self, parent: Node, name: &'static str) -> Result<Node> {
        let first = self.nodes[parent.index()].child;
        let siblings = successors(Some(first), |node| Some(self.nodes[node.index()].sibling));
        let mut children = siblings.take_while(|node| *node != Node::ROOT);
        if let Some(found) = children.find(|node| ptr::eq(self.nodes[node.index()].name, name)) {
            return Ok(found);
        }
        let added = Node(self.nodes.len().try_into().map_err(|_| EncodeError::TooLong(self.nodes.len()))?);
        self.nodes.push(Links::new(name, parent, first));
        self.nodes[parent.index()].child = added;
        Ok(added)
    }

    /// Returns the index of a list of field names in the current message's table, if the list is there already and the index fits one byte.
    #[inline]
    pub(super) fn short_number(&self, node: Node) -> Option<u8> {
        self.nodes.get(node.index())?.number?.try_into().ok()
    }

    /// Returns the index of a list of field names in the current message's table, and adds the list to the table at its first use.
    pub(super) fn number(&mut self, node: Node) -> Result<usize> {
        if let Some(number) = self.nodes[node.index()].number {
            return Ok(number as usize);
        }
        if self.nodes[node.index()].row.is_empty() {
            let path = successors(Some(node), |node| Some(self.nodes[node.index()].parent));
            let names: Vec<_> =
                path.take_while(|node| *node != Node::ROOT).map(|node| self.nodes[node.index()].name).collect();
            let mut row = Vec::new();
            put::head(&mut row, Counted::List, names.len())?;
            names.iter().rev().try_for_each(|name| put::text(&mut row, name))?;
            self.nodes[node.index()].row = row;
        }
        // The cast cannot truncate: `used` has each trie node at most once, and node indexes are `u32`.
        self.nodes[node.index()].number = Some(self.used.len() as u32);
        self.used.push(node);
        Ok(self.used.len() - 1)
    }
}

/// Returns the cache slot for a field name, from the low bits of its address. A program's string literals are adjacent in memory, so these
/// bits tend to differ.
#[inline]
fn slot_of(name: &'static str) -> usize {
    name.as_ptr().addr() % SHORTCUTS
}
