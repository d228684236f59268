//! Decodes a compact message into a type that has no `Serialize`, such as the reply to a method that is called by its name.
//!
//! A message may carry a value in two representations, as a `ByteSize` has a readable text and a binary number. Without `Serialize`, the
//! result cannot be encoded again to check that the right one was chosen. That matters where serde buffers values before it knows their
//! types (flattened fields, untagged enums): the buffer claims to be human-readable, so the type may misread the binary number. This module
//! therefore replaces such a value, decodes again, and checks whether the type behaves alike.
use std::{cell::LazyCell, collections::BTreeMap};

use serde::de::DeserializeOwned;

use crate::{
    Budget, DecodeError, Offers,
    appendix::{Alternative, Opened, Status},
    de::{Check, Decoded, Target, TargetOf, Value, read, read_plain},
    error::Cause,
    exact::lacks_readable,
    marker as m, places,
};

/// The encoding of `[[true]]`, which is substituted for a value to test whether the target type interprets that value.
///
/// A `serde_json::Value` and an ignored field accept it, but hardly any other type does.
const UNFIT_PART: &[u8] = &[m::FIXLIST | 1, m::FIXLIST | 1, m::TRUE];

/// The maximum number of fields that are tested for being misread, each by decoding the whole message once more.
///
/// A test is needed for a field that has a binary representation and that serde buffers, as under `#[serde(flatten)]`. More fields are
/// allowed while all decodings together read at most [`PROBED_BYTES_MAX`].
const PROBED_FIELDS_MAX: usize = 64;
const PROBED_BYTES_MAX: usize = 32 << 20;

/// Decodes a message. Prefer [`decode_verified`](crate::decode_verified) for a type that has `Serialize`.
///
/// The message may carry a value in both a readable and a binary representation, such as an IP address as text and as bytes. The binary one
/// is used if the value's type asks whether the format is human-readable. It is also used if serde buffers the value (as for a flattened
/// field or an untagged enum) both in `T` and in the sender's type. A `serde_json::Value` gets the readable one.
///
/// # Errors
/// As [`decode_verified`](crate::decode_verified), or `T` may have misread the binary representation of a value that serde buffered.
pub fn decode<T: DeserializeOwned>(message: &[u8], budget: Budget) -> Result<T, DecodeError> {
    let (message, target) = (Opened::of(message)?, TargetOf::unverified(Check::None));
    if message.alternatives.is_empty() {
        return read_plain(&message, budget, &target);
    }
    target.restore(decode_with_alternatives(&message, budget, &target))
}

fn decode_with_alternatives<'t>(
    message: &Opened<'_>,
    budget: Budget,
    target: &'t dyn Target,
) -> Result<Value<'t>, DecodeError> {
    let (all, read) = (&message.alternatives, |chosen: &[_]| read(message, chosen, budget, target));
    if message.status == Status::Settled {
        return read(all).result;
    }
    let readable = || if lacks_readable(all) { Err(Cause::NoReadableForm.into()) } else { read(&[]).result };
    // The sender has not checked the binary representations that it has attached to this message. So fail if the readable representations
    // do not decode, even if the binary ones would.
    if message.status == Status::Unchecked {
        readable()?;
    }
    let Decoded { result, has_asked, asked_at, .. } = read(all);
    if !asked_at.contains(&false) {
        return result.or_else(|_| readable());
    }
    drop(result);
    let may_buffer = message.status == Status::NeededInBuffer || message.status == Status::Needed && has_asked;
    let (mut certain, mut buffered) = (Vec::new(), Vec::new());
    for (part, is_asked) in all.iter().zip(asked_at) {
        match (is_asked, may_buffer && !part.is_direct) {
            (false, true) if !part.lacks_readable => buffered.push(part.clone()),
            (false, false) if lacks_readable(all) => return readable(),
            (false, false) => {}
            _ => certain.push(part.clone()),
        }
    }
    let read_with = |more: &[Alternative<'_>]| {
        let mut chosen = [&certain, more].concat();
        chosen.sort_unstable_by_key(|part| part.place.start);
        crate::de::read(message, &chosen, budget, target)
    };
    if buffered.is_empty() {
        return read_with(&[]).result.or_else(|_| readable());
    }
    // Serde discards an error for each variant of an untagged enum that does not fit, and for each flattened option that becomes `None`. So
    // if two decodings discard different numbers of errors, they have chosen differently.
    let refusals =
        |more: &[Alternative<'_>]| Some(read_with(more)).filter(|it| it.result.is_ok()).map(|it| it.refusals.count);
    let with_texts = refusals(&[]);
    let is_unnoticed = |unfit: &[_]| with_texts.is_some() && refusals(unfit) == with_texts;
    let interpreted = interpreted_parts(message, buffered, is_unnoticed, |unfit| read(unfit).refusals.list_as_tag)?;
    let exact = read_with(&interpreted);
    if exact.result.is_ok() && with_texts.is_some_and(|count| count != exact.refusals.count) {
        return Err(misread(message, &interpreted));
    }
    exact.result.or_else(|_| readable())
}

/// Returns the message's values, among `parts`, that are decoded into a specific type such as `ByteSize`. The other values are ignored, or
/// go to a `serde_json::Value`, which accepts anything.
///
/// `is_unnoticed` decodes the message with the given replacements, and returns true if no type has refused one of them. `is_tag` does
/// the same, and returns true if an enum has read one of them as its tag.
fn interpreted_parts<'m>(
    message: &Opened<'m>,
    parts: Vec<Alternative<'m>>,
    is_unnoticed: impl Fn(&[Alternative<'m>]) -> bool,
    is_tag: impl Fn(&[Alternative<'m>]) -> bool,
) -> Result<Vec<Alternative<'m>>, DecodeError> {
    let is_interpreted = |parts: &[Alternative<'m>]| {
        !is_unnoticed(&Vec::from_iter(parts.iter().map(|part| Alternative { binary: UNFIT_PART, ..part.clone() })))
    };
    if !is_interpreted(&parts) {
        return Ok(Vec::new());
    }
    let probes_max = PROBED_FIELDS_MAX.max(PROBED_BYTES_MAX / message.value.len());
    // One test decides for a field in all elements of a long list. But two variants of an enum may have different types for fields with the
    // same name, so first find the tags that distinguish the elements.
    let possible_tags = places::possible_tags(message, &offsets(&parts));
    if possible_tags.len() > probes_max {
        return Err(misread(message, &parts));
    }
    let unfit = |place| Alternative { place, binary: UNFIT_PART, is_direct: false, lacks_readable: false };
    let strings = possible_tags.into_iter().map(|places| Vec::from_iter(places.into_iter().map(unfit)));
    let mut tags = Vec::from_iter(strings.filter(|strings| is_tag(strings)).flat_map(|tags| offsets(&tags)));
    tags.sort_unstable();
    let mut fields = BTreeMap::<_, Vec<_>>::new();
    for (field, part) in places::fields(message, &offsets(&parts), &tags).into_iter().zip(&parts) {
        fields.entry(field).or_default().push(part.clone());
    }
    if fields.len() > probes_max {
        return Err(misread(message, &parts));
    }
    if fields.len() == 1 {
        return Ok(parts);
    }
    Ok(fields.into_values().filter(|parts| is_interpreted(parts)).flatten().collect())
}

fn offsets(parts: &[Alternative<'_>]) -> Vec<usize> {
    parts.iter().map(|part| part.place.start).collect()
}

fn misread(message: &Opened<'_>, parts: &[Alternative<'_>]) -> DecodeError {
    places::error(Cause::BinaryInBuffer, message, offsets(parts))
}

/// Decodes a message into `T` so that `T` sees the same values as a second type that also decodes it, such as a handler's argument type.
///
/// The message must have passed through [`settle`](crate::settle), which fixes the representation (readable or binary) of each value.
/// `offers` is [`offers_to`](crate::offers_to) for the second type, and reports how the values are presented to that type.
///
/// # Errors
/// As [`decode_verified`](crate::decode_verified). It also fails if `T` interprets a binary value that serde has buffered (as for a
/// flattened field), while the second type reads it directly.
pub fn decode_like<T: DeserializeOwned>(
    message: &[u8],
    budget: Budget,
    offers: fn(&[u8], Budget) -> Offers,
) -> Result<T, DecodeError> {
    let opened = Opened::of(message)?;
    let offers = LazyCell::new(|| offers(message, budget));
    let clone_offers = || Offers::clone(&offers);
    let target = TargetOf::unverified(Check::Like(&clone_offers));
    target.restore(decode_as_offered(&opened, budget, &target, &|index| offers.direct.get(index) == Some(&true)))
}

/// Does the work of [`decode_like`]. `is_direct` returns true if the second type reads the binary value with this index directly.
fn decode_as_offered<'t>(
    opened: &Opened<'_>,
    budget: Budget,
    target: &'t dyn Target,
    is_direct: &dyn Fn(usize) -> bool,
) -> Result<Value<'t>, DecodeError> {
    let read = |parts: &[_]| read(opened, parts, budget, target);
    let Decoded { result, buffered_at, refusals, .. } = read(&opened.alternatives);
    let is_doubtful = |index: usize| buffered_at[index] && is_direct(index);
    if result.is_err() || !(0..buffered_at.len()).any(is_doubtful) {
        return result;
    }
    // Serde has buffered some binary values, and its buffer claims to be human-readable, so the target may have misread them. Even a type that
    // accepts both a text and a number may read the number in another unit there. So the target must not interpret such a value at all:
    // decode again with a dummy in its place, and require that the target behaves alike.
    let (mut replaced, mut doubtful) = (opened.alternatives.clone(), Vec::new());
    for (_, part) in replaced.iter_mut().enumerate().filter(|(index, _)| is_doubtful(*index)) {
        part.binary = UNFIT_PART;
        doubtful.push(part.clone());
    }
    let probe = read(&replaced);
    if probe.result.is_ok() && probe.refusals.trace == refusals.trace {
        result
    } else {
        Err(misread(opened, &doubtful))
    }
}
