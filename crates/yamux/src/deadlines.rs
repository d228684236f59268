//! A queue of timers that all have the same duration, and so expire in the order in which they were added.

use crate::session::StreamKey;
use std::collections::VecDeque;
use std::time::Instant;

/// The minimum length of the timer queue at which obsolete timers are swept out, such as the open timeout of a stream that has been
/// acknowledged.
const SWEEP_FROM: usize = 32;

/// Streams and their deadlines, with lazy deletion. The entry of a stream that no longer waits stays until it reaches
/// the front, or until a sweep. So adding and cancelling are cheap, and the queue holds at most about twice as many
/// entries as the session has streams.
#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    queue: VecDeque<(Instant, StreamKey)>,
}

impl Deadlines {
    /// Adds a stream's deadline, which must not be before any added earlier. If the queue is long, it first drops the timers of the streams
    /// for which `waits` returns false, as they are no longer needed.
    pub(crate) fn push(&mut self, at: Instant, key: StreamKey, streams: usize, waits: impl Fn(StreamKey) -> bool) {
        if self.queue.len() >= SWEEP_FROM.max(2 * streams) {
            self.queue.retain(|(_, key)| waits(*key));
        }
        self.queue.push_back((at, key));
    }

    /// Removes entries from the front of the queue, for as long as `waits` returns false for their streams.
    pub(crate) fn prune(&mut self, waits: impl Fn(StreamKey) -> bool) {
        while self.queue.front().is_some_and(|(_, key)| !waits(*key)) {
            self.queue.pop_front();
        }
    }

    /// Returns the next deadline.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.queue.front().map(|(at, _)| *at)
    }

    /// Returns the deadline of `stream`, if its entry is at the front of the queue.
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
