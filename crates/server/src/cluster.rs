//! A server that keeps its data and replicates it.
mod config; // configuration

pub use config::{Bootstrap, ClusterConfig, MixedRole};
