//! Implements the trait `Consensus`, through which operators list and remove servers, read autopilot's state, and transfer leadership.
use std::{future::pending, sync::Arc};

use proconsul_netrpc::Fault;
use proconsul_raft::{Change, Error};
use proconsul_services::{Consensus, ConsensusFuture};
use proconsul_structs::operator::{AutopilotState, RaftServer};
use tokio::time::Instant;

use super::Membership;

impl Consensus for Membership {
    fn servers(&self) -> Vec<RaftServer> {
        let raft = &self.parts.raft;
        let (view, progress, members, state) = (raft.view(), raft.progress(), self.members(), self.state());
        let last_index = |id: &str| {
            let own = (id == raft.id()).then_some(progress.last.index);
            // A leader also knows of servers that withhold their stats.
            let matched = progress.followers.iter().find(|follower| follower.id == id).map(|follower| follower.matched);
            let reported = state.servers.as_ref().and_then(|servers| servers.get(id.as_bytes()));
            own.or(matched).max(reported.map(|server| server.stats.last_index)).unwrap_or_default()
        };
        let servers = view.configuration.servers.iter().map(|server| {
            let member = members.iter().find(|member| member.id == server.id);
            RaftServer {
                id: server.id.as_str().into(),
                node: member.map_or("(unknown)", |member| &member.name).into(),
                address: server.address.as_str().into(),
                leader: view.leader.as_ref().is_some_and(|leader| leader.id == server.id),
                protocol_version: member.map_or("unknown".into(), |member| member.raft_version.to_string().into()),
                voter: server.voter,
                last_index: last_index(&server.id),
            }
        });
        servers.collect()
    }

    fn state(&self) -> Arc<AutopilotState> {
        Arc::clone(&self.state.borrow())
    }

    fn ready_changed(&self) -> ConsensusFuture<()> {
        let mut states = self.state.subscribe();
        Box::pin(async move {
            if states.changed().await.is_err() {
                pending().await
            }
        })
    }

    fn remove(&self, id: &str) -> ConsensusFuture<Result<(), Fault>> {
        self.autopilot.lock().hold_off(id, Instant::now().into_std());
        let (raft, removal) = (self.parts.raft.clone(), Change::Remove(id.to_owned()));
        Box::pin(async move { raft.change(removal).await.map_err(fault) })
    }

    fn transfer(&self, to: Option<&str>) -> ConsensusFuture<Result<(), Fault>> {
        let (raft, to) = (self.parts.raft.clone(), to.map(str::to_owned));
        Box::pin(async move { raft.transfer(to.as_deref()).await.map_err(fault) })
    }
}

fn fault(error: Error) -> Fault {
    Fault::answer(error.to_string())
}
