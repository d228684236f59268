//! Limits and timeouts. Where HashiCorp's implementation has the same setting, the default is the same.

use crate::window::INITIAL_WINDOW_BYTES;
use std::fmt;
use std::time::Duration;

/// The default of [`Config::window_bytes`]: windows start at 256 KiB, and grow as the link requires.
///
/// This marker value is one byte less than 256 KiB, so that exactly 256 KiB can still be set as a fixed size.
pub const ADAPTIVE_WINDOW: u32 = INITIAL_WINDOW_BYTES - 1;
/// Maximum number of outgoing streams that the peer has not acknowledged yet. A HashiCorp peer resets further ones.
pub const ACCEPT_BACKLOG: u32 = 256;
/// The maximum number of streams in a session, opened by either side. A further stream from the peer is reset, and the
/// session continues.
pub const STREAMS_MAX: u32 = 16_384;
/// Maximum number of bytes that a session buffers for streams that wrote beyond their send windows. See
/// [`Config::backlog_bytes_max`].
pub const BACKLOG_BYTES_MAX: usize = 64 << 20;
/// The maximum number of this side's pings that may await a pong. When one more is sent, the oldest is forgotten.
pub const PINGS_PENDING_MAX: usize = 64;
/// Time without input after which the peer is pinged.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Time to wait for the pong after a keepalive ping has been written. A session adds three times the round trip of its
/// last ping, and waits at most three times this value in total.
///
/// The value also limits how long a write may stall. Because a link that slows down or drops out stalls writes too,
/// that limit is the keepalive interval plus the wait for a pong. Without a keepalive, or with a value below the
/// default, the limit is the wait for a pong alone.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which an outgoing stream that the peer has not acknowledged is reset. A session without a keepalive is
/// closed instead, if the peer has sent nothing at all in that time.
pub const STREAM_OPEN_TIMEOUT: Duration = Duration::from_secs(75);
/// Time after which a stream is reset if this side has sent FIN and the peer has not.
pub const STREAM_CLOSE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Which end of the connection a session is. It decides only whether outgoing streams get odd or even IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Side {
    /// The end that dialled. Its streams have the odd IDs 1, 3, 5, …
    Client,
    /// The end that accepted the connection. Its streams have the even IDs 2, 4, 6, …
    Server,
}

/// Reason for ending a session: the value of a go-away frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Code {
    /// Code 0: the sender accepts no new streams, and the streams in flight continue.
    Normal,
    /// Code 1: the receiver of the go-away has violated the protocol.
    ProtocolError,
    /// Code 2: the sender of the go-away has an internal error.
    InternalError,
    /// A code that the specification does not define. It ends the session like an error.
    Other(u32),
}

impl Code {
    /// Decodes the value of a go-away frame.
    pub fn from_wire(value: u32) -> Self {
        match value {
            0 => Self::Normal,
            1 => Self::ProtocolError,
            2 => Self::InternalError,
            other => Self::Other(other),
        }
    }

    /// Encodes the code as the value of a go-away frame.
    pub fn to_wire(self) -> u32 {
        match self {
            Self::Normal => 0,
            Self::ProtocolError => 1,
            Self::InternalError => 2,
            Self::Other(other) => other,
        }
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Normal => f.write_str("normal termination"),
            Self::ProtocolError => f.write_str("protocol error"),
            Self::InternalError => f.write_str("internal error"),
            Self::Other(code) => write!(f, "unknown code {code}"),
        }
    }
}

/// Limits and timeouts of a session. Many sessions can share one in an `Arc`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Receive window of each stream in bytes. The minimum is 256 KiB, the initial window that a peer assumes; a lower value is
    /// raised to it. The window is fixed, unless this is the default, [`ADAPTIVE_WINDOW`].
    pub window_bytes: u32,
    /// The maximum number of outgoing streams that the peer has not acknowledged yet, and of incoming streams that wait to be accepted. The
    /// default is [`ACCEPT_BACKLOG`].
    pub accept_backlog: u32,
    /// The maximum number of streams in a session, opened by either side. The default is [`STREAMS_MAX`].
    pub streams_max: u32,
    /// Maximum number of bytes that all streams together may buffer beyond their send windows.
    ///
    /// The limit is checked before a write, so one write of any size succeeds while the session is below it. Once the
    /// limit is reached, a stream that writes beyond its window is reset.
    pub backlog_bytes_max: usize,
    /// Time without input after which the peer is pinged; `None` sends no keepalive pings. The default is [`KEEPALIVE_INTERVAL`].
    pub keepalive_interval: Option<Duration>,
    /// The base time to wait for a pong, or for a stalled write to make progress. See [`WRITE_TIMEOUT`], the default.
    pub write_timeout: Duration,
    /// Time to wait for the peer to acknowledge a new stream; `None` waits for ever. See [`STREAM_OPEN_TIMEOUT`], the default.
    pub stream_open_timeout: Option<Duration>,
    /// Time to wait for the peer's FIN after this side's FIN; `None` waits for ever. See [`STREAM_CLOSE_TIMEOUT`], the default.
    pub stream_close_timeout: Option<Duration>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            window_bytes: ADAPTIVE_WINDOW,
            accept_backlog: ACCEPT_BACKLOG,
            streams_max: STREAMS_MAX,
            backlog_bytes_max: BACKLOG_BYTES_MAX,
            keepalive_interval: Some(KEEPALIVE_INTERVAL),
            write_timeout: WRITE_TIMEOUT,
            stream_open_timeout: Some(STREAM_OPEN_TIMEOUT),
            stream_close_timeout: Some(STREAM_CLOSE_TIMEOUT),
        }
    }
}

impl Config {
    /// Returns the receive window of a new stream.
    pub(crate) fn window(&self) -> u32 {
        self.window_bytes.max(INITIAL_WINDOW_BYTES)
    }

    /// Returns how long the peer is assumed to wait for a pong. This is never more than the default, because the peer
    /// may use the default even if this side's timeout is longer.
    pub(crate) fn peer_timeout(&self) -> Duration {
        self.write_timeout.min(WRITE_TIMEOUT)
    }
}
