//! Writes both representations of a value whose `Serialize` asks whether the format is human-readable.
//!
//! The encoder answers yes at first. When that `Serialize` has returned, the encoder runs it again and answers no, and moves the second
//! result to the list of alternatives. Values within such a part get the same answers, and have no separate alternatives.
//!
//! Most parts lose nothing as text. So a sender that can decode its own message first keeps only a hash of each binary representation, and
//! checks the hashes after a trial decode.
use std::{any::type_name, cell::Cell, ops::Range};

use serde::Serialize;

use super::{Encoder, Result};
use crate::{
    ENVELOPE_BYTES,
    appendix::{self, Alternative, Status},
    marker as m,
    probe::is_byte_string,
    reader::Head,
    survey::hash_parts,
};

/// The parts of a message that are written only as text, although that may have less than their binary representations.
pub(crate) struct HashedParts {
    /// Within the value.
    pub(crate) places: Vec<Range<usize>>,
    /// See [`hash_parts`]. A part that lacks one of its representations has none.
    pub(crate) hashes: Vec<u64>,
}

#[derive(Default)]
pub(super) struct TwoForms {
    /// A `Serialize` that is still running has called `is_human_readable`.
    pub(super) is_asked: Cell<bool>,
    /// The length of the output and the nesting depth at that call.
    pub(super) asked_at: Cell<(usize, usize)>,
    /// The second run of that `Serialize`, which writes the binary representation, is in progress.
    pub(super) is_binary: bool,
    /// If this is set, each part gets only a place and a hash of its binary representation, and no alternative is written.
    pub(super) hashes: Option<Vec<u64>>,
    /// The end of the first run's output, or its error.
    readable: Option<Result<usize>>,
    /// For each alternative, its place in the output and in `binary`, and whether it lacks a readable form.
    places: Vec<(Range<usize>, Range<usize>, bool)>,
    binary: Vec<u8>,
}

impl TwoForms {
    pub(super) fn has_alternatives(&self) -> bool {
        !self.places.is_empty()
    }

    /// Takes the parts of the message that begins at `start`, if they have hashes.
    #[inline]
    pub(super) fn take_hashed(&mut self, start: usize) -> Option<HashedParts> {
        let (value, hashes) = (start + ENVELOPE_BYTES, self.hashes.take().filter(|_| self.has_alternatives())?);
        Some(HashedParts {
            places: self.places.iter().map(|(it, ..)| it.start - value..it.end - value).collect(),
            hashes,
        })
    }

    /// Adjusts the parts' places after the output's bytes from `position` on have moved by `distance`.
    pub(super) fn shift(&mut self, position: usize, distance: isize) {
        for (place, ..) in self.places.iter_mut().rev().take_while(|(place, ..)| place.start >= position) {
            *place = place.start.wrapping_add_signed(distance)..place.end.wrapping_add_signed(distance);
        }
    }

    /// Adjusts the last part after a mark was inserted before the nil at `position`. If that nil is the part, the mark becomes a piece of
    /// both its representations.
    pub(super) fn include_mark(&mut self, position: usize) {
        if let Some((place, binary, _)) = self.places.last_mut().filter(|(place, ..)| place.start == position) {
            place.end += 1;
            if let Some(&(m::NIL | m::SOME)) = self.binary.get(binary.start) {
                self.binary.insert(binary.start, m::SOME);
                binary.end += 1;
            }
        }
    }

    /// Appends the appendix of the message that begins at `start`.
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
    /// Finishes a value whose `Serialize` has called `is_human_readable`. `result` is from the readable run. Unless the text is known to be
    /// complete, this records a hash of the binary representation or writes an alternative.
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
            if result.is_ok() && is_std_address::<T>() {
                return Ok(());
            }
            forms.places.push((start..out.len(), 0..0, false));
            if result.is_ok() {
                // A part without a binary representation gets no hash, and the trial then fails for the missing hash.
                let _ = hash_parts(value, hashes);
            }
            return Ok(());
        }
        loop {
            if let Some(result) = self.after_run(result) {
                return result;
            }
            result = value.serialize(&mut *self);
        }
    }

    /// Handles the result of the readable or the binary run. Returns `None` after the readable run, when the binary run has to follow.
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
            // The value has only a binary representation, which then stands in both places.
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

/// Returns true for the IP and socket addresses of the standard library. Their text has all that their binary representation has, so they
/// need no trial. If a compiler gives them another name, they get a trial, which only costs time.
#[inline]
fn is_std_address<T: ?Sized>() -> bool {
    type_name::<T>().trim_start_matches('&').starts_with("core::net::")
}

/// Returns true if the readable representation is the binary one in hex digits and hyphens, as for a UUID or a hash. Neither can have
/// more information then, which saves the trial of the most common messages.
#[inline]
fn spells_in_hex(mut readable: &[u8], bytes: &[u8]) -> bool {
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
