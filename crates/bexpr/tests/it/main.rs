//! Integration tests of filter expressions.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod consul; // error texts recorded from Consul
mod golden; // results recorded from go-bexpr
mod properties; // generated expressions
mod sample; // the values that are filtered
