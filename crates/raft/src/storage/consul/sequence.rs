//! Decides which of the entries in Consul's log store make the log.
//!
//! Consul starts from its snapshot, and applies every stored entry with a higher index, whatever its term. So all those entries are
//! kept. Earlier entries only serve followers that lag: the last consecutive run of them is kept, if it agrees with the snapshot.
//!
//! Raft's terms never fall along a log, but Consul's can: the current term is in the log store, so after that was deleted, entries of
//! term 1 follow a snapshot of term 5. An uncommitted tail behind a received snapshot looks the same. Such a conflict is resolved by
//! lowering the snapshot's term, which is safe only if no other server compares its log with this one. The caller decides that.
use crate::Position;

/// What the import does with one entry of Consul's log store while it builds proconsul's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryAction {
    /// All earlier entries are dropped, and the log begins after this position.
    pub(super) restart_after: Option<Position>,
    /// The entry is appended.
    pub(super) is_kept: bool,
}

/// Tracks the log that is being assembled from Consul's log store. Stored entries are added in the order of their indexes.
#[derive(Debug)]
pub(super) struct Sequence {
    snapshot: Position,
    last: Position,
    conflict: Option<String>,
}

/// The result of assembling the log, after the last entry of Consul's log store was added.
#[derive(Debug)]
pub(super) struct AssembledLog {
    /// Last index and term of Consul's snapshot. The term is lowered if the log store continues with a lower term, because terms must not
    /// fall along a Raft log.
    pub(super) snapshot: Position,
    /// The log ends before the snapshot, and must begin again after it.
    pub(super) must_restart: bool,
    /// If the terms in Consul's log store contradict its snapshot's term, describes the first contradiction for an error message, such as
    /// "entry 7 has term 1".
    pub(super) conflict: Option<String>,
}

impl Sequence {
    pub(super) fn new(snapshot: Position) -> Self {
        Self { snapshot, last: Position::default(), conflict: None }
    }

    /// Adds the next stored entry. The error describes the damage: entries after the snapshot are missing or out of order.
    pub(super) fn add(&mut self, entry: Position) -> Result<EntryAction, String> {
        if entry.index == 0 || entry.term == 0 {
            return Err(format!("it has an entry at {entry}"));
        }
        let follows = |last: Position| last.index == entry.index - 1;
        let is_in_snapshot = entry.index <= self.snapshot.index;
        let is_too_high = is_in_snapshot && entry.term > self.snapshot.term;
        let is_too_low =
            (entry.index == self.snapshot.index || follows(self.snapshot)) && entry.term < self.snapshot.term;
        if is_too_high || is_too_low {
            self.note_conflict(|| format!("entry {} has term {}", entry.index, entry.term));
        }
        let step = if is_in_snapshot && self.conflict.is_some() {
            return Ok(EntryAction { restart_after: None, is_kept: false });
        } else if follows(self.last) && entry.term >= self.last.term {
            EntryAction { restart_after: None, is_kept: true }
        } else if is_in_snapshot {
            // A log must know the term of the entry before its first one. That term is unknown here, so this entry is
            // dropped and becomes the position after which the log starts.
            EntryAction { restart_after: Some(entry), is_kept: false }
        } else if follows(self.snapshot) {
            self.snapshot.term = self.snapshot.term.min(entry.term);
            EntryAction { restart_after: Some(self.snapshot), is_kept: true }
        } else {
            let last_index = self.last.index.max(self.snapshot.index);
            return Err(format!("the entry at {entry} does not continue the log after index {last_index}"));
        };
        self.last = entry;
        Ok(step)
    }

    /// Finishes assembling the log after the last entry of Consul's log store was added. `current_term` is the Raft term saved in that
    /// store. If it is below the snapshot's term and no entry follows the snapshot, the snapshot's term is lowered to it.
    pub(super) fn finish(mut self, current_term: u64) -> AssembledLog {
        if self.last.index <= self.snapshot.index && current_term < self.snapshot.term {
            self.note_conflict(|| format!("the current term is {current_term}"));
            self.snapshot.term = current_term.max(1);
        }
        AssembledLog {
            snapshot: self.snapshot,
            must_restart: self.last.index < self.snapshot.index,
            conflict: self.conflict,
        }
    }

    /// Records that the terms in Consul's log store contradict its snapshot's term, and forgets the entries added so far. That loses no
    /// data, because the snapshot covers all of them.
    fn note_conflict(&mut self, describe: impl FnOnce() -> String) {
        self.conflict.get_or_insert_with(describe);
        self.last = Position::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Term and index.
    type Pair = (u64, u64);

    /// Returns the start and the indexes of the log, and whether it has a conflict. The current term is 4.
    fn log(snapshot: Pair, stored: &[Pair]) -> Result<(Pair, Vec<u64>, bool), String> {
        let at = |(term, index)| Position { term, index };
        let mut sequence = Sequence::new(at(snapshot));
        let mut log = ((0, 0), Vec::new());
        for entry in stored {
            let step = sequence.add(at(*entry))?;
            step.restart_after.inspect(|start| log = ((start.term, start.index), Vec::new()));
            log.1.extend(step.is_kept.then_some(entry.1));
        }
        let AssembledLog { snapshot, must_restart, conflict } = sequence.finish(4);
        let (start, kept) = if must_restart { ((snapshot.term, snapshot.index), Vec::new()) } else { log };
        Ok((start, kept, conflict.is_some()))
    }

    #[test]
    fn the_log_is_the_last_run_that_agrees_with_the_snapshot() {
        for (case, snapshot, stored, start, kept) in [
            ("empty", (0, 0), &[][..], (0, 0), &[][..]),
            ("whole", (0, 0), &[(1, 1), (2, 2)], (0, 0), &[1, 2]),
            ("whole, with a snapshot", (2, 2), &[(1, 1), (2, 2), (2, 3)], (0, 0), &[1, 2, 3]),
            ("compacted", (2, 6), &[(2, 5), (2, 6), (3, 7)], (2, 5), &[6, 7]),
            ("compacted up to the snapshot", (2, 6), &[(2, 7), (3, 8)], (2, 6), &[7, 8]),
            ("only a snapshot", (2, 6), &[], (2, 6), &[]),
            ("behind a received snapshot", (3, 9), &[(1, 1), (2, 2)], (3, 9), &[]),
            ("continued after a gap", (3, 9), &[(1, 1), (2, 2), (3, 10)], (3, 9), &[10]),
            ("a gap before a later snapshot", (3, 6), &[(1, 1), (3, 5), (3, 6), (3, 7)], (3, 5), &[6, 7]),
        ] {
            assert_eq!(log(snapshot, stored), Ok((start, kept.to_vec(), false)), "{case}");
        }
    }

    #[test]
    fn a_conflict_of_terms_costs_no_entry_after_the_snapshot_and_raises_no_term() {
        for (case, snapshot, stored, start, kept) in [
            ("a deleted log", (3, 2), &[(1, 3), (4, 4)][..], (1, 2), &[3, 4][..]),
            ("a deleted log, and no entry since", (7, 2), &[], (4, 2), &[]),
            ("a fall right after the snapshot", (3, 2), &[(1, 1), (3, 2), (2, 3)], (2, 2), &[3]),
            ("another term at the snapshot", (3, 2), &[(1, 1), (2, 2), (4, 3)], (3, 2), &[3]),
            ("a later term before the snapshot", (3, 9), &[(1, 1), (4, 2)], (3, 9), &[]),
        ] {
            assert_eq!(log(snapshot, stored), Ok((start, kept.to_vec(), true)), "{case}");
        }
    }

    #[test]
    fn a_gap_or_a_falling_term_after_the_snapshot_is_damage() {
        for (snapshot, stored) in [
            ((0, 0), &[(1, 2)][..]),
            ((1, 4), &[(1, 6)]),
            ((1, 4), &[(1, 4), (1, 5), (1, 7)]),
            ((1, 4), &[(3, 5), (2, 6)]),
        ] {
            assert!(log(snapshot, stored).is_err(), "{stored:?}");
        }
    }
}
