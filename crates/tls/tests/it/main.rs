//! Integration tests of TLS.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod create; // creation of certificates
mod curves; // key exchanges
mod facts; // facts read from certificates
mod files; // formats of key files
mod garbage; // invalid bytes
mod incoming; // policies of a server
mod loading; // loading and its errors
mod outgoing; // policies of a client
#[cfg(feature = "aws-lc")]
mod p521; // keys on the curve P-521
mod policies; // certificate policies of company CAs
mod pool; // pools of authorities
#[cfg(feature = "tokio")]
mod reload; // files that change
mod support; // test certificates and handshakes
mod version1; // certificates of X.509 version 1
