//! Gossip pools on a virtual network. The tests with Go members are in `interop.rs`.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod buffering; // a stream that holds bytes until a flush
mod lifecycle; // starting and stopping a member on real sockets
mod memberlist; // membership and failure detection
mod network; // the virtual network and clock
mod serf; // events, queries and tags
