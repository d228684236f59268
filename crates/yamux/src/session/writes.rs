//! Tracks the writes to a session's connection. Their progress decides how much data goes into the next write, and
//! shows that the peer is still reading.

use super::{Session, StreamKey};
use crate::config::WRITE_TIMEOUT;
use crate::window::INITIAL_WINDOW_BYTES;
use proconsul_flow::BatchSize;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// State that is allocated only once a session carries a large transfer, or its socket does not accept a whole write. Most sessions never
/// need it.
pub(super) struct BulkWrites {
    pub(super) batch: BatchSize,
    /// The round-robin queue of streams that have unsent data and flow-control credit.
    /// [`send_deferred`](super::send::BatchingExt::send_deferred) sends one frame for each.
    pub(super) deferred: VecDeque<StreamKey>,
    /// The last write was incomplete.
    is_blocked: bool,
    /// The latest time at which the socket accepted more bytes after an incomplete write, which shows that the peer is reading.
    last_progress: Option<Instant>,
    /// The session's clock at the last write.
    pub(super) last_output: Instant,
}

impl<T> Session<T> {
    /// Returns the latest time at which the peer showed that it is alive: it sent bytes, or the socket accepted more bytes after its send
    /// buffer had been full.
    pub(super) fn last_sign_of_life(&self) -> Instant {
        let last_progress = self.transfers.as_ref().and_then(|transfers| transfers.last_progress);
        last_progress.map_or(self.last_input, |progress| progress.max(self.last_input))
    }

    /// Returns the amount of data to put into one write to the connection.
    ///
    /// A session that interleaves its streams' frames starts with a small amount. In any other session, a stream's
    /// first write may fill its whole window.
    #[inline]
    pub(super) fn batch(&self) -> BatchSize {
        match &self.transfers {
            Some(transfers) => transfers.batch,
            None if self.defers_large_writes => BatchSize::default(),
            None => BatchSize::new(INITIAL_WINDOW_BYTES as usize),
        }
    }

    #[inline]
    pub(super) fn transfers(&mut self) -> &mut BulkWrites {
        let (batch, last_output) = (self.batch(), self.clock);
        self.transfers.get_or_insert_with(|| {
            Box::new(BulkWrites {
                batch,
                deferred: VecDeque::new(),
                is_blocked: false,
                last_progress: None,
                last_output,
            })
        })
    }
}

/// Extra methods of a [`Session`] with which its owner reports how many bytes each socket write accepted, and learns how long a write may
/// stall.
pub trait WritesExt {
    /// Records an attempt to write: the connection has taken `written` bytes, and has left `unwritten` bytes. Call it
    /// after each write, and write after each [`handle_timeout`](Session::handle_timeout). `now` is called only if bytes
    /// wait or have waited.
    fn after_write(&mut self, written: usize, unwritten: usize, now: impl Fn() -> Instant);

    /// Returns how long a write may stall, or `None` if the user has set `write_timeout` below the default.
    ///
    /// The limit is the keepalive interval plus the wait for a pong, or only that wait without a keepalive. It is never
    /// less than `write_timeout`.
    ///
    /// The limit is generous because a stalled write does not prove that the peer has stopped reading. After a link has
    /// slowed down or dropped out, TCP accepts nothing until it has delivered the bytes in flight. Input from the peer
    /// does not extend the limit.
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
            // Only progress on a full connection proves that the peer is alive. A socket with free buffer space accepts
            // bytes either way.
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
