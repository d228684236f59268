//! Splits a byte stream into messages.
use bytes::{Buf, Bytes, BytesMut};
use proconsul_msgpack::{DecodeError, Scan, Scanner, from_slice, internal::decoding_leniently};
use serde::de::DeserializeOwned;

use super::{APPEND_ENTRIES, INSTALL_SNAPSHOT, REQUEST_PRE_VOTE, REQUEST_VOTE, Request, TIMEOUT_NOW};

/// The maximum size of a message in bytes. Consul's leaders send at most 64 entries of 512 KiB in one message.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Reason why a stream holds no message. Nothing after it can be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// The first byte is not a known request type.
    #[error("unknown rpc type {0}")]
    UnknownType(u8),
    /// The message is longer than [`MESSAGE_BYTES_MAX`].
    #[error("a Raft message is longer than {MESSAGE_BYTES_MAX} bytes")]
    TooLong,
    /// The bytes are not the expected value.
    #[error("a Raft message does not decode: {0}")]
    Malformed(#[from] DecodeError),
}

/// Splits bytes that come in pieces of any size into messages. It allocates only for bytes that have arrived, never for
/// a length that a peer merely declares.
#[derive(Debug, Default)]
pub struct Decoder {
    pub(crate) buffer: BytesMut,
    scanner: Scanner,
    /// Bytes of the current value that the scanner has seen.
    scanned: usize,
}

impl Decoder {
    /// Adds the next bytes of the stream.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Takes the next request; `None`: more bytes are needed.
    ///
    /// # Errors
    /// See [`WireError`].
    pub fn request(&mut self) -> Result<Option<Request>, WireError> {
        Ok(match self.buffer.first().copied() {
            None => None,
            Some(APPEND_ENTRIES) => self.value_after(1)?.map(Request::AppendEntries),
            Some(REQUEST_VOTE) => self.value_after(1)?.map(Request::Vote),
            Some(INSTALL_SNAPSHOT) => self.value_after(1)?.map(Request::InstallSnapshot),
            Some(TIMEOUT_NOW) => self.value_after(1)?.map(Request::TimeoutNow),
            Some(REQUEST_PRE_VOTE) => self.value_after(1)?.map(Request::PreVote),
            Some(other) => return Err(WireError::UnknownType(other)),
        })
    }

    /// Takes the next value: a reply's error text, or its response. `None`: more bytes are needed.
    ///
    /// # Errors
    /// See [`WireError`].
    pub fn value<T: DeserializeOwned>(&mut self) -> Result<Option<T>, WireError> {
        self.value_after(0)
    }

    /// Takes up to `most` bytes that follow a request: a snapshot's data.
    pub fn raw(&mut self, most: usize) -> Bytes {
        (self.scanner, self.scanned) = Default::default();
        self.buffer.split_to(most.min(self.buffer.len())).freeze()
    }

    pub(super) fn value_after<T: DeserializeOwned>(&mut self, skip: usize) -> Result<Option<T>, WireError> {
        let fresh = self.buffer.get(skip + self.scanned..).unwrap_or_default();
        if fresh.is_empty() {
            return Ok(None);
        }
        let (used, is_complete) = match self.scanner.feed(fresh)? {
            Scan::Complete { used } => (used, true),
            Scan::More => (fresh.len(), false),
        };
        self.scanned += used;
        if self.scanned > MESSAGE_BYTES_MAX {
            return Err(WireError::TooLong);
        }
        if !is_complete {
            return Ok(None);
        }
        let end = skip + std::mem::take(&mut self.scanned);
        let value = decoding_leniently(|| from_slice(&self.buffer[skip..end]))?;
        self.buffer.advance(end);
        Ok(Some(value))
    }
}
