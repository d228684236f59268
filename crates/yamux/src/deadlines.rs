//! Queue of timers of one fixed length, in the order in which they expire.

use crate::session::StreamKey;
use std::collections::VecDeque;
use std::time::Instant;

/// Queue length below which stale entries are not searched for.
const SWEEP_FROM: usize = 32;

/// Queue of streams and their deadlines. Entries of streams that no longer wait stay until they reach the front or outnumber the
/// live ones. So adding and dropping are cheap, and the queue stays below about twice the number of the session's streams.
#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    queue: VecDeque<(Instant, StreamKey)>,
}

impl Deadlines {
    /// Adds a deadline that is not before any added earlier. `waits` returns true for live entries.
    pub(crate) fn push(&mut self, at: Instant, key: StreamKey, streams: usize, waits: impl Fn(StreamKey) -> bool) {
        if self.queue.len() >= SWEEP_FROM.max(2 * streams) {
            self.queue.retain(|(_, key)| waits(*key));
        }
        self.queue.push_back((at, key));
    }

    /// Removes entries at the front that no longer wait.
    pub(crate) fn prune(&mut self, waits: impl Fn(StreamKey) -> bool) {
        while self.queue.front().is_some_and(|(_, key)| !waits(*key)) {
            self.queue.pop_front();
        }
    }

    /// Returns the next deadline.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.queue.front().map(|(at, _)| *at)
    }

    /// Returns a stream's deadline, if it is the next.
    pub(crate) fn next_of(&self, stream: StreamKey) -> Option<Instant> {
        self.queue.front().filter(|(_, key)| *key == stream).map(|(at, _)| *at)
    }

    /// Removes and returns the next entry whose deadline has passed.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<StreamKey> {
        self.next().filter(|at| *at <= now)?;
        self.queue.pop_front().map(|(_, key)| key)
    }

    /// Frees unused memory.
    pub(crate) fn shrink(&mut self) {
        self.queue.shrink_to_fit();
    }
}
