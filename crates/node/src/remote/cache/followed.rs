//! Cache entries that a background task refreshes, and their readers.
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_backend::{CacheStatus, CallError};
use proconsul_client::views::ServiceHealth;
use proconsul_msgpack::from_slice;
use proconsul_structs::query::QueryOptions;
use proconsul_types::internal::metric;
use tokio::{
    sync::{Notify, watch},
    task::AbortHandle,
    time::{Instant, sleep_until, timeout_at},
};

use super::{
    Cache, ENTRY_IDLE_TTL, Read, Served, State, VIEW_QUERY_BYTES_MAX, Version, follower::Follower, store::Evictable,
};
use crate::remote::{backend::HEALTH, encoded::QueryKey};

/// Time for which a view stays after a blocking query without `?cached` got its reply. The caller is expected back at once.
const LINGER: Duration = Duration::from_secs(10);

/// An entry. Dropping it stops its task.
pub(super) struct Followed {
    current: watch::Receiver<Current>,
    /// Identity of the entry. The entry, its task and each of its readers hold one clone, and each new reader notifies it.
    id: Arc<Notify>,
    version: Version,
    /// Time until which the entry stays for cached reads.
    cached_until: Instant,
    /// Time until which it stays for the next blocking query.
    lingers_until: Instant,
    task: AbortHandle,
}

/// What the task of an entry has learnt.
#[derive(Default)]
pub(super) struct Current {
    /// The latest reply with its index; `None` until the first one.
    pub(super) reply: Option<(Bytes, u64)>,
    /// Time since which the reply is not kept current.
    pub(super) lost_contact: Option<Instant>,
    /// Number of times that the index went back, as it does when the servers are restored from a snapshot.
    pub(super) resets: u64,
    /// The error that ended the entry.
    pub(super) error: Option<CallError>,
}

/// A caller that reads an entry.
struct Reader<'a> {
    state: &'a State,
    key: &'a QueryKey,
    current: watch::Receiver<Current>,
    id: Arc<Notify>,
    /// Version with which the entry was started.
    version: Version,
    is_served: bool,
}

impl Cache {
    /// Serves a cached read. `None`: the cache is full or must not serve the token, and the caller asks a server.
    pub(crate) async fn followed(&self, read: Read<'_>) -> Result<Option<Served>, CallError> {
        Ok(self.0.read_entry(read, true).await?.map(|served| self.0.counted(served)))
    }

    /// Serves a blocking query for a service's health from a view. `None`: there is no view that is current, and the caller asks a server.
    pub(crate) async fn streamed(&self, read: Read<'_>) -> Option<Served> {
        self.0.topic_of(read.key)?;
        self.0.read_entry(read, false).await.ok().flatten()
    }
}

impl State {
    /// Returns the subscription that can serve a query.
    pub(super) fn topic_of(&self, key: &QueryKey) -> Option<ServiceHealth> {
        self.subscriptions.as_ref().and_then(|_| cheap_topic(key))
    }

    /// Waits until an entry has a reply that is newer than the caller's index, or until the caller's wait ends. A caller that is not
    /// `cached` accepts only a reply that is being kept current.
    async fn read_entry(self: &Arc<Self>, read: Read<'_>, cached: bool) -> Result<Option<Served>, CallError> {
        let Some(version) = self.version_of(&read.key.token).await else { return Ok(None) };
        let Some(mut reader) = self.enter(read.key, version, cached) else { return Ok(None) };
        let (after, now) = (read.options.min_query_index, Instant::now());
        let deadline = now + self.upstream.with_jitter(read.until.saturating_duration_since(now));
        let resets = reader.current.borrow().resets;
        let (mut has_waited, mut is_late) = (false, false);
        loop {
            let has_reply = {
                let current = reader.current.borrow_and_update();
                if let Some(error) = &current.error {
                    return Err(error.clone());
                }
                let age = current.lost_contact.map(|since| since.elapsed());
                // A view can have a lower index than the server's reply that the caller holds, and only that server may reset it.
                let is_behind = is_late && current.reply.as_ref().is_some_and(|(_, index)| *index < after);
                if (age.is_some() || is_behind) && !cached {
                    return Ok(None);
                }
                if let Some((reply, index)) = &current.reply
                    && (after == 0 || *index > after || current.resets != resets || is_late)
                {
                    if age.is_some() {
                        metrics::counter!(metric::CACHE_STALE.name).increment(1);
                    }
                    reader.is_served = true;
                    let hit = age.or((!has_waited).then_some(Duration::ZERO));
                    return Ok(Some((reply.clone(), hit.map_or(CacheStatus::Miss, CacheStatus::Hit))));
                }
                current.reply.is_some()
            };
            has_waited = true;
            let changed = reader.current.changed();
            // The first reply is waited for however short the caller's wait is. The call that fetches it has a time limit.
            match if has_reply { timeout_at(deadline, changed).await } else { Ok(changed.await) } {
                Ok(Ok(())) => {}
                // The entry was removed, because its token was revoked or its policies changed.
                Ok(Err(_)) => return Ok(None),
                // The reply is from before the wait, in which the token may have changed.
                Err(_) if self.version_of(&read.key.token).await.is_none_or(|now| !now.accepts(reader.version)) => {
                    return Ok(None);
                }
                Err(_) => is_late = true,
            }
        }
    }

    /// Registers a reader, and starts the entry if there is none. `None`: there is no room for it.
    fn enter<'a>(self: &'a Arc<Self>, key: &'a QueryKey, version: Version, cached: bool) -> Option<Reader<'a>> {
        let mut store = self.followed.lock();
        if store.read(key).is_none_or(|entry| !version.accepts(entry.version)) {
            store.remove(key);
            if !store.reserve(key) {
                metrics::counter!(metric::CACHE_BYPASS.name).increment(1);
                return None;
            }
            store.insert(key, self.start(key, version));
        }
        let entry = store.peek(key)?;
        entry.id.notify_waiters();
        if cached {
            entry.cached_until = Instant::now() + ENTRY_IDLE_TTL;
        }
        Some(Reader {
            state: self,
            key,
            current: entry.current.clone(),
            id: Arc::clone(&entry.id),
            version: entry.version,
            is_served: false,
        })
    }

    fn start(self: &Arc<Self>, key: &QueryKey, version: Version) -> Followed {
        let ((sender, current), id, now) = (watch::channel(Current::default()), Arc::default(), Instant::now());
        let (state, key, own_id) = (Arc::clone(self), key.clone(), Arc::clone(&id));
        let task = self.runtime.spawn(async move {
            tokio::select! {
                biased;
                () = Box::pin(Follower::new(&state, &key, &own_id, version, &sender).run()) => {}
                () = state.expire_entry(&key, &own_id) => {}
            }
        });
        Followed { current, id, version, cached_until: now, lingers_until: now, task: task.abort_handle() }
    }

    /// Removes an entry once it has had no reader for its time.
    async fn expire_entry(&self, key: &QueryKey, id: &Arc<Notify>) {
        let mut next = Instant::now() + LINGER;
        loop {
            sleep_until(next).await;
            let (mut store, now) = (self.followed.lock(), Instant::now());
            let Some(entry) = store.peek(key).filter(|entry| entry.is(id)) else { return };
            next = entry.cached_until.max(if entry.is_in_use() { now + LINGER } else { entry.lingers_until });
            if next <= now {
                metrics::counter!(metric::CACHE_EVICT_EXPIRED.name).increment(1);
                return store.remove(key);
            }
        }
    }
}

/// Returns the topic of a query, unless its view could be costly.
///
/// A view keeps its filter compiled, and evaluates it on the runtime's threads. A regular expression of 2 KB can compile to 2 MB and run
/// for seconds, so it is left to the servers, which evaluate it within a budget and do not keep it while the query blocks.
fn cheap_topic(key: &QueryKey) -> Option<ServiceHealth> {
    if key.method.name != HEALTH || key.bytes() > VIEW_QUERY_BYTES_MAX {
        return None;
    }
    let topic = ServiceHealth::of(&from_slice(&key.request(&QueryOptions::default())).ok()?)?;
    (!topic.filter.to_str_lossy().contains("matches")).then_some(topic)
}

impl Followed {
    pub(super) fn is(&self, id: &Arc<Notify>) -> bool {
        Arc::ptr_eq(&self.id, id)
    }
}

/// Returns true if a caller is reading the entry with this identity.
pub(super) fn has_reader(id: &Arc<Notify>) -> bool {
    Arc::strong_count(id) > 2
}

impl Evictable for Followed {
    fn is_in_use(&self) -> bool {
        has_reader(&self.id)
    }
}

impl Drop for Followed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Drop for Reader<'_> {
    /// The last caller that hangs up frees the query at the server, unless the entry has a reply that cached reads use.
    fn drop(&mut self) {
        let (mut store, now) = (self.state.followed.lock(), Instant::now());
        let Some(entry) = store.peek(self.key).filter(|entry| entry.is(&self.id)) else { return };
        // Released under the lock, so that one of several readers that leave together sees that it is the last.
        self.id = Arc::default();
        if self.is_served {
            entry.lingers_until = now + LINGER;
        } else if !entry.is_in_use() && (entry.cached_until <= now || entry.current.borrow().reply.is_none()) {
            store.remove(self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::to_vec;
    use proconsul_structs::{Method, catalog::ServiceSpecificRequest, methods::health::ServiceNodes};

    use super::*;

    #[test]
    fn the_cache_compiles_no_filter_that_it_cannot_count() {
        let request = to_vec(&ServiceSpecificRequest::default()).unwrap();
        for (filter, has_view) in [
            (String::new(), true),
            ("Service.Meta.version == v1".to_owned(), true),
            ("Service.ID not matches `[a-z]{1000}`".to_owned(), false),
            (["Service.ID == a"; 300].join(" or "), false),
        ] {
            let options = QueryOptions { filter: filter.as_str().into(), ..QueryOptions::default() };
            let key = QueryKey::of(ServiceNodes::ROW, &request, &options).unwrap();
            assert_eq!(cheap_topic(&key).is_some(), has_view, "{filter}");
        }
    }
}
