//! Serves the connections of a server from `Server::builder`, and shuts them down gracefully.
use std::{
    any::Any,
    fmt,
    future::poll_fn,
    io,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::future::{BoxFuture, Either, select};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    time::timeout,
};

use super::{Connection, End, Server, Stop};
use crate::{SESSION_BYTE, SINGLE_BYTE};

impl Server {
    /// Returns a clone whose requests have this [extension](super::Request::extension). Make one for each connection,
    /// to give handlers and layers the identity of its caller. The clone shares the handlers and the limits.
    ///
    /// ```
    /// # fn example(server: proconsul_netrpc::Server, io: tokio::io::DuplexStream, peer: std::net::SocketAddr) {
    /// struct Caller(String);
    ///
    /// tokio::spawn(server.with_extension(Caller("alice".into())).serve(io, peer));
    /// # }
    /// ```
    #[must_use]
    pub fn with_extension<T: Any + Send + Sync>(&self, value: T) -> Self {
        let mut server = self.clone();
        server.service.extensions.insert(value);
        server
    }

    fn for_new_connection(&self) -> Self {
        let mut server = self.clone();
        server.service.waiting = self.service.waiting.for_new_connection();
        server
    }

    /// Serves a connection from `peer` that begins with one of Consul's type bytes: [`SINGLE_BYTE`] or [`SESSION_BYTE`].
    ///
    /// With [`SINGLE_BYTE`], calls run one at a time, as on a Consul server. The type byte has to arrive within
    /// [`Limits::request_read_timeout`](super::Limits::request_read_timeout).
    pub fn serve(&self, mut io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, peer: SocketAddr) -> Serving {
        let server = self.for_new_connection();
        Serving::new(peer, |connection| async move {
            let limit = server.limits.request_read_timeout;
            match timeout(limit, type_byte(&mut io, &connection)).await.map_err(io::Error::from)?? {
                None => Ok(()),
                Some(SINGLE_BYTE) => server.single(io, connection).await,
                Some(SESSION_BYTE) => server.session(io, connection).await,
                Some(byte) => {
                    let text = format!(
                        "the connection began with the byte {byte}, not with the type byte 0 or 4: \
                         for clients that send none, use `serve_single` or `serve_session`"
                    );
                    Err(io::Error::new(io::ErrorKind::InvalidData, text).into())
                }
            }
        })
    }

    /// Serves concurrent calls over yamux, on a connection that has no type byte, or whose type byte has been read.
    pub fn serve_session(&self, io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, peer: SocketAddr) -> Serving {
        Serving::new(peer, |connection| self.for_new_connection().session(io, connection))
    }

    /// Serves a plain Go client, on a connection that has no type byte, or whose type byte has been read.
    ///
    /// As in Go's server, up to [`CONCURRENT_CALLS_MAX`](super::CONCURRENT_CALLS_MAX) calls run at once, and each is
    /// answered when it finishes.
    pub fn serve_single(&self, io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, peer: SocketAddr) -> Serving {
        Serving::new(peer, |connection| self.for_new_connection().single(io, connection).concurrently())
    }
}

/// Serves a connection until its peer closes it. Dropping the future closes the connection, and cancels its calls.
#[must_use = "a connection is served only while this future is awaited or spawned"]
pub struct Serving {
    connection: Arc<Connection>,
    future: BoxFuture<'static, Result<(), End>>,
}

impl Serving {
    fn new<F>(peer: SocketAddr, serve: impl FnOnce(Arc<Connection>) -> F) -> Self
    where
        F: Future<Output = Result<(), End>> + Send + 'static,
    {
        let connection = Connection::new(peer);
        Self { future: Box::pin(serve(Arc::clone(&connection))), connection }
    }

    /// Stops gracefully when `stop` is ready: the calls in flight get their responses, and then the connection closes.
    ///
    /// # Errors
    /// The reason why the connection has ended early.
    pub async fn until(self, stop: impl Future) -> Result<(), End> {
        let serving = match select(self, pin!(stop)).await {
            Either::Left((ended, _)) => return ended,
            Either::Right((_, serving)) => serving,
        };
        serving.connection.stop(Stop::Drain);
        serving.await
    }
}

impl Future for Serving {
    type Output = Result<(), End>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let peer = self.connection.peer();
        let log = |error: &End| tracing::debug!(%peer, %error, "a net/rpc connection has ended early");
        self.future.as_mut().poll(cx).map(|ended| ended.inspect_err(log))
    }
}

impl fmt::Debug for Serving {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Serving").field(&self.connection).finish()
    }
}

/// Reads the connection's first byte. Returns `None` if the peer closes the connection or the server shuts down before it arrives.
async fn type_byte(io: &mut (impl AsyncRead + Unpin), connection: &Connection) -> io::Result<Option<u8>> {
    poll_fn(|cx| {
        connection.listen(cx);
        let mut byte = [0];
        let read = pin!(io.read(&mut byte)).poll(cx);
        match read {
            Poll::Pending if connection.stopping() != Stop::No => Poll::Ready(Ok(None)),
            read => read.map_ok(|count| (count > 0).then_some(byte[0])),
        }
    })
    .await
}
