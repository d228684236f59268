//! Flow control of the client's data.
//!
//! Consul's handlers read their requests at once, so there a few unread windows may close the connection's window. An application's layers
//! may queue any number of calls, whose bytes would then keep out the request that they all wait for. So its connection's window always
//! reopens, and memory is limited by the streams' windows:
//!
//! | state | a stream that nobody has read | a stream that is being read |
//! |---|---|---|
//! | wide | the full window | the full window |
//! | narrow: the connection has many unread bytes | 65 KiB | a share of the connection's budget |
//! | narrow: the server's memory is tight | 65 KiB | 65 KiB |
//!
//! A new `SETTINGS_INITIAL_WINDOW_SIZE` narrows all streams at once, by the same number of bytes (RFC 9113, 6.9.2). Data may be under way
//! then, so the server goes on accepting a whole wide window, and subtracts the `withheld` bytes only to see what the client may still
//! send. A client that ignores the setting has its streams shed.
use std::{
    cmp::Reverse,
    time::{Duration, Instant},
};

use proconsul_layers::RequestMemory;

use super::{Session, Stream};
use crate::http2::{
    frame::{self, kind, setting},
    limits::{NARROW_FROM_UNREAD_BYTES, NARROW_WINDOW_BYTES, UNREAD_BYTES_MAX},
};

/// Least time for which windows stay narrow, so that the client gets few `SETTINGS` frames.
const NARROW_TIME_MIN: Duration = Duration::from_secs(1);
/// Bytes that are shed at least: as many as one read brings, so that the unread bytes cannot grow.
const SHED_BYTES_MIN: u32 = 128 * 1024;

/// The state of the server's memory, as it concerns one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pressure {
    None,
    /// Senders are slowed.
    Tight,
    /// The server is at its bound, and this connection holds more than its allowance.
    Full,
}

impl Session {
    /// Notes that bytes of a request's body have been read, so that the client may send more.
    pub fn release(&mut self, id: u32, bytes: usize) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let bytes = bytes.min(stream.receive_window.unread as usize) as u32;
        stream.receive_window.unread -= bytes;
        self.reads += 1;
        stream.last_read = self.reads;
        self.reopen_stream(id);
        self.release_connection(bytes);
    }

    /// Returns the memory of the requests that no handler has taken: headers and unread bytes.
    pub(crate) fn held_bytes(&self) -> usize {
        let partial_block = self.partial_block.as_ref().map_or(0, |block| block.bytes.capacity());
        self.small_header_bytes + self.large_header_bytes + partial_block + self.receive_window.unread as usize
    }

    /// Takes the state of the server's memory, and narrows or widens the windows of the streams.
    pub(crate) fn set_pressure(&mut self, pressure: Pressure, now: Instant) {
        self.pressure = pressure;
        let unread = self.receive_window.unread;
        let must_be_narrow = pressure != Pressure::None || unread >= NARROW_FROM_UNREAD_BYTES;
        if must_be_narrow {
            self.narrow_until = now + NARROW_TIME_MIN;
        }
        let is_narrow =
            must_be_narrow || self.withheld > 0 && (now < self.narrow_until || unread > NARROW_WINDOW_BYTES);
        let wide = self.settings.stream_window;
        let withheld = if is_narrow { wide.saturating_sub(NARROW_WINDOW_BYTES) } else { 0 };
        if std::mem::replace(&mut self.withheld, withheld) != withheld {
            frame::put_settings(&mut self.output.frames, &[(setting::INITIAL_WINDOW_SIZE, wide - withheld)]);
            // A stream whose handler waits for bytes may have no window left now.
            Vec::from_iter(self.streams.keys().copied()).into_iter().for_each(|id| self.reopen_stream(id));
        }
    }

    /// Reopens a stream's window, if that at least doubles it.
    pub(super) fn reopen_stream(&mut self, id: u32) {
        let (wide, open_streams) = (self.settings.stream_window, self.streams.len() as u32);
        let Some(Stream { receive_window: window, is_receiving: true, last_read, .. }) = self.streams.get_mut(&id)
        else {
            return;
        };
        let has_share = *last_read > 0 && self.pressure == Pressure::None;
        let share = if has_share { self.settings.unread_bytes_max / 2 / open_streams } else { 0 };
        let target = share.clamp(wide - self.withheld, wide).saturating_sub(window.unread);
        let open = i64::from(window.available) - i64::from(self.withheld);
        let increment = i64::from(target) - open;
        if target > 0 && increment >= open.max(1) {
            window.available += increment as u32;
            frame::put(&mut self.output.frames, kind::WINDOW_UPDATE, 0, id, &(increment as u32).to_be_bytes());
        }
    }

    pub(super) fn release_connection(&mut self, bytes: u32) {
        let unread_max = if self.rules().unread_closes_connection_window { UNREAD_BYTES_MAX } else { u32::MAX };
        self.receive_window.unread -= bytes;
        self.receive_window.reopen(0, self.settings.connection_window, unread_max, &mut self.output.frames);
    }

    /// Returns the streams to reset because the connection or the server has too many unread bytes. Of the streams with at least half an
    /// average share, those go first whose handlers have not read for the longest, and then the newest. They free an eighth of the unread
    /// bytes, so that this search is rare.
    pub(super) fn streams_to_shed(&mut self) -> Vec<u32> {
        let unread = self.receive_window.unread;
        let overfills_server =
            self.pressure == Pressure::Full && unread as usize > RequestMemory::CONNECTION_ALLOWANCE_BYTES;
        if unread <= self.settings.unread_bytes_max && !overfills_server {
            return Vec::new();
        }
        if overfills_server {
            // What is shed now may be enough. The next read brings the server's new state.
            self.pressure = Pressure::Tight;
        }
        let share = unread / self.streams.len().max(1) as u32 / 2;
        let mut large: Vec<_> =
            self.streams.iter().filter(|(_, stream)| stream.receive_window.unread >= share).collect();
        large.sort_unstable_by_key(|(id, stream)| (stream.last_read, Reverse(**id)));
        let mut freed = 0;
        let needed = large.into_iter().take_while(|(_, stream)| {
            let is_needed = freed < (unread / 8).max(SHED_BYTES_MIN);
            freed += stream.receive_window.unread;
            is_needed
        });
        needed.map(|(id, _)| *id).collect()
    }
}
