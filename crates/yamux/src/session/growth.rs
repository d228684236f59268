//! Grows receive windows to suit the link. `proconsul-flow` computes their sizes.
//!
//! yamux cannot take granted credit back. So a streaming call starts with the initial window, and gets more only once
//! it is being read. Only the reply of a unary call is granted, in advance, the window that earlier replies have
//! needed. Its caller reads the whole reply into memory anyway, so that credit costs nothing extra, however long the
//! call waits.
use std::time::{Duration, Instant};

use proconsul_flow::ReaderProgress;

use super::{Session, StreamKey};
use crate::config::ADAPTIVE_WINDOW;
use crate::stream::ReadMode;

impl<T> Session<T> {
    /// Tops up a reused stream's window for its next reply. Small replies use little of the window, so they rarely make
    /// this send a window update.
    #[cfg(feature = "tokio")]
    #[inline]
    pub(crate) fn expect_reply(&mut self, key: StreamKey) {
        let Some(stream) = self.stream(key).filter(|stream| stream.reading != ReadMode::Items) else { return };
        let (id, window) = (stream.id, self.reply_window());
        let missing = window.saturating_sub(stream.recv.outstanding());
        self.windows.finish(id.0);
        if window > self.config.window() && missing >= self.config.window() / 2 {
            self.grant_ahead(key, missing);
        }
    }

    /// Records that `missing` bytes of the current RPC reply have not arrived yet, and grants flow-control credit for them if it can.
    ///
    /// Each window update wakes the peer. So once the missing bytes fit into the window's size, at most one more update is sent. It grants
    /// the rest of this reply plus an initial window for the next reply. It grants no more, because credit cannot be taken back, and a
    /// stream with excess credit is not reused for another call.
    #[cfg(feature = "tokio")]
    pub(crate) fn expect_rest(&mut self, key: StreamKey, missing: usize) {
        let Some(stream) = self.stream(key).filter(|stream| stream.reading == ReadMode::Replies) else { return };
        let initial = self.config.window();
        // The rest of the current frame has been taken from the window already.
        let missing = u32::try_from(missing.saturating_sub(self.body.remaining())).unwrap_or(u32::MAX);
        let lacking = missing.saturating_add(initial).saturating_sub(stream.recv.granted());
        if lacking >= initial / 2 {
            if missing > self.windows.size(stream.id.0, initial) {
                return;
            }
            self.grant_ahead(key, lacking);
        }
        if let Some(stream) = self.stream_mut(key) {
            stream.reading = ReadMode::ReplyWithinWindow;
        }
    }

    /// Records that an RPC reply has been read, and resumes the stream's window updates. [`expect_rest`](Self::expect_rest) suspends them
    /// once the peer has credit for the whole reply.
    #[cfg(feature = "tokio")]
    pub(crate) fn end_reply(&mut self, key: StreamKey) {
        if let Some(stream) = self.stream_mut(key).filter(|stream| stream.reading == ReadMode::ReplyWithinWindow) {
            stream.reading = ReadMode::Replies;
        }
    }

    /// Returns a stream's unread bytes, and the bytes that its peer may still send.
    #[cfg(feature = "tokio")]
    pub(crate) fn outstanding(&self, key: StreamKey) -> usize {
        self.stream(key).map_or(0, |stream| stream.recv.outstanding() as usize)
    }

    /// Returns true if the peer has more flow-control credit on this stream than a new RPC reply should start with. Credit cannot be taken
    /// back, so such a stream is not reused.
    #[cfg(feature = "tokio")]
    #[inline]
    pub(crate) fn has_excess_window(&self, key: StreamKey) -> bool {
        self.stream(key).is_some_and(|stream| stream.recv.outstanding() > self.reply_window())
    }

    pub(super) fn reply_window(&self) -> u32 {
        self.windows.remembered(self.config.window(), self.unread_bytes as usize)
    }

    /// Uses the time from a stream's SYN to its ACK as a round-trip sample. The time of the SYN is not stored, but
    /// follows from the deadline of the open timeout.
    pub(super) fn observe_acknowledgement(&mut self, key: StreamKey) {
        if let (Some(deadline), Some(timeout)) = (self.opens.next_of(key), self.config.stream_open_timeout) {
            self.observe_round_trip(timeout.saturating_sub(deadline.saturating_duration_since(self.clock)));
        }
    }

    pub(super) fn observe_round_trip(&mut self, time: Duration) {
        if self.config.window_bytes == ADAPTIVE_WINDOW {
            self.windows.observe_round_trip(time);
        }
    }
}

/// Extra methods of a [`Session`] with which the code that drives it lets the streams' receive windows grow.
pub trait GrowthExt {
    /// Sends one window update that refills the stream's receive window to its configured size, and grants `bytes` of one-time credit on
    /// top. The sender can then send `bytes` without a further update.
    fn reopen_and_grant_ahead(&mut self, stream: StreamKey, bytes: u32);

    /// Reports that the application has read `bytes` of a stream, like [`consumed`](Session::consumed), and also resizes the stream's
    /// receive window to suit the rate of reading.
    ///
    /// `least` is a suggested minimum window size; [`ReaderProgress::least`] says when it applies.
    ///
    /// `circumstances` returns the current time, and the most credit that all streams together may grant beyond their initial windows. It
    /// is called about once for every 16 KiB, so most small reads need no clock.
    fn consumed_adaptively(
        &mut self,
        key: StreamKey,
        bytes: usize,
        least: u32,
        circumstances: impl FnOnce() -> (Instant, usize),
    );

    /// Returns the credit that all streams together have granted beyond their initial windows.
    fn promised_bytes(&self) -> usize;

    /// Pings the peer once, if window sizing needs the round-trip time and it is unknown. A side that opens streams
    /// measures it from their ACKs instead.
    fn probe_round_trip(&mut self, now: impl FnOnce() -> Instant);
}

impl<T> GrowthExt for Session<T> {
    fn reopen_and_grant_ahead(&mut self, stream: StreamKey, bytes: u32) {
        let used = self.stream(stream).map_or(0, |entry| self.config.window().saturating_sub(entry.recv.outstanding()));
        self.grant_ahead(stream, bytes.saturating_add(used));
    }

    #[inline]
    fn consumed_adaptively(
        &mut self,
        key: StreamKey,
        bytes: usize,
        least: u32,
        circumstances: impl FnOnce() -> (Instant, usize),
    ) {
        let Some(stream) = self.stream(key) else { return };
        let read = bytes.min(stream.recv.held() as usize) as u32;
        let outstanding = stream.recv.outstanding() - read;
        let is_reply = stream.reading != ReadMode::Items;
        let measurable = self.windows.measurable(read, outstanding, is_reply);
        if let Some(bytes) = measurable.filter(|_| stream.state.can_receive()) {
            let (stream, is_used_up) = (stream.id.0, stream.recv.is_used_up());
            let (initial, unread) = (self.config.window(), self.unread_bytes.saturating_sub(read) as usize);
            let (now, allowance) = circumstances();
            let progress = ReaderProgress {
                stream,
                bytes,
                initial,
                outstanding,
                unread,
                allowance,
                is_reply,
                is_used_up,
                least,
                now,
            };
            self.windows.record(progress);
        }
        self.consumed(key, bytes);
    }

    fn promised_bytes(&self) -> usize {
        self.windows.promised()
    }

    #[inline]
    fn probe_round_trip(&mut self, now: impl FnOnce() -> Instant) {
        if !self.windows.knows_round_trip() && self.config.window_bytes == ADAPTIVE_WINDOW && self.pings.is_empty() {
            self.ping(now());
        }
    }
}
