//! Caches the primary datacenter's replies, by token.
use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_state::{Tables, WatchSet};
use proconsul_structs::acl::{AclPolicy, AclRole, AclToken};
use tokio::time::Instant;

use super::{
    kept::is_past,
    secrets::{BySecret, Secret, SecretRef},
};

/// Tokens of the primary datacenter that stay cached when room is made, as in Consul. That happens at twice the number.
const CACHED_TOKENS_MAX: usize = 10 * 1024;

/// Shortest time for which an answer holds: enough to begin the call again that waited for it.
const TTL_MIN: Duration = Duration::from_millis(250);

/// A token of the primary datacenter.
#[derive(PartialEq)]
pub(super) struct Fetched {
    pub(super) token: Arc<AclToken>,
    /// The token's roles and policies that this datacenter lacked.
    pub(super) roles: Vec<Arc<AclRole>>,
    pub(super) policies: Vec<Arc<AclPolicy>>,
}

/// Result of asking the primary datacenter.
#[derive(Clone, PartialEq)]
pub(super) enum PrimaryLookup {
    Token(Arc<Fetched>),
    /// There is no answer: the down policy decides.
    Down,
    /// There is no such token.
    Missing,
}

struct Entry {
    told: PrimaryLookup,
    asked: Instant,
    ttl: Duration,
    /// The entry is renewed in the background until then, as a query or a stream waits with it.
    needed_until: Instant,
    /// The source has not responded in time. The token is served until then, while it is renewed in the background.
    extended_until: Option<Instant>,
}

impl Entry {
    fn is_fresh(&self) -> bool {
        self.asked.elapsed() <= self.ttl.max(TTL_MIN)
    }
}

#[derive(Default)]
pub(super) struct Cache(Mutex<BySecret<Entry>>);

impl Cache {
    /// Finds a result that is within its TTL, or [extended](Self::extend). `Down` without a TTL is only for the calls that have waited for it.
    pub(super) fn fresh(&self, secret: SecretRef<'_>) -> Option<PrimaryLookup> {
        let holds =
            |entry: &&Entry| entry.is_fresh() || entry.extended_until.is_some_and(|until| Instant::now() < until);
        let is_spent = |entry: &Entry| entry.ttl.is_zero() && entry.told == PrimaryLookup::Down;
        self.0.lock().get(&secret).filter(|entry| holds(entry) && !is_spent(entry)).map(|entry| entry.told.clone())
    }

    /// Makes an outdated token [due](Self::due), and serves it until its renewal has a result, for at most `limit`.
    pub(super) fn extend(&self, secret: SecretRef<'_>, limit: Duration) {
        if let Some(entry) = self.0.lock().get_mut(&secret).filter(|entry| !entry.is_fresh()) {
            let until = Instant::now() + limit;
            entry.extended_until = Some(until);
            entry.needed_until = entry.needed_until.max(until);
        }
    }

    /// Finds an answer of any age, and has it renewed for the time that it is `needed`.
    pub(super) fn latest(&self, secret: SecretRef<'_>, needed: Duration) -> Option<PrimaryLookup> {
        let mut entries = self.0.lock();
        let entry = entries.get_mut(&secret)?;
        entry.needed_until = entry.needed_until.max(Instant::now() + needed);
        Some(entry.told.clone())
    }

    /// Stores an answer. True if it replaces a different one.
    pub(super) fn put(&self, secret: SecretRef<'_>, told: PrimaryLookup, ttl: Duration) -> bool {
        let (mut entries, now) = (self.0.lock(), Instant::now());
        if let Some(entry) = entries.get_mut(&secret) {
            (entry.asked, entry.ttl) = (now, ttl);
            entry.extended_until = None;
            let differs = entry.told != told;
            if differs {
                entry.told = told;
            }
            return differs;
        }
        if told != PrimaryLookup::Missing {
            make_room(&mut entries);
            entries.insert(secret.to_key(), Entry { told, asked: now, ttl, needed_until: now, extended_until: None });
        }
        false
    }

    pub(super) fn remove(&self, secret: SecretRef<'_>) {
        self.0.lock().remove(&secret);
    }

    /// Drops the tokens that replication has brought, so that none comes back when it is deleted.
    pub(super) fn drop_replicated(&self, at: &Tables) {
        self.0.lock().retain(|secret, _| at.token_by_secret(&secret.0, &mut WatchSet::off()).1.is_none());
    }

    /// Drops the tokens that have expired or were found deleted, unless a query still waits with them. No down policy brings them back.
    pub(super) fn drop_dead(&self) {
        let now = Instant::now();
        self.0.lock().retain(|_, entry| match &entry.told {
            _ if entry.is_fresh() || now < entry.needed_until => true,
            PrimaryLookup::Token(fetched) => !is_past(fetched.token.expiration_time),
            PrimaryLookup::Down | PrimaryLookup::Missing => false,
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Lists the tokens that are needed and past their time.
    pub(super) fn due(&self) -> Vec<Secret> {
        let is_due = |entry: &Entry| {
            !entry.is_fresh() && entry.needed_until > Instant::now() && entry.told != PrimaryLookup::Missing
        };
        self.0.lock().iter().filter(|(_, entry)| is_due(entry)).map(|(secret, _)| secret.clone()).collect()
    }
}

/// Guesses go first, so that they push out no real token while the primary datacenter is down.
fn make_room(entries: &mut BySecret<Entry>) {
    if entries.len() < 2 * CACHED_TOKENS_MAX {
        return;
    }
    let mut tokens: Vec<_> =
        entries.drain().filter(|(_, entry)| matches!(entry.told, PrimaryLookup::Token(_))).collect();
    tokens.sort_unstable_by_key(|(_, entry)| entry.asked);
    entries.extend(tokens.into_iter().rev().take(CACHED_TOKENS_MAX));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_tokens_that_can_still_be_valid_stay_cached() {
        let cache = Cache::default();
        let cases = [("expired", Some(1), false), ("valid", Some(1 << 40), true), ("endless", None, true)];
        for (secret, expires, _) in cases {
            let expiration_time = expires.map(|seconds| proconsul_msgpack::Time::from_unix(seconds, 0));
            let token = Arc::new(AclToken { expiration_time, ..AclToken::default() });
            let fetched = Fetched { token, roles: Vec::new(), policies: Vec::new() };
            cache.put(SecretRef(secret.as_bytes()), PrimaryLookup::Token(Arc::new(fetched)), Duration::ZERO);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        cache.drop_dead();
        for (secret, _, stays) in cases {
            assert_eq!(cache.latest(SecretRef(secret.as_bytes()), Duration::ZERO).is_some(), stays, "{secret}");
        }
    }

    #[test]
    fn guesses_push_out_no_token() {
        let cache = Cache::default();
        let fetched = Fetched { token: Arc::default(), roles: Vec::new(), policies: Vec::new() };
        cache.put(SecretRef(b"real"), PrimaryLookup::Token(Arc::new(fetched)), Duration::ZERO);
        for guess in 0..3 * CACHED_TOKENS_MAX {
            cache.put(SecretRef(&guess.to_be_bytes()), PrimaryLookup::Down, Duration::ZERO);
        }
        assert!(cache.0.lock().len() <= 2 * CACHED_TOKENS_MAX);
        assert!(cache.latest(SecretRef(b"real"), Duration::ZERO).is_some());
    }
}
