//! Accepts connections, detects which protocol (route) each connection carries, and passes it to that protocol's handler.
//!
//! This is the low-level API, with Consul's routes and TLS policy. For routes of your own, use a [`Port`](crate::Port).
//!
//! ```
//! use std::time::Duration;
//!
//! use proconsul_mux::{
//!     Reason, Route,
//!     driver::{
//!         Accepted, Listener, Registry, Serve, Settings,
//!         dial::{Via, dial},
//!         serve,
//!     },
//! };
//! use tokio::io::{AsyncReadExt, AsyncWriteExt};
//!
//! struct Greeter;
//!
//! impl Serve for Greeter {
//!     fn serves(&self, route: Route) -> bool {
//!         route == Route::RpcSingle
//!     }
//!
//!     async fn serve(&self, mut accepted: Accepted) -> Reason {
//!         let written = accepted.io.write_all(b"hello").await;
//!         // Over TLS, only a flush or a shutdown makes sure that the last bytes leave.
//!         match written.and(accepted.io.shutdown().await) {
//!             Ok(()) => Reason::PeerClosed,
//!             Err(_) => Reason::Reset,
//!         }
//!     }
//! }
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let listener = Listener::bind("127.0.0.1:0".parse()?)?;
//!     let (address, registry) = (listener.address(), Registry::new());
//!     // With `tls` in the settings the port speaks TLS, too.
//!     tokio::spawn(serve(listener, Settings::default(), registry.clone(), Greeter, std::future::pending()));
//!
//!     let mut peer = dial(&address.to_string(), Route::RpcSingle, &Via::Plain, Duration::from_secs(5)).await?;
//!     let mut words = String::new();
//!     peer.read_to_string(&mut words).await?;
//!     assert_eq!(words, "hello");
//!     assert!(registry.routes().iter().any(|counts| counts.row.label == "rpc" && counts.accepted == 1));
//!     Ok(())
//! }
//! ```
pub(crate) mod accept; // accept loop
pub(crate) mod admission; // limits the total number of connections of an application's server
mod auto_flush; // flushes a buffered stream without explicit calls of `flush`
mod brief_yield; // yields to other tasks, and resumes even if the worker thread is blocked
mod client_counts; // counts the connections of each client
pub(crate) mod consul_rules; // the rules of the server port and the gRPC ports
pub(crate) mod detect; // reads a connection's first bytes to find its protocol
pub mod dial; // client side: dials a route on a server's port
mod dispatch; // detects a connection's route and calls its handler
pub(crate) mod entry; // the registry's record of one open connection
#[cfg(feature = "tls")]
mod handshake_queue; // keeps a flood of handshakes from delaying calls
mod history; // recently closed connections of each peer, with the reasons
mod hold; // keeps a connection open although its route has no handler
#[cfg(feature = "tls")]
pub(crate) mod in_words; // rewrites TLS errors to state their cause and remedy
pub(crate) mod lingering_close; // closes a rejected connection so that the client can still read the error
pub(crate) mod log; // limits repeated log lines to one a minute
pub(crate) mod own; // custom protocols that an application adds to Consul's routes
pub(crate) mod peer_alert; // recognizes an I/O error that is a TLS alert from the peer
#[cfg(all(feature = "tls", feature = "tonic"))]
pub(crate) mod peer_certs; // the value behind tonic's `Request::peer_certs`
pub(crate) mod port; // a port with the user's routes
pub(crate) mod registry; // registry of live and recently closed connections
#[cfg(feature = "tls")]
mod reloads; // closes the connections that reloaded TLS settings would refuse
pub(crate) mod reserve; // reserves capacity for Raft, which clients cannot exhaust
mod rewind; // replays bytes that were read ahead
pub(crate) mod rules; // the trait with which each kind of listener customizes the accept loop
mod socket; // socket that lets TCP ACKs piggyback on responses
pub(crate) mod stream; // connection type for handlers, plain or TLS
#[cfg(feature = "tls")]
pub(crate) mod tls; // TLS handshakes and the reasons of failed ones
#[cfg(feature = "tls")]
pub(crate) mod tls_stream; // TLS connection that holds no buffer while idle
pub(crate) mod transport; // a TCP socket, or any other byte stream
#[cfg(not(feature = "tls"))]
mod without_tls; // placeholders for the TLS types in a build without TLS

use std::{
    fmt,
    future::{Future, ready},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    time::Duration,
};

pub use accept::{Listener, serve};
pub use admission::UNFINISHED_HANDSHAKES_MAX;
pub use entry::{DETECTING, Entry, NOTE_BYTES_MAX, TlsFacts};
pub use history::{CLOSES_PER_PEER_MAX, Closed, PEERS_REMEMBERED_MAX};
pub use own::OwnProtocol;
#[cfg(feature = "tls")]
pub use proconsul_tls::{PeerCertificate, Tls};
pub use registry::{Registry, RouteCounts};
pub use stream::Stream;
#[cfg(not(feature = "tls"))]
pub use without_tls::{PeerCertificate, Tls};

use crate::{CONNECTIONS_PER_CLIENT_MAX, Reason, Route, Row};

/// Default of `limits.rpc_handshake_timeout`.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Default handshake timeout of a [`Port`](crate::Port) and of a `proconsul-rpc` server.
///
/// The value is grpc-go's default. It is long enough for many clients to reconnect at once over a slow link.
pub const SERVICE_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(120);

/// Settings of the port.
#[derive(Clone, Debug)]
pub struct Settings {
    /// How long a client may take to select a route (`limits.rpc_handshake_timeout`). Zero disables the timeout.
    pub handshake_timeout: Duration,
    /// How many connections one IP address may have open (`limits.rpc_max_conns_per_client`). Zero disables the limit.
    pub max_conns_per_client: usize,
    /// Whether a connection that starts with the HTTP/2 preface instead of a type byte is served as internal gRPC
    /// (`rpc.http2_preface`).
    pub http2_preface: bool,
    /// The server's certificates and its policy for client certificates. With `None`, the port does not support TLS.
    pub tls: Option<Tls>,
    /// For a port that serves a single protocol, such as a gRPC port, that protocol's entry in [`PORTS`](crate::PORTS). With `None`, this
    /// is the server port, where each client selects a protocol.
    pub only: Option<&'static Row>,
}

/// The timeout that is used when the handshake timeout is disabled: 100 years.
const NO_LIMIT: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

impl Settings {
    /// Returns the time that a client has to select a protocol: the handshake timeout, or practically no limit if that timeout is disabled.
    fn detection_timeout(&self) -> Duration {
        if self.handshake_timeout.is_zero() { NO_LIMIT } else { self.handshake_timeout.min(NO_LIMIT) }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            handshake_timeout: HANDSHAKE_TIMEOUT,
            max_conns_per_client: CONNECTIONS_PER_CLIENT_MAX,
            http2_preface: true,
            tls: None,
            only: None,
        }
    }
}

/// An accepted connection whose protocol (route) has been detected, as it is passed to a handler.
#[derive(Debug)]
pub struct Accepted {
    /// Route of the connection.
    pub route: Route,
    /// The connection, starting after the byte that chose the route, if there was one.
    pub io: Stream,
    /// Address of the peer.
    pub peer: SocketAddr,
    /// The connection's entry in the [`Registry`]. A note that the handler sets on the entry is logged when the connection ends.
    pub entry: Arc<Entry>,
}

/// Serves connections once their route is known.
pub trait Serve: Send + Sync + 'static {
    /// Returns true if the route has a handler.
    fn serves(&self, route: Route) -> bool;

    /// Serves a connection until it ends, and returns the reason why it ended.
    ///
    /// It is called only for routes for which [`serves`](Self::serves) returns true. The future is dropped if an operator kills the
    /// connection.
    fn serve(&self, accepted: Accepted) -> impl Future<Output = Reason> + Send;

    /// Returns the application's custom protocols, which this handler serves on the same port as Consul's built-in protocols.
    fn own_protocols(&self) -> &[OwnProtocol] {
        &[]
    }

    /// Serves a connection of the protocol at position `index` of [`own_protocols`](Self::own_protocols), as [`serve`](Self::serve)
    /// does for a route. `io` starts after the type byte.
    fn serve_own(&self, index: usize, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_> {
        let _unused = (index, io, entry);
        Box::pin(ready(Reason::NotServed))
    }
}

impl<T: Serve> Serve for Arc<T> {
    fn serves(&self, route: Route) -> bool {
        T::serves(self, route)
    }

    fn serve(&self, accepted: Accepted) -> impl Future<Output = Reason> + Send {
        T::serve(self, accepted)
    }

    fn own_protocols(&self) -> &[OwnProtocol] {
        T::own_protocols(self)
    }

    fn serve_own(&self, index: usize, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_> {
        T::serve_own(self, index, io, entry)
    }
}

/// The future of [`Serve::serve_own`].
pub type ServingOwn<'a> = Pin<Box<dyn Future<Output = Reason> + Send + 'a>>;

/// Formats bytes as text for a log line; bytes that are not printable become dots.
struct Printable<'b>(&'b [u8]);

impl fmt::Display for Printable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| {
            let text = if byte.is_ascii_graphic() || *byte == b' ' { char::from(*byte) } else { '.' };
            write!(f, "{text}")
        })
    }
}
