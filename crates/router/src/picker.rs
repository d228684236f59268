//! Chooses the server for an attempt, in four stages that do no I/O. Each stage chooses only within the result of the stage before it.
//!
//! | stage | chooses | by |
//! |---|---|---|
//! | 1. [`split`] | a share of the traffic, such as a canary | weight alone (gRFC A28) |
//! | 2. [`priority`] | one of that split's failover targets | how many of its servers are usable (gRFC A56, Envoy's priority levels) |
//! | 3. [`health`] | that target's fittest servers | reachability, health checks and outlier detection |
//! | 4. [`balancer`] | one of those servers, which must have a connection if it is a service's | load, turn, order, key, or the user's own rule |
//!
//! This order guarantees two things. No fault, latency or key can move calls from one split to another, and no balancer sees an unhealthy
//! server while a healthy one exists. The stages know nothing about the directory's lists or about calls: `directory/choose.rs` supplies
//! their inputs.
pub(crate) mod balancer; // stage 4
pub(crate) mod health; // stage 3
mod load; // latency and calls in flight of one server
mod order; // the policies of Consul's callers
pub(crate) mod priority; // stage 2
pub(crate) mod split; // stage 1
mod turn; // weighted round robin, for splits and for servers

pub use self::{
    balancer::{Balance, Balancer, Candidate, key_of},
    order::Order,
    priority::Priority,
    split::Split,
};
pub(crate) use self::{health::Fitness, load::Load, turn::RoundRobinState};
