//! A persistent B-tree of rows that contain their own keys.
//!
//! The tree stores one pointer for each row and no key. Nodes are immutable arrays of exactly their length: a change builds the nodes
//! on its path anew. All leaves have the same depth, which is logarithmic, so recursion is safe.

#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;
use std::{ptr, slice};

use smallvec::SmallVec;

/// Most rows of a leaf, and most children of a branch.
const WIDTH_MAX: usize = 32;
/// Least width of a node other than the root.
const WIDTH_MIN: usize = 8;

/// Compares a row with the key that is searched for.
pub(crate) type Probe<'a, T> = &'a dyn Fn(&T) -> Ordering;

/// A row in an earlier and in a later version of a tree. At least one of the two is there.
pub(crate) type RowChange<'a, T> = (Option<&'a Arc<T>>, Option<&'a Arc<T>>);

/// Rows in the order that the probes of its callers define. Clones share their nodes.
pub(crate) enum Sorted<T> {
    Leaf(Arc<[Arc<T>]>),
    Branch(Arc<[Sorted<T>]>),
}

use Sorted::{Branch, Leaf};

impl<T> Clone for Sorted<T> {
    fn clone(&self) -> Self {
        match self {
            Leaf(rows) => Leaf(Arc::clone(rows)),
            Branch(children) => Branch(Arc::clone(children)),
        }
    }
}

impl<T> Default for Sorted<T> {
    fn default() -> Self {
        Leaf(Arc::default())
    }
}

impl<T> Sorted<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.width() == 0
    }

    /// Returns the row with the key.
    pub(super) fn find(&self, probe: Probe<'_, T>) -> Option<&Arc<T>> {
        match self {
            Leaf(rows) => rows.get(search(rows, probe).ok()?),
            Branch(children) => children[last_child(children, |row| probe(row).is_le())].find(probe),
        }
    }

    /// Returns all rows.
    pub(crate) fn rows(&self) -> Rows<'_, T> {
        match self {
            Leaf(rows) => Rows { leaf: rows.iter(), branches: Vec::new() },
            Branch(children) => Rows { leaf: [].iter(), branches: vec![children.iter()] },
        }
    }

    /// Returns the rows from the first one on that is not less than the key.
    pub(crate) fn rows_from(&self, probe: Probe<'_, T>) -> Rows<'_, T> {
        let (mut node, mut branches) = (self, Vec::new());
        loop {
            match node {
                Leaf(rows) => {
                    return Rows { leaf: rows[rows.partition_point(|row| probe(row).is_lt())..].iter(), branches };
                }
                Branch(children) => {
                    let at = last_child(children, |row| probe(row).is_lt());
                    branches.push(children[at + 1..].iter());
                    node = &children[at];
                }
            }
        }
    }

    /// Adds a row, removes one, or replaces one by its next version, which may have another place in the order.
    pub(crate) fn replace(&mut self, order: fn(&T, &T) -> Ordering, (old, new): RowChange<'_, T>) {
        let successor = new.filter(|new| old.is_some_and(|old| order(old, new).is_eq()));
        if let Some(old) = old {
            self.set(&|row| if ptr::eq(row, &**old) { Ordering::Equal } else { order(row, old) }, successor);
        }
        if let Some(new) = new
            && successor.is_none()
        {
            self.set(&|row| order(row, new), Some(new));
        }
    }

    /// Adds or replaces the row with the key, or removes it if `row` is `None`.
    fn set(&mut self, probe: Probe<'_, T>, row: Option<&Arc<T>>) {
        *self = match self.edited(probe, row).split_if_wide() {
            (left, Some(right)) => Branch(Arc::new([left, right])),
            (Branch(children), None) if children.len() == 1 => children[0].clone(),
            (root, None) => root,
        };
    }

    /// Returns a changed copy of a node, which may be too wide or too narrow by one. Its parent corrects that.
    fn edited(&self, probe: Probe<'_, T>, row: Option<&Arc<T>>) -> Self {
        match self {
            Leaf(rows) => {
                let place = search(rows, probe).map_or_else(|at| at..at, |at| at..at + 1);
                Leaf(spliced(rows, place, row.cloned(), None))
            }
            Branch(children) => {
                let at = last_child(children, |row| probe(row).is_le());
                let child = children[at].edited(probe, row);
                let (place, child) = match at {
                    _ if child.width() >= WIDTH_MIN => (at..at + 1, child),
                    0 => (0..2, child.joined(&children[1])),
                    _ => (at - 1..at + 1, children[at - 1].joined(&child)),
                };
                let (left, right) = child.split_if_wide();
                Branch(spliced(children, place, Some(left), right))
            }
        }
    }

    fn split_if_wide(self) -> (Self, Option<Self>) {
        let half = self.width() / 2;
        match &self {
            _ if self.width() <= WIDTH_MAX => (self, None),
            Leaf(rows) => (Leaf(rows[..half].into()), Some(Leaf(rows[half..].into()))),
            Branch(children) => (Branch(children[..half].into()), Some(Branch(children[half..].into()))),
        }
    }

    /// Concatenates a node and its right sibling.
    fn joined(&self, right: &Self) -> Self {
        match (self, right) {
            (Leaf(left), Leaf(right)) => Leaf(left.iter().chain(right.iter()).cloned().collect()),
            (Branch(left), Branch(right)) => Branch(left.iter().chain(right.iter()).cloned().collect()),
            _ => unreachable!("siblings have the same height"),
        }
    }

    fn width(&self) -> usize {
        match self {
            Leaf(rows) => rows.len(),
            Branch(children) => children.len(),
        }
    }

    fn first(&self) -> Option<&Arc<T>> {
        match self {
            Leaf(rows) => rows.first(),
            Branch(children) => children.first()?.first(),
        }
    }

    fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Leaf(one), Leaf(other)) => Arc::ptr_eq(one, other),
            (Branch(one), Branch(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

/// Like `binary_search_by`, but it stops at the match. That spares two of five comparisons among ten rows, and these compare strings.
fn search<T>(rows: &[Arc<T>], probe: Probe<'_, T>) -> Result<usize, usize> {
    let mut open = 0..rows.len();
    while !open.is_empty() {
        let middle = open.start.midpoint(open.end);
        match probe(&rows[middle]) {
            Ordering::Less => open.start = middle + 1,
            Ordering::Greater => open.end = middle,
            Ordering::Equal => return Ok(middle),
        }
    }
    Err(open.start)
}

/// Position of the last child whose first row is `before` the key, or of the first child.
fn last_child<T>(children: &[Sorted<T>], before: impl Fn(&T) -> bool) -> usize {
    children[1..].partition_point(|child| child.first().is_some_and(|row| before(row)))
}

/// Copies an array, with up to two elements in the place of a range.
fn spliced<E: Clone>(old: &[E], place: Range<usize>, first: Option<E>, second: Option<E>) -> Arc<[E]> {
    old[..place.start].iter().cloned().chain(first).chain(second).chain(old[place.end..].iter().cloned()).collect()
}

/// Iterator over rows. A read spends its budget here.
pub(crate) struct Rows<'a, T> {
    leaf: slice::Iter<'a, Arc<T>>,
    /// The children that are still to visit, of each branch from the root down.
    branches: Vec<slice::Iter<'a, Sorted<T>>>,
}

impl<T> Default for Rows<'_, T> {
    fn default() -> Self {
        Rows { leaf: [].iter(), branches: Vec::new() }
    }
}

impl<'a, T> Iterator for Rows<'a, T> {
    type Item = &'a Arc<T>;

    fn next(&mut self) -> Option<&'a Arc<T>> {
        proconsul_budget::spend(1);
        loop {
            if let Some(row) = self.leaf.next() {
                return Some(row);
            }
            match self.branches.last_mut()?.next() {
                Some(Leaf(rows)) => self.leaf = rows.iter(),
                Some(Branch(children)) => self.branches.push(children.iter()),
                None => drop(self.branches.pop()),
            }
        }
    }
}

/// Position in one of two trees that are compared.
struct Walk<'a, T> {
    /// Rest of the current leaf.
    rows: &'a [Arc<T>],
    /// Subtrees behind it, the next one last.
    ahead: SmallVec<&'a Sorted<T>, 8>,
}

impl<'a, T> Walk<'a, T> {
    /// Returns the subtree that comes next, unless a row does.
    fn subtree(&self) -> Option<&'a Sorted<T>> {
        self.ahead.last().copied().filter(|_| self.rows.is_empty())
    }

    /// Replaces the subtree that comes next by its content.
    fn enter(&mut self) {
        if !self.rows.is_empty() {
            return;
        }
        match self.ahead.pop() {
            Some(Leaf(rows)) => self.rows = rows,
            Some(Branch(children)) => self.ahead.extend(children.iter().rev()),
            None => {}
        }
    }
}

/// Appends the rows that differ between two versions of a tree, in order. Subtrees that both versions share are skipped. Where their
/// nodes do not line up, both are entered, and line up again at the next boundary of a shared node.
pub(super) fn differences<'a, T>(
    trees: [Option<&'a Sorted<T>>; 2],
    order: fn(&T, &T) -> Ordering,
    found: &mut Vec<RowChange<'a, T>>,
) {
    let [mut old, mut new] = trees.map(|tree| Walk { rows: &[], ahead: tree.into_iter().collect() });
    loop {
        match (old.subtree(), new.subtree()) {
            (Some(one), Some(other)) if one.is(other) => {
                old.ahead.pop();
                new.ahead.pop();
            }
            (None, None) => {
                let next = match (old.rows.first(), new.rows.first()) {
                    (None, None) => return,
                    (Some(one), Some(other)) if Arc::ptr_eq(one, other) => {
                        let shared =
                            old.rows.iter().zip(new.rows).take_while(|(one, other)| Arc::ptr_eq(one, other)).count();
                        (old.rows, new.rows) = (&old.rows[shared..], &new.rows[shared..]);
                        continue;
                    }
                    (Some(one), Some(other)) => order(one, other),
                    (Some(_), None) => Ordering::Less,
                    (None, Some(_)) => Ordering::Greater,
                };
                let before = if next.is_le() { old.rows.split_off_first() } else { None };
                let after = if next.is_ge() { new.rows.split_off_first() } else { None };
                found.push((before, after));
            }
            _ => {
                old.enter();
                new.enter();
            }
        }
    }
}
