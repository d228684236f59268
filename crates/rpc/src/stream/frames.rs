//! The items of a stream on the wire. `docs/develop/reference.md` has the table.
//!
//! A frame is one byte for its kind, four bytes for the length of its payload (big-endian), and the payload. Only a frame ends a stream:
//! the end of the bytes is a cut.
use std::io;

use bytes::{Buf, Bytes, BytesMut};
use proconsul_compact::SHARED_BYTES_MIN;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The reply with which a server opens a stream: `{"Stream": 1}`. Frames follow it in both directions.
pub const OPENED: &[u8] = b"\x81\xa6Stream\x01";

const HEAD_BYTES: usize = 5;

/// Length to which the text of an error is cut.
const TEXT_BYTES_MAX: usize = 64 * 1024;

/// Least room for one read.
const READ_BYTES: usize = 4 * 1024;

/// One frame of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// An encoded item.
    Item(Bytes),
    /// The stream is complete.
    End,
    /// The stream has failed with this text.
    Error(Bytes),
    /// The body of a typed error. Its [`Frame::Error`] follows.
    ErrorValue(Bytes),
}

/// A stream cannot go on.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the texts say it")]
pub enum FrameError {
    #[error(
        "an item has {bytes} bytes, and the limit is {max}: send smaller items, or raise netrpc_message_bytes_max on both sides"
    )]
    TooLarge { bytes: usize, max: usize },
    #[error("no frame of a stream has the kind {kind} and {bytes} bytes")]
    Malformed { kind: u8, bytes: usize },
    #[error("the stream was cut before its end")]
    Cut(#[source] Option<io::Error>),
}

impl Frame {
    /// Makes the frame of an error's text.
    pub fn error(text: &[u8]) -> Self {
        Self::Error(Bytes::copy_from_slice(&text[..text.len().min(TEXT_BYTES_MAX)]))
    }

    /// Makes the frame of an item, if the item has at most `max` bytes.
    pub fn item(item: Bytes, max: usize) -> Result<Self, FrameError> {
        if item.len() > max { Err(FrameError::TooLarge { bytes: item.len(), max }) } else { Ok(Self::Item(item)) }
    }

    /// Writes the frame. If the future is dropped, a part of it may have been written.
    pub async fn write(&self, io: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let (kind, payload): (u8, &[u8]) = match self {
            Self::Item(item) => (0, item),
            Self::End => (1, &[]),
            Self::Error(text) => (2, text),
            Self::ErrorValue(value) => (3, value),
        };
        let mut head = [kind; HEAD_BYTES];
        head[1..].copy_from_slice(&u32::try_from(payload.len()).map_err(io::Error::other)?.to_be_bytes());
        io.write_all_buf(&mut Buf::chain(&head[..], payload)).await
    }
}

/// Appends the head of an item's frame. Append the item next, and then pass the frame to [`end_item`].
#[inline]
pub(crate) fn begin_item(out: &mut Vec<u8>) {
    out.extend_from_slice(&[0; HEAD_BYTES]);
}

/// Completes the frame of an item, if the item has at most `max` bytes.
#[inline]
pub(crate) fn end_item(frame: &mut [u8], max: usize) -> Result<(), FrameError> {
    let bytes = frame.len() - HEAD_BYTES;
    match u32::try_from(bytes) {
        Ok(length) if bytes <= max => frame[1..HEAD_BYTES].copy_from_slice(&length.to_be_bytes()),
        _ => return Err(FrameError::TooLarge { bytes, max }),
    }
    Ok(())
}

/// Reads frames. It allocates for the bytes that have arrived, and never for a declared length.
#[derive(Debug)]
pub struct Frames<R> {
    io: R,
    buffer: BytesMut,
    /// Size of the allocation of `buffer`, whose own capacity leaves out the frames that were taken from it.
    allocated: usize,
    item_bytes_max: usize,
}

impl<R: AsyncRead + Unpin> Frames<R> {
    /// Reads `buffer`, and then `io`.
    pub fn new(io: R, buffer: BytesMut, item_bytes_max: usize) -> Self {
        Self { io, allocated: buffer.capacity(), buffer, item_bytes_max }
    }

    /// Passes the next item to `read`, if it is small and has arrived already. Every other frame needs [`next`](Self::next).
    #[inline]
    pub(crate) fn buffered_item<T>(&mut self, read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let (&[0, length @ ..], rest) = self.buffer.split_first_chunk::<HEAD_BYTES>()? else { return None };
        let bytes = u32::from_be_bytes(length) as usize;
        let item = read(rest.get(..bytes).filter(|_| bytes <= self.item_bytes_max.min(READ_BYTES))?);
        self.buffer.advance(HEAD_BYTES + bytes);
        Some(item)
    }

    /// Waits for the head of the next frame, checks it, and returns the length of the payload.
    pub(crate) async fn announced(&mut self) -> Result<usize, FrameError> {
        self.fill(HEAD_BYTES).await?;
        let mut head = &self.buffer[..];
        let kind = head.get_u8();
        let bytes = head.get_u32() as usize;
        match (kind, bytes) {
            (0 | 3, _) if bytes > self.item_bytes_max => Err(FrameError::TooLarge { bytes, max: self.item_bytes_max }),
            (0 | 3, _) | (1, 0) | (2, ..=TEXT_BYTES_MAX) => Ok(bytes),
            _ => Err(FrameError::Malformed { kind, bytes }),
        }
    }

    /// Returns the bytes that have arrived behind the [announced](Self::announced) head.
    pub(crate) fn arrived(&self) -> usize {
        self.buffer.len().saturating_sub(HEAD_BYTES)
    }

    /// Returns what the frames are read from.
    pub(crate) fn source(&self) -> &R {
        &self.io
    }

    /// Makes room for bytes that the source is known to have, so that they are read at once.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.buffer.reserve(bytes);
        self.allocated = self.allocated.max(self.buffer.capacity());
    }

    /// Waits for the next frame. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Result<Frame, FrameError> {
        let bytes = self.announced().await?;
        self.fill(HEAD_BYTES + bytes).await?;
        let kind = self.buffer[0];
        self.buffer.advance(HEAD_BYTES);
        // A shared field of an item keeps its whole allocation alive. So the item takes the buffer only if that is no larger than growth
        // by doubling has to make it for this item alone.
        let takes_buffer = bytes >= SHARED_BYTES_MIN && self.allocated <= 2 * (HEAD_BYTES + bytes + READ_BYTES);
        let payload = if takes_buffer {
            self.buffer.split_to(bytes).freeze()
        } else {
            Bytes::copy_from_slice(&self.buffer[..bytes])
        };
        self.buffer.advance(if takes_buffer { 0 } else { bytes });
        if takes_buffer || bytes > READ_BYTES && self.buffer.len() < bytes {
            // The rest would keep the allocation of a large item while the stream is idle.
            self.buffer = BytesMut::from(&self.buffer[..]);
            self.allocated = self.buffer.capacity();
        }
        Ok(match kind {
            0 => Frame::Item(payload),
            1 => Frame::End,
            2 => Frame::Error(payload),
            _ => Frame::ErrorValue(payload),
        })
    }

    async fn fill(&mut self, bytes: usize) -> Result<(), FrameError> {
        while self.buffer.len() < bytes {
            self.reserve(READ_BYTES);
            match self.io.read_buf(&mut self.buffer).await {
                Ok(1..) => {}
                ended => return Err(FrameError::Cut(ended.err())),
            }
        }
        Ok(())
    }
}
