//! Decodes `Some(None)` and similar values so that the receiving type gets the `Some`, or fails.
//!
//! `Some` is written as its content, so `Some(None)` needs an extra byte, a *mark*, before its nil. The first attempt to decode a message
//! ignores all marks, and reads plain nil as JSON would. A mark stays ignored if that result has its `Some` anyway, as with JSON's idiom of
//! a `deserialize_with` that adds the `Some`.
//!
//! For the remaining marks the message is decoded again, and the type must accept the `Some`. In a partial update, `Some(None)` erases a
//! field and `None` leaves it unchanged, so a type such as `Option<u32>` gets an error and not `None`.
use serde::de::Visitor;

use super::{
    Check, Decoder, Result,
    passes::{Hints, NO_HINTS, Pass, Passes, without},
};
use crate::{compare::compare, error::Cause};

impl<'de> Decoder<'de> {
    /// Visits a nil that is preceded by a `Some` marker, as in `Some(None)`. The visitor gets plain nil if this decoding attempt ignores
    /// the marker.
    ///
    /// `is_untyped` says that the visitor has called `deserialize_any`, as serde does for `flatten` and `untagged`.
    #[cold]
    pub(super) fn marked<V: Visitor<'de>>(&mut self, is_untyped: bool, visitor: V) -> Result<V::Value> {
        let (offset, marked) = (self.offset_of(self.position()), self.reader.rest);
        // Consume all consecutive `Some` markers, and the nil after them.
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

impl<'t> Passes<'_, 't> {
    /// Decodes the message again if it has values such as `Some(None)` whose `Some` the attempt `plain` has lost. That attempt has read
    /// each of them as plain nil.
    pub(super) fn with_marks(&self, mut plain: Pass<'t>) -> Pass<'t> {
        if plain.seen.marks.is_empty() || plain.is_too_large() {
            return plain;
        }
        if plain.result.is_err() {
            // The failure may come from reading `Some(None)` as `None`: a type may refuse a partial update in which all fields are `None`.
            // So try again with every `Some`.
            let marked = self.with_offers(self.run(Hints { ignored_marks: Some(Vec::new()), ..NO_HINTS.clone() }));
            let untyped = marked.seen.untyped_marks.clone();
            return if marked.result.is_ok() { self.unless_lost(marked, None, &untyped) } else { plain };
        }
        let redundant = self.redundant_marks(&plain);
        let untyped = without(&plain.seen.untyped_marks, &redundant);
        let mut ignored = [&redundant[..], &untyped].concat();
        ignored.sort_unstable();
        plain.hints.ignored_marks = Some(ignored);
        // First restore the `Some` only where the type has asked for an `Option` directly. If it is refused there, the error has an exact
        // path, unlike under `flatten` or `untagged`, where serde buffers the input.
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

    /// Turns a decoding attempt into an error if it may have lost the `Some` of a value such as `Some(None)`.
    ///
    /// `untyped` has the offsets of the `Some` markers that were read by `deserialize_any`. `baseline` is an attempt that has ignored them.
    ///
    /// An untagged enum and a flattened `Option` discard an error, and give another variant or `None`. So an error that `baseline` did not
    /// have counts as a loss, unless the serialized result has every `Some`.
    fn unless_lost(&self, pass: Pass<'t>, baseline: Option<&Pass<'t>>, untyped: &[usize]) -> Pass<'t> {
        let harmless_refusals = baseline.map_or(0, |baseline| baseline.seen.refusals.count);
        let cleared = match (&pass.result, self.target.check()) {
            (Err(error), _) if error.is_too_large() => return pass,
            // Decoding has failed before it reached these `Some` markers, so they are not the cause.
            (Err(_), _) => without(untyped, &pass.seen.marks),
            _ if pass.seen.refusals.count <= harmless_refusals => return pass,
            // The other type has discarded the same errors, and its result was verified.
            (Ok(_), Check::Like(offers)) if offers().refusal_trace == pass.seen.refusals.trace => return pass,
            (Ok(value), Check::Result) => {
                let baseline = baseline.and_then(|baseline| baseline.result.as_ref().ok()).map(|value| value.view());
                // An untagged enum's variant that keeps every `Some(None)` but drops another field has lost data too, so it is not
                // accepted.
                let comparison = compare(self.message, value.view(), baseline, untyped);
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

    /// Returns the ascending offsets of the `Some` markers (as in `Some(None)`) that the type does not need.
    ///
    /// The attempt `plain` has read them as plain nil, and its result has the `Some` anyway, for example from a `deserialize_with`.
    pub(super) fn redundant_marks(&self, plain: &Pass<'t>) -> Vec<usize> {
        match (self.target.check(), &plain.result) {
            (Check::Result, Ok(value)) if value.view().counts(true).null_some > 0 => {
                compare(self.message, value.view(), None, &plain.seen.marks).map(|it| it.confirmed).unwrap_or_default()
            }
            (Check::Like(offers), _) => offers().ignored_marks,
            _ => Vec::new(),
        }
    }
}
