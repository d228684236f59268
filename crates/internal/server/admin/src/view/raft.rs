//! A server's Raft role, its log positions and its peers.
use serde::{Deserialize, Serialize};

/// Role and log positions of a server, at `/v1/raft`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftView {
    /// Id of this server.
    pub id: String,
    /// `Leader`, `Follower`, `Candidate` or `Shutdown`.
    pub role: String,
    /// Current term.
    pub term: u64,
    /// Index of the log's last entry.
    pub last_index: u64,
    /// Index of the last entry that is known to be committed.
    pub commit_index: u64,
    /// Index of the last entry in the store.
    pub applied_index: u64,
    /// Index of the last entry in the newest snapshot; 0: there is none.
    pub snapshot_index: u64,
    /// Servers of the cluster, this one included; empty before it is part of one.
    pub peers: Vec<PeerView>,
}

/// A server of the cluster, as this one sees it. Only a leader knows the logs of others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerView {
    /// Its id.
    pub id: String,
    /// Its node name; `None`: gossip does not know it.
    pub name: Option<String>,
    /// Address of its server port.
    pub address: String,
    /// It has a vote.
    pub is_voter: bool,
    /// It leads.
    pub is_leader: bool,
    /// Index up to which it has the log; `None`: not known here.
    pub index: Option<u64>,
    /// Number of the leader's entries that it lacks; `None`: not known here.
    pub behind: Option<u64>,
    /// Time since this server heard from it; `None`: it has not in this term, or it is this server.
    pub last_contact_ms: Option<u64>,
    /// The leader finds it far behind, or silent.
    pub lags: bool,
}
