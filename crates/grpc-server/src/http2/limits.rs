//! Limits on the memory and the work that a client can order.
use std::time::{Duration, Instant};

pub(crate) use proconsul_http2::flow::INITIAL_WINDOW_BYTES;

use super::frame::{ErrorCode, Violation};

/// Size of a request's headers at most, in bytes, metadata included.
pub const HEADER_LIST_BYTES_MAX: u32 = 1024 * 1024;
/// Calls that a client of Consul's ports may open and reset before the server sees them. One more ends the connection with
/// `ENHANCE_YOUR_CALM`.
pub const PENDING_RESETS_MAX: usize = 1024;

/// Size of a header block, encoded or decoded, beyond which the connection is closed. A smaller block that exceeds
/// [`HEADER_LIST_BYTES_MAX`] is decoded for its effect on the dynamic table, and only its request is rejected.
pub(super) const HEADER_BLOCK_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Memory of a header field beside its name and value: its places in the request's map and in the call's context, which both have spare
/// capacity, and up to four allocations.
pub(super) const FIELD_MEMORY_BYTES: usize = 256;
/// Memory of each request's headers that does not count towards [`LARGE_HEADERS_BYTES_MAX`].
pub(crate) const SMALL_HEADERS_BYTES: usize = 8 * 1024;
/// Memory of the headers of all open streams. HPACK expands one byte to 4 KiB, so the bytes received do not limit it.
pub(super) const LARGE_HEADERS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Decoded header bytes after which `Session::receive` returns, so that other connections get their turn.
pub(super) const DECODED_BYTES_PER_RECEIVE: usize = 512 * 1024;

/// Window of an application's stream while memory is short. It has room for the customary chunk of 64 KiB with the rest of its message,
/// which HTTP/2's own initial window would delay by a round trip.
pub(crate) const NARROW_WINDOW_BYTES: u32 = 65 * 1024;
/// Unread bytes of an application's connection from which on its streams have narrow windows. The growth of
/// its windows comes on top.
pub(super) const NARROW_FROM_UNREAD_BYTES: u32 = 16 * 1024 * 1024;
/// Largest receive window that can be set.
pub(crate) const WINDOW_BYTES_MAX: u32 = 64 * 1024 * 1024;
/// Default receive window of an application's connection. It limits only the bytes in flight, because it reopens as they arrive.
pub(crate) const APPLICATION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
/// Default receive window of each stream, and of a connection by Consul's rules.
pub(crate) const RECEIVE_WINDOW_BYTES: u32 = 1024 * 1024;
/// Request bytes of a connection that no handler has read yet. It is several windows, so that a call that does not read stalls no other.
pub(super) const UNREAD_BYTES_MAX: u32 = 8 * 1024 * 1024;
/// The same for an application, whose layers may queue many calls. Beyond it, calls that nobody has read get no window. A high
/// bound on the server's memory raises it.
pub(crate) const APPLICATION_UNREAD_BYTES_MAX: u32 = 256 * 1024 * 1024;

/// Unwritten output from which on no call begins. Data waits from here at the latest, and much earlier on a narrow link.
/// Calls that have begun still run up to their next data: a handler that is not polled would keep the locks that it shares with
/// other connections, and miss its deadline.
pub(crate) const BACKLOG_BYTES_STOP_SERVING: usize = 128 * 1024;

/// Frames a second that advance no call: settings, priorities, empty and unknown frames, and frames that cause a stream error.
pub(super) const WASTED_FRAMES_MAX: usize = 10_000;
/// Wasted frames that a ping counts as, unless it follows a frame of a response.
pub(super) const WASTED_FRAMES_PER_PING: usize = 10;
/// Streams that are remembered after the server has reset them, so that frames that were under way are ignored.
pub(super) const REMEMBERED_RESETS_MAX: usize = 256;

/// Period after which the counts of a [`FloodMeter`] start again.
const FLOOD_PERIOD: Duration = Duration::from_secs(1);

/// Counts the frames that cost the server work and advance no call.
#[derive(Debug)]
pub(super) struct FloodMeter {
    since: Instant,
    wasted_frames: usize,
    pending_resets: usize,
}

impl FloodMeter {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, wasted_frames: 0, pending_resets: 0 }
    }

    /// Starts a new period if the current period is over.
    pub(super) fn advance(&mut self, now: Instant) {
        if now.saturating_duration_since(self.since) >= FLOOD_PERIOD {
            *self = Self::new(now);
        }
    }

    /// Counts frames towards [`WASTED_FRAMES_MAX`].
    pub(super) fn waste(&mut self, frames: usize) -> Result<(), Violation> {
        self.wasted_frames += frames;
        if self.wasted_frames > WASTED_FRAMES_MAX {
            return Err(Violation::new(ErrorCode::EnhanceYourCalm, "too many frames that advance no call"));
        }
        Ok(())
    }

    /// Counts a stream that the client has reset before its call began.
    pub(super) fn reset_pending(&mut self) -> Result<(), Violation> {
        self.pending_resets += 1;
        if self.pending_resets > PENDING_RESETS_MAX {
            return Err(Violation::new(ErrorCode::EnhanceYourCalm, "too_many_resets"));
        }
        Ok(())
    }

    /// Forgives the resets so far, because a call begins.
    pub(super) fn call_begins(&mut self) {
        self.pending_resets = 0;
    }
}
