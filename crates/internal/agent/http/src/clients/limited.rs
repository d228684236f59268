//! Keeps a token that exceeds `limits.token_limits` from using up the connections of its address.
//!
//! A server delays each rate-limit error, so at a steady 1,000 requests a second the token would occupy 200 connections. While the
//! address has many connections open, the agent therefore returns the servers' last error at once, and forwards only a few requests.
use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash, RandomState},
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_types::internal::token_limit;
use tokio::time::Instant;

use super::count_rejection;
use crate::error::{Error, Result};

/// Time for which a refusal is repeated. It is shorter than a token's burst, so the token loses nothing of its rate.
const REFUSAL_TTL: Duration = Duration::from_secs(1);

/// Time between two requests that are forwarded meanwhile.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// Refusals that are cached for one address.
const REFUSALS_MAX: usize = 256;

/// Size of the largest error that is cached. A handler may quote its request in front of a refusal.
const REFUSAL_BYTES_MAX: usize = 1024;

/// The recent refusals of one address, by the hash of their token and route.
#[derive(Default)]
pub(crate) struct RecentRefusals {
    hasher: RandomState,
    refusals: Mutex<HashMap<u64, Refusal>>,
}

struct Refusal {
    error: Error,
    expires: Instant,
    next_probe: Instant,
}

impl RecentRefusals {
    /// Returns true if this error is the refusal of a token's limit.
    pub(crate) fn is_refusal(error: &Error) -> bool {
        error.text.len() <= REFUSAL_BYTES_MAX && error.text.ends_with(token_limit::SUFFIX.as_bytes())
    }

    /// Caches the refusal of the requests with this key.
    pub(crate) fn insert(&self, key: impl Hash, error: &Error) {
        let now = Instant::now();
        let mut refusals = self.refusals.lock();
        refusals.retain(|_, refusal| refusal.expires > now);
        if refusals.len() < REFUSALS_MAX {
            let first = || Refusal { error: error.clone(), expires: now, next_probe: now };
            refusals.entry(self.hasher.hash_one(key)).or_insert_with(first).expires = now + REFUSAL_TTL;
        }
    }

    /// Returns the cached refusal of a request, unless it is the request's turn to be forwarded.
    pub(crate) fn check<K: Hash>(&self, key: impl FnOnce() -> K) -> Result<()> {
        if self.refusals.lock().is_empty() {
            return Ok(());
        }
        let now = Instant::now();
        let key = self.hasher.hash_one(key());
        let mut refusals = self.refusals.lock();
        refusals.retain(|_, refusal| refusal.expires > now);
        let Some(refusal) = refusals.get_mut(&key) else { return Ok(()) };
        if now < refusal.next_probe {
            count_rejection("token_limit");
            return Err(refusal.error.clone());
        }
        refusal.next_probe = now + PROBE_INTERVAL;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proconsul_types::Rejected;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_repeated_briefly_and_only_for_its_own_key() {
        let refusals = RecentRefusals::default();
        let passed = |key: &str| (0..10).filter(|_| refusals.check(|| key).is_ok()).count();
        refusals.insert("noisy", &token_limit::error(Rejected::RateLimited).into());
        assert_eq!(["noisy", "noisy", "quiet"].map(passed), [1, 0, 10]);
        advance(PROBE_INTERVAL).await;
        assert_eq!(passed("noisy"), 1);
        advance(REFUSAL_TTL).await;
        assert_eq!(passed("noisy"), 10);
    }
}
