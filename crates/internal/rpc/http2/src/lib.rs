//! The parts of HTTP/2 that the gRPC server and client share, and the client's pure core. This crate is internal.
//!
//! Start at [`client::Session`]. The server's session is in `proconsul-grpc-server`. Not here: clocks, tasks and gRPC.
//! Source: RFC 9113 and RFC 7541.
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
