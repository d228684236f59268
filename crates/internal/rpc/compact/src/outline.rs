//! Makes a shortened copy of a message, an *outline*, which the sender can decode cheaply to check that the message loses no information.
//!
//! Some values have both a human-readable and a binary representation, and only decoding shows whether the human-readable one is exact.
//! serde reaches such a value only through the whole message. So the outline keeps these values and the structure around them, and empties
//! the other long lists, maps and strings. A type may refuse that, as an array or a validated string does. The sender then decodes the
//! message itself.
use std::ops::Range;

use crate::{
    Budget,
    appendix::Opened,
    marker as m,
    reader::{Head, Reader},
};

/// The encoded size up to which a string or a short list or map is copied into the shortened message. A larger one may be emptied.
const KEPT_BYTES_MAX: usize = 256;

/// The most elements that serde supports in an array. A longer list or map is assumed to belong to a type of variable length, such as a
/// `Vec`, which also decodes if elements are removed.
pub(crate) const FIXED_ELEMENTS_MAX: usize = 32;

/// Which large values are emptied in the shortened copy of a message that a sender decodes as a check.
///
/// In both modes, the copy drops the unneeded elements of lists and maps that are too long for a tuple.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Omitted {
    AllLargeValues,
    NothingElse,
}

impl Omitted {
    /// Both ways to shorten a message, in the order in which a sender tries them: the one that omits more comes first.
    pub(crate) const ALL: [Self; 2] = [Self::AllLargeValues, Self::NothingElse];
}

pub(crate) struct Outline<'m> {
    pub(crate) value: Vec<u8>,
    /// The byte ranges in `value` of the values under test: those with both a human-readable and a binary representation.
    pub(crate) places: Vec<Range<usize>>,
    /// The encoded value of the original message. `parts` has the byte ranges in it of the values that must be kept.
    whole: &'m [u8],
    parts: &'m [Range<usize>],
    reader: Reader<'m>,
    omitted: Omitted,
}

impl<'m> Outline<'m> {
    /// Returns a shortened copy of the message's value that keeps the byte ranges `parts`, or `None` if the value is small or would not
    /// shrink to less than half.
    ///
    /// This process must have encoded the message.
    pub(crate) fn of(message: &Opened<'m>, parts: &'m [Range<usize>], omitted: Omitted) -> Option<Self> {
        let whole = message.value;
        if whole.len() <= KEPT_BYTES_MAX * (parts.len() + 1) {
            return None;
        }
        let reader = Reader::new(whole, message.table, &mut Budget::of_reply(usize::MAX)).ok()?;
        let mut outline = Self { value: Vec::new(), places: Vec::new(), whole, parts, reader, omitted };
        let is_whole = outline.add_value().is_some() && outline.places.len() == parts.len();
        outline.reader.shapes.give_back();
        (is_whole && outline.value.len() < whole.len() / 2).then_some(outline)
    }

    fn offset(&self) -> usize {
        self.whole.len() - self.reader.rest.len()
    }

    fn next_part(&self) -> Option<&'m Range<usize>> {
        self.parts.get(self.places.len())
    }

    /// Returns the number of bytes from the start of the next value under test to the end of the message's value, or 0 if none is left.
    fn bytes_from_next_part(&self) -> usize {
        self.next_part().map_or(0, |part| self.whole.len() - part.start)
    }

    fn add_value(&mut self) -> Option<()> {
        let (from, start, parts) = (self.offset(), self.value.len(), self.places.len());
        if let Some(part) = self.next_part().filter(|part| part.start == from) {
            self.value.extend_from_slice(&self.whole[part.clone()]);
            self.places.push(start..self.value.len());
            self.reader.rest = &self.whole[part.end..];
            return Some(());
        }
        let head = self.reader.head().ok()?;
        let (values, empty): (_, &[u8]) = match head {
            Head::List(count) if count > FIXED_ELEMENTS_MAX => return self.add_some(m::LIST32, count, 1),
            Head::Map(count) if count > FIXED_ELEMENTS_MAX => return self.add_some(m::MAP32, count, 2),
            Head::List(count) => (count, &[m::FIXLIST]),
            Head::Map(count) => (2 * count, &[m::FIXMAP]),
            Head::Record(number) => (self.reader.shape(number).ok()?.count, &[]),
            Head::Packed(_) => (0, &[m::FIXLIST]),
            Head::Str(_) => (0, &[m::FIXSTR]),
            Head::Bytes(_) => (0, &[m::BYTES8, 0]),
            _ => (0, &[]),
        };
        let is_long_list = matches!(head, Head::Packed(list) if list.len() > FIXED_ELEMENTS_MAX);
        let may_omit = !empty.is_empty() && (self.omitted == Omitted::AllLargeValues || is_long_list);
        let is_omitted = |this: &Self| may_omit && this.offset() - from > KEPT_BYTES_MAX && this.places.len() == parts;
        if !is_omitted(self) {
            self.value.extend_from_slice(&self.whole[from..self.offset()]);
            (0..values).try_for_each(|_| self.add_value())?;
        }
        if is_omitted(self) {
            self.value.truncate(start);
            self.value.extend_from_slice(empty);
        }
        Some(())
    }

    /// Copies a long list or map with only the elements that contain a value under test (one with both a human-readable and a binary
    /// representation). `values` is 1 for a list and 2 for a map.
    fn add_some(&mut self, marker: u8, count: usize, values: usize) -> Option<()> {
        let (start, mut kept) = (self.value.len(), 0_u32);
        self.value.extend_from_slice(&[marker, 0, 0, 0, 0]);
        // Skipping elements here is most of the work of shortening a message, so keep the read position in a local variable and not in
        // `self`.
        let (mut rest, mut from_part) = (self.reader.rest, self.bytes_from_next_part());
        for _ in 0..count {
            let element = rest;
            rest = self.reader.after_values(rest, values).ok()?;
            if rest.len() < from_part {
                self.reader.rest = element;
                (0..values).try_for_each(|_| self.add_value())?;
                (kept, from_part) = (kept + 1, self.bytes_from_next_part());
            }
        }
        self.reader.rest = rest;
        self.value[start + 1..start + 5].copy_from_slice(&kept.to_be_bytes());
        Some(())
    }
}
