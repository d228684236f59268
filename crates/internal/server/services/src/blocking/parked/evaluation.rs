//! Evaluates one entry of the table of parked queries, and replies to all its waiters, only to those that have timed out, or to none.
use std::{
    num::NonZeroU64,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use bytes::Bytes;
use proconsul_budget::within;
use proconsul_netrpc::{Fault, Reply, ReplyTo};
use proconsul_state::WatchSet;
use proconsul_types::Rejected;

use super::{
    Cost, ErasedQuery, Evaluated, ParkedQueries, Ticket, Version,
    entries::{Flag, State, Waiter},
};
use crate::blocking::shared::{Need, into_bytes};

/// Collected answers. Several entries' answers are sent together, so that a connection wakes once and writes them at once.
#[derive(Default)]
pub(super) struct Answers(Vec<(ReplyTo, Result<Bytes, Fault>)>);

impl Answers {
    fn add(&mut self, waiters: impl IntoIterator<Item = Waiter>, answer: &Result<Bytes, Fault>) {
        self.0.extend(waiters.into_iter().map(|waiter| (waiter.to, answer.clone())));
    }

    pub(super) fn send(self) {
        self.0.into_iter().for_each(|(to, answer)| to.send(answer));
    }
}

/// Copy of an entry, taken before the snapshot that it is evaluated on. What happens to the entry later marks it again.
struct Job {
    key: u32,
    generation: u32,
    query: Arc<dyn ErasedQuery>,
    body: Box<[u8]>,
    seen: Seen,
    /// The wait is over for all waiters.
    is_over: bool,
    /// Waiters whose own wait is over.
    expired: Vec<Ticket>,
    /// Index of the oldest snapshot whose changes can answer the waiters. `None`: only the newest snapshot can.
    oldest_index: Option<u64>,
}

/// State of an answer that the waiters know. The fields are an entry's.
#[derive(Clone, Copy)]
struct Seen {
    past: u64,
    content: Option<NonZeroU64>,
    also: u64,
}

/// Consequence of an evaluation.
enum Outcome {
    /// All waiters get this answer.
    Changed(Result<Bytes, Fault>),
    /// The entry goes on waiting, with these watches from the snapshot with index `at`. Only the expired waiters get an answer.
    Unchanged { seen: Seen, watches: WatchSet, at: u64, answer: Option<Result<Bytes, Fault>> },
}

impl Job {
    fn begin(state: &mut State, cost: Cost) -> Option<Self> {
        let (key, oldest_index) = state.begin_evaluation(cost)?;
        let entry = &state.entries[key as usize];
        Some(Self {
            key,
            generation: entry.generation,
            query: state.query(entry.method)?,
            body: entry.body.clone(),
            seen: Seen { past: entry.past, content: entry.content, also: entry.also },
            is_over: entry.flags.has(Flag::WaitEnded),
            expired: state.expired.remove(&key).unwrap_or_default(),
            oldest_index: oldest_index.filter(|_| !entry.flags.has(Flag::WaitEnded)),
        })
    }
}

impl Seen {
    /// Returns the state after an evaluation that has nothing new for the waiters. `None` if it has.
    fn if_unchanged(self, evaluated: Version) -> Option<Self> {
        // The resource is still missing, or still the same: a new index of its table does not end the wait.
        let is_same = evaluated.content.is_some() && evaluated.content == self.content;
        let past = if is_same { self.past.max(evaluated.index) } else { self.past };
        (evaluated.index <= past && evaluated.also <= self.also).then_some(Self {
            past,
            content: evaluated.content,
            also: evaluated.also,
        })
    }
}

impl ParkedQueries {
    /// Evaluates the oldest entry of a class, and adds its answers to `answers`. False if there is none.
    pub(super) fn evaluate_oldest(&self, class: Cost, answers: &mut Answers) -> bool {
        let Some(job) = Job::begin(&mut self.state.lock(), class) else { return false };
        let finished = unless_it_panics(|| within(class.limit(), || self.outcome_and_cost(&job)));
        let finished = finished.unwrap_or_else(|fault| Some((class, Outcome::Changed(Err(fault)))));
        let (key, mut state) = (job.key, self.state.lock());
        if state.entries.get(key as usize).is_none_or(|entry| entry.generation != job.generation) {
            return true; // all waiters left meanwhile
        }
        match finished {
            None => {
                if !job.expired.is_empty() {
                    state.expired.entry(key).or_default().extend(job.expired);
                }
                state.mark(key);
                state.end_evaluation(key, class.after_interruption());
            }
            Some((_, Outcome::Changed(answer))) => {
                answers.add(state.remove(key).into_iter().flat_map(|entry| entry.waiters.into_all()), &answer);
            }
            Some((cost, Outcome::Unchanged { seen, watches, at, answer })) => {
                self.keep_waiting(&mut state, key, seen, &watches, at);
                state.end_evaluation(key, cost);
                if let Some(answer) = answer {
                    answers.add(job.expired.into_iter().filter_map(|ticket| state.take_waiter(ticket)), &answer);
                }
            }
        }
        self.show(state.parked);
        // The entry may be in another class's queue now.
        if state.entries.get(key as usize).is_some_and(|entry| entry.flags.has(Flag::Dirty) && entry.cost != class) {
            self.wake_workers(&state);
        }
        true
    }

    fn outcome_and_cost(&self, job: &Job) -> (Cost, Outcome) {
        let (own_cost, (cost, outcome)) = Cost::of(|| self.outcome_of(job));
        (cost.max(own_cost), outcome)
    }

    fn outcome_of(&self, job: &Job) -> (Cost, Outcome) {
        let (moment, mut watches) = (self.shared.now(&self.store), WatchSet::new());
        let unchanged = |version| job.seen.if_unchanged(version).filter(|_| !job.is_over);
        let ends_wait = |version| unchanged(version).is_none();
        let need =
            Need { ends_wait: &ends_wait, always_replies: !job.expired.is_empty(), oldest_index: job.oldest_index };
        let evaluated = job.query.evaluate(&job.body, &moment, need, &mut watches);
        self.evaluations.fetch_add(1, Relaxed);
        let Evaluated { version, cost, reply } = match evaluated {
            Ok(evaluated) => evaluated,
            Err(fault) => return (Cost::Cheap, Outcome::Changed(Err(fault))),
        };
        let outcome = match (unchanged(version), reply.map(|reply| self.encode(reply))) {
            (None, Some(answer)) => Outcome::Changed(answer),
            (seen, answer) => {
                Outcome::Unchanged { seen: seen.unwrap_or(job.seen), watches, at: moment.snapshot.index, answer }
            }
        };
        (cost, outcome)
    }

    fn keep_waiting(&self, state: &mut State, key: u32, seen: Seen, watches: &WatchSet, at: u64) {
        let watches = state.watched(watches);
        let entry = &mut state.entries[key as usize];
        (entry.past, entry.content, entry.also) = (seen.past, seen.content, seen.also);
        if entry.watches.as_slice() != watches.as_slice() {
            state.watch_anew(key, watches);
            // Changes since the snapshot were not reported to the new watches.
            if at != self.store.snapshot().index {
                state.mark(key);
            }
        }
    }

    /// Answers a query with the current state. `None` if that takes longer than its class may.
    pub(super) fn answer_within(
        &self,
        class: Cost,
        query: &dyn ErasedQuery,
        body: &[u8],
    ) -> Option<Result<Bytes, Fault>> {
        let answer = || {
            self.evaluations.fetch_add(1, Relaxed);
            let need = Need { ends_wait: &|_| true, always_replies: true, oldest_index: None };
            let evaluated = query.evaluate(body, &self.shared.now(&self.store), need, &mut WatchSet::off());
            evaluated.map(|evaluated| evaluated.reply).transpose().map(|reply| self.encode(reply?))
        };
        unless_it_panics(|| within(class.limit(), answer).flatten()).unwrap_or_else(|fault| Some(Err(fault)))
    }

    fn encode(&self, reply: Reply) -> Result<Bytes, Fault> {
        let answer = into_bytes(reply)?;
        self.encodings.fetch_add(1, Relaxed);
        Ok(answer)
    }
}

/// A panic would end the worker, and with it every wait. It fails only its own query.
fn unless_it_panics<T>(work: impl FnOnce() -> T) -> Result<T, Fault> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|_| {
        tracing::error!("a parked query panicked");
        Fault::answer(Rejected::Panicked.to_string())
    })
}
