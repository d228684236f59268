//! The sizes of a client's receive windows. They are either fixed, or adapted to the link by `proconsul-flow`, within
//! its budget for unread data.
//!
//! A new stream gets its window from `SETTINGS_INITIAL_WINDOW_SIZE`, which is either the configured size or a larger
//! size remembered from earlier responses. So a call needs no `WINDOW_UPDATE` to start, and an idle stream uses none of
//! the budget.
//!
//! When unread data has used up the budget, the client lowers that setting, which takes back the unused part of every
//! stream's window (RFC 9113, 6.9.2). The connection's window limits the data that is already in flight by then.
use std::time::Instant;

use proconsul_flow::{BUDGET_BYTES, ReaderProgress, ReceiveWindows, WINDOW_BYTES_MAX};

use super::{Config, Receiving, Session};
use crate::{
    flow::ReceiveWindow,
    frame::{self, setting},
};

/// The receive window that every stream keeps when unread data has used up the connection's memory budget.
const GUARANTEED_BYTES: u32 = 256 * 1024;
/// The size of the connection's window. It is reopened whenever half of it has arrived, whether or not that data was
/// read, so a stream that is not read cannot block the others.
const IN_FLIGHT_BYTES_MAX: u32 = 2 * WINDOW_BYTES_MAX;
/// Receive windows that were reduced to save memory are restored when the connection's unread bytes fall below this.
///
/// The gap between this and the memory budget is a hysteresis, which keeps `SETTINGS` frames rare.
const WIDEN_AT_UNREAD_BYTES: usize = BUDGET_BYTES / 4 * 3;
/// The maximum number of bytes that are accepted in excess of stream windows that the client has reduced.
///
/// It covers the data that was in flight, and the data that the server had queued, at the time of the reduction.
const OVERRUN_BYTES_MAX: u32 = 2 * IN_FLIGHT_BYTES_MAX;

type Clock = fn() -> Instant;

#[derive(Debug)]
pub(super) struct Windows {
    pub(super) sizes: ReceiveWindows,
    /// The clock for measuring the link, and the time at which the connection preface was queued. It is `None` if the
    /// windows have a fixed size.
    clock: Option<(Clock, Instant)>,
    /// The largest initial window that has been announced.
    pub(super) widest: u32,
    /// The bytes by which the current `SETTINGS_INITIAL_WINDOW_SIZE` is smaller than the largest value that was
    /// announced.
    withheld: u32,
    /// The bytes that the server has sent beyond the stream windows since the client last reduced them. [`OVERRUN_BYTES_MAX`] limits them.
    overrun: u32,
    pub(super) in_flight_max: u32,
    /// Unread bytes of all streams.
    pub(super) unread: usize,
}

impl Windows {
    pub(super) fn fixed(config: Config) -> Self {
        let Config { stream_window: widest, connection_window: in_flight_max, .. } = config;
        Self {
            sizes: ReceiveWindows::default(),
            clock: None,
            widest,
            withheld: 0,
            overrun: 0,
            in_flight_max,
            unread: 0,
        }
    }

    pub(super) fn adaptive(config: Config, clock: Clock) -> Self {
        let in_flight_max = config.connection_window.min(IN_FLIGHT_BYTES_MAX);
        Self { clock: Some((clock, clock())), in_flight_max, ..Self::fixed(config) }
    }

    /// Measures the round-trip time as the time until the server acknowledges the first `SETTINGS`.
    pub(super) fn end_handshake(&mut self) {
        if let Some((clock, began)) = self.clock.filter(|_| !self.sizes.knows_round_trip()) {
            self.sizes.observe_round_trip(clock().saturating_duration_since(began));
        }
    }

    /// Returns what remains of a stream's window after a frame of `flow_bytes`, or `None` if the server has exceeded
    /// the window.
    #[inline]
    pub(super) fn accept(&mut self, window: &ReceiveWindow, flow_bytes: u32) -> Option<u32> {
        let available = window.available.checked_sub(flow_bytes)?;
        if available >= self.withheld {
            return Some(available);
        }
        self.overrun = self.overrun.saturating_add(flow_bytes.min(self.withheld - available));
        (self.overrun <= OVERRUN_BYTES_MAX).then_some(available)
    }

    /// Records that a caller has `read` bytes of a stream, which may grow the stream's window.
    #[inline]
    pub(super) fn measure(&mut self, stream: u32, window: &ReceiveWindow, read: u32) {
        if let (Some(bytes), Some((clock, _))) = (self.sizes.measurable(read, window.outstanding(), false), self.clock)
        {
            self.sizes.record(ReaderProgress {
                stream,
                bytes,
                initial: self.initial(),
                outstanding: window.outstanding().saturating_sub(self.withheld),
                unread: self.unread,
                allowance: usize::MAX,
                is_reply: false,
                is_used_up: false,
                least: 0,
                now: clock(),
            });
        }
    }

    #[inline]
    pub(super) fn reopen(&self, stream: u32, window: &mut ReceiveWindow, output: &mut Vec<u8>) {
        window.reopen_stream(stream, self.sizes.size(stream, self.initial()), self.withheld, output);
    }

    fn initial(&self) -> u32 {
        self.widest - self.withheld
    }

    #[inline]
    fn wanted_initial(&self) -> u32 {
        let unread_max = if self.withheld > 0 { WIDEN_AT_UNREAD_BYTES } else { BUDGET_BYTES };
        if self.unread >= unread_max && self.clock.is_some() {
            GUARANTEED_BYTES.min(self.widest)
        } else {
            self.sizes.remembered(self.widest, self.unread)
        }
    }
}

impl Session {
    /// Reopens the connection's window. Any change of the initial stream window is sent first, so that it applies to
    /// all data that the reopened window allows.
    #[inline]
    pub(super) fn reopen_connection(&mut self) {
        let initial = self.windows.wanted_initial();
        if initial != self.windows.initial() {
            self.announce_initial_window(initial);
        }
        let unread_max = self.config.connection_window;
        self.receive_window.reopen(0, self.windows.in_flight_max, unread_max, &mut self.output.frames);
    }

    fn announce_initial_window(&mut self, initial: u32) {
        frame::put_settings(&mut self.output.frames, &[(setting::INITIAL_WINDOW_SIZE, initial)]);
        self.unacknowledged_settings = self.unacknowledged_settings.saturating_add(1);
        let added = initial.saturating_sub(self.windows.widest);
        self.windows.widest += added;
        (self.windows.withheld, self.windows.overrun) = (self.windows.widest - initial, 0);
        for (id, stream) in &mut self.streams {
            stream.receive_window.available += added;
            // A stream whose reader waits for data may have no window left now.
            if matches!(stream.response, Receiving::Body) {
                self.windows.reopen(*id, &mut stream.receive_window, &mut self.output.frames);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_ignores_narrowed_windows_exceeds_them_only_by_what_may_be_under_way() {
        let config = Config { stream_window: 2 << 20, connection_window: 1, frame_bytes_max: 1, header_bytes_max: 1 };
        let mut windows = Windows { withheld: 1 << 20, ..Windows::fixed(config) };
        let stream = ReceiveWindow::new(2 << 20);
        assert_eq!((0..100).filter_map(|_| windows.accept(&stream, 2 << 20)).count(), 64);
        assert_eq!(windows.accept(&stream, 1 << 20), Some(1 << 20));
    }
}
