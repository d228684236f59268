//! A byte stream that uses all the freedom that `AsyncWrite` gives it.
use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Bytes that the stream holds before a write has to make room, as in a TLS session.
const HELD_BYTES_MAX: usize = 64 * 1024;

/// Wraps a stream. It holds written bytes until a flush, takes and sends them in pieces, and often returns `Pending` from a flush
/// and from a shutdown. Equal seeds make equal choices.
#[derive(Debug)]
pub struct Buffering<IO> {
    io: IO,
    held: VecDeque<u8>,
    random: fastrand::Rng,
}

impl<IO: AsyncWrite + Unpin> Buffering<IO> {
    /// Wraps `io`.
    pub fn new(io: IO, seed: u64) -> Self {
        Self { io, held: VecDeque::new(), random: fastrand::Rng::with_seed(seed) }
    }

    /// Returns the length of a piece of `bytes` bytes. Short pieces are as likely as long ones.
    fn piece(&mut self, bytes: usize) -> usize {
        let limit = 1 << self.random.u32(..16);
        self.random.usize(1..=limit).min(bytes)
    }

    /// Returns `Pending` every other time, and lets the task try again.
    fn poll_hesitate(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.random.bool() {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Sends pieces until no more than `kept` bytes are held.
    fn poll_send(&mut self, kept: usize, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.held.len() > kept {
            ready!(self.poll_hesitate(cx));
            let piece = self.piece(self.held.as_slices().0.len());
            let sent = ready!(Pin::new(&mut self.io).poll_write(cx, &self.held.as_slices().0[..piece]))?;
            self.held.drain(..sent);
        }
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for Buffering<IO> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, into)
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for Buffering<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(HELD_BYTES_MAX, cx))?;
        let piece = self.piece(bytes.len());
        self.held.extend(&bytes[..piece]);
        Poll::Ready(Ok(piece))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(0, cx))?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(0, cx))?;
        ready!(self.poll_hesitate(cx));
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
