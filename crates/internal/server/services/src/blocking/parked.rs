//! Parked queries.
mod cost; // classes of queries by their cost
mod entries; // entries and waiters
mod erased; // a type-erased query
mod evaluation; // one evaluation of an entry, and its consequences
mod evaluator; // workers that serve the queues, and end the waits that are over
mod one_or_many; // collections that need no allocation for a single element
mod parking; // prepares a query for parking

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

use metrics::{Counter, Gauge};
use parking_lot::Mutex;
use proconsul_netrpc::{Parked, ReplyTo};
use proconsul_state::{Applied, Changes, Follower, Store, WatchSet};
use proconsul_types::{WireText, internal::metric};
use tokio::{sync::Notify, time::Instant};

use super::{QueryTimes, cache::AnswerCache, guard::ParkedGuard, shared::SharedEvaluations};
pub(super) use cost::Cost;
pub(super) use entries::Ticket;
use entries::{Entry, Flag, Flags, State};
pub(super) use erased::{ErasedQuery, Evaluated, Version};
use one_or_many::Waiters;
pub(super) use parking::{FirstEvaluation, Parking};
use parking::{Gone, sparse};

/// Default limit of parked queries in a server. A further one is answered with the current state, as if its wait were over.
pub const PARKED_MAX: usize = 1_000_000;

/// Counters of the table of parked queries, for tests, benches and monitoring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Number of queries that wait now.
    pub parked: usize,
    /// Number of distinct queries among them.
    pub entries: usize,
    /// Number of evaluations of entries, after a change or at the end of a wait.
    pub evaluations: u64,
    /// Number of encodings of entries' answers.
    pub encodings: u64,
    /// Number of cache hits.
    pub reused: u64,
}

/// Guard that counts a query which waits outside the table of parked queries.
pub struct WaitingElsewhere(Arc<ParkedQueries>);

impl Drop for WaitingElsewhere {
    fn drop(&mut self) {
        self.0.elsewhere.fetch_sub(1, Relaxed);
        self.0.show(self.0.state.lock().parked);
    }
}

/// Parked queries of a server.
pub struct ParkedQueries {
    store: Arc<Store>,
    /// Start of the table's clock.
    origin: Instant,
    times: QueryTimes,
    parked_max: usize,
    state: Mutex<State>,
    /// Wakes the worker of each [`Cost`].
    queued: [Notify; Cost::ALL.len()],
    /// Wakes the timer: a wait ends earlier than all others.
    earlier_end: Notify,
    evaluations: AtomicU64,
    encodings: AtomicU64,
    /// Number of queries that wait outside the table of parked queries.
    elsewhere: AtomicUsize,
    queries: Counter,
    blocking: Gauge,
    cache: AnswerCache,
    shared: SharedEvaluations,
}

impl Follower for ParkedQueries {
    fn applied(&self, applied: &Applied) {
        self.changed(&applied.changes);
    }

    fn replaced(&self) {
        self.changed_entirely();
    }
}

impl ParkedQueries {
    /// Creates an empty table over `store`. Its evaluator is [`run`](Self::run).
    pub fn new(store: Arc<Store>, times: QueryTimes) -> Arc<Self> {
        Self::bounded(store, times, PARKED_MAX)
    }

    /// Like [`new`](Self::new), with another bound than [`PARKED_MAX`].
    pub fn bounded(store: Arc<Store>, times: QueryTimes, parked_max: usize) -> Arc<Self> {
        Arc::new(Self {
            cache: AnswerCache::new(Arc::clone(&store)),
            shared: SharedEvaluations::default(),
            store,
            origin: Instant::now(),
            times,
            parked_max,
            state: Mutex::default(),
            queued: Default::default(),
            earlier_end: Notify::new(),
            evaluations: AtomicU64::new(0),
            encodings: AtomicU64::new(0),
            elsewhere: AtomicUsize::new(0),
            queries: metrics::counter!(metric::RPC_QUERY.name),
            blocking: metrics::gauge!(metric::RPC_QUERIES_BLOCKING.name),
        })
    }

    /// Configured wait times.
    pub fn times(&self) -> QueryTimes {
        self.times
    }

    /// Returns the current counters.
    pub fn counts(&self) -> Counts {
        let state = self.state.lock();
        Counts {
            parked: state.parked,
            entries: state.entries.len(),
            evaluations: self.evaluations.load(Relaxed),
            encodings: self.encodings.load(Relaxed),
            reused: self.cache.reused(),
        }
    }

    /// Cache of encoded answers.
    pub(super) fn cache(&self) -> &AnswerCache {
        &self.cache
    }

    /// Recent evaluations, which queries with different tokens share.
    pub(super) fn shared(&self) -> &SharedEvaluations {
        &self.shared
    }

    /// Counts a new query.
    pub fn count_query(&self) {
        self.queries.increment(1);
    }

    /// Counts a query that waits outside the table of parked queries, until the returned guard is dropped.
    pub fn count_waiting(self: &Arc<Self>) -> WaitingElsewhere {
        self.elsewhere.fetch_add(1, Relaxed);
        self.show(self.state.lock().parked);
        WaitingElsewhere(Arc::clone(self))
    }

    /// Updates the gauge of waiting queries.
    fn show(&self, parked: usize) {
        self.blocking.set((parked + self.elsewhere.load(Relaxed)) as f64);
    }

    /// Wakes the queries that depend on these changes. Call it after the store shows the changes.
    pub fn changed(&self, changes: &Changes) {
        if changes.is_empty() {
            return;
        }
        self.cache.changed(changes);
        self.shared.prune();
        let mut state = self.state.lock();
        if state.watches.is_empty() {
            return;
        }
        let mut found = Vec::new();
        state.watches.affected(changes, &mut found);
        let index = self.store.snapshot().index;
        for entry in found {
            if changes.took_tree() {
                state.end_list(entry);
            }
            state.mark_changed(entry, index);
        }
        self.wake_workers(&state);
    }

    /// Wakes the workers whose queues are not empty.
    fn wake_workers(&self, state: &State) {
        for cost in Cost::ALL.into_iter().filter(|cost| state.has_queued(*cost)) {
            self.queued[cost as usize].notify_one();
        }
    }

    /// Answers every waiter with the current state, since everything may have changed, as after a restore. Indexes may have gone
    /// back, and a waiter could wait forever for one to be exceeded.
    pub(crate) fn changed_entirely(&self) {
        self.cache.clear();
        self.shared.clear();
        self.end_all(&mut self.state.lock());
    }

    /// Answers every waiter with the current state, and parks no further query: the server stops.
    pub fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        self.end_all(&mut state);
    }

    /// Evaluates every parked query again, since permissions have changed outside the store.
    pub(crate) fn evaluate_all(&self) {
        self.mark_all(&mut self.state.lock());
    }

    fn end_all(&self, state: &mut State) {
        state.entries.iter_mut().for_each(|(_, entry)| entry.flags.set(Flag::WaitEnded));
        self.mark_all(state);
    }

    fn mark_all(&self, state: &mut State) {
        let all: Vec<u32> = state.entries.iter().map(|(key, _)| key as u32).collect();
        for key in all {
            state.mark(key);
        }
        self.wake_workers(state);
    }

    /// Joins an entry of identical queries without an evaluation. `None` if no such entry exists, if it is due for an evaluation,
    /// or if the table of parked queries is full or closed.
    pub(super) fn join(self: &Arc<Self>, method: u16, body: &[u8], until: Instant) -> Option<Parking> {
        let state = self.state.lock();
        if state.closed || state.parked >= self.parked_max {
            return None;
        }
        let sparse = sparse(body);
        let key = state.find(method, sparse.as_deref().unwrap_or(body))?;
        let entry = state.entries.get(key as usize).filter(|entry| entry.is_current())?;
        let (body, query) = (entry.body.clone(), state.query(method)?);
        let (past, content, also, cost) = (entry.past, entry.content, entry.also, entry.cost);
        drop(state);
        Some(Parking {
            parked_queries: Arc::clone(self),
            query,
            method,
            body,
            past,
            until,
            looked: None,
            content,
            also,
            cost,
        })
    }

    fn park(self: Arc<Self>, parking: Parking, to: ReplyTo) -> Box<dyn Parked> {
        let Parking { query, method, body, past, until, looked, content, also, cost, .. } = parking;
        let until = self.millis_until(until);
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if state.closed || state.parked >= self.parked_max || !state.has_room_for(&body) {
            let refusal = if state.closed { WireText::SHUTTING_DOWN } else { WireText::RATE_LIMITED };
            drop(guard);
            // This is the connection's turn. A query that is too costly for it is sent to another server.
            to.send(self.answer_within(Cost::Cheap, &*query, &body).unwrap_or_else(|| Err(refusal.into())));
            return Box::new(Gone);
        }
        let may_wait = query.may_wait();
        let key = match state.find(method, &body) {
            Some(key) => {
                state.need_newest(key);
                key
            }
            None => {
                let (at, watches) = looked.map_or_else(|| (None, WatchSet::off()), |(at, set)| (Some(at), set));
                let watches = state.watched(&watches);
                let entry = Entry {
                    method,
                    body,
                    past,
                    also,
                    watches,
                    waiters: Waiters::NONE,
                    generation: 0,
                    content,
                    cost,
                    flags: Flags::default(),
                };
                let key = state.insert(entry, query);
                // Changes since the evaluation were reported before this entry was here.
                if at != Some(self.store.snapshot().index) {
                    state.mark(key);
                    self.wake_workers(state);
                }
                key
            }
        };
        // The query was admitted just before this follower fell behind, and the other waits may have been ended already.
        if !may_wait {
            state.entries[key as usize].flags.set(Flag::WaitEnded);
            state.mark(key);
            self.wake_workers(state);
        }
        let ticket = state.add(key, to, until);
        let earliest = state.waits.first().is_some_and(|(first, ..)| *first == until);
        self.show(state.parked);
        drop(guard);
        if earliest {
            self.earlier_end.notify_one(); // the timer sleeps until a later deadline
        }
        Box::new(ParkedGuard { parked_queries: self, ticket })
    }

    /// First millisecond of the table's clock at or after `until`.
    fn millis_until(&self, until: Instant) -> u64 {
        let nanos = until.saturating_duration_since(self.origin).as_nanos();
        u64::try_from(nanos.div_ceil(1_000_000)).unwrap_or(u64::MAX)
    }

    /// Removes one waiter. Does nothing if it has been answered.
    pub(super) fn leave(&self, ticket: Ticket) {
        let mut state = self.state.lock();
        let Some(waiter) = state.take_waiter(ticket) else { return };
        self.show(state.parked);
        drop(state);
        drop(waiter); // not under the lock: it may hold the last reference to its connection
    }
}

impl std::fmt::Debug for ParkedQueries {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ParkedQueries").field("counts", &self.counts()).finish_non_exhaustive()
    }
}
