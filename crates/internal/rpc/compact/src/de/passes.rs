//! Decodes a message again if the first attempt shows that its type expects some value in another form. Each attempt is a *pass*.
//!
//! A visitor is consumed by the first value that it is given, and serde's buffer for `tag`, `untagged` and `flatten` hides the type behind
//! it. So the decoder cannot ask what a type expects. It first *offers* byte strings and numeric keys as they were sent, although JSON has
//! lists and strings there: a list takes 32 times the memory, and the buffer cannot parse a string into a numeric key.
//!
//! A type can misread an offer. A `String` accepts bytes that are UTF-8, a struct takes a number for the position of a field, and a
//! flattened `Option` turns an error into `None`. So an offer stands only if the result has the same value at the same path. Every other
//! offer is *withdrawn*: the next pass gives the type what JSON has there.
use serde::de::DeserializeOwned;

use super::{Budget, Decoder, Result};
use crate::{
    appendix::{Alternative, Opened, Substitution},
    compare::compare,
    error::{Cause, Refusals},
    places,
    reader::PRECISE_NUMBER,
    ser::{Reencode, Tuples},
    table::Table,
};

/// Length up to which a byte string that is no text may be taken for an ID or a hash.
const ID_BYTES_MAX: usize = 1024;

/// How the decoder finds out whether a `T` has read the offered byte strings, keys and marks correctly.
pub(crate) enum Check<'a, T> {
    /// The result is serialized, and compared with the message.
    Result(fn(&T) -> &dyn Reencode),
    /// The type has no `Serialize`, so it gets the same offers as another reader of the message that has, such as a layer's handler.
    Like(&'a dyn Fn() -> Offers),
    /// The type has no `Serialize`.
    None,
}

/// The byte strings and keys of a message that serde's buffer gets as they were sent. It gets the others as lists and strings, as in JSON.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Offers {
    /// Ascending offsets in the message's value. `None` stands for all.
    pub(super) bytes: Option<Vec<usize>>,
    pub(super) keys: Option<Vec<usize>>,
    /// For each alternative, whether the type reads it without the buffer.
    pub(crate) direct: Vec<bool>,
    /// The ascending offsets of the marks whose `Some` the type adds by itself.
    pub(super) ignored_marks: Vec<usize>,
}

/// Identifies the visitor of a struct, by the address of its fields and by its type.
pub(super) type StructVisitor = (usize, &'static str);

/// The settings of one pass. They record what earlier passes have shown about the type.
#[derive(Clone)]
pub(super) struct Hints {
    pub(super) offers: Offers,
    pub(super) key_form: KeyForm,
    /// The offers at these ascending offsets are replaced by [`UNFIT`](crate::error::UNFIT), so that each type's error says what it
    /// expects.
    pub(super) unfit: Vec<usize>,
    /// Each offered byte string that is UTF-8 is replaced by invalid UTF-8, so that a `String` which would accept it reports an error.
    pub(super) spoils_utf8: bool,
    /// Each offered byte string for which [`is_blob`] holds is an empty list.
    pub(super) empties_blobs: bool,
    /// A number of arbitrary precision becomes an `f64`.
    pub(super) rounds_numbers: bool,
    /// A number that is not negative goes to `visit_u64`, whichever type was asked for, as in JSON.
    pub(super) prefers_unsigned: bool,
    /// The visitors that accept a struct only as a list. They were written for formats such as bincode.
    pub(super) by_position: Vec<StructVisitor>,
    /// Derived structs are matched by name even where the faster match by position is possible, so that an error reports its true cause.
    pub(super) names_fields: bool,
    /// The ascending offsets of the [marks](super::marks) that are read as nil. `None` stands for all.
    pub(super) ignored_marks: Option<Vec<usize>>,
}

/// The hints of a first pass.
pub(super) static NO_HINTS: Hints = Hints {
    offers: Offers { bytes: None, keys: None, direct: Vec::new(), ignored_marks: Vec::new() },
    key_form: KeyForm::AsSent,
    unfit: Vec::new(),
    spoils_utf8: false,
    empties_blobs: false,
    rounds_numbers: false,
    prefers_unsigned: false,
    by_position: Vec::new(),
    names_fields: false,
    ignored_marks: None,
};

/// How a key is offered. A *small* key is one that could be the position of a field or a variant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyForm {
    AsSent,
    /// The entry of a small key is passed twice. A map accepts that, but a struct or an enum that takes the key for a position reports an
    /// error.
    Twice,
    /// A small key is a `u32`, which serde's buffer takes neither for a position nor for a key of a flattened map.
    U32,
    /// An unsigned key is an `i64`, so that its refusal differs from the refusal of an unsigned value.
    Signed,
}

/// What the decoder has passed to visitors during one pass, and what they have refused.
#[derive(Default)]
pub(super) struct Seen {
    /// The offsets of the offered byte strings.
    bytes: Vec<usize>,
    /// The offsets of the offered byte strings for which [`is_blob`] holds.
    blobs: Vec<usize>,
    /// The offsets of the offered keys.
    pub(super) keys: Vec<usize>,
    /// The [kinds](crate::error::scalar_kind) that these keys have in the form [`KeyForm::Signed`].
    pub(super) key_kinds: u8,
    pub(super) has_small_key: bool,
    /// A number of arbitrary precision has gone to a visitor that may have taken it for an object.
    pub(super) has_unknown_number: bool,
    /// A visitor has refused a record with exactly its fields, without looking at any of them.
    pub(super) refuses_map: Option<StructVisitor>,
    /// The offsets of the marks.
    pub(super) marks: Vec<usize>,
    /// The offsets of the marks that a visitor has read without asking for an `Option`, as serde's buffer does.
    pub(super) untyped_marks: Vec<usize>,
    pub(super) refusals: Refusals,
    has_asked: bool,
}

/// Returns true for a byte string that no type can mistake, because it is neither UTF-8 nor as short as an ID.
pub(super) fn is_blob(bytes: &[u8]) -> bool {
    bytes.len() > ID_BYTES_MAX && str::from_utf8(bytes).is_err()
}

impl Seen {
    pub(super) fn note_bytes(&mut self, offset: usize, bytes: &[u8]) {
        self.bytes.push(offset);
        if is_blob(bytes) {
            self.blobs.push(offset);
        }
    }

    /// Returns the offsets of the byte strings that need no check, because no type can misread them and no type has refused a byte string.
    fn certain_bytes(&self) -> &[usize] {
        if self.refusals.bytes > 0 { &[] } else { &self.blobs }
    }

    /// Returns true if a successful first pass may have given a wrong value.
    #[inline]
    fn needs_check(&self) -> bool {
        !self.is_certain() || self.has_unknown_number || !self.marks.is_empty()
    }

    #[inline]
    fn is_certain(&self) -> bool {
        self.keys.is_empty() && self.certain_bytes().len() == self.bytes.len()
    }
}

/// What every pass reads.
#[derive(Clone, Copy)]
pub(super) struct Input<'de> {
    pub(super) value: &'de [u8],
    pub(super) table: &'de [u8],
    /// The parts of `value` that have their binary representation, in order.
    pub(super) binary: &'de [Substitution],
    pub(super) budget: Budget,
}

pub(crate) struct Decoded<T> {
    pub(crate) result: Result<T>,
    /// The type has asked whether the format is human-readable.
    pub(crate) has_asked: bool,
    /// For each chosen alternative, whether the type has asked there. serde's buffer does not ask.
    pub(crate) asked_at: Vec<bool>,
    /// For each chosen alternative, whether serde's buffer may have got it.
    pub(crate) buffered_at: Vec<bool>,
    pub(crate) refusals: Refusals,
    pub(crate) offers: Offers,
}

/// Decodes a message with these alternatives in their places.
#[inline]
pub(crate) fn read<T: DeserializeOwned>(
    message: &Opened<'_>,
    chosen: &[Alternative<'_>],
    budget: Budget,
    check: &Check<'_, T>,
) -> Decoded<T> {
    let substituted = (!chosen.is_empty()).then(|| message.substituted(chosen));
    let (value, binary) = substituted.as_ref().map_or((message.value, &[][..]), |(value, binary)| (value, binary));
    let input = Input { value, table: message.table, binary, budget };
    let mut pass = Pass::run(input, NO_HINTS.clone());
    if pass.result.is_err() || pass.seen.needs_check() {
        pass = Passes { message, input, check }.after(pass);
    }
    Decoded {
        result: pass.result,
        has_asked: pass.seen.has_asked,
        asked_at: binary.iter().map(|part| part.is_asked.get()).collect(),
        buffered_at: binary.iter().map(|part| part.is_untyped.get() && !part.is_asked.get()).collect(),
        refusals: pass.seen.refusals,
        offers: Offers {
            bytes: Some(pass.seen.bytes),
            ignored_marks: pass.hints.ignored_marks.unwrap_or_default(),
            ..pass.hints.offers
        },
    }
}

/// As [`read`] without alternatives, but returns only the result. Collecting the other findings would cost more than decoding a small
/// value.
#[inline]
pub(crate) fn read_plain<T: DeserializeOwned>(message: &Opened<'_>, budget: Budget, check: &Check<'_, T>) -> Result<T> {
    let input = Input { value: message.value, table: message.table, binary: &[], budget };
    let mut decoder = Decoder::new(input, &NO_HINTS);
    let mut result = decoder.pass();
    if result.is_err() || decoder.seen.as_deref().is_some_and(Seen::needs_check) {
        let first = Pass { result, hints: NO_HINTS.clone(), seen: decoder.take_seen() };
        result = Passes { message, input: decoder.input, check }.after(first).result;
    }
    result
}

/// Returns the ascending offsets of the marks that a `T` does not need, because it reads the same value without them.
pub(crate) fn redundant_marks<T: DeserializeOwned>(message: &Opened<'_>, check: &Check<'_, T>) -> Vec<usize> {
    let input = Input { value: message.value, table: message.table, binary: &[], budget: Budget::of_reply(usize::MAX) };
    let passes = Passes { message, input, check };
    passes.redundant_marks(&passes.with_offers(passes.run(NO_HINTS.clone())))
}

impl Decoder<'_> {
    /// Reads the table, and decodes the whole value.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn pass<T: DeserializeOwned>(&mut self) -> Result<T> {
        if !self.input.table.is_empty() {
            self.reader.shapes = Table::read(self.input.table, &mut self.budget)?;
        }
        // A `Deserialize` may decode another message, whose refusals must not mix with these.
        let outer = Refusals::take();
        let result = T::deserialize(&mut *self);
        if let Some(refusals) = Refusals::take() {
            self.seen().refusals = refusals;
        }
        if let Some(outer) = outer {
            outer.store();
        }
        self.reader.shapes.give_back();
        // A type may have turned the budget's error into a text, or into a default value.
        if self.budget.is_exceeded() {
            return Err(Cause::TooLarge.into());
        }
        match self.reader.rest.len() {
            more @ 1.. if result.is_ok() => Err(Cause::Trailing(more).into()),
            _ => result,
        }
    }

    fn take_seen(&mut self) -> Seen {
        Seen { has_asked: self.has_asked.get(), ..self.seen.take().map_or_else(Seen::default, |seen| *seen) }
    }
}

pub(super) struct Pass<T> {
    pub(super) result: Result<T>,
    pub(super) hints: Hints,
    pub(super) seen: Seen,
}

impl<T: DeserializeOwned> Pass<T> {
    fn run(input: Input<'_>, hints: Hints) -> Self {
        let mut decoder = Decoder::new(input, &hints);
        let (result, seen) = (decoder.pass(), decoder.take_seen());
        Self { result, hints, seen }
    }

    pub(super) fn is_too_large(&self) -> bool {
        self.result.as_ref().is_err_and(|error| error.is_too_large())
    }
}

/// Runs the passes after the first. Their number is limited: each pass adds a hint, a program has only so many visitors, and each kind of
/// offer is withdrawn at most twice.
pub(super) struct Passes<'a, T> {
    pub(super) message: &'a Opened<'a>,
    input: Input<'a>,
    pub(super) check: &'a Check<'a, T>,
}

impl<T: DeserializeOwned> Passes<'_, T> {
    #[cold]
    fn after(&self, first: Pass<T>) -> Pass<T> {
        self.with_marks(self.with_offers(first))
    }

    /// Decides which byte strings and keys the type gets as they are.
    pub(super) fn with_offers(&self, first: Pass<T>) -> Pass<T> {
        let pass = self.until_decoded(first);
        if pass.result.is_err() {
            return pass;
        }
        match self.check {
            Check::Result(view) => self.until_confirmed(pass, *view),
            Check::Like(offers) => {
                let alike = self.until_decoded(self.run(Hints { offers: offers(), ..pass.hints.clone() }));
                if alike.result.is_ok() { self.without_positions(alike) } else { self.unchecked(pass) }
            }
            Check::None => self.unchecked(pass),
        }
    }

    pub(super) fn run(&self, hints: Hints) -> Pass<T> {
        Pass::run(self.input, hints)
    }

    /// Repeats a failed pass with one more hint each time, until the type decodes the message or no hint is left to try.
    fn until_decoded(&self, mut pass: Pass<T>) -> Pass<T> {
        let mut with_numeric_keys = None;
        while !pass.is_too_large() {
            let Pass { result, hints, seen } = &mut pass;
            if let Some(visitor) = seen.refuses_map.filter(|it| result.is_err() && !hints.by_position.contains(it)) {
                hints.by_position.push(visitor);
            } else if seen.has_unknown_number && !self.has_precise_number(result) {
                hints.rounds_numbers = true;
            } else if result.is_ok() {
                break;
            } else if !seen.bytes.is_empty() {
                hints.offers.bytes = Some(Vec::new());
            } else if seen.refusals.signed && !hints.prefers_unsigned {
                hints.prefers_unsigned = true;
            } else if !seen.keys.is_empty() {
                hints.offers.keys = Some(Vec::new());
                with_numeric_keys = result.as_ref().err().map(ToString::to_string);
            } else if !hints.names_fields && !self.input.table.is_empty() {
                hints.names_fields = true;
            } else {
                break;
            }
            drop(pass.result);
            pass = self.run(pass.hints);
        }
        if pass.hints.offers.keys.is_some() {
            pass.result = pass.result.map_err(|error| error.with_keys_as_text(with_numeric_keys));
        }
        pass
    }

    fn has_precise_number(&self, result: &Result<T>) -> bool {
        let (Check::Result(view), Ok(value)) = (self.check, result) else { return false };
        let (message, name) = (view(value).reencode(Tuples::Plain).unwrap_or_default(), PRECISE_NUMBER.as_bytes());
        Opened::of(&message).is_ok_and(|message| message.table.windows(name.len()).any(|window| window == name))
    }

    /// Withdraws offers and decodes again, until the result has every remaining offer at the same path as the message.
    fn until_confirmed(&self, mut pass: Pass<T>, view: fn(&T) -> &dyn Reencode) -> Pass<T> {
        while let Pass { result: Ok(value), hints, seen } = &mut pass
            && !seen.is_certain()
        {
            let mut offered = [&seen.bytes[..], &seen.keys].concat();
            offered.sort_unstable();
            let comparison = compare(self.message, view(value), None, &offered);
            let (is_equal, confirmed) = comparison.map(|it| (it.is_equal, it.confirmed)).unwrap_or_default();
            // Withdraw byte strings before keys. Most types also read bytes from a list, but a numeric key cannot be read from a string.
            if withdraw(&mut hints.offers.bytes, &seen.bytes, &[&confirmed, seen.certain_bytes()])
                || withdraw(&mut hints.offers.keys, &seen.keys, &[&confirmed])
            {
                drop(pass.result);
                pass = self.until_decoded(self.run(pass.hints));
                continue;
            }
            if seen.keys.is_empty() {
                break;
            }
            // The keys have arrived, but an untagged enum may have another variant that parses them from strings.
            let offers = Offers { keys: Some(Vec::new()), ..hints.offers.clone() };
            let as_text = self.run(Hints { offers, ..hints.clone() });
            let baseline = as_text.result.as_ref().ok().map(view);
            let parsed = baseline.and_then(|baseline| compare(self.message, baseline, None, &seen.keys));
            // JSON's reading wins if it has every key too, or if the variant that takes numbers lacks some other field.
            if parsed.as_ref().is_some_and(|it| it.confirmed == seen.keys && (it.is_equal || !is_equal))
                || baseline.is_some()
                    && !is_equal
                    && !compare(self.message, view(value), baseline, &[]).is_some_and(|it| it.is_consistent)
            {
                pass = as_text;
                continue;
            }
            drop(as_text);
            // Another map needs its numbers, so that pass has not shown what the refusing type would make of strings.
            if parsed.is_none_or(|it| !it.confirmed.is_empty()) && self.has_refused_key(&pass) {
                return self.failed(Cause::MixedKeys, pass.seen.keys.clone(), pass);
            }
            break;
        }
        pass
    }

    /// Checks the offers to a type without `Serialize`. The result cannot be compared with the message, so the only evidence is the errors
    /// that types create, even if an untagged enum or a flattened `Option` then discards them.
    fn unchecked(&self, pass: Pass<T>) -> Pass<T> {
        let pass = self.with_wanted_blobs(self.without_positions(self.with_wanted_keys(pass)));
        if pass.result.is_err() || pass.seen.blobs.len() == pass.seen.bytes.len() {
            return pass;
        }
        // A byte string that could be mistaken becomes a list, provided that the type reads one.
        let offers = Offers { bytes: Some(pass.seen.certain_bytes().to_vec()), ..pass.hints.offers.clone() };
        let listed = self.run(Hints { offers, ..pass.hints.clone() });
        if listed.result.is_ok() {
            return self.without_positions(listed);
        }
        // The type needs byte strings, so check that no `String` has accepted one. A `String` in a variant that is rejected anyway only
        // changes which error occurs, and not the number of errors.
        let spoiled = self.run(Hints { spoils_utf8: true, ..pass.hints.clone() }).seen.refusals;
        if spoiled.not_utf8 > pass.seen.refusals.not_utf8 && spoiled.count > pass.seen.refusals.count {
            return self.failed(Cause::BytesAsText, without(&pass.seen.bytes, &pass.seen.blobs), pass);
        }
        pass
    }

    /// Returns true if a type that wants a string may have refused an offered key. An untagged enum then takes a later variant, and a
    /// flattened `Option` becomes `None`.
    fn has_refused_key(&self, pass: &Pass<T>) -> bool {
        if pass.seen.keys.is_empty() || pass.seen.refusals.scalar_kinds == 0 {
            return false;
        }
        // The refused number may have been a value and not a key. In this pass, only keys are signed without being negative.
        let probe = self.run(Hints { key_form: KeyForm::Signed, ..pass.hints.clone() });
        probe.result.is_err() || probe.seen.refusals.scalar_kinds & probe.seen.key_kinds != 0
    }

    /// Returns true if a type that takes a list has refused a long byte string.
    fn has_refused_blob(&self, pass: &Pass<T>) -> bool {
        if pass.seen.blobs.is_empty() || pass.seen.refusals.bytes == 0 {
            return false;
        }
        // Empty lists stand in for the real lists, which could exceed the budget.
        let probe = self.run(Hints { empties_blobs: true, ..pass.hints.clone() });
        probe.seen.refusals.count < pass.seen.refusals.count
    }

    /// Returns true if every type that gets one of these offers wants a string or a list in its place.
    fn wants_only_json(&self, hints: &Hints, offers: &[usize]) -> bool {
        let Pass { result, seen, .. } = self.run(Hints { unfit: offers.to_vec(), ..hints.clone() });
        result.is_ok() && !seen.refusals.unfit_for_other
    }

    /// Withdraws all keys if a type has refused one, or fails if another type may need a key as it was sent.
    fn with_wanted_keys(&self, mut pass: Pass<T>) -> Pass<T> {
        if !self.has_refused_key(&pass) {
            return pass;
        }
        if !self.wants_only_json(&pass.hints, &pass.seen.keys) {
            return self.failed(Cause::MixedKeys, pass.seen.keys.clone(), pass);
        }
        pass.hints.offers.keys = Some(Vec::new());
        self.until_decoded(self.run(pass.hints))
    }

    /// Withdraws all long byte strings if a type has refused one, or fails if another type may need one as it was sent.
    fn with_wanted_blobs(&self, mut pass: Pass<T>) -> Pass<T> {
        if pass.result.is_err() || !self.has_refused_blob(&pass) {
            return pass;
        }
        if !self.wants_only_json(&pass.hints, &pass.seen.blobs) {
            return self.failed(Cause::MixedBytes, pass.seen.blobs.clone(), pass);
        }
        pass.hints.offers.bytes = Some(without(&pass.seen.bytes, &pass.seen.blobs));
        self.without_positions(self.run(pass.hints))
    }

    /// Replaces the result of a pass by an error about the values at these offsets.
    pub(super) fn failed(&self, cause: Cause, offsets: Vec<usize>, pass: Pass<T>) -> Pass<T> {
        Pass { result: Err(places::error(cause, self.message, offsets)), ..pass }
    }

    /// Detects whether a numeric key has selected a field or a variant by its position. If so, decodes again with keys that cannot do that.
    fn without_positions(&self, pass: Pass<T>) -> Pass<T> {
        let takes_positions = pass.seen.has_small_key && pass.result.is_ok() && {
            let probe = self.run(Hints { key_form: KeyForm::Twice, ..pass.hints.clone() });
            probe.seen.refusals.repeated_key || probe.is_too_large()
        };
        if !takes_positions {
            return pass;
        }
        self.until_decoded(self.run(Hints { key_form: KeyForm::U32, ..pass.hints }))
    }
}

pub(super) fn without(offered: &[usize], withdrawn: &[usize]) -> Vec<usize> {
    offered.iter().copied().filter(|offset| withdrawn.binary_search(offset).is_err()).collect()
}

/// Returns false if all that was `offered` is `confirmed`. Otherwise limits `offers` to the confirmed ones, or to none
/// if they were limited before.
fn withdraw(offers: &mut Option<Vec<usize>>, offered: &[usize], confirmed: &[&[usize]]) -> bool {
    let is_confirmed = |offset: &usize| confirmed.iter().any(|list| list.binary_search(offset).is_ok());
    if offered.iter().all(is_confirmed) {
        return false;
    }
    *offers = Some(if offers.is_none() { offered.iter().copied().filter(is_confirmed).collect() } else { Vec::new() });
    true
}
