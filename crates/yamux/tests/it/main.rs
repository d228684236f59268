//! Integration tests of yamux.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

#[cfg(feature = "tokio")]
mod driver; // connections on tokio
mod session; // the core, without I/O
