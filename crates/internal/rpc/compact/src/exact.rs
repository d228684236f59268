//! Chooses between the readable and the binary representations of a message.
//!
//! A type may write one representation to human-readable formats and another to binary ones, and either can lose information: the text of a
//! `ByteSize` is rounded, and the binary form of a `SocketAddrV6` has no scope. Under `tag`, `untagged` and `flatten`, serde can read only
//! some binary forms, and misreads others. A serializer sees none of this, so the choice is made by a *trial*: the message is decoded, and
//! the result is compared with what was sent.
//!
//! A set of binary representations is taken only if the whole message round-trips with it. Otherwise the readable form
//! applies, which gives `serde_json`'s result. The sender chooses if it can read its own type, and otherwise the receiver
//! does. A receiver checks the sender's choice, because its type may differ.
use std::{
    collections::HashSet,
    panic::{AssertUnwindSafe, catch_unwind},
};

use proconsul_msgpack::EncodeError;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Budget, DecodeError, ENVELOPE_BYTES, EncodeVerdict, Gaps, Offers, Parts,
    appendix::{self, Alternative, Opened, Status},
    compare::{Arrival, compare, content_hashes, hash},
    de::{Decoded, Target, TargetOf, Value, read, read_erased, read_plain, redundant_marks},
    error::Cause,
    outline::{Omitted, Outline},
    reader::marks,
    ser::{Doubts, HashedParts, Reencode, Tuples},
    survey::counts,
};

/// A value in this crate's encoding is assumed to be at most this many times as long as in MessagePack.
///
/// So [`check_fallback`] need not re-encode a request that is too short to exceed the size limit even then.
const GROWTH_MAX: usize = 16;

/// No limit on memory, for decoding a message that this process has just encoded and therefore trusts.
pub(crate) const UNLIMITED: Budget = Budget::of_reply(usize::MAX);

const LOST_SOME: &str = "a `Some` whose content is null, such as `Some(None)` or `Some(())`, would arrive as `None`: use an enum, or \
                         build the peer with proconsul-rpc 0.2 or later and send no type of proconsul-msgpack in the same message";

/// Encodes `value` and appends the message to `out`, with only the extra data that a `T` needs to arrive unchanged.
///
/// The extra data is the binary representation of a value whose human-readable one loses information, and the marker that distinguishes
/// `Some(None)` from `None`. `T` is the type of the value, or its owned form. After an error `out` is as long as before.
///
/// If `gaps` is given, it must be empty. Large byte strings that the value serializes within [`lending`](crate::lending) may then be put
/// there by reference, and not copied into `out`.
///
/// # Errors
/// As [`encode_into`](crate::encode_into).
#[inline]
pub fn encode_verified<T: Serialize + DeserializeOwned>(
    out: &mut Vec<u8>,
    gaps: Option<&mut Gaps>,
    value: &(impl Serialize + ?Sized),
) -> Result<EncodeVerdict, EncodeError> {
    let start = out.len();
    let (outcome, doubts) = crate::ser::encode(out, gaps, value)?;
    if (doubts.parts.is_some() || doubts.has_null_some) && outcome == EncodeVerdict::Written {
        let encode_both_forms = |out: &mut Vec<u8>| crate::encode_into(out, value);
        resolve(out, start, doubts, &encode_both_forms, &TargetOf::<T>::verified())
            .inspect_err(|_| out.truncate(start))?;
    }
    Ok(outcome)
}

/// Checks the `doubts` about the message at `start` in `out`, and adds what the target needs.
fn resolve(
    out: &mut Vec<u8>,
    start: usize,
    doubts: Doubts,
    encode_both_forms: &dyn Fn(&mut Vec<u8>) -> Result<EncodeVerdict, EncodeError>,
    target: &dyn Target,
) -> Result<(), EncodeError> {
    let needs_alternatives = doubts.parts.is_some_and(|parts| !survives_as_text(&out[start..], parts, target));
    if needs_alternatives {
        out.truncate(start);
        encode_both_forms(out)?;
    }
    if doubts.has_null_some {
        keep_needed_marks(out, start, target)?;
    }
    if needs_alternatives {
        keep_needed_alternatives(out, start, target)?;
    }
    Ok(())
}

/// Fails if a value such as `Some(None)` would arrive as `None` in a format that writes both as nil, such as MessagePack.
///
/// `read_back` decodes the value's encoding in that format, and is called only if the value has such a `Some`.
///
/// # Errors
/// The decoded value has fewer values such as `Some(None)` than the sent one.
#[inline]
pub fn check_some_is_kept<T: Serialize>(
    value: &(impl Serialize + ?Sized),
    read_back: impl FnOnce() -> Option<T>,
) -> Result<(), EncodeError> {
    let sent = counts(value, false).null_some;
    if sent > 0 && by_sender(read_back).flatten().is_some_and(|back| counts(&back, false).null_some < sent) {
        return Err(EncodeError::Custom(LOST_SOME.into()));
    }
    Ok(())
}

/// Fails if `value` contains `Some(None)`, `Some(())` or another `Some` that MessagePack would turn into `None`.
///
/// This is for a sender that cannot decode its own value, and so cannot see whether a `Deserialize` restores the `Some`. Other senders use
/// [`check_some_is_kept`].
///
/// # Errors
/// The value has a `Some` of nil.
#[inline]
pub fn check_no_null_some(value: &(impl Serialize + ?Sized)) -> Result<(), EncodeError> {
    const FOR_IDIOM: &str = "If a `deserialize_with` restores the `Some`, call the method through its generated client";
    if counts(value, true).null_some == 0 {
        Ok(())
    } else {
        Err(EncodeError::Custom(format!("{LOST_SOME}. {FOR_IDIOM}").into()))
    }
}

/// Runs `trial`, in which a sender decodes its own message to check it, and returns `None` if that panics. A type that is only ever sent
/// may have a `Deserialize` that panics.
pub(crate) fn by_sender<R>(trial: impl FnOnce() -> R) -> Option<R> {
    catch_unwind(AssertUnwindSafe(trial)).ok()
}

/// Returns true if the message loses nothing by carrying only the human-readable form of values that also have a binary form.
///
/// It decodes the message, and compares hashes of the binary forms in the result with the sender's hashes. To save time, it decodes a [shortened
/// copy](crate::outline) of the message if it can.
fn survives_as_text(message: &[u8], HashedParts { places, mut hashes }: HashedParts, target: &dyn Target) -> bool {
    let Some(message) = Opened::of(message).ok().filter(|_| places.len() == hashes.len()) else { return false };
    let mut check = |value: &[u8]| {
        let message = Opened { value, alternatives: Vec::new(), ..message };
        // The hashes of the result follow the sender's in the same `Vec`, which saves a small message an allocation.
        hashes.truncate(places.len());
        hashes.reserve(places.len());
        by_sender(|| read_erased(&message, UNLIMITED, target).ok()?.view().hash_parts(&mut hashes).ok())??;
        let (sent, found) = hashes.split_at_mut(places.len());
        // Look for the sent hashes as a subsequence, because the result also has hashes of values that the sender did not need to check,
        // such as UUIDs. Sort if that fails, because a `HashMap` in the result has another order.
        Some(
            is_subsequence(sent, found) || {
                sent.sort_unstable();
                found.sort_unstable();
                is_subsequence(sent, found)
            },
        )
    };
    let by_outline = |omitted| check(&Outline::of(&message, &places, omitted)?.value);
    Omitted::ALL.into_iter().find_map(by_outline).or_else(|| check(message.value)).unwrap_or(false)
}

fn is_subsequence(part: &[u64], whole: &[u64]) -> bool {
    let mut rest = whole.iter();
    part.iter().all(|hash| rest.any(|it| it == hash))
}

/// Removes from the message each `Some` marker (as in `Some(None)`) that is unnecessary because the target's `Deserialize` adds the `Some` itself.
///
/// A marker stays if it is within a value whose binary representation is also sent, so that this value keeps its length.
fn keep_needed_marks(out: &mut Vec<u8>, start: usize, target: &dyn Target) -> Result<(), EncodeError> {
    let Ok(message) = Opened::of(&out[start..]) else { return Ok(()) };
    let mut redundant = by_sender(|| redundant_marks(&message, target)).unwrap_or_default();
    redundant.retain(|offset| {
        let next = message.alternatives.partition_point(|part| part.place.end <= *offset);
        message.alternatives.get(next).is_none_or(|part| *offset < part.place.start)
    });
    let Some(parts) = (!redundant.is_empty()).then(|| Parts::of(&out[start..], UNLIMITED).ok()).flatten() else {
        return Ok(());
    };
    let (mut pieces, mut copied) = (Vec::new(), 0);
    for offset in redundant {
        pieces.push(&message.value[copied..offset]);
        copied = offset + marks(&message.value[offset..]);
    }
    pieces.push(&message.value[copied..]);
    let shorter = parts.with_value(&pieces)?;
    out.truncate(start);
    out.extend(shorter);
    Ok(())
}

/// Removes from the message the binary representations that the target does not need, because the human-readable ones suffice.
///
/// If the target cannot decode its own message, all of them stay, and the receiver chooses which to use.
fn keep_needed_alternatives(out: &mut Vec<u8>, start: usize, target: &dyn Target) -> Result<(), EncodeError> {
    let Ok(message) = Opened::of(&out[start..]) else { return Ok(()) };
    let by_outline = |omitted| choose_by_outline(&message, omitted, target);
    let outlined = Omitted::ALL.into_iter().find_map(by_outline);
    let Some((chosen, status)) = outlined.map(|chosen| (chosen, Status::Needed)).or_else(|| {
        let Trial { decoded: Decoded { result, has_asked, asked_at, .. }, chosen, .. } =
            by_sender(|| choose(&message, UNLIMITED, target))?;
        let chosen = chosen.into_iter().zip(asked_at).map(|(part, is_direct)| Alternative { is_direct, ..part });
        result.is_ok().then(|| (chosen.collect(), if has_asked { Status::Needed } else { Status::NeededInBuffer }))
    }) else {
        return Ok(());
    };
    let mut needed = Vec::new();
    appendix::write(&mut needed, chosen.into_iter(), status)?;
    let value_bytes = message.value.len();
    out.truncate(start + ENVELOPE_BYTES + value_bytes + message.table.len());
    out.extend(needed);
    appendix::seal(out, start, value_bytes)
}

/// Returns the binary representations that the target needs, found by decoding a copy of the message without its large unrelated values.
///
/// Returns `None` if that is not conclusive. It is not for a value that serde buffers, because the omitted values could select another
/// variant of an untagged enum.
fn choose_by_outline<'m>(message: &Opened<'m>, omitted: Omitted, target: &dyn Target) -> Option<Vec<Alternative<'m>>> {
    let places = Vec::from_iter(message.alternatives.iter().map(|part| part.place.clone()));
    let Outline { value, places, .. } = Outline::of(message, &places, omitted)?;
    let moved =
        message.alternatives.iter().zip(&places).map(|(part, place)| Alternative { place: place.clone(), ..*part });
    let outline = Opened { value: &value, alternatives: moved.collect(), ..*message };
    let Trial { decoded, chosen, is_last_resort } = by_sender(|| choose(&outline, UNLIMITED, target))?;
    let original =
        |part: &Alternative<'_>| message.alternatives[places.partition_point(|it| it.start < part.place.start)].clone();
    let is_conclusive = decoded.result.is_ok() && !is_last_resort && decoded.asked_at.iter().all(|is_asked| *is_asked);
    is_conclusive.then(|| chosen.iter().map(|part| Alternative { is_direct: true, ..original(part) }).collect())
}

/// Decodes a message so that each field has exactly the sent value, or else the value that a trip through `serde_json` would give.
///
/// To verify that, it may serialize the decoded value and compare it with the message.
///
/// # Errors
/// The message is malformed, is no `T`, or exceeds `budget`.
#[inline]
pub fn decode_verified<T: DeserializeOwned + Serialize>(message: &[u8], budget: Budget) -> Result<T, DecodeError> {
    let message = Opened::of(message)?;
    let target = TargetOf::verified();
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
    if message.status == Status::Settled {
        return read(message, &message.alternatives, budget, target).result;
    }
    choose(message, budget, target).decoded.result
}

/// Checks that a request's argument was not altered by being sent as MessagePack. It took `bytes` bytes, and the size limit is `bytes_max`.
///
/// A client of release 0.2.0 that calls a method by its name, without a generated client, falls back to MessagePack if the compact form
/// exceeds the limit, and does not check what that loses. So this encodes and decodes the received value once more. A value that
/// MessagePack has carried unchanged stays unchanged again, and is never refused.
///
/// # Errors
/// The compact form of the value exceeds the limit, and MessagePack changes the value.
pub fn check_fallback<T: Serialize + DeserializeOwned>(
    value: &T,
    bytes: usize,
    bytes_max: usize,
) -> Result<(), DecodeError> {
    let mut encoded = Vec::new();
    let is_changed = bytes > bytes_max / GROWTH_MAX
        && crate::has_two_forms(value)
        && encoded_exactly(value).is_some_and(|compact| compact.len() > bytes_max)
        && proconsul_msgpack::encode_into(&mut encoded, value).is_ok()
        && proconsul_msgpack::from_slice::<T>(&encoded).is_ok_and(|again| !have_same_contents(value, &again));
    if is_changed { Err(Cause::ChangedByMessagePack.into()) } else { Ok(()) }
}

/// Returns which byte strings and numeric map keys [`decode_verified`] passes to a `T` as they were sent, and not as lists and strings.
///
/// The choice between the message's human-readable and binary representations must already be fixed by [`settle`].
pub fn offers_to<T: DeserializeOwned + Serialize>(message: &[u8], budget: Budget) -> Offers {
    offers_to_target(message, budget, &TargetOf::<T>::verified())
}

fn offers_to_target(message: &[u8], budget: Budget, target: &dyn Target) -> Offers {
    let Ok(message) = Opened::of(message) else { return Offers::default() };
    let Decoded { mut offers, asked_at, .. } = read(&message, &message.alternatives, budget, target);
    offers.direct = asked_at;
    offers
}

/// Fixes, for each value that the message has in both a human-readable and a binary representation, which of the two is decoded.
///
/// The returned copy has only the binary representations that a `T` uses, and a flag that makes every other type use the same ones.
///
/// Returns `None` if the message leaves no choice between representations.
///
/// A sender can make the two representations disagree. Without this step, it could show one value to a reader that authorizes a request,
/// and another to the handler.
///
/// # Errors
/// [`EncodeError::TooLong`], or the message has no readable form and does not round-trip.
#[inline]
pub fn settle<T: DeserializeOwned + Serialize>(message: &[u8], budget: Budget) -> Result<Option<Vec<u8>>, EncodeError> {
    settle_for(message, budget, &TargetOf::<T>::verified())
}

fn settle_for(message: &[u8], budget: Budget, target: &dyn Target) -> Result<Option<Vec<u8>>, EncodeError> {
    let has_choice = |it: &Opened<'_>| !it.alternatives.is_empty() && it.status != Status::Settled;
    let Some(opened) = crate::is_compact(message).then(|| Opened::of(message).ok()).flatten().filter(has_choice) else {
        return Ok(None);
    };
    let Trial { decoded, chosen, .. } = choose(&opened, budget, target);
    if let Err(error) = decoded.result
        && lacks_readable(&opened.alternatives)
    {
        return Err(EncodeError::Custom(error.to_string().into()));
    }
    let mut settled = message[..ENVELOPE_BYTES + opened.value.len() + opened.table.len()].to_vec();
    appendix::write(&mut settled, chosen.into_iter(), Status::Settled)?;
    appendix::seal(&mut settled, 0, opened.value.len())?;
    Ok(Some(settled))
}

/// Returns true if two values serialize the same contents, both to human-readable and to binary formats. The order of entries may differ,
/// as it does for two equal `HashMap`s.
pub fn have_same_contents<T: Serialize>(one: &T, other: &T) -> bool {
    // Compare hashes first. They also work for the types of `proconsul-msgpack`, such as a Go string, which this form does not carry.
    let compared = || compare(&Opened::of(&encoded_exactly(one).and(encoded_exactly(other))?).ok()?, one, None, &[]);
    crate::digest(one) == crate::digest(other)
        || counts(one, true).null_some == counts(other, true).null_some && compared().is_some_and(|it| it.round_trips())
}

/// Encodes a value as a whole message. Returns `None` if that fails, or if the value has a type that needs Consul's MessagePack.
fn encoded_exactly<T: Serialize>(value: &T) -> Option<Vec<u8>> {
    let mut message = Vec::new();
    (crate::encode_into(&mut message, value) == Ok(EncodeVerdict::Written)).then_some(message)
}

pub(crate) fn lacks_readable(parts: &[Alternative<'_>]) -> bool {
    parts.iter().any(|part| part.lacks_readable)
}

/// The result of decoding a message with a chosen set of its values in their binary representation, and the rest in the human-readable one.
struct Trial<'m, 't> {
    decoded: Decoded<'t>,
    /// The binary representations that were decoded in place of the human-readable representations of the same values.
    chosen: Vec<Alternative<'m>>,
    /// This result comes from the human-readable representations and has lost information. It is used only because no choice of binary
    /// representations has reproduced the sent value.
    is_last_resort: bool,
}

impl<'m, 't> Trial<'m, 't> {
    fn run(message: &Opened<'m>, chosen: Vec<Alternative<'m>>, budget: Budget, target: &'t dyn Target) -> Self {
        Self { decoded: read(message, &chosen, budget, target), chosen, is_last_resort: false }
    }

    fn value(&self) -> Option<&dyn Reencode> {
        Some(self.decoded.result.as_ref().ok()?.view())
    }

    /// Returns those binary representations of this attempt that are known to be decoded correctly, or `None` if the result differs from
    /// the message.
    ///
    /// `readable` is the attempt with only human-readable representations. Fields that the type adds or drops there too do not count as a
    /// difference.
    ///
    /// A value that the result lacks is usually in a field that the receiver's version of the struct does not have. But the field may also
    /// have another name, or `skip_serializing`, and then nothing shows whether the value was decoded correctly.
    fn verified(&self, message: &Opened<'m>, readable: &Self) -> Option<Vec<Alternative<'m>>> {
        let comparison = compare(message, self.value()?, readable.value(), &[]).filter(|it| it.is_consistent)?;
        let mut chosen = self.chosen.iter().zip(&self.decoded.asked_at).peekable();
        let mut harmless = Vec::new();
        for (part, arrival) in message.alternatives.iter().zip(comparison.alternatives) {
            match (arrival, chosen.next_if(|(it, _)| it.place == part.place)) {
                (Arrival::Changed, _) => return None,
                (Arrival::Exact, Some(_)) => harmless.push(part.clone()),
                (Arrival::Absent, Some((_, true))) if message.status != Status::Unchecked => {
                    harmless.push(part.clone())
                }
                (Arrival::Absent, _) if part.lacks_readable => return None,
                _ => {}
            }
        }
        Some(harmless)
    }
}

/// Decodes a message that has some values in both a human-readable and a binary representation, and chooses which to use.
///
/// It returns the first choice whose result, serialized again, matches the message: the binary representations that the sender has
/// verified, none, those whose text loses information, and all. If no choice matches, it returns the result of the human-readable ones, or
/// an error if a value has only a binary one.
fn choose<'m, 't>(message: &Opened<'m>, budget: Budget, target: &'t dyn Target) -> Trial<'m, 't> {
    let (all, run) = (&message.alternatives, |chosen| Trial::run(message, chosen, budget, target));
    if message.status != Status::Unchecked {
        let trial = run(all.clone());
        if trial.value().and_then(|value| compare(message, value, None, &[])).is_some_and(|it| it.round_trips()) {
            return trial;
        }
    }
    let mut readable = run(Vec::new());
    let changed = changed_parts(message, readable.value());
    if changed.is_empty() && !lacks_readable(all) {
        return readable;
    }
    let attempt = |chosen| {
        let trial = run(chosen);
        let harmless = trial.verified(message, &readable)?;
        if harmless.len() == trial.chosen.len() {
            return Some(trial);
        }
        drop(trial);
        Some(run(harmless)).filter(|it| it.verified(message, &readable).is_some_and(|all| all.len() == it.chosen.len()))
    };
    let everything = (changed.len() < all.len()).then(|| all.clone());
    if let Some(trial) = attempt(changed).or_else(|| attempt(everything?)) {
        return trial;
    }
    if lacks_readable(all) {
        readable.decoded.result = readable.decoded.result.and(Err(Cause::NoReadableForm.into()));
    }
    Trial { is_last_resort: true, ..readable }
}

/// Returns the binary representations in `sent` whose values occur nowhere in `result`, and so were changed or dropped by decoding.
///
/// A value counts wherever it is in `result`, because a map key that was rounded moves an intact value to another key.
fn changed_parts<'m>(sent: &Opened<'m>, result: Option<&dyn Reencode>) -> Vec<Alternative<'m>> {
    fn parts<'a>(message: &'a Opened<'_>) -> impl Iterator<Item = [&'a [u8]; 2]> {
        message.alternatives.iter().map(|part| [&message.value[part.place.clone()], part.binary])
    }
    fn fingerprint(part: [&[u8]; 2]) -> u64 {
        part.into_iter().flat_map(content_hashes).fold(0, |earlier, next| hash((earlier, next)))
    }
    let again = result.and_then(|result| result.reencode(Tuples::Plain));
    let again = again.as_ref().and_then(|again| Opened::of(again).ok());
    // Match as a subsequence, because `result` has every binary representation, and the sender may have omitted unneeded ones.
    let mut in_order = again.iter().flat_map(parts);
    if parts(sent).all(|part| in_order.any(|it| it == part)) {
        return Vec::new();
    }
    let found: HashSet<_> = again.iter().flat_map(parts).map(fingerprint).collect();
    let changed = sent.alternatives.iter().zip(parts(sent)).filter(|(_, part)| !found.contains(&fingerprint(*part)));
    changed.map(|(part, _)| part.clone()).collect()
}
