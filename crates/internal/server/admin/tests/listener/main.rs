//! A listener over real sockets, with peers that send arbitrary bytes.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod answers; // answers, and access to them
mod bounds; // bounds on the time and memory of a peer
mod gossip; // members, and requests about gossip
mod support; // a listener with a fake source
