//! The argument of a net/rpc call, in the form that the server of each attempt understands.
//!
//! serde only lends a byte string to an encoder or a visitor, so a `Bytes` is copied once on each side, unless its field has
//! the adapter [`shared_bytes`](crate::shared_bytes).
use std::{
    cell::Cell,
    sync::{Arc, OnceLock},
};

use parking_lot::Mutex;
use proconsul_compact::{
    ENVELOPE_BYTES, Gaps, SHARED_BYTES_MIN, Version, as_first_version, counted_bytes, fits_first_version, recycled,
};
use proconsul_msgpack::EncodeError;
use proconsul_netrpc::{
    Encode,
    internal::{Form, Payload, Payloads},
};

use crate::{
    CallError, Message,
    codec::{Codec, MESSAGE_BYTES, with_remedy},
    method::{Returns, Signature, arguments},
};

/// Greatest value of [`EXPECTED_BYTES`].
const EXPECTED_BYTES_MAX: usize = 4 * 1024;

thread_local! {
    /// Capacity for the thread's next argument, which is often as long as the last. Each step of growth would copy it.
    static EXPECTED_BYTES: Cell<usize> = const { Cell::new(MESSAGE_BYTES) };
}

/// The encoded argument of a call, which its layers and its attempts share.
pub(super) type Body = Arc<dyn Payloads>;

/// An encoded argument. Each shared field is the tail of a part, so only the compact form has more than one part.
#[derive(Clone)]
struct SplitPayload {
    first: Payload,
    rest: Vec<Payload>,
}

impl From<Payload> for SplitPayload {
    fn from(first: Payload) -> Self {
        Self { first, rest: Vec::new() }
    }
}

impl SplitPayload {
    /// Cuts an encoding at the places of its shared fields.
    fn with_gaps(mut encoded: Vec<u8>, Gaps { places, contents, .. }: Gaps) -> Self {
        let (mut rest, mut tail) = (Vec::new(), None);
        for (place, field) in places.into_iter().zip(contents).rev() {
            rest.push(Payload { start: encoded.split_off(place), tail: tail.replace(field), form: Form::default() });
        }
        rest.reverse();
        Self { first: Payload { start: encoded, tail, form: Form::default() }, rest }
    }

    fn with_form(mut self, form: Form) -> Self {
        self.first.form = form;
        self
    }
}

struct Forms<F> {
    /// In the latest version of the compact form.
    latest: SplitPayload,
    /// In its first version and in the declared form. Each is encoded when an attempt needs it.
    first: OnceLock<Box<Result<SplitPayload, String>>>,
    declared: OnceLock<Box<Result<SplitPayload, String>>>,
    /// Encodes these two, given the start of `latest`.
    encode: Mutex<F>,
    max: usize,
}

impl<F: FnMut(Option<Version>, &[u8]) -> Encoded> Forms<F> {
    #[inline]
    fn parts(&self, compact: Option<Version>) -> Result<&SplitPayload, &String> {
        let form = match compact {
            Some(Version::V2) => return Ok(&self.latest),
            Some(Version::V1) => &self.first,
            None => &self.declared,
        };
        let encode = || Box::new(checked(self.encode.lock()(compact, first_part(&self.latest.first)), self.max));
        (**form.get_or_init(encode)).as_ref()
    }
}

impl<F: FnMut(Option<Version>, &[u8]) -> Encoded + Send> Payloads for Forms<F> {
    fn payload(&self, compact: Option<Version>) -> Result<&Payload, String> {
        if compact.is_none() {
            tracing::trace!("the server has not agreed on the compact form, so the argument is MessagePack");
        }
        self.parts(compact).map(|parts| &parts.first).map_err(String::clone)
    }

    fn continuation(&self, compact: Option<Version>) -> &[Payload] {
        self.parts(compact).map_or(&[], |parts| &parts.rest)
    }
}

type Encoded = Result<SplitPayload, EncodeError>;

fn forms(
    latest: Encoded,
    encode: impl FnMut(Option<Version>, &[u8]) -> Encoded + Send + 'static,
    max: usize,
) -> Result<Body, CallError> {
    let latest = checked(latest, max).map_err(|why| CallError::NotRun(why.into()))?;
    Ok(Arc::new(Forms { latest, first: OnceLock::new(), declared: OnceLock::new(), encode: Mutex::new(encode), max }))
}

#[inline]
fn checked(encoded: Encoded, max: usize) -> Result<SplitPayload, String> {
    let parts = encoded.map_err(|error| format!("the argument cannot be encoded: {error}"))?;
    let bytes = parts.first.bytes() + parts.rest.iter().map(Payload::bytes).sum::<usize>();
    match counted_bytes(first_part(&parts.first), bytes) {
        bytes if bytes <= max => Ok(parts),
        bytes => Err(format!(
            "the argument has {bytes} bytes, and the limit is {max}: send it in parts, or raise netrpc_message_bytes_max on both sides"
        )),
    }
}

/// Returns the body of a generated client's call. It keeps the argument, in case an attempt goes to a server without the compact form.
pub(super) fn of_method(signature: &'static Signature, argument: impl Message, max: usize) -> Result<Body, CallError> {
    let latest = encode(signature, Some(Version::LATEST), &argument, max);
    forms(latest, move |compact, _| encode(signature, compact, &argument, max), max)
}

/// Returns the body of a watch's query, which is only borrowed.
pub(super) fn of_query(codec: Codec, form: Form, query: &impl Message, max: usize) -> Result<Body, CallError> {
    let [latest, first, declared] = [Some(Version::LATEST), Some(Version::V1), None]
        .map(|compact| encode_message(codec.agreed(compact), query, max).map(|parts| parts.with_form(form)));
    forms(latest, move |compact, _| if compact.is_some() { first.clone() } else { declared.clone() }, max)
}

/// Returns the body of a call by name, whose argument is only borrowed.
pub(super) fn of_borrowed(argument: &dyn Encode, max: usize) -> Result<Body, CallError> {
    let unmarked = argument.check_no_null_some();
    let declared = unmarked.clone().and_then(|()| crate::method::encode(argument).map(payload_of).map_err(with_remedy));
    let encode = |version| {
        let mut encoded = Vec::with_capacity(MESSAGE_BYTES);
        argument.encode_compact(&mut encoded, version).and_then(|is_written| match &declared {
            Ok(declared) if !is_written || encoded.len() > max.max(declared.bytes()) => Ok(declared.clone()),
            Err(error) if !is_written => Err(error.clone()),
            _ => Ok(payload_of(encoded)),
        })
    };
    let latest = encode(Version::LATEST);
    // Most arguments differ between the versions only in their envelopes, and need no third encoding.
    let first = latest
        .as_ref()
        .is_ok_and(|it| !fits_first_version(first_part(it)))
        .then(|| unmarked.and_then(|()| encode(Version::V1)));
    let older = move |compact: Option<Version>, latest: &[u8]| match compact {
        Some(_) => first.clone().unwrap_or_else(|| Ok(payload_of(as_first_version(latest)))),
        None => declared.clone(),
    };
    forms(latest.map(SplitPayload::from), move |compact, latest| older(compact, latest).map(SplitPayload::from), max)
}

fn encode(signature: &Signature, compact: Option<Version>, argument: &impl Message, max: usize) -> Encoded {
    let parts = encode_message(signature.codec.agreed(compact), argument, max)?;
    // A message with gaps cannot be opened, but its value begins behind the envelope all the same.
    let value = parts.first.start.get(ENVELOPE_BYTES..).filter(|_| parts.first.tail.is_some());
    let form = form_of(signature, value.unwrap_or_else(|| first_part(&parts.first)));
    Ok(parts.with_form(form))
}

fn encode_message(codec: Codec, message: &impl Message, max: usize) -> Encoded {
    let mut encoded = Vec::with_capacity(EXPECTED_BYTES.get());
    codec.check_argument(message)?;
    let mut gaps = Gaps::default();
    codec.encode_message_with_gaps(&mut encoded, Some(&mut gaps), message, max)?;
    EXPECTED_BYTES.set(encoded.len().clamp(MESSAGE_BYTES, EXPECTED_BYTES_MAX).next_power_of_two());
    Ok(if gaps.places.is_empty() { payload_of(encoded).into() } else { SplitPayload::with_gaps(encoded, gaps) })
}

/// Returns the first part, which has at least the head of the value.
#[inline]
fn first_part(payload: &Payload) -> &[u8] {
    payload.tail.as_ref().filter(|_| payload.start.is_empty()).map_or(&payload.start, |part| part)
}

/// Returns the form of a generated client's call. It has the number of arguments, unless `body` shows that there is one.
#[inline]
pub(super) fn form_of(signature: &Signature, body: &[u8]) -> Form {
    let is_evident =
        signature.parameters.len() == 1 && signature.returns != Returns::Watched && !arguments::is_ambiguous(body);
    Form { arguments: (!is_evident).then(|| signature.arity()), streams: signature.streams() }
}

/// Returns the payload of an encoded argument. The connection writes a large one from where it is.
#[inline]
fn payload_of(encoded: Vec<u8>) -> Payload {
    if encoded.len() < SHARED_BYTES_MIN {
        Payload { start: encoded, ..Payload::default() }
    } else {
        Payload { tail: Some(recycled(encoded)), ..Payload::default() }
    }
}
