//! Reports the streams that a session resets because they use too much memory.
use std::{fmt, sync::Arc, time::Duration};

use super::Connection;

/// A report of a stream that was reset to free memory for the other streams of its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamReset {
    /// Stream ID on the wire.
    pub stream: u32,
    /// The limit that the session had reached.
    pub cause: ResetCause,
    /// The number of response or request bytes that were buffered for the stream.
    pub bytes: usize,
    /// The time since the peer last read any of the buffered response, or sent any of the buffered request.
    pub idle: Duration,
}

/// The limit that a session had reached when it reset a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ResetCause {
    /// The responses that the peer has not read have reached [`BACKLOG_BYTES_STOP_SERVING`](super::BACKLOG_BYTES_STOP_SERVING).
    Unread,
    /// The buffered bytes of incomplete requests have reached [`HELD_BYTES_MAX`](super::HELD_BYTES_MAX).
    Unfinished,
}

impl ResetCause {
    /// All causes, for example to create one counter for each.
    pub const ALL: [Self; 2] = [Self::Unread, Self::Unfinished];

    /// Short name, for metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Unread => "unread",
            Self::Unfinished => "unfinished",
        }
    }
}

impl fmt::Display for ResetCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unread => "response not read while its session was full",
            Self::Unfinished => "request not finished while its session was full",
        })
    }
}

/// Receives every [`StreamReset`] of a server.
#[derive(Clone, Default)]
pub(super) struct ResetObserver(pub(super) Option<Arc<Observe>>);

/// A callback for each stream that is reset to free memory. See [`on_stream_reset`](super::hooks::ServerExt::on_stream_reset).
type Observe = dyn Fn(&Connection, &StreamReset) + Send + Sync;

impl ResetObserver {
    pub(super) fn tell(&self, connection: &Connection, reset: StreamReset) {
        tracing::debug!(
            stream = reset.stream,
            bytes = reset.bytes,
            idle = ?reset.idle,
            cause = reset.cause.label(),
            "reset a stream"
        );
        if let Some(observe) = &self.0 {
            observe(connection, &reset);
        }
    }
}
