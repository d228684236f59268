//! Integration tests of the client.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod cluster; // the server's methods behind links that can be cut
mod cut_off; // locks whose holders cannot reach the servers
mod dials; // dials, their pauses and their errors
mod discovery; // discovery of servers
mod examples; // the examples, against a server
mod fake_cluster; // scripted servers on a virtual network
#[cfg(feature = "grpc")]
mod grpc; // gRPC channels
#[cfg(feature = "grpc")]
mod grpc_retries; // retries of gRPC calls
mod kv; // the key/value store
mod leaderless; // servers that have no leader
mod lock_writes; // locks beside stalled servers and dropped futures
mod locks; // sessions and locks
mod methods; // the table of methods
mod server; // calls to a real server
#[cfg(all(feature = "grpc", target_os = "linux"))]
mod server_watch; // the watch of the list of servers
mod simulation; // retries and failover on a paused clock
mod support; // a server in the test's process
#[cfg(feature = "views")]
mod views; // views of scripted events
#[cfg(feature = "views")]
mod views_feed; // views of a store in the same process
#[cfg(feature = "views")]
mod views_server; // views of a real server
