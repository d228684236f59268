//! The engine of a client: real clients and servers of both RPC systems, joined by simulated links on a virtual clock.
mod balance; // policies, lists and health
mod consul; // the policies of Consul's callers
mod errors; // errors that count against a server
mod http2; // the gRPC transport
pub(crate) mod link; // a network that delays, throttles, freezes and cuts
mod outcomes; // what errors say about a call
mod runtimes; // calls from other runtimes and threads
mod simulation; // seeded runs, and their invariants
mod slow; // slow and frozen servers
mod time_limits; // several time limits, and inherited ones
mod watches; // blocking queries
mod world; // the servers, and the record of their handlers
