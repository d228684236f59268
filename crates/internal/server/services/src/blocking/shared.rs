//! Evaluations that blocking queries with different tokens share.
//!
//! With ACLs, each agent has its own token, so the queries of 1,000 agents for one list are 1,000 entries. They are woken together, and
//! their replies are nearly always equal. The first evaluation is therefore kept for a moment, with the [`Transcript`] of its ACL checks.
//! Each further query only repeats these checks with its own permissions, and gets the same bytes if all results agree.
//!
//! The [reply cache](super::cache) solves another problem: it serves repetitions of one request, with the same token, until a change
//! evicts the reply. No change evicts an evaluation. It belongs to one snapshot, and expires.
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use foldhash::fast::RandomState;
use parking_lot::Mutex;
use proconsul_budget::spent;
use proconsul_msgpack::internal::without_defaults_and;
use proconsul_netrpc::{Fault, Reply, encoded};
use proconsul_state::{Snapshot, Store, Watch, WatchSet};
use proconsul_structs::{
    acl::{AclPolicy, AclRole, AclToken},
    query::QueryOptions,
};
use tokio::time::Instant;

use super::{
    method::is_anonymous,
    parked::{Cost, Evaluated, Version},
};
use crate::{Rights, acl::transcript::Transcript};

/// Time for which an evaluation is shared. A follower's reply has the time of its last contact with the leader, which is out of date by
/// this much at most.
const SHARED_FOR: Duration = Duration::from_millis(50);

/// Memory of all shared evaluations in bytes, at most. The oldest is dropped first.
const SHARED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Evaluations of one request, at most: one for each way in which permissions filter its reply. The oldest is dropped first.
const VARIANTS_MAX: usize = 4;

/// Units of work from which on an evaluation is kept. A cheaper one takes about as long to find as to repeat.
const UNITS_MIN: u64 = 8;

/// Estimate of the bytes that an evaluation takes besides its request, reply, watches and transcript.
const OVERHEAD_BYTES: usize = 256;

/// Snapshot to evaluate a query on.
pub(super) struct Moment {
    pub(super) snapshot: Arc<Snapshot>,
    /// Number of restores before the snapshot was taken. Indexes of different epochs cannot be compared.
    epoch: u64,
}

/// What the caller of an evaluation needs.
#[derive(Clone, Copy)]
pub(super) struct Need<'a> {
    /// True for a version of the answer that ends the wait.
    pub(super) ends_wait: &'a dyn Fn(Version) -> bool,
    /// The reply is needed even if it does not end the wait.
    pub(super) always_replies: bool,
    /// Index of the oldest snapshot whose changes may end the wait. `None`: only the given snapshot counts.
    ///
    /// A parked query was woken by a change, and any snapshot that shows that change can answer it. Without this, a steady stream of
    /// writes would give each of the woken queries a snapshot of its own, and nothing would be shared when it matters most.
    pub(super) oldest_index: Option<u64>,
}

impl Need<'_> {
    pub(super) fn replies(&self, version: Version) -> bool {
        self.always_replies || (self.ends_wait)(version)
    }
}

/// A request without its token and its wait.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Key {
    method: u16,
    /// Anonymous callers are not told that a reply was filtered.
    is_anonymous: bool,
    /// Index at which the caller gets "not modified" instead of the content; zero if it always gets the content.
    unmodified_at: u64,
    request: Vec<u8>,
}

impl Key {
    /// `None` for a request in an unusual encoding, whose evaluations are not shared. `options` are the query options in `body`.
    pub(super) fn new(method: u16, body: &[u8], options: &QueryOptions) -> Option<Self> {
        let request = without_defaults_and(&[b"Token", b"MinQueryIndex", b"MaxQueryTime"], body)?;
        let unmodified_at = if options.allow_not_modified_response { options.min_query_index } else { 0 };
        Some(Self { method, is_anonymous: is_anonymous(Some(&options.token)), unmodified_at, request })
    }
}

struct Evaluation {
    /// Index of its snapshot.
    at: u64,
    version: Version,
    /// `None` if the query that was evaluated did not need the reply.
    reply: Option<Bytes>,
    watches: Box<[Watch]>,
    cost: Cost,
    transcript: Transcript,
    ends: Instant,
    bytes: usize,
}

impl Evaluation {
    fn meets(&self, need: Need<'_>, at: u64) -> bool {
        let is_recent_change =
            need.oldest_index.is_some_and(|since| self.at >= since) && (need.ends_wait)(self.version);
        (self.at == at || is_recent_change) && (self.reply.is_some() || !need.replies(self.version))
    }
}

/// The recent evaluations of a server.
#[derive(Default)]
pub(super) struct SharedEvaluations(Mutex<State>);

#[derive(Default)]
struct State {
    /// For each request, its evaluations, oldest first.
    by_request: HashMap<Arc<Key>, VecDeque<Arc<Evaluation>>, RandomState>,
    /// All evaluations that count against [`SHARED_BYTES_MAX`], oldest first.
    order: VecDeque<(Arc<Key>, Arc<Evaluation>)>,
    bytes: usize,
    epoch: u64,
}

impl SharedEvaluations {
    /// Takes the newest snapshot.
    pub(super) fn now(&self, store: &Store) -> Moment {
        let epoch = self.0.lock().epoch;
        Moment { epoch, snapshot: store.snapshot() }
    }

    /// Returns a recent evaluation that holds for these permissions. If there is none, runs `evaluate` and keeps its result.
    pub(super) fn find_or_evaluate(
        &self,
        key: Key,
        (moment, need): (&Moment, Need<'_>),
        (rights, watches): (&Rights, &mut WatchSet),
        evaluate: &dyn Fn(&Rights, &mut WatchSet) -> Result<Evaluated, Fault>,
    ) -> Result<Evaluated, Fault> {
        let candidates = self.0.lock().candidates(&key, moment, need);
        if let Some(found) = candidates.iter().rev().find(|found| found.transcript.holds_for(rights)) {
            found.watches.iter().for_each(|watch| watches.add(|| watch.clone()));
            let reply = found.reply.clone().filter(|_| need.replies(found.version)).map(Reply::Encoded);
            return Ok(Evaluated { version: found.version, cost: found.cost, reply });
        }
        // The caller's watches include its token's ACL records, which must not be shared.
        let (first_unit, mut own_watches) = (spent(), WatchSet::new());
        let (evaluated, transcript) = Transcript::record(rights, |rights| evaluate(rights, &mut own_watches));
        own_watches.watches().iter().for_each(|watch| watches.add(|| watch.clone()));
        let Evaluated { version, cost, reply } = evaluated?;
        let Some(transcript) = transcript.filter(|_| spent().wrapping_sub(first_unit) >= UNITS_MIN) else {
            return Ok(Evaluated { version, cost, reply });
        };
        let reply = reply.map(into_bytes).transpose()?;
        let (at, ends) = (moment.snapshot.index, Instant::now() + SHARED_FOR);
        let watches: Box<[Watch]> = own_watches.watches().into();
        let parts =
            [key.request.len(), reply.as_ref().map_or(0, Bytes::len), size_of_val(&*watches), transcript.bytes()];
        let bytes = OVERHEAD_BYTES + parts.iter().sum::<usize>();
        let evaluation = Evaluation { at, version, reply: reply.clone(), watches, cost, transcript, ends, bytes };
        self.0.lock().keep(key, moment.epoch, evaluation);
        Ok(Evaluated { version, cost, reply: reply.map(Reply::Encoded) })
    }

    /// Frees the evaluations whose time is over.
    pub(super) fn prune(&self) {
        self.0.lock().prune();
    }

    /// Drops all evaluations, also those that are under way: the store was replaced.
    pub(super) fn clear(&self) {
        let mut state = self.0.lock();
        *state = State { epoch: state.epoch + 1, ..State::default() };
    }
}

impl State {
    fn candidates(&self, key: &Key, moment: &Moment, need: Need<'_>) -> Vec<Arc<Evaluation>> {
        let Some(variants) = self.by_request.get(key).filter(|_| moment.epoch == self.epoch) else { return Vec::new() };
        // The caller's permissions are the newest, and must not be applied to data from before they were granted.
        let need = Need { oldest_index: need.oldest_index.map(|since| since.max(acl_index(&moment.snapshot))), ..need };
        let now = Instant::now();
        variants.iter().filter(|one| now < one.ends && one.meets(need, moment.snapshot.index)).cloned().collect()
    }

    fn keep(&mut self, key: Key, epoch: u64, evaluation: Evaluation) {
        if epoch != self.epoch || evaluation.bytes > SHARED_BYTES_MAX / 2 {
            return;
        }
        let (key, evaluation) = (Arc::new(key), Arc::new(evaluation));
        self.bytes += evaluation.bytes;
        let variants = self.by_request.entry(Arc::clone(&key)).or_default();
        if variants.len() == VARIANTS_MAX {
            variants.pop_front();
        }
        variants.push_back(Arc::clone(&evaluation));
        self.order.push_back((key, evaluation));
        self.prune();
    }

    fn prune(&mut self) {
        while let Some((key, oldest)) = self.order.front()
            && (self.bytes > SHARED_BYTES_MAX || oldest.ends <= Instant::now())
        {
            if let Some(variants) = self.by_request.get_mut(key) {
                variants.retain(|variant| !Arc::ptr_eq(variant, oldest));
                if variants.is_empty() {
                    self.by_request.remove(key);
                }
            }
            self.bytes -= oldest.bytes;
            self.order.pop_front();
        }
    }
}

/// Index of the last write of a token, role or policy.
fn acl_index(at: &Snapshot) -> u64 {
    let off = &mut WatchSet::off();
    at.record::<AclToken>(&[], off).0.max(at.record::<AclRole>(&[], off).0).max(at.record::<AclPolicy>(&[], off).0)
}

/// Encodes a reply, unless it is encoded.
pub(super) fn into_bytes(reply: Reply) -> Result<Bytes, Fault> {
    match reply {
        Reply::Value(value) => encoded(&*value),
        Reply::Encoded(bytes) => Ok(bytes),
    }
}
