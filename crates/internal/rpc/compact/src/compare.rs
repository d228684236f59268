//! Compares a decoded value with the message that it came from, field by field.
//!
//! The value is encoded again. Usually that gives the same bytes. They differ if a field has changed, but also if a
//! `HashMap` has another order, or if the receiver's type has other fields. So each field is identified by its *path*:
//! the hash of the names, keys and positions in tuples that lead to it. The elements of any other list share one path,
//! because serde does not tell a `Vec` from a `HashSet`.
use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    mem::{discriminant, take},
};

use proconsul_msgpack::DEPTH_MAX;

use crate::{
    Budget,
    appendix::Opened,
    marker as m,
    packed::Packed,
    reader::{Head, Reader, marks, name},
    ser::{Reencode, Tuples},
};

/// The number of bytes of a name that a path's hash covers. Many records can share one long name, so hashing all of it would let a small
/// message take much time.
pub(crate) const HASHED_NAME_BYTES_MAX: usize = 256;

/// Whether a part with a binary representation has the same binary representation in the decoded result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arrival {
    Exact,
    Changed,
    /// The result has no such field.
    Absent,
}

pub(crate) struct Comparison {
    /// The result has the message's fields and no others, with the same readable representations.
    pub(crate) is_equal: bool,
    /// Each field of the result has the value that it has in the message or in the baseline. Without a baseline, the result may also have
    /// additional fields, or lack some.
    pub(crate) is_consistent: bool,
    /// One entry for each alternative of the message.
    pub(crate) alternatives: Vec<Arrival>,
    /// The ascending offsets of those `offered` byte strings, keys and marks that the result has at the same path.
    pub(crate) confirmed: Vec<usize>,
}

impl Comparison {
    pub(crate) fn round_trips(&self) -> bool {
        self.is_equal && self.alternatives.iter().all(|arrival| *arrival == Arrival::Exact)
    }
}

/// Compares `result` with the message `sent`. Returns `None` if a value cannot be encoded, or the message is malformed.
///
/// The `baseline` is what the same type reads from the message when it gets only what JSON has. It shows which differences the type itself
/// causes. `offered` has the ascending offsets of the byte strings, keys and marks to look for in the result. Apart from that search, the
/// comparison ignores marks.
pub(crate) fn compare(
    sent: &Opened<'_>,
    result: &dyn Reencode,
    baseline: Option<&dyn Reencode>,
    offered: &[usize],
) -> Option<Comparison> {
    if has_same_bytes(sent, &Opened::of(&result.reencode(Tuples::Plain)?).ok()?) {
        let alternatives = vec![Arrival::Exact; sent.alternatives.len()];
        return Some(Comparison { is_equal: true, is_consistent: true, alternatives, confirmed: offered.to_vec() });
    }
    let result = result.reencode(Tuples::Marked)?;
    let result = Opened::of(&result).ok()?;
    let mut index = Index::default();
    index.add(Side::Result, &result, &[])?;
    if index.has_mixed_lists {
        index = Index { is_tuple: take(&mut index.is_tuple), ..Index::default() };
        index.add(Side::Result, &result, &[])?;
    }
    if let Some(baseline) = baseline {
        index.add(Side::Baseline, &Opened::of(&baseline.reencode(Tuples::Marked)?).ok()?, &[])?;
    }
    index.add(Side::Sent, sent, offered)?;
    Some(index.comparison(baseline.is_some()))
}

/// Returns true if the encoded result `again` equals the message. It may have more alternatives, because a sender omits unneeded ones.
fn has_same_bytes(sent: &Opened<'_>, again: &Opened<'_>) -> bool {
    let mut found = again.alternatives.iter();
    (sent.value, sent.table) == (again.value, again.table)
        && sent.alternatives.iter().all(|part| found.any(|it| it.place == part.place && it.binary == part.binary))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Sent,
    Result,
    Baseline,
}

/// A step of a path.
#[derive(Hash)]
enum Step<'m> {
    Name(&'m [u8], usize),
    Element(Option<usize>),
    Key,
    /// A step to the value of a map whose key is not a string, and has this hash.
    Value(u64),
    /// A step to a binary representation with this hash.
    Binary(u64),
}

/// The fields of the message, of the result and of the baseline, by path. Only the two decoded values add entries, so a peer cannot make
/// the index large by sending fields that the type skips.
#[derive(Default)]
struct Index {
    /// For each path and each [`Side`], the sum of the hashes of the values there, or 0.
    fields: HashMap<u64, [u64; 3]>,
    has_dropped_field: bool,
    /// For a path and a length, whether all such lists are tuples.
    is_tuple: HashMap<(u64, usize), bool>,
    /// One path has had a tuple and then an ordinary list of the same length, as two variants of an enum can. The positions that were
    /// recorded for the tuple are then invalid, and the index is built again.
    has_mixed_lists: bool,
    /// For each byte string, key, marked nil and binary representation, hashed with its path: its count in the result minus its count in
    /// the message. A negative number means that the value has not arrived.
    surplus: HashMap<u64, isize>,
    /// For each alternative of the message, its path and its key in `surplus`.
    alternatives: Vec<(u64, u64)>,
    /// For each offered value, its offset and its key in `surplus`.
    offered: Vec<(usize, u64)>,
}

impl Index {
    fn add(&mut self, side: Side, message: &Opened<'_>, offered: &[usize]) -> Option<()> {
        let reader = Reader::new(message.value, message.table, &mut Budget::of_reply(usize::MAX)).ok()?;
        let mut walk = Walk { index: self, side, message, reader, offered, alternatives_passed: 0 };
        walk.value(0, 0, false)?;
        (walk.alternatives_passed == message.alternatives.len()).then_some(())
    }

    fn comparison(&self, has_baseline: bool) -> Comparison {
        let has_arrived = |part| self.surplus.get(part).is_some_and(|surplus| *surplus >= 0);
        let alternatives = self.alternatives.iter().map(|(path, part)| match self.fields.get(path) {
            _ if has_arrived(part) => Arrival::Exact,
            Some(_) => Arrival::Changed,
            None => Arrival::Absent,
        });
        let is_consistent = |&[sent, result, baseline]: &[u64; 3]| {
            result == sent || if has_baseline { result == baseline } else { sent == 0 }
        };
        Comparison {
            is_equal: !self.has_dropped_field && self.fields.values().all(|[sent, result, _]| sent == result),
            is_consistent: self.fields.values().all(is_consistent),
            alternatives: alternatives.collect(),
            confirmed: self.offered.iter().filter(|(_, part)| has_arrived(part)).map(|(offset, _)| *offset).collect(),
        }
    }
}

/// Walks the message, the result or the baseline, and adds its fields to the index.
struct Walk<'a> {
    index: &'a mut Index,
    side: Side,
    message: &'a Opened<'a>,
    reader: Reader<'a>,
    offered: &'a [usize],
    alternatives_passed: usize,
}

impl Walk<'_> {
    /// Adds the next value, and returns the hash of all that it contains.
    fn value(&mut self, path: u64, depth: u16, is_key: bool) -> Option<u64> {
        let (offset, marker) = (self.offset(), *self.reader.rest.first().filter(|_| depth <= DEPTH_MAX)?);
        self.note_alternative(path);
        let marks = marks(self.reader.rest);
        let head = self.reader.head().ok()?;
        let mut sum = hash((path, content_hash(head)));
        self.note_field(path, sum);
        if is_key || marks > 0 || matches!(head, Head::Bytes(_)) {
            let part = hash((sum, marks));
            self.note_part(part);
            self.index.offered.extend(self.offered.binary_search(&offset).ok().map(|_| (offset, part)));
        }
        let (count, mut names) = match head {
            Head::Record(number) => self.reader.shape(number).ok().map(|shape| (shape.count, shape.names))?,
            Head::List(count) | Head::Map(count) => (count, &[][..]),
            Head::Packed(list) => return Some(sum.wrapping_add(self.elements(path, list))),
            _ => return Some(sum),
        };
        let is_tuple = matches!(head, Head::List(2..)) && self.is_tuple(path, count, marker);
        for position in 0..count {
            let step = match head {
                Head::List(_) => Step::Element(is_tuple.then_some(position)),
                Head::Record(_) => named(name(&mut names).ok()?),
                _ if matches!(Head::read(&mut { self.reader.rest }), Ok(Head::Str(_))) => {
                    self.note_alternative(path);
                    named(name(&mut self.reader.rest).ok()?)
                }
                _ => Step::Value(self.value(hash((path, Step::Key)), depth + 1, true)?),
            };
            sum = sum.wrapping_add(self.value(hash((path, step)), depth + 1, false)?);
        }
        Some(sum)
    }

    /// Adds the elements of a packed list, and returns the sum of their hashes.
    fn elements(&mut self, path: u64, list: Packed<'_>) -> u64 {
        let is_tuple = list.len() >= 2 && self.is_tuple(path, list.len(), m::PACKED);
        list.tails().enumerate().fold(0, |sum, (position, tail)| {
            let path = hash((path, Step::Element(is_tuple.then_some(position))));
            let element = hash((path, content_hash(tail.first())));
            self.note_field(path, element);
            sum.wrapping_add(element).wrapping_add(tail.first_row().map_or(0, |row| self.elements(path, row)))
        })
    }

    fn offset(&self) -> usize {
        self.message.value.len() - self.reader.rest.len()
    }

    fn is_tuple(&mut self, path: u64, count: usize, marker: u8) -> bool {
        if self.side == Side::Sent {
            return self.index.is_tuple.get(&(path, count)) == Some(&true);
        }
        let is_marked = marker == m::LIST32 && u16::try_from(count).is_ok();
        let is_tuple = self.index.is_tuple.entry((path, count)).or_insert(is_marked);
        if *is_tuple && !is_marked && self.side == Side::Result {
            (*is_tuple, self.index.has_mixed_lists) = (false, true);
        }
        *is_tuple
    }

    fn note_field(&mut self, path: u64, hash: u64) {
        if self.side == Side::Sent && !self.index.fields.contains_key(&path) {
            self.index.has_dropped_field = true;
        } else {
            let sum = &mut self.index.fields.entry(path).or_default()[self.side as usize];
            *sum = sum.wrapping_add(hash);
        }
    }

    /// Notes the alternative of the next value, if it has one.
    fn note_alternative(&mut self, path: u64) {
        let next = self.message.alternatives.get(self.alternatives_passed);
        let Some(alternative) = next.filter(|it| it.place.start == self.offset()) else { return };
        self.alternatives_passed += 1;
        let part = hash((path, Step::Binary(content_hashes(alternative.binary).fold(0, u64::wrapping_add))));
        self.note_part(part);
        if self.side == Side::Sent {
            self.index.alternatives.push((path, part));
        }
    }

    fn note_part(&mut self, part: u64) {
        match (self.side, self.index.surplus.get_mut(&part)) {
            (Side::Result, _) => *self.index.surplus.entry(part).or_default() += 1,
            (Side::Sent, Some(surplus)) => *surplus -= 1,
            _ => {}
        }
    }
}

fn named(name: &[u8]) -> Step<'_> {
    Step::Name(&name[..name.len().min(HASHED_NAME_BYTES_MAX)], name.len())
}

pub(crate) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns a hash for each head of an encoded value.
pub(crate) fn content_hashes(mut value: &[u8]) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || Head::read(&mut value).ok().map(content_hash))
}

/// Hashes a scalar, or the head of a container. The hash depends neither on the width of the encoding nor on the number of a shape. Records
/// and maps hash alike, because `flatten` writes a struct as a map.
fn content_hash(head: Head<'_>) -> u64 {
    let kind = discriminant(&head);
    match head {
        Head::Map(_) | Head::Record(_) => hash(()),
        Head::Nil | Head::UnitStruct => hash(kind),
        Head::Bool(value) => hash((kind, value)),
        Head::Uint(number) => hash((kind, number)),
        Head::Int(number) => hash((kind, number)),
        Head::WideUint(bytes) | Head::WideInt(bytes) => hash((kind, bytes)),
        Head::F32(number) => hash((kind, number.to_bits())),
        Head::F64(number) => hash((kind, number.to_bits())),
        Head::Str(bytes) | Head::Bytes(bytes) => hash((kind, bytes)),
        Head::List(count) => hash((kind, count)),
        Head::Packed(list) => content_hash(Head::List(list.len())),
    }
}
