//! A socket with the bytes that were read ahead of their consumer.
use std::{
    future::poll_fn,
    io::{self, IoSlice},
    mem::MaybeUninit,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf},
    time::{Sleep, sleep, timeout},
};

use crate::clients::count_rejection;

/// Largest number of bytes of one read ahead.
const READ_BYTES: usize = 4096;

/// Bytes that a client may send behind a request that waits.
const PIPELINED_BYTES_MAX: usize = 16 << 10;

/// Time for which a client may leave a response unread before its connection is closed.
const WRITE_STALL_MAX: Duration = Duration::from_secs(60);

/// Time for which the input of a closing connection is discarded.
const LINGER_MAX: Duration = Duration::from_secs(2);

/// The same after a TLS alert. The client may still have to compute its part of the handshake.
const LINGER_AFTER_ALERT_MAX: Duration = Duration::from_secs(10);

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// A TCP, Unix or TLS socket. It has no buffer while no input is pending.
pub(crate) struct Stream {
    socket: Box<dyn Socket>,
    input: BytesMut,
    /// Runs while a write makes no progress.
    write_stall: Option<Pin<Box<Sleep>>>,
}

impl Stream {
    pub(crate) fn new(socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        Self { socket: Box::new(socket), input: BytesMut::new(), write_stall: None }
    }

    /// The bytes that were read ahead.
    pub(super) fn input(&self) -> &[u8] {
        &self.input
    }

    /// Returns true if the input has no part of a request. Some clients send a line end after a body.
    pub(super) fn is_idle(&self) -> bool {
        matches!(&*self.input, b"" | b"\r\n")
    }

    /// Replaces the first `count` bytes of the input. With a `count` of zero, `bytes` are put back in front of the input.
    pub(super) fn replace_input(&mut self, count: usize, bytes: &[u8]) {
        let rest = self.input.get(count..).unwrap_or_default();
        let mut input = BytesMut::with_capacity(bytes.len() + rest.len());
        input.extend_from_slice(bytes);
        input.extend_from_slice(rest);
        self.input = input;
    }

    /// Drops the first `count` bytes of the input, and its buffer with the last one.
    pub(super) fn consume_input(&mut self, count: usize) {
        if count == self.input.len() {
            self.input = BytesMut::new();
        } else {
            self.input.advance(count);
        }
    }

    /// Appends to the input what the socket has. The end of the socket's input is an error.
    pub(super) fn poll_read_ahead(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut bytes = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut bytes);
        ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buffer))?;
        self.input.extend_from_slice(buffer.filled());
        Poll::Ready(if buffer.filled().is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
    }

    pub(super) fn read_ahead(&mut self) -> impl Future<Output = io::Result<()>> {
        poll_fn(|cx| self.poll_read_ahead(cx))
    }

    /// Reads up to `bytes_max` bytes, and returns their number. Further bytes of the socket become the input.
    pub(super) fn poll_read_at_most(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
        bytes_max: usize,
    ) -> Poll<io::Result<usize>> {
        if self.input.is_empty() {
            let start = buffer.filled().len();
            ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
            let count = bytes_max.min(buffer.filled().len() - start);
            self.input.extend_from_slice(&buffer.filled()[start + count..]);
            buffer.set_filled(start + count);
            return Poll::Ready(Ok(count));
        }
        let count = self.input.len().min(buffer.remaining()).min(bytes_max);
        buffer.put_slice(&self.input[..count]);
        self.consume_input(count);
        Poll::Ready(Ok(count))
    }

    /// Ready when the client has closed its side. A client that sends more than [`PIPELINED_BYTES_MAX`] meanwhile counts as gone too, because
    /// its close could not be seen behind the unread bytes.
    pub(super) fn poll_client_gone(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.input.len() <= PIPELINED_BYTES_MAX && ready!(self.poll_read_ahead(cx)).is_ok() {}
        Poll::Ready(())
    }

    /// Returns true if the client has closed its side and has sent nothing that is unread. The task is woken when that may have changed.
    pub(super) fn has_ended(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.is_idle() {
            return false;
        }
        let read = self.poll_read_ahead(cx);
        if matches!(read, Poll::Ready(Ok(()))) {
            // These bytes may be a chunk of the body, for which hyper waits.
            cx.waker().wake_by_ref();
        }
        matches!(read, Poll::Ready(Err(_)))
    }

    /// Sends a last response and closes. Input is discarded for a while, because TCP resets a connection that is closed with unread
    /// bytes, and the client could lose the response.
    pub(crate) async fn reject(self, response: &str) {
        self.close_within(response, LINGER_MAX).await;
    }

    /// Closes a connection on which a TLS alert has been written. In TLS 1.3 a client whose certificate is refused is sending its
    /// request meanwhile, and would report a reset of the connection instead of the alert.
    pub(super) async fn close_after_alert(self) {
        self.close_within("", LINGER_AFTER_ALERT_MAX).await;
    }

    async fn close_within(mut self, response: &str, linger_max: Duration) {
        let linger = async {
            self.write_all(response.as_bytes()).await?;
            self.shutdown().await?;
            while self.read_ahead().await.is_ok() {
                self.input = BytesMut::new();
            }
            io::Result::Ok(())
        };
        // The connection is closed whatever happens.
        let _ = timeout(linger_max, linger).await;
    }

    /// Turns a write that has been pending for [`WRITE_STALL_MAX`] into an error.
    fn watch_write<T>(&mut self, cx: &mut Context<'_>, polled: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.write_stall = None;
            return polled;
        }
        ready!(self.write_stall.get_or_insert_with(|| Box::pin(sleep(WRITE_STALL_MAX))).as_mut().poll(cx));
        count_rejection("write_time");
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll_read_at_most(cx, buffer, usize::MAX).map_ok(drop)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.socket).poll_write(cx, bytes);
        self.watch_write(cx, polled)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.socket).poll_write_vectored(cx, slices);
        self.watch_write(cx, polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.socket).poll_flush(cx);
        self.watch_write(cx, polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.socket).poll_shutdown(cx);
        self.watch_write(cx, polled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_write_fails_when_the_client_stops_reading() {
        let (socket, _client) = tokio::io::duplex(16);
        let error = Stream::new(socket).write_all(&[0; 17]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
