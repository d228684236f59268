//! The byte stream below a connection: a TCP socket, or any stream of an application's listener.
use std::{
    any::Any,
    fmt, io,
    pin::Pin,
    task::{Context, Poll},
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use super::auto_flush::AutoFlush;

pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<IO: AsyncRead + AsyncWrite + Send + Unpin> Io for IO {}

/// An accepted byte stream. Writes need no flush as long as the caller keeps reading, because reads also flush buffered bytes.
#[derive(Debug)]
pub struct Transport(Kind);

#[derive(Debug)]
enum Kind {
    Tcp(TcpStream),
    Other(Box<Other>),
}

struct Other {
    /// The mutex is never locked. It exists only to make the stream `Sync`.
    io: Mutex<Box<dyn Io>>,
    attachment: Box<dyn Any + Send + Sync>,
}

impl Transport {
    /// Wraps any byte stream. The connection's handler can retrieve `attachment` by calling
    /// [`attachment`](super::stream::AttachmentExt::attachment).
    pub fn other(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, attachment: impl Any + Send + Sync) -> Self {
        Self(Kind::Other(Box::new(Other {
            io: Mutex::new(Box::new(AutoFlush::new(io))),
            attachment: Box::new(attachment),
        })))
    }

    pub(super) fn tcp(&mut self) -> Option<&mut TcpStream> {
        match &mut self.0 {
            Kind::Tcp(tcp) => Some(tcp),
            Kind::Other(_) => None,
        }
    }

    pub(super) fn attachment<T: Any>(&self) -> Option<&T> {
        match &self.0 {
            Kind::Tcp(_) => None,
            Kind::Other(other) => other.attachment.downcast_ref(),
        }
    }

    /// Registers a TCP socket with the current runtime's I/O driver. Any other stream is returned unchanged.
    pub(super) fn register_again(self) -> io::Result<Self> {
        match self.0 {
            Kind::Tcp(tcp) => TcpStream::from_std(tcp.into_std()?).map(Self::from),
            Kind::Other(_) => Ok(self),
        }
    }

    fn io(&mut self) -> Pin<&mut dyn Io> {
        match &mut self.0 {
            Kind::Tcp(tcp) => Pin::new(tcp),
            Kind::Other(other) => Pin::new(&mut **other.io.get_mut()),
        }
    }
}

impl From<TcpStream> for Transport {
    fn from(tcp: TcpStream) -> Self {
        Self(Kind::Tcp(tcp))
    }
}

impl AsyncRead for Transport {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.io().poll_read(cx, into)
    }
}

impl AsyncWrite for Transport {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.io().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.io().poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        matches!(self.0, Kind::Tcp(_))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_shutdown(cx)
    }
}

impl fmt::Debug for Other {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Other").finish_non_exhaustive()
    }
}
