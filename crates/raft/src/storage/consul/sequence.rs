//! Decides which of the entries in Consul's log store make the log.
//!
//! hashicorp/raft does not always clear its log store when a snapshot replaces the log. So the store may have entries from before a gap,
//! and uncommitted entries that the snapshot contradicts. The log is the last run of consecutive entries, if that run agrees with the
//! snapshot. Otherwise the log is empty, and continues the snapshot.
use crate::Position;

/// Fate of a stored entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    /// All earlier entries are dropped, and the log begins after this position.
    pub(super) restart_after: Option<Position>,
    /// The entry is appended.
    pub(super) is_kept: bool,
}

/// The log so far. Stored entries are added in the order of their indexes.
#[derive(Debug)]
pub(super) struct Sequence {
    snapshot: Position,
    last: Position,
    /// The snapshot contradicts the stored entries, so none of the remaining ones was committed.
    is_contradicted: bool,
}

impl Sequence {
    pub(super) fn new(snapshot: Position) -> Self {
        Self { snapshot, last: Position::default(), is_contradicted: false }
    }

    /// Adds the next stored entry. The error describes the damage: entries after the snapshot are missing or out of order.
    pub(super) fn add(&mut self, entry: Position) -> Result<Step, String> {
        let snapshot = self.snapshot;
        let follows = |last: Position| last.index.checked_add(1) == Some(entry.index);
        let contradicts = if follows(snapshot) {
            entry.term < snapshot.term
        } else {
            entry.index == snapshot.index && entry.term != snapshot.term
        };
        if self.is_contradicted || contradicts {
            let restart_after = (!self.is_contradicted).then_some(snapshot);
            self.is_contradicted = true;
            self.last = snapshot;
            return Ok(Step { restart_after, is_kept: false });
        }
        let step = if follows(self.last) && entry.term >= self.last.term {
            Step { restart_after: None, is_kept: true }
        } else if entry.index <= snapshot.index {
            // A log knows the term of the entry before its first. Here that term is lost, so this entry takes that place.
            Step { restart_after: Some(entry), is_kept: false }
        } else if follows(snapshot) {
            Step { restart_after: Some(snapshot), is_kept: true }
        } else {
            return Err(format!("the entry at {entry} does not continue the log after {}", self.last.max(snapshot)));
        };
        self.last = entry;
        Ok(step)
    }

    /// Returns the snapshot's position if the log ends before it, and must begin again after it.
    pub(super) fn finish(self) -> Option<Position> {
        (self.last.index < self.snapshot.index).then_some(self.snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the start and the indexes of the log. Positions are pairs of term and index.
    fn log(snapshot: (u64, u64), stored: &[(u64, u64)]) -> Result<((u64, u64), Vec<u64>), String> {
        let at = |(term, index)| Position { term, index };
        let mut sequence = Sequence::new(at(snapshot));
        let mut log = ((0, 0), Vec::new());
        for entry in stored {
            let step = sequence.add(at(*entry))?;
            step.restart_after.inspect(|start| log = ((start.term, start.index), Vec::new()));
            log.1.extend(step.is_kept.then_some(entry.1));
        }
        Ok(sequence.finish().map_or(log, |start| ((start.term, start.index), Vec::new())))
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
            ("contradicted at the snapshot", (3, 2), &[(1, 1), (2, 2), (4, 3)], (3, 2), &[]),
            ("contradicted after the snapshot", (3, 2), &[(2, 3), (2, 4)], (3, 2), &[]),
        ] {
            assert_eq!(log(snapshot, stored), Ok((start, kept.to_vec())), "{case}");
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
