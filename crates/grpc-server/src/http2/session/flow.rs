//! Flow control of the client's data.
//!
//! Consul's handlers read their requests at once. So on Consul's ports, the connection's window simply stays closed
//! while several stream windows of data are unread.
//!
//! That could deadlock an application. Its layers may queue any number of calls behind a running call, and their unread
//! bytes would use up the window that the running call needs. So an application's connection window reopens as soon as
//! bytes arrive, and memory is limited by the windows of the streams instead:
//!
//! | windows | when | a stream whose handler has not begun to read | a stream that is being read |
//! |---|---|---|---|
//! | wide | memory is ample | the initial window | a window that [grows](super::growth) |
//! | narrow | the connection has many unread bytes | 65 KiB | a share of the connection's budget |
//! | narrow | the server's memory is tight | 65 KiB | 65 KiB, or the rest of a message that has a reservation |
//! | closed | the connection's calls are refused, or its budget is used up | no window | as when narrow |
//!
//! To narrow the windows, the server sends a smaller `SETTINGS_INITIAL_WINDOW_SIZE`, which reduces all stream windows
//! at once by the same number of bytes (RFC 9113, 6.9.2). That number is called `withheld`. Data may already be in
//! flight, so the server still accepts a whole wide window. It subtracts `withheld` only to calculate what the client
//! may still send.
//!
//! The connection's window limits the data in flight: after the stream windows have been closed, it is not reopened
//! until the client has acknowledged that setting.
use std::time::{Duration, Instant};

use super::{Session, Stream};
use crate::http2::{
    frame::{self, setting},
    limits::{NARROW_FROM_UNREAD_BYTES, NARROW_WINDOW_BYTES, UNREAD_BYTES_MAX},
};

/// The minimum time for which stream windows stay reduced to save memory, so that the client gets few `SETTINGS`
/// frames.
const NARROW_TIME_MIN: Duration = Duration::from_secs(1);

/// How short the server is of request memory, from the point of view of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pressure {
    None,
    /// At least half of the server's memory limit is in use, so the streams get smaller receive windows.
    Tight,
    /// The server is at its limit, and this connection holds more than its allowance, so its new calls are refused.
    Full,
}

/// The numbers of calls that were refused for lack of memory.
#[derive(Debug, Default)]
pub(crate) struct MemoryRefusals {
    /// The number of calls that were refused because the server had reached its memory limit ([`Pressure::Full`]).
    pub(crate) full: u32,
    /// Calls refused because the connection had reached its limit on large headers.
    pub(crate) headers: u32,
}

impl Session {
    /// Returns the counts of refused calls, and resets them.
    pub(crate) fn take_refusals(&mut self) -> MemoryRefusals {
        std::mem::take(&mut self.refusals)
    }

    /// Notes that bytes of a request's body have been read, so that the client may send more.
    pub fn release(&mut self, id: u32, bytes: usize) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let bytes = bytes.min(stream.receive_window.unread as usize) as u32;
        stream.receive_window.unread -= bytes;
        stream.is_read = true;
        if stream.is_receiving {
            let outstanding = stream.receive_window.outstanding();
            self.measure(id, bytes, outstanding);
        }
        self.reopen_stream(id, 0);
        self.release_connection(bytes);
    }

    /// Returns the memory that the session holds for requests: the headers of calls that have not started, an
    /// incomplete header block, and all unread body bytes.
    pub(crate) fn held_bytes(&self) -> usize {
        let partial_block = self.partial_block.as_ref().map_or(0, |block| block.bytes.capacity());
        self.new_header_bytes + partial_block + self.receive_window.unread as usize
    }

    /// Returns the bytes that the client may still send on a stream.
    pub(crate) fn open_window(&self, id: u32) -> usize {
        self.streams.get(&id).map_or(0, |stream| stream.receive_window.available.saturating_sub(self.withheld) as usize)
    }

    /// Returns true while the initial stream window is reduced to zero, so that a stream has no window until its
    /// handler begins to read.
    pub(crate) fn has_closed_windows(&self) -> bool {
        self.withheld == self.settings.stream_window
    }

    /// Returns true unless the server's memory is tight, or this connection has many unread bytes.
    pub(crate) fn has_ample_memory(&self) -> bool {
        self.pressure == Pressure::None && self.withheld == 0
    }

    /// Sets the server's memory pressure, and narrows, closes or widens the windows of the streams accordingly.
    pub(crate) fn set_pressure(&mut self, pressure: Pressure, now: Instant) {
        self.pressure = pressure;
        let (unread, wide) = (self.receive_window.unread, self.settings.stream_window);
        let narrowing = wide.saturating_sub(NARROW_WINDOW_BYTES);
        let needed = match pressure {
            _ if pressure == Pressure::Full || unread > self.settings.unread_bytes_max => wide,
            Pressure::None if (unread as usize) < NARROW_FROM_UNREAD_BYTES as usize + self.promised_bytes() => 0,
            _ => narrowing,
        };
        // Shrink the streams' receive windows at once, but enlarge them with hysteresis: only after `NARROW_TIME_MIN`, and to the full size
        // only when little is unread.
        let withheld = if needed >= self.withheld {
            self.narrow_until = now + NARROW_TIME_MIN;
            needed
        } else if now < self.narrow_until {
            self.withheld
        } else if unread > NARROW_WINDOW_BYTES {
            narrowing
        } else {
            needed
        };
        if std::mem::replace(&mut self.withheld, withheld) != withheld {
            frame::put_settings(&mut self.output.frames, &[(setting::INITIAL_WINDOW_SIZE, wide - withheld)]);
            self.unacknowledged_settings = self.unacknowledged_settings.saturating_add(1);
            self.overrun_bytes = 0;
            // The new setting changes the window of every open stream. It may leave none to a stream whose handler waits for bytes, so send
            // `WINDOW_UPDATE`s where needed.
            Vec::from_iter(self.streams.keys().copied()).into_iter().for_each(|id| self.reopen_stream(id, 0));
            self.release_connection(0);
        }
    }

    /// Sends a `WINDOW_UPDATE` for a stream, if that at least doubles what the client may send. `reserved` is the
    /// number of bytes still to come for which memory has been reserved; the window may open that far even under
    /// pressure.
    pub(crate) fn reopen_stream(&mut self, id: u32, reserved: usize) {
        let (wide, open_streams) = (self.settings.stream_window, self.streams.len() as u32);
        let full = self.full_window(id);
        let Some(Stream { receive_window: window, is_receiving: true, is_read, .. }) = self.streams.get_mut(&id) else {
            return;
        };
        let share = match self.pressure {
            _ if !*is_read => 0,
            Pressure::None if self.withheld == 0 => full,
            Pressure::None => (self.settings.unread_bytes_max / 2 / open_streams).max(NARROW_WINDOW_BYTES),
            Pressure::Tight | Pressure::Full => NARROW_WINDOW_BYTES,
        };
        let share = share.max(reserved.try_into().unwrap_or(u32::MAX));
        window.reopen_stream(id, share.clamp(wide - self.withheld, full), self.withheld, &mut self.output.frames);
    }

    pub(super) fn release_connection(&mut self, bytes: u32) {
        let unread_max = if self.rules().unread_closes_connection_window { UNREAD_BYTES_MAX } else { u32::MAX };
        self.receive_window.unread -= bytes;
        // After the server has set the initial stream window to zero, the client obeys that only once it has acknowledged the setting.
        // Until then only the connection's window limits what it sends, so do not replenish that window.
        if !self.has_closed_windows() || self.unacknowledged_settings == 0 {
            self.receive_window.reopen(0, self.settings.connection_window, unread_max, &mut self.output.frames);
        }
    }

    /// Counts the bytes of a `DATA` frame that exceed a closed window, and returns true if the client is ignoring a
    /// setting that it has acknowledged.
    ///
    /// A client may have reserved window for some frames before it wrote its acknowledgement, and send them afterwards.
    /// So an excess of one connection window is tolerated.
    pub(super) fn overruns_closed_window(&mut self, id: u32, flow_bytes: u32) -> bool {
        if !self.has_closed_windows() || self.unacknowledged_settings > 0 || !self.is_open(id) {
            return false;
        }
        let beyond = (flow_bytes as usize).saturating_sub(self.open_window(id));
        self.overrun_bytes = self.overrun_bytes.saturating_add(beyond);
        beyond > 0 && self.overrun_bytes > self.settings.connection_window as usize
    }
}
