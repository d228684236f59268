//! Read and write buffers, one pair for each thread, borrowed by a connection for its turn. An idle connection holds none.
use std::cell::{Cell, RefCell};

use proconsul_yamux::internal::ReadBuffer;

/// Capacity up to which a buffer is kept after the turn; a larger one is shrunk or freed. Large answers come again, and
/// allocating for each answer costs more than keeping the memory.
const KEEP_BYTES: usize = 2 * 1024 * 1024;

/// Number of buffers that a thread keeps for connections whose peers read slowly.
const SPARE_MAX: usize = 4;

/// The two buffers of a turn.
#[derive(Default)]
pub(super) struct Buffers {
    /// Bytes read. A request that arrives within one read is decoded in place, without a copy.
    pub(super) input: ReadBuffer,
    /// Bytes to write; empty between turns.
    pub(super) output: Vec<u8>,
}

thread_local! {
    static TURN: Cell<Option<Buffers>> = const { Cell::new(None) };
    static SPARE: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

impl Buffers {
    /// Takes this thread's buffers.
    pub(super) fn borrow() -> Self {
        TURN.take().unwrap_or_default()
    }

    /// Returns the buffers to the thread. `output` has been written or moved elsewhere by now.
    pub(super) fn give_back(mut self) {
        self.output.clear();
        self.output.shrink_to(KEEP_BYTES);
        TURN.set(Some(self));
    }
}

/// Returns an empty buffer with room for `bytes`, and not much more: a connection may hold it for long.
pub(super) fn spare(bytes: usize) -> Vec<u8> {
    let fits = |buffer: &Vec<u8>| fits(buffer.capacity(), bytes) && buffer.capacity() >= bytes;
    let found = SPARE.with_borrow_mut(|spare| spare.iter().position(fits).map(|at| spare.swap_remove(at)));
    found.unwrap_or_else(|| Vec::with_capacity(bytes))
}

/// Returns true if a buffer of this capacity may be held for so few bytes: at least about half of the buffer is used.
pub(super) fn fits(capacity: usize, bytes: usize) -> bool {
    capacity / 2 <= bytes
}

/// Keeps a buffer that is no longer needed for reuse by this thread.
pub(super) fn recycle(mut buffer: Vec<u8>) {
    if buffer.capacity() == 0 || buffer.capacity() > KEEP_BYTES {
        return;
    }
    buffer.clear();
    SPARE.with_borrow_mut(|spare| {
        if spare.len() < SPARE_MAX {
            spare.push(buffer);
        }
    });
}
