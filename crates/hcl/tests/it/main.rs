//! Integration tests of the HCL reader.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod errors; // invalid input and its messages
mod golden; // results recorded from Go
