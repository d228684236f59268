//! A connection between two Raft servers, which encodes, writes, reads and decodes their requests and replies on a byte stream.
use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::{Instant, timeout, timeout_at},
};

use crate::{
    Stream,
    wire::{Decoder, encode_reply, extended::Addressed},
};

/// A connection fails if the peer makes no progress for this long, in sending a message that it has begun or in reading
/// what this server sends.
pub const STALL_MAX: Duration = Duration::from_secs(30);

/// The buffer space that is reserved for one read from the stream, in bytes.
const READ_BYTES: usize = 16 << 10;

/// The maximum capacity in bytes that a connection's buffer retains after a large message has made it grow.
const BUFFER_BYTES_KEPT: usize = 128 << 10;

/// A connection between two servers. It must be dropped after an error, and after the cancellation of any method that
/// is not documented as cancel-safe.
pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    decoder: Decoder,
    /// The decoder's buffer is larger than [`BUFFER_BYTES_KEPT`].
    has_grown: bool,
    out: Vec<u8>,
    /// The number of bytes of `out` that have been written to the stream, or `None` if no request is being sent.
    written: Option<usize>,
    /// The time at which the outgoing request was started, or at which the stream last accepted some of its bytes.
    progressed_at: Instant,
}

/// An event on a connection with requests in flight.
pub(crate) enum Activity {
    RequestWritten,
    ResponseBegun,
}

impl Connection {
    pub(crate) fn new(stream: Box<dyn Stream>) -> Self {
        let (decoder, progressed_at) = (Decoder::default(), Instant::now());
        Self { stream, decoder, has_grown: false, out: Vec::new(), written: None, progressed_at }
    }

    /// Reads the next request, or returns `None` if the peer has closed the connection between two requests. There is
    /// no idle timeout, because Go servers keep idle connections indefinitely.
    pub(crate) async fn request(&mut self) -> io::Result<Option<Addressed>> {
        if self.decoder.buffer.is_empty() {
            if std::mem::take(&mut self.has_grown) {
                self.decoder.buffer = BytesMut::new();
            }
            match self.fill().await {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
                filled => filled?,
            }
        }
        loop {
            if let Some(request) = Addressed::decode(&mut self.decoder).map_err(invalid)? {
                return Ok(Some(request));
            }
            timeout(STALL_MAX, self.fill()).await??;
        }
    }

    /// Waits for the first bytes of a reply. This method is cancel-safe.
    pub(crate) async fn response_begins(&mut self) -> io::Result<()> {
        if self.decoder.buffer.is_empty() { self.fill().await } else { Ok(()) }
    }

    /// Reads a reply. If the peer has put an error text into the reply, that text is returned as an error.
    pub(crate) async fn response<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let error: String = self.value().await?;
        if error.is_empty() { self.value().await } else { Err(io::Error::other(error)) }
    }

    /// Reads exactly `length` bytes of a snapshot.
    pub(crate) async fn raw(&mut self, length: usize) -> io::Result<Bytes> {
        self.decoder.buffer.reserve(length + READ_BYTES);
        while self.decoder.buffer.len() < length {
            timeout(STALL_MAX, self.fill()).await??;
        }
        Ok(self.decoder.raw(length))
    }

    pub(crate) async fn send(&mut self, request: impl Into<Addressed>) -> io::Result<()> {
        self.start_send(request)?;
        self.finish_send().await
    }

    /// Encodes a request, which [`activity`](Self::activity) or [`finish_send`](Self::finish_send) then writes.
    pub(crate) fn start_send(&mut self, request: impl Into<Addressed>) -> io::Result<()> {
        debug_assert!(!self.is_writing(), "the previous request must be written first");
        self.out.clear();
        request.into().encode(&mut self.out).map_err(invalid)?;
        if self.out.len() <= BUFFER_BYTES_KEPT / 2 {
            self.out.shrink_to(BUFFER_BYTES_KEPT);
        }
        (self.written, self.progressed_at) = (Some(0), Instant::now());
        Ok(())
    }

    pub(crate) async fn finish_send(&mut self) -> io::Result<()> {
        while let Some(stalls_at) = self.stalls_at() {
            match timeout_at(stalls_at, poll_fn(|context| self.poll_send(context))).await {
                Err(_) if self.stalls_at() > Some(stalls_at) => {}
                sent => sent??,
            }
        }
        Ok(())
    }

    /// Returns the time at which the request that is being written counts as stalled unless the stream accepts more of
    /// it, or `None` if nothing is being written.
    pub(crate) fn stalls_at(&self) -> Option<Instant> {
        self.written.map(|_| self.progressed_at + STALL_MAX)
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.written.is_some()
    }

    /// Writes and reads at the same time, so that a large request does not delay the responses to earlier ones. This
    /// method is cancel-safe.
    pub(crate) async fn activity(&mut self) -> io::Result<Activity> {
        poll_fn(|context| {
            if self.is_writing() && self.poll_send(context)?.is_ready() {
                return Poll::Ready(Ok(Activity::RequestWritten));
            }
            pin!(self.response_begins()).poll(context).map_ok(|()| Activity::ResponseBegun)
        })
        .await
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(written) = self.written.filter(|written| *written < self.out.len()) {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.out[written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                more => (self.written, self.progressed_at) = (Some(written + more), Instant::now()),
            }
        }
        Pin::new(&mut self.stream).poll_flush(context).map_ok(|()| self.written = None)
    }

    /// Writes the first bytes of a piece of a snapshot, and returns their number. The caller limits the time.
    pub(crate) async fn send_raw(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.stream.write(bytes).await? {
            0 => Err(io::ErrorKind::WriteZero.into()),
            written => self.stream.flush().await.map(|()| written),
        }
    }

    pub(crate) async fn reply(&mut self, error: &str, response: &impl Serialize) -> io::Result<()> {
        self.out.clear();
        encode_reply(&mut self.out, error, response).map_err(invalid)?;
        (self.written, self.progressed_at) = (Some(0), Instant::now());
        self.finish_send().await
    }

    async fn value<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        loop {
            if let Some(value) = self.decoder.value().map_err(invalid)? {
                return Ok(value);
            }
            self.fill().await?;
        }
    }

    async fn fill(&mut self) -> io::Result<()> {
        self.decoder.buffer.reserve(READ_BYTES);
        self.has_grown |= self.decoder.buffer.capacity() > BUFFER_BYTES_KEPT;
        match self.stream.read_buf(&mut self.decoder.buffer).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }
}

/// Error for bytes that break the protocol.
pub(crate) fn invalid(cause: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}
