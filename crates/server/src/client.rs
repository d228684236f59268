//! The parts of a server that a client agent has too: a member of the LAN pool, the node's own tokens, the admin listeners and the
//! gRPC ports. `proconsul-node` adds the calls to the servers.
//!
//! A client agent starts in three steps: [`ClientIdentity::load`], [`Client::start`] and [`Client::serve`].
mod links; // connections to the servers, for the admin listeners

use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::BoxFuture;
use proconsul_admin::{Address, Proxies, Recorded};
use proconsul_backend::SharedBackend;
use proconsul_dns::driver::Answerer;
use proconsul_gossip::{
    Event, MemberChange,
    consul::{NEW_LEADER_EVENT, ServerMeta},
};
use proconsul_grpc::{Handler, XdsRoute, client_surface};
use proconsul_layers::SlowCalls;
use proconsul_mux::driver::Registry;
use proconsul_netrpc::server::Stop;
use proconsul_raft::storage::FileSystem;
use proconsul_router::Router;
use proconsul_services::acl::AclSettings;
use proconsul_structs::catalog::RegisterRequest;
use proconsul_tls::{Tls, watch as files};
use tokio::{
    sync::{Notify, mpsc, watch},
    task::{JoinHandle, JoinSet},
    time::timeout,
};

pub use self::links::ServerLinks;
pub use crate::gossip::{discover::addresses as discover, point::point};
use crate::{
    Config, GossipConfig, StartError, StopReason,
    admin::{AdminSource, Admins, Bound, Facts},
    agent_tokens::{AgentTokens, NodeAcls, with_persisted},
    cluster::{NodeIdentity, canonical_id, data_dir},
    founding::{self, OwnNode},
    gossip::{AskedPools, Pools, Profile},
    grpc_ports::GrpcPorts,
    grpc_routes::GrpcRoutes,
    local::LocalNode,
    methods,
    supervisor::Supervisor,
};

/// Replaces a file as a whole, readable by its owner only. It is on disk when this returns.
///
/// # Errors
/// The file cannot be written. The old one stays then.
pub fn write_durably(path: &Path, bytes: &[u8]) -> io::Result<()> {
    proconsul_raft::internal::write_durably(&FileSystem, path, bytes)
}

/// What a client agent reads from its data directory before it talks to anybody.
#[derive(Debug)]
pub struct ClientIdentity {
    /// The node's ID.
    pub id: String,
    /// The `acl` block, with the persisted tokens over the configured ones.
    pub acl: AclSettings,
    data_dir: PathBuf,
}

impl ClientIdentity {
    /// Reads `node-id` and `acl-tokens.json`. A new node's ID is written.
    ///
    /// # Errors
    /// `node-id` is damaged or cannot be written, or the directory is a proconsul server's.
    pub fn load(config: &Config, mut acl: AclSettings, data_dir: &Path) -> Result<Self, StartError> {
        // With a server's ID and no vote, this node would make the leader remove the server from Raft.
        if data_dir::is_marked(data_dir) {
            return Err(StartError::ServerDataDir { path: data_dir.to_owned() });
        }
        let identity = NodeIdentity::load(&FileSystem, data_dir, config.node_id.as_deref(), String::new());
        let id = canonical_id(&identity.map_err(|source| StartError::NodeId { source })?.id);
        acl.tokens = with_persisted(&acl, Some(data_dir));
        Ok(Self { id, acl, data_dir: data_dir.to_owned() })
    }
}

/// Settings and parts with which a client agent starts.
pub struct ClientSetup {
    /// The node's ID and ACL settings.
    pub identity: ClientIdentity,
    /// Settings of the LAN pool.
    pub gossip: GossipConfig,
    /// `advertise_reconnect_timeout`; zero: the other members use their own `reconnect_timeout`.
    pub reconnect_timeout: Duration,
    /// Certificates.
    pub tls: Tls,
    /// Router that learns of the servers in the pool. The caller runs its maintenance.
    pub router: Router,
    /// The router's connections.
    pub links: ServerLinks,
    /// Resolver of tokens.
    pub acls: Arc<dyn NodeAcls>,
}

/// A client agent as a member of its datacenter, with its admin listeners and gRPC ports.
pub struct Client {
    local: LocalNode,
    pools: Arc<Pools>,
    links: ServerLinks,
    registration: watch::Sender<RegisterRequest>,
    server_arrivals: watch::Receiver<()>,
    grpc_addresses: [Option<SocketAddr>; 2],
    data_dir: PathBuf,
    since: Instant,
    /// Listeners that are bound; `None` once they are served.
    bound: Option<(Bound, GrpcPorts)>,
    serving: Option<Serving>,
    tasks: Vec<JoinHandle<()>>,
    supervisor: Supervisor,
}

/// Listeners that accept connections.
struct Serving {
    admins: Admins,
    routes: Arc<GrpcRoutes>,
    stop_accepting: watch::Sender<bool>,
    grpc_accepting: JoinSet<()>,
}

impl Client {
    /// Binds the listeners, and starts gossip. Joining continues in the background.
    ///
    /// # Errors
    /// A port cannot be bound, or the gossip keys cannot be read.
    pub async fn start(config: &Config, setup: ClientSetup) -> Result<Self, StartError> {
        let ClientSetup { identity, gossip, reconnect_timeout, tls, router, links, acls } = setup;
        let (since, supervisor) = (Instant::now(), Supervisor::default());
        let admin = Bound::new(config).await.map_err(|source| StartError::Admin { source })?;
        let grpc = GrpcPorts::bind(config)?;
        let profile = Profile::of_client(
            &config.node_name,
            &identity.id,
            &config.datacenter,
            &identity.data_dir,
            reconnect_timeout,
        );
        let (pools, events) = Pools::of_client(&gossip, profile, router, &supervisor).await?;
        let pools = Arc::new(pools);
        let registration = watch::Sender::new(founding::by_agent(&OwnNode {
            node: &config.node_name,
            id: &identity.id,
            meta: &config.node_meta,
            datacenter: &config.datacenter,
            bound: config.server_address(),
            advertise: &config.advertise,
            grpc: [None; 2],
        }));
        let (arrived, server_arrivals) = watch::channel(());
        let tasks = vec![
            supervisor.spawn("arrivals of servers", note_arrivals(events, arrived)),
            supervisor.spawn("certificate files", files::watch(tls.clone(), files::EVERY)),
        ];
        let local = LocalNode {
            registration: registration.subscribe(),
            agent_tokens: AgentTokens::new(acls, &identity.acl, Some(&identity.data_dir)),
            tls,
            pools: Some(Arc::clone(&pools)),
            cluster: None,
            left: Arc::new(Notify::new()),
            agent_view: Arc::default(),
        };
        Ok(Self {
            local,
            pools,
            links,
            registration,
            server_arrivals,
            grpc_addresses: grpc.addresses(),
            data_dir: identity.data_dir,
            since,
            bound: Some((admin, grpc)),
            serving: None,
            tasks,
            supervisor,
        })
    }

    /// Begins to accept on the admin listeners and on the gRPC ports, which serve DNS with `dns`. A second call does nothing.
    pub fn serve(
        &mut self,
        dns: Arc<Answerer<SharedBackend>>,
        grpc_max_conns_per_client: Option<usize>,
        recorded: Option<Arc<dyn Recorded>>,
    ) {
        let Some((admin, grpc)) = self.bound.take() else { return };
        let Self { local, pools, supervisor, .. } = &*self;
        let (node, datacenter) = {
            let own = local.registration.borrow();
            (own.node.to_string(), own.datacenter.to_string())
        };
        let (slow, xds, acls) = (Arc::<SlowCalls>::default(), XdsRoute::default(), Arc::clone(local.acls()));
        let dns_token = Arc::new(move || acls.tokens().for_dns().clone());
        let surface = client_surface(dns, dns_token, xds.clone(), Arc::clone(&slow));
        let (routes, registry) =
            (Arc::new(GrpcRoutes::of_client(Arc::new(surface), xds, &datacenter)), Registry::new());
        let stop_accepting = watch::Sender::new(false);
        let grpc_accepting =
            grpc.serve(&local.tls, &registry, &routes, grpc_max_conns_per_client, &stop_accepting, supervisor);
        let gossip = AskedPools {
            pools: Arc::clone(pools),
            cluster: None,
            node: node.clone(),
            datacenter: datacenter.clone(),
            left: Arc::clone(&local.left),
        };
        let source = AdminSource::new(Facts {
            services: None,
            node,
            datacenter,
            rpc_address: String::new(),
            since: self.since,
            port: None,
            links: self.links.clone(),
            grpc: Arc::clone(&routes),
            registry,
            slow: Arc::clone(&slow),
            gossip: Some(gossip),
            router: Some(pools.router.clone()),
            raft: None,
            agent_tokens: Arc::clone(&local.agent_tokens),
            agent_view: Arc::clone(&local.agent_view),
            recorded,
        });
        let admins = admin.serve(Some(&self.data_dir), supervisor, &source);
        self.serving = Some(Serving { admins, routes, stop_accepting, grpc_accepting });
        self.spawn("slow calls", Box::pin(methods::remove_expired(slow)));
    }

    /// Serves xDS on the gRPC ports with `service`, and its streams on the admin listeners, for as long as the service exists. Call it
    /// once, after [`serve`](Self::serve).
    pub fn serve_xds<S: Handler + Proxies>(&self, service: &Arc<S>) {
        self.serving.iter().for_each(|serving| serving.routes.serve_xds(service));
    }

    /// Runs a task until the client agent stops. Its panic makes [`failed`](Self::failed) return.
    pub fn spawn(&mut self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.tasks.push(self.supervisor.spawn(name, task));
    }

    /// Handle for the agent and the listeners of this process.
    pub fn local(&self) -> &LocalNode {
        &self.local
    }

    /// Receiver that is marked as changed whenever a server joins the pool, or a new leader announces itself.
    pub fn server_arrivals(&self) -> watch::Receiver<()> {
        self.server_arrivals.clone()
    }

    /// First address of the gRPC port without TLS, and first address of the port with TLS.
    pub fn grpc_addresses(&self) -> [Option<SocketAddr>; 2] {
        self.grpc_addresses
    }

    /// Addresses of the admin listeners that are served.
    pub fn admin_addresses(&self) -> &[Address] {
        self.serving.as_ref().map_or(&[], |serving| &serving.admins.addresses)
    }

    /// File with the admin token; `None`: there is no TCP admin listener.
    pub fn admin_token_file(&self) -> Option<&Path> {
        self.serving.as_ref()?.admins.token_file.as_deref()
    }

    /// Replaces `node_meta`.
    pub fn set_node_meta(&self, config: &Config) {
        self.registration.send_modify(|own| own.node_meta = Some(founding::node_meta(&config.node_meta)));
    }

    /// Waits until a long-lived task has died, and returns cause and remedy.
    pub async fn failed(&self) -> String {
        self.supervisor.failed().await
    }

    /// Waits until an operator has made the node leave, or it has given up joining (`retry_max`).
    pub async fn must_stop(&self) -> StopReason {
        tokio::select! {
            () = self.local.left.notified() => StopReason::Left,
            () = self.pools.gave_up.notified() => StopReason::JoinedNobody,
        }
    }

    /// Leaves the pool, so that the leader removes the node from the catalog.
    pub async fn leave(&self) {
        self.pools.leave().await;
    }

    /// Closes the listeners, gives their calls `grace` to finish, and ends gossip.
    pub async fn stop(self, grace: Duration) {
        if let Some(Serving { admins, routes, stop_accepting, mut grpc_accepting }) = self.serving {
            stop_accepting.send_replace(true);
            routes.stop(Stop::Drain);
            admins.stop();
            let ended = async {
                while grpc_accepting.join_next().await.is_some() {}
                admins.ended().await;
            };
            if timeout(grace, ended).await.is_err() {
                tracing::info!("connections are still busy; closing them");
                routes.stop(Stop::Now);
            }
        }
        self.tasks.iter().for_each(JoinHandle::abort);
        self.pools.shut_down();
        tracing::info!("client agent stopped");
    }
}

async fn note_arrivals(mut events: mpsc::Receiver<Event>, arrived: watch::Sender<()>) {
    while let Some(event) = events.recv().await {
        match &event {
            Event::Member(MemberChange::Joined, member) if ServerMeta::of(member).is_some() => {
                tracing::info!(server = &*member.name, "a server has joined");
            }
            Event::Member(change @ (MemberChange::Failed | MemberChange::Left), member)
                if ServerMeta::of(member).is_some() =>
            {
                tracing::info!(server = &*member.name, ?change, "a server has failed or left, and gets no new calls");
                continue;
            }
            Event::User { name, payload, .. } if name == NEW_LEADER_EVENT => {
                tracing::info!(leader = ?String::from_utf8_lossy(payload), "a new leader is elected");
            }
            _ => continue,
        }
        arrived.send_replace(());
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for ClientSetup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientSetup").finish_non_exhaustive()
    }
}
