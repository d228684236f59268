//! Flow control of the client's data.
//!
//! Consul's handlers read their requests at once, so there a few unread windows may close the connection's window. An application's layers
//! may queue any number of calls, whose bytes would then keep out the request that they all wait for. So its connection's window reopens
//! as bytes arrive, and memory is limited by the streams' windows:
//!
//! | windows | when | a stream that nobody has read | a stream that is being read |
//! |---|---|---|---|
//! | wide | | the initial window | a window that [grows](super::growth) |
//! | narrow | the connection has many unread bytes | 65 KiB | a share of the connection's budget |
//! | narrow | the server's memory is tight | 65 KiB | 65 KiB, or the rest of a message that has a reservation |
//! | closed | the connection's calls are refused, or its budget is used up | none | as when narrow |
//!
//! A new `SETTINGS_INITIAL_WINDOW_SIZE` narrows all streams at once, by the same number of bytes (RFC 9113, 6.9.2). Data may be under way
//! then, so the server goes on accepting a whole wide window, and subtracts the `withheld` bytes only to see what the client may still
//! send. The connection's window limits that data: it is not reopened until the client has acknowledged the closing of the windows.
use std::time::{Duration, Instant};

use super::{Session, Stream};
use crate::http2::{
    frame::{self, setting},
    limits::{NARROW_FROM_UNREAD_BYTES, NARROW_WINDOW_BYTES, UNREAD_BYTES_MAX},
};

/// Least time for which windows stay narrow or closed, so that the client gets few `SETTINGS` frames.
const NARROW_TIME_MIN: Duration = Duration::from_secs(1);

/// The state of the server's memory, as it concerns one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pressure {
    None,
    /// Senders are slowed.
    Tight,
    /// The server is at its bound, and this connection holds more than its allowance.
    Full,
}

/// Numbers of calls that were refused for memory.
#[derive(Debug, Default)]
pub(crate) struct MemoryRefusals {
    /// Under [`Pressure::Full`].
    pub(crate) full: u32,
    /// At the connection's limit on large headers.
    pub(crate) headers: u32,
}

impl Session {
    /// Returns the refusals since the last call.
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

    /// Returns the memory of the requests that have not been taken, and of all unread bytes.
    pub(crate) fn held_bytes(&self) -> usize {
        let partial_block = self.partial_block.as_ref().map_or(0, |block| block.bytes.capacity());
        self.new_header_bytes + partial_block + self.receive_window.unread as usize
    }

    /// Returns the bytes that the client may still send on a stream.
    pub(crate) fn open_window(&self, id: u32) -> usize {
        self.streams.get(&id).map_or(0, |stream| stream.receive_window.available.saturating_sub(self.withheld) as usize)
    }

    /// Returns true while the streams that nobody has read have no window.
    pub(crate) fn has_closed_windows(&self) -> bool {
        self.withheld == self.settings.stream_window
    }

    /// Returns true unless the server's memory is tight, or this connection has many unread bytes.
    pub(crate) fn has_ample_memory(&self) -> bool {
        self.pressure == Pressure::None && self.withheld == 0
    }

    /// Takes the state of the server's memory, and narrows or widens the windows of the streams.
    pub(crate) fn set_pressure(&mut self, pressure: Pressure, now: Instant) {
        self.pressure = pressure;
        let (unread, wide) = (self.receive_window.unread, self.settings.stream_window);
        let narrowing = wide.saturating_sub(NARROW_WINDOW_BYTES);
        let needed = match pressure {
            _ if pressure == Pressure::Full || unread > self.settings.unread_bytes_max => wide,
            Pressure::None if (unread as usize) < NARROW_FROM_UNREAD_BYTES as usize + self.promised_bytes() => 0,
            _ => narrowing,
        };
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
            // A stream whose handler waits for bytes may have no window left now.
            Vec::from_iter(self.streams.keys().copied()).into_iter().for_each(|id| self.reopen_stream(id, 0));
            self.release_connection(0);
        }
    }

    /// Reopens a stream's window, if that at least doubles it. Memory is `reserved` for so many bytes that are still to come.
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
        if !self.has_closed_windows() || self.unacknowledged_settings == 0 {
            self.receive_window.reopen(0, self.settings.connection_window, unread_max, &mut self.output.frames);
        }
    }

    /// Counts a frame, and returns true if the client ignores the closed windows that it has acknowledged. A client may have taken window
    /// for some frames before it wrote its acknowledgement, so one more window of the connection is accepted.
    pub(super) fn overruns_closed_window(&mut self, id: u32, flow_bytes: u32) -> bool {
        if !self.has_closed_windows() || self.unacknowledged_settings > 0 || !self.is_open(id) {
            return false;
        }
        let beyond = (flow_bytes as usize).saturating_sub(self.open_window(id));
        self.overrun_bytes = self.overrun_bytes.saturating_add(beyond);
        beyond > 0 && self.overrun_bytes > self.settings.connection_window as usize
    }
}
