//! Decodes a type that has no `Serialize`: the reply of a call by name, or a layer's view of an argument.
//!
//! Such a result cannot be compared with its message. That matters for a binary representation in serde's buffer: the buffer claims to
//! be human-readable, so a type behind it may take the number of a `ByteSize` for something else. The only evidence is whether the type
//! behaves alike when that part of the message is replaced.
use std::{cell::LazyCell, collections::BTreeMap};

use serde::de::DeserializeOwned;

use crate::{
    Budget, DecodeError, Offers,
    appendix::{Alternative, Opened, Status},
    de::{Check, Decoded, read},
    error::Cause,
    exact::lacks_readable,
    marker as m, places,
    reader::Head,
};

/// `[[true]]`. A `serde_json::Value` and an ignored field accept it, but hardly any type that interprets its value does.
const UNFIT_PART: &[u8] = &[m::FIXLIST | 1, m::FIXLIST | 1, m::TRUE];

/// Each field with a binary representation in serde's buffer costs one more decoding of its message. A message may have this many such
/// fields, or more while all decodings together read at most [`PROBED_BYTES_MAX`].
const PROBED_FIELDS_MAX: usize = 64;
const PROBED_BYTES_MAX: usize = 32 << 20;

/// Decodes a message. Prefer [`decode_verified`](crate::decode_verified) for a type that has `Serialize`.
///
/// A part gets its binary representation if its type asks whether the format is human-readable, or if the sender's type also reads the
/// part from serde's buffer. A `serde_json::Value` gets the readable representation.
///
/// # Errors
/// As [`decode_verified`](crate::decode_verified), or `T` may have misread a value in serde's buffer.
pub fn decode<T: DeserializeOwned>(message: &[u8], budget: Budget) -> Result<T, DecodeError> {
    let message = Opened::of(message)?;
    let (all, read) = (&message.alternatives, |chosen: &[_]| read::<T>(&message, chosen, budget, &Check::None));
    if all.is_empty() || message.status == Status::Settled {
        return read(all).result;
    }
    let readable = || if lacks_readable(all) { Err(Cause::NoReadableForm.into()) } else { read(&[]).result };
    // Nobody has checked these alternatives, so they must not turn a failure into a result.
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
        crate::de::read::<T>(&message, &chosen, budget, &Check::None)
    };
    if buffered.is_empty() {
        return read_with(&[]).result.or_else(|_| readable());
    }
    // The number of discarded errors shows which variants of untagged enums were rejected, and which flattened options became `None`.
    let refusals =
        |more: &[Alternative<'_>]| Some(read_with(more)).filter(|it| it.result.is_ok()).map(|it| it.refusals.count);
    let with_texts = refusals(&[]);
    let interpreted =
        interpreted_parts(&message, buffered, |unfit| with_texts.is_some() && refusals(unfit) == with_texts)?;
    let exact = read_with(&interpreted);
    if exact.result.is_ok() && with_texts.is_some_and(|count| count != exact.refusals.count) {
        return Err(misread(&message, &interpreted));
    }
    exact.result.or_else(|_| readable())
}

/// Returns the `parts` whose readers interpret them, as `ByteSize` does. The others go to a `serde_json::Value`, or are ignored.
///
/// `is_unnoticed` decodes the message with the given replacements, and returns true if no type has refused one of them.
fn interpreted_parts<'m>(
    message: &Opened<'m>,
    parts: Vec<Alternative<'m>>,
    is_unnoticed: impl Fn(&[Alternative<'m>]) -> bool,
) -> Result<Vec<Alternative<'m>>, DecodeError> {
    let is_interpreted = |parts: &[Alternative<'m>]| {
        !is_unnoticed(&Vec::from_iter(parts.iter().map(|part| Alternative { binary: UNFIT_PART, ..part.clone() })))
    };
    if !is_interpreted(&parts) {
        return Ok(Vec::new());
    }
    let mut fields = BTreeMap::<_, Vec<_>>::new();
    for (field, part) in places::fields(message, &offsets(&parts)).into_iter().zip(&parts) {
        fields.entry(field).or_default().push(part.clone());
    }
    if fields.len() > PROBED_FIELDS_MAX.max(PROBED_BYTES_MAX / message.value.len()) {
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

/// Decodes a [settled](crate::settle) message as another of its readers does, whose [`offers_to`](crate::offers_to) is `offers`.
///
/// # Errors
/// As [`decode_verified`](crate::decode_verified), or `T` would misread from serde's buffer what the other reader takes directly.
pub fn decode_like<T: DeserializeOwned>(
    message: &[u8],
    budget: Budget,
    offers: fn(&[u8], Budget) -> Offers,
) -> Result<T, DecodeError> {
    let opened = Opened::of(message)?;
    let offers = LazyCell::new(|| offers(message, budget));
    let read = |parts: &[_]| read::<T>(&opened, parts, budget, &Check::Like(&|| Offers::clone(&offers)));
    let Decoded { result, buffered_at, refusals, .. } = read(&opened.alternatives);
    let is_doubtful = |index: usize| buffered_at[index] && offers.direct.get(index) == Some(&true);
    if result.is_err() || !(0..buffered_at.len()).any(is_doubtful) {
        return result;
    }
    // A binary representation in the buffer is harmless if the type ignores the part, or if it can tell that representation from the
    // text and accepts both. In either case the type must behave alike with these replacements.
    let is_text = |mut value: &[u8]| matches!(Head::read(&mut value), Ok(Head::Str(_)));
    let mut replaced = opened.alternatives.clone();
    for (_, part) in replaced.iter_mut().enumerate().filter(|(index, _)| is_doubtful(*index)) {
        let readable = &opened.value[part.place.clone()];
        part.binary = if is_text(readable) && !is_text(part.binary) { readable } else { UNFIT_PART };
    }
    let probe = read(&replaced);
    if probe.result.is_ok() && probe.refusals.trace == refusals.trace {
        result
    } else {
        Err(Cause::BinaryInBuffer.into())
    }
}
