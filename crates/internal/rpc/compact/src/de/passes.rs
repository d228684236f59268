//! Decodes a value again where a pass shows that its type wants something else than it was offered.
//!
//! A visitor is used up by the first thing that it is given, and serde's buffer for `tag`, `untagged` and `flatten` hides
//! the type behind it. So a decoder cannot ask. It first *offers* byte strings and numeric keys as they are, although
//! JSON has lists and strings there: a list takes 32 times the memory, and the buffer does not parse a key.
//!
//! A type can mistake an offer. A `String` takes bytes that are UTF-8, a struct takes a number for the position of a
//! field, and a flattened `Option` turns an error into `None`. So an offer stands only if the result has the same value
//! at the same path. Every other offer is withdrawn, and the next pass gives the type what JSON has there.
use std::collections::BTreeMap;

use serde::de::DeserializeOwned;

use super::{Budget, Decoder, Result};
use crate::{
    appendix::{Alternative, Opened, Substitution},
    compare::compare,
    error::{Cause, Refusals},
    reader::PRECISE_NUMBER,
    ser::{Reencode, Tuples},
    table::Table,
};

/// Length up to which a byte string that is no text may be taken for an ID or a hash.
const ID_BYTES_MAX: usize = 1024;

/// Most maps, most byte strings and most marks that get a pass of their own to show what their types want.
pub(super) const PROBES_MAX: usize = 32;

/// How the offers to a `T` are checked.
pub(crate) enum Check<'a, T> {
    /// The result is serialized, and compared with the message.
    Result(fn(&T) -> &dyn Reencode),
    /// The type has no `Serialize`, but another reader of the same message has.
    Like(&'a dyn Fn() -> Offers),
    /// The type has no `Serialize`.
    None,
}

/// The byte strings and keys of a message that serde's buffer gets as they are. It gets the others as in JSON.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Offers {
    /// Ascending offsets in the message's value. `None` stands for all.
    pub(super) bytes: Option<Vec<usize>>,
    pub(super) keys: Option<Vec<usize>>,
    /// For each alternative, whether the type reads it without the buffer.
    pub(crate) direct: Vec<bool>,
}

/// Identifies the visitor of a struct, by the address of its fields and by its type.
pub(super) type StructVisitor = (usize, &'static str);

/// What earlier passes have shown.
#[derive(Clone)]
pub(super) struct Hints {
    pub(super) offers: Offers,
    pub(super) key_form: KeyForm,
    /// The offers at these ascending offsets are [`UNFIT`](crate::error::UNFIT), so that each type's error says what it wants.
    pub(super) unfit: Vec<usize>,
    /// No offered byte string is UTF-8, so that a string refuses it.
    pub(super) spoils_utf8: bool,
    /// A number of arbitrary precision becomes an `f64`.
    pub(super) rounds_numbers: bool,
    /// A number that is not negative goes to `visit_u64`, whichever type was asked for, as in JSON.
    pub(super) prefers_unsigned: bool,
    /// These visitors take no map. They were written for formats such as bincode.
    pub(super) by_position: Vec<StructVisitor>,
    /// Derived structs get the names of their fields even where positions would do, so that an error has its true cause.
    pub(super) names_fields: bool,
    /// The ascending offsets of the [marks](super::marks) that are read as nil. `None` stands for all.
    pub(super) ignored_marks: Option<Vec<usize>>,
    /// The types of the visitors that cannot take `Some` of nil.
    pub(super) without_marks: Vec<&'static str>,
}

/// The hints of a first pass.
pub(super) static NO_HINTS: Hints = Hints {
    offers: Offers { bytes: None, keys: None, direct: Vec::new() },
    key_form: KeyForm::AsSent,
    unfit: Vec::new(),
    spoils_utf8: false,
    rounds_numbers: false,
    prefers_unsigned: false,
    by_position: Vec::new(),
    names_fields: false,
    ignored_marks: None,
    without_marks: Vec::new(),
};

/// How a key is offered. A *small* key is one that could be the position of a field or a variant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyForm {
    AsSent,
    /// A small key's entry comes twice. A map accepts that, and a struct or an enum refuses it.
    Twice,
    /// A small key is a `u32`, which serde's buffer takes neither for a position nor for a key of a flattened map.
    U32,
}

/// What visitors have got in one pass.
#[derive(Default)]
pub(super) struct Seen {
    /// The offsets of the offered byte strings.
    bytes: Vec<usize>,
    /// Those among them that are neither UTF-8 nor as short as an ID.
    blobs: Vec<usize>,
    /// The offsets of the offered keys.
    pub(super) keys: Vec<usize>,
    /// For each of these keys, the map that contains it.
    pub(super) maps: Vec<usize>,
    pub(super) has_small_key: bool,
    /// A number of arbitrary precision has gone to a visitor that may have taken it for an object.
    pub(super) has_unknown_number: bool,
    /// A visitor has refused a record with exactly its fields, without looking at any of them.
    pub(super) refuses_map: Option<StructVisitor>,
    /// The offsets of the marks.
    pub(super) marks: Vec<usize>,
    /// Those among them that a visitor has met without asking for an `Option`.
    pub(super) untyped_marks: Vec<usize>,
    /// The type of the first visitor that has failed on `Some` of nil.
    pub(super) refuses_mark: Option<&'static str>,
    pub(super) refusals: Refusals,
    has_asked: bool,
}

impl Seen {
    pub(super) fn note_bytes(&mut self, offset: usize, bytes: &[u8]) {
        self.bytes.push(offset);
        if bytes.len() > ID_BYTES_MAX && str::from_utf8(bytes).is_err() {
            self.blobs.push(offset);
        }
    }

    /// Returns the byte strings that need no check: no type mistakes them, and none has refused them.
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
    /// See [`Refusals::trace`].
    pub(crate) trace: u64,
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
        trace: pass.seen.refusals.trace,
        offers: Offers { bytes: Some(pass.seen.bytes), ..pass.hints.offers },
    }
}

/// Returns only the result of [`read`] without alternatives. The other findings would cost more than a small value does.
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

/// Runs the further passes. Each one adds a hint, and a program has only so many visitors. Each kind of offer is
/// withdrawn at most twice, or probed [`PROBES_MAX`] times. So the number of passes has a limit.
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

    /// Runs a pass, and repeats it for each type of visitor that refuses a mark.
    pub(super) fn run(&self, mut hints: Hints) -> Pass<T> {
        loop {
            let pass = Pass::run(self.input, hints);
            let Some(visitor) = pass.seen.refuses_mark.filter(|_| !pass.is_too_large()) else { return pass };
            hints = pass.hints;
            hints.without_marks.push(visitor);
        }
    }

    /// Adds hints until the type decodes the message, or none is left.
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
        let (message, name) =
            (view(value).reencode(self.message.version, Tuples::Plain).unwrap_or_default(), PRECISE_NUMBER.as_bytes());
        Opened::of(&message).is_ok_and(|message| message.table.windows(name.len()).any(|window| window == name))
    }

    /// Withdraws offers until the result confirms all that remain.
    fn until_confirmed(&self, mut pass: Pass<T>, view: fn(&T) -> &dyn Reencode) -> Pass<T> {
        while let Pass { result: Ok(value), hints, seen } = &mut pass
            && !seen.is_certain()
        {
            let mut offered = [&seen.bytes[..], &seen.keys].concat();
            offered.sort_unstable();
            let comparison = compare(self.message, view(value), None, &offered);
            let (is_equal, confirmed) = comparison.map(|it| (it.is_equal, it.confirmed)).unwrap_or_default();
            // Byte strings go first. Most types read them from a list too, while a numeric key has no substitute.
            if withdraw(&mut hints.offers.bytes, &seen.bytes, &[&confirmed, seen.certain_bytes()])
                || withdraw(&mut hints.offers.keys, &seen.keys, &[&confirmed])
            {
                drop(pass.result);
                pass = self.until_decoded(self.run(pass.hints));
                continue;
            }
            // A numeric key may have arrived, but in a variant of an untagged enum that lacks some other field.
            if !is_equal && !seen.keys.is_empty() {
                let offers = Offers { keys: Some(Vec::new()), ..hints.offers.clone() };
                let as_text = self.run(Hints { offers, ..hints.clone() });
                if let Ok(baseline) = &as_text.result
                    && !compare(self.message, view(value), Some(view(baseline)), &[]).is_some_and(|it| it.is_consistent)
                {
                    pass = as_text;
                    continue;
                }
            }
            break;
        }
        pass
    }

    /// Without a result to compare, the errors that types create and discard show which offers they mistake.
    fn unchecked(&self, pass: Pass<T>) -> Pass<T> {
        let mut pass = self.with_wanted_blobs(self.without_positions(self.with_wanted_keys(pass)));
        if pass.result.is_err() || pass.seen.blobs.len() == pass.seen.bytes.len() {
            return pass;
        }
        // A byte string that could be mistaken becomes a list, provided that the type reads one.
        let offers = Offers { bytes: Some(pass.seen.certain_bytes().to_vec()), ..pass.hints.offers.clone() };
        let listed = self.run(Hints { offers, ..pass.hints.clone() });
        if listed.result.is_ok() {
            return self.without_positions(listed);
        }
        // A string in a variant that is rejected anyway only replaces one error by another.
        let spoiled = self.run(Hints { spoils_utf8: true, ..pass.hints.clone() }).seen.refusals;
        if spoiled.not_utf8 > pass.seen.refusals.not_utf8 && spoiled.count > pass.seen.refusals.count {
            pass.result = Err(Cause::BytesAsText.into());
        }
        pass
    }

    /// Returns the refusals of a pass without these offers, or `None` if some type may want one of them as it was sent.
    fn probe(&self, hints: &Hints, offers: &[usize]) -> Option<Refusals> {
        let Pass { result, seen, .. } = self.run(Hints { unfit: offers.to_vec(), ..hints.clone() });
        (result.is_ok() && !seen.refusals.unfit_for_other).then_some(seen.refusals)
    }

    /// Withdraws the keys of each map that only types which want strings have got.
    fn with_wanted_keys(&self, mut pass: Pass<T>) -> Pass<T> {
        if pass.seen.keys.is_empty() || !pass.seen.refusals.scalar {
            return pass;
        }
        let mut maps = BTreeMap::<_, Vec<_>>::new();
        for (map, key) in pass.seen.maps.iter().zip(&pass.seen.keys) {
            maps.entry(*map).or_default().push(*key);
        }
        // In the order of the message, because a type does not look beyond the first map that it refuses.
        for keys in within_probe_limit(maps.into_values().rev().collect()) {
            if pass.result.is_ok() && self.probe(&pass.hints, &keys).is_some_and(|it| it.unfit_for_json) {
                pass.hints.offers.keys = Some(without(&pass.seen.keys, &keys));
                pass = self.until_decoded(self.run(pass.hints));
            }
        }
        pass
    }

    /// Withdraws each long byte string that a type has refused, and that no other type wants.
    fn with_wanted_blobs(&self, mut pass: Pass<T>) -> Pass<T> {
        for blobs in within_probe_limit(pass.seen.blobs.iter().map(|blob| vec![*blob]).collect()) {
            let refused = pass.seen.refusals.bytes;
            if pass.result.is_ok()
                && refused > 0
                && self.probe(&pass.hints, &blobs).is_some_and(|it| it.bytes < refused)
            {
                pass.hints.offers.bytes = Some(without(&pass.seen.bytes, &blobs));
                pass = self.without_positions(self.run(pass.hints));
            }
        }
        pass
    }

    /// Makes sure, without a look at the result, that no key has selected a field or a variant by its position.
    fn without_positions(&self, pass: Pass<T>) -> Pass<T> {
        let takes_positions = pass.seen.has_small_key && {
            let probe = self.run(Hints { key_form: KeyForm::Twice, ..pass.hints.clone() });
            probe.seen.refusals.repeated_key || probe.is_too_large()
        };
        if !takes_positions {
            return pass;
        }
        self.until_decoded(self.run(Hints { key_form: KeyForm::U32, ..pass.hints }))
    }
}

/// Merges the groups of offers into one if there are more than [`PROBES_MAX`].
fn within_probe_limit(groups: Vec<Vec<usize>>) -> Vec<Vec<usize>> {
    if groups.len() <= PROBES_MAX {
        return groups;
    }
    let mut all = groups.concat();
    all.sort_unstable();
    vec![all]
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
