//! Encodes the argument of a net/rpc call for the server that each attempt goes to: in this library's compact encoding if that server
//! supports it, and otherwise in MessagePack.
//!
//! serde only lends a byte string to an encoder or a visitor, so a `Bytes` is copied once on each side, unless its field has
//! the adapter [`shared_bytes`](crate::shared_bytes).
use std::cell::Cell;

use parking_lot::Mutex;
use proconsul_budget::LARGE_REQUEST_BYTES;
use proconsul_compact::{ENVELOPE_BYTES, Gaps, SHARED_BYTES_MIN, Version, counted_bytes, recycled};
use proconsul_msgpack::EncodeError;
use proconsul_netrpc::internal::{Form, Payload, Payloads};

use super::argument::Encode;
use crate::{
    CallError, Message,
    codec::{Codec, MESSAGE_BYTES, with_remedy},
    method::{Returns, Signature, arguments},
};

thread_local! {
    /// The initial buffer capacity for the next call argument that this thread encodes. It follows the size of the previous argument,
    /// because growing a buffer copies it.
    static EXPECTED_BYTES: Cell<usize> = const { Cell::new(MESSAGE_BYTES) };
}

type Encoded = Result<Payload<'static>, EncodeError>;

/// The argument of a call from a macro-generated client. It owns the value, and encodes it in advance in `proconsul-compact`'s encoding.
///
/// The first attempt moves those bytes out, so that they are freed once the connection has written them. Any further attempt encodes the
/// value again, and so does an attempt at a server that understands only MessagePack.
pub(super) struct OwnedArgument<A> {
    signature: &'static Signature,
    /// The argument's value, and its bytes in `proconsul-compact`'s encoding until an attempt moves them out to send them. The lock makes
    /// the argument `Sync`.
    value: Mutex<(A, Option<Payload<'static>>)>,
    max: usize,
}

impl<A: Message> OwnedArgument<A> {
    pub(super) fn new(signature: &'static Signature, value: A, max: usize) -> Result<Self, CallError> {
        let prepared = checked(encode(signature, Some(Version::LATEST), &value, max), max).map_err(not_run)?;
        Ok(Self { signature, value: Mutex::new((value, Some(prepared))), max })
    }
}

impl<A: Message> Payloads for OwnedArgument<A> {
    fn payload(&self, compact: Option<Version>) -> Result<Payload<'_>, String> {
        let (value, prepared) = &mut *self.value.lock();
        if let Some(prepared) = prepared.take().filter(|_| compact.is_some()) {
            return Ok(prepared);
        }
        trace_form(compact);
        checked(encode(self.signature, compact, value, self.max), self.max)
    }
}

/// An argument that the call only borrows, and so cannot encode later. The server is not chosen yet, so the argument is encoded both with
/// `proconsul-compact` and in MessagePack.
pub(super) struct EncodedForms {
    /// The argument as `proconsul-compact` encodes it, for a server that has negotiated that encoding.
    compact: Payload<'static>,
    /// The argument in MessagePack, for a server that has not negotiated `proconsul-compact`'s encoding. An encoding error fails only an
    /// attempt at such a server.
    declared: Encoded,
    max: usize,
}

impl EncodedForms {
    /// Encodes the request of one long poll for a watched value, both with `proconsul-compact` and in MessagePack.
    pub(super) fn of_query(codec: Codec, form: Form, query: &impl Message, max: usize) -> Result<Self, CallError> {
        let [compact, declared] = [Some(Version::LATEST), None].map(|compact| {
            let mut encoded = Vec::with_capacity(MESSAGE_BYTES);
            let gaps = encode_message(&mut encoded, codec.agreed(compact), query, max)?;
            Ok(Payload { form, ..payload_with_gaps(encoded, gaps) })
        });
        Ok(Self { compact: checked(compact, max).map_err(not_run)?, declared, max })
    }

    /// Encodes the argument of a call that names its method by a string, as `Client::call` does, both with `proconsul-compact` and in
    /// MessagePack.
    ///
    /// If the compact encoding exceeds `max` bytes, the call fails even if MessagePack would be short enough. A generated client falls back
    /// to MessagePack after a trial decode, but this argument has no `Deserialize` to check the result with.
    pub(super) fn by_name(argument: &dyn Encode, max: usize) -> Result<Self, CallError> {
        let mut messagepack = Vec::with_capacity(MESSAGE_BYTES);
        let declared = argument.encode(&mut messagepack).map(|()| payload_of(messagepack)).map_err(with_remedy);
        let mut encoded = Vec::with_capacity(MESSAGE_BYTES);
        let compact = argument
            .encode_compact(&mut encoded)
            .and_then(|is_written| if is_written { Ok(payload_of(encoded)) } else { declared.clone() });
        Ok(Self { compact: checked(compact, max).map_err(not_run)?, declared, max })
    }
}

impl Payloads for EncodedForms {
    fn payload(&self, compact: Option<Version>) -> Result<Payload<'_>, String> {
        if compact.is_some() {
            return Ok(self.compact.share());
        }
        trace_form(compact);
        checked(self.declared.as_ref().map(Payload::share).map_err(Clone::clone), self.max)
    }
}

fn trace_form(compact: Option<Version>) {
    if compact.is_none() {
        tracing::trace!("the server has not agreed on the compact form, so the argument is MessagePack");
    }
}

fn not_run(why: String) -> CallError {
    CallError::NotRun(why.into())
}

#[inline]
fn checked(encoded: Result<Payload<'_>, EncodeError>, max: usize) -> Result<Payload<'_>, String> {
    let payload = encoded.map_err(|error| format!("the argument cannot be encoded: {error}"))?;
    match counted_bytes(first_part(&payload), payload.bytes()) {
        bytes if bytes <= max => Ok(payload),
        bytes => Err(format!(
            "the argument has {bytes} bytes, and the limit is {max}: send it in parts, or raise netrpc_message_bytes_max on both sides"
        )),
    }
}

fn encode(signature: &Signature, compact: Option<Version>, argument: &impl Message, max: usize) -> Encoded {
    let mut encoded = Vec::with_capacity(EXPECTED_BYTES.get());
    let gaps = encode_message(&mut encoded, signature.codec.agreed(compact), argument, max)?;
    // The encoder switches to a pooled buffer for a large argument, so do not preallocate that much for the next argument.
    let expected = if encoded.len() < LARGE_REQUEST_BYTES { encoded.capacity().min(2 * encoded.len()) } else { 0 };
    EXPECTED_BYTES.set(expected.max(MESSAGE_BYTES));
    let payload = payload_with_gaps(encoded, gaps);
    // Find the first bytes of the value. A compact message in several parts cannot be parsed from its first part alone, so skip its
    // fixed-size header (the envelope) here.
    let value = payload.start.get(ENVELOPE_BYTES..).filter(|_| !payload.rest.is_empty());
    let form = form_of(signature, value.unwrap_or_else(|| first_part(&payload)));
    Ok(Payload { form, ..payload })
}

fn encode_message(out: &mut Vec<u8>, codec: Codec, message: &impl Message, max: usize) -> Result<Gaps, EncodeError> {
    codec.check_argument(message)?;
    let mut gaps = Gaps::default();
    codec.encode_message_with_gaps(out, Some(&mut gaps), message, max).map(|()| gaps)
}

/// Builds a payload from `encoded` and the `Bytes` fields that the encoder has left out to avoid copying them. `encoded` is split at each
/// field's offset, and the field is inserted there as a separate buffer.
#[inline]
fn payload_with_gaps(mut encoded: Vec<u8>, Gaps { places, contents, .. }: Gaps) -> Payload<'static> {
    if places.is_empty() {
        return payload_of(encoded);
    }
    let mut rest = Vec::with_capacity(2 * places.len());
    for (place, field) in places.into_iter().zip(contents).rev() {
        rest.extend([encoded.split_off(place).into(), field]);
    }
    rest.reverse();
    Payload { start: encoded.into(), rest, form: Form::default() }
}

/// Returns the first of the payload's buffers, skipping `start` if that is empty. It is long enough to show the type of the encoded value.
#[inline]
fn first_part<'p>(payload: &'p Payload<'_>) -> &'p [u8] {
    payload.rest.first().filter(|_| payload.start.is_empty()).map_or(&payload.start, |part| part)
}

/// Returns what the request header says about a generated client's call: its number of arguments, and which directions stream.
///
/// The number is omitted if the method is not a watch and has a single argument whose encoding, `body`, cannot be mistaken for zero or
/// several arguments.
#[inline]
pub(super) fn form_of(signature: &Signature, body: &[u8]) -> Form {
    let is_evident =
        signature.parameters.len() == 1 && signature.returns != Returns::Watched && !arguments::is_ambiguous(body);
    Form { arguments: (!is_evident).then(|| signature.arity()), streams: signature.streams() }
}

/// Wraps an encoded argument as a payload. A large argument becomes a shared buffer, which the connection writes without copying it.
#[inline]
fn payload_of(encoded: Vec<u8>) -> Payload<'static> {
    if encoded.len() < SHARED_BYTES_MIN {
        Payload { start: encoded.into(), ..Payload::default() }
    } else {
        Payload { rest: vec![recycled(encoded)], ..Payload::default() }
    }
}
