//! A polynomial hash. One pass over a key yields the hash of each of its prefixes, which finds the prefix watches that the key matches.

use std::hash::{BuildHasher, RandomState};

/// Polynomial hash modulo the prime 2^61 - 1 at a secret random point.
///
/// One pass over a key yields the hash of each of its prefixes, which is what finding prefix watches needs. Two
/// different strings of at most n bytes collide with probability at most n / 2^61, whatever the strings are, as long as
/// the point stays secret; a collision costs one evaluation too many and never one too few.
#[derive(Clone, Copy, Debug)]
pub(super) struct PrefixHash {
    point: u64,
}

const PRIME: u64 = (1 << 61) - 1;

impl PrefixHash {
    pub(super) const EMPTY: u64 = 1;

    pub(super) fn random() -> Self {
        // Excludes the smallest points, whose powers would not spread short strings.
        PrefixHash { point: RandomState::new().hash_one(0u8) % (PRIME - 1024) + 1024 }
    }

    /// Hash of the string with one more byte.
    pub(super) fn step(self, hash: u64, byte: u8) -> u64 {
        self.add_term(hash, byte.into())
    }

    /// Continues a hash over a name whose prefixes are not needed, four bytes at a time. The length comes first, so that different names
    /// have different terms.
    pub(super) fn add_name(self, hash: u64, name: &[u8]) -> u64 {
        let (words, rest) = name.as_chunks();
        let hash = self.add_term(hash, name.len() as u32);
        let hash = words.iter().fold(hash, |hash, word| self.add_term(hash, u32::from_le_bytes(*word)));
        rest.iter().fold(hash, |hash, byte| self.step(hash, *byte))
    }

    fn add_term(self, hash: u64, term: u32) -> u64 {
        let product = u128::from(hash) * u128::from(self.point) + u128::from(term) + 1;
        let folded = (product as u64 & PRIME) + (product >> 61) as u64;
        if folded >= PRIME { folded - PRIME } else { folded }
    }

    pub(super) fn of(self, bytes: &[u8]) -> u64 {
        bytes.iter().fold(Self::EMPTY, |hash, byte| self.step(hash, *byte))
    }
}
