//! An ordinary serde type gets the value that was sent, or an error. Consul's structures accept what Go accepts.
use std::collections::BTreeMap;
use std::fmt::Debug;

use proconsul_msgpack::{
    DecodeError, Wire, from_slice,
    internal::{decoding_leniently, decoding_stored},
    nested,
};
use serde::{Deserialize, de::DeserializeOwned};

const LATIN_1: &[u8] = b"\xa6Z\xfcrich";
const REPLACED: &str = "Z\u{fffd}rich";
const U64_MAX: &[u8] = b"\xcf\xff\xff\xff\xff\xff\xff\xff\xff";

#[derive(Debug, Default, PartialEq, serde::Serialize, Deserialize)]
struct Plain<T> {
    #[serde(rename = "X")]
    x: T,
}

#[derive(Debug, Default, PartialEq, serde::Serialize, Deserialize)]
struct Flat<T> {
    #[serde(flatten)]
    inner: T,
}

#[derive(Debug, Default, PartialEq, Wire)]
struct Go<T> {
    x: T,
}

/// Returns the encoding of `{"X": value}`.
fn field(value: &[u8]) -> Vec<u8> {
    [b"\x81\xa1X", value].concat()
}

#[track_caller]
fn refused_everywhere<T: DeserializeOwned + Debug>(value: &[u8], error: &DecodeError) {
    assert_eq!(&from_slice::<T>(value).unwrap_err(), error);
    assert_eq!(&from_slice::<Vec<Option<T>>>(&[b"\x91", value].concat()).unwrap_err(), error);
    assert_eq!(&from_slice::<BTreeMap<String, T>>(&field(value)).unwrap_err(), error);
    assert_eq!(&from_slice::<Plain<T>>(&field(value)).unwrap_err(), error);
    assert_eq!(&from_slice::<Flat<Plain<T>>>(&field(value)).unwrap_err(), error);
}

#[test]
fn a_string_that_is_not_utf8_is_refused_with_the_types_that_keep_it() {
    refused_everywhere::<String>(LATIN_1, &DecodeError::NotUtf8);
    refused_everywhere::<serde_json::Value>(LATIN_1, &DecodeError::NotUtf8);
    assert_eq!(from_slice::<char>(b"\xa1\xfc"), Err(DecodeError::NotUtf8));
    assert_eq!(from_slice::<BTreeMap<String, u8>>(&[b"\x81", LATIN_1, b"\x01"].concat()), Err(DecodeError::NotUtf8));
    assert!(DecodeError::NotUtf8.to_string().contains("`GoStr` or `Bytes`"));
}

#[test]
fn a_large_unsigned_number_does_not_wrap() {
    let error = DecodeError::NotSigned(u64::MAX);
    refused_everywhere::<i64>(U64_MAX, &error);
    refused_everywhere::<i8>(U64_MAX, &error);
    assert!(error.to_string().contains("`u64`"));
    assert_eq!(from_slice(U64_MAX), Ok(u64::MAX as f64));
    assert_eq!(from_slice(U64_MAX), Ok(u64::MAX as f32));
    assert_eq!(from_slice(b"\xcf\x7f\xff\xff\xff\xff\xff\xff\xff"), Ok(i64::MAX));
}

#[test]
fn the_fields_of_a_wire_structure_accept_what_go_accepts() {
    #[derive(Default, Wire)]
    struct Outer {
        #[wire(with = "nested")]
        x: i64,
    }
    assert_eq!(from_slice(&field(LATIN_1)), Ok(Go { x: REPLACED.to_owned() }));
    assert_eq!(from_slice(&field(&[b"\x91", U64_MAX].concat())), Ok(Go { x: vec![-1i64] }));
    assert_eq!(from_slice(&field(U64_MAX)), Ok(Go { x: -1.0f64 }));
    assert_eq!(from_slice::<Outer>(&field(&[b"\xa9", U64_MAX].concat())).unwrap().x, -1);
}

#[test]
fn the_innermost_structure_decides() {
    let twice = field(&field(U64_MAX));
    let error = DecodeError::NotSigned(u64::MAX);
    assert_eq!(from_slice(&twice), Ok(Plain { x: Go { x: -1i64 } }));
    assert_eq!(from_slice::<Go<Plain<i64>>>(&twice).unwrap_err(), error);
    assert_eq!(from_slice::<(Go<i64>, i64)>(&[b"\x92\x80", U64_MAX].concat()).unwrap_err(), error);
    let encoded = field(&[b"\x92", &field(b"\x01")[..], U64_MAX].concat());
    assert_eq!(from_slice(&encoded), Ok(Go { x: (Plain { x: 1u8 }, -1i64) }));
}

#[test]
fn stored_data_and_consuls_bare_values_are_never_refused() {
    assert_eq!(decoding_stored(|| from_slice(&field(U64_MAX))), Ok(Plain { x: -1i64 }));
    assert_eq!(decoding_leniently(|| from_slice(LATIN_1)), Ok(REPLACED.to_owned()));
    assert_eq!(from_slice::<String>(LATIN_1), Err(DecodeError::NotUtf8));
}
