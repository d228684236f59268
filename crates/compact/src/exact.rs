//! Chooses, for each part of a value that has two representations, one that brings it back unchanged.
//!
//! A type may write one thing to human-readable formats and another to binary ones, and either can lose information: the text of a
//! `ByteSize` is rounded, and the binary form of a `SocketAddrV6` has no scope. Under `tag`, `untagged` and `flatten`, serde can read
//! only some binary forms. A serializer sees none of this, so the choice is made by trial: the message is decoded, the result is encoded
//! again, and a part has survived if both of its representations occur in the result.
//!
//! The readable representations come first. They give `serde_json`'s result to every receiver, whatever its type and its release. A
//! binary one is used only where it saves a part. The sender makes the trial if it can read its own type, and otherwise the receiver does.
use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hasher},
    panic::{AssertUnwindSafe, catch_unwind},
};

use proconsul_msgpack::EncodeError;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Budget, DecodeError, ENVELOPE_BYTES, Gaps, Outcome,
    appendix::{self, Alternative, Opened, Status},
    de::{Decoded, Inspect, read},
    encode_into,
    reader::Head,
    survey::contents,
};

/// Appends the message of `value`, with only the binary representations that a `T` needs to arrive unchanged. `T` is the type of the
/// value, or its owned form. After an error `out` is as long as before.
///
/// # Errors
/// As [`encode_into`].
#[inline]
pub fn encode_verified<T: Serialize + DeserializeOwned>(
    out: &mut Vec<u8>,
    value: &(impl Serialize + ?Sized),
) -> Result<Outcome, EncodeError> {
    encode_with_gaps::<T>(out, None, value)
}

/// As [`encode_verified`]. If there are `gaps`, which must be empty, they get the byte strings that the value [lends](crate::lending).
///
/// # Errors
/// As [`encode_into`].
#[inline]
pub fn encode_with_gaps<T: Serialize + DeserializeOwned>(
    out: &mut Vec<u8>,
    gaps: Option<&mut Gaps>,
    value: &(impl Serialize + ?Sized),
) -> Result<Outcome, EncodeError> {
    let start = out.len();
    let outcome = crate::ser::encode(out, gaps, value)?;
    // A message with gaps is shorter than its envelope says, and does not open. It has no alternatives.
    if Opened::of(&out[start..]).is_ok_and(|message| !message.alternatives.is_empty()) {
        keep_needed::<T>(out, start).inspect_err(|_| out.truncate(start))?;
    }
    Ok(outcome)
}

/// Removes the alternatives that `T` does not need. A type that cannot read its own message leaves the choice to the receiver.
#[inline(never)]
fn keep_needed<T: Serialize + DeserializeOwned>(out: &mut Vec<u8>, start: usize) -> Result<(), EncodeError> {
    let Ok(message) = Opened::of(&out[start..]) else { return Ok(()) };
    // A type that is only ever sent may have a `Deserialize` that panics.
    let trial = catch_unwind(AssertUnwindSafe(|| best::<T>(&message, Budget::of_reply(usize::MAX))));
    let Ok(Trial { decoded: Decoded { result: Ok(_), has_asked }, chosen, .. }) = trial else { return Ok(()) };
    let mut needed = Vec::new();
    appendix::write(&mut needed, chosen.into_iter(), if has_asked { Status::Needed } else { Status::NeededInBuffer })?;
    let value_bytes = message.value.len();
    out.truncate(start + ENVELOPE_BYTES + value_bytes + message.table.len());
    out.extend(needed);
    appendix::seal(out, start, value_bytes)
}

/// Decodes a message, and checks the result by serializing it: no byte string has become something else, and no part has lost precision.
///
/// # Errors
/// The message is malformed, is no `T`, or exceeds `budget`.
#[inline]
pub fn decode_verified<T: DeserializeOwned + Serialize>(message: &[u8], budget: Budget) -> Result<T, DecodeError> {
    let message = Opened::of(message)?;
    if message.alternatives.is_empty() || message.status == Status::Settled {
        return read(&message, &message.alternatives, budget, Some(contents::<T>)).result;
    }
    best(&message, budget).decoded.result
}

/// Decodes a message. Prefer [`decode_verified`] for a type that has `Serialize`.
///
/// A type gets the binary representations if it asks which kind of format it reads, or if the sender's type reads them from serde's
/// buffer. So a `serde_json::Value` gets the readable ones.
///
/// # Errors
/// As [`decode_verified`].
pub fn decode<T: DeserializeOwned>(message: &[u8], budget: Budget) -> Result<T, DecodeError> {
    let message = Opened::of(message)?;
    if message.status == Status::Settled {
        return read(&message, &message.alternatives, budget, None).result;
    }
    let Decoded { result, has_asked } = read(&message, &[], budget, None);
    let wants_binary = result.is_err() || has_asked || message.status == Status::NeededInBuffer;
    if message.alternatives.is_empty() || !wants_binary {
        return result;
    }
    read(&message, &message.alternatives, budget, None).result.or(result)
}

/// Returns the message with the alternatives that a `T` takes from it, and marks them so that every type takes the same. Returns `None`
/// if the message leaves no choice.
///
/// A sender can put anything into an alternative. Without this step, it could show one value to a reader that authorizes a request, and
/// another to the handler.
///
/// # Errors
/// [`EncodeError::TooLong`].
#[inline]
pub fn settle<T: DeserializeOwned + Serialize>(message: &[u8], budget: Budget) -> Result<Option<Vec<u8>>, EncodeError> {
    let has_choice = |it: &Opened<'_>| !it.alternatives.is_empty() && it.status != Status::Settled;
    let Some(opened) = crate::is_compact(message).then(|| Opened::of(message).ok()).flatten().filter(has_choice) else {
        return Ok(None);
    };
    let mut settled = message[..ENVELOPE_BYTES + opened.value.len() + opened.table.len()].to_vec();
    appendix::write(&mut settled, best::<T>(&opened, budget).chosen.into_iter(), Status::Settled)?;
    appendix::seal(&mut settled, 0, opened.value.len())?;
    Ok(Some(settled))
}

/// Returns true if two values have the same contents in both representations, in any order. Two equal `HashMap`s do.
pub fn have_same_contents<T: Serialize>(one: &T, other: &T) -> bool {
    // The digest also covers the types of Consul's dialect, which have no compact form.
    let contents = |value| {
        let encoded = encoded(value)?;
        let message = Opened::of(&encoded).ok()?;
        let parts = message.alternatives.iter().map(|part| part.binary).chain([message.value]);
        Some(parts.fold(0_u64, |sum, part| sum.wrapping_add(fingerprints(&[part])[1])))
    };
    crate::digest(one) == crate::digest(other) || contents(one).is_some_and(|one| Some(one) == contents(other))
}

/// One way to read a message.
struct Trial<'m, T> {
    decoded: Decoded<T>,
    /// The alternatives that have taken the place of readable representations.
    chosen: Vec<Alternative<'m>>,
    /// For each alternative of the message, how many of its [`fingerprints`] the result lacks.
    losses: Vec<u8>,
}

impl<'m, T: Serialize + DeserializeOwned> Trial<'m, T> {
    fn run(message: &Opened<'m>, chosen: Vec<Alternative<'m>>, budget: Budget) -> Self {
        let decoded = read(message, &chosen, budget, Some(contents::<T> as Inspect<T>));
        let losses = losses(message, decoded.result.as_ref().ok().and_then(encoded).as_deref());
        Self { decoded, chosen, losses }
    }

    fn loss(&self) -> usize {
        self.losses.iter().map(|loss| usize::from(*loss)).sum()
    }
}

/// Reads a message with no alternative, then with the alternatives of the parts that have not survived, and then with all of them.
/// Returns the first trial with the least loss. A receiver whose type lacks a part loses it in every trial.
#[inline(never)]
fn best<'m, T: Serialize + DeserializeOwned>(message: &Opened<'m>, budget: Budget) -> Trial<'m, T> {
    let all = &message.alternatives;
    let mut best = Trial::run(message, Vec::new(), budget);
    if best.loss() == 0 {
        return best;
    }
    let lost = Vec::from_iter(all.iter().zip(&best.losses).filter(|(_, loss)| **loss > 0).map(|(it, _)| it.clone()));
    let everything = (lost.len() < all.len()).then(|| all.clone());
    for chosen in [Some(lost), everything].into_iter().flatten() {
        if best.loss() > 0 {
            let trial = Trial::run(message, chosen, budget);
            if trial.loss() < best.loss() {
                best = trial;
            }
        }
    }
    best
}

fn encoded<T: Serialize>(value: &T) -> Option<Vec<u8>> {
    let mut message = Vec::new();
    (encode_into(&mut message, value) == Ok(Outcome::Written)).then_some(message)
}

/// Returns, for each alternative of `sent`, the number of its fingerprints that the message `again` lacks.
fn losses(sent: &Opened<'_>, again: Option<&[u8]>) -> Vec<u8> {
    fn parts<'a>(message: &'a Opened<'_>) -> impl Iterator<Item = [&'a [u8]; 2]> {
        message.alternatives.iter().map(|part| [&message.value[part.place.clone()], part.binary])
    }
    let again = again.and_then(|again| Opened::of(again).ok());
    if again.as_ref().is_some_and(|again| parts(again).eq(parts(sent))) {
        return vec![0; sent.alternatives.len()];
    }
    let found: HashSet<_> = again.iter().flat_map(parts).flat_map(|part| fingerprints(&part)).collect();
    parts(sent).map(|part| fingerprints(&part).iter().map(|print| u8::from(!found.contains(print))).sum()).collect()
}

/// Returns two hashes of encoded values. The second ignores the order, because a part may contain a `HashMap`. Both ignore the numbers
/// of shapes, which differ between messages.
fn fingerprints(values: &[&[u8]]) -> [u64; 2] {
    let mut ordered = DefaultHasher::new();
    let mut unordered = 0_u64;
    for mut rest in values.iter().copied() {
        while let (before, Ok(head)) = (rest, Head::read(&mut rest)) {
            if !matches!(head, Head::Record(_)) {
                let mut hasher = DefaultHasher::new();
                hasher.write(&before[..before.len() - rest.len()]);
                let hash = hasher.finish();
                ordered.write_u64(hash);
                unordered = unordered.wrapping_add(hash);
            }
        }
    }
    [ordered.finish(), unordered]
}
