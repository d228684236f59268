//! The read and write buffers of a turn. A connection borrows them from its thread, so an idle connection holds none.
//!
//! A thread keeps only small buffers. While its connections write more, each turn takes a large output buffer from the process's
//! [spare buffers](spare), and returns it there. So all large buffers are under that pool's limit, and are freed by its timer.
use std::{
    cell::Cell,
    mem::take,
    time::{Duration, Instant},
};

use proconsul_budget::spare;
use proconsul_yamux::internal::ReadBuffer;

use super::now;

/// Capacity up to which a thread keeps its output buffer between turns.
const SMALL_BYTES_MAX: usize = 256 * 1024;

/// Capacity of a large output buffer. A turn seldom writes more, because it then stops serving calls.
const LARGE_BYTES: usize = 2 * 1024 * 1024;

/// Time for which a thread uses large buffers after a turn has outgrown its small one. It is limited because each such turn takes
/// the pool's lock twice, which small calls should not pay for.
const LARGE_PERIOD: Duration = Duration::from_secs(1);

/// The two buffers of a turn.
#[derive(Default)]
pub(super) struct Buffers {
    /// Bytes read. A request that arrives within one read is decoded in place, without a copy.
    pub(super) input: ReadBuffer,
    /// Bytes to write; empty between turns.
    pub(super) output: Vec<u8>,
    /// The end of the thread's [`LARGE_PERIOD`].
    large_until: Option<Instant>,
}

thread_local! {
    static TURN: Cell<Option<Buffers>> = const { Cell::new(None) };
}

impl Buffers {
    /// Takes this thread's buffers.
    pub(super) fn borrow() -> Self {
        let mut buffers = TURN.take().unwrap_or_default();
        buffers.large_until = buffers.large_until.filter(|until| now() < *until);
        if buffers.large_until.is_some() {
            spare::reserve(&mut buffers.output, LARGE_BYTES);
        }
        buffers
    }

    /// Returns the buffers to the thread. `output` has been written or moved elsewhere by now.
    pub(super) fn give_back(mut self) {
        self.output.clear();
        if self.output.capacity() > SMALL_BYTES_MAX {
            self.large_until.get_or_insert_with(|| now() + LARGE_PERIOD);
            spare::recycle(take(&mut self.output));
        }
        TURN.set(Some(self));
    }
}
