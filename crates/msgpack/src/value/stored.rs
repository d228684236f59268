//! Values of any depth in data that is already committed.
//!
//! Go decodes an `interface{}` of any depth, so Consul's leader commits a `Proxy.Config` that exceeds [`crate::DEPTH_MAX`]. A follower
//! that cannot decode it could never apply another entry. Decoding deeper would exhaust the stack, here and wherever the value is
//! cloned, compared or dropped. So the deep part stays encoded, and is written again as it came.
//!
//! The mode is a thread-local variable, because it must also reach the decoders of values that are nested in byte strings.

use std::cell::Cell;

use bytes::Bytes;
use proconsul_budget::Scoped;
use serde::de::{Deserialize, Deserializer};

use super::Value;
use crate::rest::Verbatim;

/// Nesting depth up to which a [`Value`] in committed data is decoded. Anything deeper stays encoded. The rest of [`crate::DEPTH_MAX`] is
/// left for the structures that contain the value.
const DECODED_DEPTH_MAX: u16 = 160;

/// Marks a subtree that was too deeply nested to decode, which is stored as `Value::List([ENCODED, Value::Bytes(encoding)])`.
///
/// No peer can forge the marker, because decoding never produces a [`Value::F32`].
const ENCODED: Value = Value::F32(f32::MAX);

thread_local! {
    /// The nesting depth of the [`Value`] that this thread is decoding. It is `None` outside [`decoding_stored`], where depth is not
    /// tracked here.
    static DEPTH: Cell<Option<u16>> = const { Cell::new(None) };
}

impl Value {
    /// Returns the bytes of a part that was kept encoded.
    pub(super) fn encoded_part(&self) -> Option<&Bytes> {
        match self {
            Self::List(list) => match &list[..] {
                [mark, Self::Bytes(bytes)] if *mark == ENCODED => Some(bytes),
                _ => None,
            },
            _ => None,
        }
    }
}

/// Runs `decode` on data that must not be refused for its size, such as a committed log entry.
///
/// A [`Value`] may then have any depth. What lies beyond 160 levels is kept encoded, and can only be encoded again. Small elements do not
/// count towards [`crate::EXPANSION_BYTES_MAX`].
pub fn decoding_stored<T>(decode: impl FnOnce() -> T) -> T {
    let _restore = Scoped::set(&DEPTH, 0);
    decode()
}

/// Returns true while this thread runs [`decoding_stored`], which relaxes the decoder's limits for data such as committed Raft log entries.
pub(crate) fn is_decoding_stored() -> bool {
    DEPTH.get().is_some()
}

/// Reads one value with `decode`, or keeps it encoded if it is too deep.
pub(super) fn read<'de, D: Deserializer<'de>>(
    deserializer: D,
    decode: impl FnOnce(D) -> Result<Value, D::Error>,
) -> Result<Value, D::Error> {
    match DEPTH.get() {
        None => decode(deserializer),
        Some(DECODED_DEPTH_MAX) => {
            let encoded = Verbatim::deserialize(deserializer)?;
            Ok(Value::List(vec![ENCODED, Value::Bytes(Bytes::copy_from_slice(encoded.as_bytes()))]))
        }
        Some(depth) => {
            let _restore = Scoped::set(&DEPTH, depth + 1);
            decode(deserializer)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::decoding_stored;
    use crate::{DecodeError, Value, from_slice, to_vec};

    #[test]
    fn a_stored_value_of_any_depth_is_written_as_it_came() {
        for depth in [159, 160, 161, 100_000] {
            let bytes = [b"\x81\xa1k\x91".repeat(depth / 2), vec![0x91; depth % 2], vec![7]].concat();
            let value: Value = decoding_stored(|| from_slice(&bytes)).unwrap();
            assert!(to_vec(&value).unwrap() == bytes, "{depth}");
        }
        assert_eq!(from_slice::<Value>(&[0x91; 1000]), Err(DecodeError::TooDeep), "the mode has ended");
    }

    #[test]
    fn a_stored_list_may_have_any_number_of_small_values() {
        let count = crate::EXPANSION_BYTES_MAX / (size_of::<Value>() - crate::EXPANSION_FREE) + 1;
        let bytes = [&[0xdd][..], &u32::try_from(count).unwrap().to_be_bytes(), &vec![7; count]].concat();
        assert_eq!(from_slice::<Value>(&bytes).err(), Some(DecodeError::TooSparse));
        assert!(decoding_stored(|| from_slice::<Value>(&bytes)).is_ok());
    }

    #[test]
    fn a_peer_cannot_pass_bytes_off_as_an_encoded_part() {
        let forged = [&[0x92, 0xca][..], &f32::MAX.to_be_bytes(), &[0xc4, 1, 0xc1]].concat();
        assert!(from_slice::<Value>(&forged).ok().is_none_or(|value| value.encoded_part().is_none()));
    }
}
