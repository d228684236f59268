//! Runs the health checks of this node.
//!
//! The registry makes one [`Runners`], starts a [`Runner`] for each check, and receives results through its [`CheckSink`]. A runner
//! is one task and knows nothing of registration, persistence or the catalog.
mod alias; // copies the health of another service or node
mod docker; // runs a command in a container
mod grpc; // gRPC's health protocol
mod periodic; // repeats a probe at its interval
mod probe; // one run of an HTTP, TCP, UDP, HTTP/2 or script check
mod rehearsal; // one run of the network checks, without an agent
mod remote_nodes; // the health of other nodes, shared by their alias checks
mod runner; // starts and stops the task of a check
mod spec; // definition of a check, and its kind
pub(crate) mod status_index; // checks by service and status
#[cfg(test)]
mod tests;
mod thresholds; // delays a change of status until several results agree
mod ttl; // expiry of a TTL check

pub use rehearsal::{Rehearsal, Rehearsed, rehearse};
pub use runner::{CheckSink, LocalHealth, Report, Runner, Runners, StartError};
pub use spec::{CheckKind, CheckSpec, INTERVAL_MIN, OUTPUT_BYTES_DEFAULT, Status};
