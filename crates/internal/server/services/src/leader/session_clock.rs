//! Session expiry and lock delays.
//!
//! Applying the log must not depend on a clock, so that every server reaches the same result. The leader therefore appends an entry for
//! each session that expires, and checks lock delays before it appends an entry. Only the leader has these deadlines, and one task
//! watches them. The state store remains the only list of sessions, and the deadlines follow its changes.
mod deadlines; // keys in the order of their deadlines

use std::{collections::HashMap, sync::Arc, time::Duration};

use deadlines::Deadlines;
use metrics::{Gauge, Histogram};
use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Applied, Change, Entry, Follower, LockDelay, Outcome, Snapshot, Store, WatchSet};
use proconsul_structs::__private::folded;
use proconsul_structs::{
    GoDuration,
    session::{Session, SessionOp, SessionRequest},
};
use proconsul_types::internal::{backoff::pause_after, metric};
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

use crate::{Appended, Log};

/// Default of `session_ttl_min`: the shortest TTL of a session.
pub const SESSION_TTL_MIN: Duration = Duration::from_secs(10);
/// Longest TTL of a session.
pub(crate) const SESSION_TTL_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Number of TTLs after which a session expires that is not renewed. The margin covers delays on the way.
pub(crate) const SESSION_TTL_MULTIPLIER: u32 = 2;
/// Number of keys under a lock delay, at most. A further one replaces the one whose delay ends first.
pub(crate) const LOCK_DELAYS_MAX: usize = 1 << 20;
/// Number of expired sessions that are ended through the log at once, at most.
pub(crate) const ENDINGS_MAX: usize = 64;
/// Delay until the first retry to end a session that the log did not end. Each further retry doubles it, up to [`RETRY_MAX`].
pub const RETRY_FIRST: Duration = Duration::from_secs(10);
/// Longest delay between such retries. Consul gives up after the sixth attempt, and the session stays.
pub const RETRY_MAX: Duration = Duration::from_secs(320);
/// Time that a lock delay may stay in memory after its end.
const PRUNE_AFTER: Duration = Duration::from_secs(1);

/// Expiry times of sessions, and the keys that are under a lock delay.
pub struct SessionClock {
    store: Arc<Store>,
    ttl_min: Duration,
    state: Mutex<State>,
    /// Wakes the task when something is due sooner than it expects.
    sooner: Notify,
    active: Gauge,
    invalidate: Histogram,
}

#[derive(Debug, Default)]
struct State {
    /// True while the task runs: only then are sessions timed.
    leads: bool,
    /// Expiry times of sessions with a TTL, by folded id. Never more than the store has.
    ends: Deadlines<GoStr>,
    /// Number of failed attempts to end a session.
    failures: HashMap<GoStr, u32>,
    /// Keys under a lock delay, at most [`LOCK_DELAYS_MAX`].
    delays: Deadlines<GoStr>,
}

/// Guard that stops the timing of sessions when the task ends.
struct TimingGuard<'a>(&'a SessionClock);

impl Drop for TimingGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.leads = false;
        state.forget_sessions();
        self.0.active.set(0.0);
    }
}

impl Follower for SessionClock {
    fn applied(&self, applied: &Applied) {
        SessionClock::applied(self, applied);
    }

    fn replaced(&self) {
        self.reload();
    }
}

impl SessionClock {
    /// Creates a clock over `store`. It times sessions while [`run`](Self::run) runs, and lock delays always.
    pub fn new(store: Arc<Store>, ttl_min: Duration) -> Arc<Self> {
        Arc::new(Self {
            store,
            ttl_min,
            state: Mutex::default(),
            sooner: Notify::new(),
            active: metrics::gauge!(metric::SESSION_TTL_ACTIVE.name),
            invalidate: metrics::histogram!(metric::SESSION_TTL_INVALIDATE.name),
        })
    }

    /// Shortest TTL of a session.
    pub(crate) fn ttl_min(&self) -> Duration {
        self.ttl_min
    }

    /// Number of sessions that are timed.
    pub fn active(&self) -> usize {
        self.state.lock().ends.len()
    }

    /// Follows the changes of an applied log entry. A store that the clock follows calls it.
    pub fn applied(&self, applied: &Applied) {
        let sessions = applied.changes.iter().filter_map(|change| match change {
            Change::Session(id) => Some(id),
            _ => None,
        });
        let mut sessions = sessions.peekable();
        if sessions.peek().is_none() && applied.lock_delays.is_empty() {
            return;
        }
        let now = Instant::now();
        let mut state = self.state.lock();
        // Taken under the lock: of two concurrent calls, the later one sees both entries.
        let snapshot = self.store.snapshot();
        let mut sooner = false;
        for id in sessions {
            sooner |= state.follow(&snapshot, id, now);
        }
        for LockDelay { key, delay } in &applied.lock_delays {
            sooner |= state.delay(key, now + *delay, now, LOCK_DELAYS_MAX);
        }
        self.changed(&state, sooner);
    }

    /// Restarts a session's TTL. A session without one does not expire.
    ///
    /// # Errors
    /// The TTL is no duration; the text is Go's. Such a session can only have come from a snapshot.
    pub fn renew(&self, session: &Session) -> Result<(), String> {
        let Some(ttl) = ttl_of(session)? else { return Ok(()) };
        let mut state = self.state.lock();
        // The session may have ended since it was read.
        if self.store.snapshot().session(&session.id, &mut WatchSet::off()).1.is_some() {
            let sooner = state.renew(folded(&session.id), ttl, Instant::now());
            self.changed(&state, sooner);
        }
        Ok(())
    }

    /// True while the key is under a lock delay.
    pub(crate) fn is_delayed(&self, key: &GoStr) -> bool {
        self.state.lock().delays.get(key).is_some_and(|until| until > Instant::now())
    }

    /// Reloads the sessions from the store, each with its full TTL. Needed after a restore.
    pub fn reload(&self) {
        let mut state = self.state.lock();
        state.forget_sessions();
        let now = Instant::now();
        for session in self.store.snapshot().sessions(&mut WatchSet::off()).1 {
            // A session with an invalid TTL does not expire. In Consul, it even keeps a new leader from starting its work.
            if let Ok(Some(ttl)) = ttl_of(&session) {
                state.renew(folded(&session.id), ttl, now);
            }
        }
        self.changed(&state, true);
    }

    /// Times sessions until the future is dropped: starts with those of the store, and appends the end of each that expires. Only
    /// The leader runs it.
    pub async fn run(self: Arc<Self>, log: Arc<dyn Log>) {
        self.state.lock().leads = true;
        let _guard = TimingGuard(&self);
        self.reload();
        loop {
            let (ended, next) = self.take_due(Instant::now());
            if !ended.is_empty() {
                self.end(ended, &*log).await;
                continue;
            }
            let sooner = self.sooner.notified();
            match next {
                None => sooner.await,
                Some(at) => tokio::select! {
                    () = sooner => {}
                    () = sleep_until(at) => {}
                },
            }
        }
    }

    /// Takes up to [`ENDINGS_MAX`] expired sessions. Also returns the time to look again.
    fn take_due(&self, now: Instant) -> (Vec<GoStr>, Option<Instant>) {
        let mut state = self.state.lock();
        while state.delays.pop_due(now).is_some() {}
        let ended: Vec<GoStr> = std::iter::from_fn(|| state.ends.pop_due(now)).take(ENDINGS_MAX).collect();
        if !ended.is_empty() {
            self.changed(&state, false);
        }
        let prune = state.delays.next().map(|at| at + PRUNE_AFTER);
        (ended, [state.ends.next(), prune].into_iter().flatten().min())
    }

    /// Ends sessions through the log. Failed attempts are retried later.
    async fn end(&self, ids: Vec<GoStr>, log: &dyn Log) {
        let started = Instant::now();
        let snapshot = self.store.snapshot();
        let lives = |id: &GoStr| snapshot.session(id, &mut WatchSet::off()).1.is_some();
        // Submits all before it awaits the first.
        let appended: Vec<(GoStr, Appended)> =
            ids.into_iter().filter(lives).map(|id| (id.clone(), log.append(destroy(id)))).collect();
        for (id, appended) in appended {
            let outcome = appended.outcome().await;
            self.invalidate.record(started.elapsed().as_secs_f64() * 1000.0);
            self.ended(id, outcome);
        }
    }

    fn ended(&self, id: GoStr, outcome: Result<Outcome, Fault>) {
        let mut state = self.state.lock();
        match outcome {
            Ok(_) => {
                state.failures.remove(&id);
                tracing::debug!(session = %id, "the session's TTL expired, and it was invalidated");
            }
            Err(fault) => {
                let retry = state.schedule_retry(id.clone(), Instant::now());
                tracing::error!(session = %id, %fault, ?retry, "a session whose TTL expired could not be invalidated");
                self.changed(&state, true);
            }
        }
    }

    fn changed(&self, state: &State, sooner: bool) {
        self.active.set(state.ends.len() as f64);
        if sooner {
            self.sooner.notify_one();
        }
    }
}

impl State {
    /// Times a new session, or forgets one that has ended. True if something is due sooner than before.
    fn follow(&mut self, snapshot: &Snapshot, id: &GoStr, now: Instant) -> bool {
        match snapshot.session(id, &mut WatchSet::off()).1.map(|session| ttl_of(&session)) {
            Some(Ok(Some(ttl))) => self.renew(id.clone(), ttl, now),
            _ => {
                self.ends.remove(id);
                self.failures.remove(id);
                false
            }
        }
    }

    fn renew(&mut self, id: GoStr, ttl: Duration, now: Instant) -> bool {
        if !self.leads {
            return false;
        }
        self.failures.remove(&id);
        self.ends.set(id, now + ttl.saturating_mul(SESSION_TTL_MULTIPLIER))
    }

    /// Schedules a retry to end a session, and returns the delay until then.
    fn schedule_retry(&mut self, id: GoStr, now: Instant) -> Duration {
        let failures = self.failures.entry(id.clone()).or_default();
        *failures = failures.saturating_add(1);
        let retry = pause_after(*failures, RETRY_FIRST, RETRY_MAX);
        // The session may have been renewed in the meantime.
        if self.leads && self.ends.get(&id).is_none() {
            self.ends.set(id, now + retry);
        }
        retry
    }

    /// Puts a key under a lock delay. Beyond `most` keys, the delay that ends first is dropped.
    fn delay(&mut self, key: &GoStr, until: Instant, now: Instant, most: usize) -> bool {
        while self.delays.pop_due(now).is_some() {}
        if self.delays.len() >= most && self.delays.get(key).is_none() {
            self.delays.pop();
        }
        self.delays.set(key.clone(), until)
    }

    fn forget_sessions(&mut self) {
        self.ends.clear();
        self.failures.clear();
    }
}

/// TTL of a session; `None` if it does not expire.
fn ttl_of(session: &Session) -> Result<Option<Duration>, String> {
    if session.ttl.is_empty() {
        return Ok(None);
    }
    GoDuration::parse_as_go(&session.ttl).map(GoDuration::positive)
}

fn destroy(id: GoStr) -> Entry {
    let session = Session { id, ..Session::default() };
    Entry::Session(Box::new(SessionRequest { op: SessionOp::Destroy, session, ..SessionRequest::default() }))
}

#[cfg(test)]
mod tests;
