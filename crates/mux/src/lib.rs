#![cfg_attr(any(all(feature = "tls", feature = "tonic"), not(doctest)), doc = include_str!("../README.md"))]
pub mod diagram; // draws the route table as SVG and as a flowchart
mod foreign_protocol; // recognizes protocols meant for another port
#[cfg(feature = "tls")]
mod hello; // checks the first bytes of a TLS handshake
mod preamble; // type byte that a client writes first
mod reason; // reasons for closing a connection, with advice for operators
mod routes; // the route table
mod table; // the route table as text
mod unserved; // how a server treats a route for which it has no handler
mod verdict; // chooses a route from a connection's first bytes or ALPN name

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
// These crates' types appear in this crate's API. They are re-exported so that a program need not depend on them directly.
#[cfg(feature = "tls")]
pub use {proconsul_tls as tls, tokio_rustls::rustls};

/// Default of the setting `limits.rpc_max_conns_per_client`: how many connections one IP address may have open.
pub const CONNECTIONS_PER_CLIENT_MAX: usize = 100;
