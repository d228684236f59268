//! Named bounds and timeouts. Defaults are HashiCorp's where it has such a setting.

use crate::window::INITIAL_WINDOW_BYTES;
use std::fmt;
use std::time::Duration;

/// The default of [`Config::window_bytes`]: windows begin at 256 KiB, and grow with the link. The value is one byte
/// less, so that 256 KiB can be set as a fixed size.
pub const ADAPTIVE_WINDOW: u32 = INITIAL_WINDOW_BYTES - 1;
/// Largest number of streams started by this side that the peer has not acknowledged. A HashiCorp peer resets further ones.
pub const ACCEPT_BACKLOG: u32 = 256;
/// Largest number of streams in a session, started by either side. A further one is reset; the session goes on.
pub const STREAMS_MAX: u32 = 16_384;
/// Bytes that a session keeps for streams that wrote beyond their windows. See [`Config::backlog_bytes_max`].
pub const BACKLOG_BYTES_MAX: usize = 64 << 20;
/// Largest number of unanswered pings of this side; when one more is sent, the oldest is forgotten.
pub const PINGS_PENDING_MAX: usize = 64;
/// Time without input after which the peer is pinged.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Longest time that a keepalive ping may stay unanswered once it has left. A session adds three times the round trip of
/// its last ping, up to twice this time.
///
/// A write may stall for the keepalive's interval and this time together, because a link that narrows or drops out stalls
/// it too. Without a keepalive, or with a value below the default, this time alone is the limit.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time that a stream started by this side may stay unacknowledged; after it, the stream is reset. A session
/// without a keepalive ends instead, if the peer has sent nothing in that time.
pub const STREAM_OPEN_TIMEOUT: Duration = Duration::from_secs(75);
/// Longest time that a stream may stay half-closed after this side finished it; after it, the stream is reset.
pub const STREAM_CLOSE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// End of the connection. It decides the parity of the IDs of streams that this side starts, nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Side {
    /// The end that dialled: ids 1, 3, 5, …
    Client,
    /// The end that accepted: ids 2, 4, 6, …
    Server,
}

/// Reason for ending a session: the value of a go-away frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Code {
    /// 0: no new streams; those in flight go on.
    Normal,
    /// 1: the other end violated the protocol.
    ProtocolError,
    /// 2: this end has an internal error.
    InternalError,
    /// Anything else. It ends the session like an error.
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

/// Bounds and timeouts of a session. Share one among many sessions with an `Arc`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Receive window of each stream in bytes. The minimum is 256 KiB, the initial window that a peer assumes; a lower value is
    /// raised to it. The window is fixed, unless this is the default, [`ADAPTIVE_WINDOW`].
    pub window_bytes: u32,
    /// See [`ACCEPT_BACKLOG`].
    pub accept_backlog: u32,
    /// See [`STREAMS_MAX`].
    pub streams_max: u32,
    /// Bytes, over all streams, kept of writes beyond send windows. The bound is checked before a write, so one write of any size
    /// succeeds while the session is below it. A stream that writes beyond its window when the bound is reached is reset.
    pub backlog_bytes_max: usize,
    /// See [`KEEPALIVE_INTERVAL`]; `None` sends no keepalive pings.
    pub keepalive_interval: Option<Duration>,
    /// See [`WRITE_TIMEOUT`].
    pub write_timeout: Duration,
    /// See [`STREAM_OPEN_TIMEOUT`]; `None` waits for ever.
    pub stream_open_timeout: Option<Duration>,
    /// See [`STREAM_CLOSE_TIMEOUT`]; `None` waits for ever.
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

    /// Returns the time that the peer is assumed to wait for a pong. It may have the default, however patient this side is.
    pub(crate) fn peer_timeout(&self) -> Duration {
        self.write_timeout.min(WRITE_TIMEOUT)
    }
}
