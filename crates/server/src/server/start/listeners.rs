//! Step 5: the server port, the gRPC ports and the admin listeners begin to accept.
use std::sync::Arc;

use proconsul_grpc::Surfaces;
use proconsul_mux::{
    driver::{self, Settings, serve},
    internal::RegistryExt as _,
};
use proconsul_types::Listener;
use tokio::{
    runtime::Handle,
    sync::{Notify, watch},
    task::{JoinHandle, JoinSet},
};

use super::{Backend, Basis, Membership, Sockets, Storage};
use crate::{
    Config, Setup, StartError,
    admin::{AdminSource, Admins, Facts},
    agent_tokens::AgentTokens,
    client::ServerLinks,
    cluster::Cluster,
    gossip::AskedPools,
    grpc_routes::GrpcRoutes,
    methods,
    rpc_port::RpcPort,
    snapshots::Snapshots,
};

/// Listeners that accept connections.
pub(super) struct Listeners {
    pub(super) port: Arc<RpcPort>,
    pub(super) registry: Arc<driver::Registry>,
    pub(super) stop_accepting: watch::Sender<bool>,
    pub(super) accepting: JoinHandle<()>,
    pub(super) grpc_accepting: JoinSet<()>,
    pub(super) admins: Admins,
    pub(super) agent_tokens: Arc<AgentTokens>,
    /// Notified when an operator has made the server leave its pools.
    pub(super) left: Arc<Notify>,
}

impl Listeners {
    pub(super) fn serve(
        basis: &Basis,
        setup: &Setup,
        sockets: Sockets,
        storage: &Storage,
        membership: &Membership,
        backend: &Backend,
        grpc: Surfaces,
    ) -> Result<Self, StartError> {
        let Basis { config, tls, supervisor, .. } = basis;
        let Membership { pools, cluster } = membership;
        let port = Arc::new(routes(config, storage, membership, backend, grpc));
        // In a cluster, connections are accepted on Raft's threads, so that a flood of calls cannot delay an election.
        let (registry, accepts) = match cluster.as_deref() {
            Some(Cluster { replicated, .. }) => {
                (driver::Registry::with_reserve(replicated.reserve()), replicated.accepts().clone())
            }
            None => (driver::Registry::new(), Handle::current()),
        };
        let listener = sockets
            .rpc
            .move_to(&accepts)
            .map_err(|source| StartError::Bind { address: config.server_address(), source })?;
        let settings = Settings {
            handshake_timeout: config.rpc_handshake_timeout,
            max_conns_per_client: config.rpc_max_conns_per_client,
            http2_preface: config.http2_preface,
            tls: Some(tls.clone()),
            only: None,
        };
        let stop_accepting = watch::Sender::new(false);
        let grpc_accepting = sockets.grpc.serve(
            tls,
            &registry,
            port.grpc(),
            setup.grpc_max_conns_per_client,
            &stop_accepting,
            supervisor,
        );
        let mut stopped = stop_accepting.subscribe();
        let accepting = accepts.spawn(supervisor.guard(
            "server port",
            serve(listener, settings, Arc::clone(&registry), Arc::clone(&port), async move {
                // A sender that is gone is a server that is gone.
                let _gone = stopped.wait_for(|stopping| *stopping).await;
            }),
        ));
        let left = Arc::new(Notify::new());
        let agent_tokens = AgentTokens::new(Arc::clone(&backend.services) as _, &setup.features.acl, setup.data_dir());
        let admins = sockets.admin.serve(
            cluster.as_deref().map(Cluster::data_dir),
            supervisor,
            &AdminSource::new(Facts {
                node: config.node_name.clone(),
                datacenter: config.datacenter.clone(),
                rpc_address: basis.rpc_address.to_string(),
                since: basis.since,
                port: Some(Arc::clone(&port)),
                grpc: Arc::clone(port.grpc()),
                registry: Arc::clone(&registry),
                slow: Arc::clone(&backend.slow),
                gossip: pools.as_ref().map(|pools| AskedPools {
                    pools: Arc::clone(pools),
                    cluster: cluster.clone(),
                    node: config.node_name.clone(),
                    datacenter: config.datacenter.clone(),
                    left: Arc::clone(&left),
                }),
                router: membership.router(),
                raft: cluster.as_ref().map(|cluster| cluster.raft().clone()),
                agent_tokens: Arc::clone(&agent_tokens),
                links: ServerLinks::default(),
                agent_view: Arc::default(),
                services: Some(Arc::clone(&backend.services)),
                recorded: setup.recorded.clone(),
            }),
        );
        Ok(Self { port, registry, stop_accepting, accepting, grpc_accepting, admins, agent_tokens, left })
    }
}

/// Builds the handlers of the server port's routes.
fn routes(config: &Config, storage: &Storage, membership: &Membership, backend: &Backend, grpc: Surfaces) -> RpcPort {
    let Backend { services, methods: table, forwarder, slow, request_limits, .. } = backend;
    let [rpc, insecure] = [Listener::Rpc, Listener::Insecure]
        .map(|listener| methods::server(listener, table, forwarder.clone(), &config.connection, slow, request_limits));
    let (context, log) = (Arc::clone(&services.context), Arc::clone(&storage.log));
    let snapshots =
        Snapshots::new(context, log, storage.id.clone(), membership.router()).with_auditor(services.rpc_auditor());
    let wan_pool = membership.pools.as_ref().and_then(|pools| pools.wan.clone());
    RpcPort::new(rpc, insecure, snapshots, GrpcRoutes::new(grpc, &config.datacenter))
        .with_wan_pool(wan_pool)
        .with_cluster(membership.cluster.clone())
}
