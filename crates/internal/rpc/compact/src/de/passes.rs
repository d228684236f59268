//! Decodes a message again if the first attempt shows that its type expects some value in another form. Each attempt is a *pass*.
//!
//! A visitor is consumed by the first value that it is given, and for `tag`, `untagged` and `flatten` serde buffers the input before the
//! real type sees it. So the decoder cannot ask what a type expects. JSON would turn byte strings into lists and numeric map keys into
//! strings. The decoder first passes both as they were sent, which is called an *offer*: a list takes 32 times the memory, and serde's
//! buffer cannot parse a string into a numeric key.
//!
//! A type can misread such a value. A `String` accepts bytes that are UTF-8, a struct takes a number for the position of a field, and a
//! flattened `Option` turns an error into `None`. So the decoded result is serialized again, and should have the offered value in the same
//! field as the message. If it does not, the offer is *withdrawn*: the next pass gives the type a list or a string instead.
use serde::de::DeserializeOwned;

use super::{Budget, Check, Decoder, Result, Target, TargetOf, Value};
use crate::{
    appendix::{Alternative, Opened, Substitution},
    compare::compare,
    error::{Cause, Refusals},
    places,
    reader::PRECISE_NUMBER,
    ser::Tuples,
    table::Table,
};

/// The length up to which a byte string that is not UTF-8 could be misread, for example by an untagged enum's variant that holds an ID or a
/// hash.
///
/// The decoder checks how such a byte string was read, and normally trusts a longer one.
const ID_BYTES_MAX: usize = 1024;

/// Says which byte strings and numeric map keys of a message are passed unchanged to a type that calls `deserialize_any`. The others are
/// passed as lists of numbers and as strings, as in JSON.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Offers {
    /// The ascending offsets, in the encoded value, of the byte strings that are passed as bytes and not as lists. `None` stands for all.
    pub(super) bytes: Option<Vec<usize>>,
    pub(super) keys: Option<Vec<usize>>,
    /// For each binary representation in the message, whether the type has called `is_human_readable` there.
    ///
    /// That shows that the type reads it directly, and not from the buffer that serde uses for `tag`, `untagged` and `flatten`.
    pub(crate) direct: Vec<bool>,
    /// The ascending offsets of the values such as `Some(None)` that are passed as plain nil, because the type's `Deserialize` adds the
    /// `Some`.
    pub(super) ignored_marks: Vec<usize>,
    /// The [hash of the errors](Refusals::trace) that the type has created and discarded, as for the variants that do not fit.
    pub(super) refusal_trace: u64,
}

/// Identifies the visitor of a struct, by the address of its fields and by its type.
pub(super) type StructVisitor = (usize, &'static str);

/// The settings of one attempt to decode a message. They record what earlier attempts have shown about the Rust type that is decoded.
#[derive(Clone)]
pub(super) struct Hints {
    pub(super) offers: Offers,
    pub(super) key_form: KeyForm,
    /// A test: a map entry whose key is a number or a bool is passed a second time, with the key as a string.
    ///
    /// A type that reads its keys in both forms accepts that. Two variants of an untagged enum that each read one form both reject it.
    pub(super) repeats_keys_as_text: bool,
    /// The byte strings and map keys at these ascending offsets are replaced by [`UNFIT`](crate::error::UNFIT), a `char` that their readers
    /// reject. The resulting errors say what each reader expects.
    pub(super) unfit: Vec<usize>,
    /// A test for misreading: each byte string that is UTF-8, and would be passed to `deserialize_any` as bytes, is replaced by invalid
    /// UTF-8.
    ///
    /// A `String` that would silently accept the original then reports an error.
    pub(super) spoils_utf8: bool,
    /// A test for types that want a list: `deserialize_any` passes an empty list in place of each long byte string that is not UTF-8.
    pub(super) empties_blobs: bool,
    /// `deserialize_any` rounds a `serde_json` number of arbitrary precision to an `f64`, because the type may not have recognized it as a
    /// number in an earlier attempt.
    pub(super) rounds_numbers: bool,
    /// A non-negative number goes to `visit_u64` even if the type has asked for `i8` to `i64`, as in `serde_json`.
    pub(super) prefers_unsigned: bool,
    /// The struct visitors that have refused a map in an earlier attempt, and so get their fields as a list. Such visitors were written for
    /// formats such as bincode.
    pub(super) by_position: Vec<StructVisitor>,
    /// Disables the fast path that gives a struct with derived `Deserialize` its fields as a list.
    ///
    /// With the fields as a map, an error says what is really wrong, such as a duplicate field, and not that a list has the wrong length.
    pub(super) names_fields: bool,
    /// The ascending offsets of the values such as `Some(None)` that are read as plain nil, without their `Some`. `None` stands for all.
    pub(super) ignored_marks: Option<Vec<usize>>,
}

/// The settings for the first attempt to decode a message, when nothing is known about the receiving type.
pub(super) static NO_HINTS: Hints = Hints {
    offers: Offers { bytes: None, keys: None, direct: Vec::new(), ignored_marks: Vec::new(), refusal_trace: 0 },
    key_form: KeyForm::AsSent,
    repeats_keys_as_text: false,
    unfit: Vec::new(),
    spoils_utf8: false,
    empties_blobs: false,
    rounds_numbers: false,
    prefers_unsigned: false,
    by_position: Vec::new(),
    names_fields: false,
    ignored_marks: None,
};

/// How a numeric map key is passed to `deserialize_any`. A *small* key fits a `u16`, so serde could take it for the position of a field or
/// a variant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyForm {
    AsSent,
    /// A test: a map entry whose key is a small number is passed twice. A map accepts that. A struct or an enum that has taken the number
    /// for the index of a field or a variant reports an error.
    Twice,
    /// A small numeric key is passed by `visit_u32`. When serde replays buffered input, it rejects a `u32` as an identifier, so the key
    /// cannot select a field or a variant by index.
    ///
    /// It cannot be the key of a flattened map either.
    U32,
    /// A test: an unsigned map key is passed as an `i64`. An error about a non-negative signed number then points to a key, because other
    /// non-negative numbers are passed as `u64`.
    Signed,
    /// The key is passed as a string, as in the second reading of an entry for [`Hints::repeats_keys_as_text`].
    Text,
}

/// What one attempt to decode a message has observed: the values that the type may have misread, and the errors that its visitors created.
#[derive(Default)]
pub(super) struct Seen {
    /// The offsets of the byte strings that `deserialize_any` has passed as bytes, and not as lists of numbers.
    pub(super) bytes: Vec<usize>,
    /// The offsets of those byte strings passed to `deserialize_any` that are too long for an ID and are not UTF-8.
    pub(super) blobs: Vec<usize>,
    /// The offsets of the numeric and boolean map keys that `deserialize_any` has passed without turning them into strings.
    pub(super) keys: Vec<usize>,
    /// A [bit set](crate::error::scalar_kind) of the types of the map keys that were not turned into strings: negative, float, bool and so
    /// on.
    ///
    /// An unsigned key counts as signed if it fits an `i64`, because [`KeyForm::Signed`] passes it so.
    pub(super) key_kinds: u8,
    pub(super) has_small_key: bool,
    /// A `serde_json` number of arbitrary precision was passed as a map with its digits, and the visitor may have taken that for an
    /// ordinary JSON object.
    pub(super) has_unknown_number: bool,
    /// The struct visitor whose `visit_map` has failed before it read any key, although the message has exactly its fields. It probably
    /// accepts only a list.
    pub(super) refuses_map: Option<StructVisitor>,
    /// The offsets of the `Some` markers that the decoder has met. Such a marker distinguishes `Some(None)` from `None`.
    pub(super) marks: Vec<usize>,
    /// The offsets of the `Some` markers (as in `Some(None)`) that were read by `deserialize_any`, as under `flatten` and `untagged`.
    pub(super) untyped_marks: Vec<usize>,
    pub(super) refusals: Refusals,
    has_asked: bool,
}

/// Returns true for a byte string that is assumed safe from misreading: a `String` rejects it because it is not UTF-8, and it is too long
/// for a type that holds an ID or a hash.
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

    /// Returns the offsets of the byte strings that are trusted to have been decoded correctly: the long ones that are not UTF-8.
    ///
    /// Returns none if a visitor has rejected any byte string during this attempt.
    pub(super) fn certain_bytes(&self) -> &[usize] {
        if self.refusals.bytes > 0 { &[] } else { &self.blobs }
    }

    /// Returns true if the first attempt to decode a message may have given a wrong value even though it succeeded, and so must be
    /// verified.
    #[inline]
    fn needs_check(&self) -> bool {
        !self.is_certain() || self.has_unknown_number || !self.marks.is_empty()
    }

    #[inline]
    fn is_certain(&self) -> bool {
        self.keys.is_empty() && self.certain_bytes().len() == self.bytes.len()
    }
}

/// The message and its memory limit, which are the same for every attempt to decode it.
#[derive(Clone, Copy)]
pub(super) struct Input<'de> {
    pub(super) value: &'de [u8],
    pub(super) table: &'de [u8],
    /// The ranges of `value` in which a value's binary representation has replaced its human-readable one, in order.
    pub(super) binary: &'de [Substitution],
    pub(super) budget: Budget,
}

pub(crate) struct Decoded<'t> {
    pub(crate) result: Result<Value<'t>>,
    /// The type has asked whether the format is human-readable.
    pub(crate) has_asked: bool,
    /// For each binary representation that was decoded, whether the type has called `is_human_readable` there. serde does not call it while
    /// it buffers input for `tag`, `untagged` or `flatten`.
    pub(crate) asked_at: Vec<bool>,
    /// For each binary representation that was decoded, whether serde may have buffered it, as for `flatten`: it was read without a type
    /// hint and without a call of `is_human_readable`.
    pub(crate) buffered_at: Vec<bool>,
    pub(crate) refusals: Refusals,
    pub(crate) offers: Offers,
}

/// Decodes a message, with the binary representations in `chosen` substituted for the human-readable representations of the same values.
pub(crate) fn read<'t>(
    message: &Opened<'_>,
    chosen: &[Alternative<'_>],
    budget: Budget,
    target: &'t dyn Target,
) -> Decoded<'t> {
    let substituted = (!chosen.is_empty()).then(|| message.substituted(chosen));
    let (value, binary) = substituted.as_ref().map_or((message.value, &[][..]), |(value, binary)| (value, binary));
    let input = Input { value, table: message.table, binary, budget };
    let passes = Passes { message, input, target };
    let mut pass = passes.run(NO_HINTS.clone());
    if pass.result.is_err() || pass.seen.needs_check() {
        pass = passes.after(pass);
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
            refusal_trace: pass.seen.refusals.trace,
            ..pass.hints.offers
        },
    }
}

/// Decodes a message without substituting any binary representations, and returns only the result. Collecting the observations that
/// [`read`] also returns would cost more than decoding a small value.
#[inline]
pub(crate) fn read_plain<T: DeserializeOwned>(
    message: &Opened<'_>,
    budget: Budget,
    target: &TargetOf<'_, T>,
) -> Result<T> {
    let mut decoder = Decoder::for_first_pass(message, budget);
    let mut result = decoder.pass();
    if result.is_err() || decoder.needs_check() {
        result = target.restore(read_again(message, &mut decoder, target, target.erase(result)));
    }
    result
}

/// As [`read_plain`], for a target whose type is erased.
pub(crate) fn read_erased<'t>(message: &Opened<'_>, budget: Budget, target: &'t dyn Target) -> Result<Value<'t>> {
    let mut decoder = Decoder::for_first_pass(message, budget);
    let result = target.decode(&mut decoder);
    if result.is_err() || decoder.needs_check() { read_again(message, &mut decoder, target, result) } else { result }
}

/// Decodes a message again after `decoder` has made the first attempt, with this `result`.
#[cold]
fn read_again<'t>(
    message: &Opened<'_>,
    decoder: &mut Decoder<'_>,
    target: &'t dyn Target,
    result: Result<Value<'t>>,
) -> Result<Value<'t>> {
    let first = Pass { result, hints: NO_HINTS.clone(), seen: decoder.take_seen() };
    Passes { message, input: decoder.input, target }.after(first).result
}

/// Returns the ascending offsets of the `Some` markers (as in `Some(None)`) that the target does not need, because it reads the same value
/// without them.
pub(crate) fn redundant_marks(message: &Opened<'_>, target: &dyn Target) -> Vec<usize> {
    let input = Input { value: message.value, table: message.table, binary: &[], budget: Budget::of_reply(usize::MAX) };
    let passes = Passes { message, input, target };
    passes.redundant_marks(&passes.with_offers(passes.run(NO_HINTS.clone())))
}

impl<'de> Decoder<'de> {
    #[inline]
    fn for_first_pass(message: &Opened<'de>, budget: Budget) -> Self {
        Self::new(Input { value: message.value, table: message.table, binary: &[], budget }, &NO_HINTS)
    }

    #[inline]
    fn needs_check(&self) -> bool {
        self.seen.as_deref().is_some_and(Seen::needs_check)
    }

    /// Makes one attempt to decode the message: reads its table of struct field names, and then its whole value.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn pass<T: DeserializeOwned>(&mut self) -> Result<T> {
        if !self.input.table.is_empty() {
            self.reader.shapes = Table::read(self.input.table, &mut self.budget)?;
        }
        // Visitors' errors are recorded in a thread-local variable. This call may be nested in the `Deserialize` of another message, so set
        // that message's record aside and restore it afterwards.
        let outer = Refusals::take();
        let result = T::deserialize(&mut *self);
        if let Some(refusals) = Refusals::take() {
            self.seen().refusals = refusals;
        }
        if let Some(outer) = outer {
            outer.store();
        }
        self.reader.shapes.give_back();
        // Check the memory limit again, because a `Deserialize` may have replaced the limit's error by its own, or by a default value.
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

pub(super) struct Pass<'t> {
    pub(super) result: Result<Value<'t>>,
    pub(super) hints: Hints,
    pub(super) seen: Seen,
}

impl Pass<'_> {
    pub(super) fn is_too_large(&self) -> bool {
        self.result.as_ref().is_err_and(|error| error.is_too_large())
    }
}

/// Decodes a message again with adjusted settings, after a first attempt that has failed or needs checking.
///
/// The number of attempts is limited: each retry changes a setting for good, a program has only so many struct visitors, and the sets of
/// byte strings and map keys that are passed unconverted shrink at most twice each.
pub(super) struct Passes<'a, 't> {
    pub(super) message: &'a Opened<'a>,
    input: Input<'a>,
    pub(super) target: &'t dyn Target,
}

impl<'t> Passes<'_, 't> {
    #[cold]
    fn after(&self, first: Pass<'t>) -> Pass<'t> {
        self.with_marks(self.with_offers(first))
    }

    /// Decides, by decoding again as needed, which byte strings and numeric map keys the type gets as they were sent. It gets the others as
    /// lists and strings, as in JSON.
    pub(super) fn with_offers(&self, first: Pass<'t>) -> Pass<'t> {
        let pass = self.until_decoded(first);
        if pass.result.is_err() {
            return pass;
        }
        match self.target.check() {
            Check::Result => self.until_confirmed(pass),
            Check::Like(offers) => {
                let alike = self.until_decoded(self.run(Hints { offers: offers(), ..pass.hints.clone() }));
                if alike.result.is_ok() { self.without_positions(alike) } else { self.unchecked(pass) }
            }
            Check::None => self.unchecked(pass),
        }
    }

    pub(super) fn run(&self, hints: Hints) -> Pass<'t> {
        let mut decoder = Decoder::new(self.input, &hints);
        let (result, seen) = (self.target.decode(&mut decoder), decoder.take_seen());
        Pass { result, hints, seen }
    }

    /// Repeats a failed attempt to decode the message, with one more setting changed each time, such as passing byte strings as lists.
    ///
    /// It stops at success, at the memory limit, or when no change is left to try.
    pub(super) fn until_decoded(&self, mut pass: Pass<'t>) -> Pass<'t> {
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

    fn has_precise_number(&self, result: &Result<Value<'_>>) -> bool {
        let (Check::Result, Ok(value)) = (self.target.check(), result) else { return false };
        let (message, name) = (value.view().reencode(Tuples::Plain).unwrap_or_default(), PRECISE_NUMBER.as_bytes());
        Opened::of(&message).is_ok_and(|message| message.table.windows(name.len()).any(|window| window == name))
    }

    /// Checks that each byte string and numeric key that was passed unconverted is in the same field of the result as of the message.
    ///
    /// Any that is not is converted to a list or a string, as in JSON, and the message is decoded and checked again.
    fn until_confirmed(&self, mut pass: Pass<'t>) -> Pass<'t> {
        while let Pass { result: Ok(value), hints, seen } = &mut pass
            && !seen.is_certain()
        {
            let mut offered = [&seen.bytes[..], &seen.keys].concat();
            offered.sort_unstable();
            let comparison = compare(self.message, value.view(), None, &offered);
            let (is_equal, confirmed) = comparison.map(|it| (it.is_equal, it.confirmed)).unwrap_or_default();
            // Convert byte strings to lists first, and map keys to strings only if that is not enough. Most types also read bytes from a
            // list, but a buffered numeric key cannot be read from a string.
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
            // The result has all numeric map keys. But with the keys as strings, as in JSON, an untagged enum might select another variant,
            // so try that too.
            let offers = Offers { keys: Some(Vec::new()), ..hints.offers.clone() };
            let as_text = self.run(Hints { offers, ..hints.clone() });
            let baseline = as_text.result.as_ref().ok().map(|value| value.view());
            let parsed = baseline.and_then(|baseline| compare(self.message, baseline, None, &seen.keys));
            let with_every_key = parsed.as_ref().filter(|it| it.confirmed == seen.keys);
            // Prefer the result with string keys if only the result with numeric keys lacks some other field.
            if !is_equal
                && baseline.is_some()
                && (with_every_key.is_some_and(|it| it.is_equal)
                    || !compare(self.message, value.view(), baseline, &[]).is_some_and(|it| it.is_consistent))
            {
                pass = as_text;
                continue;
            }
            // Both results match the message. That is harmless if one type reads the keys in both forms. But if two variants of an untagged
            // enum have read them, nothing shows which variant was sent.
            if with_every_key.is_some_and(|it| it.is_equal == is_equal) {
                let in_both_forms = self.run(Hints { repeats_keys_as_text: true, ..hints.clone() }).result.ok();
                let kept = in_both_forms.and_then(|value| compare(self.message, value.view(), None, &seen.keys));
                let ambiguous = without(&seen.keys, &kept.map(|it| it.confirmed).unwrap_or_default());
                if !ambiguous.is_empty() {
                    return self.failed(Cause::MixedKeys, ambiguous, pass);
                }
                pass = as_text;
                continue;
            }
            drop(as_text);
            // A visitor may have rejected a numeric key because it wants a string. If the attempt with string keys has failed, another map
            // needs numbers, so no single form suits both: report an error.
            if parsed.is_none_or(|it| !it.confirmed.is_empty()) && self.has_refused_key(&pass) {
                return self.failed(Cause::MixedKeys, pass.seen.keys.clone(), pass);
            }
            break;
        }
        pass
    }

    /// Returns true if a type that wants a string may have rejected a map key that was passed as a number or a bool.
    ///
    /// That need not fail the decoding: an untagged enum then takes a later variant, and a flattened `Option` becomes `None`.
    pub(super) fn has_refused_key(&self, pass: &Pass<'t>) -> bool {
        if pass.seen.keys.is_empty() || pass.seen.refusals.scalar_kinds == 0 {
            return false;
        }
        // Some visitor has rejected a number, but it may have been a value and not a map key. So decode again with unsigned keys as `i64`:
        // an error about a non-negative signed number then points to a key.
        let probe = self.run(Hints { key_form: KeyForm::Signed, ..pass.hints.clone() });
        probe.result.is_err() || probe.seen.refusals.scalar_kinds & probe.seen.key_kinds != 0
    }

    /// Replaces the result of a decoding attempt by an error that names the fields at these offsets in the message.
    pub(super) fn failed(&self, cause: Cause, offsets: Vec<usize>, pass: Pass<'t>) -> Pass<'t> {
        Pass { result: Err(places::error(cause, self.message, offsets)), ..pass }
    }
}

pub(super) fn without(offered: &[usize], withdrawn: &[usize]) -> Vec<usize> {
    offered.iter().copied().filter(|offset| withdrawn.binary_search(offset).is_err()).collect()
}

/// Shrinks `offers`, the offsets of the byte strings or map keys that the next decoding attempt passes without converting them.
///
/// `offered` were passed so in the last attempt, and `confirmed` are known to have been read correctly. If all were, it changes nothing and
/// returns false. Otherwise it limits `offers` to the confirmed ones, or to none if they were limited before.
fn withdraw(offers: &mut Option<Vec<usize>>, offered: &[usize], confirmed: &[&[usize]]) -> bool {
    let is_confirmed = |offset: &usize| confirmed.iter().any(|list| list.binary_search(offset).is_ok());
    if offered.iter().all(is_confirmed) {
        return false;
    }
    *offers = Some(if offers.is_none() { offered.iter().copied().filter(is_confirmed).collect() } else { Vec::new() });
    true
}
