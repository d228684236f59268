//! Writes a large request, and watches for a server that has stopped reading it.
use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::AsyncWrite;

use super::{Client, RESPONSE_HEADER_BYTES_MAX};

/// A writer that reads the response whenever a write cannot proceed, and fails once the server has closed the stream.
///
/// A Consul server that cannot decode an argument responds with an error, and closes the stream without reading the
/// rest, so a client that only writes would not see that error.
pub(super) struct Upload<'c, IO> {
    client: &'c mut Client<IO>,
}

impl<'c, IO> Upload<'c, IO> {
    pub(super) fn new(client: &'c mut Client<IO>) -> Self {
        Self { client }
    }

    fn after_write(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match written {
            Poll::Ready(Ok(_)) => {}
            Poll::Ready(Err(_)) => drop(self.read_ahead(cx)),
            Poll::Pending => self.read_ahead(cx)?,
        }
        written
    }

    /// Reads any early error response that the server has sent during the upload into the client's input buffer, up to the size limit of a
    /// response header. Fails if the server has closed the stream.
    fn read_ahead(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let Client { io, read, input, .. } = &mut *self.client;
        while input.len() <= RESPONSE_HEADER_BYTES_MAX
            && let Poll::Ready(count) = read(io, cx, input)?
        {
            if count == 0 {
                return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the server closed it during the request"));
            }
        }
        Ok(())
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for Upload<'_, IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.client.io).poll_write(cx, bytes);
        self.after_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.client.io).poll_write_vectored(cx, parts);
        self.after_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.client.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.client.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.client.io).poll_shutdown(cx)
    }
}
