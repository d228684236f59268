//! Gives a type the `Some` around a nil, if it can take it.
//!
//! `Some` is written as its content, so `Some(None)` needs a *mark* before its nil. The first passes ignore all marks, and give what JSON
//! gives. A mark stays ignored if that result has its `Some` anyway, as with JSON's idiom of a `deserialize_with` that adds one.
//!
//! The next pass follows the other marks. Where a visitor then fails, as for `Option<u32>`, all visitors of its type get `None`. serde's
//! buffer hides that failure, and may pick another variant instead. So a mark in the buffer is followed only if no more is refused with
//! it than without it, or if the message then round-trips.
use std::any::type_name;

use serde::de::{DeserializeOwned, Visitor};

use super::{
    Decoder, Result,
    passes::{Check, Hints, NO_HINTS, PROBES_MAX, Pass, Passes, without},
};
use crate::compare::compare;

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
        let mut ignored = sorted([&redundant[..], &untyped].concat());
        let mut best = plain;
        let run =
            |earlier: &Pass<T>, ignored| self.run(Hints { ignored_marks: Some(ignored), ..earlier.hints.clone() });
        if ignored.len() < best.seen.marks.len() {
            let typed = run(&best, ignored.clone());
            if typed.result.is_ok() || typed.is_too_large() {
                best = typed;
            }
        }
        // First all marks of the buffer together, and then each alone.
        let each = untyped.chunks(1).filter(|_| (2..=PROBES_MAX).contains(&untyped.len()));
        for marks in [&untyped[..]].into_iter().chain(each) {
            let others = without(&ignored, marks);
            if best.result.is_err() || others.len() == ignored.len() {
                break;
            }
            let next = run(&best, others.clone());
            let is_harmless = next.seen.refusals.count <= best.seen.refusals.count;
            if next.is_too_large() || next.result.is_ok() && (is_harmless || self.round_trips(&next, marks)) {
                (best, ignored) = (next, others);
            }
        }
        best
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
