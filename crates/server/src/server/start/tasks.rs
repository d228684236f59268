//! Step 4: the leader tasks, and the tasks that every server runs.
use std::sync::Arc;

use futures_util::future::BoxFuture;
use proconsul_gossip::Event;
use proconsul_grpc::Surfaces;
use proconsul_tls::watch as files;
use tokio::{sync::mpsc::Receiver, task::JoinHandle};

use super::{Backend, Basis, Membership, Storage};
use crate::{gossip::Leader, leader_tasks::LeaderTasks, mesh_tls, methods, peer_network::TcpPeers};

/// Work that has begun before the first client is accepted.
pub(super) struct Leading {
    /// Runs the leader tasks whenever this server leads.
    task: JoinHandle<()>,
    /// Keeps the certificates of the mesh up to date.
    mesh_tls: BoxFuture<'static, ()>,
}

/// Starts the leader tasks. A single server writes its first records here, so that its first client finds them.
pub(super) async fn start_leading(
    basis: &Basis,
    storage: &Storage,
    Membership { pools, cluster }: &Membership,
    Backend { services, .. }: &Backend,
    grpc: &Surfaces,
    events: Option<Receiver<Event>>,
    own: crate::cluster::OwnReports,
) -> Leading {
    if cluster.is_none() {
        // The first client finds the management token. After a failure the leader task tries again, and warns.
        let _retried = Box::pin(proconsul_services::acl::initialize(services)).await;
    }
    let catalog_origin = storage.catalog_origin;
    let mesh_tls = Box::pin(Box::pin(mesh_tls::start(services, &basis.tls, catalog_origin, basis.has_grpc_tls)).await);
    let members = pools.as_ref().map(|pools| Leader {
        pool: pools.lan.clone(),
        store: Arc::clone(&storage.store),
        log: Arc::clone(&services.context.log),
        here: basis.here.clone(),
        catalog_origin,
    });
    grpc.peering.connect(TcpPeers { has_tls_port: basis.has_grpc_tls });
    let leader_tasks = LeaderTasks {
        peering: grpc.peering.clone(),
        services: Arc::clone(services),
        reaper: grpc.reaper.clone(),
        members,
        supervisor: basis.supervisor.clone(),
    };
    let task = match (cluster, events) {
        (Some(cluster), Some(events)) => {
            basis.supervisor.spawn_endless("cluster", Arc::clone(cluster).run(events, leader_tasks, own))
        }
        (_, events) => {
            let mut running = leader_tasks.start(events, None);
            tokio::spawn(async move { while running.join_next().await.is_some() {} })
        }
    };
    Leading { task, mesh_tls }
}

/// Starts the tasks that every server runs, and returns them together with the leader's. It comes after the last step that can fail,
/// so that a failed start leaves no task behind.
pub(super) fn start_background(basis: &Basis, backend: &Backend, leading: Leading) -> Vec<JoinHandle<()>> {
    let (supervisor, context, write_pool) = (&basis.supervisor, &backend.services.context, backend.write_pool.clone());
    let mut tasks = vec![
        leading.task,
        supervisor.spawn("ACL cache", Arc::clone(&backend.services.acl).run(Arc::clone(context))),
        supervisor.spawn("connection pool", async move { write_pool.run().await }),
        supervisor.spawn("blocking queries", Arc::clone(&context.lot).run()),
        supervisor.spawn("event publisher", Arc::clone(&context.feed).run()),
        supervisor.spawn("slow calls", methods::remove_expired(Arc::clone(&backend.slow))),
        supervisor.spawn("mesh certificates", leading.mesh_tls),
        supervisor.spawn("certificate files", files::watch(basis.tls.clone(), files::EVERY)),
    ];
    if let Some(forwarder) = backend.forwarder.clone() {
        tasks.push(supervisor.spawn("leader changes", async move { forwarder.follow_leaders().await }));
    }
    tasks
}
