//! Accepts connections, detects the route of each, and passes it to its handler.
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
pub(crate) mod admission; // the bound on all connections of an application
mod auto_flush; // flushes a buffering stream by itself
mod brief_yield; // a yield that a blocked worker cannot prolong
mod client_counts; // connections of each client
pub(crate) mod consul_rules; // the rules of the server port and the gRPC ports
pub(crate) mod detect; // reads the first bytes and decides on them
pub mod dial; // client side: dials a route on a server's port
mod dispatch; // detects a connection's route and calls its handler
pub(crate) mod entry; // facts about one live connection
#[cfg(feature = "tls")]
mod handshake_queue; // keeps a flood of handshakes from delaying calls
mod history; // last closed connections of each peer, with reasons
mod hold; // keeps a connection on a route without a handler
#[cfg(feature = "tls")]
pub(crate) mod in_words; // TLS errors with cause and remedy as text
pub(crate) mod lingering_close; // lingering close: the client can read why it is refused
pub(crate) mod log; // limits repeated log lines to one a minute
mod own; // protocols of the embedder
pub(crate) mod peer_alert; // a peer's TLS alert among I/O errors
#[cfg(all(feature = "tls", feature = "tonic"))]
pub(crate) mod peer_certs; // the value behind tonic's `Request::peer_certs`
pub(crate) mod port; // a port with the user's routes
pub(crate) mod registry; // registry of live and recently closed connections
#[cfg(feature = "tls")]
mod reloads; // closes the connections that reloaded TLS settings would refuse
pub(crate) mod reserve; // Raft's share of the port
mod rewind; // replays bytes that were read ahead
pub(crate) mod rules; // what a listener gives to the accept loop
mod socket; // socket whose responses carry the acknowledgements
pub(crate) mod stream; // connection type for handlers, plain or TLS
#[cfg(feature = "tls")]
pub(crate) mod tls; // TLS handshakes and the reasons of failed ones
#[cfg(feature = "tls")]
pub(crate) mod tls_stream; // TLS connection that holds no buffer while idle
pub(crate) mod transport; // a TCP socket, or any other byte stream
#[cfg(not(feature = "tls"))]
mod without_tls; // stand-ins for the types of TLS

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

/// Default time for a handshake on a [`Port`](crate::Port) and on a server of `proconsul-rpc`. It is grpc-go's, and
/// lets many clients reconnect at once through a narrow link.
pub const SERVICE_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(120);

/// Settings of the port.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `limits.rpc_handshake_timeout`: time in which a client has to choose a route; 0 is no limit.
    pub handshake_timeout: Duration,
    /// `limits.rpc_max_conns_per_client`; 0 is no limit.
    pub max_conns_per_client: usize,
    /// `rpc.http2_preface`: HTTP/2 without a type byte is served as internal gRPC.
    pub http2_preface: bool,
    /// Certificates and the policy for clients; `None`: the port speaks no TLS.
    pub tls: Option<Tls>,
    /// Row of a port with one route, one of [`PORTS`](crate::PORTS): every connection takes it. `None`: the server port.
    pub only: Option<&'static Row>,
}

/// Stands for no limit: a century, longer than any connection waits.
const NO_LIMIT: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

impl Settings {
    /// Returns the time in which a client has to choose a route.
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

/// A connection whose route is known.
#[derive(Debug)]
pub struct Accepted {
    /// Route of the connection.
    pub route: Route,
    /// The connection, starting after the byte that chose the route, if there was one.
    pub io: Stream,
    /// Address of the peer.
    pub peer: SocketAddr,
    /// Entry in the [`Registry`]. A note on it is logged with the reason when the connection ends.
    pub entry: Arc<Entry>,
}

/// Serves connections once their route is known.
pub trait Serve: Send + Sync + 'static {
    /// Returns true if the route has a handler.
    fn serves(&self, route: Route) -> bool;

    /// Serves a connection until it ends, and returns the reason. Called only for routes that [`serves`](Self::serves) accepts.
    /// The future is dropped when an operator kills the connection.
    fn serve(&self, accepted: Accepted) -> impl Future<Output = Reason> + Send;

    /// Returns the protocols that the handler serves beside the routes of the table.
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
