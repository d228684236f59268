//! A Raft implementation that is wire-compatible with hashicorp/raft: a replicated log with snapshots, stored on disk.
//! Its servers form clusters with each other and with Go servers.
//!
//! Start at [`Raft`]. The application supplies the [`StateMachine`], a [`Connect`] that dials other servers, and the
//! connections that it accepts. It also defines what entries mean, owns the ports and TLS, and decides which servers
//! are in the cluster.
#![cfg_attr(feature = "engine", doc = include_str!("../README.md"))]
mod configuration; // servers of a cluster
#[cfg(feature = "engine")]
mod connection; // requests and replies on a stream
#[cfg(feature = "engine")]
mod engine; // the adapter between openraft and this crate's log and wire format
mod entry; // entries of the log
mod error; // errors of requests
#[doc(hidden)]
pub mod internal; // for the other crates of this workspace
#[cfg(feature = "engine")]
mod latch; // an event that happens once
#[cfg(feature = "engine")]
mod leaderless; // why a server has no leader
mod machine; // the replicated state
#[cfg(feature = "engine")]
mod node; // tasks of a running server
mod options; // settings
#[cfg(feature = "engine")]
mod pacing; // how often a follower is sent entries
mod peers_file; // peers.json
#[cfg(feature = "engine")]
mod raft; // handle of a running server
#[cfg(feature = "engine")]
mod runtime; // threads that run a server, its syncs and its entries
#[cfg(feature = "engine")]
mod state; // a server's shared state, and the decisions based on it
mod status; // role, leader and positions
pub mod storage; // log, vote and snapshots on disk
#[cfg(feature = "engine")]
mod tail; // the log in memory
#[cfg(feature = "engine")]
mod tenure; // a leader's state in one term
#[cfg(feature = "engine")]
mod timing; // election and lease durations
mod transport; // connections between servers
pub mod wire; // hashicorp/raft's messages

pub use configuration::{Change, Configuration, Server};
#[cfg(feature = "engine")]
pub use connection::STALL_MAX;
pub use entry::{Entry, Position};
pub use error::Error;
pub use machine::{Image, Output, StateMachine};
#[cfg(feature = "engine")]
pub use node::{ENTRY_BYTES_MAX, StartError};
pub use options::{Options, TaskWrapper};
#[cfg(feature = "engine")]
pub use raft::Raft;
#[cfg(feature = "engine")]
pub use runtime::RaftRuntime;
pub use status::{FollowerProgress, Progress, Role, View};
#[cfg(feature = "engine")]
pub use tenure::{PROPOSALS_MAX, PROPOSED_BYTES_MAX};
pub use transport::{Connect, Stream};
