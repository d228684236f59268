//! Graceful shutdown of a session: detects when draining is complete, and closes the connection.
use std::{
    io::ErrorKind,
    task::{Context, Poll, ready},
    time::Instant,
};

use proconsul_yamux::StreamKey;
use tokio::io::{AsyncRead, AsyncWrite};

use super::SessionServer;
use crate::{
    Answer, Fault,
    server::{End, go_away::GoAway},
};

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    /// Returns true if every request that has arrived has its response.
    pub(super) fn is_drained(&self) -> bool {
        self.processor.calls.len() == 0
            && self.blocked_on_peer.is_empty()
            && self.large_pending.is_empty()
            && self.session.backlog_bytes_total() == 0
            && !self.has_partial_requests()
            && self.session.iter().all(|(_, entry)| entry.begun)
    }

    /// Returns true if some request is incomplete.
    fn has_partial_requests(&self) -> bool {
        let begun = |key: &StreamKey| self.session.get(*key).is_some_and(|entry| entry.stream.since().is_some());
        self.slow.iter().any(|(_, key)| begun(key))
    }

    /// Returns true once the session is closing, and so reads no further frames.
    pub(super) fn is_closing(&self) -> bool {
        self.closing || self.go_away == GoAway::Drained
    }

    /// Closes the session from the server's side, with a lingering close. This happens when the server shuts down, or when a stream ended
    /// before its first byte, which Consul treats as a protocol error.
    pub(super) fn close_lingering(
        &mut self,
        input: &mut [u8],
        now: Instant,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), End>> {
        ready!(self.lingering_close.poll(&mut self.io, input, &mut self.timer, now, cx))?;
        Poll::Ready(if self.closing { Err(End::Malformed) } else { Ok(()) })
    }

    /// Turns a broken pipe during a drain into a clean end. A peer may close as soon as it has seen the `GoAway`, and a write can find
    /// that out before a read does.
    pub(super) fn accept_early_close(&self, end: End) -> Result<(), End> {
        match end {
            End::Io(error) if error.kind() == ErrorKind::BrokenPipe && self.go_away != GoAway::NotSent => Ok(()),
            end => Err(end),
        }
    }
}
