//! Why a stream has failed.
use std::{fmt, sync::Arc};

/// Failure of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamError {
    /// The cause.
    pub failure: Failure,
    /// True if a retry is safe: the request was never sent, or the server has said that it did not process it (RFC
    /// 9113, 8.7).
    pub is_unprocessed: bool,
}

/// Cause of a stream's failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The server has reset the stream with this code.
    Reset(u32),
    /// The server has sent a `GOAWAY`, and will not handle this stream.
    GoAway(Arc<GoAway>),
    /// The byte stream has ended, or has failed with `cause`.
    Disconnected {
        /// The server's `GOAWAY`, if one came before.
        go_away: Option<Arc<GoAway>>,
        /// The text of the I/O error; `None` for an orderly end.
        cause: Option<Arc<str>>,
    },
    /// The server has violated HTTP/2, or has exceeded a limit of the connection.
    Violation(&'static str),
    /// The server has violated HTTP/2 on this stream alone.
    Malformed(&'static str),
    /// A head or trailers exceed this limit, in bytes.
    HeadersTooLarge(u32),
    /// The keepalive has timed out.
    Silent,
    /// The client has cancelled the stream, for example by dropping its writer before the end of the request.
    Cancelled,
    /// The client is closing the connection, or has used up its stream identifiers.
    Retired,
}

impl Failure {
    /// Returns true if the failure concerns the whole connection, and false if it concerns only one stream.
    pub fn is_of_connection(&self) -> bool {
        !matches!(self, Self::Reset(_) | Self::Malformed(_) | Self::HeadersTooLarge(_) | Self::Cancelled)
    }
}

/// The server's latest `GOAWAY`.
#[derive(Debug, PartialEq, Eq)]
pub struct GoAway {
    pub(super) code: u32,
    /// The beginning of the frame's debug data, with unprintable bytes escaped.
    pub(super) debug: String,
}

impl GoAway {
    /// Returns true if the frame has no error code, so that the calls in flight may finish.
    pub fn is_graceful(&self) -> bool {
        self.code == 0
    }

    /// Returns true if the server closes the connection because of its age. gRFC A9 gives that frame this debug data.
    pub fn is_for_max_age(&self) -> bool {
        self.debug == "max_age"
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reset(code) => write!(f, "the server reset the stream with {}", code_name(*code)),
            Self::GoAway(go_away) => write!(f, "the server takes no more calls on this connection ({go_away})"),
            Self::Disconnected { go_away: Some(go_away), .. } if go_away.is_graceful() => write!(
                f,
                "the server was shutting the connection down, and closed it before the call had finished ({go_away})"
            ),
            Self::Disconnected { go_away: Some(go_away), .. } => {
                write!(f, "the server closed the connection ({go_away})")
            }
            Self::Disconnected { cause: Some(cause), .. } => write!(f, "the connection was lost: {cause}"),
            Self::Disconnected { .. } => f.write_str("the server closed the connection"),
            Self::Violation(reason) | Self::Malformed(reason) => write!(f, "the server violated HTTP/2: {reason}"),
            Self::HeadersTooLarge(limit) => {
                write!(f, "the response's metadata exceeds the client's `max_header_list_size` of {limit} bytes")
            }
            Self::Silent => f.write_str("the server has not responded within the keepalive's timeout"),
            Self::Cancelled => f.write_str("the request was cancelled before its end"),
            Self::Retired => f.write_str("the connection takes no more calls"),
        }
    }
}

impl fmt::Display for GoAway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.debug.is_empty() { "" } else { ": " };
        write!(f, "GOAWAY with {}{separator}{}", code_name(self.code), self.debug)
    }
}

/// Returns the name of an error code (RFC 9113, 7).
fn code_name(code: u32) -> &'static str {
    const NAMES: [&str; 14] = [
        "NO_ERROR",
        "PROTOCOL_ERROR",
        "INTERNAL_ERROR",
        "FLOW_CONTROL_ERROR",
        "SETTINGS_TIMEOUT",
        "STREAM_CLOSED",
        "FRAME_SIZE_ERROR",
        "REFUSED_STREAM",
        "CANCEL",
        "COMPRESSION_ERROR",
        "CONNECT_ERROR",
        "ENHANCE_YOUR_CALM",
        "INADEQUATE_SECURITY",
        "HTTP_1_1_REQUIRED",
    ];
    NAMES.get(code as usize).unwrap_or(&"an unknown code")
}
