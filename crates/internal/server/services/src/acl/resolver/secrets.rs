//! A map whose keys are token secrets. It compares them in constant time, so the time of a lookup reveals nothing about a secret.
use std::hash::{Hash, Hasher};

use foldhash::fast::RandomState;
use hashbrown::{Equivalent, HashMap};
use proconsul_msgpack::GoStr;
use subtle::ConstantTimeEq;

/// Length of nearly every secret. These are compared as nine words, without a loop.
const UUID_BYTES: usize = 36;

/// Map whose look-ups take no longer for a guess that is nearly right: hashes are seeded, and comparisons take constant time.
pub(super) type BySecret<V> = HashMap<Secret, V, RandomState>;

/// Key of a [`BySecret`].
#[derive(Clone, Eq)]
pub(super) struct Secret(pub(super) GoStr);

/// Borrowed form of a [`Secret`].
#[derive(Clone, Copy, Hash)]
pub(super) struct SecretRef<'a>(pub(super) &'a [u8]);

impl SecretRef<'_> {
    /// Compares in a time that depends only on the lengths.
    pub(super) fn is(self, secret: &[u8]) -> bool {
        match (<&[u8; UUID_BYTES]>::try_from(self.0), <&[u8; UUID_BYTES]>::try_from(secret)) {
            (Ok(one), Ok(other)) => {
                let words = one.as_chunks().0.iter().zip(other.as_chunks().0);
                let differences = words
                    .fold(0, |found, (one, other)| found | (u32::from_ne_bytes(*one) ^ u32::from_ne_bytes(*other)));
                differences.ct_eq(&0).into()
            }
            _ => self.0.ct_eq(secret).into(),
        }
    }

    pub(super) fn to_key(self) -> Secret {
        Secret(self.0.into())
    }
}

impl Equivalent<Secret> for SecretRef<'_> {
    fn equivalent(&self, key: &Secret) -> bool {
        self.is(&key.0)
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        SecretRef(&self.0).is(&other.0)
    }
}

impl Hash for Secret {
    fn hash<H: Hasher>(&self, state: &mut H) {
        SecretRef(&self.0).hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_and_the_length_count() {
        for length in 1..=UUID_BYTES + 1 {
            let secret = vec![b'a'; length];
            assert!(
                SecretRef(&secret).is(&secret)
                    && !SecretRef(&secret[1..]).is(&secret)
                    && !SecretRef(&secret).is(&secret[1..])
            );
            for at in 0..length {
                let mut guess = secret.clone();
                guess[at] = b'b';
                assert!(!SecretRef(&guess).is(&secret), "byte {at} of {length}");
            }
        }
    }
}
