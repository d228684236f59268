//! Chooses the route of a connection on the server port.
//!
//! The core is pure: bytes and facts in, a [`Verdict`] out. The tokio driver is `driver`, on by default. Start at
//! [`by_first_byte`]; the whole protocol is the [`ROUTES`] table. Other crates have yamux, net/rpc and the handlers of the
//! routes.
#![doc = include_str!("../README.md")]
pub mod diagram; // the table as SVG and as a flowchart
mod foreign_protocol; // recognizes protocols meant for another port
#[cfg(feature = "tls")]
mod hello; // checks the first bytes of a TLS handshake
mod limit; // limit of connections per client
#[cfg(feature = "listen")]
#[doc(hidden)]
pub mod listen; // binds the sockets of every port of a node
mod preamble; // type byte that a client writes first
mod reason; // reasons for closing a connection, with advice for operators
mod routes; // the route table
mod table; // the table as text
mod unserved; // behaviour of a route without a handler
mod verdict; // decides on a first byte or an ALPN name

#[cfg(feature = "driver")]
pub mod driver;
mod legacy; // superseded items

pub use foreign_protocol::{FOREIGN_PROTOCOL_BYTES, ForeignProtocol};
#[allow(deprecated, reason = "the names stay for programs that have them")]
pub use legacy::{STRAY_BYTES, Stray};
pub use limit::{CONNECTIONS_PER_CLIENT_MAX, ClientCounts};
pub use preamble::preamble;
pub use reason::{Reason, Stage};
pub use routes::{
    GRPC_PORT, GRPC_TLS_PORT, H2, HTTP2_PREFACE, LAST_TYPE_BYTE, Needs, PORTS, ROUTES, ROW_COUNT, Route, Row, Then,
    TlsPolicy, alpn_names, row_of, row_of_alpn, row_of_byte, rows,
};
pub use table::{TableRow, table};
pub use unserved::{Unserved, WAN_PACKET_BYTES_MAX, WAN_PACKET_IDLE_MAX, WAN_STREAM_IDLE_MAX};
pub use verdict::{Posture, Verdict, by_alpn, by_first_byte, by_first_bytes};
