//! Reuses the buffers of large messages.
//!
//! The messages of a connection are interleaved, so several large buffers are in use at once, and are freed at about the same time. glibc's
//! allocator then returns their pages to the kernel, and the next messages pay a page fault for every 4 KiB. Those faults cost more than
//! all the copying of a message. So the process caches such buffers for a second or two, up to [`SPARE_BYTES_MAX`] in total. A cached
//! buffer is called a *spare* buffer.
//!
//! Capacities are rounded up by [`size_class`]. A buffer with any other capacity is not cached, because no lookup would ever match it.
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

use crate::LARGE_REQUEST_BYTES;

/// The limit on the total capacity of the large message buffers that the process caches for reuse.
///
/// Buffers that were [taken](borrow) for messages that are still arriving count too. It equals eight requests of the maximum size.
pub const SPARE_BYTES_MAX: usize = 128 << 20;

/// Limit on the number of cached buffers, which keeps the linear search for a buffer short.
const SPARE_BUFFERS_MAX: usize = 64;

/// Time between two sweeps of the buffer cache. A cached buffer that stays unused from one sweep to the next is freed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Extra capacity in each size class of cached buffers. A message often has one large field of a round size, such as 1 MiB, and its other
/// fields should not push it into the next class.
const HEADROOM_BYTES: usize = 7 * 1024;

static POOL: Mutex<Pool> = Mutex::new(Pool::new());

/// Rounds `bytes` up to a size class, which is a capacity that the buffer cache uses. There are four classes for each doubling of the size.
pub fn size_class(bytes: usize) -> usize {
    let round = bytes.saturating_sub(HEADROOM_BYTES).max(LARGE_REQUEST_BYTES);
    round.next_multiple_of(1 << (round.ilog2() - 2)) + HEADROOM_BYTES
}

/// Like [`Vec::reserve`], but a large reservation is rounded up to a size class, and reuses a cached buffer of that class if there is one.
pub fn reserve(buffer: &mut Vec<u8>, additional: usize) {
    let needed = buffer.len() + additional;
    if needed <= buffer.capacity() || additional < LARGE_REQUEST_BYTES {
        return buffer.reserve(additional);
    }
    // At least double the size, so that a message with many large fields is not copied again for each field.
    let capacity = size_class(needed.max(2 * buffer.len()));
    let Some(mut spare) = take(capacity, 0) else { return buffer.reserve_exact(capacity - buffer.len()) };
    spare.extend_from_slice(buffer);
    *buffer = spare;
}

/// Takes an empty buffer from the cache for a message whose length a peer has declared, but whose bytes have not all arrived. It never
/// allocates, and returns `None` if no cached buffer fits.
///
/// Keep the [`Loan`] until the whole message has arrived. Until then, the buffer still counts towards the cache's limit. So peers that
/// declare large messages and then stall can together pin no more than [`SPARE_BYTES_MAX`].
pub fn borrow(declared_bytes: usize) -> Option<(Vec<u8>, Loan)> {
    let capacity = (declared_bytes <= SPARE_BYTES_MAX).then(|| size_class(declared_bytes))?;
    Some((take(capacity, capacity)?, Loan(capacity as u32)))
}

/// A guard that counts a [borrowed](borrow) buffer towards [`SPARE_BYTES_MAX`] until the guard is dropped. The default value counts
/// nothing.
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

/// A reference-counted buffer that returns to the buffer cache when its last clone is dropped. It can be passed to `Bytes::from_owner`.
#[derive(Clone)]
pub struct Recycled(Arc<Returning>);

impl Recycled {
    /// Wraps `buffer` so that clones share it without copying, and the last clone offers it to the buffer cache when it is dropped.
    pub fn new(buffer: Vec<u8>) -> Self {
        Self(Arc::new(Returning(buffer)))
    }

    /// Returns the bytes from `start` to the end. The allocation is reused, unless that range is empty or a clone still shares the buffer.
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
        recycle(std::mem::take(&mut self.0));
    }
}

/// Puts a buffer into the cache if its capacity is exactly a size class, and frees it otherwise.
#[inline]
pub fn recycle(buffer: Vec<u8>) {
    if buffer.capacity() > LARGE_REQUEST_BYTES && buffer.capacity() == size_class(buffer.capacity()) {
        keep(buffer);
    }
}

fn keep(buffer: Vec<u8>) {
    let mut pool = pool();
    pool.has_sweeper = pool.has_sweeper || thread::Builder::new().name("rpc-buffers".into()).spawn(sweep).is_ok();
    if pool.has_sweeper {
        let evicted = pool.keep(buffer);
        // Unlock first: freeing a large buffer takes a system call, and other threads should not wait for it.
        drop(pool);
        drop(evicted);
    }
}

/// Takes a buffer of this capacity from the cache. `lent_bytes` of it keep counting towards the cache's size limit.
///
/// On a cache miss, it frees some old buffers instead, to make up for the memory that the caller is about to allocate.
fn take(capacity: usize, lent_bytes: usize) -> Option<Vec<u8>> {
    let taken = pool().take(capacity, lent_bytes);
    taken.ok()
}

/// The body of the sweeper thread. It periodically frees the buffers that have stayed unused, and exits when the cache is empty.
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
    /// The cached buffers, the oldest first.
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

    /// Takes the newest cached buffer of exactly this capacity, which is the most likely to be in the processor's cache.
    ///
    /// On a miss, it evicts the oldest buffers, up to twice `capacity` in total, and returns them in `Err` for the caller to free outside
    /// the lock. Evicting keeps messages of many sizes from piling up buffers of every size. The limit keeps a small message from evicting
    /// the buffer of a large message.
    fn take(&mut self, capacity: usize, lent_bytes: usize) -> Result<Vec<u8>, Vec<Spare>> {
        let position = self.spares.iter().rposition(|spare| spare.buffer.capacity() == capacity);
        let Some(spare) = position.and_then(|position| self.spares.remove(position)) else {
            let count = count_within(self.spares.iter(), 2 * capacity);
            return Err(self.spares.drain(..count).collect());
        };
        self.lent_bytes += lent_bytes;
        Ok(spare.buffer)
    }

    /// Adds a buffer to the cache. Evicts and returns the oldest buffers if the cache then exceeds its limits.
    fn keep(&mut self, mut buffer: Vec<u8>) -> Vec<Spare> {
        buffer.clear();
        self.spares.push_back(Spare { buffer, is_swept: false });
        let newest = self.spares.iter().rev().take(SPARE_BUFFERS_MAX);
        let excess = self.spares.len() - count_within(newest, SPARE_BYTES_MAX - self.lent_bytes);
        self.spares.drain(..excess).collect()
    }

    /// Removes and returns the buffers that have been in the cache since the previous sweep, and marks the others for the next sweep.
    fn take_unused(&mut self) -> Vec<Spare> {
        let count = self.spares.iter().take_while(|spare| spare.is_swept).count();
        self.spares.iter_mut().for_each(|spare| spare.is_swept = true);
        self.spares.drain(..count).collect()
    }
}

/// Returns the length of the longest prefix of `spares` whose total capacity is at most `bytes_max`.
fn count_within<'p>(spares: impl Iterator<Item = &'p Spare>, bytes_max: usize) -> usize {
    let sums = spares.scan(0, |sum, spare| {
        *sum += spare.buffer.capacity();
        Some(*sum)
    });
    sums.take_while(|sum| *sum <= bytes_max).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn pool_of(capacities: &[usize]) -> Pool {
        let mut pool = Pool::new();
        capacities.iter().for_each(|capacity| drop(pool.keep(Vec::with_capacity(*capacity))));
        pool
    }

    fn capacities(pool: &Pool) -> Vec<usize> {
        pool.spares.iter().map(|spare| spare.buffer.capacity()).collect()
    }

    #[test]
    fn a_size_class_wastes_at_most_a_quarter_and_is_never_a_power_of_two() {
        for bytes in (LARGE_REQUEST_BYTES..20 * MIB).step_by(4093) {
            let class = size_class(bytes);
            assert!((bytes..=bytes + bytes / 4).contains(&class) && size_class(class) == class, "{bytes}");
            // A `Vec` that has grown by doubling has such a capacity, and must not be mistaken for a buffer of the cache.
            assert!(!class.is_power_of_two(), "{bytes}");
        }
    }

    #[test]
    fn spare_and_lent_buffers_together_stay_within_the_limit() {
        let quarter = SPARE_BYTES_MAX / 4;
        let mut pool = pool_of(&[quarter; 5]);
        assert_eq!(capacities(&pool), [quarter; 4]);
        let _lent = [(); 3].map(|()| pool.take(quarter, quarter).ok().unwrap());
        assert_eq!(pool.keep(Vec::with_capacity(quarter)).len(), 1);
        assert_eq!(capacities(&pool), [quarter]);
        assert_eq!(pool_of(&[1024; 2 * SPARE_BUFFERS_MAX]).spares.len(), SPARE_BUFFERS_MAX);
    }

    #[test]
    fn a_miss_evicts_old_buffers_of_about_its_own_size() {
        let mut pool = pool_of(&[8 * MIB, MIB, 2 * MIB]);
        assert!(pool.take(3 * MIB, 0).is_err_and(|evicted| evicted.is_empty()));
        assert!(pool.take(5 * MIB, 0).is_err());
        assert_eq!(capacities(&pool), [2 * MIB]);
    }

    #[test]
    fn a_buffer_is_freed_unless_it_was_used_since_the_previous_sweep() {
        let mut pool = pool_of(&[MIB, 2 * MIB]);
        assert!(pool.take_unused().is_empty());
        let used = pool.take(MIB, 0).ok().unwrap();
        pool.keep(used);
        assert_eq!(pool.take_unused().len(), 1);
        assert_eq!(capacities(&pool), [MIB]);
    }

    #[test]
    fn the_rest_of_a_buffer_is_copied_only_while_a_clone_uses_it() {
        let shared = Recycled::new(b"request".to_vec());
        let start = shared.as_ref().as_ptr();
        assert_eq!(shared.clone().into_rest(2), b"quest");
        assert_eq!(shared.as_ref(), b"request");
        let rest = shared.into_rest(2);
        assert_eq!((&rest[..], rest.as_ptr()), (&b"quest"[..], start));
    }
}
