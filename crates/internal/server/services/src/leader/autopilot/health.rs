//! State of the servers, for operators.
use std::collections::BTreeMap;

use proconsul_structs::{
    GoDuration,
    operator::{AutopilotServer, AutopilotServerState, AutopilotState, NodeStatus, NodeType, RaftRole},
};

use super::{History, Observation, Peer, Presence};

/// Lists the servers that clients may be sent to, by id: healthy ones, and living voters even if they lag.
pub fn ready_servers(state: &AutopilotState) -> impl Iterator<Item = &AutopilotServer> {
    let all = state.servers.iter().flat_map(BTreeMap::values);
    all.filter(|it| it.health.healthy || votes(it) && it.server.node_status == NodeStatus::Alive).map(|it| &it.server)
}

pub(crate) fn votes(server: &AutopilotServerState) -> bool {
    matches!(server.state, RaftRole::Leader | RaftRole::Voter)
}

/// True if the server is alive, in contact with the leader, and close to the end of the leader's log.
pub(super) fn is_healthy(peer: &Peer, seen: &Observation) -> bool {
    let leader = seen.peer(&seen.leader).and_then(|leader| leader.stats);
    let Some((own, leader)) = peer.stats.zip(leader) else { return false };
    seen.is_alive(&peer.id)
        && (GoDuration::ZERO..=seen.config.last_contact_threshold).contains(&own.last_contact)
        && own.last_term == leader.last_term
        && leader.last_index.saturating_sub(own.last_index) <= seen.config.max_trailing_logs
}

pub(super) fn state(seen: &Observation, histories: &BTreeMap<String, History>) -> AutopilotState {
    let servers: Vec<_> = seen
        .peers
        .iter()
        .filter_map(|peer| Some(server(peer, histories.get(&peer.id)?, peer.id == seen.leader)))
        .collect();
    let mut voters: Vec<_> = servers.iter().filter(|server| votes(server)).collect();
    voters.sort_by_key(|it| (!it.server.is_leader, !it.health.healthy, it.health.stable_since, &it.server.id));
    let spare = voters.iter().filter(|voter| voter.health.healthy).count().saturating_sub(voters.len() / 2 + 1);
    AutopilotState {
        healthy: !servers.is_empty() && servers.iter().all(|server| server.health.healthy),
        failure_tolerance: i64::try_from(spare).unwrap_or(i64::MAX),
        leader: seen.leader.as_str().into(),
        voters: Some(voters.iter().map(|voter| voter.server.id.clone()).collect()),
        servers: Some(servers.into_iter().map(|it| (it.server.id.clone(), it.into())).collect()),
        ..AutopilotState::default()
    }
}

fn server(peer: &Peer, history: &History, is_leader: bool) -> AutopilotServerState {
    let node_status = match history.member.as_ref().map(|member| member.presence) {
        Some(Presence::Alive | Presence::Leaving) => NodeStatus::Alive,
        Some(Presence::Failed) => NodeStatus::Failed,
        Some(Presence::Left) | None => NodeStatus::Left,
    };
    let member = history.member.clone().unwrap_or_default();
    let server = AutopilotServer {
        id: peer.id.as_str().into(),
        name: member.name.into(),
        address: peer.address.as_str().into(),
        node_status,
        version: member.version.into(),
        meta: peer.meta.clone(),
        raft_version: member.raft_version,
        is_leader,
        node_type: NodeType::Voter,
        ..AutopilotServer::default()
    };
    let state = match (is_leader, peer.voter) {
        (true, _) => RaftRole::Leader,
        (false, true) => RaftRole::Voter,
        (false, false) => RaftRole::NonVoter,
    };
    AutopilotServerState { server, state, stats: history.stats, health: history.health.clone() }
}
