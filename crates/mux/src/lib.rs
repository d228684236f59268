#![cfg_attr(any(all(feature = "tls", feature = "tonic"), not(doctest)), doc = include_str!("../README.md"))]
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

#[cfg(feature = "tls")]
pub use driver::port::PortTls;
#[cfg(feature = "driver")]
pub use driver::{
    dial::{DialError, Dialler},
    port::{Connection, Incoming, Match, Port, RouteError, Source},
};
pub use foreign_protocol::{FOREIGN_PROTOCOL_BYTES, ForeignProtocol};
pub use limit::{CONNECTIONS_PER_CLIENT_MAX, ClientCounts};
pub use preamble::preamble;
pub use reason::{Reason, Stage};
pub use routes::{
    GRPC_PORT, GRPC_TLS_PORT, H2, HTTP2_PREFACE, LAST_TYPE_BYTE, Needs, PORTS, ROUTES, ROW_COUNT, Route, Row, TLS_BYTE,
    Then, TlsPolicy, alpn_names, row_of, row_of_alpn, row_of_byte, rows,
};
pub use table::{TableRow, table};
pub use unserved::{Unserved, WAN_PACKET_BYTES_MAX, WAN_PACKET_IDLE_MAX, WAN_STREAM_IDLE_MAX};
pub use verdict::{Posture, Verdict, by_alpn, by_first_byte, by_first_bytes};
// What the API names of other crates, so that a program needs none of them in its manifest.
#[cfg(feature = "tls")]
pub use {proconsul_tls as tls, tokio_rustls::rustls};
