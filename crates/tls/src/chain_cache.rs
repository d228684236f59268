//! Cache of verified chains, so that their signatures are not checked in every handshake.
//!
//! A client sends the same certificate each time, and checking the CA's signature is a third of the cost of a handshake with
//! client certificates. Each handshake still checks the dates, and that the client has the key.
use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
};

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use rustls_pki_types::CertificateDer;

use crate::limits::{Dates, Usage};

/// Maximum number of chains in the cache, at which it takes 3 MB. Only chains that lead to one of the pool's CAs are
/// cached. A full cache is cleared.
pub(crate) const CHAINS_MAX: usize = 50_000;

/// The cache key: a SHA-256 hash of a certificate chain and of whether it was verified as a server's or a client's.
type Key = [u8; SHA256_OUTPUT_LEN];

/// The certificate chains that one pool of trusted CAs has verified, each with the period in which the whole chain is valid.
#[derive(Default)]
pub(crate) struct ChainCache(Mutex<HashMap<Key, Dates>>);

impl ChainCache {
    /// Returns the key of a chain. It covers the whole certificates and their lengths, so that chains cannot collide.
    pub(crate) fn key(leaf: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>], usage: Usage) -> Key {
        let mut digest = Context::new(&SHA256);
        digest.update(match usage {
            Usage::Server => &[0],
            Usage::Client => &[1],
        });
        for certificate in [leaf].into_iter().chain(intermediates) {
            digest.update(&certificate.len().to_be_bytes());
            digest.update(certificate);
        }
        let mut key = Key::default();
        key.copy_from_slice(digest.finish().as_ref());
        key
    }

    /// Returns the validity of a cached chain.
    pub(crate) fn get(&self, key: &Key) -> Option<Dates> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(key).copied()
    }

    pub(crate) fn insert(&self, key: Key, good: Dates) {
        let mut chains = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if chains.len() >= CHAINS_MAX {
            chains.clear();
        }
        chains.insert(key, good);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn der(bytes: &[u8]) -> CertificateDer<'_> {
        CertificateDer::from(bytes)
    }

    #[test]
    fn chains_that_differ_have_keys_that_differ() {
        let key = |chain: &[&[u8]], usage| {
            let chain: Vec<_> = chain.iter().map(|bytes| der(bytes)).collect();
            ChainCache::key(&chain[0], &chain[1..], usage)
        };
        let chains: [&[&[u8]]; 5] = [&[b"ab"], &[b"a", b"b"], &[b"", b"ab"], &[b"ab", b""], &[b"b", b"a"]];
        let mut keys: Vec<_> = chains.iter().map(|chain| key(chain, Usage::Client)).collect();
        keys.push(key(chains[0], Usage::Server));
        keys.sort();
        keys.dedup();
        assert_eq!(keys.len(), chains.len() + 1);
    }

    #[test]
    fn it_is_bounded() {
        let key = |n: usize| ChainCache::key(&der(&n.to_be_bytes()), &[], Usage::Client);
        let cache = ChainCache::default();
        for n in 0..=CHAINS_MAX {
            cache.insert(key(n), Dates { from: 0, to: 1 });
        }
        assert!(cache.get(&key(0)).is_none() && cache.get(&key(CHAINS_MAX)).is_some());
        assert_eq!(cache.0.lock().expect("no panic").len(), 1);
    }
}
