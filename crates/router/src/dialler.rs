//! The traits for opening connections to servers.
#[cfg(feature = "tls")]
mod transport; // dialling by address, in clear or in TLS

use std::time::Duration;

use futures_util::future::BoxFuture;
use proconsul_mux::{Route, driver::dial::DialError};
use tokio::io::{AsyncRead, AsyncWrite};

#[cfg(feature = "tls")]
pub use self::transport::Transport;

/// Time limit for connecting to one server, its TLS handshake included.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection to a server.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Makes connections to servers. `Transport` is the usual one; others are for tests, tunnels and proxies.
pub trait Dialler: Send + Sync + 'static {
    /// Connects to `server`, which is `host:port`, and tells the server which protocol (`route`) the connection will carry.
    fn dial<'a>(&'a self, server: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>>;
}
