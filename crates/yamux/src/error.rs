//! The error types, which say why a yamux session has ended or why a stream cannot be opened.

use crate::config::Code;
use crate::stream::{StreamId, Violation};

/// Bytes that are not a frame header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The first byte of a header is not 0.
    #[error("frame of protocol version {0}, only 0 is known")]
    Version(u8),
    /// The second byte of a header is none of the four types.
    #[error("frame of unknown type {0}")]
    Kind(u8),
}

/// Reason why a session is over. Write the rest of the output, then close the connection. Every further
/// [`crate::Session::receive`] repeats the same error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SessionError {
    /// The peer sent something that is not a frame. Like HashiCorp's implementation, the session sends nothing back.
    #[error("the peer sent something that is not yamux")]
    Frame(#[from] FrameError),
    /// The peer started a stream with an ID that is in use.
    #[error("the peer started stream {0}, which is open")]
    DuplicateStream(StreamId),
    /// The peer sent a flag that the stream's state does not allow.
    #[error("on stream {stream}")]
    Flag {
        /// The stream's ID.
        stream: StreamId,
        /// The frame flag that arrived, such as a second FIN, and the stream state that does not allow it.
        #[source]
        violation: Violation,
    },
    /// The peer sent more data than its window allowed.
    #[error("the peer sent {sent} bytes on stream {stream}, {granted} were granted")]
    WindowExceeded {
        /// The stream's ID.
        stream: StreamId,
        /// Length of the frame.
        sent: u32,
        /// Bytes that the window allowed.
        granted: u32,
    },
    /// The peer ended the session with an error code.
    #[error("the peer aborted the session: {0}")]
    GoAway(Code),
    /// A keepalive ping was not answered, and no other input came either.
    #[error("no response to a keepalive ping")]
    KeepaliveTimeout,
    /// The peer of a session without a keepalive has sent nothing for the open timeout of a stream.
    #[error("the peer did not acknowledge stream {0} in time")]
    OpenTimeout(StreamId),
    /// The connection took no bytes for too long (see [`crate::WRITE_TIMEOUT`]).
    #[error("the peer read no bytes within the write timeout")]
    WriteTimeout,
}

/// Reason why no stream can be opened now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The session has ended, or is closing.
    #[error("the session is over")]
    Over,
    /// The peer said that it takes no more streams (normal go-away). Streams in flight go on.
    #[error("the peer accepts no more streams")]
    RemoteGoAway,
    /// The limit of unacknowledged streams is reached. Try again after [`crate::Event::Acked`].
    #[error("{0} streams wait for the peer's acknowledgement")]
    Unacknowledged(u32),
    /// The session holds as many streams as its configuration allows. Try again when one has ended.
    #[error("{0} streams are open")]
    TooManyStreams(u32),
    /// This side's 2^31 stream IDs are used up: a new connection is needed.
    #[error("the session has no stream ids left")]
    IdsExhausted,
}
