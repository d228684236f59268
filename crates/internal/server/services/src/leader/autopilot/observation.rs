//! The observations from which autopilot makes its decisions.
use std::time::Instant;

use proconsul_msgpack::{GoStr, Time};
use proconsul_structs::{
    Map,
    operator::{AutopilotConfig, ServerStats},
};

/// The servers at one moment, as one server sees them.
#[derive(Clone, Debug)]
pub struct Observation {
    /// The moment, for durations.
    pub now: Instant,
    /// The moment, for operators.
    pub time: Time,
    /// Configuration in effect.
    pub config: AutopilotConfig,
    /// Id of the leader; empty: none is known.
    pub leader: String,
    /// Term in which the observer leads; `None`: it does not.
    pub leading: Option<u64>,
    /// Servers of Raft's configuration.
    pub peers: Vec<Peer>,
    /// Servers of the datacenter's gossip pool, one for each id.
    pub members: Vec<Member>,
}

/// A server of Raft's configuration.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    /// Node id.
    pub id: String,
    /// Address of its server port in the configuration.
    pub address: String,
    /// True if it has a vote.
    pub voter: bool,
    /// Its answer to `Status.RaftStats`; `None`: it gave none.
    pub stats: Option<ServerStats>,
    /// True if it is the observer, or answers the observer's heartbeats.
    pub answers: bool,
    /// Metadata of its node in the catalog.
    pub meta: Map<GoStr>,
}

/// A server of the gossip pool.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// Node id.
    pub id: String,
    /// Node name.
    pub name: String,
    /// Address of its server port.
    pub address: String,
    /// State in the pool.
    pub presence: Presence,
    /// Version of Consul that it reports.
    pub version: String,
    /// Version of the Raft protocol.
    pub raft_version: i64,
    /// True if it founds a cluster alone.
    pub bootstrap: bool,
    /// Its `bootstrap_expect`; 0: it has none.
    pub expect: i64,
    /// True if it never gets a vote.
    pub read_replica: bool,
    /// True if it runs Consul, false if proconsul.
    pub is_consul: bool,
}

/// State of a member in the gossip pool, ordered from present to absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Presence {
    /// It answers probes.
    #[default]
    Alive,
    /// It has announced that it leaves.
    Leaving,
    /// It answers no probes.
    Failed,
    /// It has left, or an operator has declared so.
    Left,
}

impl Observation {
    pub(super) fn peer(&self, id: &str) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.id == id)
    }

    pub(super) fn member(&self, id: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// True if the server is in the pool, even if it is about to leave.
    pub(super) fn is_alive(&self, id: &str) -> bool {
        self.member(id).is_some_and(|member| member.presence <= Presence::Leaving)
    }
}
