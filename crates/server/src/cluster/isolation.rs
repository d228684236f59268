//! Detects that this server is partitioned from the rest of its cluster, which may still have a leader.
//!
//! A client agent detects this by asking the other servers. A data plane is connected to one server only, so that server has to
//! disconnect it.
use futures_util::future::join_all;
use proconsul_router::{
    Destination, RouteError,
    internal::{LEADER_CHECK, LEADER_RECHECK_INTERVAL, has_leader},
};
use tokio::time::sleep;

use super::Cluster;

/// Rounds of checks in a row that must find this server cut off. An election is over before that.
const ROUNDS: u32 = 2;

/// Result of asking another voter for its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Voter {
    HasLeader,
    /// It has no leader, or it refuses connections and so is not running.
    HasNone,
    Silent,
}

impl Cluster {
    /// Waits until this server has had a leader, and has then been cut off from it.
    pub(crate) async fn cut_off(&self) {
        let mut views = self.raft().watch();
        // The channel stays open for as long as `self` exists.
        drop(views.wait_for(|view| view.leader.is_some()).await);
        let mut rounds = 0;
        while rounds < ROUNDS {
            drop(views.wait_for(|view| view.leader.is_none()).await);
            sleep(LEADER_RECHECK_INTERVAL).await;
            let others = self.ask_other_voters().await;
            let is_cut_off = self.raft().view().leader.is_none() && may_have_leader(&others);
            rounds = if is_cut_off { rounds + 1 } else { 0 };
        }
    }

    async fn ask_other_voters(&self) -> Vec<Voter> {
        let configuration = self.raft().view().configuration;
        let others = configuration.voters().filter(|voter| voter.id != self.raft().id());
        join_all(others.map(|voter| self.ask_voter(&voter.address))).await
    }

    async fn ask_voter(&self, address: &str) -> Voter {
        let Ok(address) = address.parse() else { return Voter::HasNone };
        match self
            .pools
            .router
            .call(Destination::Server { datacenter: &self.here.datacenter, address }, LEADER_CHECK)
            .await
        {
            Ok(reply) if has_leader(&Ok(reply.clone())) == Some(true) => Voter::HasLeader,
            Err(RouteError::Call { cause, .. }) if !cause.is_refused() => Voter::Silent,
            _ => Voter::HasNone,
        }
    }
}

/// Returns true if one of the other voters has a leader, or if the silent ones are a quorum without this server.
fn may_have_leader(others: &[Voter]) -> bool {
    let silent = others.iter().filter(|voter| **voter == Voter::Silent).count();
    others.contains(&Voter::HasLeader) || silent * 2 > others.len() + 1
}

#[cfg(test)]
mod tests {
    use super::{Voter::*, *};

    #[test]
    fn proxies_stay_if_no_other_server_can_have_a_leader() {
        let cases: [(&[Voter], bool); _] = [
            (&[], false),
            (&[Silent], false),
            (&[HasNone, HasNone], false),
            (&[HasNone, Silent], false),
            (&[HasLeader, Silent], true),
            (&[Silent, Silent], true),
            (&[HasNone, HasNone, Silent, Silent], false),
            (&[HasNone, Silent, Silent, Silent], true),
        ];
        for (others, expected) in cases {
            assert_eq!(may_have_leader(others), expected, "{others:?}");
        }
    }
}
