//! The server's side of HTTP/2 as a state machine without I/O: received bytes and the current time go in, and events
//! and bytes to send come out.
//!
//! Start at [`Session`]. This module knows nothing of sockets, clocks, tasks or gRPC. It implements RFC 9113 (HTTP/2)
//! and RFC 7541 (HPACK).
mod field_cache; // parsed fields of earlier requests
mod limits; // limits on the memory and work that a client can cause
mod liveness; // keepalive pings, and acknowledgements of the client's pings
mod pings; // limit on the pings of a client
mod request; // validation of a request's header fields
mod session; // streams and flow control of one connection
#[cfg(test)]
pub(crate) mod test_frames; // frames of a client, for tests

use proconsul_http2::{frame, hpack};

pub use frame::{ErrorCode, PREFACE, Violation};
pub(crate) use limits::{
    APPLICATION_UNREAD_BYTES_MAX, APPLICATION_WINDOW_BYTES, BACKLOG_BYTES_STOP_SERVING, INITIAL_WINDOW_BYTES,
    NARROW_WINDOW_BYTES, RECEIVE_WINDOW_BYTES, SMALL_HEADERS_BYTES, WINDOW_BYTES_MAX,
};
pub use limits::{HEADER_LIST_BYTES_MAX, PENDING_RESETS_MAX};
pub use liveness::{KEEPALIVE_INTERVAL, KeepaliveTimeout};
pub use pings::{CLIENT_PING_MIN, CLIENT_PING_MIN_AT_REST, CLIENT_PING_STRIKES_MAX};
pub(crate) use session::Pressure;
pub use session::{Event, NewRequest, Session};
