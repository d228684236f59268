//! Rewrites TLS errors so that their text states the cause and how to fix it.
use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use proconsul_tls::internal::{io_in_words, tls_error};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::peer_alert::{PeerAlert, is_peer_alert};

/// Wraps a connection, and rewrites its TLS errors so that their text states the cause and how to fix it. This helps higher layers that
/// report only an error's text.
#[derive(Debug)]
pub struct InWords<IO>(pub IO);

fn in_words(error: io::Error) -> io::Error {
    match tls_error(&error) {
        Some(_) if is_peer_alert(&error) => io::Error::new(error.kind(), PeerAlert(io_in_words(&error))),
        Some(_) => io::Error::new(error.kind(), io_in_words(&error)),
        None => error,
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for InWords<IO> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf).map_err(in_words)
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for InWords<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes).map_err(in_words)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, parts).map_err(in_words)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx).map_err(in_words)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx).map_err(in_words)
    }
}
