//! Maps a value's byte offset in a message to its path, such as `.items[3].count`, and to an ID of the struct field that holds it.
//!
//! Under `tag`, `untagged` and `flatten`, serde buffers its input, and its errors do not say which value has failed. Such an error gets its
//! path here.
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
/// same hash, unless the two structs have different sets of fields.
pub(crate) fn fields(message: &Opened<'_>, offsets: &[usize]) -> Vec<u64> {
    let mut fields = Vec::with_capacity(offsets.len());
    visit(message, offsets, &mut |_, field| fields.push(field));
    // A peer can send an offset at which no value begins.
    fields.resize(offsets.len(), 0);
    fields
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

/// Walks the message, and calls `found` for the value at each of these ascending offsets. The arguments are the value's path, such as
/// `.items[3].count`, and a hash that identifies its field.
fn visit(message: &Opened<'_>, wanted: &[usize], found: &mut dyn FnMut(&[PathStep<'_>], u64)) {
    if let Ok(reader) = Reader::new(message.value, message.table, &mut Budget::of_reply(usize::MAX)) {
        Walk { reader, value_bytes: message.value.len(), wanted, steps: Vec::new(), found }.value(0);
    }
}

struct Walk<'a> {
    reader: Reader<'a>,
    value_bytes: usize,
    /// The ascending offsets, in the encoded value, of the values whose paths are still to be reported.
    wanted: &'a [usize],
    steps: Vec<PathStep<'a>>,
    found: &'a mut dyn FnMut(&[PathStep<'_>], u64),
}

impl Walk<'_> {
    /// Reads one value and its children, and reports those at wanted offsets. `field` is the hash that identifies the value's field.
    ///
    /// Returns `None` to stop the traversal, when no wanted offset is left or a value is malformed.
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
