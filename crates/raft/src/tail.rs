//! The in-memory part of the log: the term of every index, and a cache of the newest entries.
use std::{collections::VecDeque, ops::Range};

use crate::{Entry, Position};

/// The in-memory cache of the newest log entries is not shrunk while it has capacity for at most this many entries.
const SLOTS_KEPT: usize = 2048;

/// The in-memory part of the log. It includes entries that are not synced to disk yet.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// The position that precedes the log's first entry.
    start: Position,
    last: Position,
    /// The position of the first entry of each term, among the entries that have not been compacted away.
    terms: Vec<Position>,
    /// Newest entries, up to `last`: all that are not on disk yet, and some that are.
    cache: VecDeque<Entry>,
    cache_bytes: usize,
}

impl Tail {
    pub(crate) fn new(start: Position, last: Position, terms: Vec<Position>) -> Self {
        Self { start, last, terms, ..Self::default() }
    }

    pub(crate) fn start(&self) -> Position {
        self.start
    }

    pub(crate) fn last(&self) -> Position {
        self.last
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        self.cache_bytes
    }

    /// Returns the position of the entry at `index`, or `None` if that is before the start or after the end of the log.
    pub(crate) fn position(&self, index: u64) -> Option<Position> {
        let first = self.terms.iter().rfind(|first| first.index <= index).unwrap_or(&self.start);
        (self.start.index..=self.last.index).contains(&index).then_some(Position { term: first.term, index })
    }

    /// First entry of a later term than `term`.
    pub(crate) fn first_after_term(&self, term: u64) -> Option<Position> {
        self.terms.iter().copied().find(|first| first.term > term)
    }

    pub(crate) fn has(&self, position: Position) -> bool {
        self.position(position.index) == Some(position)
    }

    pub(crate) fn push(&mut self, entry: Entry) {
        if entry.term != self.last.term {
            self.terms.push(entry.position());
        }
        self.last = entry.position();
        self.cache_bytes += entry.size();
        self.cache.push_back(entry);
    }

    pub(crate) fn truncate_after(&mut self, last: Position) {
        self.last = last;
        self.terms.retain(|first| first.index <= last.index);
        let kept = self.cache.partition_point(|entry| entry.index <= last.index);
        self.cache_bytes -= self.cache.drain(kept..).map(|entry| entry.size()).sum::<usize>();
    }

    /// Drops the entries up to `start`, or all entries if the log has no entry with that index and term.
    pub(crate) fn purge(&mut self, start: Position) {
        if self.has(start) {
            self.start = start;
            self.terms.retain(|first| first.index > start.index);
            self.evict(start.index, 0);
        } else {
            *self = Self::new(start, start, Vec::new());
        }
    }

    /// Evicts the oldest entries from the cache until at most `bytes_max` bytes are left. Entries after the index
    /// `durable` stay.
    pub(crate) fn evict(&mut self, durable: u64, bytes_max: usize) {
        while let Some(entry) = self.cache.front().filter(|entry| entry.index <= durable)
            && self.cache_bytes > bytes_max
        {
            self.cache_bytes -= entry.size();
            self.cache.pop_front();
        }
        if self.cache.capacity() > (self.cache.len() * 4).max(SLOTS_KEPT) {
            self.cache.shrink_to(self.cache.len() * 2);
        }
    }

    /// Returns about `bytes_max` bytes of entries from the start of `range`, or no entries if the log lacks the first.
    /// If the first entries are not cached, the error is the range to read from disk.
    pub(crate) fn read(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<Entry>, Range<u64>> {
        let end = range.end.min(self.last.index + 1);
        if range.start <= self.start.index || range.start >= end {
            return Ok(Vec::new());
        }
        let first = self.last.index + 1 - self.cache.len() as u64;
        if range.start < first {
            return Err(range.start..end.min(first));
        }
        let mut bytes = 0;
        let has_room = |entry: &&Entry| {
            let before = bytes;
            bytes += entry.size();
            before < bytes_max
        };
        let cached = self.cache.range((range.start - first) as usize..(end - first) as usize);
        Ok(cached.take_while(has_room).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> Position {
        Position { term, index }
    }

    fn tail(terms: &[u64]) -> Tail {
        let mut tail = Tail::default();
        (1..).zip(terms).for_each(|(index, &term)| tail.push(Entry { index, term, ..Entry::default() }));
        tail
    }

    #[test]
    fn terms_are_known_after_both_ends_were_cut() {
        let mut tail = tail(&[1, 2, 2, 2, 5, 6]);
        tail.purge(at(2, 3));
        tail.truncate_after(at(5, 5));
        let terms: Vec<_> = (2..=6).map(|index| tail.position(index).map(|at| at.term)).collect();
        assert_eq!(terms, [None, Some(2), Some(2), Some(5), None]);
        assert_eq!(tail.cache_bytes(), 2 * Entry::default().size());
    }

    #[test]
    fn a_start_of_another_history_empties_the_log() {
        let mut tail = tail(&[1, 2, 2]);
        tail.purge(at(3, 2));
        assert_eq!((tail.start(), tail.last(), tail.cache_bytes()), (at(3, 2), at(3, 2), 0));
    }

    #[test]
    fn the_room_of_a_backlog_is_given_back() {
        let mut tail = tail(&[1; SLOTS_KEPT * 4]);
        tail.evict(SLOTS_KEPT as u64 * 4 - 10, 0);
        assert!(tail.cache.capacity() <= SLOTS_KEPT);
    }

    #[test]
    fn entries_stay_in_memory_until_they_are_on_disk() {
        let mut tail = tail(&[1, 1, 1, 1]);
        tail.evict(2, 0);
        assert_eq!(tail.read(1..9, 1000), Err(1..3));
        assert_eq!(tail.read(3..9, 1000).unwrap().len(), 2);
        assert_eq!(tail.read(3..9, 1).unwrap().len(), 1, "one entry, however large");
    }
}
