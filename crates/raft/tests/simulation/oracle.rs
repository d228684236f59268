//! The promises, checked at every event of a run.
//!
//! Linearizability needs no search here. The log gives the order of writes, and the checks are that this order agrees with real
//! time, and that each read saw a state of that order from between its call and its return.
use std::collections::{BTreeMap, BTreeSet};

use proconsul_raft::{Entry, Position, Role, View};
use tokio::time::Instant;

use crate::{
    coverage::count,
    machine::{KEYS, Keys, write_of},
};

pub(crate) struct Oracle {
    began: Instant,
    pub(crate) history: Vec<String>,
    /// The first broken promise.
    pub(crate) violation: Option<String>,
    leaders: BTreeMap<u64, String>,
    /// Candidates by term and voter.
    votes: BTreeMap<(u64, String), String>,
    /// Every entry that was seen in a log, committed or not.
    entries: BTreeMap<Position, Entry>,
    predecessors: BTreeMap<Position, Position>,
    /// State after each index, as the first server to get there had it.
    states: BTreeMap<u64, Keys>,
    /// Position of each write that was applied.
    writes: BTreeMap<usize, Position>,
    refused: BTreeSet<usize>,
    /// Highest index that clients have seen in an answer, by the time of the answer.
    answered: Vec<(Instant, u64)>,
    /// State that an operator restores.
    pub(crate) backup: Option<Keys>,
}

impl Oracle {
    pub(crate) fn new() -> Self {
        Self {
            began: Instant::now(),
            history: Vec::new(),
            violation: None,
            leaders: BTreeMap::new(),
            votes: BTreeMap::new(),
            entries: BTreeMap::new(),
            predecessors: BTreeMap::new(),
            states: BTreeMap::from([(0, Keys::default())]),
            writes: BTreeMap::new(),
            refused: BTreeSet::new(),
            answered: Vec::new(),
            backup: None,
        }
    }

    pub(crate) fn note(&mut self, event: impl AsRef<str>) {
        if self.violation.is_none() {
            let line = format!("{:>6} ms  {}", self.began.elapsed().as_millis(), event.as_ref());
            tracing::info!("{line}");
            self.history.push(line);
        }
    }

    pub(crate) fn require(&mut self, holds: bool, violation: impl FnOnce() -> String) {
        if !holds && self.violation.is_none() {
            let violation = violation();
            self.note(&violation);
            self.violation = Some(violation);
        }
    }

    pub(crate) fn viewed(&mut self, id: &str, view: &View) {
        let View { role, term, configuration_index, .. } = view;
        let voters: Vec<_> = view.configuration.voters().map(|server| server.id.as_str()).collect();
        let leader = view.leader.as_ref().map_or("none", |leader| &leader.id);
        self.note(format!(
            "{id}: {role:?} in term {term}, leader {leader}, voters {} since {configuration_index}",
            voters.join(" ")
        ));
        if view.leader.is_some() {
            let other = self.leaders.insert(*term, leader.to_owned());
            if other.is_none() && *role == Role::Leader {
                count("election won");
            }
            self.require(other.is_none_or(|other| other == leader), || format!("two leaders in term {term}"));
        }
    }

    pub(crate) fn voted(&mut self, term: u64, voter: &str, candidate: &str) {
        let other = self.votes.insert((term, voter.to_owned()), candidate.to_owned());
        self.require(other.is_none_or(|other| other == candidate), || format!("two votes of {voter} in term {term}"));
    }

    /// Checks that logs match: a position has the same entry, and the same one before it, in all of them.
    pub(crate) fn logged(&mut self, log: &[Entry]) {
        for entry in log {
            let same = self.entries.entry(entry.position()).or_insert_with(|| entry.clone()) == entry;
            self.require(same, || format!("logs differ at {}", entry.position()));
            self.require_unrefused(write_of(entry));
        }
        for pair in log.windows(2) {
            let (before, at) = (pair[0].position(), pair[1].position());
            let same = *self.predecessors.entry(at).or_insert(before) == before;
            self.require(same, || format!("logs differ before {at}"));
        }
    }

    pub(crate) fn applied(&mut self, entry: &Entry, keys: Keys) {
        self.states.entry(keys.index).or_insert(keys);
        self.require_known(keys);
        self.logged(std::slice::from_ref(entry));
        if let Some(write) = write_of(entry) {
            let first = *self.writes.entry(write).or_insert(entry.position());
            self.require(first == entry.position(), || format!("write {write} is applied twice"));
        }
    }

    pub(crate) fn replaced(&mut self, old: Keys, new: Keys) {
        count(if old.index == 0 { "snapshot loaded" } else { "snapshot installed over a state" });
        if self.backup.take_if(|backup| backup.digest == new.digest).is_some() {
            self.states.entry(new.index).or_insert(new);
        }
        self.require(new.index >= old.index, || format!("state went back from {} to {}", old.index, new.index));
        self.require_known(new);
    }

    /// Highest index that any client had seen at a time.
    pub(crate) fn seen_at(&self, time: Instant) -> u64 {
        self.answered.iter().rfind(|(at, _)| *at <= time).map_or(0, |(_, index)| *index)
    }

    /// Checks an acknowledged write. `seen` is [`seen_at`](Self::seen_at) its call.
    pub(crate) fn acknowledged(&mut self, write: usize, seen: u64, at: Position, former: Option<usize>) {
        let expected = self.states.get(&(at.index - 1)).map(|keys| keys.values[write % KEYS]);
        self.require(self.writes.get(&write) == Some(&at) && former == expected, || {
            format!("wrong answer to write {write}")
        });
        self.require(at.index > seen, || format!("not linearizable: write {write} went before index {seen}"));
        self.answer(at.index);
    }

    /// Checks a write whose error says that nothing was appended.
    pub(crate) fn refused(&mut self, write: usize) {
        self.refused.insert(write);
        self.require_unrefused(self.writes.contains_key(&write).then_some(write));
    }

    /// Checks that a read has the writes up to index `seen`.
    pub(crate) fn read(&mut self, kind: &str, id: &str, seen: u64, keys: Keys) {
        count(kind);
        self.require_known(keys);
        let is_current = keys.index >= seen || self.states[&seen].values == keys.values;
        self.require(is_current, || {
            format!("old {kind}: {id} answers from index {}, after {seen} was seen", keys.index)
        });
    }

    /// Records that a client has seen the state at `index`: no later call may see an older one.
    pub(crate) fn answer(&mut self, index: u64) {
        self.answered.push((Instant::now(), index.max(self.seen_at(Instant::now()))));
    }

    /// Counts the entries that a log had and that were not committed.
    pub(crate) fn count_dropped(&self) {
        let writes = self.entries.values().filter_map(write_of);
        writes.filter(|write| !self.writes.contains_key(write)).for_each(|_| count("uncommitted entry dropped"));
    }

    /// The digest covers all earlier entries, so this also finds an acknowledged write that a later history lacks.
    fn require_known(&mut self, keys: Keys) {
        let known = self.states.get(&keys.index).copied();
        self.require(known == Some(keys), || format!("states differ: {keys:?} and {known:?}"));
    }

    fn require_unrefused(&mut self, write: Option<usize>) {
        if let Some(write) = write {
            self.require(!self.refused.contains(&write), || format!("refused write shows: {write}"));
        }
    }
}
