//! Flow control: the receive and send windows, and the round-robin queue of the streams that have data to send.
//!
//! Source: RFC 9113, 5.2 and 6.9.
use std::collections::VecDeque;

use crate::frame::{self, ErrorCode, U31_MAX, Violation, kind};

/// Size of every window before any setting or update.
pub const INITIAL_WINDOW_BYTES: u32 = 65_535;

pub(crate) const WINDOW_OVERFLOW: Violation = Violation::new(ErrorCode::FlowControl, "a window exceeds its maximum");

/// The window for the peer's data, of one stream or of the connection.
#[derive(Debug)]
pub struct ReceiveWindow {
    /// Bytes that the peer may still send.
    pub available: u32,
    /// Bytes received and not yet released.
    pub unread: u32,
}

impl ReceiveWindow {
    /// Creates a window that the peer knows to have this size.
    pub fn new(available: u32) -> Self {
        Self { available, unread: 0 }
    }

    /// Reopens the window to `size`, or as far as the limit of `unread_max` unread bytes allows.
    ///
    /// A `WINDOW_UPDATE` is sent only if it at least doubles the available bytes, so small calls rarely cause one.
    #[inline]
    pub fn reopen(&mut self, stream: u32, size: u32, unread_max: u32, output: &mut Vec<u8>) {
        let target = unread_max.saturating_sub(self.unread).min(size);
        let increment = target.saturating_sub(self.available);
        if increment >= self.available.max(1) {
            self.available = target;
            frame::put(output, kind::WINDOW_UPDATE, 0, stream, &increment.to_be_bytes());
        }
    }

    /// Reopens a stream's window to `size`, if that at least doubles what the peer may send.
    ///
    /// `withheld` is the part of `available` that a lower `SETTINGS_INITIAL_WINDOW_SIZE` has taken back from the peer.
    /// Those bytes are still accepted, because they may already be in flight.
    #[inline]
    pub fn reopen_stream(&mut self, stream: u32, size: u32, withheld: u32, output: &mut Vec<u8>) {
        let target = size.saturating_sub(self.unread);
        let open = i64::from(self.available) - i64::from(withheld);
        let increment = i64::from(target) - open;
        if target > 0 && increment >= open.max(1) {
            self.available += increment as u32;
            frame::put(output, kind::WINDOW_UPDATE, 0, stream, &(increment as u32).to_be_bytes());
        }
    }

    /// Returns the sum of the unread bytes and the bytes that are still accepted.
    #[inline]
    pub fn outstanding(&self) -> u32 {
        self.available + self.unread
    }
}

/// The window for the data that this side sends on one stream.
#[derive(Debug)]
pub struct SendWindow {
    /// The bytes that may be sent. This can be negative after the peer has reduced its initial window (RFC 9113,
    /// 6.9.2).
    bytes: i64,
    sender: SendState,
}

/// What a stream's unsent data waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SendState {
    Idle,
    /// The stream's own window is used up.
    Blocked,
    /// The stream is in [`SendFlow::senders`].
    Queued,
}

impl SendWindow {
    /// Returns true if the stream is marked as blocked although its window has room, so it should be in the queue of
    /// senders. [`SendFlow`] never leaves a stream in this state.
    pub fn is_blocked_with_room(&self) -> bool {
        self.sender == SendState::Blocked && self.has_room()
    }

    /// Returns true if the stream's own window allows it to send. The connection's window may still be used up.
    pub fn has_room(&self) -> bool {
        self.bytes > 0
    }

    /// Records that the stream was taken from the round-robin queue of senders, so that it can be queued again.
    pub fn begin_turn(&mut self) {
        self.sender = SendState::Idle;
    }
}

/// The connection's window for the data that this side sends, and the queue of streams that are waiting to send.
#[derive(Debug)]
pub struct SendFlow {
    window: u32,
    /// The peer's `SETTINGS_INITIAL_WINDOW_SIZE`.
    initial_window: u32,
    /// Streams that have more to send and room in their own windows, in the order of their turns. Some may have closed since.
    pub senders: VecDeque<u32>,
}

impl Default for SendFlow {
    fn default() -> Self {
        Self { window: INITIAL_WINDOW_BYTES, initial_window: INITIAL_WINDOW_BYTES, senders: VecDeque::new() }
    }
}

impl SendFlow {
    /// Returns the window of a new stream.
    pub fn open(&self) -> SendWindow {
        SendWindow { bytes: self.initial_window.into(), sender: SendState::Idle }
    }

    /// Returns true if a stream waits for its turn, and the connection's window has room.
    #[inline]
    pub fn has_sender(&self) -> bool {
        self.window > 0 && !self.senders.is_empty()
    }

    /// Takes up to `wanted` bytes from the stream's and the connection's window, but no more than `turn_bytes`, and
    /// returns their number.
    ///
    /// A stream that gets less than it wanted is queued for another turn, as soon as its own window has room.
    #[inline]
    pub fn grant(&mut self, id: u32, stream: &mut SendWindow, wanted: usize, turn_bytes: usize) -> usize {
        let count = wanted.min(turn_bytes).min(stream.bytes.clamp(0, self.window.into()) as usize);
        stream.bytes -= count as i64;
        self.window -= count as u32;
        if count < wanted && stream.sender != SendState::Queued {
            stream.sender = SendState::Blocked;
            self.unblock(id, stream);
        }
        count
    }

    /// Handles a `WINDOW_UPDATE` of the connection.
    pub fn update_connection(&mut self, increment: u32) -> Result<(), Violation> {
        if increment == 0 {
            return Err(Violation::protocol("a window update is zero"));
        }
        self.window = Some(self.window + increment).filter(|sum| *sum <= U31_MAX).ok_or(WINDOW_OVERFLOW)?;
        Ok(())
    }

    /// Handles a `WINDOW_UPDATE` of a stream. The error is a stream error.
    pub fn update_stream(&mut self, id: u32, stream: &mut SendWindow, increment: u32) -> Result<(), ErrorCode> {
        stream.bytes += i64::from(increment);
        if increment == 0 {
            return Err(ErrorCode::Protocol);
        }
        if stream.bytes > U31_MAX.into() {
            return Err(ErrorCode::FlowControl);
        }
        self.unblock(id, stream);
        Ok(())
    }

    /// Applies a new `SETTINGS_INITIAL_WINDOW_SIZE`, by adjusting the window of every stream by the difference to the
    /// previous value. Returns false if the value is unchanged.
    pub fn set_initial_window<'s>(
        &mut self,
        bytes: u32,
        streams: impl Iterator<Item = (u32, &'s mut SendWindow)>,
    ) -> Result<bool, Violation> {
        let change = i64::from(bytes) - i64::from(self.initial_window);
        if change == 0 {
            return Ok(false);
        }
        self.initial_window = bytes;
        let queued = self.senders.len();
        for (id, stream) in streams {
            stream.bytes += change;
            if stream.bytes > U31_MAX.into() {
                return Err(WINDOW_OVERFLOW);
            }
            self.unblock(id, stream);
        }
        // The streams were visited in an arbitrary order. Sort the newly queued ones, so that older streams send first.
        self.senders.make_contiguous()[queued..].sort_unstable();
        Ok(true)
    }

    /// Queues a blocked stream if its own window has room.
    fn unblock(&mut self, id: u32, stream: &mut SendWindow) {
        if stream.is_blocked_with_room() {
            stream.sender = SendState::Queued;
            self.senders.push_back(id);
        }
    }
}

/// Removes the IDs of closed streams from a queue, once they make up most of it.
///
/// A closed stream is normally skipped when it reaches the front. But a queue may be stalled, and would then grow
/// without a limit.
pub fn purge<S>(queue: &mut VecDeque<u32>, streams: &foldhash::HashMap<u32, S>) {
    if queue.len() > 2 * streams.len() + 64 {
        queue.retain(|id| streams.contains_key(id));
    }
}
