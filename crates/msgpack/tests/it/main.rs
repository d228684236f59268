//! Integration tests of the codec.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod buffered; // this crate's types under `flatten` and in tagged enums
mod decoder; // decoding and its errors
mod derive; // the derive macro
mod encoder; // the bytes that are written
mod exactness; // values that must not change as they are decoded
mod golden; // encodings recorded from Go
mod round_trips; // generated values, encoded and decoded
mod scanner; // the end of a value in a stream
mod serde_types; // ordinary serde types, compared with rmp-serde
mod texts; // texts of errors
