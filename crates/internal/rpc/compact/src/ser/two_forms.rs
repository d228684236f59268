//! Writes both representations of a value whose `Serialize` asks whether the format is human-readable.
//!
//! The answer is yes at first. When that `Serialize` has returned, it runs again and gets no. The second result moves from the output
//! to the list of alternatives. Values inside such a value get the same answers, and have no alternatives of their own.
use std::{cell::Cell, ops::Range};

use super::{Encoder, Result};
use crate::{
    ENVELOPE_BYTES,
    appendix::{self, Alternative, Status},
    marker as m,
    reader::Head,
};

#[derive(Default)]
pub(super) struct TwoForms {
    /// A `Serialize` that is still running has asked.
    pub(super) is_asked: Cell<bool>,
    /// The length of the output and the depth at that time.
    pub(super) asked_at: Cell<(usize, u16)>,
    /// The second run is in progress.
    pub(super) is_binary: bool,
    /// A type whose [text is known to be exact](has_exact_text) is written only as text.
    pub(super) trusts_known_texts: bool,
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

    /// Follows the output, whose bytes from `position` on have moved by `distance`.
    pub(super) fn shift(&mut self, position: usize, distance: isize) {
        for (place, ..) in self.places.iter_mut().rev().take_while(|(place, ..)| place.start >= position) {
            *place = place.start.wrapping_add_signed(distance)..place.end.wrapping_add_signed(distance);
        }
    }

    /// Follows the output, which has got a mark before the nil at `position`. If that nil has an alternative, the mark belongs to it.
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
        if !self.has_alternatives() {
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
    /// Takes the result of a `Serialize` that has asked. Returns `None` if it has to run again.
    #[inline(never)]
    pub(super) fn after_asking(&mut self, result: Result) -> Option<Result> {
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
            (Ok(end), Ok(())) if !spells_in_hex(&out[start..end], &out[end..]) => (start..end, end),
            (Ok(end), _) => {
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

/// Returns true for the standard library's IP and socket addresses, and for a UUID. Their text has all that their binary representation
/// has, whatever the value. No trial can show that for a whole type.
#[inline]
pub(super) fn has_exact_text(type_name: &str) -> bool {
    let name = type_name.trim_start_matches('&');
    name.starts_with("core::net::") || name == "uuid::Uuid"
}

/// Returns true if the readable representation is the binary one in hex digits and hyphens, as for a UUID or a hash. Neither can have
/// more information then, which saves the trial of the most common messages.
fn spells_in_hex(mut readable: &[u8], mut binary: &[u8]) -> bool {
    let (Ok(Head::Str(text)), Ok(Head::Bytes(bytes))) = (Head::read(&mut readable), Head::read(&mut binary)) else {
        return false;
    };
    let mut at = 0;
    for byte in bytes {
        at += usize::from(text.get(at) == Some(&b'-'));
        let Some(&[high, low]) = text.get(at..at + 2) else { return false };
        if HEX_DIGITS[usize::from(high)] << 4 | HEX_DIGITS[usize::from(low)] != u16::from(*byte) {
            return false;
        }
        at += 2;
    }
    at == text.len()
}

/// The value of each byte as a hex digit, or a number above 255.
static HEX_DIGITS: [u16; 256] = {
    let (mut values, mut byte) = ([0x100; 256], 0);
    while byte < values.len() {
        if let Some(digit) = (byte as u8 as char).to_digit(16) {
            values[byte] = digit as u16;
        }
        byte += 1;
    }
    values
};
