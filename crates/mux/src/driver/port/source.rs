//! The listener of a [`Port`](super::Port).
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

/// Stands for the address of a peer that has none.
const NO_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

type PollAccept = dyn FnMut(&mut Context<'_>) -> Poll<io::Result<(Transport, SocketAddr)>> + Send;

/// The source of a port's connections. tokio's `TcpListener` and `UnixListener` convert to it.
pub struct Source(pub(super) Box<PollAccept>);

impl Source {
    /// Takes connections from any stream. Only a `TcpStream` has the address of its peer.
    ///
    /// An error delays no other connection, unless it says that the system is out of descriptors or memory: then the port
    /// pauses accepting for up to a second. If the stream ends, the port keeps serving the open connections until it is stopped.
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

    /// As [`from_stream`](Self::from_stream), with the address of each connection's peer. Behind a load balancer, that
    /// is the address in the header of the PROXY protocol. Limits, logs and `Connection::peer_addr` all use it.
    ///
    /// Read such headers concurrently and with a timeout, so that a silent peer does not hold up the stream.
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
                // If the socket has failed, its first read says so.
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
