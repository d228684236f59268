//! The promises, checked at every event of a run.
//!
//! Linearizability needs no search here. The log gives the order of writes, and the checks are that this order agrees with real
//! time, and that each read saw a state of that order from between its call and its return.
use std::collections::{BTreeMap, BTreeSet};

use proconsul_raft::{Entry, Error, Position, Role, View};
use tokio::time::Instant;

use crate::{
    coverage::count,
    foreign,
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
    last_applied: Position,
    refused: BTreeSet<usize>,
    /// Highest index that clients have seen in an answer, by the time of the answer.
    answered: Vec<(Instant, u64)>,
    /// Restores by their number, which is the digest of their state.
    restores: Vec<Restore>,
    /// `peers.json` has begun a new history.
    pub(crate) is_recovering: bool,
}

#[derive(Default)]
struct Restore {
    /// Last entry before it, once its leader has stopped taking writes.
    after: Option<Position>,
    /// Index of its state, once a server has shown that.
    shown_at: Option<u64>,
    is_refused: bool,
}

fn backup(number: usize) -> Keys {
    Keys { index: 0, digest: number as u32 + 1, values: [usize::MAX - 100 - number; KEYS] }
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
            last_applied: Position::default(),
            restores: Vec::new(),
            is_recovering: false,
        }
    }

    /// An oracle for a server whose history nobody looks at.
    pub(crate) fn unchecked() -> Self {
        Self { violation: Some(String::new()), ..Self::new() }
    }

    /// Forgets the history: the survivors' logs decide which writes are left.
    pub(crate) fn recovery_begins(&mut self, survivors: &[usize]) {
        self.note(format!("peers.json for {survivors:?}"));
        let (history, violation) = (std::mem::take(&mut self.history), self.violation.take());
        *self = Self { began: self.began, history, violation, is_recovering: true, ..Self::new() };
    }

    pub(crate) fn new_backup(&mut self) -> Keys {
        self.restores.push(Restore::default());
        backup(self.restores.len() - 1)
    }

    pub(crate) fn restore_begins(&mut self, keys: Keys) {
        if let Some(restore) = self.restores.get_mut(keys.digest as usize - 1) {
            restore.after.get_or_insert(self.last_applied);
        }
    }

    /// Checks the result of the restore of a snapshot that was saved at `index`.
    pub(crate) fn restore_ends(&mut self, keys: Keys, index: u64, result: &Result<(), Error>) {
        let restore = &mut self.restores[keys.digest as usize - 1];
        restore.is_refused = !matches!(result, Ok(()) | Err(Error::LeadershipLost));
        let (shown_at, is_refused) = (restore.shown_at, restore.is_refused);
        self.require(!is_refused || shown_at.is_none(), || format!("refused restore shows: {keys:?}"));
        if result.is_ok() {
            self.require(shown_at > Some(index), || {
                format!("the restore of {keys:?} from {index} shows at {shown_at:?}")
            });
            self.answer(shown_at.unwrap_or_default());
        } else if !is_refused {
            count("restore in doubt");
        }
    }

    /// Position and state of a restore that was begun, and that no server has shown.
    pub(crate) fn failed_restore(&self) -> Option<(Position, Keys)> {
        self.restores.iter().enumerate().filter(|(_, it)| it.shown_at.is_none()).find_map(|(number, restore)| {
            restore.after.map(|after| (Position { index: after.index + 1, ..after }, backup(number)))
        })
    }

    /// Checks a state that a server shows, or applies entries to. The first server to show a restore's state has committed it.
    pub(crate) fn shown(&mut self, keys: Keys) {
        let content = Keys { index: 0, ..keys };
        let number = (0..self.restores.len()).find(|number| backup(*number) == content);
        if let Some(restore) = number.map(|number| &mut self.restores[number]).filter(|it| it.shown_at.is_none()) {
            restore.shown_at = Some(keys.index);
            let (after, is_refused, last) = (restore.after, restore.is_refused, self.last_applied);
            self.require(after == Some(last), || {
                format!("a restore destroys later writes: up to {last}, after {after:?}")
            });
            self.require(!is_refused, || format!("refused restore shows: {keys:?}"));
            self.states.insert(keys.index, keys);
        } else if self.is_recovering && self.states.len() == 1 && keys.index > 0 {
            self.states.insert(keys.index, keys);
        }
        self.require_known(keys);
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
        let is_foreign = view.leader.as_ref().is_some_and(|leader| leader.address == foreign::HOST.to_string());
        self.require(!is_foreign, || format!("another cluster leads {id}"));
        if view.leader.is_some() {
            let other = self.leaders.insert(*term, leader.to_owned());
            if other.is_none() && *role == Role::Leader {
                count("election won");
            }
            self.require(other.is_none_or(|other| other == leader), || format!("two leaders in term {term}"));
        }
    }

    pub(crate) fn voted(&mut self, term: u64, voter: &str, candidate: &str) {
        // A server that follows the winner of a term stores that as its vote, and may repeat it after a restart. It elects nobody.
        if self.leaders.get(&term).is_some_and(|leader| leader == candidate) {
            return;
        }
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
        let skipped = |it: &Restore| Some(it.after?.index + 1..=it.shown_at?);
        let is_skipped = self.restores.iter().filter_map(skipped).any(|indexes| indexes.contains(&entry.index));
        self.require(!is_skipped, || format!("a restore has not reached every server: {entry:?} is applied"));
        self.last_applied = self.last_applied.max(entry.position());
        self.states.entry(keys.index).or_insert(keys);
        self.require_known(keys);
        self.logged(std::slice::from_ref(entry));
        if let Some(write) = write_of(entry) {
            let first = *self.writes.entry(write).or_insert(entry.position());
            self.require(first == entry.position(), || format!("write {write} is applied twice"));
        }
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
        self.shown(keys);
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
