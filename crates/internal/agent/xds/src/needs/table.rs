//! The table of running queries. Each distinct request runs once for each *principal*, the party on whose behalf it is made, for as long
//! as any proxy reads it.
use std::{
    any::TypeId,
    collections::{BTreeMap, HashMap},
    fmt,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use proconsul_types::internal::{backoff::pause_after, metric, token_limit};
use tokio::{
    runtime::Handle,
    sync::Notify,
    task::AbortHandle,
    time::{Instant, sleep, sleep_until},
};

use super::{
    fetch::{ErrorKind, Fetch, FetchError, Fetched, Value},
    principal::Principal,
    process::Process,
    registry::{Registry, shrink},
};

/// Least time between two changes of a value. A service whose instances change all the time is read at this pace.
const CHANGE_SPACING: Duration = Duration::from_millis(50);

/// Least time from one call to the next after a blocking query has returned without a change, as it does on a server that is at its
/// limit of parked queries.
const REPEAT_SPACING: Duration = Duration::from_millis(500);

/// First pause after a failure.
const RETRY_FIRST: Duration = Duration::from_millis(100);

/// Longest pause after a failure while there is no value. It is shorter than the time for which a group waits for such a query, so
/// every query of a proxy is tried again when the servers come back.
const RETRY_MAX_WITHOUT_VALUE: Duration = Duration::from_secs(2);

/// Longest pause after a failure otherwise.
const RETRY_MAX: Duration = Duration::from_secs(10);

/// Pause after a denial, and after a reply that has no index.
const IDLE_PAUSE: Duration = Duration::from_secs(30);

/// Is notified when a value that it reads changes.
pub(super) type Listener = Notify;

/// The reads of one run of a gathering.
pub(super) type Reads = BTreeMap<Key, Read>;

/// Identity of a query. `Display` gives its method, subject and datacenter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Key {
    pub(super) method: &'static str,
    pub(super) subject: GoStr,
    /// The datacenter; empty: this datacenter.
    pub(super) remote: GoStr,
    pub(super) principal: u64,
    /// The encoded request, without a token.
    pub(super) request: Bytes,
    /// The type of the part of the reply that is kept.
    pub(super) kept: TypeId,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.method)?;
        if !self.subject.is_empty() {
            write!(f, " {}", self.subject)?;
        }
        if self.remote.is_empty() { Ok(()) } else { write!(f, " in {}", self.remote) }
    }
}

/// What is known about a query.
#[derive(Clone, Default)]
pub(super) struct Outcome {
    /// The last value. A failure leaves it in place, and a denial removes it.
    pub(super) value: Option<Value>,
    /// The index of the last reply.
    pub(super) index: u64,
    /// The error of the last call.
    pub(super) error: Option<Arc<FetchError>>,
    /// Counts the changes that matter to a gathering. Zero: no call has returned yet.
    generation: u64,
}

#[derive(Default)]
struct Cell {
    outcome: Outcome,
    /// By the address of the listener, with the number of its reads.
    listeners: HashMap<usize, (Arc<Listener>, usize)>,
}

impl Cell {
    fn changed(&mut self) {
        self.outcome.generation += 1;
        self.listeners.values().for_each(|(listener, _)| listener.notify_one());
    }
}

/// A running query. Dropping it cancels the query.
struct Entry {
    key: Key,
    cell: Arc<Mutex<Cell>>,
    task: AbortHandle,
    table: Arc<Table>,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.task.abort();
        self.table.entries.forget(&self.key);
        metrics::gauge!(metric::PROXYCFG_WATCHES.name).decrement(1);
    }
}

pub(super) struct Table {
    pub(super) process: Arc<dyn Process>,
    pub(super) runtime: Handle,
    /// Is notified when a query finds that a token was deleted or has other permissions.
    pub(super) token_changed: Notify,
    /// New queries take turns at this lock. One proxy can need hundreds at once, and connections would otherwise wait behind them all.
    starting: tokio::sync::Mutex<()>,
    entries: Registry<Key, Entry>,
}

impl Table {
    pub(super) fn new(process: Arc<dyn Process>) -> Arc<Self> {
        Arc::new(Self {
            process,
            runtime: Handle::current(),
            token_changed: Notify::new(),
            starting: tokio::sync::Mutex::default(),
            entries: Registry::default(),
        })
    }

    /// Joins a query, and starts it if it is not running. The read has no value before its first [`Read::refresh`].
    ///
    /// `may_lag`: the query depends on another datacenter, so a proxy waits for it only for a limited time.
    pub(super) fn follow(
        self: &Arc<Self>,
        key: &Key,
        principal: &Arc<Principal>,
        may_lag: bool,
        listener: &Arc<Listener>,
        start: &dyn Fn() -> Box<dyn Fetch>,
    ) -> Read {
        let entry = self.entries.get_or_make(key, || {
            let (key, cell) = (Key { request: Bytes::copy_from_slice(&key.request), ..key.clone() }, Arc::default());
            let runner = Runner {
                key: key.clone(),
                fetch: start(),
                principal: Arc::clone(principal),
                cell: Arc::clone(&cell),
                table: Arc::clone(self),
            };
            metrics::gauge!(metric::PROXYCFG_WATCHES.name).increment(1);
            Arc::new(Entry {
                key,
                cell,
                task: self.runtime.spawn(runner.run()).abort_handle(),
                table: Arc::clone(self),
            })
        });
        let address = Arc::as_ptr(listener).addr();
        entry.cell.lock().listeners.entry(address).or_insert_with(|| (Arc::clone(listener), 0)).1 += 1;
        Read { entry, listener: address, seen: Outcome::default(), may_lag, is_excused: false }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }
}

/// How a read holds up the configuration of its proxies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wait {
    /// It has a value or a final refusal, or the proxies have waited long enough.
    No,
    /// It has failed, or waits for another datacenter. The proxies wait for a limited time.
    Limited,
    /// This datacenter has not answered yet.
    Unlimited,
}

/// One reader's hold on a query.
pub(super) struct Read {
    entry: Arc<Entry>,
    listener: usize,
    seen: Outcome,
    may_lag: bool,
    is_excused: bool,
}

impl Read {
    pub(super) fn key(&self) -> &Key {
        &self.entry.key
    }

    /// Takes over the query's current outcome.
    pub(super) fn refresh(&mut self) {
        self.seen = self.current();
    }

    /// Returns the value as of the last refresh.
    pub(super) fn value(&self) -> Option<Value> {
        self.seen.value.clone()
    }

    pub(super) fn current(&self) -> Outcome {
        self.entry.cell.lock().outcome.clone()
    }

    /// Returns true if the outcome has changed since the last refresh.
    pub(super) fn is_outdated(&self) -> bool {
        self.entry.cell.lock().outcome.generation != self.seen.generation
    }

    /// Returns how the outcome of the last refresh holds up the proxies.
    pub(super) fn wait(&self) -> Wait {
        match self.seen.error.as_ref().map(|error| error.kind) {
            _ if self.seen.value.is_some() || self.is_excused => Wait::No,
            Some(ErrorKind::Denied | ErrorKind::UnknownDatacenter) => Wait::No,
            None if !self.may_lag => Wait::Unlimited,
            _ => Wait::Limited,
        }
    }

    /// Stops a limited wait, for good.
    pub(super) fn excuse(&mut self) {
        self.is_excused |= self.wait() == Wait::Limited;
    }
}

impl Drop for Read {
    fn drop(&mut self) {
        let listeners = &mut self.entry.cell.lock().listeners;
        let Some((_, reads)) = listeners.get_mut(&self.listener) else { return };
        *reads -= 1;
        if *reads == 0 {
            listeners.remove(&self.listener);
            shrink(listeners);
        }
    }
}

/// The task of one query.
struct Runner {
    key: Key,
    fetch: Box<dyn Fetch>,
    principal: Arc<Principal>,
    cell: Arc<Mutex<Cell>>,
    table: Arc<Table>,
}

impl Runner {
    async fn run(self) {
        let turn = self.table.starting.lock().await;
        tokio::task::yield_now().await;
        drop(turn);
        let (mut index, mut failures, mut last_change) = (0, 0_u32, None::<Instant>);
        loop {
            let began = Instant::now();
            let fetched = match self.call(index).await {
                Ok(fetched) => fetched,
                Err(error) => {
                    (index, failures) = (0, failures.saturating_add(1));
                    sleep(self.fail(error, failures)).await;
                    continue;
                }
            };
            let has_blocked = index > 0;
            let has_moved = fetched.index != index;
            (index, failures) = (fetched.index, 0);
            let has_changed = self.succeed(fetched);
            let resume_at = if index == 0 {
                Some(Instant::now() + self.fetch.interval().unwrap_or(IDLE_PAUSE))
            } else if has_changed {
                last_change.replace(Instant::now()).map(|last| last + CHANGE_SPACING)
            } else {
                has_blocked.then(|| began + if has_moved { CHANGE_SPACING } else { REPEAT_SPACING })
            };
            if let Some(resume_at) = resume_at.filter(|at| *at > Instant::now()) {
                sleep_until(resume_at).await;
                // Some changes wake a parked query without raising its index, so a pause is followed by a call that does not block.
                index = 0;
            }
        }
    }

    async fn call(&self, mut index: u64) -> Result<Fetched, FetchError> {
        let process = &*self.table.process;
        // Each token is tried once before the query pauses.
        let mut refusals = HashMap::new();
        loop {
            let Some(token) = self.principal.token(process).await else {
                self.table.token_changed.notify_one();
                return Err(FetchError::other("no token with the necessary permissions can be resolved"));
            };
            if let Some(error) = refusals.remove(&token) {
                return Err(error);
            }
            let result = match self.fetch.fetch(process, token.clone(), index).await {
                Err(error) if token_limit::is_error(error.text.as_bytes()) => {
                    self.principal.note_refusal(&token);
                    refusals.insert(token, error);
                    // A change while the refusal was held may not have raised the index.
                    index = 0;
                    continue;
                }
                result => result,
            };
            if self.principal.stands_for(&token, process).await {
                return result;
            }
            self.table.token_changed.notify_one();
            index = 0;
        }
    }

    /// Stores a reply, and returns true if its value is new.
    fn succeed(&self, Fetched { value, index }: Fetched) -> bool {
        let old = self.cell.lock().outcome.value.clone();
        let has_changed = !old.as_ref().is_some_and(|old| self.fetch.is_same(old, &value));
        let mut cell = self.cell.lock();
        (cell.outcome.index, cell.outcome.error) = (index, None);
        if has_changed {
            cell.outcome.value = Some(value);
            cell.changed();
        }
        has_changed
    }

    /// Stores an error, and returns the pause before the next call.
    fn fail(&self, error: FetchError, failures: u32) -> Duration {
        let kind = error.kind;
        if failures == 1 {
            tracing::debug!(query = ?self.key.to_string(), error = ?error.text, "a query for a proxy's configuration failed");
        }
        if matches!(kind, ErrorKind::Denied | ErrorKind::UnknownToken) {
            self.table.token_changed.notify_one();
        }
        let mut cell = self.cell.lock();
        let previous = cell.outcome.error.replace(Arc::new(error)).map(|error| error.kind);
        if kind == ErrorKind::Denied {
            cell.outcome.value = None;
        }
        if cell.outcome.value.is_none() && previous != Some(kind) {
            cell.changed();
        }
        let longest = match (kind, &cell.outcome.value) {
            (ErrorKind::Denied, _) => return IDLE_PAUSE,
            (_, None) if self.key.remote.is_empty() => RETRY_MAX_WITHOUT_VALUE,
            _ => RETRY_MAX,
        };
        // The jitter spreads the proxies that a rate limit has refused together.
        pause_after(failures, RETRY_FIRST, longest).mul_f64(0.5 + fastrand::f64() / 2.0)
    }
}
