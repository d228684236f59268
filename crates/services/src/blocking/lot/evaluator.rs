//! Evaluator: evaluates parked queries again, and ends their waits.
use std::{
    collections::{
        HashMap,
        hash_map::Entry::{Occupied, Vacant},
    },
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use foldhash::fast::RandomState;
use proconsul_netrpc::{Encode, Fault, ReplyTo};
use proconsul_state::{Snapshot, WatchSet};
use proconsul_types::Rejected;
use tokio::time::Instant;

use super::{ErasedQuery, Evaluated, Lot, entries::Waiter};

/// Number of entries evaluated before the task yields.
const EVALUATED_PER_TURN: usize = 64;

/// Number of waits ended before the task yields.
const ENDED_PER_TURN: usize = 1024;

/// Length of collected answers in bytes at which they are sent, before more entries are evaluated.
const ANSWERED_BYTES_MAX: usize = 1024 * 1024;

/// Collected answers. Those of several entries are sent together, so that a connection wakes once and writes them at once.
#[derive(Default)]
struct Answers {
    answers: Vec<(ReplyTo, Result<Bytes, Fault>)>,
    /// Length of the answers, each counted once however many waiters get it.
    bytes: usize,
}

impl Answers {
    fn add(&mut self, waiters: impl IntoIterator<Item = Waiter>, answer: &Result<Bytes, Fault>) {
        self.bytes += answer.as_ref().map_or(0, Bytes::len);
        self.answers.extend(waiters.into_iter().map(|waiter| (waiter.to, answer.clone())));
    }

    fn send(&mut self) {
        self.answers.drain(..).for_each(|(to, answer)| to.send(answer));
        self.bytes = 0;
    }
}

/// Time at which the next wait ends.
enum Ends {
    /// Some waits have ended just now, and more may be over.
    Now,
    /// The next wait ends then.
    At(Instant),
    /// No query waits.
    Never,
}

/// Waiters of one entry whose wait is over.
struct Over {
    query: Arc<dyn ErasedQuery>,
    body: Box<[u8]>,
    waiters: Vec<Waiter>,
}

impl Lot {
    /// Evaluates entries whose watches changed, and ends waits that are over, until the future is dropped. One such future runs
    /// per lot.
    pub async fn run(self: Arc<Self>) {
        loop {
            let (mut worked, mut found) = (0, Answers::default());
            while self.look_at_one(&mut found) {
                worked += 1;
                if found.bytes >= ANSWERED_BYTES_MAX {
                    found.send();
                }
                if worked % EVALUATED_PER_TURN == 0 {
                    found.send();
                    tokio::task::yield_now().await;
                }
            }
            found.send();
            match self.end_waits(Instant::now()) {
                Ends::Now => tokio::task::yield_now().await,
                Ends::Never => self.work.notified().await,
                Ends::At(next) => tokio::select! {
                    () = self.work.notified() => {}
                    () = tokio::time::sleep_until(next) => {}
                },
            }
        }
    }

    /// Evaluates one entry with a changed watch, and adds its answers to `found`. False if there is none.
    fn look_at_one(&self, found: &mut Answers) -> bool {
        let (key, generation, query, body) = {
            let mut state = self.state.lock();
            let Some(key) = state.dirty.pop() else { return false };
            let Some(entry) = state.entries.get_mut(key as usize).filter(|entry| entry.dirty) else { return true };
            entry.dirty = false;
            let (generation, method, body) = (entry.generation, entry.method, entry.body.clone());
            let Some(query) = state.query(method) else { return true };
            (key, generation, query, body)
        };
        let mut watches = WatchSet::new();
        let snapshot = self.store.snapshot();
        let evaluated = self.evaluate(&*query, &body, &snapshot, &mut watches);
        let answer = {
            let mut state = self.state.lock();
            let Some(entry) = state.entries.get_mut(key as usize).filter(|entry| entry.generation == generation) else {
                return true; // all waiters left meanwhile
            };
            match evaluated {
                Err(fault) => Err(fault),
                Ok(evaluated) => {
                    if evaluated.content.is_some() && evaluated.content == entry.content {
                        // The resource is still missing, or still the same: a new index of its table does not end the wait.
                        entry.past = entry.past.max(evaluated.index);
                    }
                    entry.content = evaluated.content;
                    let passed_over = evaluated.also > std::mem::replace(&mut entry.also, evaluated.also);
                    if evaluated.index <= entry.past && !passed_over && !entry.over {
                        let watches = state.watched(&watches);
                        if state.entries[key as usize].watches.as_slice() != watches.as_slice() {
                            state.watch_anew(key, watches);
                            // Changes since the snapshot were not reported to the new watches.
                            if snapshot.index != self.store.snapshot().index {
                                state.mark(key);
                            }
                        }
                        return true;
                    }
                    Ok(evaluated.reply)
                }
            }
        };
        let answer = answer.and_then(|reply| self.encode(&*reply));
        let entry = {
            let mut state = self.state.lock();
            match state.entries.get(key as usize) {
                Some(entry) if entry.generation == generation => state.remove(key),
                _ => None,
            }
        };
        if let Some(entry) = entry {
            self.show(self.state.lock().parked);
            found.add(entry.waiters.into_all(), &answer);
        }
        true
    }

    /// Answers some of the waits that are over with the current state. Waiters of one entry share an answer.
    fn end_waits(&self, now: Instant) -> Ends {
        let over = {
            let mut guard = self.state.lock();
            let state = &mut *guard;
            let now = now.saturating_duration_since(self.origin).as_millis();
            let due = state.waits.iter().take_while(|(until, ..)| u128::from(*until) <= now).take(ENDED_PER_TURN);
            let due: Vec<(u64, u32, u32)> = due.copied().collect();
            if due.is_empty() {
                let at = |next| self.origin + Duration::from_millis(next);
                return state.waits.first().map_or(Ends::Never, |(next, ..)| Ends::At(at(*next)));
            }
            let mut over: HashMap<u32, Over, RandomState> = HashMap::default();
            for wait in due {
                state.waits.remove(&wait);
                let (_, key, place) = wait;
                let Some(entry) = state.entries.get_mut(key as usize) else { continue };
                let Some(waiter) = entry.waiters.remove(place) else { continue };
                let empty = entry.waiters.is_empty();
                match over.entry(key) {
                    Occupied(mut ended) => ended.get_mut().waiters.push(waiter),
                    Vacant(place) => {
                        let (method, body) = (entry.method, entry.body.clone());
                        if let Some(query) = state.query(method) {
                            place.insert(Over { query, body, waiters: vec![waiter] });
                        }
                    }
                }
                state.parked -= 1;
                if empty {
                    state.remove(key);
                }
            }
            self.show(state.parked);
            over
        };
        for Over { query, body, waiters } in over.into_values() {
            let answer = self.answer(&*query, &body);
            for waiter in waiters {
                waiter.to.send(answer.clone());
            }
        }
        Ends::Now
    }

    pub(super) fn answer(&self, query: &dyn ErasedQuery, body: &[u8]) -> Result<Bytes, Fault> {
        let evaluated = self.evaluate(query, body, &self.store.snapshot(), &mut WatchSet::off())?;
        self.encode(&*evaluated.reply)
    }

    fn evaluate(
        &self,
        query: &dyn ErasedQuery,
        body: &[u8],
        snapshot: &Snapshot,
        watches: &mut WatchSet,
    ) -> Result<Evaluated, Fault> {
        self.evaluations.fetch_add(1, Relaxed);
        // A panic here would end the evaluator, and with it every wait. It fails only this query.
        unless_it_panics(|| query.evaluate(body, snapshot, watches))
    }

    fn encode(&self, reply: &(dyn Encode + Send)) -> Result<Bytes, Fault> {
        self.encodings.fetch_add(1, Relaxed);
        unless_it_panics(|| {
            let mut out = Vec::new();
            match reply.encode(&mut out) {
                Ok(()) => Ok(Bytes::from(out)),
                Err(error) => Err(Fault::unencodable(&error)),
            }
        })
    }
}

fn unless_it_panics<T>(work: impl FnOnce() -> Result<T, Fault>) -> Result<T, Fault> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
        tracing::error!("a parked query panicked");
        Err(Fault::answer(Rejected::Panicked.to_string()))
    })
}
