//! Building blocks of tables with many small rows. Decision 34 has the reasons.

mod groups; // an index: sorted rows under the keys of a radix tree
mod interned; // values that equal rows share
mod packed; // several strings in one allocation
mod sorted; // a persistent B-tree of rows

pub(crate) use groups::{Groups, Index};
pub(crate) use interned::{Internable, Interned, Tags};
pub(crate) use packed::{Packed, Packer};
pub(crate) use sorted::{RowChange, Rows};

use std::cmp::Ordering;

use crate::fold::fold;

/// Compares two names as their folded forms compare. It folds them only if they first differ in a letter beyond ASCII.
pub(crate) fn compare_folded(left: &[u8], right: &[u8]) -> Ordering {
    let shared = left.iter().zip(right).take_while(|(left, right)| left.eq_ignore_ascii_case(right)).count();
    let next = [left, right].map(|name| name.get(shared).map(u8::to_ascii_lowercase));
    if next.iter().flatten().all(u8::is_ascii) { next[0].cmp(&next[1]) } else { fold(left).cmp(&fold(right)) }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    /// Letters in both cases, the Kelvin sign (which folds to `k`), and pieces of letters.
    const PIECES: &[&[u8]] =
        &[b"a", b"A", b"_", b"k", b"\0", b"\xc3\xa4", b"\xc3\x84", b"\xe2\x84\xaa", b"\xc3", b"\x84", b"\xe2"];

    proptest! {
        #[test]
        fn names_compare_as_their_folded_forms(names in vec(vec(select(PIECES), 0..4), 3)) {
            let [left, right] = [1, 2].map(|n| [names[0].concat(), names[n].concat()].concat());
            prop_assert_eq!(compare_folded(&left, &right), fold(&left).cmp(&fold(&right)));
        }
    }
}
