//! Tests of the code around the generated messages.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod json; // protobuf JSON
mod reflect; // the order of encoded fields
