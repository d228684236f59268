//! Gives a type the `Some` around a nil, if it can take it.
//!
//! `Some` is written as its content, so `Some(None)` needs a *mark* before its nil. The first passes ignore all marks, and give what JSON
//! gives. A mark stays ignored if that result has its `Some` anyway, as with JSON's idiom of a `deserialize_with` that adds one.
//!
//! The next pass follows the other marks. Where a visitor then fails, as for `Option<u32>`, all visitors of its type get `None`. serde's
//! buffer hides that failure, and may pick another variant instead. So a mark in the buffer is followed only if no more is refused with
//! it than without it, or if the message then round-trips.
//!
//! Nothing shows which of the buffer's marks a type has refused. So a refused set of them is split, until each half is followed or
//! has only marks of one [place](super::places).
use std::any::type_name;

use serde::de::{DeserializeOwned, Visitor};

use super::{
    Decoder, Result,
    passes::{Check, Hints, NO_HINTS, PROBES_MAX, Pass, Passes, without},
    places::{places_of, split},
};
use crate::{compare::compare, error::Cause};

/// Most passes for the marks of the buffer. They are enough to try each of [`PROBES_MAX`] marks alone, or to find three among thousands.
const MARK_PROBES_MAX: usize = 3 * PROBES_MAX;

/// A short message gets more passes, until they have read this many bytes together.
const PROBED_BYTES_MAX: usize = 256 << 10;

impl<'de> Decoder<'de> {
    /// Visits a marked nil. `is_untyped`: the visitor has not asked for an `Option`, and may be serde's buffer.
    #[cold]
    pub(super) fn marked<V: Visitor<'de>>(&mut self, is_untyped: bool, visitor: V) -> Result<V::Value> {
        if !self.follows_mark(is_untyped, type_name::<V>())? {
            return if is_untyped { visitor.visit_unit() } else { visitor.visit_none() };
        }
        let result = self.within(|decoder| visitor.visit_some(decoder));
        if result.is_err() {
            self.seen().refuses_mark.get_or_insert(type_name::<V>());
        }
        result
    }

    /// Reads one mark and returns true, or reads all marks and their nil.
    fn follows_mark(&mut self, is_untyped: bool, visitor: &str) -> Result<bool> {
        let (offset, marked) = (self.offset_of(self.position()), self.reader.rest);
        self.reader.head()?;
        self.seen().marks.push(offset);
        self.seen().untyped_marks.extend(is_untyped.then_some(offset));
        let is_ignored = self.hints.ignored_marks.as_ref().is_none_or(|ignored| ignored.binary_search(&offset).is_ok());
        if is_ignored || self.hints.without_marks.contains(&visitor) {
            return Ok(false);
        }
        self.reader.rest = &marked[1..];
        self.budget.charge_mark().map(|()| true)
    }
}

impl<T: DeserializeOwned> Passes<'_, T> {
    /// Follows the marks that `plain` has ignored.
    pub(super) fn with_marks(&self, plain: Pass<T>) -> Pass<T> {
        if plain.seen.marks.is_empty() || plain.is_too_large() {
            return plain;
        }
        if plain.result.is_err() {
            // A type may check its fields, and refuse a change in which all are `None`.
            let marked = self.with_offers(self.run(Hints { ignored_marks: Some(Vec::new()), ..NO_HINTS.clone() }));
            return if marked.result.is_ok() { marked } else { plain };
        }
        let redundant = self.redundant_marks(&plain);
        let untyped = without(&sorted(plain.seen.untyped_marks.clone()), &redundant);
        let ignored = sorted([&redundant[..], &untyped].concat());
        let mut best = plain;
        if ignored.len() < best.seen.marks.len() {
            let typed = self.ignoring(&best, ignored.clone());
            if typed.result.is_ok() || typed.is_too_large() {
                best = typed;
            }
        }
        if untyped.is_empty() { best } else { self.with_buffered_marks(best, ignored, &untyped) }
    }

    /// Follows those of the `untyped` marks that no type refuses. `best` has ignored all of them.
    fn with_buffered_marks(&self, mut best: Pass<T>, mut ignored: Vec<usize>, untyped: &[usize]) -> Pass<T> {
        let places = places_of(self.message, untyped);
        // The sets that are still to be tried. All fields are told apart before the marks within a field are.
        let (mut of_fields, mut within_fields, mut followed_fields) = (vec![&places[..]], Vec::new(), Vec::new());
        for _ in 0..MARK_PROBES_MAX.max(PROBED_BYTES_MAX / self.message.value.len()) {
            let Some(set) = of_fields.pop().or_else(|| within_fields.pop()).filter(|_| best.result.is_ok()) else {
                return best;
            };
            let marks = sorted(set.iter().map(|place| place.offset).collect());
            let others = without(&ignored, &marks);
            let next = self.ignoring(&best, others.clone());
            let is_harmless = next.seen.refusals.count <= best.seen.refusals.count;
            if next.is_too_large() || next.result.is_ok() && (is_harmless || self.round_trips(&next, &marks)) {
                (best, ignored) = (next, others);
                followed_fields.extend(set.first().map(|place| place.field));
            } else if let Some(halves) = split(set) {
                let queue = if set[0].field == set[set.len() - 1].field { &mut within_fields } else { &mut of_fields };
                queue.extend(halves.into_iter().rev());
            }
        }
        // A field that has refused marks and has taken none is assumed to refuse the rest.
        if !of_fields.is_empty() || within_fields.iter().any(|set| followed_fields.contains(&set[0].field)) {
            best.result = best.result.and(Err(Cause::UndecidedMarks.into()));
        }
        best
    }

    fn ignoring(&self, earlier: &Pass<T>, ignored: Vec<usize>) -> Pass<T> {
        self.run(Hints { ignored_marks: Some(ignored), ..earlier.hints.clone() })
    }

    /// Returns the ascending offsets of the marks whose `Some` the result has, although the pass has ignored them.
    pub(super) fn redundant_marks(&self, plain: &Pass<T>) -> Vec<usize> {
        match (self.check, &plain.result) {
            (Check::Result(view), Ok(value)) if view(value).has_null_some() => {
                let marks = sorted(plain.seen.marks.clone());
                compare(self.message, view(value), None, &marks).map(|it| it.confirmed).unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }

    fn round_trips(&self, pass: &Pass<T>, marks: &[usize]) -> bool {
        let (Check::Result(view), Ok(value)) = (self.check, &pass.result) else { return false };
        compare(self.message, view(value), None, marks).is_some_and(|it| it.is_equal && it.confirmed == marks)
    }
}

fn sorted(mut offsets: Vec<usize>) -> Vec<usize> {
    offsets.sort_unstable();
    offsets.dedup();
    offsets
}
