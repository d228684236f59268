//! Decoding of a request from a byte stream. The bytes behind it are the snapshot of a restore.

use proconsul_msgpack::{DecodeError, Scan, Scanner, from_slice};
use proconsul_structs::snapshot::SnapshotRequest;

/// Maximum bytes of a request. It has four fields; the longest is a token.
pub(crate) const REQUEST_BYTES_MAX: usize = 4096;

/// Buffer of a request that is not complete yet.
#[derive(Debug, Default)]
pub(super) struct RequestBuffer {
    bytes: Vec<u8>,
    scanner: Scanner,
}

/// Error of bytes that are no request.
#[derive(Debug, thiserror::Error)]
pub(super) enum Malformed {
    #[error("failed to decode request: {0}")]
    Decode(#[from] DecodeError),
    #[error("the request has more than {REQUEST_BYTES_MAX} bytes")]
    TooLong,
}

impl RequestBuffer {
    /// Adds the next bytes. Returns the request and the bytes behind it once it is complete.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<Option<(SnapshotRequest, Vec<u8>)>, Malformed> {
        let scanned = self.bytes.len();
        match self.scanner.feed(bytes)? {
            Scan::More if scanned + bytes.len() > REQUEST_BYTES_MAX => Err(Malformed::TooLong),
            Scan::More => {
                self.bytes.extend_from_slice(bytes);
                Ok(None)
            }
            Scan::Complete { used } if scanned + used > REQUEST_BYTES_MAX => Err(Malformed::TooLong),
            Scan::Complete { used } => {
                let (last, rest) = bytes.split_at(used);
                self.bytes.extend_from_slice(last);
                Ok(Some((from_slice(&self.bytes)?, rest.to_vec())))
            }
        }
    }
}
