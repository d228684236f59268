//! Consensus on hashicorp/raft's wire: a replicated log with snapshots, kept on disk. Its servers form clusters with each other and
//! with Go's.
//!
//! Start at [`Raft`]. The caller brings the [`StateMachine`], a [`Connect`] that dials, and the connections that it accepts. Not here:
//! the meaning of entries, ports and TLS, and the choice of servers.
mod configuration; // servers of a cluster
mod connection; // requests and replies on a stream
mod engine; // openraft behind this log and wire
mod entry; // entries of the log
mod error; // errors of requests
mod latch; // an event that happens once
mod machine; // the replicated state
mod node; // tasks of a running server
mod options; // settings
mod peers_file; // peers.json
mod raft; // handle of a running server
mod state; // a server's knowledge and decisions
mod status; // role, leader and positions
pub mod storage; // log, vote and snapshots on disk
mod tail; // the log in memory
mod tenure; // a leader's state in one term
mod timing; // times of elections and leases
mod transport; // connections between servers
pub mod wire; // hashicorp/raft's messages

pub use configuration::{Change, Configuration, Server};
pub use connection::STALL_MAX;
pub use entry::{Entry, Position};
pub use error::Error;
pub use machine::{Image, Output, StateMachine};
pub use node::{ENTRY_BYTES_MAX, StartError};
pub use options::Options;
pub use raft::Raft;
pub use status::{FollowerProgress, Progress, Role, View};
pub use tenure::{PROPOSALS_MAX, PROPOSED_BYTES_MAX};
pub use transport::{Connect, Stream};
