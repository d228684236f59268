//! A client of one connection that the program already has, and the keepalive of net/rpc connections.
use std::{future::pending, io, sync::Arc, time::Duration};

use proconsul_mux::{Route, internal::Transport, preamble};
use proconsul_router::{RpcSession, RpcSessionOptions};
use proconsul_yamux::Config;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    sync::watch,
};

use super::{Client, ClientBuilder, Servers};
use crate::{
    BuildError, CallError,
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
    /// connection, and its sent calls fail. The defaults are 30 s and 90 s, and the minimum of both is 100 ms. An interval of `None`
    /// disables these pings. A connection of [`build_on`](Self::build_on) has a keepalive only if you set one.
    ///
    /// The client also closes a connection whose server reads nothing for both times together. With a timeout below 10 s, or without
    /// pings, the timeout alone is that limit.
    ///
    /// Shorten the times to notice a dead server sooner. Raise the timeout for a server whose only thread may compute for minutes. To
    /// outlast a longer outage, raise [the server's](crate::ServerBuilder::netrpc_keepalive) too. Raise the timeouts and not the
    /// intervals, because the server's TCP keepalive closes a connection after an outage of 150 s without a ping.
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

    /// Builds a net/rpc client on a connection that you already have, such as the pipes of a child process or an accepted socket. The other
    /// end must be passed to [`Server::serve_connection`](crate::Server::serve_connection), or be accepted by a server's listener.
    ///
    /// The connection has no idle timeout, and no keepalive unless you set
    /// [`netrpc_keepalive`](Self::netrpc_keepalive). Each call still has its [`timeout`](Self::timeout). A `TcpStream`
    /// gets `TCP_NODELAY`; set that option yourself on a socket that you wrap.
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
        // The sender is dropped with the connection.
        let (open, closed) = watch::channel(());
        let mut connection = Transport::other(connection, open);
        // If this write fails, so does the session.
        let _: io::Result<()> = connection.write_all(preamble(Route::RpcMulti).as_slice()).await;
        // The session starts now, so that it answers the pings of a listener, and notices the end without a call.
        if !self.has_explicit_keepalive {
            self.session.yamux = without_timers(&Config::default());
        }
        self.session.ping_timeout = None;
        self.given = Some(Arc::new(RpcSession::start(connection, &self.session)));
        self.options.pool.connect_timeout = NEVER;
        // There is nothing to wait for after a failure.
        let client = self.hold(Duration::ZERO).build().await?;
        client.0.closed.get_or_init(|| closed);
        Ok(client)
    }
}

impl Servers {
    /// Fails if the client's only connection has ended. The router would first wait for the end of its backoff.
    #[inline]
    pub(in crate::client) fn check_given(&self) -> Result<(), CallError> {
        match &self.given {
            Some(session) if session.is_over() => Err(CallError::NotRun("the connection has ended".into())),
            _ => Ok(()),
        }
    }
}

impl Client {
    /// Waits until the connection that was passed to [`build_on`](ClientBuilder::build_on) has closed. The future does not keep the
    /// connection open. For any other client it never completes, because such a client reconnects.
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
