//! Coalesces the identical queries of local callers into one call to the servers, like Go's `singleflight`.
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared, WeakShared},
};
use metrics::Counter;
use parking_lot::Mutex;
use proconsul_router::Persistence;
use proconsul_structs::query::QueryOptions;
use proconsul_types::internal::metric;
use tokio::time::{Instant, timeout_at};

use crate::remote::{
    encoded::{QueryKey, index_of},
    servers::{CallFailure, Request},
    upstream::Upstream,
};

/// A call in flight. It is cancelled, at the server too, when its last caller drops it.
pub(crate) type Flight = Shared<BoxFuture<'static, Result<Landed, CallFailure>>>;

/// Reply of a flight.
#[derive(Clone)]
pub(crate) struct Landed {
    pub(crate) reply: Bytes,
    /// The flight was a blocking query, and its wait ended without a change.
    is_unchanged: bool,
}

/// Everything in a request but the length of its wait.
#[derive(Clone, PartialEq, Eq, Hash)]
struct FlightKey {
    query: QueryKey,
    /// Revision of the token's permissions under which the cache will keep the reply.
    revision: Option<u64>,
    index: u64,
    allow_stale: bool,
    require_consistent: bool,
    allow_not_modified: bool,
}

/// The calls in flight. There are no more such calls than callers that wait.
pub(crate) struct Flights {
    upstream: Arc<dyn Upstream>,
    in_flight: Mutex<HashMap<FlightKey, Listed>>,
    next_id: AtomicU64,
    shared: Counter,
}

struct Listed {
    id: u64,
    flight: Option<WeakShared<BoxFuture<'static, Result<Landed, CallFailure>>>>,
}

/// Removes a flight from the list when its call ends or is dropped.
struct Listing {
    flights: Arc<Flights>,
    key: FlightKey,
    id: u64,
}

impl Flights {
    pub(crate) fn new(upstream: &Arc<dyn Upstream>) -> Arc<Self> {
        Arc::new(Self {
            upstream: Arc::clone(upstream),
            in_flight: Mutex::default(),
            next_id: AtomicU64::new(0),
            shared: metrics::counter!(metric::CLIENT_RPC_SHARED.name),
        })
    }

    /// Runs a blocking query that waits for up to `wait`.
    ///
    /// The caller that starts a flight lends it its wait. A caller that joins has a separate deadline: if the flight ends earlier
    /// without a change, the caller keeps that reply and waits on; at its deadline it returns the reply that it keeps, or reads one.
    /// The first flight that it joins may have used up its retries already, so the caller outlasts one transient failure.
    pub(crate) async fn wait(
        self: &Arc<Self>,
        query: &QueryKey,
        options: &QueryOptions,
        wait: Duration,
    ) -> Result<Bytes, CallFailure> {
        let deadline = Instant::now() + self.upstream.with_jitter(wait);
        let options = QueryOptions { max_query_time: wait.into(), ..options.clone() };
        let (mut flight, is_new) = self.join(query, None, &options, Persistence::Hold);
        if is_new {
            return Ok(flight.await?.reply);
        }
        self.shared.increment(1);
        let (mut unchanged, mut has_failed) = (None, false);
        while let Ok(landed) = timeout_at(deadline, flight).await {
            if !has_failed && landed.as_ref().is_err_and(|failure| failure.is_transient) {
                (unchanged, has_failed) = (None, true);
                flight = self.join(query, None, &options, Persistence::Hold).0;
                continue;
            }
            let Landed { reply, is_unchanged } = landed?;
            if !is_unchanged {
                if !options.require_consistent {
                    return Ok(reply);
                }
                // The server may have computed the reply before this call began, which a consistent read must not see.
                break;
            }
            unchanged = (!options.require_consistent).then_some(reply);
            flight = self.join(query, None, &options, Persistence::Hold).0;
        }
        match unchanged {
            Some(reply) => Ok(reply),
            None => {
                Box::pin(self.call(query, &QueryOptions { min_query_index: 0, ..options }, Persistence::Hold)).await
            }
        }
    }

    /// Returns the flight of a request, and true if the flight is new.
    pub(crate) fn join(
        self: &Arc<Self>,
        query: &QueryKey,
        revision: Option<u64>,
        options: &QueryOptions,
        persistence: Persistence,
    ) -> (Flight, bool) {
        let key = FlightKey {
            query: query.clone(),
            revision,
            index: options.min_query_index,
            allow_stale: options.allow_stale,
            require_consistent: options.require_consistent,
            allow_not_modified: options.allow_not_modified_response,
        };
        let mut in_flight = self.in_flight.lock();
        if let Some(flight) = in_flight.get(&key).and_then(|listed| listed.flight.as_ref()?.upgrade()) {
            return (flight, false);
        }
        let id = self.next_id.fetch_add(1, Relaxed);
        let (listing, options) = (Listing { flights: Arc::clone(self), key: key.clone(), id }, options.clone());
        let flight = async move {
            let (Listing { flights, key, .. }, began) = (&listing, Instant::now());
            let reply = flights.call(&key.query, &options, persistence).await?;
            // A server that replies early with the same index is stopping, or the method does not block. Waiting on would spin.
            let has_waited = options.max_query_time.positive().is_some_and(|wait| began.elapsed() >= wait);
            Ok(Landed { is_unchanged: key.index > 0 && has_waited && index_of(&reply) == key.index, reply })
        };
        let flight = flight.boxed().shared();
        in_flight.insert(key, Listed { id, flight: flight.downgrade() });
        (flight, true)
    }

    /// Makes a call that nobody shares.
    pub(crate) async fn call(
        &self,
        query: &QueryKey,
        options: &QueryOptions,
        persistence: Persistence,
    ) -> Result<Bytes, CallFailure> {
        let (body, waits) = (query.request(options), options.min_query_index > 0);
        self.upstream.send(Request { method: query.method, body: &body, waits, persistence, deadline: None }).await
    }
}

impl Drop for Listing {
    fn drop(&mut self) {
        let mut in_flight = self.flights.in_flight.lock();
        if in_flight.get(&self.key).is_some_and(|listed| listed.id == self.id) {
            in_flight.remove(&self.key);
        }
    }
}
