//! Differences between two versions of a tree.

use std::iter::{empty, once};
use std::ptr;
use std::sync::Arc;

use super::Node;
use super::label::shared_prefix;

/// Values before and after, for each key that may have changed, in byte order of the keys. At least one of the two is there.
///
/// Nodes that both versions share are skipped, so the time depends on the number of changes, not on the size of the trees. A change
/// copies the nodes on its path: a pair may hold clones of one value.
pub struct Differences<'a, V> {
    /// Subtrees still to compare, the next pair last.
    ahead: Vec<Pair<'a, V>>,
}

/// Subtrees of both versions that begin at the same key.
type Pair<'a, V> = (Option<TreePosition<'a, V>>, Option<TreePosition<'a, V>>);

/// Position in a tree: a node, and the part of its label that is passed.
pub(super) struct TreePosition<'a, V> {
    pub(super) node: &'a Node<V>,
    pub(super) passed: usize,
}

impl<V> Clone for TreePosition<'_, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<V> Copy for TreePosition<'_, V> {}

impl<'a, V> TreePosition<'a, V> {
    /// The part of the label that is still ahead.
    fn label(self) -> &'a [u8] {
        &self.node.label.bytes()[self.passed..]
    }

    fn is(self, other: Self) -> bool {
        ptr::eq(self.node, other.node) && self.passed == other.passed
    }

    /// Children by the first byte of their labels.
    fn children(self) -> impl Iterator<Item = (u8, Self)> {
        let position = |(first, child): &'a (u8, Arc<Node<V>>)| (*first, TreePosition { node: &**child, passed: 0 });
        self.node.children.iter().map(position)
    }

    /// Moves on within the label. Returns the byte ahead, as for a child.
    fn beyond(self, bytes: usize) -> (u8, Self) {
        (self.label()[bytes], TreePosition { passed: self.passed + bytes, ..self })
    }
}

impl<'a, V> Differences<'a, V> {
    pub(super) fn new(before: Option<TreePosition<'a, V>>, after: Option<TreePosition<'a, V>>) -> Self {
        Differences { ahead: vec![(before, after)] }
    }

    /// Queues subtrees of both versions, each in order of first bytes, before those that are still to compare.
    fn push(
        &mut self,
        before: impl Iterator<Item = (u8, TreePosition<'a, V>)>,
        after: impl Iterator<Item = (u8, TreePosition<'a, V>)>,
    ) {
        let start = self.ahead.len();
        let (mut before, mut after) = (before.peekable(), after.peekable());
        while let Some(first) = before.peek().into_iter().chain(after.peek()).map(|(first, _)| *first).min() {
            let old = before.next_if(|(byte, _)| *byte == first).map(|(_, position)| position);
            let new = after.next_if(|(byte, _)| *byte == first).map(|(_, position)| position);
            if !old.zip(new).is_some_and(|(old, new)| old.is(new)) {
                self.ahead.push((old, new));
            }
        }
        self.ahead[start..].reverse();
    }

    /// Compares two positions, and queues what is below them. Returns the values of the key that ends first.
    fn compare(&mut self, old: TreePosition<'a, V>, new: TreePosition<'a, V>) -> (Option<&'a V>, Option<&'a V>) {
        if old.is(new) {
            return (None, None);
        }
        let shared = shared_prefix(old.label(), new.label());
        match (shared == old.label().len(), shared == new.label().len()) {
            (true, true) => {
                // Usually no child has come or gone, and the two lists need no merging.
                let pairs = || old.node.children.iter().zip(&new.node.children);
                if old.node.children.len() == new.node.children.len() && pairs().all(|(old, new)| old.0 == new.0) {
                    let start = |node: &'a Node<V>| Some(TreePosition { node, passed: 0 });
                    let changed = pairs().rev().filter(|(old, new)| !Arc::ptr_eq(&old.1, &new.1));
                    self.ahead.extend(changed.map(|(old, new)| (start(&old.1), start(&new.1))));
                } else {
                    self.push(old.children(), new.children());
                }
                (old.node.value.as_ref(), new.node.value.as_ref())
            }
            (true, false) => {
                self.push(old.children(), once(new.beyond(shared)));
                (old.node.value.as_ref(), None)
            }
            (false, true) => {
                self.push(once(old.beyond(shared)), new.children());
                (None, new.node.value.as_ref())
            }
            (false, false) => {
                self.push(once(old.beyond(shared)), once(new.beyond(shared)));
                (None, None)
            }
        }
    }
}

impl<'a, V> Iterator for Differences<'a, V> {
    type Item = (Option<&'a V>, Option<&'a V>);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let values = match self.ahead.pop()? {
                (Some(old), Some(new)) => self.compare(old, new),
                (Some(old), None) => {
                    self.push(old.children(), empty());
                    (old.node.value.as_ref(), None)
                }
                (None, Some(new)) => {
                    self.push(empty(), new.children());
                    (None, new.node.value.as_ref())
                }
                (None, None) => continue,
            };
            if !matches!(values, (None, None)) {
                return Some(values);
            }
        }
    }
}
