//! Takes a diagnostic snapshot of a session's streams and pending calls.
use std::time::Instant;

use super::{SessionServer, Stream};
use crate::server::describe::{Description, STREAMS_DESCRIBED_MAX};

impl<IO, S, F> SessionServer<IO, S, F> {
    /// Describes the session at `now`. The streams with a pending call come first.
    pub(super) fn describe(&self, now: Instant) -> Description {
        let start = self.processor.connection.since();
        let streams = || self.session.iter().map(|(key, entry)| (key, &entry.stream)).filter(|(_, of)| !of.is_closed());
        let is_busy = |of: &Stream| of.pending().is_some();
        let busy_first = streams().filter(|(_, of)| is_busy(of)).chain(streams().filter(|(_, of)| !is_busy(of)));
        let described = busy_first.take(STREAMS_DESCRIBED_MAX).map(|(key, stream)| {
            let id = self.session.stream_id(key).map(|id| id.0);
            stream.describe(id, &self.processor.calls, start, now)
        });
        Description {
            calls: self.processor.served,
            errors: self.processor.errors,
            held_bytes: self.input_bytes.get(super::Input::Held),
            unsent_bytes: self.unsent.len() + self.session.backlog_bytes_total(),
            streams_total: streams().count(),
            streams: described.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::server::session::StreamEntry;

    /// A connection may have thousands of streams.
    #[test]
    fn a_stream_is_small() {
        assert!(size_of::<StreamEntry>() <= 256, "{}", size_of::<StreamEntry>());
    }
}
