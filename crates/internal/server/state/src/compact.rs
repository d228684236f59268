//! Building blocks of tables with many small rows. Decision 34 has the reasons.

mod groups; // an index: sorted rows under the keys of a radix tree
mod interned; // values that equal rows share
mod packed; // several strings in one allocation
mod sorted; // a persistent B-tree of rows

pub(crate) use groups::{Derived, Groups, Index};
pub(crate) use interned::{Internable, Interned, Tags};
pub(crate) use packed::{Packed, Packer};
pub(crate) use sorted::{RowChange, Rows, Sorted};

use std::cmp::Ordering;

use crate::fold::fold;
use crate::radix::shared_prefix;

/// True only if a name needs neither folding nor escaping in a key. Digits, lower case letters, `-`, `.`, `:` and `/` all have the bit 0x20, which
/// upper case letters and zero lack, so eight bytes are checked at once.
#[inline]
pub(crate) fn is_plain(name: &[u8]) -> bool {
    const CHECKED: u64 = u64::from_ne_bytes([0x80 | 0x20; 8]);
    const EXPECTED: u64 = u64::from_ne_bytes([0x20; 8]);
    let is_plain_word = |word: &[u8; 8]| u64::from_ne_bytes(*word) & CHECKED == EXPECTED;
    match name.last_chunk() {
        Some(last) => is_plain_word(last) && name.as_chunks().0.iter().all(is_plain_word),
        None => name.iter().all(|byte| byte & CHECKED as u8 == EXPECTED as u8),
    }
}

/// Compares two names as their folded forms compare. It folds them only if they first differ in a letter beyond ASCII.
///
/// The cost depends on the shorter name, so that one huge name in a table does not slow down the writes of its neighbours.
pub(crate) fn compare_folded(left: &[u8], right: &[u8]) -> Ordering {
    let exact = shared_prefix(left, right);
    match (left.get(exact), right.get(exact)) {
        (None, None) => Ordering::Equal,
        (Some(one), Some(other)) if is_plain(&[*one, *other]) => one.cmp(other),
        _ => compare_folded_after(exact, left, right),
    }
}

/// Like [`compare_folded`], for names whose first `exact` bytes are equal.
#[inline(never)]
fn compare_folded_after(exact: usize, left: &[u8], right: &[u8]) -> Ordering {
    let rest = left[exact..].iter().zip(&right[exact..]);
    let shared = exact + rest.take_while(|(left, right)| left.eq_ignore_ascii_case(right)).count();
    let next = [left, right].map(|name| name.get(shared).map(u8::to_ascii_lowercase));
    if next.iter().flatten().all(u8::is_ascii) {
        return next[0].cmp(&next[1]);
    }
    let [left, right] = deciding_parts(left, right).map(fold);
    left.cmp(&right)
}

/// Cuts the longer name where it has more whole letters than the shorter one. Folding keeps the number of letters, and a letter has
/// one to four bytes, so the rest cannot change the order.
fn deciding_parts<'a>(left: &'a [u8], right: &'a [u8]) -> [&'a [u8]; 2] {
    let length = 4 * (left.len().min(right.len()) + 2);
    [left, right].map(|name| name.get(..length).unwrap_or(name))
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    /// Letters in both cases, the Kelvin sign (which folds to `k`), and pieces of letters.
    const PIECES: &[&[u8]] =
        &[b"a", b"A", b"_", b"k", b"\0", b"\xc3\xa4", b"\xc3\x84", b"\xe2\x84\xaa", b"\xc3", b"\x84", b"\xe2"];

    #[test]
    fn only_the_beginning_of_a_huge_name_is_folded() {
        let kelvins = "\u{212a}".repeat(100_000);
        assert_eq!(deciding_parts(b"kkk", kelvins.as_bytes()).map(<[u8]>::len), [3, 20]);
        let compared = [&b"kkk"[..], b"kkl", &[b'k'; 100_000]].map(|name| compare_folded(name, kelvins.as_bytes()));
        assert_eq!(compared, [Ordering::Less, Ordering::Greater, Ordering::Equal]);
    }

    proptest! {
        #[test]
        fn names_compare_as_their_folded_forms(names in vec(vec(select(PIECES), 0..4), 3), repeats in 1usize..20) {
            let [left, right] =
                [(1, 1), (2, repeats)].map(|(n, repeats)| [names[0].concat(), names[n].concat().repeat(repeats)].concat());
            prop_assert_eq!(compare_folded(&left, &right), fold(&left).cmp(&fold(&right)));
        }
    }
}
