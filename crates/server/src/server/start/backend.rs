//! Step 3: the services, their handlers for both RPC systems, and forwarding.
use std::sync::Arc;

use proconsul_client::Options as CallOptions;
use proconsul_grpc::{Deps, OtherDatacenters, Surfaces};
use proconsul_layers::{RequestLimits, SlowCalls};
use proconsul_msgpack::GoStr;
use proconsul_router::Pool;
use proconsul_services::{
    Context, ServerBackend, Services,
    call::{Forwarding, Methods},
    gossip::Gossip,
    members::Here,
};

use super::{Basis, Membership, Storage};
use crate::{
    CONSUL_VERSION, Config, Setup, StartError,
    agent_network::AgentNetwork,
    forwarding::{Forwarder, GrpcDatacenters, KnownDatacenters, OtherServers, router_of_writes},
    gossip::{PoolServices, Pools},
    methods,
    token_usage::{self, SeenServers},
};

/// Everything between the listeners and the storage.
pub(super) struct Backend {
    pub(super) services: Arc<Services>,
    pub(super) methods: Arc<Methods>,
    pub(super) entry: ServerBackend,
    /// `None`: no other server is known.
    pub(super) forwarder: Option<Arc<Forwarder>>,
    /// Sessions for writes that are forwarded to the leader.
    pub(super) write_pool: Pool,
    pub(super) slow: Arc<SlowCalls>,
    pub(super) request_limits: Arc<RequestLimits>,
    pub(super) seen_servers: Arc<SeenServers>,
}

impl Backend {
    /// Builds the handlers. From here on the server can call its methods.
    pub(super) async fn assemble(
        basis: &Basis,
        setup: &Setup,
        storage: &Storage,
        membership: &Membership,
    ) -> Result<(Self, Surfaces), StartError> {
        let Basis { config, here, .. } = basis;
        let mut features = setup.features.clone();
        features.connect.domain.clone_from(&config.domain);
        let services = Services::new(context(here, storage, membership), features);
        let mut methods = handlers(basis, setup, storage, membership, &services)?;
        let seen_servers = token_usage::register(&mut methods, membership.pools.clone());
        let methods = Arc::new(methods);
        let writes = router_of_writes(&config.datacenter, basis.connect(setup.cluster.as_ref()));
        let forwarder = membership.router().map(|router| {
            Arc::new(Forwarder {
                servers: Arc::new(OtherServers { router, writes: writes.clone() }),
                leadership: Arc::clone(&services.context.leadership),
                raft: storage.log.raft().cloned(),
                leader_presence: membership.cluster.as_ref().map(|cluster| Arc::clone(&cluster.leader_presence)),
                acl: services.features.acl.enabled.then(|| Arc::clone(&services.acl)),
                datacenter: GoStr::from(config.datacenter.as_str()),
                options: call_options(config).into(),
                retry_budget: Default::default(),
                abandoned_writes: Default::default(),
            })
        });
        let entry = ServerBackend::connect(&methods, forwarder.clone().map(|it| it as Arc<dyn Forwarding>).as_ref());
        let log = Arc::clone(&storage.log);
        let request_limits = Arc::new(RequestLimits::new(config.request_limits, move || log.leads()));
        services.acl.attach_request_limits(&request_limits);
        let backend = Self {
            services,
            methods,
            entry,
            forwarder,
            write_pool: writes.pool().clone(),
            slow: Arc::default(),
            request_limits,
            seen_servers,
        };

        let grpc = backend.grpc(config, &storage.id, membership)?;
        let is_alone = membership.cluster.is_none();
        grpc.health.tell(is_alone, is_alone).await;
        Ok((backend, grpc))
    }

    fn grpc(&self, config: &Config, id: &str, membership: &Membership) -> Result<Surfaces, StartError> {
        let deps = Deps {
            context: Arc::clone(&self.services.context),
            node_id: id.into(),
            version: CONSUL_VERSION,
            dns: Arc::new(config.names()),
            slow: Arc::clone(&self.slow),
            limits: Arc::clone(&self.request_limits),
        };
        let others =
            membership.router().map(|router| Arc::new(GrpcDatacenters::new(router)) as Arc<dyn OtherDatacenters>);
        let cluster = membership.cluster.as_ref().zip(self.forwarder.clone());
        let cluster = cluster.map(|(cluster, forwarder)| cluster.for_grpc(forwarder, config.rpc_hold_timeout));
        Surfaces::of_services(&deps, &self.services, others, cluster)
            .map_err(|source| StartError::Reflection { source })
    }
}

fn context(here: &Here, storage: &Storage, membership: &Membership) -> Context {
    let Storage { store, parked_queries, session_clock, log, .. } = storage;
    let (writer, leadership) = (Arc::clone(log), Arc::clone(log));
    let context = Context::new(
        here.datacenter.as_str().into(),
        Arc::clone(store),
        Arc::clone(parked_queries),
        writer,
        leadership,
    );
    let mut context = context.with_node(here.node.as_str().into()).with_session_clock(Arc::clone(session_clock));
    context.data_dir = membership.cluster.as_ref().map(|cluster| cluster.data_dir().to_owned());
    context.datacenters = membership.pools.as_deref().map(|Pools { router, lan, wan, .. }| {
        Arc::new(KnownDatacenters { router: router.clone(), lan: lan.clone(), wan: wan.clone() }) as _
    });
    context
}

fn handlers(
    basis: &Basis,
    setup: &Setup,
    storage: &Storage,
    Membership { pools, cluster }: &Membership,
    services: &Arc<Services>,
) -> Result<Methods, StartError> {
    let gossip = pools.as_deref().map(|Pools { router, lan, wan, .. }| {
        let datacenter = basis.here.datacenter.clone();
        Arc::new(PoolServices { lan: lan.clone(), wan: wan.clone(), router: router.clone(), datacenter })
            as Arc<dyn Gossip>
    });
    let mut table = methods::table(services, &storage.id, gossip.as_ref(), cluster.as_ref());
    let lan = pools.as_ref().zip(setup.gossip.as_ref()).map(|(pools, gossip)| (pools.lan.clone(), gossip.lan.clone()));
    proconsul_services::auto_config::add(&mut table, AgentNetwork { tls: basis.tls.clone(), lan })
        .map_err(|source| StartError::AutoConfig { source })?;
    Ok(table)
}

/// Time limits of calls to other servers.
fn call_options(config: &Config) -> CallOptions {
    CallOptions {
        call_timeout: config.rpc_client_timeout,
        hold: config.rpc_hold_timeout,
        default_query_time: config.query_times.default,
        max_query_time: config.query_times.max,
        ..CallOptions::default()
    }
}
