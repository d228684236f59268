//! Grants a large request the window for its rest at once, so that its sender does not wait a round trip for every 256 KiB.
//!
//! The extra window is a promise to accept bytes, so it is charged to the server's memory from the moment of the grant. The bytes that
//! arrive next take its place in that charge. It never exceeds what the request has announced, so none is left for a later request.
use std::time::{Duration, Instant};

use proconsul_yamux::StreamKey;

use super::SessionServer;
use crate::server::memory::HALF_WINDOW_BYTES;

/// Limit on the extra window of one stream.
const PROMISED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Time in which the extra window must be able to arrive, at the request's rate so far. On a narrow link, more window would only make
/// pings and other calls wait behind the request.
const PROMISED_TIME_MAX: Duration = Duration::from_millis(100);

/// Returns the extra window for a request of which some bytes have `arrived` in the `elapsed` time, if it is worth a frame.
fn extra_window(arrived: usize, elapsed: Duration, missing: usize) -> Option<usize> {
    let at_its_rate = arrived as u128 * PROMISED_TIME_MAX.as_micros() / elapsed.as_micros().max(1);
    let bytes = missing.min(PROMISED_BYTES_MAX).min(at_its_rate.try_into().unwrap_or(usize::MAX));
    (bytes > HALF_WINDOW_BYTES).then_some(bytes)
}

impl<IO, S, F> SessionServer<IO, S, F> {
    /// Grants extra window to a stream whose unfinished request has just been credited. Returns true if it has done so.
    pub(super) fn promise_window(&mut self, key: StreamKey, now: Instant) -> bool {
        if let (Some(account), Some(entry)) = (&self.turn.memory, self.session.get_mut(key))
            && let Some(since) = entry.stream.since()
            && let Some(bytes) =
                extra_window(entry.stream.held(), now.saturating_duration_since(since), entry.stream.missing())
            && account.can_promise(bytes)
        {
            entry.promised += bytes as u32;
            self.promised += bytes;
            self.session.grant_ahead(key, bytes as u32);
            return true;
        }
        false
    }

    /// Counts the bytes that have arrived against the stream's extra window. Only the bytes beyond it use up the ordinary window.
    #[inline]
    pub(super) fn use_promised_window(&mut self, key: StreamKey) {
        if self.promised > 0
            && let Some(entry) = self.session.get_mut(key)
        {
            let used = entry.promised.min(entry.uncredited);
            entry.promised -= used;
            entry.uncredited -= used;
            self.promised -= used as usize;
            self.session.consumed(key, used as usize);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extra_window_is_limited_by_the_request_and_by_its_rate() {
        for (millis, missing, expected) in [
            (0, 1_000_000, Some(1_000_000)),
            (0, usize::MAX, Some(PROMISED_BYTES_MAX)),
            (0, 1000, None),
            (50, 1_000_000, Some(400_000)),
            (1000, 1_000_000, None),
        ] {
            assert_eq!(extra_window(200_000, Duration::from_millis(millis), missing), expected);
        }
    }
}
