//! A TLS connection that encrypts and decrypts records in a thread-local buffer, so that an idle connection needs no buffer.
mod session; // the TLS session, without a socket
#[cfg(test)]
mod tests;

use std::{
    cell::Cell,
    fmt,
    future::poll_fn,
    io::{self, IoSlice},
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll, ready},
};

use bytes::{Buf, Bytes, BytesMut};
use proconsul_tls::{Dial, internal::VerifiedPeer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::rustls::{
    CommonState, ServerConfig, client::UnbufferedClientConnection, server::UnbufferedServerConnection,
};

use self::session::{INCOMPLETE_BYTES_MAX, Session, UnbufferedConnection};

/// Minimum size of a read from the socket: one full TLS record with its overhead.
///
/// A read is larger only if the caller's buffer is larger, because plaintext that does not fit there must be stored per connection.
const READ_BYTES_MIN: usize = 17 * 1024;

/// Maximum size of a read from the socket, and of the plaintext that one write encrypts. It fits a payload of 64 KiB with its headers.
const TRANSFER_BYTES_MAX: usize = 65 * 1024;

thread_local! {
    static RECORDS: Cell<Option<Box<[u8]>>> = const { Cell::new(None) };
}

/// Calls `work` with the thread-local buffer for TLS records. The buffer has room for an incomplete handshake message plus one read.
fn with_records<T>(work: impl FnOnce(&mut [u8]) -> T) -> T {
    let mut records = RECORDS.take().unwrap_or_else(|| vec![0; INCOMPLETE_BYTES_MAX + TRANSFER_BYTES_MAX].into());
    let result = work(&mut records);
    RECORDS.set(Some(records));
    result
}

/// A TLS connection. Records that do not fit into the socket are buffered, and are sent during later reads, writes and flushes.
pub(super) struct TlsStream<IO, S = UnbufferedServerConnection> {
    io: IO,
    session: Session<S>,
    /// On the client side, what the handshake verified about the server. Others hold only weak references, which expire when the
    /// connection is dropped.
    pub(super) server: Option<Arc<VerifiedPeer>>,
}

impl<IO> TlsStream<IO> {
    /// Creates a connection whose handshake has not begun.
    pub(super) fn new(config: Arc<ServerConfig>, io: IO) -> io::Result<Self> {
        let session = Session::new(UnbufferedServerConnection::new(config).map_err(io::Error::other)?);
        Ok(Self { io, session, server: None })
    }
}

pub(super) type ClientTlsStream<IO> = TlsStream<IO, UnbufferedClientConnection>;

impl<IO: AsyncRead + AsyncWrite + Unpin> ClientTlsStream<IO> {
    /// Performs the client side of the handshake. The resulting stream reads a large message in one system call, whereas tokio-rustls
    /// reads 4 KiB at a time.
    pub(super) async fn connect(dial: Dial, io: IO) -> io::Result<Box<Self>> {
        let session = Session::new(UnbufferedClientConnection::new(dial.config, dial.name).map_err(io::Error::other)?);
        let mut stream = Box::new(Self { io, session, server: None });
        // Processing empty input makes rustls queue the ClientHello.
        stream.receive_first(&mut [])?;
        poll_fn(|cx| {
            // If the handshake fails, make one non-blocking attempt to send the alert.
            stream.poll_handshake(cx).map(|result| result.inspect_err(|_| drop(stream.poll_send(cx))))
        })
        .await?;
        stream.server = Some(Arc::new(VerifiedPeer::of(stream.state())));
        Ok(stream)
    }
}

/// Performs a TLS handshake as a client. Returns the stream, and a weak reference to what the handshake verified about the server.
///
/// The reference is valid while the stream exists. Writes need no flush as long as the caller keeps reading, because reads also send
/// buffered records.
pub async fn connect_tls<IO: AsyncRead + AsyncWrite + Unpin>(
    dial: Dial,
    io: IO,
) -> io::Result<(impl AsyncRead + AsyncWrite + Unpin, Weak<VerifiedPeer>)> {
    let stream = ClientTlsStream::connect(dial, io).await?;
    let server = stream.server.as_ref().map(Arc::downgrade).unwrap_or_default();
    Ok((stream, server))
}

impl<IO, S: UnbufferedConnection> TlsStream<IO, S> {
    /// Returns what the handshake has agreed on.
    pub(super) fn state(&self) -> &CommonState {
        self.session.state()
    }

    pub(super) fn socket_mut(&mut self) -> &mut IO {
        &mut self.io
    }

    /// Returns the socket and the records that were not sent. After a failed handshake, they end with its alert.
    pub(super) fn into_parts(self) -> (IO, BytesMut) {
        (self.io, self.session.unsent)
    }

    /// Processes the first bytes of the connection, which were read from the socket earlier.
    pub(super) fn receive_first(&mut self, records: &mut [u8]) -> io::Result<()> {
        self.session.receive(records, &mut ReadBuf::new(&mut []))
    }

    /// Puts plaintext back, so that the next read returns it first.
    pub(super) fn put_back(&mut self, plaintext: Bytes) {
        if !plaintext.is_empty() {
            self.session.unread = BytesMut::from(&[plaintext.as_ref(), &self.session.unread].concat()[..]);
        }
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin, S: UnbufferedConnection> TlsStream<IO, S> {
    /// Continues the handshake; ready when it is complete and its last records are sent.
    pub(super) fn poll_handshake(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let sent = self.poll_send(cx)?;
            if !self.state().is_handshaking() {
                return sent.map(Ok);
            }
            ready!(self.poll_receive(cx, &mut ReadBuf::new(&mut [])))?;
        }
    }

    /// Writes the buffered records, and then flushes the underlying stream. The flush is needed because that stream may be an
    /// application's tunnel that buffers writes.
    pub(super) fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let unsent = &mut self.session.unsent;
        if !unsent.is_empty() {
            let written = write_available(&mut self.io, unsent, cx)?;
            consume(unsent, written);
        }
        if unsent.is_empty() { Pin::new(&mut self.io).poll_flush(cx) } else { Poll::Pending }
    }

    /// Calls `encrypt` to produce records in the thread-local buffer, and writes them. Whatever does not fit into the socket is
    /// buffered.
    ///
    /// `encrypt` returns the number of plaintext bytes that it consumed, and the total length of the records that it produced.
    fn poll_encrypt(
        &mut self,
        cx: &mut Context<'_>,
        encrypt: impl FnOnce(&mut Session<S>, &mut [u8]) -> io::Result<(usize, usize)>,
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(cx))?;
        with_records(|records| {
            let (taken, length) = encrypt(&mut self.session, records)?;
            let written = write_available(&mut self.io, &records[..length], cx)?;
            self.session.unsent.extend_from_slice(&records[written..length]);
            Poll::Ready(Ok(taken))
        })
    }

    /// Reads from the socket once, and decrypts every complete record.
    fn poll_receive(&mut self, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        with_records(|records| {
            // The incomplete input left from earlier reads is shorter than `INCOMPLETE_BYTES_MAX`, so the buffer has room for that
            // input followed by the new read.
            let kept = self.session.incomplete().len();
            let wanted = into.remaining().clamp(READ_BYTES_MIN, TRANSFER_BYTES_MAX);
            let mut space = ReadBuf::new(&mut records[kept..kept + wanted]);
            ready!(Pin::new(&mut self.io).poll_read(cx, &mut space))?;
            let read = space.filled().len();
            if read == 0 {
                let text = match self.state().is_handshaking() {
                    true => "tls handshake eof",
                    false => "peer closed connection without sending TLS close_notify",
                };
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, text)));
            }
            records[..kept].copy_from_slice(self.session.incomplete());
            Poll::Ready(self.session.receive(&mut records[..kept + read], into))
        })
    }
}

/// Writes as many bytes as the socket accepts, and returns their number. After a partial write, the task is woken when the socket
/// becomes writable.
fn write_available<IO: AsyncWrite + Unpin>(io: &mut IO, bytes: &[u8], cx: &mut Context<'_>) -> io::Result<usize> {
    let mut written = 0;
    while written < bytes.len() {
        match Pin::new(&mut *io).poll_write(cx, &bytes[written..])? {
            Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
            Poll::Ready(count) => written += count,
            Poll::Pending => break,
        }
    }
    Ok(written)
}

/// Removes the first bytes of a buffer, and frees it once it is empty.
fn consume(buffer: &mut BytesMut, count: usize) {
    buffer.advance(count);
    if buffer.is_empty() {
        *buffer = BytesMut::new();
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin, S: UnbufferedConnection> AsyncRead for TlsStream<IO, S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = into.filled().len();
        loop {
            this.session.check()?;
            // Send any buffered records. This also registers the reader to be woken when the socket becomes writable, so sending makes
            // progress while the caller only reads.
            let _ = this.poll_send(cx)?;
            let unread = &mut this.session.unread;
            if !unread.is_empty() {
                let count = unread.len().min(into.remaining());
                into.put_slice(&unread[..count]);
                consume(unread, count);
            }
            if into.filled().len() > before || into.remaining() == 0 || this.session.is_closed_by_peer() {
                return Poll::Ready(Ok(()));
            }
            if let Err(error) = ready!(this.poll_receive(cx, into)) {
                // Make one non-blocking attempt to send the alert. Ignore its result, because the caller needs the original error.
                let _alert = this.poll_send(cx);
                into.set_filled(before);
                return Poll::Ready(Err(error));
            }
        }
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin, S: UnbufferedConnection> AsyncWrite for TlsStream<IO, S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, plaintext: &[u8]) -> Poll<io::Result<usize>> {
        let plaintext = &plaintext[..plaintext.len().min(TRANSFER_BYTES_MAX)];
        self.poll_encrypt(cx, |session, records| Ok((plaintext.len(), session.encrypt(plaintext, records)?)))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_encrypt(cx, |session, records| session.encrypt_parts(parts, TRANSFER_BYTES_MAX, records))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with_records(|records| self.session.close(records));
        ready!(self.poll_send(cx))?;
        match ready!(Pin::new(&mut self.io).poll_shutdown(cx)) {
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Poll::Ready(Ok(())),
            result => Poll::Ready(result),
        }
    }
}

impl<IO: fmt::Debug, S> fmt::Debug for TlsStream<IO, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsStream").field("io", &self.io).finish_non_exhaustive()
    }
}
