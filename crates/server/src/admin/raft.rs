//! Reports a server's Raft role, its log positions and its peers to the admin listener.
use std::time::Duration;

use proconsul_admin::view::{PeerView, RaftView, RoutedServerView};
use proconsul_raft::{Raft, Server};

use super::millis;

/// Entries behind the leader beyond which a follower is marked: autopilot's default.
const BEHIND_MAX: u64 = 250;
/// Silence beyond which a follower is marked: two heartbeats at the largest `raft_multiplier`.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Makes the view. `known` has the servers' names.
pub(super) fn view(raft: &Raft, known: &[RoutedServerView]) -> RaftView {
    let (view, progress) = (raft.view(), raft.progress());
    let peer = |server: &Server| {
        let is_own = server.id == raft.id();
        let is_leader = view.leader.as_ref().is_some_and(|leader| leader.id == server.id);
        let follower = progress.followers.iter().find(|follower| follower.id == server.id);
        let contact = if is_leader && !is_own {
            raft.last_contact()
        } else {
            follower.and_then(|follower| follower.last_contact)
        };
        let matched = follower.filter(|_| contact.is_some()).map(|follower| follower.matched);
        let behind = matched.map(|matched| progress.last.index.saturating_sub(matched));
        let member =
            known.iter().find(|member| member.area == "lan" && member.address.as_ref() == Some(&server.address));
        PeerView {
            id: server.id.clone(),
            name: member.map(|member| member.name.clone()),
            address: server.address.clone(),
            is_voter: server.voter,
            is_leader,
            index: if is_own { Some(progress.last.index) } else { matched },
            behind,
            last_contact_ms: contact.map(millis),
            lags: follower.is_some()
                && (behind > Some(BEHIND_MAX) || contact.is_none_or(|silence| silence > SILENCE_MAX)),
        }
    };
    RaftView {
        id: raft.id().to_owned(),
        role: view.role.as_str().to_owned(),
        term: view.term,
        last_index: progress.last.index,
        commit_index: progress.committed,
        applied_index: progress.applied.index,
        snapshot_index: progress.snapshot.index,
        peers: view.configuration.servers.iter().map(peer).collect(),
    }
}

/// Reason why the server cannot answer every call now; `None`: it can.
pub(super) fn trouble(raft: &Raft) -> Option<&'static str> {
    if raft.view().leader.is_none() { Some("no leader") } else { (!raft.has_caught_up()).then_some("catching up") }
}
