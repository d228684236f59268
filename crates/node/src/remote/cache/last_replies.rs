//! Cached replies that are not refreshed in the background: results of methods without blocking queries, and lookups that DNS serves
//! while no server responds.
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_backend::{CacheStatus, CallError, ErrorKind};
use proconsul_router::Persistence;
use proconsul_structs::query::QueryOptions;
use proconsul_types::internal::metric;
use tokio::time::{Instant, timeout};

use super::{Cache, Read, Served, State, Version, store::Evictable};
use crate::remote::{
    encoded::{QueryKey, aged},
    flights::Flight,
    servers::CallFailure,
};

/// Time for which a caller that has a last reply waits for a new one. It is enough to give up one frozen server and to ask the next.
const PATIENCE: Duration = Duration::from_millis(900);

#[derive(Clone)]
pub(super) struct LastReply {
    reply: Bytes,
    received: Instant,
    version: Version,
    /// A call for a new reply has outlasted [`PATIENCE`]. Callers that find such a call in flight do not wait for it.
    is_overdue: bool,
    /// Latest time at which no newer reply could be had: the reply arrived then, or a call that fell back on it ended without a
    /// response. `None`: such a call is still in flight.
    newest_at: Option<Instant>,
}

impl Evictable for LastReply {
    fn is_in_use(&self) -> bool {
        false
    }
}

impl Cache {
    /// Serves a cached read of a method that cannot block, by the rules of `Cache-Control`. `None`: the cache must not serve the token.
    pub(crate) async fn expiring(&self, read: Read<'_>) -> Result<Option<Served>, CallError> {
        let Read { key, options, .. } = read;
        let Some(version) = self.0.version_of(&key.token).await else { return Ok(None) };
        let last = self.0.last_replies.lock().read(key).filter(|last| version.accepts(last.version)).cloned();
        if let Some(last) = &last {
            let age = last.received.elapsed();
            if !options.must_revalidate && options.max_age.positive().is_none_or(|max| age <= max) {
                return Ok(Some(self.0.counted((last.reply.clone(), CacheStatus::Hit(age)))));
            }
        }
        Ok(Some(self.0.counted(self.0.fetch(read, version, last).await?)))
    }

    /// Reads from a server. If none responds, the last reply is served with its age in `LastContact`. `None`: the cache must not serve the
    /// token.
    ///
    /// `MaxAge` limits the time in which the data may have changed while the servers could have reported it: the gap between the last
    /// reply and the first unanswered call, and each gap between unanswered calls, since the servers may have been back meanwhile. With
    /// 2 s, a name that is looked up every second outlasts an outage. A name that was last looked up 10 s before the outage does not.
    pub(crate) async fn call_or_last_reply(&self, read: Read<'_>) -> Result<Option<Served>, CallError> {
        let unanswered_since = self.0.upstream.outage_since().unwrap_or_else(Instant::now);
        let Some(version) = self.0.version_of(&read.key.token).await else { return Ok(None) };
        let gap = |last: &LastReply| {
            last.newest_at.map_or(Duration::ZERO, |at| unanswered_since.saturating_duration_since(at))
        };
        let was_current = |last: &LastReply| read.options.max_age.positive().is_none_or(|max| gap(last) <= max);
        let last = self.0.last_replies.lock().read(read.key).filter(|last| version.accepts(last.version)).cloned();
        let last = last.filter(was_current);
        Ok(Some(match self.0.fetch(read, version, last).await? {
            (reply, CacheStatus::Hit(age)) => (aged(&reply, age), CacheStatus::Hit(age)),
            served => served,
        }))
    }
}

impl State {
    /// Reads from a server and keeps the reply. Falls back on `last` as far as `stale-if-error` allows.
    async fn fetch(
        self: &Arc<Self>,
        read: Read<'_>,
        version: Version,
        last: Option<LastReply>,
    ) -> Result<Served, CallFailure> {
        let Read { key, options, .. } = read;
        let is_acceptable =
            |last: &LastReply| options.stale_if_error.positive().is_some_and(|max| last.received.elapsed() <= max);
        let join = || {
            let options = QueryOptions { allow_stale: true, ..QueryOptions::default() };
            self.flights.join(key, version.0, &options, Persistence::EachServerOnce)
        };
        let Some(last) = last.filter(is_acceptable) else {
            return Ok((self.keep(key, version, join().0).await?, CacheStatus::Miss));
        };
        if self.upstream.outage_since().is_none() {
            let (flight, is_new) = join();
            let patience = if last.is_overdue && !is_new { Duration::ZERO } else { PATIENCE };
            match timeout(patience, self.keep(key, version, flight.clone())).await {
                Ok(Ok(reply)) => return Ok((reply, CacheStatus::Miss)),
                Ok(Err(failure)) if !failure.is_transient => return Err(failure),
                // The call goes on, or a datacenter that is merely slow would never be read again.
                Err(_) if is_new => {
                    self.update(key, |last| (last.is_overdue, last.newest_at) = (true, None));
                    let (state, key) = (Arc::clone(self), key.clone());
                    self.runtime.spawn(async move {
                        drop(state.keep(&key, version, flight).await);
                        state.update(&key, |last| last.newest_at = Some(Instant::now()));
                    });
                }
                _ => self.update(key, |last| last.newest_at = last.newest_at.map(|_| Instant::now())),
            }
        }
        metrics::counter!(metric::CACHE_STALE.name).increment(1);
        Ok((last.reply, CacheStatus::Hit(last.received.elapsed())))
    }

    fn update(&self, key: &QueryKey, change: impl FnOnce(&mut LastReply)) {
        if let Some(last) = self.last_replies.lock().peek(key) {
            change(last);
        }
    }

    /// Waits for a flight, and records its reply or its refusal.
    async fn keep(&self, key: &QueryKey, version: Version, flight: Flight) -> Result<Bytes, CallFailure> {
        let landed = flight.await.inspect_err(|failure| match failure.error.kind() {
            ErrorKind::UnknownToken => self.forget(&key.token),
            _ if failure.is_transient => {}
            _ => self.last_replies.lock().remove(key),
        })?;
        let (reply, received, mut store) = (landed.reply, Instant::now(), self.last_replies.lock());
        // The reply is a slice of the connection's buffer, which the cache must not keep alive.
        let copy = || LastReply {
            reply: Bytes::copy_from_slice(&reply),
            received,
            version,
            is_overdue: false,
            newest_at: Some(received),
        };
        match store.peek(key) {
            Some(last) if last.reply == reply => {
                (last.received, last.version) = (received, version);
                (last.is_overdue, last.newest_at) = (false, Some(received));
                return Ok(reply);
            }
            Some(last) => *last = copy(),
            None => {
                store.reserve(key);
                store.insert(key, copy());
            }
        }
        store.resize(key, reply.len());
        Ok(reply)
    }
}
