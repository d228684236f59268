//! A server that keeps its data and replicates it.
mod acl_mismatch; // servers that disagree on `acl.enabled`
mod apply_thread; // the thread of the state machine
mod chunks; // splits large commands into several log entries
mod config; // configuration
pub(crate) mod data_dir; // files that keep the wrong server from starting
mod isolation; // finds out that this server is cut off
mod leadership; // start and end of the leader tasks
mod log; // implements the trait `Log` with Raft
mod log_age; // age of the oldest entry in the log
mod lost_leader; // calls for a leader that gossip reports as gone
mod machine; // the state store as Raft's state machine
mod membership; // bootstrapping, autopilot, leaving
mod node_id; // the node's id on disk
mod own_node; // this server's node in the catalog
mod replicated; // starts Raft, and serves its connections
mod runtime; // runtimes with a dedicated thread
mod stats; // Status.RaftStats
mod store_check; // detects servers whose state stores have diverged
mod transport; // Raft's connections to other servers

use std::{
    net::SocketAddr,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_client::grpc::{GrpcChannel, GrpcOptions};
use proconsul_gossip::{Event, consul::ServerMeta, internal::PoolInternals};
use proconsul_msgpack::{from_bytes, to_vec};
use proconsul_netrpc::Fault;
use proconsul_raft::{Raft, Role};
use proconsul_router::{Destination, Outgoing};
use proconsul_services::{Features, members::Here};
use proconsul_state::Store;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{sync::mpsc, time::sleep};

pub use self::config::{Bootstrap, ClusterConfig, MixedRole};
use self::membership::{Membership, Parts};
pub(crate) use self::own_node::OwnReports;
pub(crate) use self::{
    lost_leader::{LeaderLoss, LeaderPresence},
    machine::StoreMachine,
    node_id::{NodeIdentity, canonical_id},
    replicated::Replicated,
};
use crate::{
    forwarding::{Forwarder, GrpcToLeader},
    gossip::Pools,
    leader_tasks::LeaderTasks,
};

/// Gossip tag of proconsul's servers and client agents; its value is their version.
pub(crate) const VERSION_TAG: &str = "proconsul";

/// Time limit of this server's own calls to others.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A server among the others of its datacenter: Raft, joined with gossip.
pub(crate) struct Cluster {
    pub(crate) replicated: Replicated,
    pub(crate) membership: Arc<Membership>,
    pub(crate) leader_presence: Arc<LeaderPresence>,
    config: ClusterConfig,
    here: Here,
    identity: NodeIdentity,
    store: Arc<Store>,
    pools: Arc<Pools>,
    /// See [`servers_channel`](Self::servers_channel).
    servers_channel: OnceLock<GrpcChannel>,
    /// ACLs are on.
    acls: bool,
    /// Channel for the pool's events to the leader tasks.
    to_leader_tasks: Mutex<Option<mpsc::Sender<Event>>>,
}

impl Cluster {
    pub(crate) fn new(
        replicated: Replicated,
        config: ClusterConfig,
        here: Here,
        identity: NodeIdentity,
        store: Arc<Store>,
        pools: Arc<Pools>,
        features: &Features,
    ) -> Arc<Self> {
        let acls = features.acl.enabled;
        let membership = Membership::new(Parts {
            raft: replicated.raft().clone(),
            lan: pools.lan.clone(),
            wan: pools.wan.clone(),
            router: pools.router.clone(),
            store: Arc::clone(&store),
            log: Arc::clone(&replicated.log) as _,
            config: config.clone(),
            node: here.node.clone(),
            datacenter: here.datacenter.clone(),
            is_secondary: !["", &here.datacenter].contains(&features.primary_datacenter.as_str()),
        });
        let to_leader_tasks = Mutex::default();
        let leader_presence = Arc::new(LeaderPresence::new(replicated.raft().clone(), config.heartbeat_timeout()));
        Arc::new(Self {
            replicated,
            membership,
            leader_presence,
            config,
            here,
            identity,
            store,
            pools,
            servers_channel: OnceLock::new(),
            acls,
            to_leader_tasks,
        })
    }

    pub(crate) fn raft(&self) -> &Raft {
        self.replicated.raft()
    }

    pub(crate) fn data_dir(&self) -> &Path {
        &self.config.data_dir
    }

    /// The cluster as gRPC services need it. `hold`: time for which a call waits for this server's data.
    pub(crate) fn for_grpc(&self, forwarder: Arc<Forwarder>, hold: Duration) -> proconsul_grpc::Cluster {
        let leader = Arc::new(GrpcToLeader::new(forwarder, self.pools.router.clone()));
        proconsul_grpc::Cluster::with_forwarding(Arc::clone(&self.membership) as _, leader, hold)
    }

    /// Returns a gRPC channel to the live servers of this datacenter, this one included.
    pub(crate) fn servers_channel(&self) -> GrpcChannel {
        let options = GrpcOptions { retries: false, ..GrpcOptions::default() };
        self.servers_channel.get_or_init(|| self.pools.router.consul_grpc(&self.here.datacenter, options)).clone()
    }

    /// Does a member's work, and a leader's whenever it leads, until the future is dropped. `own`: this server's node.
    pub(crate) async fn run(
        self: Arc<Self>,
        events: mpsc::Receiver<Event>,
        leader_tasks: LeaderTasks,
        own: OwnReports,
    ) {
        tokio::join!(
            self.follow_pool(events),
            Box::pin(Arc::clone(&self.membership).run()),
            Box::pin(self.lead(&leader_tasks)),
            Box::pin(self.keep_own_node(&own, &leader_tasks.services)),
            self.replicated.machine.checkpoints.expire(),
            self.report_acl_mismatch(),
            data_dir::keep_marked(self.data_dir()),
        );
    }

    async fn follow_pool(&self, mut events: mpsc::Receiver<Event>) {
        let mut views = self.raft().watch();
        self.servers_changed();
        loop {
            tokio::select! {
                Ok(()) = views.changed() => self.servers_changed(),
                Some(event) = events.recv() => {
                    let Event::Member(_, member) = &event else { continue };
                    if ServerMeta::of(member).is_some() {
                        self.servers_changed();
                        self.membership.members_changed();
                    }
                    if let Some(leader_tasks) = &*self.to_leader_tasks.lock() {
                        // The leader compares all members once a minute, and finds then what it had no room for.
                        let _full = leader_tasks.try_send(event);
                    }
                }
                else => return,
            }
        }
    }

    fn servers_changed(&self) {
        self.replicated.addresses.set(self.pools.lan.servers().iter().filter_map(ServerMeta::of));
        self.leader_presence.update(|id| self.membership.is_lost(id));
    }

    /// Waits until this server cannot go on, and returns the reason.
    pub(crate) async fn failed(&self) -> String {
        let failure = self
            .raft()
            .watch()
            .wait_for(|view| view.failure.is_some())
            .await
            .ok()
            .and_then(|view| view.failure.clone());
        match failure {
            Some(reason) => reason.to_string(),
            None => std::future::pending().await,
        }
    }

    /// Leaves Raft and the pools, and goes on answering until clients have learnt that it left.
    pub(crate) async fn leave(&self) {
        self.membership.leave_raft().await;
        self.pools.leave().await;
        tokio::join!(self.membership.removed(), sleep(self.config.leave_drain_time));
    }

    /// Hands leadership to another voter before a stop.
    pub(crate) async fn hand_over(&self) {
        let view = self.raft().view();
        if view.role == Role::Leader
            && view.configuration.voters().count() > 1
            && let Err(error) = self.raft().transfer(None).await
        {
            tracing::warn!(%error, "this leader stops without a successor; the others elect one");
        }
    }

    /// Calls a method on the server at `address`.
    async fn call<R: DeserializeOwned>(
        &self,
        address: SocketAddr,
        method: &'static str,
        request: &impl Serialize,
    ) -> Result<R, Fault> {
        let body = to_vec(request).map_err(|error| Fault::unencodable(&error))?;
        let call = Outgoing { method, body: &body, timeout: Some(CALL_TIMEOUT), ..Outgoing::default() };
        let to = Destination::Server { datacenter: &self.here.datacenter, address };
        let answer = self.pools.router.call(to, call).await.map_err(|error| error.wire_text())?;
        from_bytes(&answer).map_err(|error| Fault::answer(error.to_string()))
    }
}
