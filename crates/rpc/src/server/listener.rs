//! Sources of a server's connections.
use std::{
    any::Any,
    fmt, io,
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{
    Stream, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use proconsul_mux::{
    driver,
    internal::{AttachmentExt as _, Transport, configure_tcp},
};
#[cfg(unix)]
use tokio::net::UnixListener;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};

use super::caller::UnixPeer;
use crate::{BoxError, BuildError};

/// The placeholder address of a listener or a peer that has no IP address. It is deliberately not a loopback address, because a layer might
/// trust loopback callers.
pub(super) const NO_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED), 0);

/// A connection, and the address of its peer.
type AcceptedConnection = (Transport, SocketAddr);

/// The source of a server's connections, for [`ServerBuilder::listen`](crate::ServerBuilder::listen). tokio's `TcpListener` and
/// `UnixListener` convert to it.
///
/// The server's protocols, TLS settings and limits are the same on every kind of listener. Peers without an IP address appear as
/// `0.0.0.0:0`. All such peers share one connection limit, which is 100 times
/// [`connections_per_client`](crate::ServerBuilder::connections_per_client).
pub struct Listener {
    pub(super) address: SocketAddr,
    arrivals: BoxStream<'static, io::Result<AcceptedConnection>>,
}

impl Listener {
    /// Creates a listener from a stream of connections. The server knows a peer's address or credentials only if the connection is a
    /// `TcpStream` or a `UnixStream`.
    ///
    /// If the stream yields an error, the server goes on to accept the next connection. If the error says that the system is out of file
    /// descriptors or memory, the server first pauses for up to a second. If the stream ends, the server keeps serving the open
    /// connections.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// use proconsul_rpc::{Listener, Server};
    ///
    /// let (_near, far) = tokio::io::duplex(4096);
    /// let connections = futures_util::stream::iter([std::io::Result::Ok(far)]);
    /// let server = Server::builder().listen(Listener::incoming(connections)).await?;
    /// # Ok(()) }
    /// ```
    pub fn incoming<IO, E>(connections: impl Stream<Item = Result<IO, E>> + Send + 'static) -> Self
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
        E: Into<BoxError>,
    {
        Self::new(connections.map_ok(|io| {
            let tcp = <dyn Any>::downcast_ref::<TcpStream>(&io);
            let peer = tcp.and_then(|tcp| tcp.peer_addr().ok()).unwrap_or(NO_ADDRESS);
            #[cfg(feature = "grpc")]
            let attachment = with_unix_peer(tcp.map(super::grpc::extensions_of).unwrap_or_default(), &io);
            #[cfg(not(feature = "grpc"))]
            let attachment = UnixPeer::of(&io);
            (Transport::other(io, attachment), peer)
        }))
    }

    /// Like [`incoming`](Self::incoming), but for the streams that tonic's `serve_with_incoming` takes. Each gRPC request has its
    /// connection's `ConnectInfo` as an extension.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let connections = tonic::transport::server::TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    /// let listener = proconsul_rpc::Listener::connected(connections);
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "grpc")]
    pub fn connected<IO, E>(connections: impl Stream<Item = Result<IO, E>> + Send + 'static) -> Self
    where
        IO: AsyncRead + AsyncWrite + tonic::transport::server::Connected + Send + Unpin + 'static,
        E: Into<BoxError>,
    {
        Self::new(connections.map_ok(|io| {
            let extensions = with_unix_peer(super::grpc::extensions_of(&io), &io);
            let peer = super::grpc::remote_address(&extensions).unwrap_or(NO_ADDRESS);
            (Transport::other(io, extensions), peer)
        }))
    }

    fn new<E: Into<BoxError>>(arrivals: impl Stream<Item = Result<AcceptedConnection, E>> + Send + 'static) -> Self {
        let as_io_error = |error: E| error.into().downcast().map_or_else(io::Error::other, |error| *error);
        Self { address: NO_ADDRESS, arrivals: arrivals.map_err(as_io_error).fuse().boxed() }
    }

    /// Opens `host:port` or `unix://PATH`.
    pub(super) async fn bind(address: String) -> Result<Self, BuildError> {
        let bound = async {
            #[cfg(unix)]
            if let Some(path) = unix_path(&address) {
                let listener = bind_unix(path).await?;
                return Ok(Self::unix(listener, Some(SocketFile::at(path)?)));
            }
            let found = tokio::net::lookup_host(&address).await?.next();
            let listener = driver::Listener::bind(found.ok_or_else(|| io::Error::other("the host has no address"))?)?;
            Ok(Self { address: listener.address(), ..listener.into_tcp().into() })
        };
        bound.await.map_err(|error| BuildError::Listen { address, error })
    }

    #[cfg(unix)]
    fn unix(listener: UnixListener, file: Option<SocketFile>) -> Self {
        let connections = stream::poll_fn(move |cx| {
            // Capture `file`, so that the socket file is removed when the listener is dropped.
            let _file = &file;
            listener.poll_accept(cx).map_ok(|(io, _)| io).map(Some)
        });
        #[cfg(feature = "grpc")]
        return Self::connected(connections);
        #[cfg(not(feature = "grpc"))]
        Self::incoming(connections)
    }
}

#[cfg(feature = "grpc")]
fn with_unix_peer(mut extensions: http::Extensions, io: &dyn Any) -> http::Extensions {
    if let Some(peer) = UnixPeer::of(io) {
        extensions.insert(peer);
    }
    extensions
}

/// Returns the credentials of a Unix socket's peer, which the listener has attached to the connection. Returns `None` for other kinds of
/// connection.
pub(super) fn unix_peer_of(io: &mut driver::Stream) -> Option<UnixPeer> {
    #[cfg(feature = "grpc")]
    return io.attachment::<http::Extensions>()?.get().copied();
    #[cfg(not(feature = "grpc"))]
    *io.attachment()?
}

/// A listener's stream of incoming connections, shared between the `Server` handle and the accept loop.
///
/// Sharing lets the handle close the listening socket at once, without waiting for the accept loop's task.
#[derive(Clone)]
pub(super) struct SharedArrivals(Arc<Mutex<BoxStream<'static, io::Result<AcceptedConnection>>>>);

impl SharedArrivals {
    pub(super) fn of(listener: Listener) -> Self {
        Self(Arc::new(Mutex::new(listener.arrivals)))
    }

    /// Polls for the next connection. Once the stream has ended, this stays pending forever, so that the server keeps serving its open
    /// connections until it is stopped.
    pub(super) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<io::Result<AcceptedConnection>> {
        std::task::ready!(self.0.lock().poll_next_unpin(cx)).map_or(Poll::Pending, Poll::Ready)
    }

    pub(super) fn close(&self) {
        *self.0.lock() = stream::empty().boxed();
    }
}

/// Enables `TCP_NODELAY`. It also enables TCP keepalive and Linux's `TCP_NOTSENT_LOWAT`, unless you have configured
/// them on the listener.
impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        if let Err(error) = configure_tcp(&listener) {
            tracing::warn!(%error, "the TCP options of a listener cannot be set");
        }
        let address = listener.local_addr().unwrap_or(NO_ADDRESS);
        let arrivals = stream::poll_fn(move |cx| listener.poll_accept(cx).map(Some)).map_ok(|(tcp, peer)| {
            // A connection that was already in the accept queue has not inherited `TCP_NODELAY` from the listener. An error is ignored
            // here, because the first read reports a broken socket.
            let _ = tcp.set_nodelay(true);
            (tcp.into(), peer)
        });
        Self { address, ..Self::new(arrivals) }
    }
}

#[cfg(unix)]
impl From<UnixListener> for Listener {
    fn from(listener: UnixListener) -> Self {
        Self::unix(listener, None)
    }
}

/// Returns the path of `unix://PATH` or `unix:PATH`.
pub(crate) fn unix_path(address: &str) -> Option<&str> {
    // `unix:8300` is not a path: it means port 8300 of a host that is named `unix`.
    let path = address.strip_prefix("unix:").filter(|rest| rest.parse::<u16>().is_err())?;
    Some(path.strip_prefix("//").unwrap_or(path))
}

/// Binds a Unix socket. A server that was killed leaves its socket behind, so a socket that refuses connections is replaced.
#[cfg(unix)]
async fn bind_unix(path: &str) -> io::Result<UnixListener> {
    use std::os::unix::fs::FileTypeExt;

    let in_use = match UnixListener::bind(path) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => error,
        result => return result,
    };
    // Check the file type first. Connecting to a file that is not a socket is refused too, and such a file must not be removed.
    if !std::fs::symlink_metadata(path)?.file_type().is_socket() {
        return Err(io::Error::new(io::ErrorKind::AddrInUse, "the path exists, and is not a socket"));
    }
    match tokio::net::UnixStream::connect(path).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            std::fs::remove_file(path)?;
            UnixListener::bind(path)
        }
        _ => Err(in_use),
    }
}

/// The file of a Unix socket that the server has created. Dropping this value removes the file, unless another server has replaced the file
/// in the meantime.
#[cfg(unix)]
struct SocketFile {
    path: std::path::PathBuf,
    identity: (u64, std::time::SystemTime),
}

#[cfg(unix)]
impl SocketFile {
    fn at(path: &str) -> io::Result<Self> {
        Ok(Self { path: std::path::absolute(path)?, identity: Self::identity(path.as_ref())? })
    }

    fn identity(path: &std::path::Path) -> io::Result<(u64, std::time::SystemTime)> {
        let file = path.symlink_metadata()?;
        Ok((std::os::unix::fs::MetadataExt::ino(&file), file.modified()?))
    }
}

#[cfg(unix)]
impl Drop for SocketFile {
    fn drop(&mut self) {
        if Self::identity(&self.path).is_ok_and(|identity| identity == self.identity)
            && let Err(error) = std::fs::remove_file(&self.path)
        {
            tracing::warn!(path = %self.path.display(), %error, "the file of a socket cannot be removed");
        }
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener").field("address", &self.address).finish_non_exhaustive()
    }
}
