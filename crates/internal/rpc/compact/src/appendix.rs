//! Reads and writes a message's *appendix*. Some types, such as `IpAddr`, serialize as text or as binary depending on serde's
//! `is_human_readable`.
//!
//! The value has the text form, and the appendix the binary form.
//!
//! A message ends with a table of *shapes*, which are the lists of field names of its structs. The appendix is the last entry of that
//! table, and no struct refers to it.
//!
//! ```text
//! 91 db | length of the rest (u32) | alternatives | that length again (u32) | status | ff
//! ```
//!
//! Each alternative is two integers and a byte string: the offset and the length of a part of the value, and the encoded value that
//! takes its place. No name ends with `ff`, which is not UTF-8, so the last byte of a table shows whether it has an appendix.
//!
//! Neither integer ever needs 64 bits, so writing one of them in that width sets a flag: see [`Alternative`].
use std::{cell::Cell, ops::Range};

use proconsul_msgpack::EncodeError;

use crate::{
    DecodeError, ENVELOPE_BYTES,
    error::Cause,
    marker as m,
    message::{self, be_length, write_envelope},
    reader::Head,
    ser::put::{self, Counted},
};

const HEAD: [u8; 2] = [m::FIXLIST | 1, m::STR32];
const HEAD_BYTES: usize = HEAD.len() + size_of::<u32>();
const LAST_BYTE: u8 = 0xff;

/// The binary form of one part of a message, such as an `IpAddr`, that serializes differently when serde's `is_human_readable` is false. It
/// is sent in addition to the human-readable form.
#[derive(Clone, Debug)]
pub(crate) struct Alternative<'m> {
    /// The byte range of this part's human-readable form within the encoded value.
    pub(crate) place: Range<usize>,
    /// The encoding of this part when `is_human_readable` is false. Its structs are written as maps, so it does not depend on the message's
    /// table of field names.
    pub(crate) binary: &'m [u8],
    /// True if the sender's type deserializes this part directly, and not from the buffer that serde uses for `flatten` and untagged enums.
    ///
    /// On the wire, this flag is set by writing the part's offset in 64 bits.
    pub(crate) is_direct: bool,
    /// True if this part has no human-readable form, so that the value itself contains the binary form too. On the wire, this flag is set
    /// by writing the part's length in 64 bits.
    pub(crate) lacks_readable: bool,
}

/// Records where the decoder, in its copy of an encoded value, has replaced a part's human-readable form (such as an IP address as text)
/// with the binary form that was sent with it.
pub(crate) struct Substitution {
    pub(crate) place: Range<usize>,
    /// The offset at which the replaced human-readable form ends in the original encoded value.
    pub(crate) original_end: usize,
    /// True once a `Deserialize` impl has called `is_human_readable` at this position, and so knows that it gets the binary form.
    pub(crate) is_asked: Cell<bool>,
    /// True once this position has been read with `deserialize_any`, as serde does when it buffers a value for `flatten` or an untagged
    /// enum.
    pub(crate) is_untyped: Cell<bool>,
}

/// Tells the receiver how far the sender has verified the binary forms (for `is_human_readable() == false`) that a message carries in
/// addition to the human-readable ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// The sender has not test-decoded its message. It has attached the binary form of every part that serializes differently depending on
    /// `is_human_readable`.
    Unchecked = 0,
    /// The sender has test-decoded its message, and its type round-trips only with all the binary (not human-readable) forms that are
    /// attached.
    Needed = 1,
    /// The sender's type round-trips only with all the attached binary forms, and reads all of them through the buffer that serde uses for
    /// `flatten` and untagged enums.
    NeededInBuffer = 2,
    /// The receiver must decode all the attached binary forms in place of the human-readable ones, whatever its type. See
    /// [`settle`](crate::settle).
    Settled = 3,
}

/// A message, split into its encoded value, its table of struct field names, and the binary forms of any parts that serialize differently
/// depending on `is_human_readable`.
#[derive(Debug)]
pub(crate) struct Opened<'m> {
    pub(crate) value: &'m [u8],
    /// The encoded table of the structs' field names, without the binary forms that may follow it.
    pub(crate) table: &'m [u8],
    /// The binary forms of the value's parts that also have a human-readable form. They are sorted by offset, and do not overlap.
    pub(crate) alternatives: Vec<Alternative<'m>>,
    pub(crate) status: Status,
}

impl<'m> Opened<'m> {
    #[inline]
    pub(crate) fn of(message: &'m [u8]) -> Result<Self, DecodeError> {
        let (value, table) = message::open(message)?;
        match table.last() {
            Some(&LAST_BYTE) => Self::with_appendix(value, table).ok_or_else(|| Cause::Appendix.into()),
            _ => Ok(Self { value, table, alternatives: Vec::new(), status: Status::Needed }),
        }
    }

    fn with_appendix(value: &'m [u8], table: &'m [u8]) -> Option<Self> {
        let (_, &[length @ .., status, _]) = table.split_last_chunk::<6>()?;
        let status =
            *[Status::Unchecked, Status::Needed, Status::NeededInBuffer, Status::Settled].get(usize::from(status))?;
        let start = table.len().checked_sub(u32::from_be_bytes(length) as usize)?.checked_sub(HEAD_BYTES)?;
        // A final `ff` byte signals an appendix. Reject a message whose table of field names still ends with `ff` once this appendix is cut
        // off, because it would seem to have a second one.
        let (table, appendix) = Some(table.split_at(start)).filter(|(table, _)| table.last() != Some(&LAST_BYTE))?;
        let (mut entries, _) = appendix.strip_prefix(&HEAD)?.strip_prefix(&length)?.split_last_chunk::<6>()?;
        let mut alternatives = Vec::new();
        let mut end = 0;
        while !entries.is_empty() {
            let mut next = || Some((entries.first() == Some(&m::U64), Head::read(&mut entries).ok()?));
            let ((is_direct, Head::Uint(offset)), (lacks_readable, Head::Uint(length)), (_, Head::Bytes(binary))) =
                (next()?, next()?, next()?)
            else {
                return None;
            };
            let start = usize::try_from(offset).ok().filter(|start| *start >= end)?;
            end = start.checked_add(usize::try_from(length).ok()?).filter(|end| start < *end && *end <= value.len())?;
            alternatives.push(Alternative { place: start..end, binary, is_direct, lacks_readable });
        }
        Some(Self { value, table, alternatives, status })
    }

    /// Returns a copy of the encoded value in which each part in `chosen` has its binary form instead of its human-readable form. It also
    /// returns the positions of those parts in the copy.
    pub(crate) fn substituted(&self, chosen: &[Alternative<'_>]) -> (Vec<u8>, Vec<Substitution>) {
        let mut value = Vec::with_capacity(self.value.len());
        let mut places = Vec::with_capacity(chosen.len());
        let mut copied = 0;
        for Alternative { place, binary, .. } in chosen {
            value.extend_from_slice(&self.value[copied..place.start]);
            let substituted = value.len()..value.len() + binary.len();
            let (is_asked, is_untyped) = Default::default();
            places.push(Substitution { place: substituted, original_end: place.end, is_asked, is_untyped });
            value.extend_from_slice(binary);
            copied = place.end;
        }
        value.extend_from_slice(&self.value[copied..]);
        (value, places)
    }
}

/// Appends the message's last section, which has the binary forms of the parts that serialize differently depending on `is_human_readable`.
/// It writes nothing if there is no such part.
pub(crate) fn write<'a>(
    out: &mut Vec<u8>,
    alternatives: impl ExactSizeIterator<Item = Alternative<'a>>,
    status: Status,
) -> Result<(), EncodeError> {
    if alternatives.len() == 0 {
        return Ok(());
    }
    out.extend_from_slice(&HEAD);
    out.extend_from_slice(&[0; 4]);
    let start = out.len();
    for Alternative { place, binary, is_direct, lacks_readable } in alternatives {
        for (number, has_flag) in [(place.start as u64, is_direct), (place.len() as u64, lacks_readable)] {
            if has_flag { put::marked(out, m::U64, number.to_be_bytes()) } else { put::uint(out, number) }
        }
        put::string(out, Counted::Bytes, binary)?;
    }
    let length = be_length(out.len() - start + 6)?;
    out[start - 4..start].copy_from_slice(&length);
    out.extend_from_slice(&length);
    out.extend_from_slice(&[status as u8, LAST_BYTE]);
    Ok(())
}

/// Fills in the header of the finished message that begins at `out[start]`, with the lengths of its value and its table of field names.
#[inline]
pub(crate) fn seal(out: &mut [u8], start: usize, value_bytes: usize) -> Result<(), EncodeError> {
    let table_bytes = out.len() - start - ENVELOPE_BYTES - value_bytes;
    write_envelope(&mut out[start..], value_bytes, table_bytes)
}
