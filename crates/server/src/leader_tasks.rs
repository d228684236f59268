//! Work that only the leader does. It begins after a barrier, and ends with leadership.
use std::sync::Arc;

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_gossip::Event;
use proconsul_grpc::{PeeringDuty, Reaper};
use proconsul_services::{Context, Services};
use tokio::{sync::mpsc::Receiver, task::JoinSet};
use tracing::Instrument;

use crate::{cluster::Cluster, gossip::Leader, supervisor::Supervisor, tombstones, virtual_ips};

/// Parts of a server that its leader tasks work with.
pub(crate) struct LeaderTasks {
    pub(crate) services: Arc<Services>,
    pub(crate) peering: PeeringDuty,
    pub(crate) reaper: Reaper,
    /// `None`: the server has no gossip.
    pub(crate) members: Option<Leader>,
    pub(crate) supervisor: Supervisor,
}

impl LeaderTasks {
    /// Starts every leader task; dropping the set cancels them. `events` come from the LAN pool. `cluster` is `None` in `--dev`.
    pub(crate) fn start(&self, events: Option<Receiver<Event>>, cluster: Option<&Arc<Cluster>>) -> JoinSet<()> {
        let Context { store, log, session_clock, coordinates, .. } = &*self.services.context;
        // The tasks for ACLs and the mesh come first. The leader tasks that this server lacks are in `duties::LACKING`.
        let tasks: [(&str, Option<BoxFuture<'static, ()>>); _] = [
            ("tombstones", Some(tombstones::reap(Arc::clone(store), Arc::clone(log)).boxed())),
            ("sessions", Some(Arc::clone(session_clock).run(Arc::clone(log)).boxed())),
            ("autopilot", cluster.map(|cluster| Arc::clone(&cluster.membership).lead().boxed())),
            ("peerings", Some(self.peering.clone().run().boxed())),
            ("virtual IPs", cluster.map(|cluster| Arc::clone(cluster).enable_virtual_ips().boxed())),
            ("stale virtual IPs", cluster.map(|_| virtual_ips::refresh_proxies(Arc::clone(&self.services)).boxed())),
            ("store check", cluster.map(|cluster| Arc::clone(cluster).compare_stores().boxed())),
            ("log age", cluster.map(|cluster| Arc::clone(cluster).report_log_age().boxed())),
            ("members", self.members.clone().zip(events).map(|(members, events)| members.run(events).boxed())),
            ("coordinates", Some(Arc::clone(coordinates).run(Arc::clone(log)).boxed())),
            ("deleted resources", Some(self.reaper.clone().run().boxed())),
        ];
        let named = |(name, task): (&'static str, Option<BoxFuture<'static, ()>>)| {
            Some(self.supervisor.guard(name, task?).instrument(tracing::debug_span!("leader_task", name)))
        };
        let others = self.services.leader_tasks().into_iter().map(|(name, mut task)| {
            // Without a cluster a write waits for nothing, so that one turn stores the first records before any client comes.
            let is_done = cluster.is_none() && (&mut task).now_or_never().is_some();
            (name, (!is_done).then_some(task))
        });
        others.chain(tasks).filter_map(named).collect()
    }
}
