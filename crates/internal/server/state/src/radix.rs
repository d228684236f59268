//! A persistent radix tree over byte keys.
//!
//! A clone is one reference count. A change copies the nodes on the path from the root to the key, and only those that
//! some other clone still holds: inside one transaction, the second change of a path costs no copy at all.
//!
//! Nothing here recurses, `Drop` included: keys come from peers, and a thousand keys that each extend the last make a
//! tree a thousand nodes deep, which must not become a thousand stack frames.

mod cursor;
mod differences;
mod label;
#[cfg(test)]
mod tests;

pub use cursor::{Cursor, Values};
pub use differences::Differences;
use differences::TreePosition;
use label::Label;
pub(crate) use label::shared_prefix;
use smallvec::SmallVec;
use std::mem;
use std::sync::Arc;

/// A key that is built for one lookup or change. Usual keys need no allocation.
pub(crate) type Key = SmallVec<u8, INLINE_KEY_BYTES>;
pub(crate) const INLINE_KEY_BYTES: usize = 64;

/// Map from byte strings to values, iterated in byte order. Clones share their nodes.
#[derive(Clone)]
pub struct Radix<V> {
    /// Its label is the prefix that all keys have in common, so that a change copies no node above their first difference.
    root: Arc<Node<V>>,
    len: usize,
}

/// Edge with the subtree below it. A node without a value has at least two children, unless it is the root of an empty tree.
struct Node<V> {
    label: Label,
    value: Option<V>,
    /// Sorted by the first byte of the child's label, which is never empty.
    children: Box<[(u8, Arc<Node<V>>)]>,
}

impl<V: Clone> Clone for Node<V> {
    fn clone(&self) -> Self {
        Node { label: self.label.clone(), value: self.value.clone(), children: self.children.clone() }
    }
}

impl<V> Drop for Node<V> {
    fn drop(&mut self) {
        if self.children.is_empty() {
            return;
        }
        // An outdated version of a tree usually owns a single path, so one list at a time waits here.
        let mut doomed = SmallVec::<_, 1>::from([mem::take(&mut self.children)]);
        while let Some(children) = doomed.pop() {
            for (_, child) in children {
                if let Some(mut last) = Arc::into_inner(child)
                    && !last.children.is_empty()
                {
                    doomed.push(mem::take(&mut last.children));
                }
            }
        }
    }
}

impl<V> Node<V> {
    fn child(&self, byte: u8) -> Result<usize, usize> {
        self.children.binary_search_by_key(&byte, |(first, _)| *first)
    }

    /// Returns the child whose label begins with this byte.
    fn child_at(&self, byte: u8) -> Option<&Node<V>> {
        Some(&self.children[self.child(byte).ok()?].1)
    }

    fn insert_child(&mut self, at: usize, first: u8, child: Node<V>) {
        let mut children = mem::take(&mut self.children).into_vec();
        children.reserve_exact(1);
        children.insert(at, (first, Arc::new(child)));
        self.children = children.into();
    }

    fn remove_child(&mut self, at: usize) -> Arc<Node<V>> {
        let mut children = mem::take(&mut self.children).into_vec();
        let (_, child) = children.remove(at);
        self.children = children.into();
        child
    }
}

impl<V> Default for Radix<V> {
    fn default() -> Self {
        Radix { root: Arc::new(Node { label: Label::new(&[]), value: None, children: Box::default() }), len: 0 }
    }
}

impl<V> Radix<V> {
    /// Creates an empty tree.
    pub fn new() -> Self {
        Self::default()
    }

    /// Number of keys with a value.
    pub fn len(&self) -> usize {
        self.len
    }

    /// True if no key has a value.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Value of exactly this key.
    pub fn get(&self, key: &[u8]) -> Option<&V> {
        let (mut node, mut rest) = (&*self.root, key);
        loop {
            rest = node.label.strip_from(rest)?;
            let Some(first) = rest.first() else { return node.value.as_ref() };
            node = node.child_at(*first)?;
        }
    }

    /// True if the key has a value.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.get(key).is_some()
    }

    /// Visits every value whose key is a prefix of `key`, the key itself included, shortest first.
    pub(crate) fn on_the_way_to<'a>(&'a self, key: &[u8], mut visit: impl FnMut(&'a V)) {
        let (mut node, mut rest) = (&*self.root, key);
        while let Some(after) = node.label.strip_from(rest) {
            if let Some(value) = &node.value {
                visit(value);
            }
            let Some(child) = after.first().and_then(|first| node.child_at(*first)) else { return };
            (node, rest) = (child, after);
        }
    }

    /// All values in byte order of their keys.
    pub fn values(&self) -> Values<'_, V> {
        self.values_below(&[])
    }

    /// The values whose keys begin with `prefix`, in byte order of their keys.
    pub fn values_below(&self, prefix: &[u8]) -> Values<'_, V> {
        Values::new(self.subtree(prefix).map(|(node, _)| node))
    }

    /// The values whose keys are greater than `key`, in byte order of their keys. A reader resumes here after its last key.
    pub(crate) fn values_behind(&self, key: &[u8]) -> Values<'_, V> {
        let mut node = &*self.root;
        let Some(mut rest) = node.label.strip_from(key) else {
            return Values::new((node.label.bytes() > key).then_some(node));
        };
        let mut values = Values::new(None);
        loop {
            let Some(first) = rest.first() else {
                values.push_children(&node.children);
                return values;
            };
            let (at, behind) = match node.child(*first) {
                Ok(at) => (Some(at), at + 1),
                Err(at) => (None, at),
            };
            values.push_children(&node.children[behind..]);
            let Some(at) = at else { return values };
            let child = &node.children[at].1;
            match rest.strip_prefix(child.label.bytes()) {
                Some(after) => (node, rest) = (child, after),
                None => {
                    if child.label.bytes() > rest {
                        values.push_children(&node.children[at..=at]);
                    }
                    return values;
                }
            }
        }
    }

    /// A cursor over keys and values below `prefix`, in byte order. It rebuilds keys, so prefer
    /// [`values_below`](Self::values_below) where the value knows its key.
    pub fn below(&self, prefix: &[u8]) -> Cursor<'_, V> {
        match self.subtree(prefix) {
            Some((node, beyond)) => Cursor::new(node, [prefix, beyond].concat()),
            None => Cursor::empty(),
        }
    }

    /// Compares the keys that begin with `prefix` with the keys of an earlier version of this tree.
    pub fn since<'a>(&'a self, before: &'a Radix<V>, prefix: &[u8]) -> Differences<'a, V> {
        let position = |tree: &'a Radix<V>| {
            let (node, beyond) = tree.subtree(prefix)?;
            Some(TreePosition { node, passed: node.label.bytes().len() - beyond.len() })
        };
        Differences::new(position(before), position(self))
    }

    /// True if any key begins with `prefix`.
    pub(crate) fn any_below(&self, prefix: &[u8]) -> bool {
        self.values_below(prefix).next().is_some()
    }

    /// The smallest key and its value.
    pub fn first(&self) -> Option<(Vec<u8>, &V)> {
        self.below(&[]).advance().map(|(key, value)| (key.to_vec(), value))
    }

    /// The largest key and its value.
    pub fn last(&self) -> Option<(Vec<u8>, &V)> {
        let (mut node, mut key) = (&*self.root, self.root.label.bytes().to_vec());
        while let Some((_, child)) = node.children.last() {
            key.extend_from_slice(child.label.bytes());
            node = child;
        }
        node.value.as_ref().map(|value| (key, value))
    }

    /// Highest node whose keys all begin with `prefix`, with the part of its path beyond the prefix.
    fn subtree(&self, prefix: &[u8]) -> Option<(&Node<V>, &[u8])> {
        let (mut node, mut rest) = (&*self.root, prefix);
        loop {
            if let Some(beyond) = node.label.bytes().strip_prefix(rest) {
                return Some((node, beyond));
            }
            rest = node.label.strip_from(rest)?;
            node = node.child_at(*rest.first()?)?;
        }
    }
}

impl<V: Clone> Radix<V> {
    /// Sets a key's value and returns the previous value.
    pub fn insert(&mut self, key: &[u8], value: V) -> Option<V> {
        let old = Self::slot_mut(&mut self.root, key).replace(value);
        self.len += usize::from(old.is_none());
        old
    }

    /// Changes a key's value in place, after inserting `default()` if it has none.
    pub fn upsert<R>(&mut self, key: &[u8], default: impl FnOnce() -> V, change: impl FnOnce(&mut V) -> R) -> R {
        change(self.get_or_insert_with(key, default))
    }

    pub(crate) fn get_or_insert_with(&mut self, key: &[u8], default: impl FnOnce() -> V) -> &mut V {
        Self::slot_mut(&mut self.root, key).get_or_insert_with(|| {
            self.len += 1;
            default()
        })
    }

    /// Removes a key and returns its value. Nothing is copied when the key has none.
    pub fn remove(&mut self, key: &[u8]) -> Option<V> {
        self.get(key)?;
        self.len -= 1;
        if key.len() == self.root.label.bytes().len() {
            let root = Arc::make_mut(&mut self.root);
            let value = root.value.take();
            match root.children.len() {
                0 => root.label = Label::new(&[]),
                1 => merge_with_only_child(root),
                _ => {}
            }
            return value;
        }
        let (parent, at, _) = descend(&mut self.root, key);
        let child = Arc::make_mut(&mut parent.children[at].1);
        let value = child.value.take();
        match child.children.len() {
            0 => {
                parent.remove_child(at);
                self.merge_parent_of(key);
            }
            1 => merge_with_only_child(child),
            _ => {}
        }
        value
    }

    /// Removes every key that begins with `prefix` and returns them as a tree of their own, with their whole keys.
    pub(crate) fn remove_prefix(&mut self, prefix: &[u8]) -> Radix<V> {
        if self.root.label.bytes().starts_with(prefix) {
            return mem::take(self);
        }
        let Some(beyond) = self.subtree(prefix).map(|(_, beyond)| beyond.len()) else { return Radix::new() };
        let (parent, at, rest) = descend(&mut self.root, prefix);
        let mut cut = parent.remove_child(at);
        self.merge_parent_of(prefix);
        // The removed node keeps the end of its own label. The path above it becomes part of the label.
        let node = Arc::make_mut(&mut cut);
        let own = node.label.bytes();
        debug_assert_eq!(own.len(), rest + beyond, "the label is what was left of the prefix and what lies beyond");
        node.label = Label::new(&[prefix, &own[own.len() - beyond..]].concat());
        let mut removed = Radix { root: cut, len: 0 };
        removed.len = removed.values().count();
        self.len -= removed.len;
        removed
    }

    /// Slot for the value of a key. Copies shared nodes on the path, and adds missing ones. The caller must fill the slot.
    fn slot_mut<'a>(root: &'a mut Arc<Node<V>>, key: &[u8]) -> &'a mut Option<V> {
        let mut node = Arc::make_mut(root);
        let mut rest = key;
        if node.value.is_none() && node.children.is_empty() {
            node.label = Label::new(key);
        }
        loop {
            rest = node.label.strip_from(rest).unwrap_or_else(|| {
                let shared = shared_prefix(node.label.bytes(), rest);
                split(node, shared);
                &rest[shared..]
            });
            let Some(first) = rest.first().copied() else { return &mut node.value };
            let at = match node.child(first) {
                Ok(at) => at,
                Err(at) => {
                    let leaf = Node { label: Label::new(rest), value: None, children: Box::default() };
                    node.insert_child(at, first, leaf);
                    at
                }
            };
            node = Arc::make_mut(&mut node.children[at].1);
        }
    }

    /// Merges the node that lost the child towards `key` with its only other child, if the node has no value itself.
    fn merge_parent_of(&mut self, key: &[u8]) {
        let mut node = Arc::make_mut(&mut self.root);
        let mut passed = node.label.bytes().len();
        // Walk while the path exists: it ends at the node that lost its child.
        while let Some(at) = key.get(passed).and_then(|first| node.child(*first).ok()) {
            node = Arc::make_mut(&mut node.children[at].1);
            passed += node.label.bytes().len();
        }
        if node.value.is_none() && node.children.len() == 1 {
            merge_with_only_child(node);
        }
    }
}

/// Walks to the parent of the node in which `path` ends, and copies shared nodes on the way. Returns the parent, the child's
/// position in it, and the number of path bytes that the child's label covers. The path must exist and be longer than the root's label.
fn descend<'a, V: Clone>(root: &'a mut Arc<Node<V>>, path: &[u8]) -> (&'a mut Node<V>, usize, usize) {
    let mut node = Arc::make_mut(root);
    let mut rest = &path[node.label.bytes().len()..];
    loop {
        #[expect(clippy::expect_used, reason = "cannot fail, as its text says")]
        let at = node.child(rest[0]).expect("the caller found this path before");
        let length = node.children[at].1.label.bytes().len();
        if length >= rest.len() {
            return (node, at, rest.len());
        }
        rest = &rest[length..];
        node = Arc::make_mut(&mut node.children[at].1);
    }
}

/// Cuts a node's label after `at` bytes: it keeps the front and hands everything else to a new only child.
fn split<V>(node: &mut Node<V>, at: usize) {
    let label = mem::replace(&mut node.label, Label::new(&[]));
    let (front, back) = label.bytes().split_at(at);
    let lower = Node { label: Label::new(back), value: node.value.take(), children: mem::take(&mut node.children) };
    node.children = Box::new([(back[0], Arc::new(lower))]);
    node.label = Label::new(front);
}

/// Merges a node with its only child, and joins their labels.
fn merge_with_only_child<V: Clone>(node: &mut Node<V>) {
    let Some((_, mut only)) = mem::take(&mut node.children).into_vec().pop() else { return };
    let child = Arc::make_mut(&mut only);
    node.label = Label::new(&[node.label.bytes(), child.label.bytes()].concat());
    node.value = child.value.take();
    node.children = mem::take(&mut child.children);
}

impl<V: std::fmt::Debug> std::fmt::Debug for Radix<V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut map = f.debug_map();
        let mut cursor = self.below(&[]);
        while let Some((key, value)) = cursor.advance() {
            map.entry(&key.escape_ascii().to_string(), value);
        }
        map.finish()
    }
}

impl<V: PartialEq> PartialEq for Radix<V> {
    fn eq(&self, other: &Self) -> bool {
        if self.len != other.len {
            return false;
        }
        let (mut left, mut right) = (self.below(&[]), other.below(&[]));
        loop {
            match (left.advance(), right.advance()) {
                (None, None) => return true,
                (left, right) if left == right => {}
                _ => return false,
            }
        }
    }
}

impl<V: Eq> Eq for Radix<V> {}
