//! Buffer that splits a stream of bytes into complete msgpack values.

use bytes::{Bytes, BytesMut};
use proconsul_msgpack::{Scan, Scanner};

/// The largest message that is reassembled: a net/rpc body, a Raft message or a gRPC message.
///
/// No real peer sends more. Consul does not limit its replies, but a reply of this size would stall its server.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Buffer of one direction's undecoded bytes.
///
/// It grows only by bytes that are really in the recording. A length that a message declares allocates nothing.
#[derive(Debug, Default)]
pub(crate) struct Values {
    held: BytesMut,
    scanner: Scanner,
    /// Number of buffered bytes that the msgpack scanner has already examined.
    scanned: usize,
    /// The total number of bytes that have been consumed from the front of `held`, which is its offset in the stream.
    taken: u64,
}

impl Values {
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.held.extend_from_slice(bytes);
    }

    /// Returns the offset of the first buffered byte within this direction of the stream.
    pub(crate) fn offset(&self) -> u64 {
        self.taken
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.held.len()
    }

    pub(crate) fn peek(&self) -> Option<u8> {
        self.held.first().copied()
    }

    /// Returns all buffered bytes.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.held
    }

    /// Takes all buffered bytes, complete or not. The next byte pushed begins a new value.
    pub(crate) fn give_up(&mut self) -> Bytes {
        (self.scanner, self.scanned) = (Scanner::default(), 0);
        self.take(self.held.len())
    }

    /// The first `N` bytes, if there are as many.
    pub(crate) fn first<const N: usize>(&self) -> Option<[u8; N]> {
        self.held.first_chunk().copied()
    }

    /// Takes the next value, once it is complete.
    ///
    /// # Errors
    /// The bytes are not valid msgpack, or the value is too large.
    pub(crate) fn value(&mut self) -> Result<Option<Bytes>, String> {
        let unseen = self.held.get(self.scanned..).unwrap_or_default();
        match self.scanner.feed(unseen) {
            Ok(Scan::Complete { used }) => {
                let length = self.scanned + used;
                self.scanned = 0;
                Ok(Some(self.take(length)))
            }
            Ok(Scan::More) if self.held.len() > MESSAGE_BYTES_MAX => {
                Err(format!("a value of more than {MESSAGE_BYTES_MAX} bytes"))
            }
            Ok(Scan::More) => {
                self.scanned = self.held.len();
                Ok(None)
            }
            Err(error) => Err(format!("no msgpack value: {error}")),
        }
    }

    /// Takes exactly `length` bytes, once there are as many. Must not be called while a value is incomplete.
    pub(crate) fn exactly(&mut self, length: usize) -> Option<Bytes> {
        (self.held.len() >= length).then(|| self.take(length))
    }

    /// Takes at most `most` bytes.
    pub(crate) fn up_to(&mut self, most: u64) -> Bytes {
        let length = usize::try_from(most).unwrap_or(usize::MAX).min(self.held.len());
        self.take(length)
    }

    fn take(&mut self, length: usize) -> Bytes {
        self.taken += length as u64;
        self.held.split_to(length).freeze()
    }
}
