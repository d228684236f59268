//! The argument of a net/rpc call, in the form that the server of each attempt understands.
//!
//! serde only lends a byte string to an encoder or a visitor, so a `Bytes` is copied once on each side, unless its field has
//! the adapter [`shared_bytes`](crate::shared_bytes).
use std::cell::Cell;

use parking_lot::Mutex;
use proconsul_budget::LARGE_REQUEST_BYTES;
use proconsul_compact::{ENVELOPE_BYTES, Gaps, SHARED_BYTES_MIN, Version, counted_bytes, recycled};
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

thread_local! {
    /// Capacity for the thread's next argument, which is often as long as the last. Each step of growth would copy it.
    static EXPECTED_BYTES: Cell<usize> = const { Cell::new(MESSAGE_BYTES) };
}

type Encoded = Result<Payload<'static>, EncodeError>;

/// The argument of a generated client's call.
///
/// The first attempt takes the encoding, whose memory is free once the connection has written it. Any further attempt encodes the value
/// again, and so does an attempt at a server without the compact form.
pub(super) struct OwnedArgument<A> {
    signature: &'static Signature,
    /// The value, and its compact form until an attempt takes that. The lock makes the argument `Sync`.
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

/// An argument that the call only borrows. It is encoded in both forms at once, because the server is not chosen yet.
pub(super) struct EncodedForms {
    /// For a server that has agreed on the compact form.
    compact: Payload<'static>,
    /// For any other server. An error fails only an attempt at such a server.
    declared: Encoded,
    max: usize,
}

impl EncodedForms {
    /// Encodes the query of a watch.
    pub(super) fn of_query(codec: Codec, form: Form, query: &impl Message, max: usize) -> Result<Self, CallError> {
        let [compact, declared] = [Some(Version::LATEST), None].map(|compact| {
            let mut encoded = Vec::with_capacity(MESSAGE_BYTES);
            let gaps = encode_message(&mut encoded, codec.agreed(compact), query, max)?;
            Ok(Payload { form, ..payload_with_gaps(encoded, gaps) })
        });
        Ok(Self { compact: checked(compact, max).map_err(not_run)?, declared, max })
    }

    /// Encodes the argument of a call by name.
    ///
    /// A compact form above the size limit is not replaced by shorter MessagePack, as it is for a generated client. The argument has no
    /// `Deserialize`, so nothing could show that MessagePack keeps its value.
    pub(super) fn by_name(argument: &dyn Encode, max: usize) -> Result<Self, CallError> {
        let declared = argument
            .check_no_null_some()
            .and_then(|()| crate::method::encode(argument).map(payload_of).map_err(with_remedy));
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
    // A large argument takes a spare buffer.
    let expected = if encoded.len() < LARGE_REQUEST_BYTES { encoded.capacity().min(2 * encoded.len()) } else { 0 };
    EXPECTED_BYTES.set(expected.max(MESSAGE_BYTES));
    let payload = payload_with_gaps(encoded, gaps);
    // A message with gaps cannot be opened, but its value begins behind the envelope all the same.
    let value = payload.start.get(ENVELOPE_BYTES..).filter(|_| !payload.rest.is_empty());
    let form = form_of(signature, value.unwrap_or_else(|| first_part(&payload)));
    Ok(Payload { form, ..payload })
}

fn encode_message(out: &mut Vec<u8>, codec: Codec, message: &impl Message, max: usize) -> Result<Gaps, EncodeError> {
    codec.check_argument(message)?;
    let mut gaps = Gaps::default();
    codec.encode_message_with_gaps(out, Some(&mut gaps), message, max).map(|()| gaps)
}

/// Cuts an encoding at the places of its shared fields, which become parts by themselves.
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

/// Returns the first part, which has at least the head of the value.
#[inline]
fn first_part<'p>(payload: &'p Payload<'_>) -> &'p [u8] {
    payload.rest.first().filter(|_| payload.start.is_empty()).map_or(&payload.start, |part| part)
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
fn payload_of(encoded: Vec<u8>) -> Payload<'static> {
    if encoded.len() < SHARED_BYTES_MIN {
        Payload { start: encoded.into(), ..Payload::default() }
    } else {
        Payload { rest: vec![recycled(encoded)], ..Payload::default() }
    }
}
