//! Finds the path and the field of a value from its offset in a message.
//!
//! Serde's buffer hides where a type has refused a value, so an error about such a value gets its path here.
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

/// Returns an ID of the field for each of these ascending offsets. Values with equal IDs are assumed to be read by the same type.
///
/// The elements of a list or a map that is too long for a tuple share their fields, unless they are structs with different names of fields.
pub(crate) fn fields(message: &Opened<'_>, offsets: &[usize]) -> Vec<u64> {
    let mut fields = Vec::with_capacity(offsets.len());
    visit(message, offsets, &mut |_, field| fields.push(field));
    // A peer can send an offset at which no value begins.
    fields.resize(offsets.len(), 0);
    fields
}

/// Returns an error for a cause that applies to at least one of the values at these offsets.
///
/// Its path is the last of their fields, because a decoder that fails has just read the refused value. Its text lists some of the others.
#[cold]
pub(crate) fn error(cause: Cause, message: &Opened<'_>, mut offsets: Vec<usize>) -> DecodeError {
    offsets.sort_unstable();
    offsets.dedup();
    let (mut listed_fields, mut listed) = (Vec::new(), Vec::new());
    for (field, offset) in fields(message, &offsets).into_iter().zip(offsets).rev() {
        if listed.len() < LISTED_FIELDS_MAX && !listed_fields.contains(&field) {
            listed_fields.push(field);
            listed.insert(0, offset);
        }
    }
    let mut paths = Vec::new();
    visit(message, &listed, &mut |steps, _| paths.push(steps.iter().map(ToString::to_string).collect::<String>()));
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

/// Calls `found` with the path and the field's ID of the value at each of these ascending offsets.
fn visit(message: &Opened<'_>, wanted: &[usize], found: &mut dyn FnMut(&[PathStep<'_>], u64)) {
    if let Ok(reader) = Reader::new(message.value, message.table, &mut Budget::of_reply(usize::MAX)) {
        Walk { reader, value_bytes: message.value.len(), wanted, steps: Vec::new(), found }.value(0);
    }
}

struct Walk<'a> {
    reader: Reader<'a>,
    value_bytes: usize,
    /// The offsets that have not been reached yet.
    wanted: &'a [usize],
    steps: Vec<PathStep<'a>>,
    found: &'a mut dyn FnMut(&[PathStep<'_>], u64),
}

impl Walk<'_> {
    /// Reads one value, which belongs to `field`. Returns `None` to end the walk, after the last offset or at a malformed value.
    fn value(&mut self, field: u64) -> Option<()> {
        if *self.wanted.first()? == self.value_bytes - self.reader.rest.len() {
            (self.found)(&self.steps, field);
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
            self.value(hash((field, step)))?;
            self.steps.pop();
        }
        Some(())
    }
}
