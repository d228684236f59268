//! An accepted socket that can avoid sending a separate TCP ACK packet for each request.
//!
//! HashiCorp's yamux writes the header and the body of a frame as two small TCP segments. When a read consumes two small segments and
//! empties the receive queue, Linux sends an ACK at once. That packet costs as much as the response that follows a moment later. So
//! this socket reads small requests with `MSG_PEEK`, and removes their bytes from the queue only at the start of the next read. By then
//! the response has carried the ACK.
use std::{
    io::{self, Read},
    mem::MaybeUninit,
    pin::Pin,
    task::{Context, Poll, ready},
};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::transport::Transport;

/// After a read of more than this many bytes, the next read does not peek. Linux acknowledges large transfers anyway, and peeking would
/// copy their data twice.
const SMALL_READ_BYTES: usize = 2048;

/// Size of the stack buffer into which peeked bytes are discarded when the caller's buffer is too small.
const DISCARD_BYTES: usize = 2048;

#[derive(Debug)]
pub(super) struct Socket {
    pub(super) transport: Transport,
    /// Number of bytes that were returned to the caller by a peek, and are still in the kernel's receive queue.
    peeked: usize,
    defers_acks: bool,
    last_read_was_small: bool,
}

impl Socket {
    pub(super) fn new(transport: Transport) -> Self {
        Self { transport, peeked: 0, defers_acks: false, last_read_was_small: true }
    }

    /// Starts peeking at small requests, so that their TCP ACKs piggyback on the responses. This costs one extra system call for each
    /// small read.
    pub(super) fn defer_acks(&mut self) {
        self.defers_acks = self.transport.tcp().is_some();
    }

    /// Removes the bytes that were already peeked from the kernel's receive queue, using the unfilled part of `into` as scratch space.
    ///
    /// The read asks for one byte more than was peeked. If no new data has arrived, the short read tells tokio that the queue is empty,
    /// which saves a system call. Otherwise the extra byte is new data, and is appended to `into`.
    fn poll_discard(&mut self, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // Bytes that were read with `MSG_PEEK` still have to be removed from the socket by a real read. There may be hundreds of KiB of
        // them while `into` is tiny, as for a frame header. Reading them into `spare` then saves many small system calls.
        let mut spare = [MaybeUninit::uninit(); DISCARD_BYTES];
        while self.peeked > 0 {
            let wanted = self.peeked + 1;
            let mut scratch = if into.remaining() < wanted.min(DISCARD_BYTES) {
                ReadBuf::uninit(&mut spare[..wanted.min(DISCARD_BYTES)])
            } else {
                into.take(wanted)
            };
            ready!(Pin::new(&mut self.transport).poll_read(cx, &mut scratch))?;
            let (count, next) = (scratch.filled().len(), scratch.filled().get(self.peeked).copied());
            self.peeked = if count == 0 { 0 } else { self.peeked.saturating_sub(count) };
            into.put_slice(next.as_slice());
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.defers_acks || into.remaining() == 0 {
            return Pin::new(&mut self.transport).poll_read(cx, into);
        }
        let start = into.filled().len();
        ready!(self.poll_discard(cx, into))?;
        let (before, peeks) = (into.filled().len(), self.last_read_was_small);
        let polled = match self.transport.tcp().filter(|_| peeks) {
            _ if into.remaining() == 0 => Poll::Ready(Ok(())),
            Some(tcp) => tcp.poll_peek(cx, into).map_ok(drop),
            None => Pin::new(&mut self.transport).poll_read(cx, into),
        };
        // While removing previously peeked bytes from the socket, `poll_discard` may have read one new byte into `into` (`before > start`).
        // That byte must be returned even if the read above is pending or has failed. An error that is dropped here shows up as end of
        // stream on the next read.
        if before == start {
            ready!(polled)?;
        }
        if peeks {
            self.peeked = into.filled().len() - before;
        }
        self.last_read_was_small = into.filled().len() - start <= SMALL_READ_BYTES;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.transport).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.transport).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.transport.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}

/// Discards the peeked bytes before closing. Closing a socket with unread data sends a TCP reset, which could make the peer lose the
/// last response.
impl Drop for Socket {
    fn drop(&mut self) {
        if let Some(tcp) = self.transport.tcp().filter(|_| self.peeked > 0) {
            // This read cannot block. Errors are ignored, because the socket is about to be closed.
            let _ = io::copy(&mut (&*SockRef::from(&*tcp)).take(self.peeked as u64), &mut io::sink());
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpStream},
    };

    use super::Socket;

    async fn pair() -> (TcpStream, Socket) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let client = TcpStream::connect(listener.local_addr().expect("an address")).await.expect("a connection");
        client.set_nodelay(true).expect("an option");
        let mut socket = Socket::new(listener.accept().await.expect("a connection").0.into());
        socket.defer_acks();
        (client, socket)
    }

    #[tokio::test]
    async fn a_small_request_stays_in_the_kernel_until_the_next_read_and_a_close_is_no_reset() {
        let ((mut client, mut socket), mut bytes) = (pair().await, [0; 64]);
        client.write_all(b"first").await.expect("written");
        socket.read_exact(&mut bytes[..5]).await.expect("a request");
        assert_eq!(socket.transport.tcp().expect("TCP").peek(&mut bytes).await.expect("it is still queued"), 5);
        assert!(is_pending(socket.read(&mut bytes)));
        assert!(is_pending(socket.transport.tcp().expect("TCP").peek(&mut bytes)));

        client.write_all(b"second").await.expect("written");
        socket.read_exact(&mut bytes[..6]).await.expect("a request");
        assert_eq!(&bytes[..6], b"second");
        drop(socket);
        assert_eq!(client.read(&mut bytes).await.expect("a clean end"), 0);
    }

    fn is_pending(future: impl Future) -> bool {
        std::pin::pin!(future).poll(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_pending()
    }

    #[tokio::test]
    async fn every_byte_is_read_once_whatever_the_sizes_of_writes_and_reads() {
        let (mut client, mut socket) = pair().await;
        let sent: Vec<u8> = (0..400_000_u32).map(|at| (at % 251) as u8).collect();
        let writes = async {
            let mut rest = &sent[..];
            for size in [12, 200, 1, 1, 5000, 12, 30_000, 3, 700].into_iter().cycle() {
                let Some(piece) = rest.split_off(..size.min(rest.len())).filter(|piece| !piece.is_empty()) else {
                    break;
                };
                client.write_all(piece).await.expect("written");
                tokio::task::yield_now().await;
            }
            client.shutdown().await.expect("closed");
        };
        let reads = async {
            let (mut received, mut bytes) = (Vec::new(), vec![0; 65_536]);
            for size in [65_536, 1, 2, 100, 1, 65_536, 13, 3000].into_iter().cycle() {
                match socket.read(&mut bytes[..size]).await.expect("bytes") {
                    0 => break,
                    count => received.extend_from_slice(&bytes[..count]),
                }
            }
            received
        };
        let ((), received) = tokio::join!(writes, reads);
        assert!(received == sent);
    }
}
