//! Defines `Stream`, the plaintext or TLS connection that a protocol's handler gets.
//!
//! A `Stream` first returns the bytes that were read ahead to detect the protocol, and then reads from the socket. It counts the bytes read
//! and written.
use std::{
    any::Any,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    runtime::Handle,
};
#[cfg(feature = "tls")]
use tokio_rustls::rustls::pki_types::CertificateDer;

#[cfg(feature = "tls")]
use super::tls_stream::TlsStream;
use super::{Entry, rewind::Rewind, socket::Socket, transport::Transport};

/// A TLS connection. Boxed, so that a plain connection is smaller than a TLS session.
#[cfg(feature = "tls")]
pub(super) type TlsIo = Box<TlsStream<Socket>>;

/// An accepted connection, plaintext or TLS. Its [`Entry`] counts the bytes read and written, without TLS overhead.
///
/// Over TLS, a write may leave bytes in a buffer if the socket is full. Those bytes are sent only during a later read, write or
/// `flush`. So call `flush` before you wait for anything else, and `shutdown` before you drop the stream. A
/// [`Connection`](crate::Connection) needs neither call.
///
/// On a plaintext TCP connection whose peer has already closed its side, `shutdown` does nothing, and you must drop the stream to close
/// the socket. The peer sees no difference, and this saves one system call for each connection.
#[derive(Debug)]
pub struct Stream {
    io: Io,
    /// The peer has closed its side.
    ended: bool,
    /// The stream may stay alive after `shutdown`, so `shutdown` must really close the write side and cannot rely on the drop.
    pub(super) outlives_shutdown: bool,
    entry: Arc<Entry>,
}

#[derive(Debug)]
enum Io {
    Plain(Rewind<Socket>),
    #[cfg(feature = "tls")]
    Tls(TlsIo),
}

impl Stream {
    /// Creates a plain connection with the bytes that were read ahead.
    pub(super) fn plain(ahead: Bytes, transport: Transport, entry: Arc<Entry>) -> Self {
        Self {
            io: Io::Plain(Rewind::new(ahead, Socket::new(transport))),
            ended: false,
            outlives_shutdown: false,
            entry,
        }
    }

    /// Creates a TLS connection with the decrypted bytes that were read ahead.
    #[cfg(feature = "tls")]
    pub(super) fn tls(ahead: Bytes, mut io: TlsIo, entry: Arc<Entry>) -> Self {
        io.put_back(ahead);
        Self { io: Io::Tls(io), ended: false, outlives_shutdown: false, entry }
    }

    pub(super) fn socket_mut(&mut self) -> &mut Socket {
        match &mut self.io {
            Io::Plain(io) => io.get_mut(),
            #[cfg(feature = "tls")]
            Io::Tls(io) => io.socket_mut(),
        }
    }

    /// Registers the socket with the I/O driver of `runtime`, so that a task on that runtime does not depend on another runtime for
    /// wakeups.
    ///
    /// # Errors
    /// An error of the operating system. The connection stays where it is.
    pub fn move_to(&mut self, runtime: &Handle) -> io::Result<()> {
        let Some(tcp) = self.socket_mut().transport.tcp() else { return Ok(()) };
        let _entered = runtime.enter();
        *tcp = TcpStream::from_std(SockRef::from(&*tcp).try_clone()?.into())?;
        Ok(())
    }

    /// Returns the local address of a TCP connection.
    pub fn local_address(&mut self) -> Option<SocketAddr> {
        self.socket_mut().transport.tcp()?.local_addr().ok().map(crate::internal::listen::canonical)
    }

    /// Returns true for a TLS connection.
    pub fn is_tls(&self) -> bool {
        !matches!(self.io, Io::Plain(_))
    }

    /// Returns the client's certificate chain, the leaf first; empty if it sent none.
    #[cfg(feature = "tls")]
    pub fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        match &self.io {
            Io::Plain(_) => &[],
            Io::Tls(io) => io.state().peer_certificates().unwrap_or_default(),
        }
    }
}

/// Reads what an application's listener has attached to a [`Stream`].
pub trait AttachmentExt {
    /// Returns the value that was passed to [`Transport::other`].
    fn attachment<T: Any>(&mut self) -> Option<&T>;
}

impl AttachmentExt for Stream {
    fn attachment<T: Any>(&mut self) -> Option<&T> {
        self.socket_mut().transport.attachment()
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_read(cx, buf),
            #[cfg(feature = "tls")]
            Io::Tls(io) => Pin::new(io).poll_read(cx, buf),
        })?;
        let read = buf.filled().len() - before;
        self.ended |= read == 0 && buf.remaining() > 0;
        self.entry.count_read(read);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_write(cx, buf),
            #[cfg(feature = "tls")]
            Io::Tls(io) => Pin::new(io).poll_write(cx, buf),
        })?;
        self.entry.count_written(written);
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_write_vectored(cx, parts),
            #[cfg(feature = "tls")]
            Io::Tls(io) => Pin::new(io).poll_write_vectored(cx, parts),
        })?;
        self.entry.count_written(written);
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.io {
            Io::Plain(io) => io.is_write_vectored(),
            #[cfg(feature = "tls")]
            Io::Tls(io) => io.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_flush(cx),
            #[cfg(feature = "tls")]
            Io::Tls(io) => Pin::new(io).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let ended = self.ended && !self.outlives_shutdown && self.socket_mut().transport.tcp().is_some();
        match &mut self.io {
            Io::Plain(_) if ended => Poll::Ready(Ok(())),
            Io::Plain(io) => Pin::new(io).poll_shutdown(cx),
            #[cfg(feature = "tls")]
            Io::Tls(io) => Pin::new(io).poll_shutdown(cx),
        }
    }
}
