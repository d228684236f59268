//! Builds a client on a connection that the user passes in (a *given* connection), and configures the keepalive of net/rpc connections.
use std::{future::pending, io, sync::Arc, time::Duration};

use proconsul_mux::{Route, internal::Transport, preamble};
use proconsul_router::{RpcSession, RpcSessionOptions};
use proconsul_yamux::Config;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    sync::watch,
};

use super::ClientBuilder;
use crate::{
    BuildError, CallError,
    client::{Client, Servers},
    server::{KEEPALIVE_TIME, Keepalive, NEVER, set_tcp_options, without_timers},
};

/// Returns the default settings of a client's net/rpc connections.
pub(super) fn default_session() -> RpcSessionOptions {
    let defaults = Config::default();
    RpcSessionOptions { yamux: Keepalive::of(&defaults, KEEPALIVE_TIME).apply(&defaults), ..Default::default() }
}

impl ClientBuilder {
    /// Sets the keepalive of net/rpc connections. For gRPC, use `grpc_settings`.
    ///
    /// The client pings a server that has been silent for `interval`. If the server then stays silent for `timeout`, the client closes the
    /// connection, and the calls in flight on it fail. The defaults are 30 s and 90 s, and the minimum of both is 100 ms. An interval of
    /// `None` disables these pings. A client from [`build_on`](Self::build_on) has a keepalive only if you set one.
    ///
    /// The client also closes a connection if the server reads no data for `interval` plus `timeout`. If `timeout` is below 10 s, or pings
    /// are disabled, that limit is `timeout` alone.
    ///
    /// Use shorter times to detect a dead server sooner. Raise the timeout if a single-threaded server may compute for minutes. For a
    /// connection to survive a longer network outage, also raise [the server's keepalive](crate::ServerBuilder::netrpc_keepalive). Raise
    /// the timeouts rather than the intervals: if no ping is outstanding, the server's TCP keepalive closes the connection after an outage
    /// of 150 s.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let builder = proconsul_rpc::Client::builder().netrpc_keepalive(Duration::from_secs(30), Duration::from_secs(600));
    /// ```
    pub fn netrpc_keepalive(mut self, interval: impl Into<Option<Duration>>, timeout: Duration) -> Self {
        self.session.yamux = Keepalive::new(interval.into(), timeout).apply(&self.session.yamux);
        self.has_explicit_keepalive = true;
        self
    }

    /// Builds a net/rpc client on a connection that you already have, such as the pipes of a child process or an accepted socket.
    ///
    /// The other end must be passed to [`Server::serve_connection`](crate::Server::serve_connection), or be accepted by a server's
    /// listener.
    ///
    /// The connection has no idle timeout, and no keepalive unless you set [`netrpc_keepalive`](Self::netrpc_keepalive). Each call still
    /// has its [`timeout`](Self::timeout). If `connection` is a `TcpStream`, the client sets `TCP_NODELAY` on it. If you wrap the socket in
    /// another type, set that option yourself.
    ///
    /// The client cannot reconnect. When the connection closes or the server has stopped, all calls fail at once,
    /// watches end, and [`Client::closed`] completes. Dropping the last clone of the client closes the connection.
    ///
    /// gRPC calls fail, because they would need a second connection.
    ///
    /// ```
    /// # use proconsul_rpc::{Client, Method, Result, Server};
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let server = Server::builder().service(Method::once("Shop.Price", async |_, _item: String| Ok(3))).in_memory().await?;
    /// let (near, far) = tokio::io::duplex(4096);
    /// tokio::spawn(server.serve_connection(far));
    /// let client = Client::builder().build_on(near).await?;
    /// assert_eq!(client.call::<u32>("Shop.Price", &"bread").await?, 3);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the builder also has servers, TLS or a connector, or if the token is invalid. It succeeds even if the connection is already
    /// closed.
    pub async fn build_on(
        mut self,
        connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Client, BuildError> {
        self.load_certificates()?;
        let has_servers = !self.names.is_empty() || self.lists.is_some() || !self.in_memory.is_empty();
        if has_servers || self.open.is_some() || self.dialler.tunnel.is_some() || self.dialler.has_tls() {
            return Err(BuildError::TwoTransports);
        }
        set_tcp_options(&connection);
        // The transport owns the sender, so the channel closes when the connection is dropped. `Client::closed` waits for that.
        let (open, closed) = watch::channel(());
        let mut connection = Transport::other(connection, open);
        // Ignore an error here: the session then fails on the same connection, and calls report that.
        let _: io::Result<()> = connection.write_all(preamble(Route::RpcMulti).as_slice()).await;
        // Start the session immediately instead of at the first call, so that it responds to the server's keepalive pings, and notices when
        // the connection closes.
        if !self.has_explicit_keepalive {
            self.session.yamux = without_timers(&Config::default());
        }
        self.session.ping_timeout = None;
        self.given = Some(Arc::new(RpcSession::start(connection, &self.session)));
        self.options.pool.connect_timeout = NEVER;
        // Disable wait-for-ready, because this client cannot reconnect after a failure.
        let client = self.hold(Duration::ZERO).build().await?;
        client.0.closed.get_or_init(|| closed);
        Ok(client)
    }
}

impl Servers {
    /// Fails if the client runs on a single connection that the user has supplied (`build_on`), and that connection has closed.
    ///
    /// Without this check, the router would wait for its reconnect backoff before it failed the call.
    #[inline]
    pub(in crate::client) fn check_given(&self) -> Result<(), CallError> {
        match &self.given {
            Some(session) if session.is_over() => Err(CallError::NotRun("the connection has ended".into())),
            _ => Ok(()),
        }
    }
}

impl Client {
    /// Waits until the connection that was passed to [`build_on`](ClientBuilder::build_on) has closed.
    ///
    /// The future does not keep the connection open. For any other client it never completes, because such a client reconnects.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let (near, far) = tokio::io::duplex(4096);
    /// let client = proconsul_rpc::Client::builder().build_on(near).await?;
    /// drop(far);
    /// client.closed().await;
    /// # Ok(()) }
    /// ```
    pub fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let closed = self.0.closed.get().cloned();
        async move {
            match closed {
                Some(mut closed) => drop(closed.changed().await),
                None => pending().await,
            }
        }
    }
}
