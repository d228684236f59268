//! Assembly of a server, in five steps. Each step uses only the results of the steps before it.
mod backend; // 3: services, handlers and forwarding
mod listeners; // 5: the ports begin to accept
mod membership; // 2: gossip pools, and the cluster over them
mod storage; // 1: identity, state store and log
mod tasks; // 4: leader tasks and background tasks

use std::{net::SocketAddr, sync::Arc, time::Instant};

use proconsul_mux::driver::Listener;
use proconsul_router::TcpConnect;
use proconsul_services::members::Here;
use proconsul_tls::Tls;
use tokio::sync::watch;

use self::{backend::Backend, listeners::Listeners, membership::Membership, storage::Storage};
use super::Server;
use crate::{
    ClusterConfig, Config, Setup, StartError,
    admin::Bound,
    agent_tokens::with_persisted,
    cluster::OwnReports,
    cluster::canonical_id,
    forwarding::to_other_servers,
    founding::{self, OwnNode},
    grpc_ports::GrpcPorts,
    local::ClientBackend,
    methods, secure,
    supervisor::Supervisor,
    token_usage::UsageFile,
};

/// Ports that are bound and do not accept yet. They are bound first, because the server's identity has their numbers, and because a port
/// that is taken must fail the start before the data directory is opened.
struct Sockets {
    admin: Bound,
    rpc: Listener,
    grpc: GrpcPorts,
}

/// Settings and facts that every step reads.
struct Basis {
    config: Config,
    here: Here,
    tls: Tls,
    rpc_address: SocketAddr,
    advertised: SocketAddr,
    /// Addresses of the gRPC ports, without TLS and with it.
    grpc_addresses: [Option<SocketAddr>; 2],
    has_grpc_tls: bool,
    since: Instant,
    supervisor: Supervisor,
}

impl Server {
    pub(super) async fn start_all(config: Config, mut setup: Setup) -> Result<Self, StartError> {
        setup.features.acl.tokens = with_persisted(&setup.features.acl, setup.data_dir());
        let restore = setup.restore.take();
        let (basis, sockets) = Basis::bind(config).await?;
        basis.tls.set_ecdh_curves(setup.ecdh_curves.clone())?;
        basis.tls.set_expiry_thresholds(setup.expiry_thresholds);

        // A keyring that stops the start must do so before Consul's data is imported.
        if let (Some(gossip), Some(data_dir)) = (&setup.gossip, setup.data_dir()) {
            crate::gossip::check_keyrings(gossip, data_dir).map_err(|source| StartError::Keyring { source })?;
        }
        let (storage, replica) = Storage::open(&basis, setup.cluster.as_ref(), restore).await?;
        let (membership, events) = Membership::join(&basis, &setup, &storage, replica).await?;
        let (backend, grpc) = Backend::assemble(&basis, &setup, &storage, &membership).await?;
        let registration = watch::Sender::new(founding::by_agent(&basis.own_node(&canonical_id(&storage.id))));
        let own = OwnReports { node: registration.subscribe(), has_coordinate: !setup.disable_coordinates };
        let leader_tasks = tasks::start_leading(&basis, &storage, &membership, &backend, &grpc, events, own).await;
        let (health, dns) = (grpc.health.clone(), Arc::clone(grpc.dns()));
        let listeners = Listeners::serve(&basis, &setup, sockets, &storage, &membership, &backend, grpc)?;

        let mut background_tasks = tasks::start_background(&basis, &backend, leader_tasks);
        let usage_file = membership
            .cluster
            .as_ref()
            .and_then(|cluster| UsageFile::open(cluster.data_dir(), &backend.services, &backend.seen_servers));
        background_tasks.extend(usage_file.clone().map(|file| basis.supervisor.spawn("token usage", file.run())));
        if let Some(cluster) = membership.cluster.clone() {
            background_tasks.push(basis.supervisor.spawn("waits of a follower", cluster.end_waits_while_behind()));
        }
        if let Some(pools) = membership.pools.clone() {
            let following = Arc::clone(&backend.seen_servers).follow(Arc::clone(&backend.services.context), pools);
            background_tasks.push(basis.supervisor.spawn("servers that count tokens", following));
        }
        let Basis { config, tls, rpc_address, advertised, grpc_addresses, supervisor, .. } = basis;
        let Membership { pools, cluster } = membership;
        let Listeners { port, registry, stop_accepting, accepting, grpc_accepting, admins, agent_tokens, left } =
            listeners;
        let reporting =
            cluster.clone().map(|cluster| supervisor.spawn("gRPC health", cluster.report_health(health.clone())));
        tracing::info!(%rpc_address, node = config.node_name, datacenter = config.datacenter, ?admins, "server started");
        Ok(Self {
            rpc_address,
            advertised,
            node_name: config.node_name,
            datacenter: config.datacenter,
            feed: Arc::clone(&backend.services.context.feed),
            services: backend.services,
            agent_tokens,
            registration,
            client_backend: ClientBackend::new(backend.entry.clone(), Arc::clone(&backend.request_limits)),
            forwarder: backend.forwarder,
            backend: backend.entry,
            parked_queries: storage.parked_queries,
            store: storage.store,
            port,
            registry,
            served: methods::served(&backend.methods),
            request_limits: backend.request_limits,
            tls,
            admins,
            stop_accepting,
            accepting,
            grpc_accepting,
            grpc_addresses,
            pools,
            cluster,
            left,
            health,
            dns,
            reporting,
            background_tasks,
            usage_file,
            supervisor,
        })
    }
}

impl Basis {
    /// Returns a dialler for the other servers of this datacenter.
    fn connect(&self, cluster: Option<&ClusterConfig>) -> TcpConnect {
        to_other_servers(&self.here.datacenter, self.config.bind_addr, &self.tls, cluster)
    }

    /// Loads the certificates, and binds the ports.
    async fn bind(config: Config) -> Result<(Self, Sockets), StartError> {
        let since = Instant::now();
        let tls = secure::load(&config)?;
        let admin = Bound::new(&config).await.map_err(|source| StartError::Admin { source })?;
        let address = config.server_address();
        let rpc = Listener::bind_dual_stack(address).map_err(|source| StartError::Bind { address, source })?;
        let (rpc_address, grpc) = (rpc.address(), GrpcPorts::bind(&config)?);
        let basis = Self {
            here: Here { datacenter: config.datacenter.clone(), node: config.node_name.clone() },
            tls,
            rpc_address,
            advertised: SocketAddr::new(config.advertise.lan(rpc_address.ip()), rpc_address.port()),
            grpc_addresses: grpc.addresses(),
            has_grpc_tls: grpc.has_tls(),
            since,
            supervisor: Supervisor::default(),
            config,
        };
        Ok((basis, Sockets { admin, rpc, grpc }))
    }

    /// Describes this server as the catalog has it. `id` is the canonical form of its node id.
    fn own_node<'a>(&'a self, id: &'a str) -> OwnNode<'a> {
        OwnNode {
            node: &self.here.node,
            id,
            meta: &self.config.node_meta,
            datacenter: &self.here.datacenter,
            bound: self.rpc_address,
            advertise: &self.config.advertise,
            grpc: self.grpc_ports(),
        }
    }

    fn grpc_ports(&self) -> [Option<u16>; 2] {
        self.grpc_addresses.map(|address| Some(address?.port()))
    }
}
