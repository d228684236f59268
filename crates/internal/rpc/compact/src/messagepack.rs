//! Finds the values that serde's buffer misreads when a message is MessagePack, and not in the compact form.
//!
//! MessagePack has only the binary representation of a value that has two. But under `tag`, `untagged` and `flatten`, serde buffers its
//! input, and the buffer claims to be human-readable. So a type there may take milliseconds for seconds, an untagged enum may select
//! another variant, and a flattened `Option` may become `None`. So this module compares a value with the result of its round trip through
//! MessagePack. It uses the compact form for that, because only that form's decoder reports which fields are buffered.
use std::{iter::repeat, mem::discriminant};

use proconsul_msgpack::{EncodeError, internal::with_path};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Budget, DecodeError,
    appendix::{Alternative, Opened},
    compare::{Arrival, compare},
    de::{Target, TargetOf, read},
    error::Cause,
    exact::{UNLIMITED, by_sender},
    places,
    reader::Head,
    ser::{Reencode, Tuples},
    survey::{Counts, counts, has_two_forms},
};

/// Fails if a `T` would decode `value` from MessagePack as another value, without an error of its own.
///
/// `read_back` decodes the value's MessagePack encoding. A value that a `T` would reject passes, because a peer in another language may
/// read it.
///
/// # Errors
/// A binary representation would be misread, or a byte string would be read as a text. The error names the field.
#[inline]
pub fn check_sent_as_messagepack<T: Serialize + DeserializeOwned>(
    value: &(impl Serialize + ?Sized),
    read_back: impl FnOnce() -> Option<T>,
) -> Result<(), EncodeError> {
    let sent = counts(value, false);
    if !sent.byte_strings.has_text && !sent.has_two_forms {
        return Ok(());
    }
    let Some(back) = by_sender(read_back).flatten() else { return Ok(()) };
    check_round_trip(&value, sent, &back, &TargetOf::<T>::verified())
}

/// Fails if `back`, the result of a round trip of `value` through MessagePack, has lost something. `sent` are the counts of `value`.
fn check_round_trip(
    value: &dyn Reencode,
    sent: Counts,
    back: &dyn Reencode,
    target: &dyn Target,
) -> Result<(), EncodeError> {
    let has_lost_bytes = sent.byte_strings.has_text && back.counts(false).byte_strings.all < sent.byte_strings.all;
    let has_lost_part = sent.has_two_forms && part_hashes(value) != part_hashes(back);
    let Some(encoded) = (has_lost_bytes || has_lost_part).then(|| value.reencode(Tuples::Plain)).flatten() else {
        return Ok(());
    };
    let error = Opened::of(&encoded).ok().and_then(|message| blame_messagepack(&message, back, has_lost_bytes, target));
    error.map_or(Ok(()), |error| Err(EncodeError::Custom(with_path(&error, error.path()).into())))
}

/// Returns the sorted hashes of the binary representations within `value`, or `None` if its `Serialize` fails.
fn part_hashes(value: &dyn Reencode) -> Option<Vec<u64>> {
    let mut hashes = Vec::new();
    value.hash_parts(&mut hashes).ok()?;
    hashes.sort_unstable();
    Some(hashes)
}

/// Returns an error if `back`, which was decoded from MessagePack, has lost more of `message` than the type's own serde code loses, as with
/// `skip_deserializing`. The human-readable representations show what that code loses.
#[cold]
fn blame_messagepack(
    message: &Opened<'_>,
    back: &dyn Reencode,
    has_lost_bytes: bool,
    target: &dyn Target,
) -> Option<DecodeError> {
    let readable = by_sender(|| read(message, &[], UNLIMITED, target).result.ok()).flatten();
    let baseline = readable.as_ref().map(|readable| readable.view());
    let byte_strings = |value: &dyn Reencode| value.counts(false).byte_strings.all;
    if has_lost_bytes && baseline.is_some_and(|readable| byte_strings(readable) > byte_strings(back)) {
        return Some(places::error(Cause::BytesAsTextInMessagePack, message, lost_byte_strings(message, back)));
    }
    let arrivals = compare(message, back, baseline, &[]).filter(|it| !it.is_consistent)?.alternatives;
    let lost = message.alternatives.iter().zip(arrivals).filter(|(_, arrival)| *arrival != Arrival::Exact);
    error_if_buffered(message, &Vec::from_iter(lost.map(|(part, _)| part.clone())), UNLIMITED, target)
}

/// Returns the offsets of the message's byte strings that `back` does not have in the same field.
fn lost_byte_strings(message: &Opened<'_>, back: &dyn Reencode) -> Vec<usize> {
    let (mut offsets, mut rest) = (Vec::new(), message.value);
    while let (offset, Ok(head)) = (message.value.len() - rest.len(), Head::read(&mut rest)) {
        offsets.extend(matches!(head, Head::Bytes(_)).then_some(offset));
    }
    let confirmed = compare(message, back, None, &offsets).map(|it| it.confirmed).unwrap_or_default();
    offsets.retain(|offset| confirmed.binary_search(offset).is_err());
    offsets
}

/// Fails if `value`, which was decoded from MessagePack, has a buffered field whose two representations look alike but differ, such as
/// numbers of seconds and of milliseconds.
///
/// The type has read such a field as human-readable, although MessagePack carries binary representations. A call by name and a peer in
/// another language cannot check that before they send. `round_trip` encodes the value as MessagePack and decodes it again.
///
/// # Errors
/// The value has such a field, which the error names.
#[inline]
pub fn check_received_as_messagepack<T: Serialize + DeserializeOwned>(
    value: &T,
    budget: Budget,
    round_trip: impl Fn() -> Option<T>,
) -> Result<(), DecodeError> {
    if !has_two_forms(value) {
        return Ok(());
    }
    let target = TargetOf::<T>::verified();
    check_similar_forms(value, budget, &|| Some(Box::new(round_trip()?)), &target)
}

fn check_similar_forms<'v>(
    value: &dyn Reencode,
    budget: Budget,
    round_trip: &dyn Fn() -> Option<Box<dyn Reencode + 'v>>,
    target: &dyn Target,
) -> Result<(), DecodeError> {
    let Some(encoded) = value.reencode(Tuples::Plain) else { return Ok(()) };
    let Ok(message) = Opened::of(&encoded) else { return Ok(()) };
    let is_alike = |part: &Alternative<'_>| look_alike(&message.value[part.place.clone()], part.binary);
    if !message.alternatives.iter().any(is_alike) {
        return Ok(());
    }
    let comparison = by_sender(round_trip).flatten().and_then(|again| compare(&message, &*again, None, &[]));
    let arrivals = comparison.into_iter().flat_map(|it| it.alternatives).chain(repeat(Arrival::Absent));
    // A type that rejects its binary string or list can tell it from the readable one. But a rejected number may only be out of range.
    let misread = message.alternatives.iter().zip(arrivals).filter(|(part, arrival)| {
        is_alike(part) && (*arrival == Arrival::Changed || *arrival == Arrival::Absent && is_number(part.binary))
    });
    error_if_buffered(&message, &Vec::from_iter(misread.map(|(part, _)| part.clone())), budget, target)
        .map_or(Ok(()), Err)
}

/// Returns an error that names those of the `parts` that the target reads from serde's buffer, if there are any.
fn error_if_buffered(
    message: &Opened<'_>,
    parts: &[Alternative<'_>],
    budget: Budget,
    target: &dyn Target,
) -> Option<DecodeError> {
    if parts.is_empty() {
        return None;
    }
    // A type may panic when it multiplies a number that it has misread.
    let buffered_at = by_sender(|| read(message, parts, budget, target).buffered_at);
    let buffered = parts.iter().zip(buffered_at.into_iter().flatten().chain(repeat(true))).filter(|(_, it)| *it);
    let offsets = Vec::from_iter(buffered.map(|(part, _)| part.place.start));
    (!offsets.is_empty()).then(|| places::error(Cause::MisreadInMessagePack, message, offsets))
}

/// Returns true if two encoded values differ, but are of the same kind, such as two numbers or two strings.
fn look_alike(readable: &[u8], binary: &[u8]) -> bool {
    let kind = |mut value| match Head::read(&mut value).ok()? {
        Head::Record(_) => Some(discriminant(&Head::Map(0))),
        Head::Packed(_) => Some(discriminant(&Head::List(0))),
        head => Some(discriminant(&head)),
    };
    readable != binary && (is_number(readable) && is_number(binary) || kind(readable) == kind(binary))
}

fn is_number(mut value: &[u8]) -> bool {
    matches!(Head::read(&mut value), Ok(Head::Uint(_) | Head::Int(_) | Head::F32(_) | Head::F64(_)))
}
