//! Limits on the memory and the work that a client can make the server spend.
use std::time::{Duration, Instant};

pub(crate) use proconsul_http2::flow::INITIAL_WINDOW_BYTES;

use super::frame::{ErrorCode, Violation};

/// The maximum size of a request's headers in bytes, including its metadata.
pub const HEADER_LIST_BYTES_MAX: u32 = 1024 * 1024;
/// The maximum number of streams that a client of Consul's ports may open and reset before their calls start.
///
/// One more closes the connection with `ENHANCE_YOUR_CALM`. This guards against the HTTP/2 rapid reset attack.
pub const PENDING_RESETS_MAX: usize = 1024;

/// Size of a header block, encoded or decoded, beyond which the connection is closed. A smaller block that exceeds
/// [`HEADER_LIST_BYTES_MAX`] is decoded for its effect on the dynamic table, and only its request is rejected.
pub(super) const HEADER_BLOCK_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The estimated memory of a header field in addition to its name and value. It covers the field's entries in the
/// request's header map and in the call's context, which both have spare capacity, and up to four allocations.
pub(super) const FIELD_MEMORY_BYTES: usize = 256;
/// The memory that a request's headers may use without counting towards the connection's limit of
/// [`LARGE_HEADERS_BYTES_MAX`], in bytes.
pub(crate) const SMALL_HEADERS_BYTES: usize = 8 * 1024;
/// The maximum memory for the headers of all open streams of a connection, not counting a small allowance for each
/// request.
///
/// HPACK can expand one byte to 4 KiB, so a limit on received bytes would not be enough.
pub(super) const LARGE_HEADERS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// `Session::receive` returns after decoding this many header bytes, so that other connections can run.
pub(super) const DECODED_BYTES_PER_RECEIVE: usize = 512 * 1024;

/// The reduced receive window of each stream while memory is short, on a server other than Consul's.
///
/// Streams commonly send chunks of 64 KiB. Such a chunk and its framing fit into this window, whereas HTTP/2's default
/// of 65,535 bytes would cost each of them an extra round trip.
pub(crate) const NARROW_WINDOW_BYTES: u32 = 65 * 1024;
/// When handlers have left this many request bytes of one connection unread, the receive windows of its streams are reduced.
///
/// Any automatic growth of those windows is added to this threshold. It does not apply on Consul's own ports.
pub(super) const NARROW_FROM_UNREAD_BYTES: u32 = 16 * 1024 * 1024;
/// Largest receive window that can be set.
pub(crate) const WINDOW_BYTES_MAX: u32 = 64 * 1024 * 1024;
/// The default connection-level receive window of a server other than Consul's. It limits only the bytes in flight,
/// because it reopens as they arrive.
pub(crate) const APPLICATION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
/// The default receive window of each stream. On Consul's ports it is also the connection's window.
pub(crate) const RECEIVE_WINDOW_BYTES: u32 = 1024 * 1024;
/// The maximum number of request bytes that a connection to Consul's ports buffers for handlers that have not read
/// them.
///
/// It is several stream windows, so that one call that does not read cannot stall the others.
pub(super) const UNREAD_BYTES_MAX: u32 = 8 * 1024 * 1024;
/// The limit on the request bytes of one connection that handlers have not read, for general-purpose gRPC servers.
///
/// It is higher than on Consul's own ports, because a user's middleware may queue many calls. Beyond it, a stream's flow-control window
/// stays closed until its handler begins to read. A large memory limit of the server raises it.
pub(crate) const APPLICATION_UNREAD_BYTES_MAX: u32 = 256 * 1024 * 1024;

/// No new call starts while this many bytes of output are unwritten.
///
/// Response data is held back at this size too, and much earlier on a slow link. Calls that have started are still
/// polled until they have data to send. A handler that is not polled would keep holding locks that other connections
/// need, and would miss its deadline.
pub(crate) const BACKLOG_BYTES_STOP_SERVING: usize = 128 * 1024;

/// The maximum number of frames per second that a client may send without advancing any call: `SETTINGS`, `PRIORITY`,
/// empty and unknown frames, and frames that cause a stream error.
pub(super) const WASTED_FRAMES_MAX: usize = 10_000;
/// A client's ping counts as this many frames towards the flood limit [`WASTED_FRAMES_MAX`], unless the server has sent
/// a response frame since the previous ping.
pub(super) const WASTED_FRAMES_PER_PING: usize = 10;
/// How many streams the server remembers after resetting them. Frames that were already in flight for these streams are
/// ignored (RFC 9113, 5.1).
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

    /// Resets the counts of the client's useless frames and stream resets, if `FLOOD_PERIOD` has passed since counting began.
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

    /// Clears the count of reset streams, because a call has started and the client is therefore doing useful work.
    pub(super) fn call_begins(&mut self) {
        self.pending_resets = 0;
    }
}
