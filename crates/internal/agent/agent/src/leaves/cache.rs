//! Leaves by token, datacenter and service.
use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_backend::CallError;
use proconsul_msgpack::GoStr;
use proconsul_structs::Token;
use proconsul_types::internal::metric;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};

use super::{LeafSubject, expiry::LeafMetrics, renewal::HeldLeaf};

/// Leaves that are cached beyond those with a request in flight. The token with the most leaves loses its least recently used.
pub(super) const LEAVES_MAX: usize = 4096;

/// Time after which a leaf that nobody has requested is dropped.
const IDLE_MAX: Duration = Duration::from_secs(72 * 60 * 60);

/// Time after its last request for which a leaf counts as in use. Only requests renew a leaf, so an older one may expire harmlessly.
const IN_USE_FOR: Duration = Duration::from_secs(60 * 60);

/// Time between two updates of the leaves' expiry metric.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);

/// Identity of a cached leaf. The token is part of the key, so that a private key goes only to the token for which it was signed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) token: Token,
    pub(super) datacenter: GoStr,
    pub(super) service: GoStr,
    /// Set for the leaf of Envoy proxies, which all tokens with the permission share. `token` is empty then.
    pub(super) proxies: Option<LeafSubject>,
}

/// Place of one leaf.
#[derive(Debug, Default)]
pub(super) struct Slot {
    /// Empty until the first signature.
    pub(super) held: watch::Sender<Option<HeldLeaf>>,
    /// Locked while a request has the leaf signed.
    pub(super) signing: Arc<tokio::sync::Mutex<()>>,
    /// The last signature that a token's limit has refused: the token, the time and the error.
    pub(super) refused: Mutex<Option<(Token, Instant, CallError)>>,
}

impl Slot {
    /// Changes the schedule of the leaf, and wakes the waiting queries if its renewal has moved.
    pub(super) fn update(&self, change: impl FnOnce(&mut HeldLeaf)) {
        self.held.send_if_modified(|held| {
            let Some(held) = held else { return false };
            let renew_at = held.renew_at;
            change(held);
            held.renew_at != renew_at
        });
    }
}

#[derive(Debug)]
struct Entry {
    slot: Arc<Slot>,
    requests: usize,
    last_used: Instant,
}

/// The leaves of an agent.
#[derive(Debug, Default)]
pub(crate) struct LeafCache {
    entries: Mutex<HashMap<Key, Entry>>,
    pub(super) metrics: Arc<LeafMetrics>,
    has_signed: Notify,
}

/// A request's hold on a slot. A slot that has no leaf is removed with its last lease, so a refused request leaves nothing behind.
pub(super) struct Lease<'a> {
    cache: &'a LeafCache,
    key: &'a Key,
    slot: Arc<Slot>,
    is_shared: bool,
}

impl LeafCache {
    /// Lists the tokens of the requests in flight.
    pub(crate) fn waiting_tokens(&self) -> Vec<Token> {
        self.entries.lock().iter().filter(|(_, entry)| entry.requests > 0).map(|(key, _)| key.token.clone()).collect()
    }

    pub(super) fn lease<'a>(&'a self, key: &'a Key) -> Lease<'a> {
        let mut entries = self.entries.lock();
        let entry = entries.entry(key.clone()).or_insert_with(|| Entry {
            slot: Arc::default(),
            requests: 0,
            last_used: Instant::now(),
        });
        entry.requests += 1;
        Lease { cache: self, key, slot: entry.slot.clone(), is_shared: entry.requests > 1 }
    }

    /// Drops idle leaves, and those beyond [`LEAVES_MAX`]. It runs after each signature, as only a signature adds a leaf.
    pub(super) fn enforce_limits(&self) {
        let (mut entries, now) = (self.entries.lock(), Instant::now());
        let before = entries.len();
        entries.retain(|_, entry| entry.requests > 0 || now.duration_since(entry.last_used) < IDLE_MAX);
        metrics::counter!(metric::LEAF_CERTS_EVICT_EXPIRED.name).increment((before - entries.len()) as u64);
        while entries.len() > LEAVES_MAX {
            let unused = || entries.iter().filter(|(_, entry)| entry.requests == 0);
            let mut counts = HashMap::<&Token, usize>::new();
            unused().for_each(|(key, _)| *counts.entry(&key.token).or_default() += 1);
            let victim =
                unused().max_by_key(|(key, entry)| (counts.get(&key.token), now.duration_since(entry.last_used)));
            let Some(key) = victim.map(|(key, _)| key.clone()) else { break };
            entries.remove(&key);
        }
        metrics::gauge!(metric::LEAF_CERTS_ENTRIES_COUNT.name).set(entries.len() as f64);
        drop(entries);
        self.has_signed.notify_one();
    }

    /// Keeps the expiry metric up to date, until the future is dropped. An agent without leaves is not woken.
    pub(crate) async fn report_expiry(&self) {
        loop {
            let now = Instant::now();
            let seconds_left = |entry: &Entry| {
                let expires_at = entry.slot.held.borrow().as_ref()?.expires_at;
                let is_in_use = entry.requests > 0 || now.duration_since(entry.last_used) < IN_USE_FOR;
                is_in_use.then(|| (expires_at - now).as_secs_f64() - (now - expires_at).as_secs_f64())
            };
            let is_empty = {
                let entries = self.entries.lock();
                self.metrics.set_expiries(entries.iter().filter_map(|(key, entry)| Some((key, seconds_left(entry)?))));
                entries.is_empty()
            };
            // Signatures come in bursts, and each update reads all leaves.
            sleep(Duration::from_secs(1)).await;
            tokio::select! {
                () = self.has_signed.notified() => {}
                () = sleep(EXPIRY_INTERVAL), if !is_empty => {}
            }
        }
    }
}

impl Lease<'_> {
    pub(super) fn slot(&self) -> &Arc<Slot> {
        &self.slot
    }

    /// Returns true if another request for this leaf was in flight when the lease began.
    pub(super) fn is_shared(&self) -> bool {
        self.is_shared
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let mut entries = self.cache.entries.lock();
        let Some(entry) = entries.get_mut(self.key) else { return };
        entry.requests -= 1;
        entry.last_used = Instant::now();
        if entry.requests == 0 && self.slot.held.borrow().is_none() {
            entries.remove(self.key);
        }
    }
}
