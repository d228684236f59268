//! Maps a value's byte offset in a message to its path, such as `.items[3].count`, and to an ID of the struct field that holds it.
//!
//! Under `tag`, `untagged` and `flatten`, serde buffers its input, and its errors do not say which value has failed. Such an error gets its
//! path here.
use std::{collections::BTreeMap, ops::Range};

use proconsul_msgpack::{DEPTH_MAX, internal::PathStep};

use crate::{
    Budget, DecodeError,
    appendix::Opened,
    compare::{HASHED_NAME_BYTES_MAX, hash},
    error::Cause,
    outline::FIXED_ELEMENTS_MAX,
    reader::{Head, Reader, name},
};

/// The most fields that one error lists.
const LISTED_FIELDS_MAX: usize = 4;

/// Returns, for the value at each of these ascending offsets, a hash that identifies the field which holds it. Values with equal hashes are
/// assumed to be read by the same Rust type.
///
/// In a list or a map of more than 32 elements, which cannot be a tuple, the index or key is not hashed. So `[0].id` and `[1].id` get the
/// same hash, unless the two structs have different sets of fields, or different tags. `tags` has the ascending offsets of the strings that
/// select a variant of an enum.
pub(crate) fn fields(message: &Opened<'_>, offsets: &[usize], tags: &[usize]) -> Vec<u64> {
    let mut fields = Vec::with_capacity(offsets.len());
    visit(message, offsets, tags, &mut |_, field, _| fields.push(field));
    // A peer can send an offset at which no value begins.
    fields.resize(offsets.len(), 0);
    fields
}

/// Returns the byte ranges of the strings that may be the tags of enums around the values at these ascending offsets, grouped by field.
///
/// serde writes a tag before the variant's fields, in the same struct or map. A field whose string is the same in all elements of a list is
/// left out, because it cannot distinguish them.
pub(crate) fn possible_tags(message: &Opened<'_>, offsets: &[usize]) -> Vec<Vec<Range<usize>>> {
    let mut fields = BTreeMap::<_, Vec<_>>::new();
    visit(message, offsets, &[], &mut |_, _, earlier| {
        earlier.iter().for_each(|(field, place)| fields.entry(*field).or_default().push(place.clone()));
    });
    let varies = |places: &Vec<Range<usize>>| {
        places.array_windows().any(|[one, next]| message.value[one.clone()] != message.value[next.clone()])
    };
    fields.into_values().filter(varies).collect()
}

/// Returns an error for a cause that applies to at least one of the values at these offsets in the message.
///
/// The error's path points to the last of these values, because a decoder that fails has just read the refused value. The error's text
/// names up to three earlier fields as other candidates.
#[cold]
pub(crate) fn error(cause: Cause, message: &Opened<'_>, mut offsets: Vec<usize>) -> DecodeError {
    offsets.sort_unstable();
    offsets.dedup();
    let (mut listed_fields, mut listed) = (Vec::new(), Vec::new());
    for (field, offset) in fields(message, &offsets, &[]).into_iter().zip(offsets).rev() {
        if listed.len() < LISTED_FIELDS_MAX && !listed_fields.contains(&field) {
            listed_fields.push(field);
            listed.insert(0, offset);
        }
    }
    let mut paths = Vec::new();
    visit(message, &listed, &[], &mut |steps, _, _| {
        paths.push(steps.iter().map(ToString::to_string).collect::<String>())
    });
    let path = paths.pop().unwrap_or_default();
    if paths.is_empty() {
        return DecodeError::at_path(cause, path);
    }
    let others = Vec::from_iter(paths.iter().map(|path| path.trim_start_matches('.'))).join("`, `");
    DecodeError::at_path(
        Cause::Text(format!("{cause} (the cause may instead be an earlier field, such as `{others}`)")),
        path,
    )
}

/// A string in a struct or a short map: the hash that identifies its field, and its byte range in the encoded value.
type StringField = (u64, Range<usize>);

/// Receives a value's path, such as `.items[3].count`, a hash that identifies its field, and the strings that precede the value in the
/// structs and maps around it. Each string is passed only once, with the first value that follows it.
type Found<'f> = &'f mut dyn FnMut(&[PathStep<'_>], u64, &[StringField]);

/// Walks the message, and calls `found` for the value at each of the ascending offsets `wanted`. `tags` is as for [`fields`].
fn visit(message: &Opened<'_>, wanted: &[usize], tags: &[usize], found: Found<'_>) {
    if let Ok(reader) = Reader::new(message.value, message.table, &mut Budget::of_reply(usize::MAX)) {
        let (steps, strings) = Default::default();
        PathFinder { reader, value_bytes: message.value.len(), wanted, tags, steps, strings, found }.value(0);
    }
}

struct PathFinder<'a> {
    reader: Reader<'a>,
    value_bytes: usize,
    /// The ascending offsets, in the encoded value, of the values whose paths are still to be reported.
    wanted: &'a [usize],
    tags: &'a [usize],
    steps: Vec<PathStep<'a>>,
    /// The strings in the enclosing structs and maps that were read since the last reported value.
    strings: Vec<StringField>,
    found: Found<'a>,
}

impl PathFinder<'_> {
    fn offset(&self) -> usize {
        self.value_bytes - self.reader.rest.len()
    }

    /// Reads one value and its children, and reports those at wanted offsets. `field` is the hash that identifies the value's field.
    ///
    /// Returns `None` to stop the traversal, when no wanted offset is left or a value is malformed.
    fn value(&mut self, mut field: u64) -> Option<()> {
        let start = self.offset();
        if *self.wanted.first()? == start {
            (self.found)(&self.steps, field, &self.strings);
            self.strings.clear();
            self.wanted.split_off_first();
        }
        let head = self.reader.head().ok().filter(|_| self.steps.len() <= DEPTH_MAX.into())?;
        let (count, mut names, shape) = match head {
            Head::Record(number) => self.reader.shape(number).ok().map(|it| (it.count, it.names, Some(number)))?,
            Head::List(count) | Head::Map(count) => (count, &[][..], None),
            _ => return Some(()),
        };
        for position in 0..count {
            let entry = if shape.is_some() { names } else { self.reader.rest };
            self.steps.push(if let Head::List(_) = head { PathStep::Index(position) } else { PathStep::Key(entry) });
            let mut key = &[][..];
            if shape.is_some() {
                name(&mut names).ok()?;
            } else if let Head::Map(_) = head {
                self.value(hash((field, "key")))?;
                key = &entry[..(entry.len() - self.reader.rest.len()).min(HASHED_NAME_BYTES_MAX)];
            }
            let step = (shape.is_some() || count <= FIXED_ELEMENTS_MAX).then_some((shape, position, key));
            let (inner, offset, wanted) = (hash((field, step)), self.offset(), self.wanted.len());
            let inner_head = Head::read(&mut { self.reader.rest });
            self.value(inner)?;
            let is_named = step.is_some() && !matches!(head, Head::List(_));
            match inner_head {
                Ok(Head::Str(tag)) if self.tags.binary_search(&offset).is_ok() => field = hash((field, tag)),
                Ok(Head::Str(_)) if is_named && self.wanted.len() == wanted => {
                    self.strings.push((inner, offset..self.offset()));
                }
                _ => {}
            }
            self.steps.pop();
        }
        self.strings.truncate(self.strings.partition_point(|(_, place)| place.start < start));
        Some(())
    }
}
