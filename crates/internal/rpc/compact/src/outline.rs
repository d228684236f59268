//! Shortens a message to the parts that have two representations, and to what its type needs around them.
//!
//! Only a type's `Deserialize` shows whether a part survives as text, and serde reaches it only through the whole message. So the sender
//! tries an *outline* first, in which long lists, maps and strings without such a part are empty. A type may refuse that, as an array or
//! a validated string does. The sender then tries the message itself.
use crate::{
    Budget,
    appendix::{Alternative, Opened},
    marker as m,
    reader::{Head, Reader},
};

/// Size up to which a value stays as it is.
const KEPT_BYTES_MAX: usize = 256;

/// Most elements of a tuple or an array in serde. A longer list or map hardly depends on its length.
const FIXED_ELEMENTS_MAX: usize = 32;

/// What an outline leaves out, besides the elements of lists and maps that are too long for a tuple.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Omitted {
    AllLargeValues,
    NothingElse,
}

pub(crate) struct Outline<'a, 'm> {
    message: &'a Opened<'m>,
    reader: Reader<'m>,
    omitted: Omitted,
    value: Vec<u8>,
    /// The message's alternatives, with their places in `value`.
    alternatives: Vec<Alternative<'m>>,
}

impl<'a, 'm> Outline<'a, 'm> {
    /// Returns the outline of a message that this process has encoded, unless it would save little.
    pub(crate) fn of(message: &'a Opened<'m>, omitted: Omitted) -> Option<Self> {
        if message.value.len() <= KEPT_BYTES_MAX * (message.alternatives.len() + 1) {
            return None;
        }
        let reader = Reader::new(message.value, message.table, &mut Budget::of_reply(usize::MAX)).ok()?;
        let mut outline = Self { message, reader, omitted, value: Vec::new(), alternatives: Vec::new() };
        let is_whole = outline.add_value().is_some() && outline.alternatives.len() == message.alternatives.len();
        outline.reader.shapes.give_back();
        (is_whole && outline.value.len() < message.value.len() / 2).then_some(outline)
    }

    pub(crate) fn opened(&self) -> Opened<'_> {
        Opened { value: &self.value, alternatives: self.alternatives.clone(), ..*self.message }
    }

    /// Returns the message's alternative for one of the outline.
    pub(crate) fn original(&self, part: &Alternative<'_>) -> Alternative<'m> {
        self.message.alternatives[self.alternatives.partition_point(|it| it.place.start < part.place.start)].clone()
    }

    fn offset(&self) -> usize {
        self.message.value.len() - self.reader.rest.len()
    }

    fn next_part(&self) -> Option<&'a Alternative<'m>> {
        self.message.alternatives.get(self.alternatives.len())
    }

    fn add_value(&mut self) -> Option<()> {
        let (from, start, parts) = (self.offset(), self.value.len(), self.alternatives.len());
        if let Some(part) = self.next_part().filter(|part| part.place.start == from) {
            self.value.extend_from_slice(&self.message.value[part.place.clone()]);
            self.alternatives.push(Alternative { place: start..self.value.len(), ..*part });
            self.reader.rest = &self.message.value[part.place.end..];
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
        let is_omitted =
            |this: &Self| may_omit && this.offset() - from > KEPT_BYTES_MAX && this.alternatives.len() == parts;
        if !is_omitted(self) {
            self.value.extend_from_slice(&self.message.value[from..self.offset()]);
            (0..values).try_for_each(|_| self.add_value())?;
        }
        if is_omitted(self) {
            self.value.truncate(start);
            self.value.extend_from_slice(empty);
        }
        Some(())
    }

    /// Adds a list or a map with only the elements that have a part. Each element consists of `values` values.
    fn add_some(&mut self, marker: u8, count: usize, values: usize) -> Option<()> {
        let (start, mut kept) = (self.value.len(), 0_u32);
        self.value.extend_from_slice(&[marker, 0, 0, 0, 0]);
        for _ in 0..count {
            let element = self.reader.rest;
            self.reader.skip(values).ok()?;
            if self.next_part().is_some_and(|part| part.place.start < self.offset()) {
                self.reader.rest = element;
                (0..values).try_for_each(|_| self.add_value())?;
                kept += 1;
            }
        }
        self.value[start + 1..start + 5].copy_from_slice(&kept.to_be_bytes());
        Some(())
    }
}
