//! Decodes a value again where the first pass shows that its type wants something else than it was offered.
//!
//! A visitor is used up by the first thing that it is given, and serde's buffer for `tag`, `untagged` and `flatten` hides the type
//! behind it. So a decoder cannot ask. It offers what is cheapest and usually right, and checks the result.
use std::ops::Range;

use serde::de::DeserializeOwned;

use super::{Budget, Decoder, Result};
use crate::{
    appendix::{Alternative, Opened},
    survey::Contents,
};

/// Length up to which a byte string that is no text may be taken for an ID or a hash, by a type whose result cannot be checked.
const ID_BYTES_MAX: usize = 1024;

/// Serializes a result to find out what it contains.
pub(crate) type Inspect<T> = fn(&T) -> Contents;

pub(crate) struct Decoded<T> {
    pub(crate) result: Result<T>,
    /// The type has asked whether the format is human-readable.
    pub(crate) has_asked: bool,
}

/// Identifies the visitor of a struct, by the address of its fields and by its type.
pub(super) type StructVisitor = (usize, &'static str);

/// What earlier passes have shown.
#[derive(Clone, Default)]
pub(super) struct Hints {
    /// A visitor that does not ask for bytes gets them as a list of numbers.
    pub(super) lists_bytes: bool,
    /// A number of arbitrary precision becomes an `f64`.
    pub(super) rounds_numbers: bool,
    /// These visitors take no map. They were written for formats such as bincode.
    pub(super) by_position: Vec<StructVisitor>,
}

/// What visitors have got in one pass.
#[derive(Clone, Copy, Default)]
pub(super) struct Seen {
    pub(super) byte_strings: usize,
    /// A visitor that had not asked for bytes has got some.
    has_untyped_bytes: bool,
    /// Such bytes were UTF-8.
    has_untyped_text: bool,
    /// Such bytes were as short as an ID.
    has_untyped_id: bool,
    /// A number of arbitrary precision has gone to a visitor that may have taken it for an object.
    pub(super) has_unknown_number: bool,
    /// A visitor has refused a record with exactly its fields, without looking at any of them.
    pub(super) refuses_map: Option<StructVisitor>,
    has_asked: bool,
}

impl Seen {
    pub(super) fn note_untyped(&mut self, bytes: &[u8]) {
        self.byte_strings += 1;
        self.has_untyped_bytes = true;
        self.has_untyped_text = self.has_untyped_text || str::from_utf8(bytes).is_ok();
        self.has_untyped_id |= bytes.len() <= ID_BYTES_MAX;
    }

    fn is_plain(&self) -> bool {
        !self.has_untyped_bytes && !self.has_unknown_number && self.refuses_map.is_none()
    }
}

/// What every pass reads.
#[derive(Clone, Copy)]
pub(super) struct Input<'de> {
    pub(super) value: &'de [u8],
    pub(super) table: &'de [u8],
    /// The parts of `value` that have their binary representation, in order.
    pub(super) binary: &'de [Range<usize>],
    pub(super) budget: Budget,
}

/// Decodes a message with these alternatives in their places.
#[inline]
pub(crate) fn read<T: DeserializeOwned>(
    message: &Opened<'_>,
    chosen: &[Alternative<'_>],
    budget: Budget,
    inspect: Option<Inspect<T>>,
) -> Decoded<T> {
    let substituted = (!chosen.is_empty()).then(|| message.substituted(chosen));
    let (value, binary) = substituted.as_ref().map_or((message.value, &[][..]), |(value, binary)| (value, binary));
    let input = Input { value, table: message.table, binary, budget };
    let (result, seen) = pass(input, Hints::default());
    if seen.is_plain() { Decoded { result, has_asked: seen.has_asked } } else { repeat(input, result, seen, inspect) }
}

fn pass<T: DeserializeOwned>(input: Input<'_>, hints: Hints) -> (Result<T>, Seen) {
    match Decoder::new(input, hints) {
        Ok(mut decoder) => {
            let result = decoder.whole();
            decoder.reader.shapes.give_back();
            (result, Seen { has_asked: decoder.has_asked.get(), ..decoder.seen })
        }
        Err(error) => (Err(error), Seen::default()),
    }
}

/// Runs the further passes. Each one adds a hint, and a program has only so many visitors, so a peer cannot choose their number.
#[cold]
fn repeat<T: DeserializeOwned>(
    input: Input<'_>,
    mut result: Result<T>,
    mut seen: Seen,
    inspect: Option<Inspect<T>>,
) -> Decoded<T> {
    let contents = |result: &Result<T>| Some(inspect?(result.as_ref().ok()?));
    let mut hints = Hints::default();
    loop {
        if let Some(visitor) = seen.refuses_map.filter(|it| result.is_err() && !hints.by_position.contains(it)) {
            hints.by_position.push(visitor);
        } else if seen.has_unknown_number && !contents(&result).is_some_and(|it| it.has_precise_number) {
            hints.rounds_numbers = true;
        } else {
            break;
        }
        drop(result);
        (result, seen) = pass(input, hints.clone());
    }
    // From serde's buffer a `String` takes any byte string that is UTF-8, and a `Uuid` any of 16 bytes. JSON avoids that by writing bytes
    // as a list of numbers, which takes 32 times the memory in the buffer. So that is the second choice.
    let kept = contents(&result).map(|it| it.byte_strings);
    let is_settled = match kept {
        _ if !seen.has_untyped_bytes => true,
        Some(kept) => kept >= seen.byte_strings,
        None => result.is_ok() && !seen.has_untyped_text && !seen.has_untyped_id,
    };
    if is_settled {
        return Decoded { result, has_asked: seen.has_asked };
    }
    let (second, seen_again) = pass(input, Hints { lists_bytes: true, ..hints });
    let prefers_first = match (&second, kept) {
        (Ok(_), _) => contents(&second).map(|it| it.byte_strings) < kept,
        // The first result has lost a byte string. One that is no text and no ID was in a field that this version lacks.
        (Err(error), Some(_)) => error.is_too_large() && !seen.has_untyped_text,
        (Err(_), None) => true,
    };
    Decoded { result: if prefers_first { result } else { second }, has_asked: seen.has_asked || seen_again.has_asked }
}
