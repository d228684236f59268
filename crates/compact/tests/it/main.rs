//! The compact form by itself. The tests of `proconsul-rpc` compare it with `serde_json`.
#![allow(clippy::unwrap_used)]
mod digests; // equal values have equal digests
mod limits; // depth, memory and malformed messages
mod records; // shapes, and other versions of a struct

use proconsul_compact::{Budget, DecodeError, Outcome, decode_verified, encode_into};
use serde::{Serialize, de::DeserializeOwned};

const BUDGET: Budget = Budget::of_request(64 << 20);

fn encoded(value: &impl Serialize) -> Vec<u8> {
    let mut message = Vec::new();
    assert_eq!(encode_into(&mut message, value), Ok(Outcome::Written));
    message
}

fn converted<T: Serialize + DeserializeOwned>(value: &impl Serialize) -> Result<T, DecodeError> {
    decode_verified(&encoded(value), BUDGET)
}
