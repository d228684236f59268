//! Gives a type the `Some` around a nil, or fails.
//!
//! `Some` is written as its content, so `Some(None)` needs a *mark* before its nil. The first pass ignores all marks, as JSON would. A
//! mark stays ignored if that result has its `Some` anyway, as with JSON's idiom of a `deserialize_with` that adds the `Some`.
//!
//! The type must take every other mark. In a patch, `Some(None)` erases a field and `None` leaves it unchanged, so a type such as
//! `Option<u32>` gets an error and not `None`.
use serde::de::{DeserializeOwned, Visitor};

use super::{
    Decoder, Result,
    passes::{Check, Hints, NO_HINTS, Pass, Passes, without},
};
use crate::{compare::compare, error::Cause};

impl<'de> Decoder<'de> {
    /// Visits a marked nil. `is_untyped` says that the visitor has not asked for an `Option`, and so may be serde's buffer.
    #[cold]
    pub(super) fn marked<V: Visitor<'de>>(&mut self, is_untyped: bool, visitor: V) -> Result<V::Value> {
        let (offset, marked) = (self.offset_of(self.position()), self.reader.rest);
        // This reads all marks and their nil.
        self.reader.head()?;
        self.seen().marks.push(offset);
        self.seen().untyped_marks.extend(is_untyped.then_some(offset));
        if self.hints.ignored_marks.as_ref().is_none_or(|ignored| ignored.binary_search(&offset).is_ok()) {
            return if is_untyped { visitor.visit_unit() } else { visitor.visit_none() };
        }
        self.reader.rest = &marked[1..];
        self.budget.charge_mark()?;
        self.within(|decoder| visitor.visit_some(decoder).map_err(|_| Cause::RefusedSome.into()))
    }
}

impl<T: DeserializeOwned> Passes<'_, T> {
    /// Decodes the message with the marks that the pass `plain` has ignored.
    pub(super) fn with_marks(&self, mut plain: Pass<T>) -> Pass<T> {
        if plain.seen.marks.is_empty() || plain.is_too_large() {
            return plain;
        }
        if plain.result.is_err() {
            // A type may validate its fields, and refuse a patch in which all of them are `None`.
            let marked = self.with_offers(self.run(Hints { ignored_marks: Some(Vec::new()), ..NO_HINTS.clone() }));
            let untyped = marked.seen.untyped_marks.clone();
            return if marked.result.is_ok() { self.unless_lost(marked, None, &untyped) } else { plain };
        }
        let redundant = self.redundant_marks(&plain);
        let untyped = without(&plain.seen.untyped_marks, &redundant);
        let mut ignored = [&redundant[..], &untyped].concat();
        ignored.sort_unstable();
        plain.hints.ignored_marks = Some(ignored);
        // First follow only the marks outside serde's buffer, whose refusal is an error with an exact path.
        let typed = if redundant.len() + untyped.len() < plain.seen.marks.len() {
            drop(plain.result);
            self.run(plain.hints)
        } else {
            plain
        };
        if untyped.is_empty() || typed.result.is_err() {
            return typed;
        }
        let all = self.run(Hints { ignored_marks: Some(redundant), ..typed.hints.clone() });
        self.unless_lost(all, Some(&typed), &untyped)
    }

    /// Fails a pass that may have lost one of the `untyped` marks. The `baseline` is a pass that has ignored them.
    ///
    /// An untagged enum and a flattened `Option` discard a refusal, and give another variant or `None`. So an additional refusal counts
    /// as a loss, unless the result shows every mark.
    fn unless_lost(&self, pass: Pass<T>, baseline: Option<&Pass<T>>, untyped: &[usize]) -> Pass<T> {
        let harmless_refusals = baseline.map_or(0, |baseline| baseline.seen.refusals.count);
        let cleared = match (&pass.result, self.check) {
            (Err(error), _) if error.is_too_large() => return pass,
            // The decoder has stopped before it reached these marks.
            (Err(_), _) => without(untyped, &pass.seen.marks),
            _ if pass.seen.refusals.count <= harmless_refusals => return pass,
            (Ok(value), Check::Result(view)) => {
                let baseline = baseline.and_then(|baseline| baseline.result.as_ref().ok()).map(view);
                // A variant that has every mark but drops another field is no better than one that lacks a mark.
                let comparison = compare(self.message, view(value), baseline, untyped);
                comparison
                    .filter(|it| it.is_consistent || it.confirmed != untyped)
                    .map(|it| it.confirmed)
                    .unwrap_or_default()
            }
            _ => Vec::new(),
        };
        let lost = without(untyped, &cleared);
        if lost.is_empty() { pass } else { self.failed(Cause::RefusedSome, lost, pass) }
    }

    /// Returns the ascending offsets of the marks whose `Some` the result has, although the pass has ignored them.
    pub(super) fn redundant_marks(&self, plain: &Pass<T>) -> Vec<usize> {
        match (self.check, &plain.result) {
            (Check::Result(view), Ok(value)) if view(value).has_null_some() => {
                compare(self.message, view(value), None, &plain.seen.marks).map(|it| it.confirmed).unwrap_or_default()
            }
            (Check::Like(offers), _) => offers().ignored_marks,
            _ => Vec::new(),
        }
    }
}
