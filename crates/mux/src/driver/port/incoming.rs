//! Defines `Incoming`, the stream from which an application accepts the connections of one protocol (route) of a `Port`.
use std::{
    fmt::Display,
    io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::sync::mpsc;

use super::Connection;

/// The connections of one route. It is a `Stream`, which ends when the port stops, and never yields an error.
///
/// Connections are queued until you accept them, and a full queue does not delay other routes. If you drop the `Incoming`, its queued
/// and future connections are closed.
#[derive(Debug)]
#[must_use = "the route's connections are closed unless they are accepted"]
pub struct Incoming(pub(super) mpsc::Receiver<Connection>);

impl Incoming {
    /// Returns the next connection, or `None` once the port has stopped. Dropping the future loses no connection.
    pub async fn accept(&mut self) -> Option<Connection> {
        self.0.recv().await
    }

    /// Runs a clone of `handler` in a new task for each connection, until the port stops. Errors that the handler returns are logged at
    /// debug level.
    ///
    /// ```
    /// # fn example(mut port: proconsul_mux::Port) {
    /// use tokio::io::AsyncWriteExt;
    ///
    /// let greetings = port.route("greeting", [proconsul_mux::Match::Byte(1)]);
    /// tokio::spawn(greetings.serve(async |mut connection| connection.write_all(b"hello").await));
    /// # }
    /// ```
    pub async fn serve<F, T, E>(mut self, handler: impl FnOnce(Connection) -> F + Clone + Send + 'static)
    where
        F: Future<Output = Result<T, E>> + Send,
        E: Display,
    {
        while let Some(connection) = self.accept().await {
            let (handler, peer) = (handler.clone(), connection.peer_addr());
            tokio::spawn(async move {
                if let Err(error) = handler(connection).await {
                    tracing::debug!(%peer, %error, "the handler of a connection has failed");
                }
            });
        }
    }
}

impl futures_core::Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(cx).map(|connection| connection.map(Ok))
    }
}

/// `axum::serve` takes a route as its listener. Give it [`Port::stopping`](super::Port::stopping) for a graceful shutdown.
///
/// ```
/// # fn example(mut port: proconsul_mux::Port) {
/// let site = axum::Router::new().route("/", axum::routing::get(async || "hello"));
/// let route = port.route("site", [proconsul_mux::Match::Http1]);
/// tokio::spawn(axum::serve(route, site).with_graceful_shutdown(port.stopping()).into_future());
/// # }
/// ```
#[cfg(feature = "axum")]
impl axum::serve::Listener for Incoming {
    type Io = Connection;
    type Addr = std::net::SocketAddr;

    async fn accept(&mut self) -> (Connection, Self::Addr) {
        // axum's `Listener` cannot signal that it has closed, so stay pending after the port has stopped.
        let Some(connection) = self.0.recv().await else { return std::future::pending().await };
        let peer = connection.peer_addr();
        (connection, peer)
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "a route has no address: ask the port's listener"))
    }
}
