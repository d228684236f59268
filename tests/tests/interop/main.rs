//! Tests of `netrpc` and `yamux` as clients of a server built from HashiCorp's Go modules (`tests/interop/go/cmd/server`).
//!
//! `cargo xtask interop` builds that server, names its binary in `PROCONSUL_GO_SERVER` and runs these tests.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod go; // starts the Go server
mod plain; // calls without TLS
mod tls; // calls in TLS
