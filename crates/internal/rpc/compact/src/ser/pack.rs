//! Writes [packed lists](crate::packed).
//!
//! serde passes the elements one by one. So they are first written in the full width of their type, for as long as all are of one kind. At
//! the end, the list is narrowed to the width that its integers need, or is rewritten as a plain list if that is shorter.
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

/// Fewest elements of a packed list. Shorter lists gain nothing, and are often tuples of several kinds.
const ELEMENTS_MIN: usize = 8;

/// The most arguments that a method can have. A server splits the list of arguments without decoding it, so that list is never packed.
const ARGUMENTS_MAX: usize = 16;

/// Length of the longest row: serde's longest array, of the widest numbers.
pub(super) const ROW_BYTES_MAX: usize = 32 * size_of::<u64>();

/// Returns true if a list of numbers at this depth is packed. `root` returns the first byte of the whole value.
#[inline]
pub(super) fn is_worthwhile(length: usize, depth: usize, root: impl FnOnce() -> Option<u8>) -> bool {
    // A short list could be a method's arguments if it is the whole value, or a field of a watch's query.
    let is_in_list = || matches!(root(), Some(m::FIXLIST..m::FIXSTR | m::LIST16 | m::LIST32));
    length >= ELEMENTS_MIN && (length > ARGUMENTS_MAX || depth > 2 || depth == 2 && is_in_list())
}

/// Replaces the head of a plain list, which is `out[start..]`, by the head of a packed list. Returns the position of the first element.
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
        // The highest bit that differs from the next lower one is the sign.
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
