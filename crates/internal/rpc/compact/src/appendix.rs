//! The binary representations that a message carries beside the readable ones.
//!
//! The appendix is the last entry of the table of shapes, and no record refers to it.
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

/// A part of a value that has a second representation, for formats that are not human-readable.
#[derive(Clone, Debug)]
pub(crate) struct Alternative<'m> {
    /// The readable representation, within the encoded value.
    pub(crate) place: Range<usize>,
    /// The binary representation. It has maps in place of records, so it does not depend on the table.
    pub(crate) binary: &'m [u8],
    /// The sender's type reads this part directly, and not from serde's buffer. On the wire, the offset then has 64 bits.
    pub(crate) is_direct: bool,
    /// The part has no readable representation, so `place` contains the binary one too. On the wire, the length then has 64 bits.
    pub(crate) lacks_readable: bool,
}

/// A binary representation that has replaced a readable one in the copy of the value that is being decoded.
pub(crate) struct Substitution {
    pub(crate) place: Range<usize>,
    /// The end of the readable representation in the message.
    pub(crate) original_end: usize,
    /// A type has called `is_human_readable` at this part, and so knows that it gets the binary representation.
    pub(crate) is_asked: Cell<bool>,
    /// A visitor has read this part without asking for a type, as serde's buffer does.
    pub(crate) is_untyped: Cell<bool>,
}

/// What the sender knows about the alternatives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// The sender has not decoded its own message to check it, and has listed an alternative for every part with two representations.
    Unchecked = 0,
    /// The sender has checked that its own type needs all listed alternatives to arrive unchanged.
    Needed = 1,
    /// As `Needed`, and the sender's type reads all these parts through serde's buffer.
    NeededInBuffer = 2,
    /// Every reader must use all listed alternatives, whatever its type. See [`settle`](crate::settle).
    Settled = 3,
}

/// A message that is split into its value, its table of shapes and its appendix.
#[derive(Debug)]
pub(crate) struct Opened<'m> {
    pub(crate) value: &'m [u8],
    /// The shapes, without the appendix.
    pub(crate) table: &'m [u8],
    /// Sorted by their places in the value, which do not overlap.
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
        // Reject a table that also ends with `ff`: once its appendix is removed, the message would seem to have another appendix.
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

    /// Returns a copy of the value in which the `chosen` binary representations replace the readable ones, and their positions in that
    /// copy.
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

/// Appends an appendix, unless there is no alternative.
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

/// Writes the envelope of the finished message that begins at `out[start]`.
#[inline]
pub(crate) fn seal(out: &mut [u8], start: usize, value_bytes: usize) -> Result<(), EncodeError> {
    let table_bytes = out.len() - start - ENVELOPE_BYTES - value_bytes;
    write_envelope(&mut out[start..], value_bytes, table_bytes)
}
