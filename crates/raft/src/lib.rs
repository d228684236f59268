//! Consensus on hashicorp/raft's wire.
mod configuration; // servers of a cluster
mod entry; // entries of the log
mod error; // errors of requests
mod machine; // the replicated state
mod options; // settings
mod status; // role, leader and positions
pub mod storage; // log, vote and snapshots on disk
mod transport; // connections between servers

pub use configuration::{Change, Configuration, Server};
pub use entry::{Entry, Position};
pub use error::Error;
pub use machine::{Image, Output, StateMachine};
pub use options::Options;
pub use status::{FollowerProgress, Progress, Role, View};
pub use transport::{Connect, Stream};
