//! Tests that need several crates. Those in the folder above each need a process of their own.
//! Tests of misbehaving peers call from several loopback addresses, which only Linux has by default.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

#[cfg(target_os = "linux")]
mod arguments; // incomplete arguments of every method
#[cfg(target_os = "linux")]
mod bad_input; // invalid input over net/rpc
mod golden_copies; // the copies of the recordings
mod metrics; // the table of metrics, the code and the docs
mod snapshots; // snapshots of Consul
#[cfg(target_os = "linux")]
mod strays; // other protocols on the server port
#[path = "../support/mod.rs"]
mod support; // a server in the test's process, and its peers
#[cfg(target_os = "linux")]
mod tls_bad_input; // invalid TLS handshakes
#[cfg(target_os = "linux")]
mod tls_certificates; // certificates with one fault each
#[cfg(target_os = "linux")]
mod tls_renegotiation; // TLS renegotiation
#[cfg(target_os = "linux")]
mod tls_resumption; // TLS session resumption
