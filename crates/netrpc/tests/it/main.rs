//! Integration tests of the net/rpc server and client.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod builder; // handlers by name, layers, and the multiplexed client
mod cancelled; // requests whose cancellation has arrived
mod common; // test methods and connections
mod describe; // descriptions of methods
mod early_response; // servers that stop reading a request
mod large_replies; // many at once, unpolled, or too large
mod pressure; // back pressure
mod readiness; // low-level services that reserve capacity
mod session; // calls on a yamux session
mod single; // calls on a plain connection
mod stalls; // narrow links and outages
mod windows; // windows that have grown
