//! Buffers the latest event batches of one subject (a topic that can be subscribed to). All its subscribers read from this buffer, each
//! at its own position.
use std::{collections::VecDeque, sync::Arc, time::Instant};

use crate::{Batch, Limits};

/// A position in the sequence of event batches of one subject (topic): the number of batches published before that point.
pub(crate) type BatchPosition = u64;

/// A bounded buffer of the latest event batches of one subject (topic). The newest batch is never dropped, so a subscriber that is up to
/// date can always resume.
#[derive(Debug)]
pub(crate) struct History<B> {
    kept: VecDeque<BufferedBatch<B>>,
    /// Position of the first kept batch.
    start: BatchPosition,
    /// Total size in bytes of all batches published so far.
    published_bytes: u64,
    /// The time of the last check for expired batches, and the position at which the next batch was to be appended then.
    ///
    /// Batches have no timestamps, but all those before that position were published by that time.
    aged: Option<(Instant, BatchPosition)>,
}

#[derive(Debug)]
struct BufferedBatch<B> {
    batch: Arc<B>,
    /// Total size in bytes of all batches published before this one.
    bytes_before: u64,
}

impl<B> Default for History<B> {
    fn default() -> Self {
        Self { kept: VecDeque::new(), start: 0, published_bytes: 0, aged: None }
    }
}

impl<B> History<B> {
    pub(crate) fn start(&self) -> BatchPosition {
        self.start
    }

    pub(crate) fn end(&self) -> BatchPosition {
        self.start + self.kept.len() as u64
    }

    /// Number of bytes that the kept batches hold.
    pub(crate) fn bytes(&self) -> u64 {
        self.published_bytes - self.bytes_before(self.start)
    }

    /// Returns the batch at `position`, or `None` if it has not been published yet. Fails if it has left the buffer.
    pub(crate) fn get(&self, position: BatchPosition) -> Result<Option<&Arc<B>>, Evicted> {
        let at = position.checked_sub(self.start).ok_or(Evicted)?;
        Ok(self.kept.get(at as usize).map(|kept| &kept.batch))
    }

    /// True if a subscriber at `position` has room to fall further behind: its unread event batches are all still buffered, and take at
    /// most half of the buffer's limits on count and on bytes.
    pub(crate) fn is_recent(&self, position: BatchPosition, limits: &Limits) -> bool {
        let bytes = self.published_bytes - self.bytes_before(position);
        position >= self.start && self.end() - position <= limits.batches as u64 / 2 && bytes <= limits.bytes as u64 / 2
    }

    /// Drops the batches that are known to be older than [`Limits::history_for`]. It checks once in each such period,
    /// so a batch can stay for up to twice that time.
    pub(crate) fn age(&mut self, now: Instant, limits: &Limits) {
        let (since, old) = *self.aged.get_or_insert((now, self.end()));
        if now.saturating_duration_since(since) < limits.history_for {
            return;
        }
        while self.start < old && self.kept.len() > 1 {
            self.drop_first();
        }
        self.kept.shrink_to(2 * self.kept.len());
        self.aged = Some((now, self.end()));
    }

    fn drop_first(&mut self) {
        if self.kept.pop_front().is_some() {
            self.start += 1;
        }
    }

    fn bytes_before(&self, position: BatchPosition) -> u64 {
        let at = position.saturating_sub(self.start) as usize;
        self.kept.get(at).map_or(self.published_bytes, |kept| kept.bytes_before)
    }
}

impl<B: Batch> History<B> {
    /// Appends a batch, and drops the oldest batches while the buffer exceeds a limit. The new batch does not count
    /// towards the limits, so any batch can be published. Fails unless its index is higher than the previous batch's.
    pub(crate) fn push(&mut self, batch: Arc<B>, limits: &Limits) -> Result<(), OutOfOrder> {
        if self.kept.back().is_some_and(|newest| newest.batch.index() >= batch.index()) {
            return Err(OutOfOrder);
        }
        let bytes_before = self.published_bytes;
        self.published_bytes += batch.weight() as u64;
        self.kept.push_back(BufferedBatch { batch, bytes_before });
        while self.kept.len() > 1
            && (self.kept.len() - 1 > limits.batches
                || bytes_before - self.bytes_before(self.start) > limits.bytes as u64)
        {
            self.drop_first();
        }
        Ok(())
    }

    /// Returns the position of the first batch with an index above `index`.
    pub(crate) fn above(&self, index: u64) -> BatchPosition {
        self.start + self.kept.partition_point(|kept| kept.batch.index() <= index) as u64
    }

    /// True if a batch with exactly this index is kept.
    pub(crate) fn has(&self, index: u64) -> bool {
        self.kept.binary_search_by_key(&index, |kept| kept.batch.index()).is_ok()
    }
}

/// The error for a subscriber that has fallen behind: the event batch or snapshot that it would read next has been dropped from the buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Evicted;

/// A batch's index is not higher than the previous batch's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OutOfOrder;
