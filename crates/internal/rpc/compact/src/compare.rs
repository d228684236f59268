//! Checks whether decoding has lost or changed any data, by comparing the decoded value field by field with the message that it came from.
//!
//! For that, the decoded value is encoded again. Usually that gives the same bytes. They differ if a field has changed, but also if a
//! `HashMap` has another order, or if the receiver's type has other fields. So each field is identified by its *path*: the hash of the
//! names, keys and positions in tuples that lead to it. The elements of a list that is not a tuple share one path, because serde does not
//! tell a `Vec` from a `HashSet`.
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

/// Only this many bytes of a field's name are hashed when two values are compared.
///
/// A message stores each name once for any number of structs, so hashing all of a long name would let a small message take much time.
pub(crate) const HASHED_NAME_BYTES_MAX: usize = 256;

/// Whether a part of a message that was sent with a binary (not human-readable) form has survived decoding. It has if encoding the decoded
/// value again gives the same binary form.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arrival {
    Exact,
    Changed,
    /// The decoded value has no field at the position that this part has in the message.
    Absent,
}

pub(crate) struct Comparison {
    /// True if the decoded value has exactly the message's fields, with the same content when serialized as human-readable.
    pub(crate) is_equal: bool,
    /// True if each field of the decoded value equals that field in the message, or in the baseline (a reference decoding with only JSON's
    /// data model).
    ///
    /// Without a baseline, the decoded value may also have additional fields, or lack some.
    pub(crate) is_consistent: bool,
    /// For each part that the message carries in a binary form too, whether that form has survived decoding.
    pub(crate) alternatives: Vec<Arrival>,
    /// The ascending offsets of the byte strings, map keys and `Some` markers that the caller has asked about, and that the decoded value
    /// still has in the same field.
    pub(crate) confirmed: Vec<usize>,
}

impl Comparison {
    pub(crate) fn round_trips(&self) -> bool {
        self.is_equal && self.alternatives.iter().all(|arrival| *arrival == Arrival::Exact)
    }
}

/// Compares the decoded value `result` with the message `sent`. Returns `None` if a value cannot be encoded, or the message is malformed.
///
/// `baseline` is a reference: the same message decoded into the same type with only JSON's data model. It shows which differences the type
/// itself causes.
///
/// `offered` has the ascending offsets of the message's byte strings, map keys and `Some` markers (which tell `Some(None)` from `None`) to
/// look for in `result`. Apart from that search, the comparison ignores those markers.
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

/// Returns true if `again`, the re-encoding of a decoded value, equals the message `sent`. It may carry additional binary forms of its
/// parts, because a sender omits unneeded ones.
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

/// One component of the path from the root of a value to a nested field, such as a field name or a position in a tuple.
#[derive(Hash)]
enum PathStep<'m> {
    Name(&'m [u8], usize),
    Element(Option<usize>),
    Key,
    /// Leads to a map's value under a key that is not a string. The number is the hash of that key.
    Value(u64),
    /// Leads to the binary (not human-readable) form of a field. The number is the hash of that form's content.
    Binary(u64),
}

/// Content hashes for comparing a message with its decoded value and an optional reference decoding, keyed by each field's path.
///
/// Only the two decoded values add entries, so a peer cannot make the index large by sending fields that the type skips.
#[derive(Default)]
struct Index {
    /// Maps the hash of a field's path to a checksum of its content in each of the three compared values (see [`Side`]). It is 0 where the
    /// field is absent.
    fields: HashMap<u64, [u64; 3]>,
    has_dropped_field: bool,
    /// Maps a field's path and a list length to whether all lists of that length in that field are tuples, whose elements are compared by
    /// position.
    is_tuple: HashMap<(u64, usize), bool>,
    /// True if the same field has held a tuple and then an ordinary list of the same length, as two variants of an enum can.
    ///
    /// The tuple's elements were wrongly indexed by position, so indexing must start again.
    has_mixed_lists: bool,
    /// For each byte string, map key, `Some` around nil and binary form, hashed with its field's path: its count in the decoded value minus
    /// its count in the message.
    ///
    /// A negative number means that decoding has lost it.
    surplus: HashMap<u64, isize>,
    /// For each part that the message carries in a binary form too: the hash of its field's path, and the key under which `surplus` counts
    /// it.
    alternatives: Vec<(u64, u64)>,
    /// For each item of the message that the caller wants to find in the decoded value: its offset, and the key under which `surplus`
    /// counts it.
    offered: Vec<(usize, u64)>,
}

impl Index {
    fn add(&mut self, side: Side, message: &Opened<'_>, offered: &[usize]) -> Option<()> {
        let reader = Reader::new(message.value, message.table, &mut Budget::of_reply(usize::MAX)).ok()?;
        let mut walk = FieldHasher { index: self, side, message, reader, offered, alternatives_passed: 0 };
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

/// Traverses one of the encoded values that are being compared, and records a hash of each of its fields in `index`.
struct FieldHasher<'a> {
    index: &'a mut Index,
    side: Side,
    message: &'a Opened<'a>,
    reader: Reader<'a>,
    offered: &'a [usize],
    alternatives_passed: usize,
}

impl FieldHasher<'_> {
    /// Reads the next encoded value, and records the hashes of it and its nested fields in the comparison index. Returns their sum.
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
                Head::List(_) => PathStep::Element(is_tuple.then_some(position)),
                Head::Record(_) => named(name(&mut names).ok()?),
                _ if matches!(Head::read(&mut { self.reader.rest }), Ok(Head::Str(_))) => {
                    self.note_alternative(path);
                    named(name(&mut self.reader.rest).ok()?)
                }
                _ => PathStep::Value(self.value(hash((path, PathStep::Key)), depth + 1, true)?),
            };
            sum = sum.wrapping_add(self.value(hash((path, step)), depth + 1, false)?);
        }
        Some(sum)
    }

    /// Records the hash of each element of a packed list (an array of fixed-width numbers) in the comparison index, and returns their sum.
    fn elements(&mut self, path: u64, list: Packed<'_>) -> u64 {
        let is_tuple = list.len() >= 2 && self.is_tuple(path, list.len(), m::PACKED);
        list.tails().enumerate().fold(0, |sum, (position, tail)| {
            let path = hash((path, PathStep::Element(is_tuple.then_some(position))));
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

    /// If the next value was sent with a binary form in addition to its human-readable form, records that form's hash in the comparison
    /// index.
    fn note_alternative(&mut self, path: u64) {
        let next = self.message.alternatives.get(self.alternatives_passed);
        let Some(alternative) = next.filter(|it| it.place.start == self.offset()) else { return };
        self.alternatives_passed += 1;
        let part = hash((path, PathStep::Binary(content_hashes(alternative.binary).fold(0, u64::wrapping_add))));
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

fn named(name: &[u8]) -> PathStep<'_> {
    PathStep::Name(&name[..name.len().min(HASHED_NAME_BYTES_MAX)], name.len())
}

pub(crate) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns one hash for each token of an encoded value, which is a scalar or the header of a list, map or struct.
pub(crate) fn content_hashes(mut value: &[u8]) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || Head::read(&mut value).ok().map(content_hash))
}

/// Hashes a scalar, or the header of a container. The hash depends neither on the width of the encoding nor on a struct's index in the
/// table of field names.
///
/// Structs and maps hash alike, because `flatten` writes a struct as a map.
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
