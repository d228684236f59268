//! Tracks how fast each stream of a connection is read, and sizes the streams' receive windows accordingly, within one
//! memory budget.
use std::time::{Duration, Instant};

use crate::{BUDGET_BYTES, REMEMBERED_BYTES_MAX, WINDOW_BYTES_MAX, flight::FirstFlight, rule::resized};

/// A stream's read rate, from which its receive window is sized, is measured in steps of this size. Small calls thus need no clock or
/// state.
const STEP_BYTES: u32 = 16 * 1024;
/// The shortest round-trip time at which the receive windows of streaming calls adapt to their read rate.
///
/// Below it, even the smallest initial window carries a gigabyte a second. A unary reply's window still adapts, as if the round trip were
/// this long, because each window update that it needs costs both sides a wake-up.
const ROUND_TRIP_MICROS_MIN: u32 = 250;
/// Round trips are capped at this value. A longer one is assumed to come from a queue on a slow link, and larger
/// windows would only lengthen that queue.
const ROUND_TRIP_MICROS_MAX: u32 = 1_000_000;
const UNKNOWN: u32 = u32::MAX;
/// A measurement of a slow reader's rate ends after this many round trips, but no sooner than [`SAMPLE_TIME_MIN`].
const SAMPLE_ROUND_TRIPS: u32 = 4;
const SAMPLE_TIME_MIN: Duration = Duration::from_millis(500);
/// The part of a connection's memory budget for receive windows that is kept for streams whose measured read rates need larger windows.
///
/// A window is raised to the caller's minimum size ([`ReaderProgress::least`]) only while this much is left, both of that budget and of the
/// server's limit on window growth ([`ReaderProgress::allowance`]).
const RESERVED_BYTES: usize = BUDGET_BYTES / 2;
/// When a connection's last large transfer ends, its vector of per-stream rate measurements is shrunk to this capacity.
const IDLE_CAPACITY: usize = 4;

/// The sizes of the receive windows of one connection's streams.
///
/// ```
/// use proconsul_flow::{ReaderProgress, ReceiveWindows};
/// use std::time::{Duration, Instant};
///
/// let (stream, initial, now) = (1, 256 << 10, Instant::now());
/// let mut windows = ReceiveWindows::default();
/// windows.observe_round_trip(Duration::from_millis(80));
/// // The reader takes a whole window at once, in two halves.
/// for outstanding in [initial / 2, 0] {
///     if let Some(bytes) = windows.measurable(initial / 2, outstanding, false) {
///         let (unread, allowance) = (outstanding as usize, usize::MAX);
///         let (is_reply, is_used_up, least) = (false, false, 0);
///         windows.record(ReaderProgress { stream, bytes, initial, outstanding, unread, allowance, is_reply, is_used_up, least, now });
///     }
/// }
/// assert_eq!(windows.size(stream, initial), 1 << 20);
/// ```
#[derive(Debug)]
pub struct ReceiveWindows {
    /// The shortest round trip so far. The minimum is used because longer samples include queueing delay.
    round_trip_micros: u32,
    transfers: Option<Box<Transfers>>,
}

/// The progress of a stream's reader. All sizes are in bytes.
#[derive(Clone, Copy, Debug)]
pub struct ReaderProgress {
    /// The stream's identifier.
    pub stream: u32,
    /// The number of bytes that were read, rounded to steps of 16 KiB by [`ReceiveWindows::measurable`].
    pub bytes: u32,
    /// The size of a window that has not grown.
    pub initial: u32,
    /// The stream's unread bytes plus the bytes that its peer may still send.
    pub outstanding: u32,
    /// The unread bytes of the whole connection.
    pub unread: usize,
    /// The limit on the flow-control credit that all the connection's streams may grant beyond their initial windows. A server derives it
    /// from its available memory.
    pub allowance: usize,
    /// True if the bytes belong to one message that is sent and read without pauses. A low rate then shows that the
    /// link is slow, and not the application.
    pub is_reply: bool,
    /// True if the peer has exhausted the stream's window.
    pub is_used_up: bool,
    /// A minimum size for the window that applies whatever the measured rate.
    ///
    /// A receiver that is short of CPU would otherwise mistake its own pauses for a slow link. The minimum applies only
    /// if the window has been exhausted or has grown before, at least one initial window of data has been read, and
    /// memory is ample. On a slow link a window is never exhausted and never grows, so the minimum queues no further
    /// data in front of small calls there.
    pub least: u32,
    /// The time of the read.
    pub now: Instant,
}

#[derive(Debug, Default)]
struct Transfers {
    /// The read-rate measurements of the connection's streams, sorted by stream ID. The limit on concurrent streams also limits this list.
    streams: Vec<Transfer>,
    /// The largest size to which a receive window on this connection has grown. Later streams grow to it in one step. It is lowered when a
    /// reply arrives too slowly for its window.
    learnt: u32,
    /// The receive window that lets a reply flow without a stall until its first window update, as measured on an earlier reply. It is
    /// `None` until then.
    sufficient: Option<u32>,
    /// The total bytes by which the streams' windows exceed their initial size. `promised` is the corresponding total
    /// of the credit that the peer holds.
    growth: usize,
    promised: usize,
}

/// The measurements of a stream from which at least [`STEP_BYTES`] have been read.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    stream: u32,
    /// Bytes by which the window exceeds the initial size.
    growth: u32,
    /// The credit that the peer holds beyond the initial window. It exceeds `growth` after the window has shrunk,
    /// because granted credit cannot be taken back.
    promised: u32,
    /// All bytes that have been read. The sum saturates.
    read_bytes: u32,
    /// True if the window, rather than the link, has limited the sender at some time.
    has_limited: bool,
    sample_bytes: u32,
    sample_began: Instant,
    /// Counts the bytes that arrive within one round-trip time of a reply's first read. It is `None` afterwards, and for streaming calls.
    first_flight: Option<FirstFlight>,
}

impl Default for ReceiveWindows {
    fn default() -> Self {
        Self { round_trip_micros: UNKNOWN, transfers: None }
    }
}

impl ReceiveWindows {
    /// Records a round-trip sample: the time from a frame to its acknowledgement. Windows stay fixed until there is
    /// one.
    pub fn observe_round_trip(&mut self, time: Duration) {
        let micros = time.as_micros().min(ROUND_TRIP_MICROS_MAX.into()) as u32;
        self.round_trip_micros = self.round_trip_micros.min(micros);
    }

    /// Returns true once a round trip has been observed.
    #[inline]
    pub fn knows_round_trip(&self) -> bool {
        self.round_trip_micros != UNKNOWN
    }

    /// Returns the current size of a stream's window. A window update restores the peer's credit to this size.
    #[inline]
    pub fn size(&self, stream: u32, initial: u32) -> u32 {
        let Some(transfers) = self.transfers.as_ref().filter(|transfers| transfers.growth > 0) else { return initial };
        transfers.find(stream).map_or(initial, |place| transfers.streams[place].size(initial))
    }

    /// Returns the receive window with which a new response should start, based on earlier transfers. `unread` is the number of unread
    /// bytes on the connection.
    #[inline]
    pub fn remembered(&self, initial: u32, unread: usize) -> u32 {
        match &self.transfers {
            Some(transfers) if unread < BUDGET_BYTES => {
                transfers.learnt.min(transfers.sufficient.unwrap_or(u32::MAX)).min(REMEMBERED_BYTES_MAX).max(initial)
            }
            _ => initial,
        }
    }

    /// Returns the credit that all streams together have granted beyond their initial windows.
    #[inline]
    pub fn promised(&self) -> usize {
        self.transfers.as_ref().map_or(0, |transfers| transfers.promised)
    }

    /// Rounds a read of `read` bytes to steps of 16 KiB, for the rate measurement in [`record`](Self::record). Returns `None` if there is
    /// nothing to record.
    ///
    /// `outstanding` is the stream's unread bytes plus the peer's remaining credit, after the read. Each read lowers it, and counts as one
    /// step for each multiple of 16 KiB that it passes. That adds up small reads without a counter for each stream. Nothing is recorded
    /// while the round-trip time is unknown, or for a streaming call if that time is very short.
    #[inline]
    pub fn measurable(&self, read: u32, outstanding: u32, is_reply: bool) -> Option<u32> {
        if !self.knows_round_trip() || self.round_trip_micros < ROUND_TRIP_MICROS_MIN && !is_reply {
            return None;
        }
        let steps = outstanding.saturating_add(read).div_ceil(STEP_BYTES) - outstanding.div_ceil(STEP_BYTES);
        (steps > 0).then(|| steps.saturating_mul(STEP_BYTES))
    }

    /// Adds a read to the measurement of its stream's read rate. Once enough bytes or time have been measured, it resizes the stream's
    /// receive window.
    pub fn record(&mut self, progress: ReaderProgress) {
        let round_trip = Duration::from_micros(self.round_trip_micros.max(ROUND_TRIP_MICROS_MIN).into());
        self.transfers.get_or_insert_default().record(progress, round_trip);
    }

    /// Forgets a stream whose transfer is over.
    #[inline]
    pub fn finish(&mut self, stream: u32) {
        if let Some(transfers) = &mut self.transfers {
            transfers.remove(stream);
        }
    }
}

impl Transfers {
    fn find(&self, stream: u32) -> Result<usize, usize> {
        self.streams.binary_search_by_key(&stream, |transfer| transfer.stream)
    }

    fn record(&mut self, progress: ReaderProgress, round_trip: Duration) {
        let ReaderProgress { stream, bytes, initial, is_used_up, least, now, .. } = progress;
        let place = match self.find(stream) {
            Ok(place) => place,
            Err(place) => {
                let transfer = Transfer {
                    stream,
                    growth: 0,
                    promised: 0,
                    read_bytes: bytes,
                    has_limited: is_used_up,
                    sample_bytes: 0,
                    sample_began: now,
                    first_flight: progress.is_reply.then(|| FirstFlight::new(now)),
                };
                self.streams.insert(place, transfer);
                // This is the stream's first read, so its rate is unknown. But if the read consumed half of the receive window or more, the
                // second read is a round trip away. So grow the window now, to the size that earlier streams on this connection reached.
                if bytes >= initial / 2 {
                    self.resize(place, self.learnt, progress, round_trip);
                }
                return;
            }
        };
        let is_ample = self.room(progress) >= RESERVED_BYTES;
        let transfer = &mut self.streams[place];
        if let Some(flight) = transfer.first_flight.take_if(|flight| !flight.add(bytes, now, round_trip)) {
            self.sufficient = flight.sufficient_window(initial, round_trip).or(self.sufficient);
        }
        transfer.read_bytes = transfer.read_bytes.saturating_add(bytes);
        transfer.has_limited |= is_used_up || transfer.growth > 0;
        transfer.sample_bytes = transfer.sample_bytes.saturating_add(bytes);
        let (size, elapsed) = (transfer.size(initial), now.saturating_duration_since(transfer.sample_began));
        // Keep measuring the read rate until a quarter of the current window (at least half of the initial one) has been read, or the time
        // is up. Only one measurement in four then includes the sender's wait for a window update.
        if transfer.sample_bytes < (size / 4).max(initial / 2) && elapsed < sample_time(round_trip) {
            return;
        }
        let least = if is_ample && transfer.has_limited && transfer.read_bytes >= initial { least } else { 0 };
        let wanted = resized(size, transfer.sample_bytes, elapsed, round_trip).max(least);
        (transfer.sample_bytes, transfer.sample_began) = (0, now);
        // A slow reply shows that the link has become slower. So lower `learnt`, the window size to which later streams jump, by at most
        // half for each measurement.
        if wanted < size && progress.is_reply {
            self.learnt = self.learnt.min(wanted.max(self.learnt / 2));
        }
        self.resize(place, if wanted > size { wanted.max(self.learnt) } else { wanted }, progress, round_trip);
    }

    /// Resizes a stream's receive window to `wanted`, as far as the connection's memory budget allows. One call takes at most half of what
    /// is left of that budget.
    fn resize(&mut self, place: usize, wanted: u32, progress: ReaderProgress, round_trip: Duration) {
        let Transfer { growth: before, promised, .. } = self.streams[place];
        let wanted = wanted.saturating_sub(progress.initial);
        if wanted > 0 && self.budget_left(progress) / 2 <= wanted.saturating_sub(before) as usize {
            self.reclaim_idle(progress.now, 2 * sample_time(round_trip));
        }
        // `growth` is how far the window exceeds its initial size. If the connection's memory budget is exhausted, halve it. Otherwise
        // leave at least half of the remaining budget to the other streams.
        let growth = match self.room(progress) {
            0 => wanted.min(before / 2),
            left => wanted.min(before + (left / 2) as u32),
        };
        let transfer = &mut self.streams[place];
        transfer.growth = growth;
        transfer.promised = promised.min(progress.outstanding.saturating_sub(progress.initial)).max(growth);
        self.growth = self.growth + growth as usize - before as usize;
        self.promised = self.promised + transfer.promised as usize - promised as usize;
        let bytes = transfer.size(progress.initial);
        if growth > before {
            self.learnt = self.learnt.max(bytes);
        }
        #[cfg(feature = "tracing")]
        if growth != before {
            tracing::debug!(stream = progress.stream, bytes, ?round_trip, "a receive window has changed its size");
        }
    }

    /// Returns the bytes by which all windows together may still grow.
    fn room(&self, progress: ReaderProgress) -> usize {
        self.budget_left(progress).min(progress.allowance.saturating_sub(self.promised))
    }

    fn budget_left(&self, progress: ReaderProgress) -> usize {
        BUDGET_BYTES.saturating_sub(progress.unread).saturating_sub(self.growth)
    }

    /// Shrinks the windows of idle streams to their initial size, which returns their growth to the connection's memory
    /// budget. Their unread bytes still count against that budget.
    fn reclaim_idle(&mut self, now: Instant, idle_time: Duration) {
        for transfer in self.streams.iter_mut().filter(|transfer| transfer.growth > 0) {
            if now.saturating_duration_since(transfer.sample_began) >= idle_time {
                self.growth -= std::mem::take(&mut transfer.growth) as usize;
            }
        }
    }

    fn remove(&mut self, stream: u32) {
        let Ok(place) = self.find(stream) else { return };
        let transfer = self.streams.remove(place);
        self.growth -= transfer.growth as usize;
        self.promised -= transfer.promised as usize;
        if self.streams.is_empty() {
            self.streams.shrink_to(IDLE_CAPACITY);
        }
    }
}

impl Transfer {
    fn size(&self, initial: u32) -> u32 {
        initial + self.growth.min(WINDOW_BYTES_MAX.saturating_sub(initial))
    }
}

fn sample_time(round_trip: Duration) -> Duration {
    (round_trip * SAMPLE_ROUND_TRIPS).max(SAMPLE_TIME_MIN)
}
