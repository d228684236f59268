#![cfg_attr(any(all(feature = "tls", feature = "tonic"), not(doctest)), doc = include_str!("../README.md"))]
pub mod diagram; // the table as SVG and as a flowchart
mod foreign_protocol; // recognizes protocols meant for another port
#[cfg(feature = "tls")]
mod hello; // checks the first bytes of a TLS handshake
mod preamble; // type byte that a client writes first
mod reason; // reasons for closing a connection, with advice for operators
mod routes; // the route table
mod table; // the table as text
mod unserved; // behaviour of a route without a handler
mod verdict; // decides on a first byte or an ALPN name

#[cfg(feature = "driver")]
pub mod driver;

#[doc(hidden)]
pub mod internal;

#[cfg(feature = "tls")]
pub use driver::port::PortTls;
#[cfg(feature = "driver")]
pub use driver::{
    dial::{DialError, Dialler},
    port::{Connection, Incoming, Match, Port, RouteError, Source},
};
pub use foreign_protocol::{FOREIGN_PROTOCOL_BYTES, ForeignProtocol};
pub use preamble::preamble;
pub use reason::{Reason, Stage};
pub use routes::{GRPC_PORT, GRPC_TLS_PORT, Needs, PORTS, ROUTES, Route, Row, Then, TlsPolicy, alpn_names};
pub use table::{TableRow, table};
pub use verdict::{Posture, Verdict, by_alpn, by_first_byte, by_first_bytes};
// What the API names of other crates, so that a program needs none of them in its manifest.
#[cfg(feature = "tls")]
pub use {proconsul_tls as tls, tokio_rustls::rustls};

/// Default of `limits.rpc_max_conns_per_client`.
pub const CONNECTIONS_PER_CLIENT_MAX: usize = 100;
