//! The parts of HTTP/2 that the gRPC server and client share, and the client's state machine, which does no I/O. This
//! crate is internal.
//!
//! Start at [`client::Session`]. The server's session is in `proconsul-grpc-server`. The sessions know nothing of
//! clocks, tasks or gRPC. They implement RFC 9113 (HTTP/2) and RFC 7541 (HPACK).
mod chunks; // received data, until it is read
pub mod client; // streams of a client's connection
pub mod fields; // validation of header fields
pub mod flow; // windows in both directions
pub mod frame; // frames, decoded and encoded
pub mod hpack; // header compression
mod output; // frames that wait to be written
mod settings; // the peer's settings
#[cfg(feature = "tokio")]
pub mod socket; // reads and writes

pub use {chunks::Chunks, output::Output, settings::PeerSettings};
