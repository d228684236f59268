//! Sizes the batches of data that a connection hands to its socket.
//!
//! Once bytes are framed for the socket, nothing can overtake them, so a small call waits behind all of them. A batch
//! of 256 KiB delays that call by two seconds at 1 Mbit/s, but batches of one frame would cost a fast link many system
//! calls. So a batch is about as large as the socket accepts in a short time, like a segment in Linux's TSO autosizing.
//! The batch size controls neither the sending rate nor the bytes in flight, which are left to TCP.
use std::time::{Duration, Instant};

/// The default size of a connection's first batch of output, and the size after a batch that the socket was slow to
/// accept. It is one HTTP/2 frame.
const BATCH_BYTES_MIN: usize = 16 << 10;
/// The maximum size of a batch, which is the data that a connection hands to its socket at once.
const BATCH_BYTES_MAX: u32 = 512 << 10;
/// If a batch of output waits longer than this for the socket to accept it, the link counts as slow and the batch size drops to its
/// minimum.
const WAIT_MAX: Duration = Duration::from_millis(10);

/// The size of a connection's next batch of data. The owner of the socket reports each write.
#[derive(Clone, Copy, Debug)]
pub struct BatchSize {
    bytes: u32,
    limit: u32,
    /// The bytes of the last batch that the socket has not accepted yet, and the time at which they began to wait.
    waiting: Option<(u32, Instant)>,
}

impl Default for BatchSize {
    fn default() -> Self {
        Self::new(BATCH_BYTES_MIN)
    }
}

impl BatchSize {
    /// Starts with batches of `bytes`, clamped to the range from 16 KiB to 512 KiB.
    pub fn new(bytes: usize) -> Self {
        let bytes = saturated(bytes.max(BATCH_BYTES_MIN)).min(BATCH_BYTES_MAX);
        Self { bytes, limit: bytes, waiting: None }
    }

    /// Returns how many bytes of data the connection should hand to its socket at once.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Returns the length of unwritten output at which the connection must stop adding data frames.
    ///
    /// The next batch may be added as soon as the socket has accepted the previous batch. It does not wait until the
    /// output is empty, because the output of a connection with many small calls may never be empty.
    #[inline]
    pub fn output_limit(&self) -> usize {
        self.limit as usize
    }

    /// Records an attempt to write: the socket has taken `written` bytes, and has left `unwritten` bytes. `now` is
    /// called only if bytes wait or have waited.
    #[inline]
    pub fn after_write(&mut self, written: usize, unwritten: usize, now: impl FnOnce() -> Instant) {
        let (written, unwritten) = (saturated(written), saturated(unwritten));
        let was_full = written.saturating_add(unwritten) >= self.limit;
        self.limit = self.limit.saturating_sub(written);
        let mut is_slow = false;
        if let Some((left, since)) = &mut self.waiting {
            is_slow = now().saturating_duration_since(*since) > WAIT_MAX;
            if is_slow {
                self.bytes = BATCH_BYTES_MIN as u32;
            }
            *left = left.saturating_sub(written).min(unwritten);
            if *left > 0 {
                return;
            }
            self.waiting = None;
        } else if unwritten > 0 {
            self.waiting = Some((unwritten, now()));
            return;
        }
        // Only a full batch that left quickly is evidence that the link can take more.
        if was_full && !is_slow {
            // Grow by only a quarter. Even on a slow link the kernel accepts up to 64 KiB at once, and with faster
            // growth the batch after such a burst would be just as large.
            self.bytes = (self.bytes + self.bytes / 4).min(BATCH_BYTES_MAX);
        }
        self.limit = unwritten.saturating_add(self.bytes);
    }
}

#[inline]
fn saturated(bytes: usize) -> u32 {
    bytes.try_into().unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: usize = 1024;

    /// Writes one whole batch, of which the last byte waits for the socket for this time.
    fn write_batch(batch: &mut BatchSize, wait: Duration) {
        let start = Instant::now();
        batch.after_write(batch.bytes() - 1, 1, || start);
        assert!(batch.output_limit() <= 1, "no data is added while a batch waits");
        batch.after_write(1, 0, || start + wait);
    }

    #[test]
    fn full_batches_grow_until_one_is_slow() {
        let mut batch = BatchSize::default();
        for _ in 0..3 {
            write_batch(&mut batch, WAIT_MAX);
        }
        assert_eq!(batch.bytes() / KIB, 31);
        for _ in 0..20 {
            write_batch(&mut batch, Duration::ZERO);
        }
        assert_eq!((batch.bytes(), batch.output_limit()), (512 * KIB, 512 * KIB));
        write_batch(&mut batch, 2 * WAIT_MAX);
        assert_eq!((batch.bytes(), batch.output_limit()), (BATCH_BYTES_MIN, BATCH_BYTES_MIN));
    }

    #[test]
    fn small_writes_say_nothing_about_the_link_and_read_no_clock() {
        let mut batch = BatchSize::default();
        for _ in 0..1000 {
            batch.after_write(KIB, 0, || unreachable!("nothing has waited"));
        }
        assert_eq!((batch.bytes(), batch.output_limit()), (BATCH_BYTES_MIN, BATCH_BYTES_MIN));
    }

    #[test]
    fn data_gets_its_turn_although_small_calls_keep_the_output_long() {
        let (mut batch, start) = (BatchSize::default(), Instant::now());
        batch.after_write(20 * KIB, 100 * KIB, || start);
        batch.after_write(60 * KIB, 100 * KIB, || start);
        assert_eq!(batch.output_limit(), 0);
        batch.after_write(40 * KIB, 100 * KIB, || start + Duration::from_secs(1));
        assert_eq!(batch.output_limit(), 100 * KIB + BATCH_BYTES_MIN);
    }
}
