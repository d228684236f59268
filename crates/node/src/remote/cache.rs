//! The agent's cache. Some entries are refreshed in the background, and the others only hold the last reply to a request.
//!
//! Every entry belongs to one token, and to one version of the token's policies. The agent resolves the token before it serves an entry,
//! so a revoked token or a changed policy takes effect within `acl.token_ttl` and `acl.policy_ttl`, even if the data never changes.
mod followed; // entries that are refreshed in the background
mod follower; // the task that keeps one entry current
mod last_replies; // replies that are served until they are too old
mod store; // a map with limits

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use metrics::{Counter, Gauge};
use parking_lot::Mutex;
use proconsul_backend::CacheStatus;
use proconsul_client::views::Source;
use proconsul_structs::{Token, query::QueryOptions};
use proconsul_types::internal::metric;
use tokio::{
    runtime::Handle,
    time::{Instant, sleep},
};

use self::{followed::Followed, last_replies::LastReply, store::Store};
use crate::remote::{
    RateLimit,
    encoded::QueryKey,
    flights::Flights,
    tokens::{Standing, Tokens},
    upstream::Upstream,
};

/// Number of entries that are kept current. Each holds one blocking query or one subscription at a server.
pub(crate) const FOLLOWED_MAX: usize = 2048;

/// Bytes of those entries.
pub(crate) const FOLLOWED_BYTES_MAX: usize = 128 << 20;

/// Size of the largest query that a view serves, with its filter, tags and token. Blocking queries serve a larger one.
pub(crate) const VIEW_QUERY_BYTES_MAX: usize = 4096;

/// Number of last replies: results of prepared queries, and lookups of DNS.
pub(crate) const LAST_REPLIES_MAX: usize = 16 * 1024;

/// Bytes of the last replies.
pub(crate) const LAST_REPLIES_BYTES_MAX: usize = 32 << 20;

/// Time for which an entry stays after its last read, as in Consul.
pub(crate) const ENTRY_IDLE_TTL: Duration = Duration::from_secs(72 * 3600);

/// Time between two looks for last replies that nobody reads.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(3600);

/// A query as the cache gets it.
#[derive(Clone, Copy)]
pub(crate) struct Read<'a> {
    pub(crate) key: &'a QueryKey,
    pub(crate) options: &'a QueryOptions,
    /// End of the wait of a blocking query.
    pub(crate) until: Instant,
}

/// A reply with its source.
pub(crate) type Served = (Bytes, CacheStatus);

/// The cache. Dropping it stops its tasks.
pub(crate) struct Cache(Arc<State>);

struct State {
    upstream: Arc<dyn Upstream>,
    flights: Arc<Flights>,
    tokens: Arc<Tokens>,
    /// `None`: `use_streaming_backend` is off.
    subscriptions: Option<Arc<dyn Source>>,
    /// DNS polls its lookups on threads outside the runtime too.
    runtime: Handle,
    fetch_rate: Mutex<RateLimit>,
    followed: Mutex<Store<Followed>>,
    last_replies: Mutex<Store<LastReply>>,
    hits: Counter,
    misses: Counter,
}

impl Cache {
    pub(crate) fn new(
        upstream: &Arc<dyn Upstream>,
        flights: &Arc<Flights>,
        tokens: &Arc<Tokens>,
        subscriptions: Option<Arc<dyn Source>>,
        fetch_rate: RateLimit,
    ) -> Self {
        let entries: Gauge = metrics::gauge!(metric::CACHE_ENTRIES_COUNT.name);
        Self(Arc::new(State {
            upstream: Arc::clone(upstream),
            flights: Arc::clone(flights),
            tokens: Arc::clone(tokens),
            subscriptions,
            runtime: Handle::current(),
            fetch_rate: Mutex::new(fetch_rate),
            followed: Mutex::new(Store::new(FOLLOWED_MAX, FOLLOWED_BYTES_MAX, entries.clone())),
            last_replies: Mutex::new(Store::new(LAST_REPLIES_MAX, LAST_REPLIES_BYTES_MAX, entries)),
            hits: metrics::counter!(metric::CACHE_HIT.name),
            misses: metrics::counter!(metric::CACHE_MISS.name),
        }))
    }

    pub(crate) fn set_fetch_rate(&self, limit: RateLimit) {
        *self.0.fetch_rate.lock() = limit;
    }

    pub(crate) fn clear(&self) {
        self.0.followed.lock().retain(|_, _| false);
        self.0.last_replies.lock().retain(|_, _| false);
    }

    /// Removes the last replies that nobody reads. It never returns. A followed entry is removed by the task that follows it.
    pub(crate) async fn expire(&self) {
        loop {
            sleep(EXPIRY_INTERVAL).await;
            let expired = self.0.last_replies.lock().retain(|_, used| used.elapsed() < ENTRY_IDLE_TTL);
            metrics::counter!(metric::CACHE_EVICT_EXPIRED.name).increment(expired);
        }
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        self.clear();
    }
}

impl State {
    /// Returns the version of a token's policies, as far as it is known; `None`: the cache must not serve the token.
    async fn version_of(&self, token: &Token) -> Option<Version> {
        match self.tokens.standing(token).await {
            Standing::Valid(version) => Some(Version(version)),
            Standing::Denied => None,
            Standing::Revoked => {
                self.forget(token);
                None
            }
        }
    }

    /// Removes everything that was read with a token.
    fn forget(&self, token: &Token) {
        self.followed.lock().retain(|key, _| key.token != *token);
        self.last_replies.lock().retain(|key, _| key.token != *token);
    }

    fn counted(&self, served: Served) -> Served {
        match served.1 {
            CacheStatus::Miss => self.misses.increment(1),
            _ => self.hits.increment(1),
        }
        served
    }
}

/// Version of a token's policies; `None`: it is unknown.
#[derive(Clone, Copy)]
struct Version(Option<u64>);

impl Version {
    /// True if a caller with this version may get a reply that was read with the version `stored`.
    fn accepts(self, stored: Self) -> bool {
        self.0.is_none() || self.0 == stored.0
    }
}
