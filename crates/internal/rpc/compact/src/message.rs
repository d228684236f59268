//! The envelope of a message, and access to a message's value without decoding it.
//!
//! ```text
//! c9 | length of the rest, without the next byte (u32) | version | length of the value (u32) | value | table of shapes
//! ```
//!
//! To a MessagePack reader, the whole message is one extension value. So the first bytes show that a message is in the compact form, and
//! net/rpc finds its end without parsing its content.
use proconsul_msgpack::{EncodeError, REQUEST_MEMORY_BYTES_MAX};

use crate::{
    Budget, DecodeError,
    appendix::{self, Alternative, Opened},
    error::Cause,
    reader::{Head, Reader},
};

const EXTENSION32: u8 = 0xc9;

/// The offset of the format version in a message. A message is a MessagePack `ext 32` value, and the version is its type byte.
const VERSION_AT: usize = 5;

/// The version byte in the header of the messages that `proconsul rpc call` of release 0.2.0 sends. Their content is valid in
/// [`Version::V2`] too.
const FIRST_VERSION: u8 = 0x50;

/// The version of this crate's wire format, the compact form, on which a client and a server have agreed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// The only version that is written. Its discriminant is the version byte in a message's header.
    V2 = 0x51,
}

impl Version {
    /// The newest version of this crate's wire format. A client proposes it, and a server accepts it.
    pub const LATEST: Self = Self::V2;

    /// Returns the version with this [`number`](Self::number), if it is supported.
    #[inline]
    pub fn from_number(number: u8) -> Option<Self> {
        (number == Self::V2.number()).then_some(Self::V2)
    }

    /// Returns the number by which yamux negotiates this version.
    #[inline]
    pub const fn number(self) -> u8 {
        2
    }
}

/// The length of a message's header, which has the format's version and the lengths of the message and of its value.
pub const ENVELOPE_BYTES: usize = 10;

/// The length of a MessagePack `ext 32` header (marker, length and type), with which a message begins. The length field does not count it.
const EXTENSION_HEAD_BYTES: usize = 6;

/// Returns true if `bytes` begin as a message in the compact form.
#[inline]
pub fn is_compact(bytes: &[u8]) -> bool {
    matches!(*bytes, [EXTENSION32, _, _, _, _, version, ..] if version == Version::V2 as u8 || version == FIRST_VERSION)
}

/// Returns the length of the message with which `bytes` begin, or `None` if it is incomplete or not in this crate's format.
#[inline]
pub fn whole_length(bytes: &[u8]) -> Option<usize> {
    declared_length(bytes).filter(|length| *length <= bytes.len())
}

/// Returns the total message length that the header at the start of `bytes` declares. The rest of the message may not have arrived.
#[inline]
pub fn declared_length(bytes: &[u8]) -> Option<usize> {
    let [_, a, b, c, d, ..] = *bytes else { return None };
    EXTENSION_HEAD_BYTES.checked_add(u32::from_be_bytes([a, b, c, d]) as usize).filter(|_| is_compact(bytes))
}

/// Returns the size of a message for the purpose of a size limit. The message has `length` bytes and begins with `start`.
///
/// The 10-byte header of this crate's format is not counted, so that a value which just fits the limit as MessagePack also fits in this
/// format.
#[inline]
pub fn counted_bytes(start: &[u8], length: usize) -> usize {
    if is_compact(start) { length.saturating_sub(ENVELOPE_BYTES) } else { length }
}

/// Returns the unsigned number in one field of a message that is a struct, without decoding the other fields.
pub fn number_field(message: &[u8], name: &str) -> Option<u64> {
    let [_, mut field, _] = Parts::of(message, Budget::of_reply(REQUEST_MEMORY_BYTES_MAX)).ok()?.split_field(name)?;
    if let Head::Uint(number) = Head::read(&mut field).ok()? { Some(number) } else { None }
}

/// Overwrites the first [`ENVELOPE_BYTES`] of `message` with its header: the format's version and the lengths.
#[inline]
pub(crate) fn write_envelope(message: &mut [u8], value_bytes: usize, table_bytes: usize) -> Result<(), EncodeError> {
    let envelope = &mut message[..ENVELOPE_BYTES];
    (envelope[0], envelope[VERSION_AT]) = (EXTENSION32, Version::V2 as u8);
    envelope[1..5].copy_from_slice(&be_length(ENVELOPE_BYTES - EXTENSION_HEAD_BYTES + value_bytes + table_bytes)?);
    envelope[6..].copy_from_slice(&be_length(value_bytes)?);
    Ok(())
}

#[inline]
pub(crate) fn be_length(length: usize) -> Result<[u8; 4], EncodeError> {
    u32::try_from(length).map(u32::to_be_bytes).map_err(|_| EncodeError::TooLong(length))
}

/// Checks a message's header, and splits the rest into the encoded value and what follows it, which begins with the table of field names.
#[inline]
pub(crate) fn open(message: &[u8]) -> Result<(&[u8], &[u8]), DecodeError> {
    let opened = message.split_first_chunk::<ENVELOPE_BYTES>().and_then(|(envelope, rest)| {
        let number = |at: usize| envelope[at..].first_chunk().map(|bytes| u32::from_be_bytes(*bytes) as usize);
        let is_whole = number(1)? == message.len() - EXTENSION_HEAD_BYTES;
        rest.split_at_checked(number(EXTENSION_HEAD_BYTES)?).filter(|_| is_whole && is_compact(envelope))
    });
    opened.ok_or_else(|| Cause::Envelope.into())
}

/// A message whose encoded value can be split and reassembled without being decoded.
///
/// A nested value refers only to the message's table of field names, and never to another value. So an argument or a field can be removed
/// or moved without breaking the others.
#[derive(Debug)]
pub struct Parts<'m> {
    message: Opened<'m>,
    reader: Reader<'m>,
}

impl<'m> Parts<'m> {
    /// Returns the encoded value of a message, without parsing the table of struct field names that follows it.
    #[inline]
    pub fn value_of(message: &[u8]) -> Option<&[u8]> {
        is_compact(message).then(|| open(message).ok()).flatten().map(|(value, _)| value)
    }

    /// Parses a message's header and its table of struct field names, and leaves its value encoded.
    ///
    /// # Errors
    /// The envelope or the table is malformed, or the table exceeds `budget`.
    pub fn of(message: &'m [u8], mut budget: Budget) -> Result<Self, DecodeError> {
        let message = Opened::of(message)?;
        Ok(Self { reader: Reader::new(message.value, message.table, &mut budget)?, message })
    }

    /// Returns the encoded value.
    pub fn value(&self) -> &'m [u8] {
        self.message.value
    }

    /// Splits `bytes`, which is a slice of the message's value, into its first encoded value and the rest.
    pub fn split_first<'b>(&self, bytes: &'b [u8]) -> Option<(&'b [u8], &'b [u8])> {
        let rest = self.reader.after_values(bytes, 1).ok()?;
        Some((&bytes[..bytes.len() - rest.len()], rest))
    }

    /// Splits the value, which is a struct or a map, into what comes before the value of `name`, that value, and what follows.
    pub fn split_field(&self, name: &str) -> Option<[&'m [u8]; 3]> {
        let mut rest = self.value();
        let (count, mut names) = match Head::read(&mut rest).ok()? {
            Head::Record(number) => self.reader.shape(number).ok().map(|shape| (shape.count, Some(shape.names)))?,
            Head::Map(count) => (count, None),
            _ => return None,
        };
        for _ in 0..count {
            let Head::Str(key) = Head::read(names.as_mut().unwrap_or(&mut rest)).ok()? else { return None };
            let (field, after) = self.split_first(rest)?;
            if key == name.as_bytes() {
                return Some([&self.value()[..self.value().len() - rest.len()], field, after]);
            }
            rest = after;
        }
        None
    }

    /// Returns a copy of the message whose value is the concatenation of `pieces`.
    ///
    /// A message may carry binary representations of some values beside their human-readable ones. They are copied too, for the values in
    /// each piece that is a slice of [`value`](Self::value).
    ///
    /// # Errors
    /// [`EncodeError::TooLong`].
    pub fn with_value(&self, pieces: &[&[u8]]) -> Result<Vec<u8>, EncodeError> {
        let Opened { value, table, alternatives, status } = &self.message;
        let mut out = vec![0; ENVELOPE_BYTES];
        let mut moved = Vec::new();
        for piece in pieces {
            if value.as_ptr_range().contains(&piece.as_ptr()) {
                let (from, to) = (piece.as_ptr().addr() - value.as_ptr().addr(), out.len() - ENVELOPE_BYTES);
                let within =
                    alternatives.iter().filter(|it| from <= it.place.start && it.place.end <= from + piece.len());
                moved.extend(
                    within.map(|it| Alternative { place: it.place.start - from + to..it.place.end - from + to, ..*it }),
                );
            }
            out.extend_from_slice(piece);
        }
        let value_bytes = out.len() - ENVELOPE_BYTES;
        out.extend_from_slice(table);
        appendix::write(&mut out, moved.into_iter(), *status)?;
        appendix::seal(&mut out, 0, value_bytes)?;
        Ok(out)
    }
}
