//! A server that keeps its data and replicates it.
mod config; // configuration
mod leader_channel; // gRPC connections to the leader
mod membership; // founding, and servers that come and go

pub use config::{Bootstrap, ClusterConfig, MixedRole};
