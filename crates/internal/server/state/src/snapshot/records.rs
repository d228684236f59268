//! Splits a stream of bytes, which come in pieces of any size, into records.

use proconsul_msgpack::{DecodeError, Scan, Scanner};
use proconsul_structs::raft::{MessageType, SnapshotHeader};

use crate::newer;

/// Largest record that is accepted, in bytes. The largest legal records are values of keys and pieces of incomplete log entries.
/// Both are bounded by the log's own limit, far below.
pub const RECORD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// First type that belongs to Consul Enterprise.
const ENTERPRISE_FROM: u8 = 64;

/// Reason why bytes are not a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum RecordsError {
    /// The bytes do not begin with a header.
    #[error("the snapshot's header does not decode")]
    Header(#[source] DecodeError),
    /// A record has a type that is unknown here.
    #[error("the snapshot has a record of unknown type {0}")]
    Unknown(u8),
    /// A record belongs to Consul Enterprise.
    #[error("the snapshot has a record of type {0}, which only Consul Enterprise knows")]
    Enterprise(u8),
    /// A record has a type that only logs have.
    #[error("the snapshot has a record of type {} ({}), which no snapshot has", .0.name(), u8::from(*.0))]
    NotSaved(MessageType),
    /// A record's value is malformed.
    #[error("the snapshot has a record of type {} that is no value", .kind.name())]
    Broken {
        /// Type of the record.
        kind: MessageType,
        /// Error of the scanner.
        #[source]
        cause: DecodeError,
    },
    /// A record is larger than any can be.
    #[error("the snapshot has a record of type {} with more than {RECORD_BYTES_MAX} bytes", .0.name())]
    TooLarge(MessageType),
    /// The bytes end within a record, or before the header.
    #[error("the snapshot ends within {}", .0.map_or("its header", MessageType::name))]
    Cut(Option<MessageType>),
}

/// Next item of a snapshot.
#[derive(Debug)]
pub enum Item<'b> {
    /// The header, which comes first.
    Header {
        /// Decoded header.
        header: SnapshotHeader,
        /// Length of the header in bytes.
        bytes: usize,
    },
    /// A record.
    Record {
        /// Type of the record.
        kind: MessageType,
        /// Value of the record, not decoded.
        value: &'b [u8],
    },
}

/// Next item of a snapshot of any version of Consul.
#[derive(Debug)]
#[non_exhaustive]
pub enum AnyItem<'b> {
    /// The header, or a record of a type that Consul 1.21 has.
    Known(Item<'b>),
    /// A record of a type that Consul has added since.
    Newer {
        /// Type byte of the record.
        byte: u8,
        /// Consul's name for the type.
        name: &'static str,
        /// Value of the record, not decoded.
        value: &'b [u8],
    },
}

/// Splits a snapshot into records. Buffers only the current one.
#[derive(Debug, Default)]
pub struct Records {
    bytes: Vec<u8>,
    /// Offset of the current item.
    start: usize,
    /// Number of bytes that were scanned, from `start` on.
    scanned: usize,
    scanner: Scanner,
    past_header: bool,
}

impl Records {
    /// Creates a reader before the first byte.
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends the next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        // Items that were returned are dropped here, in one move for many records.
        self.bytes.drain(..self.start);
        self.start = 0;
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns the next item, if it is complete. Records of newer Consul are checked and skipped: to copy a snapshot, use
    /// [`next_any`](Self::next_any).
    ///
    /// # Errors
    /// The bytes are not a snapshot. Reading cannot go on.
    pub fn next_item(&mut self) -> Result<Option<Item<'_>>, RecordsError> {
        while self.newer_type().is_some() {
            if self.next_any()?.is_none() {
                return Ok(None);
            }
        }
        let kind = match (self.past_header, self.bytes.get(self.start)) {
            (_, None) => return Ok(None),
            (false, _) => None,
            (true, Some(&byte)) => Some(kind_of(byte)?),
        };
        let begin = self.start + usize::from(kind.is_some());
        let rest = self.bytes.get(begin + self.scanned..).unwrap_or_default();
        let broken = |cause| match kind {
            None => RecordsError::Header(cause),
            Some(kind) => RecordsError::Broken { kind, cause },
        };
        let used = match self.scanner.feed(rest).map_err(broken)? {
            Scan::Complete { used } => used,
            Scan::More => {
                self.scanned += rest.len();
                return match kind {
                    Some(kind) if self.scanned > RECORD_BYTES_MAX => Err(RecordsError::TooLarge(kind)),
                    _ => Ok(None),
                };
            }
        };
        let end = begin + self.scanned + used;
        (self.start, self.scanned) = (end, 0);
        let value = self.bytes.get(begin..end).unwrap_or_default();
        let Some(kind) = kind else {
            self.past_header = true;
            let header = proconsul_msgpack::from_slice(value).map_err(RecordsError::Header)?;
            return Ok(Some(Item::Header { header, bytes: value.len() }));
        };
        Ok(Some(Item::Record { kind, value }))
    }

    /// As [`next_item`](Self::next_item), with the records of newer Consul.
    ///
    /// # Errors
    /// As [`next_item`](Self::next_item). A newer record that is malformed or too large counts as a record of an unknown type.
    pub fn next_any(&mut self) -> Result<Option<AnyItem<'_>>, RecordsError> {
        let Some((byte, name)) = self.newer_type() else { return Ok(self.next_item()?.map(AnyItem::Known)) };
        let begin = self.start + 1;
        let rest = self.bytes.get(begin + self.scanned..).unwrap_or_default();
        let Scan::Complete { used } = self.scanner.feed(rest).map_err(|_| RecordsError::Unknown(byte))? else {
            self.scanned += rest.len();
            return if self.scanned > RECORD_BYTES_MAX { Err(RecordsError::Unknown(byte)) } else { Ok(None) };
        };
        let end = begin + self.scanned + used;
        (self.start, self.scanned) = (end, 0);
        Ok(Some(AnyItem::Newer { byte, name, value: self.bytes.get(begin..end).unwrap_or_default() }))
    }

    /// Returns the type byte of the current record and its name, if the type belongs to a newer Consul.
    fn newer_type(&self) -> Option<(u8, &'static str)> {
        let byte = *self.bytes.get(self.start).filter(|_| self.past_header)?;
        Some((byte, newer::type_name(byte)?))
    }

    /// Checks that the bytes ended where a record ends.
    ///
    /// # Errors
    /// The bytes ended within a record, or before the header.
    pub fn end(&self) -> Result<(), RecordsError> {
        match (self.past_header, self.bytes.get(self.start)) {
            (true, None) => Ok(()),
            (true, Some(&byte)) => Err(kind_of(byte).map_or_else(|error| error, |kind| RecordsError::Cut(Some(kind)))),
            (false, _) => Err(RecordsError::Cut(None)),
        }
    }
}

fn kind_of(byte: u8) -> Result<MessageType, RecordsError> {
    // The flag that lets a log skip an unknown type has no meaning here: skipped data would be lost.
    let known = MessageType::try_from(byte).ok().filter(|kind| u8::from(*kind) == byte);
    match known {
        Some(kind) if kind.snapshot_payload().is_some() => Ok(kind),
        Some(kind) => Err(RecordsError::NotSaved(kind)),
        None if byte >= ENTERPRISE_FROM => Err(RecordsError::Enterprise(byte)),
        None => Err(RecordsError::Unknown(byte)),
    }
}
