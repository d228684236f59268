//! Numbers the lists of field names that a message uses, and writes their table.
//!
//! serde passes the names one by one, and a struct may skip any of them. So the lists form a tree, in which each field is one step from a
//! node to its child. The names are `'static`, and are compared by their addresses: a field usually costs one comparison. A thread keeps
//! its tree, so that a message of known types allocates nothing here.
use std::{cell::Cell, iter::successors, ptr};

use proconsul_msgpack::EncodeError;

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
pub(super) struct Node(u32);

impl Node {
    /// The empty list. It is never a child or a sibling, so it also stands for "none" in those links.
    pub(super) const ROOT: Self = Self(0);

    #[inline]
    fn index(self) -> usize {
        self.0 as usize
    }
}

/// A cached edge of the tree, which is matched by one comparison of addresses.
#[derive(Clone, Copy)]
struct Step {
    name: &'static str,
    child: Node,
}

impl Step {
    /// Returns a step that matches no field, because no field's name has its address.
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
    /// The last name of the list.
    name: &'static str,
    parent: Node,
    /// The child that was used last. The root has [`Shapes::shortcuts`] instead.
    latest: Step,
    /// The first of all children.
    child: Node,
    sibling: Node,
    /// The number of this shape in the current message, if the message uses it.
    number: Option<u32>,
    /// This shape as it is encoded in a table. It is empty until a record with exactly these names has been written.
    row: Vec<u8>,
}

impl Links {
    fn new(name: &'static str, parent: Node, sibling: Node) -> Self {
        Self { name, parent, latest: Step::none(), child: Node::ROOT, sibling, number: None, row: Vec::new() }
    }
}

/// The tree of shapes, and the shapes that the current message uses. It is empty until the message's first field, when it takes over the
/// thread's tree.
#[derive(Default)]
pub(super) struct Shapes {
    nodes: Vec<Links>,
    /// The shapes of the current message, by their numbers.
    used: Vec<Node>,
    /// A cache of the root's children, indexed by the address of the name. Every variant and every first field is such a child, so a single
    /// `latest` entry would rarely hit.
    shortcuts: Vec<Step>,
}

impl Shapes {
    /// Takes the thread's tree. A `Serialize` that encodes another message meanwhile gets a new one.
    fn borrow() -> Self {
        let new = || Self {
            nodes: vec![Links::new("", Node::ROOT, Node::ROOT)],
            used: Vec::new(),
            shortcuts: vec![Step::none(); SHORTCUTS],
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
        for node in self.used.drain(..) {
            out.extend_from_slice(&self.nodes[node.index()].row);
            self.nodes[node.index()].number = None;
        }
        if self.nodes.len() <= KEPT_NODES_MAX {
            // This fails only while the thread exits, when no cache is needed.
            let _ = KEPT.try_with(|kept| kept.set(Some(self)));
        }
    }

    /// Returns the list that consists of only this name, if `shortcuts` has it.
    #[inline]
    pub(super) fn known_first(&self, name: &'static str) -> Option<Node> {
        self.shortcuts.get(slot_of(name))?.by(name)
    }

    /// Returns the list of `parent`'s names followed by `name`, if `name` is the child of `parent` that was used last.
    #[inline]
    pub(super) fn known_next(&self, parent: Node, name: &'static str) -> Option<Node> {
        self.nodes.get(parent.index())?.latest.by(name)
    }

    /// Returns the list of `parent`'s names and then `name`.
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
        *step = Step { name, child };
        Ok(child)
    }

    /// Finds or adds a child.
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

    /// Returns the number of a shape that the current message has used already, if that number fits one byte.
    #[inline]
    pub(super) fn short_number(&self, node: Node) -> Option<u8> {
        self.nodes.get(node.index())?.number?.try_into().ok()
    }

    /// Returns the number of a shape in the current message.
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
        // There are no more shapes than nodes.
        self.nodes[node.index()].number = Some(self.used.len() as u32);
        self.used.push(node);
        Ok(self.used.len() - 1)
    }
}

/// Returns the index in `shortcuts`. A program's names are adjacent in memory, so the low bits of their addresses differ.
#[inline]
fn slot_of(name: &'static str) -> usize {
    name.as_ptr().addr() % SHORTCUTS
}
