//! Writes [packed lists](crate::packed), which store numbers of one type back to back, without a type byte each.
//!
//! serde passes the elements one by one. So they are first written in the full width of their type, for as long as all have the same type.
//! At the end, the list is narrowed to the width that its integers need, or is rewritten as an ordinary list if that is shorter.
use serde::Serialize;

use super::{
    Result,
    put::{self, Counted},
};
use crate::{
    marker as m,
    packed::{Kind, Packed},
    probe::write_element,
};

/// The minimum length at which a list of numbers is packed (written without a type byte for each). Shorter lists gain nothing, and are
/// often tuples of mixed types.
const ELEMENTS_MIN: usize = 8;

/// The most arguments that an RPC method can have. A server splits the list of arguments without decoding it, so a list that could be one
/// keeps a type byte for each number, and is not packed.
const ARGUMENTS_MAX: usize = 16;

/// The size in bytes of the largest tuple that can be an element of a packed list of numbers: `[u64; 32]`, since serde's arrays end at 32.
pub(super) const ROW_BYTES_MAX: usize = 32 * size_of::<u64>();

/// Returns true if a list of numbers of this length and nesting depth should be packed (written without a type byte for each number).
/// `root` returns the first byte of the message's whole value.
#[inline]
pub(super) fn is_worthwhile(length: usize, depth: usize, root: impl FnOnce() -> Option<u8>) -> bool {
    // A server splits a method's argument list without decoding it, so that list must not be packed. A short list could be one if it is the
    // whole value, or a field of a top-level struct, as in the request of a watch.
    let is_in_list = || matches!(root(), Some(m::FIXLIST..m::FIXSTR | m::LIST16 | m::LIST32));
    length >= ELEMENTS_MIN && (length > ARGUMENTS_MAX || depth > 2 || depth == 2 && is_in_list())
}

/// Replaces the ordinary list header in `out[start..]` by the header of a packed list, which also gives the numeric type of all elements.
/// Returns the position of the first element.
#[inline]
pub(super) fn begin(out: &mut Vec<u8>, start: usize, kind: Kind, length: usize) -> Result<usize> {
    out.truncate(start);
    put::marked(out, m::PACKED, [kind.to_byte()]);
    out.extend((kind.columns() > 0).then_some(kind.columns() as u8));
    put::head(out, Counted::List, length).map(|()| out.len())
}

/// Appends at most `count` elements of this kind, in a loop that the compiler can vectorize. Returns how many it has written, and the first
/// element of another kind if there was one.
#[inline]
pub(super) fn extend<T: Serialize>(
    out: &mut Vec<u8>,
    kind: Kind,
    count: usize,
    elements: &mut impl Iterator<Item = T>,
) -> (usize, Option<T>) {
    let start = out.len();
    put::reserve(out, count * kind.stride());
    out.resize(start + count * kind.stride(), 0);
    let (mut written, mut other) = (0, None);
    for (slot, element) in out[start..].chunks_exact_mut(kind.stride()).zip(elements) {
        if write_element(&element, slot) != Some(kind) {
            other = Some(element);
            break;
        }
        written += 1;
    }
    out.truncate(start + written * kind.stride());
    (written, other)
}

/// Rewrites the integers in `out[start..]` in the smallest width that holds all of them, and returns their new kind.
///
/// Returns `None`, and changes nothing, if a plain list is shorter, as it is for many small numbers beside a large one.
#[inline]
pub(super) fn narrow(out: &mut Vec<u8>, start: usize, kind: Kind) -> Option<Kind> {
    if kind.is_float() || kind.width() == 1 {
        Some(kind)
    } else {
        narrow_integers(out, start, kind.number()).map(|narrowed| kind.with_width(narrowed.width()))
    }
}

#[inline(never)]
fn narrow_integers(out: &mut Vec<u8>, start: usize, kind: Kind) -> Option<Kind> {
    match kind {
        Kind::U16 => narrow_from::<2>(out, start, Kind::U16),
        Kind::U32 => narrow_from::<4>(out, start, Kind::U32),
        Kind::U64 => narrow_from::<8>(out, start, Kind::U64),
        Kind::I16 => narrow_from::<2>(out, start, Kind::I16),
        Kind::I32 => narrow_from::<4>(out, start, Kind::I32),
        Kind::I64 => narrow_from::<8>(out, start, Kind::I64),
        _ => Some(kind),
    }
}

#[cfg_attr(not(debug_assertions), inline(always))]
fn narrow_from<const WIDTH: usize>(out: &mut Vec<u8>, start: usize, kind: Kind) -> Option<Kind> {
    let elements = &mut out[start..];
    let (mut used_bits, mut plain_bytes) = (1, 0);
    for bytes in elements.as_chunks::<WIDTH>().0 {
        let element = Packed { kind, bytes };
        let bits = element.first_bits();
        // Collect the bits that the number needs. For a signed number, the bits above the sign only repeat it, and XOR with the shifted
        // value clears them: -3 is `..11101`, and gives `111`, so it needs 3 bits.
        used_bits |= if kind.is_signed() { bits ^ bits << 1 } else { bits };
        plain_bytes += element.first_plain_bytes();
    }
    let (count, width) = (elements.len() / WIDTH, used_bits.ilog2() as usize / 8 + 1);
    if count * width > plain_bytes {
        return None;
    }
    if width < WIDTH {
        (1..count).for_each(|index| elements.copy_within(index * WIDTH..(index + 1) * WIDTH, index * width));
        out.truncate(start + count * width);
    }
    Some(kind.with_width(width))
}

/// Rewrites the packed list at the end of `out` as a plain list. The list begins at `prefix`, and its elements at `start`. Returns the new
/// position of its first element.
#[inline(never)]
pub(super) fn unpack(out: &mut Vec<u8>, prefix: usize, start: usize, kind: Kind) -> Result<usize> {
    let bytes = out.split_off(start);
    out.drain(prefix..prefix + 2 + usize::from(kind.columns() > 0));
    let start = out.len();
    put_elements(out, Packed { kind, bytes: &bytes }).map(|()| start)
}

fn put_elements(out: &mut Vec<u8>, list: Packed<'_>) -> Result {
    for tail in list.tails() {
        match (tail.first_row(), list.kind, tail.first_bits()) {
            (Some(row), ..) => put::head(out, Counted::List, row.len()).and_then(|()| put_elements(out, row))?,
            (_, Kind::F32, bits) => put::f32(out, f32::from_bits(bits as u32)),
            (_, Kind::F64, bits) => put::f64(out, f64::from_bits(bits)),
            (_, kind, bits) if kind.is_signed() => put::int(out, bits.cast_signed()),
            (.., bits) => put::uint(out, bits),
        }
    }
    Ok(())
}
