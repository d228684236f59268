//! The changes that the leader makes to Raft's configuration.
use std::sync::Arc;

use proconsul_gossip::consul::wan_name;
use proconsul_raft::{Change, Server, View};
use proconsul_services::autopilot::{Member, Observation, Presence, Step};
use proconsul_state::Entry;
use proconsul_structs::{methods::status::Leader, operator::AutopilotSetConfigRequest};

use super::{Membership, Warnings};

impl Membership {
    /// Stores autopilot's configuration, and adds, promotes and removes servers until the future is dropped.
    pub(crate) async fn lead(self: Arc<Self>) {
        let (mut observed, mut warnings) = (self.observed.subscribe(), Warnings::default());
        observed.mark_changed();
        while observed.changed().await.is_ok() {
            self.store_config().await;
            let latest = observed.borrow_and_update().clone();
            if let Some((view, seen)) = latest.as_deref() {
                warnings.set(self.take_one_step(view, seen).await);
            }
        }
    }

    /// Stores this server's `autopilot` block if the cluster has none.
    async fn store_config(&self) {
        if self.stored_config().is_some() {
            return;
        }
        let request = AutopilotSetConfigRequest { config: self.parts.config.autopilot.clone(), ..Default::default() };
        let outcome = self.parts.log.append(Entry::Autopilot(Box::new(request))).outcome().await;
        if let Err(fault) = outcome {
            tracing::debug!(%fault, "autopilot's configuration was not stored; trying again");
        }
    }

    /// Takes the first step that succeeds, and returns the obstacles to those before it.
    async fn take_one_step(&self, view: &View, seen: &Observation) -> Vec<String> {
        let steps = self.autopilot.lock().steps(seen);
        let mut obstacles = Vec::new();
        for step in steps {
            // A step is safe only in the configuration that it was decided for.
            if self.parts.raft.view() != *view {
                break;
            }
            let Err(obstacle) = self.take(step, seen).await else { break };
            obstacles.push(obstacle);
        }
        obstacles
    }

    async fn take(&self, step: Step<'_>, seen: &Observation) -> Result<(), String> {
        let add =
            |id: &str, address: &str, voter| Change::Add(Server { id: id.into(), address: address.into(), voter });
        match step {
            Step::Add(new @ Member { id, name, address, .. }) => {
                self.check_unattached(new, seen).await.map_err(|why| format!("server {name} is not added: {why}"))?;
                self.change(id, add(id, address, false)).await?;
                tracing::info!(name, id, address, "a server was added as a non-voter");
            }
            Step::Move(Member { id, name, address, .. }) => {
                self.change(id, add(id, address, false)).await?;
                tracing::info!(name, id, address, "a server has a new address");
            }
            Step::Promote(peer) => {
                self.change(&peer.id, add(&peer.id, &peer.address, true)).await?;
                tracing::info!(id = peer.id, address = peer.address, "a server was promoted to voter");
            }
            Step::Remove(peer, reason) => {
                self.change(&peer.id, Change::Remove(peer.id.clone())).await?;
                tracing::info!(id = peer.id, address = peer.address, ?reason, "a server was removed");
                self.declare_left(&peer.id);
            }
            Step::BootstrapConflict(Member { name, .. }, Member { name: other, .. }) => {
                return Err(format!(
                    "server {name} is not added: it and {other} have `bootstrap` set, and only one may"
                ));
            }
        }
        Ok(())
    }

    async fn change(&self, id: &str, change: Change) -> Result<(), String> {
        self.parts
            .raft
            .change(change)
            .await
            .map_err(|error| format!("the membership of server {id} was not changed: {error}"))
    }

    /// Checks that a new server follows no other cluster's leader. Raft would take equal positions in the two logs for equal entries.
    async fn check_unattached(&self, new: &Member, seen: &Observation) -> Result<(), String> {
        let leader = self.ask::<Leader>(new).await?;
        if leader.is_empty() || seen.peers.iter().any(|peer| leader == *peer.address) {
            return Ok(());
        }
        Err(format!(
            "it is in another cluster, led by {leader}; stop the servers of the cluster that was bootstrapped by mistake"
        ))
    }

    /// Makes a removed server leave the pools if it has failed, so that it leaves the catalog too.
    fn declare_left(&self, id: &str) {
        for failed in self.members().iter().filter(|member| member.id == id && member.presence == Presence::Failed) {
            self.parts.lan.force_leave(&failed.name, false);
            if let Some(wan) = &self.parts.wan {
                wan.force_leave(&wan_name(&failed.name, &self.parts.datacenter), false);
            }
        }
    }
}
