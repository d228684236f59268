//! Appends scalars, and the headers of lists, maps and structs, to a buffer. The encodings are MessagePack's, with a few additions.
use std::ops::Range;

use super::Result;
use crate::{marker as m, message::be_length};

/// The capacity that is reserved after a large string for the rest of its message. Otherwise the next byte would double the buffer, and
/// copy it.
const SPARE_BYTES: usize = 4096;

/// The kinds of values whose header contains a number. That number is a length, or for a struct (`Record`) the index of its list of field
/// names in the message's table.
#[derive(Clone, Copy)]
pub(crate) enum Counted {
    Str,
    Bytes,
    List,
    Map,
    Record,
}

#[inline]
pub(crate) fn marked<const N: usize>(out: &mut Vec<u8>, marker: u8, bytes: [u8; N]) {
    let mut whole = [marker; 17];
    whole[1..=N].copy_from_slice(&bytes);
    out.extend_from_slice(&whole[..=N]);
}

#[inline]
pub(crate) fn uint(out: &mut Vec<u8>, number: u64) {
    match u8::try_from(number) {
        Ok(small @ ..=m::FIXINT_MAX) => out.push(small),
        _ => large_uint(out, number),
    }
}

#[inline(never)]
fn large_uint(out: &mut Vec<u8>, number: u64) {
    if let Ok(small) = u8::try_from(number) {
        marked(out, m::U8, [small]);
    } else if let Ok(small) = u16::try_from(number) {
        marked(out, m::U16, small.to_be_bytes());
    } else if let Ok(small) = u32::try_from(number) {
        marked(out, m::U32, small.to_be_bytes());
    } else {
        marked(out, m::U64, number.to_be_bytes());
    }
}

#[inline]
pub(super) fn int(out: &mut Vec<u8>, number: i64) {
    match u64::try_from(number) {
        Ok(positive) => uint(out, positive),
        Err(_) => negative(out, number),
    }
}

#[inline(never)]
fn negative(out: &mut Vec<u8>, number: i64) {
    if number >= i64::from(m::NEGATIVE_FIXINT as i8) {
        out.push(number as u8);
    } else if let Ok(small) = i8::try_from(number) {
        marked(out, m::I8, small.to_be_bytes());
    } else if let Ok(small) = i16::try_from(number) {
        marked(out, m::I16, small.to_be_bytes());
    } else if let Ok(small) = i32::try_from(number) {
        marked(out, m::I32, small.to_be_bytes());
    } else {
        marked(out, m::I64, number.to_be_bytes());
    }
}

#[inline]
pub(super) fn f32(out: &mut Vec<u8>, number: f32) {
    marked(out, m::F32, number.to_be_bytes());
}

#[inline]
pub(super) fn f64(out: &mut Vec<u8>, number: f64) {
    marked(out, m::F64, number.to_be_bytes());
}

pub(super) fn wide_uint(out: &mut Vec<u8>, number: u128) {
    match u64::try_from(number) {
        Ok(narrow) => uint(out, narrow),
        Err(_) => marked(out, m::U128, number.to_be_bytes()),
    }
}

pub(super) fn wide_int(out: &mut Vec<u8>, number: i128) {
    match (u128::try_from(number), i64::try_from(number)) {
        (Ok(positive), _) => wide_uint(out, positive),
        (_, Ok(narrow)) => negative(out, narrow),
        _ => marked(out, m::I128, number.to_be_bytes()),
    }
}

#[inline(never)]
pub(super) fn text(out: &mut Vec<u8>, text: &str) -> Result {
    inlined_text(out, text)
}

/// As [`text`], for a constant such as the name of a variant, which the compiler can then write without calling `memcpy`.
#[inline]
pub(super) fn inlined_text(out: &mut Vec<u8>, text: &str) -> Result {
    const SHORT_BYTES: usize = 32;
    let start = out.len();
    if text.len() >= SHORT_BYTES || out.capacity() - start < SHORT_BYTES {
        return other_text(out, text);
    }
    // Most texts are short, and their buffer has room. Appending a block of a fixed size and cutting it needs only one check of the capacity.
    out.extend_from_slice(&[m::FIXSTR | text.len() as u8; SHORT_BYTES]);
    out.truncate(start + 1 + text.len());
    out[start + 1..].copy_from_slice(text.as_bytes());
    Ok(())
}

#[inline(never)]
fn other_text(out: &mut Vec<u8>, text: &str) -> Result {
    string(out, Counted::Str, text.as_bytes())
}

#[inline]
pub(crate) fn string(out: &mut Vec<u8>, kind: Counted, bytes: &[u8]) -> Result {
    head(out, kind, bytes.len())?;
    reserve(out, bytes.len());
    out.extend_from_slice(bytes);
    Ok(())
}

/// Reserves room in `out` for a large string or list of numbers of `bytes` bytes, plus some for the rest of the message. It does nothing
/// for a small one.
#[inline]
pub(super) fn reserve(out: &mut Vec<u8>, bytes: usize) {
    if bytes > SPARE_BYTES {
        proconsul_budget::spare::reserve(out, bytes + SPARE_BYTES);
    }
}

#[inline]
pub(super) fn head(out: &mut Vec<u8>, kind: Counted, number: usize) -> Result {
    match (kind, u8::try_from(number)) {
        (Counted::Str, Ok(short @ ..32)) => out.push(m::FIXSTR | short),
        (Counted::List, Ok(short @ ..16)) => out.push(m::FIXLIST | short),
        (Counted::Map, Ok(short @ ..16)) => out.push(m::FIXMAP | short),
        (Counted::Str, Ok(short)) => marked(out, m::STR8, [short]),
        (Counted::Bytes, Ok(short)) => marked(out, m::BYTES8, [short]),
        (Counted::Record, Ok(short)) => marked(out, m::RECORD8, [short]),
        (Counted::List, _) if number <= u16::MAX.into() => marked(out, m::LIST16, (number as u16).to_be_bytes()),
        _ => return long_head(out, kind, number),
    }
    Ok(())
}

#[inline(never)]
fn long_head(out: &mut Vec<u8>, kind: Counted, number: usize) -> Result {
    let (marker16, marker32) = match kind {
        Counted::Str => (m::STR16, m::STR32),
        Counted::Bytes => (m::BYTES16, m::BYTES32),
        Counted::List => (m::LIST16, m::LIST32),
        Counted::Map => (m::MAP16, m::MAP32),
        Counted::Record => (m::RECORD16, m::RECORD32),
    };
    match u16::try_from(number) {
        Ok(small) => marked(out, marker16, small.to_be_bytes()),
        Err(_) => marked(out, marker32, be_length(number)?),
    }
    Ok(())
}

/// Replaces the header of a string or container at `place` by one with `number` as its length or index. The following bytes move if the new
/// header has another size.
pub(super) fn replace_head(out: &mut Vec<u8>, place: Range<usize>, kind: Counted, number: usize) -> Result {
    let end = out.len();
    head(out, kind, number)?;
    let mut written = [0; 5];
    let written = &mut written[..out.len() - end];
    written.copy_from_slice(&out[end..]);
    out.truncate(end);
    out.splice(place, written.iter().copied());
    Ok(())
}
