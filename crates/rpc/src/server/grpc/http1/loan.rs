//! Lends a socket to hyper in a way that lets the server take it back or close it.
//!
//! After an HTTP upgrade, such as to WebSocket, a task of the user's service holds the socket. The server must still count that connection
//! against its limits, and close it at shutdown.
use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use parking_lot::Mutex;
use proconsul_mux::driver::Stream;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::oneshot,
};

struct Socket {
    io: Stream,
    /// The wakers of the pending read and the pending write, indexed by [`Direction`]. They are woken if the server closes the socket.
    waiting: [Option<Waker>; 2],
}

enum Direction {
    Read,
    Write,
}

/// The server's handle to a socket that it has lent to hyper. Dropping it closes the socket, even while hyper or a WebSocket handler is
/// using it.
pub(super) struct Loan {
    socket: Arc<Mutex<Option<Socket>>>,
    returned: oneshot::Sender<()>,
}

/// The handle through which hyper, or a handler after an HTTP upgrade, uses a socket that the server still owns. Its reads and writes fail
/// once the server has dropped its own handle, the `Loan`.
pub(super) struct LentSocket {
    socket: Arc<Mutex<Option<Socket>>>,
    _held: oneshot::Receiver<()>,
}

impl Loan {
    pub(super) fn of(io: Stream) -> (Self, LentSocket) {
        let socket = Arc::new(Mutex::new(Some(Socket { io, waiting: [None, None] })));
        let (returned, held) = oneshot::channel();
        (Self { socket: Arc::clone(&socket), returned }, LentSocket { socket, _held: held })
    }

    /// Waits until hyper, or the handler that took over after an HTTP upgrade, has dropped its handle to the socket.
    pub(super) async fn returned(&mut self) {
        self.returned.closed().await;
    }

    /// Takes the socket back for the server. Call it once hyper has [dropped its handle](Self::returned).
    pub(super) fn take_back(&mut self) -> Option<Stream> {
        self.socket.lock().take().map(|socket| socket.io)
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let socket = self.socket.lock().take();
        socket.into_iter().flat_map(|socket| socket.waiting).flatten().for_each(Waker::wake);
    }
}

impl LentSocket {
    fn poll<T>(
        &self,
        direction: Direction,
        cx: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut Stream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut socket = self.socket.lock();
        let closed = || io::Error::new(io::ErrorKind::ConnectionAborted, "the server has closed the connection");
        let socket = socket.as_mut().ok_or_else(closed)?;
        let polled = operation(Pin::new(&mut socket.io), cx);
        if polled.is_pending() {
            socket.waiting[direction as usize] = Some(cx.waker().clone());
        }
        polled
    }
}

impl AsyncRead for LentSocket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll(Direction::Read, cx, |io, cx| io.poll_read(cx, into))
    }
}

impl AsyncWrite for LentSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll(Direction::Write, cx, |io, cx| io.poll_write(cx, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(Direction::Write, cx, AsyncWrite::poll_flush)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(Direction::Write, cx, AsyncWrite::poll_shutdown)
    }
}
