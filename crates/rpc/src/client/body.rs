//! The bodies of a net/rpc call, without the copies that a large one does not need.
//!
//! serde only lends a byte string to an encoder or a visitor, so a `Bytes` inside a message is always copied. A `Bytes` that is the whole
//! message is recognized by its type.
use std::{any::Any, cell::Cell};

use bytes::Bytes;
use proconsul_msgpack::EncodeError;

use crate::{
    Message,
    codec::{Codec, MESSAGE_BYTES},
};

/// Size from which sharing a buffer is cheaper than copying it.
const SHARED_BYTES_MIN: usize = 16 * 1024;

/// Greatest value of [`EXPECTED_BYTES`].
const EXPECTED_BYTES_MAX: usize = 4 * 1024;

thread_local! {
    /// Capacity for the thread's next argument, which is often as long as the last. Each step of growth would copy it.
    static EXPECTED_BYTES: Cell<usize> = const { Cell::new(MESSAGE_BYTES) };
}

/// An encoded argument: `start`, and then `tail`.
pub(super) struct Body {
    pub(super) start: Vec<u8>,
    /// The connection writes this from where it is.
    pub(super) tail: Option<Bytes>,
}

impl Body {
    pub(super) fn encode(codec: Codec, argument: &impl Message) -> Result<Self, EncodeError> {
        match (argument as &dyn Any).downcast_ref::<Bytes>() {
            Some(bytes) if bytes.len() >= SHARED_BYTES_MIN && codec == Codec::Consul => {
                Ok(Self { start: proconsul_msgpack::long_raw_header(bytes.len())?, tail: Some(bytes.clone()) })
            }
            _ => {
                let mut encoded = Vec::with_capacity(EXPECTED_BYTES.get());
                codec.encode_into(&mut encoded, argument)?;
                EXPECTED_BYTES.set(encoded.len().clamp(MESSAGE_BYTES, EXPECTED_BYTES_MAX).next_power_of_two());
                Ok(encoded.into())
            }
        }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.start.len() + self.tail.as_ref().map_or(0, Bytes::len)
    }

    /// Returns the first part, which has at least the head of the value.
    #[inline]
    pub(super) fn first_part(&self) -> &[u8] {
        self.tail.as_deref().filter(|_| self.start.is_empty()).unwrap_or(&self.start)
    }

    pub(super) fn into_vec(self) -> Vec<u8> {
        match self.tail {
            None => self.start,
            Some(tail) if self.start.is_empty() => tail.into(),
            Some(tail) => [&self.start[..], &tail].concat(),
        }
    }
}

impl From<Vec<u8>> for Body {
    #[inline]
    fn from(encoded: Vec<u8>) -> Self {
        if encoded.len() < SHARED_BYTES_MIN {
            Self { start: encoded, tail: None }
        } else {
            Self { start: Vec::new(), tail: Some(encoded.into()) }
        }
    }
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
            let body = Body::encode(Codec::Consul, &bytes).unwrap();
            assert_eq!(body.tail.as_deref().map(<[u8]>::as_ptr), is_large.then_some(bytes.as_ptr()));
            assert!(body.len() == encoded.len() && body.into_vec() == encoded);

            let reply = share_reply::<Bytes>(Codec::Consul, &encoded);
            assert!(reply == is_large.then_some(bytes));
            assert_eq!(encoded.is_unique(), !is_large);
            assert_eq!(share_reply::<String>(Codec::Consul, &encoded), None);
        }
    }
}
