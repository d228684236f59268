//! Serves a *given* connection, which the user passes to `Server::serve_connection` instead of a listener accepting it.
use std::{
    any::Any,
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use proconsul_mux::{
    Route,
    internal::{Transport, send_promptly},
    preamble,
};
use proconsul_netrpc::{
    internal::{LINGERING_CLOSE_MAX, abort_session},
    server::{Connection, End},
};
use proconsul_types::Stop;
use proconsul_yamux::{Config, Session, Side, internal::AdditionsExt as _};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    sync::oneshot,
    time::{Instant, timeout},
};

use super::{
    Caller, Port, Server,
    caller::{PeerOrigin, UnixPeer},
    listener::NO_ADDRESS,
};
use crate::Limits;

/// A duration that means "no timeout" for settings that cannot be disabled. It is 30 years, the value that tokio uses for the same purpose.
pub(crate) const NEVER: Duration = Duration::from_secs(30 * 365 * 86_400);

/// Returns a copy of the yamux settings with the keepalive and all timeouts disabled, so that no timer can close the connection.
pub(crate) fn without_timers(config: &Config) -> Arc<Config> {
    Arc::new(Config { keepalive_interval: None, write_timeout: NEVER, stream_open_timeout: None, ..config.clone() })
}

/// If `connection` is a `TcpStream`, sets `TCP_NODELAY` and `TCP_NOTSENT_LOWAT`, so that small messages are not delayed in the kernel.
pub(crate) fn set_tcp_options(connection: &dyn Any) {
    if let Some(Err(error)) = connection.downcast_ref::<TcpStream>().map(send_promptly) {
        tracing::debug!(%error, "failed to set the TCP options of a given connection");
    }
}

/// Returns the limits for a connection that was passed to `serve_connection`. All timeouts are disabled, except for a keepalive that the
/// user has configured explicitly.
fn given_limits(limits: &Limits, has_explicit_keepalive: bool) -> Limits {
    let is_explicit = has_explicit_keepalive && limits.yamux.keepalive_interval.is_some();
    let yamux = if is_explicit { Arc::clone(&limits.yamux) } else { without_timers(&limits.yamux) };
    Limits { request_read_timeout: NEVER, write_timeout: NEVER, yamux }
}

impl Server {
    /// Serves net/rpc on a connection that you already have, such as a plugin's standard input and output, or an outgoing socket.
    ///
    /// Pass the other end to [`ClientBuilder::build_on`](crate::ClientBuilder::build_on). A server can have many such connections, and
    /// needs [no listener](crate::ServerBuilder::in_memory) for them.
    ///
    /// Serving begins at once, in a task on the current runtime. The returned future only waits for the connection to
    /// close, so you may drop it. The connection stays open until the peer closes it, or the server stops. It has no
    /// idle timeout, and no keepalive unless you set [`netrpc_keepalive`](crate::ServerBuilder::netrpc_keepalive), or
    /// change `keepalive_interval` in the server's [`limits`](crate::ServerBuilder::limits).
    ///
    /// If `connection` is a `TcpStream`, the server sets `TCP_NODELAY` and `TCP_NOTSENT_LOWAT` on it. If you wrap the socket in another
    /// type, set those options yourself.
    ///
    /// ```no_run
    /// # use proconsul_rpc::{Method, Result, Server};
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// let worker = Server::builder().service(Method::once("Shop.Price", async |_, _item: String| Ok(3))).in_memory().await?;
    /// let dialled = tokio::net::TcpStream::connect("coordinator.internal:7000").await?;
    /// worker.serve_connection(dialled).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// `tokio::io::join` combines two pipes into one connection, as the example `plugin` shows.
    ///
    /// # Errors
    /// Fails if the connection breaks, or if the peer speaks another protocol. It also fails on a server with TLS, because only listeners
    /// perform the handshake.
    pub fn serve_connection<IO>(&self, connection: IO) -> impl Future<Output = io::Result<()>> + Send + use<IO>
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        set_tcp_options(&connection);
        let tcp = <dyn Any>::downcast_ref::<TcpStream>(&connection);
        let address = tcp.and_then(|tcp| tcp.peer_addr().ok()).unwrap_or(NO_ADDRESS);
        let origin = PeerOrigin { address: Some(address), unix_peer: UnixPeer::of(&connection) };
        let serving = Arc::clone(&self.port).serve_given(Transport::other(connection, ()), origin);
        let (ended, end) = oneshot::channel();
        self.port.spawn(async move {
            let result = serving.await;
            tracing::debug!(?result, "a given connection has ended");
            // The user may have dropped the future that waits for this result.
            let _ = ended.send(result);
        });
        async move { end.await.unwrap_or_else(|_| Err(io::Error::other("the server's runtime has shut down"))) }
    }
}

impl Port {
    async fn serve_given(self: Arc<Self>, mut io: Transport, origin: PeerOrigin) -> io::Result<()> {
        if self.requires_tls {
            let text =
                "the server requires TLS: pass the connection to `Listener::incoming`, or use a server without TLS";
            return Err(io::Error::new(io::ErrorKind::Unsupported, text));
        }
        let first = tokio::select! {
            biased;
            () = self.asked_to_stop(Stop::Drain) => None,
            first = io.read_u8() => Some(first),
        };
        let Some(first) = first else {
            announce_stop(io).await;
            return Ok(());
        };
        match first {
            Ok(byte) if preamble(Route::RpcMulti).as_slice() == [byte] => {}
            Ok(byte) => {
                let text = format!(
                    "the peer has begun with the byte {byte:#04x}: make its client with `ClientBuilder::build_on`"
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Err(error) => return Err(error),
        }
        let caller = Caller::new(None, self.stop.subscribe(), self.guard_for(None), Some(origin));
        let id = u64::MAX - self.joined.fetch_add(1, Relaxed);
        let connection = self.open.register(id, Connection::new(caller.address()));
        let server = self.netrpc.server_for(caller).with_limits(|it| given_limits(it, self.has_explicit_keepalive));
        let mut session = server.session(io, Arc::clone(&connection));
        let ended = (&mut session).await;
        if ended.is_err() {
            // Tell the peer with a yamux frame that the session has failed. Dropping the connection is not enough, because dropping a
            // handle to standard output does not close it.
            let _ = timeout(LINGERING_CLOSE_MAX, abort_session(session)).await;
        }
        match ended {
            Ok(()) | Err(End::Stopped) => Ok(()),
            // This is a normal close: if the peer has closed its end of a pipe, writing the server's last frame fails.
            Err(End::Io(error))
                if matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) =>
            {
                Ok(())
            }
            Err(end) => Err(io::Error::other(end)),
        }
    }
}

/// Tells a peer that the server has stopped without running any of the peer's requests. It is used if the server stops before the peer's
/// first byte has been read.
async fn announce_stop(mut io: Transport) {
    let mut session = Session::<()>::new(Side::Server, Arc::default(), Instant::now().into_std());
    session.announce_drained();
    let writing = async {
        io.write_all(session.output_mut()).await?;
        io.flush().await
    };
    // This is best effort, because the peer may already have closed the connection.
    let _ = timeout(LINGERING_CLOSE_MAX, writing).await;
}
