//! Defines `Source`, from which a [`Port`](super::Port) accepts its connections: a TCP listener, a Unix listener, or any stream of
//! connections.
use std::{
    any::Any,
    fmt, io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    task::{Context, Poll, ready},
};

use futures_core::Stream;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};

use crate::driver::{accept::configure_tcp, transport::Transport};

/// The placeholder address for a peer that has no IP address.
const NO_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

type PollAccept = dyn FnMut(&mut Context<'_>) -> Poll<io::Result<(Transport, SocketAddr)>> + Send;

/// The source of a port's connections. tokio's `TcpListener` and `UnixListener` convert to it.
pub struct Source(pub(super) Box<PollAccept>);

impl Source {
    /// Takes connections from any stream. The peer's address is known only if the connections are of the type `TcpStream`.
    ///
    /// If the stream yields an error, the port skips it and keeps accepting. If the error says that file descriptors or memory have run
    /// out, the port first pauses for up to a second. If the stream ends, the port keeps serving the open connections until it is
    /// stopped.
    ///
    /// ```
    /// use proconsul_mux::{Port, Source};
    ///
    /// let (_client, server) = tokio::io::duplex(4096);
    /// let port = Port::new(Source::from_stream(futures_util::stream::iter([Ok(server)])));
    /// ```
    pub fn from_stream<IO>(connections: impl Stream<Item = io::Result<IO>> + Send + 'static) -> Self
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        Self::from_items(connections, |io| {
            let peer = <dyn Any>::downcast_ref::<TcpStream>(&io).and_then(|tcp| tcp.peer_addr().ok());
            (io, peer.unwrap_or(NO_ADDRESS))
        })
    }

    /// Like [`from_stream`](Self::from_stream), but the stream also supplies each peer's address. Connection limits, logs and
    /// `Connection::peer_addr` use that address.
    ///
    /// Behind a load balancer, supply the address from the PROXY protocol header. Read those headers concurrently and with a timeout,
    /// so that a peer that sends nothing does not block the stream.
    ///
    /// ```
    /// use proconsul_mux::{Port, Source};
    ///
    /// let (_client, server) = tokio::io::duplex(4096);
    /// let accepted = Ok((server, ([192, 0, 2, 7], 50_000).into()));
    /// let port = Port::new(Source::from_accepts(futures_util::stream::iter([accepted])));
    /// ```
    pub fn from_accepts<IO>(connections: impl Stream<Item = io::Result<(IO, SocketAddr)>> + Send + 'static) -> Self
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        Self::from_items(connections, |accepted| accepted)
    }

    fn from_items<T: 'static, IO>(
        items: impl Stream<Item = io::Result<T>> + Send + 'static,
        split: fn(T) -> (IO, SocketAddr),
    ) -> Self
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let mut items = Some(Box::pin(items));
        Self(Box::new(move |cx| {
            let Some(stream) = &mut items else { return Poll::Pending };
            let Some(item) = ready!(stream.as_mut().poll_next(cx)).transpose()? else {
                items = None;
                return Poll::Pending;
            };
            let (io, peer) = split(item);
            Poll::Ready(Ok((Transport::other(io, ()), peer)))
        }))
    }
}

/// Connections get `TCP_NODELAY` and, unless you have configured it on the listener, TCP's keepalive.
impl From<TcpListener> for Source {
    fn from(listener: TcpListener) -> Self {
        Self(Box::new(move |cx| {
            listener.poll_accept(cx).map_ok(|(tcp, peer)| {
                // Ignore the error: if the socket is broken, its first read reports that.
                let _ = configure_tcp(&tcp);
                (tcp.into(), peer)
            })
        }))
    }
}

#[cfg(unix)]
impl From<tokio::net::UnixListener> for Source {
    fn from(listener: tokio::net::UnixListener) -> Self {
        Self(Box::new(move |cx| listener.poll_accept(cx).map_ok(|(io, _)| (Transport::other(io, ()), NO_ADDRESS))))
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").finish_non_exhaustive()
    }
}
