//! Grants flow-control credit for the remainder of a large request in advance, so that its sender does not wait a round trip for every 256
//! KiB.
//!
//! The extra window is a promise to accept bytes, so it counts towards the server's memory limit as soon as it is granted. As bytes arrive,
//! they are counted instead of the promise. The extra window never exceeds the length that the request has declared, so no extra credit
//! remains for a later request.
use proconsul_yamux::{StreamKey, internal::GrowthExt as _};

use super::{Input, SessionServer};
use crate::server::memory::HALF_WINDOW_BYTES;

/// The maximum flow-control credit that one stream is granted in advance for the rest of a large request.
const PROMISED_BYTES_MAX: usize = 4 * 1024 * 1024;

impl<IO, S, F> SessionServer<IO, S, F> {
    /// Grants extra flow-control window for the rest of a stream's incomplete request, if the server has memory to spare. Call it after
    /// crediting the bytes that have arrived. Returns true if it granted any.
    pub(super) fn promise_window(&mut self, key: StreamKey) -> bool {
        if let (Some(account), Some(entry)) = (&self.processor.memory, self.session.get_mut(key))
            && let bytes = entry.stream.missing().min(PROMISED_BYTES_MAX)
            // Extra flow-control credit of half a window or less is not worth a window update frame.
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

    /// Deducts newly received bytes from the flow-control credit that the stream was granted in advance for a large request. Only bytes
    /// beyond that credit count against its normal window.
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
