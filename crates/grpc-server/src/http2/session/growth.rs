//! Grows the receive windows of a server's streams, except on Consul's ports, to suit the link's bandwidth and delay.
//! `proconsul-flow` calculates the sizes.
//!
//! A stream gets more than the initial window only once its handler reads it, so queued calls and idle streams take
//! nothing of the connection's budget or of the server's memory.
use std::time::Instant;

use proconsul_flow::{ReaderProgress, ReceiveWindows};
use proconsul_layers::internal::WindowGrowth;

use super::Session;

#[derive(Debug)]
pub(super) struct Growth {
    sizes: ReceiveWindows,
    memory: WindowGrowth,
    clock: fn() -> Instant,
    /// The time at which the server queued its first `SETTINGS` frame, whose acknowledgement gives the round-trip time.
    began: Instant,
}

impl Session {
    /// Lets the windows of a new connection grow, unless the user has configured a fixed size. `clock` is read only
    /// during large requests.
    pub(crate) fn adapt_windows(&mut self, memory: WindowGrowth, clock: fn() -> Instant) {
        if self.settings.adapts_windows {
            self.growth = Some(Box::new(Growth { sizes: ReceiveWindows::default(), memory, clock, began: clock() }));
        }
    }

    /// Measures the round-trip time as the time until the client acknowledges the first `SETTINGS`. Later
    /// acknowledgements give longer times, which are ignored.
    pub(super) fn end_handshake(&mut self, now: Instant) {
        if let Some(growth) = &mut self.growth {
            growth.sizes.observe_round_trip(now.saturating_duration_since(growth.began));
        }
    }

    /// Records that a handler has `read` bytes of a stream, which may grow the stream's window. `outstanding` is the
    /// part of the window that is still granted to the client or unread.
    #[inline]
    pub(super) fn measure(&mut self, stream: u32, read: u32, outstanding: u32) {
        let Some(Growth { sizes, memory, clock, .. }) = self.growth.as_deref_mut() else { return };
        if let Some(bytes) = sizes.measurable(read, outstanding, false) {
            let (initial, unread) = (self.settings.stream_window, self.receive_window.unread as usize);
            let (allowance, now) = (memory.allowance(), clock());
            sizes.record(ReaderProgress {
                stream,
                bytes,
                initial,
                outstanding,
                unread,
                allowance,
                is_reply: false,
                is_used_up: false,
                least: 0,
                now,
            });
            memory.set(sizes.promised());
        }
    }

    /// Returns the size of a stream's window while memory is ample.
    #[inline]
    pub(super) fn full_window(&self, stream: u32) -> u32 {
        let initial = self.settings.stream_window;
        self.growth.as_ref().map_or(initial, |growth| growth.sizes.size(stream, initial))
    }

    /// Returns the total number of bytes by which the streams' receive windows have been grown beyond their initial size.
    pub(super) fn promised_bytes(&self) -> usize {
        self.growth.as_ref().map_or(0, |growth| growth.sizes.promised())
    }

    /// Releases the memory that was set aside for enlarging a stream's receive window, because the stream will receive no more data.
    #[inline]
    pub(super) fn finish_growth(&mut self, stream: u32) {
        if let Some(growth) = &mut self.growth {
            growth.sizes.finish(stream);
            growth.memory.set(growth.sizes.promised());
        }
    }
}
