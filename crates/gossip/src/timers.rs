//! A queue of timers for a state machine that has no clock. The caller passes in the current time, and takes the timers that are due.
use std::{collections::BTreeMap, time::Instant};

/// Identifies a timer that was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TimerId(Instant, u64);

/// Timers by their time. Timers with the same deadline fire in the order in which they were set.
#[derive(Debug)]
pub(crate) struct Timers<T> {
    timers: BTreeMap<TimerId, T>,
    set: u64,
}

impl<T> Default for Timers<T> {
    fn default() -> Self {
        Self { timers: BTreeMap::new(), set: 0 }
    }
}

impl<T> Timers<T> {
    pub(crate) fn set(&mut self, at: Instant, what: T) -> TimerId {
        self.set += 1;
        let id = TimerId(at, self.set);
        self.timers.insert(id, what);
        id
    }

    /// Cancels a timer and returns its value, or `None` if the timer is no longer pending.
    pub(crate) fn cancel(&mut self, id: TimerId) -> Option<T> {
        self.timers.remove(&id)
    }

    /// Removes the first timer that is due at `now`.
    pub(crate) fn fire(&mut self, now: Instant) -> Option<T> {
        let first = self.timers.first_entry().filter(|first| first.key().0 <= now)?;
        Some(first.remove())
    }

    /// Time of the first timer.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.timers.first_key_value().map(|(id, _)| id.0)
    }
}
