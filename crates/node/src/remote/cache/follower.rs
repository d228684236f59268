//! The task that keeps one cache entry current, by a subscription or by blocking queries.
use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::StreamExt;
use proconsul_backend::ErrorKind;
use proconsul_client::views::{Reading, ServiceHealth, View, ViewOptions};
use proconsul_msgpack::to_vec;
use proconsul_router::Persistence;
use proconsul_structs::{
    catalog::HealthFilterType,
    conditions::remove_unhealthy,
    health::{CheckServiceNode, IndexedCheckServiceNodes},
    query::{QueryBackend, QueryMeta, QueryOptions},
};
use proconsul_types::internal::{TokenBucket, metric};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use super::{
    State, Version,
    followed::{Current, has_reader},
};
use crate::remote::{
    RateLimit,
    encoded::{QueryKey, index_of},
    servers::{CallFailure, RETURN_SPREAD_MAX},
    subscriptions::SUBSCRIBE_TIMEOUT,
    upstream::OTHER_DATACENTER_REFRESH_WAIT,
};

/// Time after a failed subscription for which blocking queries take its place. Servers may have streaming turned off.
const RESUBSCRIBE_AFTER: Duration = Duration::from_secs(30);

/// Shortest time between two queries if the first one brought nothing new, as from a server that is stopping.
const UNCHANGED_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Factor of the pause after a server's error, for an entry that nobody reads. Its attempts would only add to the servers' load.
const UNREAD_PAUSE_FACTOR: u32 = 16;

/// Limits of the pause between two checks of the bucket of `cache.entry_fetch_rate`.
const FETCH_PAUSE_MIN: Duration = Duration::from_millis(1);
const FETCH_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Memory of a view as a multiple of its encoded instances: the folded state and the output.
const VIEW_WEIGHT: usize = 3;

/// Memory of a compiled filter without regular expressions, as a multiple of its text.
const FILTER_WEIGHT: usize = 64;

pub(super) struct Follower<'a> {
    state: &'a State,
    key: &'a QueryKey,
    id: &'a Arc<Notify>,
    version: Version,
    current: &'a watch::Sender<Current>,
    /// Failures since a blocking query or a subscription last delivered.
    failures: u32,
    /// The agent's server has replied with less than the entry has seen. Blocking queries then go to the leader.
    server_lags: bool,
    fetches: (RateLimit, Option<TokenBucket>),
}

impl<'a> Follower<'a> {
    pub(super) fn new(
        state: &'a State,
        key: &'a QueryKey,
        id: &'a Arc<Notify>,
        version: Version,
        current: &'a watch::Sender<Current>,
    ) -> Self {
        Self { state, key, id, version, current, failures: 0, server_lags: false, fetches: (RateLimit::NONE, None) }
    }

    /// Keeps the entry current. It returns, with the entry removed, if the first read fails or if a server refuses the query.
    pub(super) async fn run(mut self) {
        loop {
            let Err(failure) = self.follow().await;
            // A server that was restarted during the outage of another datacenter does not know that datacenter.
            let may_pass = failure.is_transient || failure.error.kind() == ErrorKind::UnknownDatacenter;
            let is_fatal = !may_pass || self.index().is_none();
            metrics::counter!(metric::CACHE_FETCH_ERROR.name, "fatal" => label(is_fatal)).increment(1);
            tracing::debug!(method = self.key.method.name, error = %failure.error, is_fatal, "a cache entry was not refreshed");
            if is_fatal {
                let mut store = self.state.followed.lock();
                self.current.send_modify(|current| current.error = Some(failure.error));
                if store.peek(self.key).is_some_and(|entry| entry.is(self.id)) {
                    store.remove(self.key);
                }
                return;
            }
            self.lose_contact();
            self.failures = self.failures.saturating_add(1);
            let pause = self.state.upstream.retry_pause(self.failures);
            let read = self.id.notified();
            let is_unread = failure.is_response && !has_reader(self.id);
            sleep(pause).await;
            if is_unread {
                let _read_or_due =
                    timeout((pause * UNREAD_PAUSE_FACTOR).min(RETURN_SPREAD_MAX).saturating_sub(pause), read).await;
            }
        }
    }

    async fn follow(&mut self) -> Result<Infallible, CallFailure> {
        let topic = self.state.topic_of(self.key);
        if topic.is_some() && self.failures > 0 {
            // A subscription has several attempts of its own, so a query finds out first whether the servers are back.
            self.query(0).await?;
        }
        loop {
            if let Some(topic) = &topic {
                self.subscribe(topic).await?;
            }
            // The first query does not block. The server may be another one now, or have lost its state, and would then hold a query
            // with the old index for the whole wait. For the same reason the router must not repeat a blocking query by itself.
            let began = Instant::now();
            let mut index = self.query(0).await?;
            while topic.is_none() && !self.server_lags || began.elapsed() < RESUBSCRIBE_AFTER {
                let asked = Instant::now();
                let before = index;
                index = self.query(before.max(1)).await?;
                self.failures = 0;
                if index == before {
                    sleep(UNCHANGED_INTERVAL_MIN.saturating_sub(asked.elapsed())).await;
                    // After a restore, Consul ends a blocking query with its reply from before the restore.
                    index = self.query(0).await?;
                }
            }
        }
    }

    /// Publishes the states of a view, and returns when its subscription fails or its server lags. The query that follows finds out which.
    async fn subscribe(&mut self, topic: &ServiceHealth) -> Result<(), CallFailure> {
        let Some(source) = &self.state.subscriptions else { return Ok(()) };
        // A view holds unhealthy instances even if the reply omits them, so they are removed here, after they are counted.
        let whole = ServiceHealth { health: HealthFilterType::INCLUDE_ALL, ..topic.clone() };
        let Ok(view) = View::start(whole, Arc::clone(source), ViewOptions::default()) else { return Ok(()) };
        let mut states = view.states();
        let mut state = timeout(SUBSCRIBE_TIMEOUT, states.next()).await.ok().flatten();
        while let Some(Ok(reading)) = state {
            let Some((reply, whole_bytes)) = encode(&reading, topic.health) else { break };
            let view_bytes = whole_bytes * VIEW_WEIGHT + topic.filter.len() * FILTER_WEIGHT;
            if self.publish(reply, reading.index, view_bytes).await? > reading.index {
                break;
            }
            self.failures = 0;
            state = tokio::select! {
                biased;
                state = states.next() => state,
                never = self.query_during_stalls() => match never {},
            };
        }
        Ok(())
    }

    /// Keeps the entry current by blocking queries while its subscription waits at a server that does not respond. The subscription stays,
    /// because that server may only have paused, and the other servers may lag. An entry that nobody reads during the stall adds no load.
    async fn query_during_stalls(&mut self) -> Infallible {
        let Some(mut stalls) = self.state.upstream.stalls() else { pending::<!>().await };
        while stalls.wait_for(|is_stalled| *is_stalled).await.is_ok() {
            let queries = async {
                let read = self.id.notified();
                if !has_reader(self.id) {
                    read.await;
                }
                let mut failures = 0_u32;
                loop {
                    let known = self.index().unwrap_or(1);
                    let has_changed = self.query(known).await.is_ok_and(|index| index != known);
                    failures = if has_changed { 0 } else { failures.saturating_add(1) };
                    sleep(self.state.upstream.retry_pause(failures)).await;
                }
            };
            tokio::select! {
                biased;
                _ = stalls.wait_for(|is_stalled| !*is_stalled) => {}
                () = Box::pin(queries) => {}
            }
        }
        pending().await
    }

    /// Runs one query, publishes its reply, and returns the index to wait on next.
    async fn query(&mut self, min_query_index: u64) -> Result<u64, CallFailure> {
        self.wait_for_fetch_rate().await;
        let mut wait = self.state.upstream.refresh_wait(self.key);
        if min_query_index > 0 && Box::pin(self.state.tokens.has_unseen_policy(&self.key.token)).await {
            wait = wait.min(OTHER_DATACENTER_REFRESH_WAIT);
        }
        let max_query_time = wait.into();
        let allow_stale = min_query_index == 0 || !self.server_lags;
        let options = QueryOptions { min_query_index, max_query_time, allow_stale, ..QueryOptions::default() };
        let persistence = if min_query_index == 0 { Persistence::EachServerOnce } else { Persistence::UntilFailure };
        let reply = self.state.flights.call(self.key, &options, persistence).await?;
        // The reply is a slice of the connection's buffer, which the cache must not keep alive.
        let index = index_of(&reply);
        let published = self.publish(Bytes::copy_from_slice(&reply), index, 0).await?;
        if allow_stale {
            self.server_lags = published > index;
        }
        Ok(published)
    }

    /// Hands a reply to the readers, and returns the entry's index.
    ///
    /// A reply with a lower index than the entry's comes from a follower that lags, or from servers that were restored. The leader's
    /// reply is published in its place, so the index goes back only if the leader's did.
    async fn publish(&self, mut reply: Bytes, mut index: u64, view_bytes: usize) -> Result<u64, CallFailure> {
        let known = self.index();
        if known.is_some_and(|known| index < known) {
            let options = QueryOptions::default();
            let confirmed = self.state.flights.call(self.key, &options, Persistence::EachServerOnce);
            reply = Bytes::copy_from_slice(&Box::pin(confirmed).await?);
            index = index_of(&reply);
        }
        let is_unchanged = known == Some(index);
        metrics::counter!(metric::CACHE_FETCH_SUCCESS.name, "result_not_modified" => label(is_unchanged)).increment(1);
        // The request in flight is a second copy of the key.
        let bytes = reply.len() + view_bytes + self.key.bytes();
        self.current.send_modify(|current| {
            current.resets += u64::from(known.is_some_and(|known| index < known));
            (current.reply, current.lost_contact) = (Some((reply, index)), None);
        });
        // The server made this reply with the token's current permissions, which may differ from the entry's permissions.
        let is_outdated = known.is_some()
            && Box::pin(self.state.version_of(&self.key.token)).await.is_some_and(|now| !now.accepts(self.version));
        let mut store = self.state.followed.lock();
        if store.peek(self.key).is_some_and(|entry| entry.is(self.id)) {
            if is_outdated {
                store.remove(self.key);
            } else {
                store.resize(self.key, bytes);
            }
        }
        Ok(index)
    }

    fn lose_contact(&self) {
        self.current.send_if_modified(|current| {
            let had_contact = current.lost_contact.is_none();
            current.lost_contact.get_or_insert_with(Instant::now);
            had_contact
        });
    }

    fn index(&self) -> Option<u64> {
        self.current.borrow().reply.as_ref().map(|(_, index)| *index)
    }

    /// Waits until `cache.entry_fetch_rate` allows a refresh. The first read of an entry never waits.
    async fn wait_for_fetch_rate(&mut self) {
        loop {
            let limit = *self.state.fetch_rate.lock();
            if limit != self.fetches.0 {
                self.fetches = (limit, limit.bucket());
            }
            if self.fetches.1.as_mut().is_none_or(|bucket| bucket.take(Instant::now().into_std()))
                || self.index().is_none()
            {
                return;
            }
            let pause = Duration::try_from_secs_f64(1.0 / limit.rate).unwrap_or(FETCH_PAUSE_MAX);
            sleep(pause.clamp(FETCH_PAUSE_MIN, FETCH_PAUSE_MAX)).await;
        }
    }
}

/// Encodes the state of a view as the reply of `Health.ServiceNodes`. Also returns the size with the unhealthy instances.
fn encode(reading: &Reading<Vec<CheckServiceNode>>, health: HealthFilterType) -> Option<(Bytes, usize)> {
    let query_meta = QueryMeta { index: reading.index, backend: QueryBackend::STREAMING, ..QueryMeta::default() };
    let mut reply = IndexedCheckServiceNodes { nodes: Some(reading.value.to_vec()), query_meta };
    let mut encoded = to_vec(&reply).ok()?;
    let whole_bytes = encoded.len();
    remove_unhealthy(&mut reply.nodes, health);
    if reply.nodes.as_ref().is_some_and(|nodes| nodes.len() < reading.value.len()) {
        encoded = to_vec(&reply).ok()?;
    }
    Some((encoded.into_boxed_slice().into(), whole_bytes))
}

fn label(truth: bool) -> &'static str {
    if truth { "true" } else { "false" }
}
