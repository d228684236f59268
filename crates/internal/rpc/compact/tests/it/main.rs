//! The compact form by itself, and beside other formats.
#![allow(clippy::unwrap_used)]
mod digests; // any change gives another digest
mod each_field; // each field is exact, or is what serde_json gives
mod gaps; // byte strings that are left out of the output
mod limits; // depth, memory and malformed messages
mod lossy; // types that lose information
mod marks; // `Some` of nil
mod matched_texts; // the texts of serde and of `type_name` that the code relies on
mod neighbours; // no field pays for another
mod no_silent_change; // a value that would be misread fails its message
mod older_peers; // recorded messages with the first type of envelope
mod other_types; // a receiver whose type differs gets what serde_json gives it
mod packed; // lists of one kind of number
mod records; // shapes, and other versions of a struct
mod two_forms; // readable and binary representations

use proconsul_compact::{Budget, DecodeError, EncodeVerdict, decode_verified, encode_into, encode_verified};
use serde::{Serialize, de::DeserializeOwned};

const BUDGET: Budget = Budget::of_request(64 << 20);

fn encoded(value: &impl Serialize) -> Vec<u8> {
    let mut message = Vec::new();
    assert_eq!(encode_into(&mut message, value), Ok(EncodeVerdict::Written));
    message
}

fn outcome_of(value: &impl Serialize) -> EncodeVerdict {
    encode_into(&mut Vec::new(), value).unwrap()
}

fn verified<T: Serialize + DeserializeOwned>(value: &T) -> Vec<u8> {
    let mut message = Vec::new();
    assert_eq!(encode_verified::<T>(&mut message, None, value), Ok(EncodeVerdict::Written));
    message
}

fn converted<T: Serialize + DeserializeOwned>(value: &impl Serialize) -> Result<T, DecodeError> {
    decode_verified(&encoded(value), BUDGET)
}
