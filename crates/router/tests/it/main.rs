//! Integration tests of the router.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

#[cfg(feature = "tokio")]
mod calls; // calls over TCP, and their metrics
#[cfg(feature = "tokio")]
mod client; // the typed client, and its example
mod directory; // the choice of a server
#[cfg(feature = "tokio")]
mod forward; // requests of other callers
#[cfg(feature = "tokio")]
mod frozen; // a frozen majority beside a server that is not serving
#[cfg(feature = "tokio")]
mod leaving; // servers that leave
#[cfg(feature = "tokio")]
mod pool; // the pool of sessions
mod server_tags; // gossip tags, as recorded
mod servers; // test servers for the directory
#[cfg(feature = "tokio")]
mod session; // one session and its streams
#[cfg(feature = "tokio")]
mod simulated; // the simulated network and its faults
#[cfg(feature = "tokio")]
mod simulation; // calls under faults; `cargo xtask sim router` runs more seeds
#[cfg(feature = "tokio")]
mod tcp;
mod unlisted; // connections in clear, in TLS and through a gateway
