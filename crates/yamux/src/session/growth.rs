//! Lets receive windows grow with the link, by the rule of `proconsul-flow`.
//!
//! yamux cannot take credit back. So a stream of items begins with the initial window, and gets more only once it is
//! being read. Only the reply of a unary call gets the remembered window in advance: its caller reads it into memory
//! whole anyway, so that credit costs nothing, however long the call is parked.
use std::time::{Duration, Instant};

use proconsul_flow::Progress;

use super::{Session, StreamKey};
use crate::config::ADAPTIVE_WINDOW;
use crate::stream::Reading;

impl<T> Session<T> {
    /// Prepares a stream for another reply. Small replies hardly use its window, so they rarely cause an update.
    #[cfg(feature = "tokio")]
    #[inline]
    pub(crate) fn expect_reply(&mut self, key: StreamKey) {
        let Some(stream) = self.stream(key).filter(|stream| stream.reading != Reading::Items) else { return };
        let (id, window) = (stream.id, self.reply_window());
        let missing = window.saturating_sub(stream.recv.outstanding());
        self.windows.finish(id.0);
        if window > self.config.window() && missing >= self.config.window() / 2 {
            self.grant_ahead(key, missing);
        }
    }

    /// Notes that the current reply lacks so many bytes.
    ///
    /// Each window update wakes the peer. So once the window's size covers those bytes, at most one more update is sent. It leaves the
    /// initial window for the next reply, and no excess that would keep the stream from being reused.
    #[cfg(feature = "tokio")]
    pub(crate) fn expect_rest(&mut self, key: StreamKey, missing: usize) {
        let Some(stream) = self.stream(key).filter(|stream| stream.reading == Reading::Replies) else { return };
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
            stream.reading = Reading::ReplyWithinWindow;
        }
    }

    /// Notes that a reply for which [`expect_rest`](Self::expect_rest) was called has been read.
    #[cfg(feature = "tokio")]
    pub(crate) fn end_reply(&mut self, key: StreamKey) {
        if let Some(stream) = self.stream_mut(key).filter(|stream| stream.reading == Reading::ReplyWithinWindow) {
            stream.reading = Reading::Replies;
        }
    }

    /// Returns a stream's unread bytes, and the bytes that its peer may still send.
    #[cfg(feature = "tokio")]
    pub(crate) fn outstanding(&self, key: StreamKey) -> usize {
        self.stream(key).map_or(0, |stream| stream.recv.outstanding() as usize)
    }

    /// Returns true if the peer may send more on this stream than a reply is granted in advance.
    #[cfg(feature = "tokio")]
    #[inline]
    pub(crate) fn has_excess_window(&self, key: StreamKey) -> bool {
        self.stream(key).is_some_and(|stream| stream.recv.outstanding() > self.reply_window())
    }

    pub(super) fn reply_window(&self) -> u32 {
        self.windows.remembered(self.config.window(), self.unread_bytes as usize)
    }

    /// Takes the time from a stream's SYN to its ACK as a round trip. The open timeout tells when the SYN was sent.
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

/// The methods of a [`Session`] with which its embedder lets receive windows grow.
pub trait GrowthExt {
    /// Lets the peer send `bytes` beyond the window, once. The same update restores the configured window. So no other one follows before `bytes`
    /// have arrived, which would wake the sender once more.
    fn reopen_and_grant_ahead(&mut self, stream: StreamKey, bytes: u32);

    /// As [`consumed`](Session::consumed), and fits the stream's window to its reader's rate, with a [`least`](Progress::least) size.
    /// `circumstances` is called once for many bytes. It returns the time, and the limit on [`promised_bytes`](Self::promised_bytes).
    fn consumed_adaptively(
        &mut self,
        key: StreamKey,
        bytes: usize,
        least: u32,
        circumstances: impl FnOnce() -> (Instant, usize),
    );

    /// Returns the bytes by which growth lets the unread data of all streams exceed their initial windows.
    fn promised_bytes(&self) -> usize;

    /// Pings the peer once, if the round trip is needed and unknown. A side that opens streams learns it from ACKs.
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
        let is_reply = stream.reading != Reading::Items;
        let measurable = self.windows.measurable(read, outstanding, is_reply);
        if let Some(bytes) = measurable.filter(|_| stream.state.can_receive()) {
            let (stream, is_used_up) = (stream.id.0, stream.recv.is_used_up());
            let (initial, unread) = (self.config.window(), self.unread_bytes.saturating_sub(read) as usize);
            let (now, allowance) = circumstances();
            let progress =
                Progress { stream, bytes, initial, outstanding, unread, allowance, is_reply, is_used_up, least, now };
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
