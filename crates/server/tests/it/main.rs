//! Integration tests of whole servers in the test's process.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod cluster; // clusters and datacenters
mod port; // the server port of a single server
mod support; // single servers, certificates, clients
