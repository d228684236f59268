//! Secrets as keys of maps.
use std::hash::{Hash, Hasher};

use foldhash::fast::RandomState;
use hashbrown::{Equivalent, HashMap};
use proconsul_msgpack::GoStr;
use subtle::ConstantTimeEq;

/// Map whose look-ups take no longer for a guess that is nearly right: hashes are seeded, and comparisons take constant time.
pub(super) type BySecret<V> = HashMap<Secret, V, RandomState>;

/// Key of a [`BySecret`].
#[derive(Clone, Eq)]
pub(super) struct Secret(pub(super) GoStr);

/// Borrowed form of a [`Secret`].
#[derive(Clone, Copy, Hash)]
pub(super) struct Guess<'a>(pub(super) &'a [u8]);

impl Guess<'_> {
    /// Compares in a time that depends only on the lengths.
    pub(super) fn is(self, secret: &[u8]) -> bool {
        let differences = self.0.iter().zip(secret).fold(0, |found, (one, other)| found | (one ^ other));
        self.0.len() == secret.len() && differences.ct_eq(&0).into()
    }

    pub(super) fn to_key(self) -> Secret {
        Secret(self.0.into())
    }
}

impl Equivalent<Secret> for Guess<'_> {
    fn equivalent(&self, key: &Secret) -> bool {
        self.is(&key.0)
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        Guess(&self.0).is(&other.0)
    }
}

impl Hash for Secret {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Guess(&self.0).hash(state);
    }
}
