//! An index of rows: a radix tree leads to a group, such as the rows of one node, and a B-tree orders the group.
//!
//! A radix tree alone takes about 150 bytes for each row. Here only a group has a key, and a row costs about 10 bytes.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use super::sorted::{Probe, RowChange, Rows, Sorted, differences};
use crate::radix::{Key, Radix};

/// Definition of an index.
pub(crate) struct Index<T> {
    /// Returns the key of a row's group; `None` if the index leaves the row out.
    pub(crate) group: fn(&T) -> Option<Key>,
    /// Order within a group. No two rows of a group are equal by it.
    pub(crate) order: fn(&T, &T) -> Ordering,
}

/// Rows by an [`Index`]. Each group has a `Memo` for values that are [derived](Derived) from its rows.
pub(crate) struct Groups<T, Memo = ()>(Radix<Group<T, Memo>>);

/// Value that is derived from the rows of a group.
pub(crate) trait Derived<T>: Clone + Default {
    /// Follows a change of the group. By default the value is reset.
    fn update(&mut self, _change: RowChange<'_, T>) {
        *self = Self::default();
    }
}

impl<T> Derived<T> for () {}

/// Rows with one key, at least one.
struct Group<T, Memo> {
    rows: Sorted<T>,
    memo: Memo,
}

impl<T, Memo> Groups<T, Memo> {
    /// Returns one row of a group.
    pub(crate) fn find(&self, key: &[u8], probe: Probe<'_, T>) -> Option<&Arc<T>> {
        self.0.get(key)?.rows.find(probe)
    }

    /// True if the group has rows.
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.0.contains(key)
    }

    /// Returns the memo of a group.
    pub(crate) fn memo(&self, key: &[u8]) -> Option<&Memo> {
        self.0.get(key).map(|group| &group.memo)
    }

    /// Returns the rows of a group.
    pub(crate) fn rows(&self, key: &[u8]) -> Rows<'_, T> {
        self.0.get(key).map(|group| group.rows.rows()).unwrap_or_default()
    }

    /// Returns the groups whose keys begin with a prefix, in order of keys.
    pub(crate) fn groups<'a>(
        &'a self,
        prefix: &[u8],
    ) -> impl Iterator<Item = (Rows<'a, T>, &'a Memo)> + use<'a, T, Memo> {
        self.0.values_below(prefix).map(|group| (group.rows.rows(), &group.memo))
    }

    /// Returns the rows of the groups whose keys begin with a prefix.
    pub(crate) fn below<'a>(&'a self, prefix: &[u8]) -> impl Iterator<Item = &'a Arc<T>> + use<'a, T, Memo> {
        self.0.values_below(prefix).flat_map(|group| group.rows.rows())
    }

    /// Returns the rows below a prefix that were added, replaced or removed since an earlier version, in order.
    pub(crate) fn since<'a>(&'a self, before: &'a Self, prefix: &[u8], index: &Index<T>) -> Vec<RowChange<'a, T>> {
        let mut found = Vec::new();
        for (old, new) in self.0.since(&before.0, prefix) {
            differences([old, new].map(|group| group.map(|group| &group.rows)), index.order, &mut found);
        }
        found
    }
}

impl<T, Memo: Derived<T>> Groups<T, Memo> {
    /// Adds a row, removes one, or replaces one by its next version, which may belong elsewhere.
    pub(crate) fn replace(&mut self, index: &Index<T>, old: Option<&Arc<T>>, new: Option<&Arc<T>>) {
        let old_key = old.and_then(|row| (index.group)(row));
        let new_key = new.and_then(|row| (index.group)(row));
        let stays = old_key == new_key;
        if let Some(key) = &old_key
            && !stays
        {
            self.change_group(index, key, (old, None));
        }
        if let Some(key) = &new_key {
            self.change_group(index, key, (old.filter(|_| stays), new));
        }
    }

    fn change_group(&mut self, index: &Index<T>, key: &[u8], change: RowChange<'_, T>) {
        let group = self.0.get_or_insert_with(key, || Group { rows: Sorted::default(), memo: Memo::default() });
        group.rows.replace(index.order, change);
        if group.rows.is_empty() {
            self.0.remove(key);
        } else {
            group.memo.update(change);
        }
    }
}

impl<T, Memo> Default for Groups<T, Memo> {
    fn default() -> Self {
        Self(Radix::new())
    }
}

impl<T, Memo: Clone> Clone for Groups<T, Memo> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T, Memo: Clone> Clone for Group<T, Memo> {
    fn clone(&self) -> Self {
        Group { rows: self.rows.clone(), memo: self.memo.clone() }
    }
}

impl<T: PartialEq, Memo> PartialEq for Groups<T, Memo> {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl<T: PartialEq, Memo> PartialEq for Group<T, Memo> {
    fn eq(&self, other: &Self) -> bool {
        self.rows.rows().eq(other.rows.rows())
    }
}

impl<T: fmt::Debug, Memo> fmt::Debug for Groups<T, Memo> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.below(&[])).finish()
    }
}
