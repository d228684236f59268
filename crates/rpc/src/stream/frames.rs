//! The wire format of a stream's items. `docs/develop/wire-formats.md` lists the kinds of frame.
//!
//! A frame is one byte for its kind, four bytes for the length of its payload (big-endian), and the payload. A stream must end with an
//! `End` or an `Error` frame. If the bytes end before such a frame, the stream was cut off, which is an error.
use std::io;

use bytes::{Buf, Bytes, BytesMut};
use proconsul_compact::SHARED_BYTES_MIN;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The reply with which a server opens a stream: `{"Stream": 1}`. Frames follow it in both directions.
pub const OPENED: &[u8] = b"\x81\xa6Stream\x01";

const HEAD_BYTES: usize = 5;

/// Error messages are truncated to this length.
const TEXT_BYTES_MAX: usize = 64 * 1024;

/// The minimum free space in the buffer before each read.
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
    /// The encoded value of a typed error. A [`Frame::Error`] with the error's text follows it.
    ErrorValue(Bytes),
}

/// An error in a stream's framing, which ends the stream.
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
    /// Creates an error frame. A text of more than 64 KiB is truncated.
    pub fn error(text: &[u8]) -> Self {
        Self::Error(Bytes::copy_from_slice(&text[..text.len().min(TEXT_BYTES_MAX)]))
    }

    /// Creates the frame for an encoded item, or fails if the item is larger than `max` bytes.
    pub fn item(item: Bytes, max: usize) -> Result<Self, FrameError> {
        if item.len() > max { Err(FrameError::TooLarge { bytes: item.len(), max }) } else { Ok(Self::Item(item)) }
    }

    /// Writes the frame. This is not cancel safe: if the future is dropped, the frame may have been written partly.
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

/// Appends a placeholder for the header of an item frame. The caller appends the encoded item, and then calls [`end_item`] to fill in the
/// length.
#[inline]
pub(crate) fn begin_item(out: &mut Vec<u8>) {
    out.extend_from_slice(&[0; HEAD_BYTES]);
}

/// Writes the item's length into the frame's header, or fails if the item is larger than `max` bytes.
#[inline]
pub(crate) fn end_item(frame: &mut [u8], max: usize) -> Result<(), FrameError> {
    let bytes = frame.len() - HEAD_BYTES;
    match u32::try_from(bytes) {
        Ok(length) if bytes <= max => frame[1..HEAD_BYTES].copy_from_slice(&length.to_be_bytes()),
        _ => return Err(FrameError::TooLarge { bytes, max }),
    }
    Ok(())
}

/// Reads frames from a byte stream. The buffer grows only as bytes arrive, so a peer cannot cause a large allocation merely by declaring a
/// large length.
#[derive(Debug)]
pub struct Frames<R> {
    io: R,
    buffer: BytesMut,
    /// The size of the allocation behind `buffer`. `BytesMut::capacity` cannot be used for this, because it excludes the bytes that have
    /// already been consumed.
    allocated: usize,
    item_bytes_max: usize,
}

impl<R: AsyncRead + Unpin> Frames<R> {
    /// Creates a reader that first consumes the bytes in `buffer`, and then reads from `io`.
    pub fn new(io: R, buffer: BytesMut, item_bytes_max: usize) -> Self {
        Self { io, allocated: buffer.capacity(), buffer, item_bytes_max }
    }

    /// A fast path that avoids a copy: if the next frame is a small item that is completely buffered, passes the item to `read`. Otherwise
    /// returns `None`, and the caller must use [`next`](Self::next).
    #[inline]
    pub(crate) fn buffered_item<T>(&mut self, read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let (&[0, length @ ..], rest) = self.buffer.split_first_chunk::<HEAD_BYTES>()? else { return None };
        let bytes = u32::from_be_bytes(length) as usize;
        let item = read(rest.get(..bytes).filter(|_| bytes <= self.item_bytes_max.min(READ_BYTES))?);
        self.buffer.advance(HEAD_BYTES + bytes);
        Some(item)
    }

    /// Waits for the header of the next frame, validates it, and returns the length of the payload. The header is not consumed.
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

    /// Returns how many bytes are buffered after the frame header that [`announced`](Self::announced) has read.
    pub(crate) fn arrived(&self) -> usize {
        self.buffer.len().saturating_sub(HEAD_BYTES)
    }

    /// Returns the underlying byte stream.
    pub(crate) fn source(&self) -> &R {
        &self.io
    }

    /// Reserves buffer space for `bytes` that the source is known to have ready, so that a single read can take them all.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.buffer.reserve(bytes);
        self.allocated = self.allocated.max(self.buffer.capacity());
    }

    /// Waits for the next frame. This method is cancel safe.
    pub async fn next(&mut self) -> Result<Frame, FrameError> {
        let bytes = self.announced().await?;
        self.fill(HEAD_BYTES + bytes).await?;
        let kind = self.buffer[0];
        self.buffer.advance(HEAD_BYTES);
        // A large payload is split off the buffer instead of being copied. But a `shared_bytes` field of the decoded item then keeps the
        // whole allocation alive. So split only if the allocation is no larger than this item alone could have made it, given that the
        // buffer grows by doubling.
        let takes_buffer = bytes >= SHARED_BYTES_MIN && self.allocated <= 2 * (HEAD_BYTES + bytes + READ_BYTES);
        let payload = if takes_buffer {
            self.buffer.split_to(bytes).freeze()
        } else {
            Bytes::copy_from_slice(&self.buffer[..bytes])
        };
        self.buffer.advance(if takes_buffer { 0 } else { bytes });
        if takes_buffer || bytes > READ_BYTES && self.buffer.len() < bytes {
            // Move the remaining bytes to a new, small buffer. Otherwise they would keep the large allocation alive while the stream is
            // idle.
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
