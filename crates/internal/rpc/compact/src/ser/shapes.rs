//! Numbers the lists of field names that a message uses, and writes their table.
//!
//! serde passes the names one by one, and a struct may skip any of them. So the lists form a tree, in which each field is one step from a
//! node to its child. The names are `'static`, and are compared by their addresses: a field usually costs one comparison. A thread keeps
//! its tree, so that a message of known types allocates nothing here.
use std::{cell::Cell, ptr};

use super::{
    Result,
    put::{self, Counted},
};

/// Most nodes of a tree that a thread keeps. A struct that skips many of its fields can have millions of shapes.
const KEPT_NODES_MAX: usize = 4096;

/// Number of the root's children that are found without a search.
const SHORTCUTS: usize = 256;

thread_local! {
    static KEPT: Cell<Option<Shapes>> = const { Cell::new(None) };
}

/// A list of names, as a position in the tree.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Node(usize);

impl Node {
    /// The empty list. It is nobody's child, so it also stands for "none" in the links.
    pub(super) const ROOT: Self = Self(0);
}

struct Links {
    /// The last name of the list.
    name: &'static str,
    parent: Node,
    /// The child that was used last.
    child: Node,
    /// The name of that child, which saves a second lookup for each field.
    child_name: Option<&'static str>,
    sibling: Node,
    /// Its number in the current message.
    number: Option<usize>,
    /// Its row of a table; empty until a record has ended here.
    row: Vec<u8>,
}

impl Links {
    fn new(name: &'static str, parent: Node, sibling: Node) -> Self {
        Self { name, parent, child: Node::ROOT, child_name: None, sibling, number: None, row: Vec::new() }
    }
}

/// It is empty until the first field of a message, which borrows the thread's tree.
#[derive(Default)]
pub(super) struct Shapes {
    nodes: Vec<Links>,
    /// The shapes of the current message, by their numbers.
    used: Vec<Node>,
    /// Children of the root, by a hash of the name's address. Every variant and every first field is one, and they take turns.
    shortcuts: Vec<Node>,
}

impl Shapes {
    /// Takes the thread's tree. A `Serialize` that encodes another message meanwhile gets a new one.
    fn borrow() -> Self {
        let new = || Self {
            nodes: vec![Links::new("", Node::ROOT, Node::ROOT)],
            used: Vec::new(),
            shortcuts: vec![Node::ROOT; SHORTCUTS],
        };
        KEPT.try_with(Cell::take).ok().flatten().unwrap_or_else(new)
    }

    /// Appends the table of the current message, and leaves the tree to the thread.
    #[inline]
    pub(super) fn finish(&mut self, out: &mut Vec<u8>) {
        if !self.nodes.is_empty() {
            std::mem::take(self).give_back(out);
        }
    }

    fn give_back(mut self, out: &mut Vec<u8>) {
        for Node(node) in self.used.drain(..) {
            out.extend_from_slice(&self.nodes[node].row);
            self.nodes[node].number = None;
        }
        if self.nodes.len() <= KEPT_NODES_MAX {
            let _thread_ends = KEPT.try_with(|kept| kept.set(Some(self)));
        }
    }

    /// Returns the list of `parent`'s names and then `name`.
    #[inline]
    pub(super) fn then(&mut self, parent: Node, name: &'static str) -> Node {
        match self.nodes.get(parent.0) {
            Some(links) if links.child_name.is_some_and(|known| ptr::eq(known, name)) => links.child,
            _ => self.other_child(parent, name),
        }
    }

    #[inline(never)]
    fn other_child(&mut self, parent: Node, name: &'static str) -> Node {
        if parent == Node::ROOT { self.first(name) } else { self.find(parent, name) }
    }

    /// Returns the list of only this name.
    #[inline]
    pub(super) fn first(&mut self, name: &'static str) -> Node {
        // The names of one program lie side by side, so their low bits differ.
        let slot = name.as_ptr().addr() % SHORTCUTS;
        match self.shortcuts.get(slot) {
            Some(&node) if node != Node::ROOT && ptr::eq(self.nodes[node.0].name, name) => node,
            _ => self.find_first(name, slot),
        }
    }

    #[inline(never)]
    fn find_first(&mut self, name: &'static str, slot: usize) -> Node {
        if self.nodes.is_empty() {
            *self = Self::borrow();
            return self.first(name);
        }
        self.shortcuts[slot] = self.find(Node::ROOT, name);
        self.shortcuts[slot]
    }

    /// Finds or adds a child, and makes it the first one.
    #[inline(never)]
    fn find(&mut self, parent: Node, name: &'static str) -> Node {
        let first = self.nodes[parent.0].child;
        if first != Node::ROOT && ptr::eq(self.nodes[first.0].name, name) {
            return first;
        }
        let (mut before, mut found) = (first, self.nodes[first.0].sibling);
        while found != Node::ROOT && !ptr::eq(self.nodes[found.0].name, name) {
            (before, found) = (found, self.nodes[found.0].sibling);
        }
        if found == Node::ROOT {
            found = Node(self.nodes.len());
            self.nodes.push(Links::new(name, parent, first));
        } else {
            self.nodes[before.0].sibling = std::mem::replace(&mut self.nodes[found.0].sibling, first);
        }
        self.nodes[parent.0].child = found;
        self.nodes[parent.0].child_name = Some(name);
        found
    }

    /// Returns the number of a shape that the current message has used already, if that number fits one byte.
    #[inline]
    pub(super) fn short_number(&self, node: Node) -> Option<u8> {
        self.nodes.get(node.0)?.number?.try_into().ok()
    }

    /// Returns the number of a shape in the current message.
    #[inline]
    pub(super) fn number(&mut self, node: Node) -> Result<usize> {
        self.nodes[node.0].number.map_or_else(|| self.add(node), Ok)
    }

    #[inline(never)]
    fn add(&mut self, node: Node) -> Result<usize> {
        if self.nodes[node.0].row.is_empty() {
            let path = std::iter::successors(Some(node), |node| Some(self.nodes[node.0].parent));
            let names: Vec<_> =
                path.take_while(|node| *node != Node::ROOT).map(|node| self.nodes[node.0].name).collect();
            let mut row = Vec::new();
            put::head(&mut row, Counted::List, names.len())?;
            names.iter().rev().try_for_each(|name| put::text(&mut row, name))?;
            self.nodes[node.0].row = row;
        }
        self.used.push(node);
        Ok(*self.nodes[node.0].number.insert(self.used.len() - 1))
    }
}
