//! Types that report a server's current status: its role, leader and configuration, and the progress of its log.
use std::{sync::Arc, time::Duration};

use crate::{Configuration, Position, Server};

/// Role, leader and servers: the facts that seldom change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct View {
    /// Role of this server.
    pub role: Role,
    /// Current term.
    pub term: u64,
    /// The leader, or `None` if this server has not heard from one within the heartbeat timeout.
    pub leader: Option<Server>,
    /// Newest configuration in the log, committed or not. Empty before the server is part of a cluster.
    pub configuration: Arc<Configuration>,
    /// Index of the entry with that configuration.
    pub configuration_index: u64,
    /// Reason why the server stopped by itself, with its remedy.
    pub failure: Option<Arc<str>>,
}

/// Role of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// The server receives entries from a leader, or waits for a leader.
    #[default]
    Follower,
    /// The server is requesting votes in an election.
    Candidate,
    /// The server was elected, and a quorum responds to it.
    Leader,
    /// The server has stopped.
    Shutdown,
}

impl Role {
    /// hashicorp/raft's name of the role.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Follower => "Follower",
            Self::Candidate => "Candidate",
            Self::Leader => "Leader",
            Self::Shutdown => "Shutdown",
        }
    }
}

/// Positions in the log: the facts that change with every write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// Last entry of the log, or of the snapshot if the log is empty.
    pub last: Position,
    /// Index of the last entry that is known to be committed.
    pub committed: u64,
    /// Last entry that the state machine has applied.
    pub applied: Position,
    /// Last entry in the newest snapshot.
    pub snapshot: Position,
    /// The other servers, as their leader sees them; empty on a follower.
    pub followers: Vec<FollowerProgress>,
}

/// Replication to one server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FollowerProgress {
    /// The server's id.
    pub id: String,
    /// Index up to which the follower's log is known to equal the leader's.
    pub matched: u64,
    /// Time since the follower last responded, or `None` if it has not responded in this term.
    pub last_contact: Option<Duration>,
}
