//! Per-thread read and write buffers. A connection borrows them for one poll of its task, so an idle connection needs no buffers.
//!
//! A thread retains only small buffers. While its connections produce more output than fits, each poll takes a large output buffer from the
//! process-wide [buffer cache](spare), and returns it afterwards. So all large buffers count towards that cache's limit, and the cache
//! frees them when they are unused.
use std::{
    cell::Cell,
    mem::take,
    time::{Duration, Instant},
};

use proconsul_budget::spare;
use proconsul_yamux::internal::ReadBuffer;

use super::now;

/// A thread retains its output buffer between polls only if the buffer's capacity is at most this.
const SMALL_BYTES_MAX: usize = 256 * 1024;

/// Capacity of a large output buffer. One poll seldom produces more, because a connection with that much output stops starting calls.
const LARGE_BYTES: usize = 2 * 1024 * 1024;

/// How long a thread keeps using large output buffers after one poll of a connection has produced more output than its small, thread-local
/// buffer holds.
///
/// Large buffers come from a process-wide pool, which each poll then has to lock twice. The period is limited so that small calls do not
/// keep paying for that.
const LARGE_PERIOD: Duration = Duration::from_secs(1);

/// The read buffer and the write buffer that a connection uses during one poll.
#[derive(Default)]
pub(super) struct Buffers {
    /// Bytes read. A request that arrives within one read is decoded in place, without a copy.
    pub(super) input: ReadBuffer,
    /// The bytes to write. It is empty between polls.
    pub(super) output: Vec<u8>,
    /// The time until which this thread uses large output buffers. See [`LARGE_PERIOD`].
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
