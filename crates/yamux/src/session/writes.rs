//! What a session learns from the writes to its connection: the size of its batches, and that the peer takes bytes.

use super::{Session, StreamKey};
use crate::config::WRITE_TIMEOUT;
use crate::window::INITIAL_WINDOW_BYTES;
use proconsul_flow::BatchSize;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// State of a session that has carried a large transfer, or has found its connection full. Most sessions never do.
pub(super) struct Transfers {
    pub(super) batch: BatchSize,
    /// Streams that have output and window, in the order of their turns in [`send_deferred`](super::send::BatchingExt::send_deferred).
    pub(super) deferred: VecDeque<StreamKey>,
    /// The last write has left bytes.
    is_blocked: bool,
    /// Latest time at which a full connection took more bytes.
    last_progress: Option<Instant>,
    /// The session's clock at the last write.
    pub(super) last_output: Instant,
}

impl<T> Session<T> {
    /// Returns the latest time at which the peer sent bytes, or took bytes that had waited for it.
    pub(super) fn last_sign_of_life(&self) -> Instant {
        let last_progress = self.transfers.as_ref().and_then(|transfers| transfers.last_progress);
        last_progress.map_or(self.last_input, |progress| progress.max(self.last_input))
    }

    /// A session that interleaves its frames begins with small batches. Otherwise a stream's first write may fill its window.
    #[inline]
    pub(super) fn batch(&self) -> BatchSize {
        match &self.transfers {
            Some(transfers) => transfers.batch,
            None if self.defers_large_writes => BatchSize::default(),
            None => BatchSize::new(INITIAL_WINDOW_BYTES as usize),
        }
    }

    #[inline]
    pub(super) fn transfers(&mut self) -> &mut Transfers {
        let (batch, last_output) = (self.batch(), self.clock);
        self.transfers.get_or_insert_with(|| {
            Box::new(Transfers {
                batch,
                deferred: VecDeque::new(),
                is_blocked: false,
                last_progress: None,
                last_output,
            })
        })
    }
}

/// The methods of a [`Session`] that follow the progress of its connection's writes.
pub trait WritesExt {
    /// Records an attempt to write: the connection has taken `written` bytes, and has left `unwritten` bytes. Call it
    /// after each write, and write after each [`handle_timeout`](Session::handle_timeout). `now` is called only if bytes
    /// wait or have waited.
    fn after_write(&mut self, written: usize, unwritten: usize, now: impl Fn() -> Instant);

    /// Returns the longest time without write progress, unless the user has shortened `write_timeout`. It is the keepalive's
    /// time, or without a keepalive the wait for a pong, and at least `write_timeout`.
    ///
    /// A stalled write does not show that the peer has stopped reading: after a link has narrowed or dropped out, TCP
    /// takes nothing until it has delivered the bytes in flight. The limit also holds for a peer that sends all the time.
    fn stall_limit(&self, write_timeout: Duration) -> Option<Duration>;
}

impl<T> WritesExt for Session<T> {
    #[inline]
    fn after_write(&mut self, written: usize, unwritten: usize, now: impl Fn() -> Instant) {
        let mut has_progressed = false;
        if self.transfers.is_some() || unwritten > 0 || written >= self.batch().bytes() {
            let clock = self.clock;
            let transfers = self.transfers();
            transfers.batch.after_write(written, unwritten, &now);
            transfers.last_output = clock;
            // A connection with room takes bytes whether or not the peer lives.
            has_progressed = std::mem::replace(&mut transfers.is_blocked, unwritten > 0) && written > 0;
            if has_progressed {
                transfers.last_progress = Some(now());
            }
        }
        self.follow_ping(written, unwritten, has_progressed);
    }

    fn stall_limit(&self, write_timeout: Duration) -> Option<Duration> {
        (write_timeout >= WRITE_TIMEOUT).then(|| self.keepalive_time().unwrap_or(self.patience()).max(write_timeout))
    }
}
