//! Implements `Consensus` for a server without Raft, as with `--dev`. It reports itself as the only voter and the leader.
use std::{
    future::{pending, ready},
    sync::Arc,
    time::{Instant, SystemTime},
};

use proconsul_msgpack::Time;
use proconsul_netrpc::Fault;
use proconsul_state::WatchSet;
use proconsul_structs::{
    GoDuration,
    operator::{AutopilotConfig, AutopilotState, RaftServer, ServerStats},
    raft::RaftIndex,
};

use crate::{
    Consensus, ConsensusFuture, Context,
    leader::{
        autopilot,
        autopilot::{Autopilot, Member, Observation, Peer},
    },
};

/// Version of the Raft protocol that the server reports.
const RAFT_VERSION: i64 = 3;

/// Index of the default configuration of autopilot: the index of a leader's first entry, which is before every write.
const CONFIG_INDEX: u64 = 2;

/// [`Consensus`] of a server without Raft, as in `--dev`: it is the only voter, and leads.
pub struct SoleServer {
    context: Arc<Context>,
    id: String,
    version: &'static str,
    since: Time,
}

impl SoleServer {
    /// Creates the consensus of the server with this node id, which reports this version of Consul.
    pub fn new(context: &Arc<Context>, id: &str, version: &'static str) -> Self {
        Self { context: Arc::clone(context), id: id.to_owned(), version, since: SystemTime::now().into() }
    }
}

impl Consensus for SoleServer {
    fn servers(&self) -> Vec<RaftServer> {
        let facts = self.context.leadership.facts();
        vec![RaftServer {
            id: self.id.as_str().into(),
            node: self.context.node.clone(),
            address: facts.leader,
            leader: true,
            protocol_version: RAFT_VERSION.to_string().into(),
            voter: true,
            last_index: facts.last_index,
        }]
    }

    fn state(&self) -> Arc<AutopilotState> {
        let (facts, snapshot) = (self.context.leadership.facts(), self.context.store.snapshot());
        let (_, node) = snapshot.node_by_id(proconsul_state::Peer::LOCAL, self.id.as_bytes(), &mut WatchSet::off());
        let stats =
            ServerStats { last_contact: GoDuration::ZERO, last_term: facts.last_term, last_index: facts.last_index };
        let peer = Peer {
            id: self.id.clone(),
            address: facts.leader.to_string(),
            voter: true,
            stats: Some(stats),
            answers: true,
            meta: node.and_then(|node| node.meta.clone()),
        };
        let member = Member {
            id: self.id.clone(),
            name: self.context.node.to_string(),
            version: self.version.to_owned(),
            raft_version: RAFT_VERSION,
            ..Member::default()
        };
        Arc::new(Autopilot::default().observe(&Observation {
            now: Instant::now(),
            time: self.since,
            config: autopilot::default_config(),
            leader: self.id.clone(),
            leading: Some(facts.last_term),
            peers: vec![peer],
            members: vec![member],
        }))
    }

    fn ready_changed(&self) -> ConsensusFuture<()> {
        Box::pin(pending())
    }

    fn implied_config(&self) -> Option<AutopilotConfig> {
        let raft_index = RaftIndex { create_index: CONFIG_INDEX, modify_index: CONFIG_INDEX };
        Some(AutopilotConfig { raft_index, ..autopilot::default_config() })
    }

    fn remove(&self, _: &str) -> ConsensusFuture<Result<(), Fault>> {
        Box::pin(ready(Err(Fault::answer("need at least one voter in configuration: {[]}"))))
    }

    fn transfer(&self, _: Option<&str>) -> ConsensusFuture<Result<(), Fault>> {
        Box::pin(ready(Err(Fault::answer("cannot find peer"))))
    }
}
