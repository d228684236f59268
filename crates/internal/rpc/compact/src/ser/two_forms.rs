//! Encodes a value whose `Serialize` calls `is_human_readable`, and so may have two representations: a human-readable and a binary one.
//!
//! Such a value is called a *part*. The encoder answers yes at first. When that `Serialize` has returned, the encoder runs it again and
//! answers no. The second result, called an *alternative*, goes to a list at the end of the message. Values nested in a part get the same
//! answers, and have no separate alternatives.
//!
//! Most parts lose nothing as text. So a sender that can decode its own message first keeps only a hash of each binary representation, and
//! checks the hashes after a trial decode.
use std::{cell::Cell, ops::Range};

use serde::Serialize;

use super::{Encoder, Result, ValueEncoder};
use crate::{
    ENVELOPE_BYTES,
    appendix::{self, Alternative, Status},
    marker as m,
    probe::is_byte_string,
    reader::Head,
    survey::hash_parts,
};

/// The values of a message that were written only in their human-readable representation, but also have a binary one.
///
/// The sender uses this to check that the human-readable one has lost no information.
pub(crate) struct HashedParts {
    /// The byte range of each such value, relative to the start of the message's encoded value.
    pub(crate) places: Vec<Range<usize>>,
    /// A hash of each value's binary representation, from [`hash_parts`]. A value whose `Serialize` fails for either representation has no
    /// hash.
    pub(crate) hashes: Vec<u64>,
}

#[derive(Default)]
pub(super) struct TwoForms {
    /// A `Serialize` that is still running has called `is_human_readable`.
    pub(super) is_asked: Cell<bool>,
    /// The length of the output and the nesting depth at the moment when the current value first called `is_human_readable`.
    pub(super) asked_at: Cell<(usize, usize)>,
    /// The current value is being serialized a second time, with `is_human_readable` returning false, to get its binary representation.
    pub(super) is_binary: bool,
    /// If this is set, binary representations are not written to the message. Their hashes are collected here instead, so that the sender
    /// can check whether the human-readable representations suffice.
    pub(super) hashes: Option<Vec<u64>>,
    /// While a value's binary representation is written: the offset at which its human-readable one ends, or the error from writing that.
    readable: Option<Result<usize>>,
    /// For each value with two representations: its range in the output, the range of its binary representation in `binary`, and whether
    /// serializing the human-readable one has failed.
    places: Vec<(Range<usize>, Range<usize>, bool)>,
    binary: Vec<u8>,
}

impl TwoForms {
    pub(super) fn has_alternatives(&self) -> bool {
        !self.places.is_empty()
    }

    /// Takes the ranges and hashes of the values that were written without their binary representation, in the message that begins at
    /// `start`.
    ///
    /// Returns `None` if there are no such values, or if hashes were not collected.
    #[inline]
    pub(super) fn take_hashed(&mut self, start: usize) -> Option<HashedParts> {
        let (value, hashes) = (start + ENVELOPE_BYTES, self.hashes.take().filter(|_| self.has_alternatives())?);
        Some(HashedParts {
            places: std::mem::take(&mut self.places)
                .into_iter()
                .map(|(it, ..)| it.start - value..it.end - value)
                .collect(),
            hashes,
        })
    }

    /// Adjusts the recorded ranges of the values with two representations, after the output's bytes from `position` on have moved by
    /// `distance`.
    pub(super) fn shift(&mut self, position: usize, distance: isize) {
        for (place, ..) in self.places.iter_mut().rev().take_while(|(place, ..)| place.start >= position) {
            *place = place.start.wrapping_add_signed(distance)..place.end.wrapping_add_signed(distance);
        }
    }

    /// Accounts for a `Some` marker that was inserted before the nil at `position`.
    ///
    /// If that nil is the human-readable form of the latest value with two representations, the value's range grows to include the marker.
    /// Its binary representation gets a marker too, if it is also nil.
    pub(super) fn include_mark(&mut self, position: usize) {
        if let Some((place, binary, _)) = self.places.last_mut().filter(|(place, ..)| place.start == position) {
            place.end += 1;
            if let Some(&(m::NIL | m::SOME)) = self.binary.get(binary.start) {
                self.binary.insert(binary.start, m::SOME);
                binary.end += 1;
            }
        }
    }

    /// Appends the collected binary representations, with the ranges of the values that they can replace, to the message that begins at
    /// `start`.
    ///
    /// It does nothing if there are none, or if only their hashes were collected.
    #[inline]
    pub(super) fn append_to(&self, out: &mut Vec<u8>, start: usize) -> Result {
        if !self.has_alternatives() || self.hashes.is_some() {
            return Ok(());
        }
        let value = start + ENVELOPE_BYTES;
        let alternatives = self.places.iter().map(|(place, binary, lacks_readable)| Alternative {
            place: place.start - value..place.end - value,
            binary: &self.binary[binary.clone()],
            is_direct: false,
            lacks_readable: *lacks_readable,
        });
        Ok(appendix::write(out, alternatives, Status::Unchecked)?)
    }
}

impl Encoder<'_> {
    /// Finishes a value whose `Serialize` has called `is_human_readable`. `result` is from writing its human-readable representation.
    ///
    /// Nothing more is needed if that is known to lose no information, as for a UUID in hex. Otherwise this serializes the value again for
    /// its binary representation, and stores that or its hash.
    #[inline(never)]
    pub(super) fn end_part<T: Serialize + ?Sized>(&mut self, value: &T, mut result: Result) -> Result {
        let Self { out, two_forms: forms, .. } = self;
        let (start, depth) = forms.asked_at.get();
        let text = &out[start..];
        if result.is_ok() && is_byte_string(value, |bytes| spells_in_hex(text, bytes)) {
            forms.is_asked.set(false);
            return Ok(());
        }
        if let Some(hashes) = &mut forms.hashes {
            forms.is_asked.set(false);
            self.depth = depth;
            forms.places.push((start..out.len(), 0..0, false));
            if result.is_ok() {
                // If the binary representation cannot be serialized, no hash is added. The sender's check then finds fewer hashes than
                // values, and encodes the message again without hashing.
                let _ = hash_parts(value, hashes);
            }
            return Ok(());
        }
        loop {
            if let Some(result) = self.after_run(result) {
                return result;
            }
            result = value.serialize(ValueEncoder { encoder: self, is_part: &Cell::new(true) });
        }
    }

    /// Handles the result of serializing a value with `is_human_readable` as true (the first run) or as false (the second). Returns `None`
    /// after the first run, which tells the caller to make the second.
    #[inline(never)]
    fn after_run(&mut self, result: Result) -> Option<Result> {
        let Self { out, two_forms: forms, .. } = self;
        let (start, depth) = forms.asked_at.get();
        self.depth = depth;
        let Some(readable) = forms.readable.take() else {
            if result.is_err() {
                out.truncate(start);
            }
            forms.readable = Some(result.map(|()| out.len()));
            forms.is_binary = true;
            return None;
        };
        forms.is_binary = false;
        forms.is_asked.set(false);
        let lacks_readable = readable.is_err();
        let (place, binary) = match (readable, result) {
            (Err(error), Err(_)) => return Some(Err(error)),
            // The human-readable representation has failed. So the binary one is used both in the message's value and in its list of binary
            // representations.
            (Err(_), Ok(())) => (start..out.len(), start),
            (Ok(end), Ok(())) => (start..end, end),
            (Ok(end), Err(_)) => {
                out.truncate(end);
                return Some(Ok(()));
            }
        };
        let earlier = forms.binary.len();
        forms.binary.extend_from_slice(&out[binary..]);
        out.truncate(place.end);
        forms.places.push((place, earlier..forms.binary.len(), lacks_readable));
        Some(Ok(()))
    }
}

/// Returns true if the encoded string `readable` is `bytes` in hex digits and hyphens, as for a UUID or a hash.
///
/// Both then have the same information, so for the most common messages the sender need not decode its message to check for a loss.
#[inline]
fn spells_in_hex(readable: &[u8], bytes: &[u8]) -> bool {
    is_uuid_text(readable, bytes) || has_hex_groups(readable, bytes)
}

/// The fast path of [`spells_in_hex`] for the usual text of a UUID, in which each digit has a fixed position.
#[inline]
fn is_uuid_text(readable: &[u8], bytes: &[u8]) -> bool {
    const HYPHENS_AT: [usize; 4] = [8, 13, 18, 23];
    const BYTES_AT: [usize; 16] = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34];
    let (Ok([m::STR8, 36, text @ ..]), Ok(bytes)) = (<&[u8; 38]>::try_from(readable), <&[u8; 16]>::try_from(bytes))
    else {
        return false;
    };
    let has_digits = |(at, byte): (&usize, &u8)| text[*at..*at + 2] == HEX_DIGITS[usize::from(*byte)].to_le_bytes();
    HYPHENS_AT.iter().all(|at| text[*at] == b'-') && BYTES_AT.iter().zip(bytes).all(has_digits)
}

/// The general case of [`spells_in_hex`]: the digits are in either case, and a hyphen may stand before each group of four.
#[inline(never)]
fn has_hex_groups(mut readable: &[u8], bytes: &[u8]) -> bool {
    /// This bit turns a letter into lower case, and every decimal digit has it.
    const LOWER_CASE: u32 = 0x2020_2020;
    let Ok(Head::Str(mut text)) = Head::read(&mut readable) else { return false };
    let digits = |byte: u8| u32::from(HEX_DIGITS[usize::from(byte)]);
    let (pairs, odd) = bytes.as_chunks();
    for &[first, second] in pairs {
        let Some((group, rest)) = text.strip_prefix(b"-").unwrap_or(text).split_first_chunk() else { return false };
        if u32::from_le_bytes(*group) | LOWER_CASE != digits(first) | digits(second) << 16 {
            return false;
        }
        text = rest;
    }
    match (odd, text) {
        (&[last], &[high, low]) => u32::from_le_bytes([high, low, 0, 0]) | LOWER_CASE >> 16 == digits(last),
        _ => odd.is_empty() && text.is_empty(),
    }
}

/// The two hex digits of each byte, in lower case and little-endian.
static HEX_DIGITS: [u16; 256] = {
    let (mut pairs, mut byte, digits) = ([0; 256], 0, b"0123456789abcdef");
    while byte < pairs.len() {
        pairs[byte] = u16::from_le_bytes([digits[byte >> 4], digits[byte & 0x0f]]);
        byte += 1;
    }
    pairs
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fast_path_for_a_uuid_accepts_only_what_the_general_case_accepts() {
        let id = uuid::Uuid::from_u128(0x0123_4567_89ab_cdef_f0e1_d2c3_b4a5_9687);
        let encoded = [&[m::STR8, 36], id.to_string().as_bytes()].concat();
        assert!(has_hex_groups(&encoded, id.as_bytes()));
        for at in 0..encoded.len() {
            for byte in 0..=u8::MAX {
                let mut changed = encoded.clone();
                changed[at] = byte;
                assert_eq!(is_uuid_text(&changed, id.as_bytes()), changed == encoded, "{byte:#04x} at {at}");
            }
        }
    }
}
