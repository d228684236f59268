//! Start and end of the leader tasks.
use std::{sync::Arc, time::Duration};

use proconsul_grpc::Health;
use proconsul_raft::Role;
use proconsul_services::{Leadership, Log};
use proconsul_types::internal::metric;
use tokio::{
    sync::mpsc::channel,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{Cluster, runtime::until_multiple_of};
use crate::leader_tasks::LeaderTasks;

/// Events of the datacenter's pool that wait for the leader tasks. Further ones are dropped.
const LEADER_EVENTS_MAX: usize = 4096;

/// Time between two tries of a leader's write, and between two looks whether this server may lead.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Time between two updates of the health service on a server that is not ready, or whose lease is about to end.
const HEALTH_INTERVAL: Duration = Duration::from_millis(100);

/// Time between two updates of the health service on a follower that has a leader, and the most on a leader. Raft signals the loss of
/// a leader, but not the end of a lease.
const STEADY_HEALTH_INTERVAL: Duration = Duration::from_secs(1);

impl Cluster {
    /// Runs the leader tasks in each term that this server leads, until the future is dropped.
    pub(super) async fn lead(self: &Arc<Self>, leader_tasks: &LeaderTasks) {
        let (mut views, is_leader) = (self.raft().watch(), metrics::gauge!(metric::SERVER_IS_LEADER.name));
        loop {
            is_leader.set(0);
            let Ok(term) = views.wait_for(|view| view.role == Role::Leader).await.map(|view| view.term) else { return };
            is_leader.set(1);
            let mut running = None;
            let deposed = async { drop(views.wait_for(|view| (view.role, view.term) != (Role::Leader, term)).await) };
            tokio::select! {
                () = deposed => {}
                () = self.lead_term(leader_tasks, &mut running) => {}
            }
            if let Some(mut running) = running {
                running.shutdown().await;
                tracing::info!(term, "cluster leadership lost");
            }
        }
    }

    async fn lead_term(self: &Arc<Self>, leader_tasks: &LeaderTasks, running: &mut Option<JoinSet<()>>) {
        let began = Instant::now();
        loop {
            self.yield_to_consul().await;
            if running.is_none() && self.raft().barrier().await.is_ok() {
                metrics::histogram!(metric::LEADER_BARRIER.name).record(began.elapsed().as_secs_f64() * 1000.0);
                let (to_leader_tasks, events) = channel(LEADER_EVENTS_MAX);
                *self.to_leader_tasks.lock() = Some(to_leader_tasks);
                *running = Some(leader_tasks.start(Some(events), Some(self)));
                tracing::info!("cluster leadership acquired");
            }
            sleep(if running.is_some() { until_multiple_of(RETRY_INTERVAL) } else { RETRY_INTERVAL }).await;
        }
    }

    /// Keeps the gRPC health service up to date, until the future is dropped. Leases end by the clock, so it looks at intervals.
    pub(crate) async fn report_health(self: Arc<Self>, health: Health) {
        let (mut told, mut changes) = (None, self.raft().leader_changes());
        loop {
            let leads = self.raft().serves();
            let is_ready = self.raft().has_caught_up() && !self.replicated.log.facts().leader.is_empty();
            if told.replace((leads, is_ready)) != told {
                health.tell(leads, is_ready).await;
            }
            let steady = until_multiple_of(STEADY_HEALTH_INTERVAL);
            let interval = match (is_ready, leads) {
                (false, _) => HEALTH_INTERVAL,
                (true, false) => steady,
                (true, true) => self.raft().lease_left().max(HEALTH_INTERVAL).min(steady),
            };
            let _unchanged = timeout(interval, changes.changed()).await;
        }
    }

    /// Ends blocking queries and subscriptions when this follower falls behind its leader, until the future is dropped. They would
    /// wait on a state that does not change. A client's next query is forwarded, and its next subscription goes to another server.
    pub(crate) async fn end_waits_while_behind(self: Arc<Self>) {
        let mut changes = self.raft().leader_changes();
        loop {
            if self.raft().is_behind_leader() {
                self.store.end_waits();
            }
            // The channel stays open for as long as Raft's handle exists.
            changes.changed().await.unwrap_or_default();
        }
    }

    /// Hands leadership to a Consul server if this one lacks a leader task that the cluster uses.
    async fn yield_to_consul(&self) {
        for successor in self.membership.successors() {
            // A transfer stops all calls, so none is tried to a server that does not answer.
            let followers = self.raft().progress().followers;
            let contact = followers.iter().find(|follower| follower.id == successor).and_then(|it| it.last_contact);
            if self.raft().serves() && contact.is_none_or(|contact| contact > RETRY_INTERVAL) {
                continue;
            }
            match self.raft().transfer(Some(&successor)).await {
                Ok(()) => return,
                Err(error) => tracing::warn!(successor, %error, "a Consul server did not take leadership over"),
            }
        }
    }

    /// Has the cluster's Consul servers, present and future, assign virtual IPs as this one does.
    pub(crate) async fn enable_virtual_ips(self: Arc<Self>) {
        while let Some(flag) = self.store.snapshot().missing_virtual_ip_flags().into_iter().next() {
            if self.replicated.log.append(flag).outcome().await.is_err() {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}
