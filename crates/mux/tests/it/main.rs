//! Integration tests of the server port.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

#[cfg(feature = "tokio")]
mod driver; // real connections to a listener
mod own_protocols; // protocols of an embedder on Consul's port
mod port; // a port with the user's routes
mod reasons; // the table of close reasons in the docs
