//! Finds the marks of a message that probably reach the same type, so that a long list of records needs no pass for each record.
use proconsul_msgpack::DEPTH_MAX;

use super::{Budget, passes::PROBES_MAX};
use crate::{
    appendix::Opened,
    compare::{HASHED_NAME_BYTES_MAX, hash},
    outline::FIXED_ELEMENTS_MAX,
    reader::{Head, Reader, name},
};

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The hash of the names that lead to the mark. The keys of a long map do not count, because they are usually data.
    pub(super) field: u64,
    /// The hash of what may give that field another type: those keys, positions in tuples, and each string that may be an enum's tag.
    variant: u64,
    pub(super) offset: usize,
}

/// Returns the places of the marks at these ascending offsets, in their own order. Each of a few marks is a field by itself.
pub(super) fn places_of(message: &Opened<'_>, offsets: &[usize]) -> Vec<Place> {
    let mut places = Vec::from_iter(offsets.iter().map(|&offset| Place { field: offset as u64, variant: 0, offset }));
    if offsets.len() > PROBES_MAX
        && let Ok(mut reader) = Reader::new(message.value, message.table, &mut Budget::of_reply(usize::MAX))
    {
        let _the_rest_stay_by_themselves = walk(&mut reader, message.value.len(), &mut places, Place::default(), 0);
        places.sort_unstable();
    }
    places
}

/// Reads one value, which is at `place`, and gives each of the `marks` within it its place.
fn walk(reader: &mut Reader<'_>, value_bytes: usize, marks: &mut [Place], mut place: Place, depth: u16) -> Option<()> {
    let offset = value_bytes - reader.rest.len();
    if let Ok(index) = marks.binary_search_by_key(&offset, |mark| mark.offset) {
        marks[index] = Place { offset, ..place };
    }
    let head = reader.head().ok().filter(|_| depth <= DEPTH_MAX)?;
    let (count, mut names) = match head {
        Head::Record(number) => reader.shape(number).ok().map(|shape| (shape.count, shape.names))?,
        Head::List(count) | Head::Map(count) => (count, &[][..]),
        _ => return Some(()),
    };
    for position in 0..count {
        let key = match head {
            Head::List(_) => None,
            Head::Record(_) => Some(name(&mut names).ok()?),
            _ => {
                let entry = reader.rest;
                reader.skip(1).ok()?;
                Some(&entry[..entry.len() - reader.rest.len()])
            }
        };
        // serde writes a tag as the first field.
        if let (0, Some(_), Ok(Head::Str(tag))) = (position, key, Head::read(&mut { reader.rest })) {
            place.variant = hash((place.variant, tag));
        }
        let key = key.map(|key| &key[..key.len().min(HASHED_NAME_BYTES_MAX)]);
        let is_short = count <= FIXED_ELEMENTS_MAX;
        let inner = if key.is_some() && (is_short || matches!(head, Head::Record(_))) {
            Place { field: hash((place.field, key)), ..place }
        } else {
            Place { variant: hash((place.variant, key, is_short.then_some(position))), ..place }
        };
        walk(reader, value_bytes, marks, inner, depth + 1)?;
    }
    Some(())
}

/// Splits sorted places between two fields, or else between two variants, so that the halves have equally many of these.
pub(super) fn split(places: &[Place]) -> Option<[&[Place]; 2]> {
    let between = |key: fn(&Place) -> u64| {
        let borders = Vec::from_iter((1..places.len()).filter(|&at| key(&places[at - 1]) != key(&places[at])));
        borders.get(borders.len() / 2).copied()
    };
    between(|place| place.field).or_else(|| between(|place| place.variant)).map(|at| places.split_at(at).into())
}
