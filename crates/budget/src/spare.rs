//! Reuses the buffers of large messages.
//!
//! The messages of a connection are interleaved, so several large buffers are in use at once, and are freed at about the same time.
//! glibc's allocator then returns their pages to the kernel, and the next messages pay a page fault for every 4 KiB. That costs more
//! than all their copies. So the process keeps such buffers for a second or two, within [`SPARE_BYTES_MAX`].
//!
//! Buffers have the capacities of [`size_class`]. Only those are kept, because nobody would ask for any other.
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

use crate::LARGE_REQUEST_BYTES;

/// Limit on the capacity of all spare buffers, together with the buffers that are [on loan](borrow).
pub const SPARE_BYTES_MAX: usize = 64 << 20;

/// Number of spare buffers, which bounds the time of a search.
const SPARE_BUFFERS_MAX: usize = 64;

/// Time between two sweeps. A buffer that stays unused from one sweep to the next is freed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Room in each size class for the other fields of a message whose large field has a round size.
const HEADROOM_BYTES: usize = 8 * 1024;

static POOL: Mutex<Pool> = Mutex::new(Pool::new());

/// Returns the capacity of a buffer for so many bytes. There are four classes for each doubling of the size.
pub fn size_class(bytes: usize) -> usize {
    let round = bytes.saturating_sub(HEADROOM_BYTES).max(LARGE_REQUEST_BYTES);
    round.next_multiple_of(1 << (round.ilog2() - 2)) + HEADROOM_BYTES
}

/// As [`Vec::reserve`], but a large buffer gets a size class, and is a spare buffer if there is one.
pub fn reserve(buffer: &mut Vec<u8>, additional: usize) {
    let needed = buffer.len() + additional;
    if needed <= buffer.capacity() || additional < LARGE_REQUEST_BYTES {
        return buffer.reserve(additional);
    }
    // Growth stays geometric, for a message with many large fields.
    let capacity = size_class(needed.max(2 * buffer.len()));
    let Some(mut spare) = pool().take(capacity) else { return buffer.reserve_exact(capacity - buffer.len()) };
    spare.extend_from_slice(buffer);
    *buffer = spare;
}

/// Returns an empty spare buffer for a message whose length a peer has only declared. It never allocates.
///
/// Keep the loan until the message has arrived. The pool is not refilled in its place, so all peers that stop within their messages
/// together hold no more than [`SPARE_BYTES_MAX`].
pub fn borrow(declared_bytes: usize) -> Option<(Vec<u8>, Loan)> {
    let capacity = size_class(declared_bytes.min(SPARE_BYTES_MAX));
    let mut pool = pool();
    let buffer = pool.take(capacity)?;
    pool.lent_bytes += capacity;
    Some((buffer, Loan(capacity as u32)))
}

/// Counts a [borrowed](borrow) buffer towards [`SPARE_BYTES_MAX`] until it is dropped. The default counts nothing.
#[derive(Debug, Default)]
pub struct Loan(u32);

impl Drop for Loan {
    #[inline]
    fn drop(&mut self) {
        if self.0 > 0 {
            pool().lent_bytes -= self.0 as usize;
        }
    }
}

/// A shared buffer that becomes a spare one when its last clone is dropped. `Bytes::from_owner` takes it.
#[derive(Clone)]
pub struct Recycled(Arc<Returning>);

impl Recycled {
    /// Shares the buffer.
    pub fn new(buffer: Vec<u8>) -> Self {
        Self(Arc::new(Returning(buffer)))
    }

    /// Returns the bytes from `start` on. They stay in their allocation, unless there are none or a clone still uses it.
    pub fn into_rest(mut self, start: usize) -> Vec<u8> {
        match Arc::get_mut(&mut self.0) {
            Some(Returning(buffer)) if start < buffer.len() => {
                buffer.drain(..start);
                std::mem::take(buffer)
            }
            _ => self.as_ref().get(start..).unwrap_or_default().to_vec(),
        }
    }
}

impl AsRef<[u8]> for Recycled {
    fn as_ref(&self) -> &[u8] {
        &self.0.0
    }
}

struct Returning(Vec<u8>);

impl Drop for Returning {
    fn drop(&mut self) {
        if self.0.capacity() != size_class(self.0.capacity()) {
            return;
        }
        let mut pool = pool();
        pool.has_sweeper = pool.has_sweeper || thread::Builder::new().name("rpc-buffers".into()).spawn(sweep).is_ok();
        if pool.has_sweeper {
            let evicted = pool.keep(std::mem::take(&mut self.0));
            // Freeing a large buffer takes a system call, for which no other thread should wait.
            drop(pool);
            drop(evicted);
        }
    }
}

/// Frees unused buffers, until none is left.
fn sweep() {
    let mut has_buffers = true;
    while has_buffers {
        thread::sleep(SWEEP_INTERVAL);
        let mut pool = pool();
        let unused = pool.take_unused();
        has_buffers = !pool.spares.is_empty();
        pool.has_sweeper = has_buffers;
        drop(pool);
        drop(unused);
    }
}

fn pool() -> MutexGuard<'static, Pool> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Pool {
    /// Oldest first.
    spares: VecDeque<Spare>,
    lent_bytes: usize,
    has_sweeper: bool,
}

struct Spare {
    buffer: Vec<u8>,
    is_swept: bool,
}

impl Pool {
    const fn new() -> Self {
        Self { spares: VecDeque::new(), lent_bytes: 0, has_sweeper: false }
    }

    /// Takes the newest buffer of a class, which is the most likely to be in the processor's cache.
    fn take(&mut self, capacity: usize) -> Option<Vec<u8>> {
        let position = self.spares.iter().rposition(|spare| spare.buffer.capacity() == capacity)?;
        self.spares.remove(position).map(|spare| spare.buffer)
    }

    /// Adds a buffer, and returns the oldest buffers for which there is no room any more.
    fn keep(&mut self, mut buffer: Vec<u8>) -> Vec<Spare> {
        buffer.clear();
        self.spares.push_back(Spare { buffer, is_swept: false });
        let mut bytes = self.lent_bytes;
        let fitting = self.spares.iter().rev().take(SPARE_BUFFERS_MAX).take_while(|spare| {
            bytes += spare.buffer.capacity();
            bytes <= SPARE_BYTES_MAX
        });
        let excess = self.spares.len() - fitting.count();
        self.spares.drain(..excess).collect()
    }

    /// Takes the buffers that were already spare at the previous sweep.
    fn take_unused(&mut self) -> Vec<Spare> {
        let count = self.spares.iter().take_while(|spare| spare.is_swept).count();
        self.spares.iter_mut().for_each(|spare| spare.is_swept = true);
        self.spares.drain(..count).collect()
    }
}
