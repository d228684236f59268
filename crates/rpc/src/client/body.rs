//! The bodies of a net/rpc call, without the copies that a large one does not need.
//!
//! serde only lends a byte string to an encoder or a visitor, so a `Bytes` inside a message is always copied. A `Bytes` that is the whole
//! message is recognized by its type.
use std::{any::Any, cell::Cell, sync::Arc};

use bytes::Bytes;
use proconsul_msgpack::EncodeError;
use proconsul_netrpc::{Form, Payload, Payloads};

use crate::{
    Message,
    codec::{Codec, MESSAGE_BYTES},
    method::{Returns, Signature, arguments},
};

/// Size from which sharing a buffer is cheaper than copying it.
const SHARED_BYTES_MIN: usize = 16 * 1024;

/// Greatest value of [`EXPECTED_BYTES`].
const EXPECTED_BYTES_MAX: usize = 4 * 1024;

thread_local! {
    /// Capacity for the thread's next argument, which is often as long as the last. Each step of growth would copy it.
    static EXPECTED_BYTES: Cell<usize> = const { Cell::new(MESSAGE_BYTES) };
}

/// The encoded argument of a call, which its layers and its attempts share.
pub(super) type Body = Arc<dyn Payloads>;

/// Encodes the argument of a generated client's call.
pub(super) fn encode(signature: &Signature, argument: &impl Message) -> Result<Payload, EncodeError> {
    let mut payload = match (argument as &dyn Any).downcast_ref::<Bytes>() {
        Some(bytes) if bytes.len() >= SHARED_BYTES_MIN && signature.codec == Codec::Consul => Payload {
            start: proconsul_msgpack::long_raw_header(bytes.len())?,
            tail: Some(bytes.clone()),
            form: Form::default(),
        },
        _ => {
            let mut encoded = Vec::with_capacity(EXPECTED_BYTES.get());
            signature.codec.encode_into(&mut encoded, argument)?;
            EXPECTED_BYTES.set(encoded.len().clamp(MESSAGE_BYTES, EXPECTED_BYTES_MAX).next_power_of_two());
            payload_of(encoded, Form::default())
        }
    };
    let first_part = payload.tail.as_deref().filter(|_| payload.start.is_empty()).unwrap_or(&payload.start);
    payload.form = form_of(signature, first_part);
    Ok(payload)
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
pub(super) fn payload_of(encoded: Vec<u8>, form: Form) -> Payload {
    if encoded.len() < SHARED_BYTES_MIN {
        Payload { start: encoded, tail: None, form }
    } else {
        Payload { start: Vec::new(), tail: Some(encoded.into()), form }
    }
}

/// Returns a payload in one piece.
pub(super) fn joined(payload: &Payload) -> Vec<u8> {
    [&payload.start[..], payload.tail.as_deref().unwrap_or_default()].concat()
}

/// Returns a large reply as a part of its own buffer, if `R` is `Bytes`.
pub(super) fn share_reply<R: Message>(codec: Codec, reply: &Bytes) -> Option<R> {
    let mut shared = None::<R>;
    let place = (&mut shared as &mut dyn Any).downcast_mut::<Option<Bytes>>()?;
    if reply.len() >= SHARED_BYTES_MIN && codec == Codec::Consul {
        *place = proconsul_msgpack::from_slice(reply).ok().map(|content| reply.slice_ref(content));
    }
    shared
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_byte_string_is_shared_and_has_its_usual_encoding() {
        for length in [0, SHARED_BYTES_MIN - 4, SHARED_BYTES_MIN, 65_535, 65_536] {
            let is_large = length >= SHARED_BYTES_MIN;
            let bytes = Bytes::from(vec![7; length]);
            let encoded = Bytes::from(Codec::Consul.encode(&bytes).unwrap());
            let body = encode(&Signature::plain::<Bytes, ()>("A.B", false, Returns::Reply), &bytes).unwrap();
            assert_eq!(body.tail.as_deref().map(<[u8]>::as_ptr), is_large.then_some(bytes.as_ptr()));
            assert!(body.bytes() == encoded.len() && joined(&body) == encoded);

            let reply = share_reply::<Bytes>(Codec::Consul, &encoded);
            assert!(reply == is_large.then_some(bytes));
            assert_eq!(encoded.is_unique(), !is_large);
            assert_eq!(share_reply::<String>(Codec::Consul, &encoded), None);
        }
    }
}
