//! Grants a large request the window for its rest at once, so that its sender does not wait a round trip for every 256 KiB.
//!
//! The extra window is a promise to accept bytes, so it is charged to the server's memory from the moment of the grant. The bytes that
//! arrive next take its place in that charge. It never exceeds what the request has announced, so none is left for a later request.
use proconsul_yamux::{StreamKey, internal::GrowthExt as _};

use super::{Input, SessionServer};
use crate::server::memory::HALF_WINDOW_BYTES;

/// Limit on the extra window of one stream.
const PROMISED_BYTES_MAX: usize = 4 * 1024 * 1024;

impl<IO, S, F> SessionServer<IO, S, F> {
    /// Grants extra window to a stream whose unfinished request has just been credited. Returns true if it has done so.
    pub(super) fn promise_window(&mut self, key: StreamKey) -> bool {
        if let (Some(account), Some(entry)) = (&self.processor.memory, self.session.get_mut(key))
            && let bytes = entry.stream.missing().min(PROMISED_BYTES_MAX)
            // Less is not worth a frame.
            && bytes > HALF_WINDOW_BYTES
            && account.can_promise(bytes)
        {
            let promised = entry.charge.get(Input::Promised) + bytes;
            entry.charge.set(&self.input_bytes, Input::Promised, promised);
            self.session.reopen_and_grant_ahead(key, bytes as u32);
            return true;
        }
        false
    }

    /// Counts the bytes that have arrived against the stream's extra window. Only the bytes beyond it use up the ordinary window.
    #[inline]
    pub(super) fn use_promised_window(&mut self, key: StreamKey) {
        if self.input_bytes.get(Input::Promised) > 0
            && let Some(entry) = self.session.get_mut(key)
        {
            let promised = entry.charge.get(Input::Promised);
            let used = promised.min(entry.uncredited as usize);
            entry.charge.set(&self.input_bytes, Input::Promised, promised - used);
            entry.uncredited -= used as u32;
            self.session.consumed(key, used);
        }
    }
}
