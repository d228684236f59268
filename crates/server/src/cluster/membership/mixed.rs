//! Limits this server's role in a cluster that also has Consul servers.
//!
//! The server stays a non-voter if the operator has configured that. It declines leadership if it lacks leader tasks that the cluster
//! uses, or if other servers run a newer Consul.
//!
//! The autopilot of Consul's community edition promotes every healthy non-voter, whatever its tags. To stay a non-voter, this server
//! therefore refuses `Status.RaftStats`, so that it never counts as healthy.
use std::sync::atomic::Ordering::Relaxed;

use proconsul_raft::{Server, View, internal::write_durably, storage::FileSystem};
use proconsul_services::{
    Consensus,
    autopilot::{Member, Presence},
    duties,
};

use super::Membership;
use crate::{
    cluster::{MixedRole, data_dir::VOTER_FILE},
    is_newer_consul,
};

impl Membership {
    /// Notes on disk that this server votes. Consul removes a voter that is down for seconds, and takes it back without a vote; it
    /// must not decline its promotion then.
    pub(super) fn remember_vote(&self) {
        let raft = &self.parts.raft;
        if raft.view().configuration.is_voter(raft.id()) && !self.has_voted.swap(true, Relaxed) {
            let path = self.parts.config.data_dir.join(VOTER_FILE);
            self.voter_file.save(move || write_durably(&FileSystem, &path, &[]));
        }
    }

    /// Lists the living Consul voters, the healthy ones first, if one of them must lead in this server's place.
    pub(crate) fn successors(&self) -> Vec<String> {
        let members = self.members();
        let living = members.iter().filter(|it| it.is_consul && it.presence == Presence::Alive);
        let mut consuls: Vec<_> = living.filter(|it| self.parts.raft.view().configuration.is_voter(&it.id)).collect();
        if consuls.is_empty() || self.parts.config.mixed_role == MixedRole::Leader || self.shortcomings().is_empty() {
            return Vec::new();
        }
        let state = self.state();
        let is_healthy =
            |id: &str| state.servers.iter().flatten().any(|(of, server)| *of == id && server.health.healthy);
        consuls.sort_by_key(|consul| !is_healthy(&consul.id));
        consuls.into_iter().map(|consul| consul.id.clone()).collect()
    }

    /// Returns the error with which `Status.RaftStats` is refused, so that no leader gives this server a vote.
    pub(crate) fn withholds_stats(&self) -> Option<String> {
        let remedy = match (self.parts.config.read_replica, self.parts.config.mixed_role) {
            (true, _) => "it is a read replica",
            (false, MixedRole::NonVoter) if self.has_voted.load(Relaxed) => return None,
            (false, MixedRole::NonVoter) => "for a vote, restart it with mixed_cluster_role = \"voter\"",
            (false, MixedRole::Voter | MixedRole::Leader) => return None,
        };
        let (view, node) = (self.parts.raft.view(), &self.parts.node);
        (!view.configuration.is_voter(self.parts.raft.id()) && may_have_consul_voters(&view, &self.members()))
            .then(|| format!("proconsul server {node} withholds its Raft stats to stay a non-voter among Consul servers: {remedy}"))
    }

    /// Describes the role that this server declines, or the shortcomings that it leads with.
    pub(super) fn restraint(&self) -> Option<String> {
        let raft = &self.parts.raft;
        let view = raft.view();
        if !view.configuration.is_voter(raft.id()) {
            return self.withholds_stats().filter(|_| self.members().iter().any(|member| member.is_consul));
        }
        let stance = match (self.successors().is_empty(), raft.serves()) {
            (false, _) => "leaves leadership to Consul servers (mixed_cluster_role = \"leader\" overrides this), as",
            (true, true) => "leads although",
            (true, false) => return None,
        };
        let shortcomings = self.shortcomings();
        (!shortcomings.is_empty()).then(|| format!("this server {stance} {}", shortcomings.join(", and ")))
    }

    /// Describes the reasons why a Consul server is the better leader of this cluster.
    ///
    /// A newer Consul server is one, whichever features are in use. It decodes fields that this server keeps without validating them,
    /// and it stops at an entry that it cannot decode. Its leader also runs tasks that this server does not know of.
    fn shortcomings(&self) -> Vec<String> {
        let missing = duties::missing(&self.parts.store.snapshot(), self.parts.is_secondary);
        let missing = missing.iter().map(|it| format!("{} ({})", it.name, it.consequence)).collect();
        let is_newer = |it: &&Member| it.is_consul && it.presence != Presence::Left && is_newer_consul(&it.version);
        let newer = self.members().iter().filter(is_newer).map(|it| format!("{} ({})", it.name, it.version)).collect();
        let describe = |(reason, items): (&str, Vec<String>)| {
            (!items.is_empty()).then(|| format!("{reason}: {}", items.join("; ")))
        };
        [
            ("it lacks leader tasks that the cluster uses", missing),
            ("it is compatible with an older Consul than these servers run", newer),
        ]
        .into_iter()
        .filter_map(describe)
        .collect()
    }
}

/// True unless gossip shows that no Consul server votes. One answer with stats is enough for a promotion, so doubt counts as yes.
fn may_have_consul_voters(view: &View, members: &[Member]) -> bool {
    let is_consul = |server: &Server| members.iter().find(|it| it.id == server.id).map(|it| it.is_consul);
    let leader_may_be = view.leader.as_ref().map(|leader| is_consul(leader).unwrap_or(true));
    // A pool that has the leader has every living server, so that an unknown voter is a dead one then.
    let voter_may_be = |voter| is_consul(voter).unwrap_or(leader_may_be.is_none());
    leader_may_be == Some(true) || view.configuration.voters().any(voter_may_be)
}

#[cfg(test)]
mod tests {
    use proconsul_raft::Configuration;

    use super::*;

    #[test]
    fn a_server_that_gossip_does_not_know_may_be_consul_unless_proconsul_leads() {
        let members = ["c", "p"].map(|id| Member { id: id.into(), is_consul: id == "c", ..Member::default() });
        let voter = |id: char| Server { id: id.into(), voter: true, ..Server::default() };
        for (voters, leader, expected) in [
            ("", None, false),
            ("p", Some('p'), false),
            ("pc", Some('p'), true),
            ("p", Some('c'), true),
            ("", Some('?'), true),
            ("p?", None, true),
            ("p?", Some('p'), false),
        ] {
            let mut view = View::default();
            view.configuration = Configuration { servers: voters.chars().map(voter).collect() }.into();
            view.leader = leader.map(voter);
            assert_eq!(may_have_consul_voters(&view, &members), expected, "{voters} led by {leader:?}");
        }
    }
}
