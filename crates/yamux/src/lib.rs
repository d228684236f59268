//! HashiCorp yamux, spec 0: one connection, many streams.
//!
//! [`Session`] is the whole protocol without I/O: bytes and an `Instant` in, events and output bytes out. It builds with
//! `--no-default-features` and has no socket, task or clock. The driver (feature `tokio`, on by default) adds those. Start at
//! [`Session::receive`]; [`StreamState`] lists the states of a stream.
//!
//! TLS, net/rpc, and the byte that selects yamux on Consul's server port belong to other crates.
#![cfg_attr(feature = "tokio", doc = include_str!("../README.md"))]
mod backlog; // queue of bytes beyond a stream's send window
mod config; // limits and timeouts, with their defaults
mod deadlines; // queue of timers of one fixed length
#[cfg(feature = "tokio")]
mod driver; // tokio driver: connection task and stream handles
mod error; // errors of sessions and of opening streams
mod frame; // the 12-byte header
mod session; // protocol state of one connection
mod stall; // write timeout of a connection
mod stream; // state of one stream
mod window; // flow control

#[doc(hidden)]
pub mod internal;

pub use config::*;
#[cfg(feature = "tokio")]
pub use driver::{
    Connection, ConnectionError, Control, Driver, Incoming, OUTPUT_BYTES_MAX, OUTPUT_WRITERS_MAX, PingError, Stream,
};
pub use error::{FrameError, OpenError, SessionError};
pub use session::{Event, FrameStart, PingId, Session, StreamKey, Written};
pub use stall::Stall;
pub use stream::{Flag, StreamId, StreamState, Violation};
pub use window::INITIAL_WINDOW_BYTES;
