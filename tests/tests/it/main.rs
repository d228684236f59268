//! Tests that need several crates. Those in the folder above each need a process of their own.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod arguments; // incomplete arguments of every method
mod bad_input; // invalid input over net/rpc
mod golden_copies; // the copies of the recordings
mod metrics; // the table of metrics, the code and the docs
mod snapshots; // snapshots of Consul
mod strays; // other protocols on the server port
#[path = "../support/mod.rs"]
mod support; // a server in the test's process, and its peers
mod tls_bad_input; // invalid TLS handshakes
mod tls_certificates; // certificates with one fault each
mod tls_renegotiation; // TLS renegotiation
mod tls_resumption; // TLS session resumption
