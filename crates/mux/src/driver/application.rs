//! The port of a program other than Consul.
use std::{pin::Pin, sync::Arc};

use tokio::task::JoinHandle;
#[cfg(feature = "tls")]
use {proconsul_tls::Incoming, tokio_rustls::rustls::ServerConfig};

use super::{Admission, Entry, ServingOwn, Stream, port::RouteTable};

/// What an application's port has beyond Consul's: HTTP/1, and any TLS configuration in place of [`Settings::tls`](super::Settings::tls).
/// After a handshake that names no route, the first bytes inside choose one.
pub trait Application: Send + Sync {
    /// Returns true if every connection needs TLS.
    fn requires_tls(&self) -> bool;

    /// Returns the configuration for a handshake.
    #[cfg(feature = "tls")]
    fn tls_config(&self, how: Incoming) -> Option<Arc<ServerConfig>> {
        let _unused = how;
        None
    }

    /// Returns the routes of a [`Port`](crate::Port), which replace Consul's table.
    fn routes(&self) -> Option<&RouteTable> {
        None
    }

    /// Returns the bound on the connections of all listeners.
    fn admission(&self) -> &Admission;

    /// Returns true if the application has a service for plain HTTP. A client that stays silent after its TLS handshake is then an idle
    /// client of HTTP/1.
    fn serves_plain_http(&self) -> bool {
        false
    }

    /// Serves a connection that speaks HTTP/1.
    fn serve_http1(&self, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_>;

    /// Spawns the task of a connection.
    fn spawn(&self, connection: Pin<Box<dyn Future<Output = ()> + Send>>) -> JoinHandle<()> {
        tokio::spawn(connection)
    }
}

/// Response to HTTP/1 in clear on a port that requires TLS.
pub(super) const HTTPS_REQUIRED: &str = "HTTP/1.1 400 Bad Request\r\n\
    Content-Type: text/plain; charset=utf-8\r\n\
    Connection: close\r\n\
    \r\n\
    This port requires TLS: use https://.\n";
