//! Assembly of a server at its start.
use std::{io, net::SocketAddr, sync::Arc, time::Instant};

use proconsul_client::Options as CallOptions;
use proconsul_grpc::{Deps, OtherDatacenters, Surfaces};
use proconsul_layers::{RequestLimits, SlowCalls};
use proconsul_msgpack::GoStr;
use proconsul_mux::driver::{self, Listener, Settings, serve};
use proconsul_raft::storage::FileSystem;
use proconsul_router::{Pool, PoolOptions, TcpConnect};
use proconsul_services::{Context, Log, Services, SessionClock, blocking::Lot, gossip::Gossip, members::Here};
use proconsul_state::Store;
use proconsul_tls::watch as files;
use tokio::{
    runtime::Handle,
    sync::{Notify, watch},
};
use uuid::Uuid;

use super::Server;
use crate::{
    CONSUL_VERSION, Config, Setup, StartError,
    admin::{AdminSource, Bound, Facts},
    agent_network::AgentNetwork,
    agent_tokens::{AgentTokens, with_persisted},
    cluster::{Cluster, NodeIdentity, Replicated, canonical_id, data_dir},
    duties::Duties,
    forwarding::{Forward, Forwarder, GrpcDatacenters, KnownDatacenters, OtherServers},
    founding::{self, OwnNode},
    gossip::{AskedPools, Leader, Own, PoolServices, Pools, Stock},
    grpc_ports::GrpcPorts,
    grpc_routes::GrpcRoutes,
    mesh_tls,
    methods::{self, Registries},
    peer_network::TcpPeers,
    rpc_port::RpcPort,
    secure,
    server_log::ServerLog,
    snapshots::Snapshots,
    sole_log::SoleLog,
    supervisor::Supervisor,
};

impl Server {
    pub(super) async fn start_all(mut config: Config, setup: Setup) -> Result<Self, StartError> {
        let Setup { recorded, gossip, cluster, mut features, grpc_max_conns_per_client } = setup;
        features.acl.tokens = with_persisted(&features.acl, features.acl.tokens.clone())
            .map_err(|source| StartError::AclTokens { source })?;
        let acls = features.acl.enabled;
        let (since, supervisor) = (Instant::now(), Supervisor::default());
        let tls = secure::load(&config)?;
        let bound = Bound::new(&config).await.map_err(|source| StartError::Admin { source })?;
        let address = config.server_address();
        let not_bound = |source| StartError::Bind { address, source };
        let listener = Listener::bind(address).map_err(not_bound)?;
        let rpc_address = listener.address();
        let grpc_ports = GrpcPorts::bind(&config)?;
        let grpc_addresses = grpc_ports.addresses();
        let advertised = SocketAddr::new(config.advertise.lan(rpc_address.ip()), rpc_address.port());
        let unusable = |source: io::Error| StartError::Raft { source: source.into() };
        let identity = cluster.as_ref().map(|cluster| {
            data_dir::check_rejoin_age(&cluster.data_dir, cluster.rejoin_age_max)?;
            NodeIdentity::load(&FileSystem, &cluster.data_dir, config.node_id.as_deref(), advertised.to_string())
        });
        let identity = identity.transpose().map_err(unusable)?;
        let id = match &identity {
            Some(identity) => identity.id.clone(),
            None => config.node_id.as_deref().map_or_else(|| Uuid::new_v4().to_string(), canonical_id),
        };
        let catalog_id = canonical_id(&id);
        let restore = config.restore.take();
        let here = Here { datacenter: config.datacenter.clone(), node: config.node_name.clone() };
        let own_node = OwnNode {
            node: &here.node,
            id: &catalog_id,
            meta: &config.node_meta,
            datacenter: &here.datacenter,
            bound: rpc_address,
            advertise: &config.advertise,
            grpc: grpc_addresses.map(|address| Some(address?.port())),
        };

        let store = Arc::new(Store::new());
        let lot = Lot::new(Arc::clone(&store), config.query_times);
        let session_clock = SessionClock::new(Arc::clone(&store), config.session_ttl_min);
        // The session clock comes first: a lock delay holds before a query shows that its key is free.
        store.follow(&session_clock);
        store.follow(&lot);
        let sole = || Arc::new(SoleLog::new(Arc::clone(&store), advertised.to_string().into()));
        let (log, replicated, stock): (Arc<dyn ServerLog>, _, _) = match (&cluster, restore) {
            (Some(_), Some(_)) => return Err(StartError::RestoreInCluster),
            (Some(cluster), None) => {
                let own = proconsul_raft::Server { id: id.clone(), address: advertised.to_string(), voter: true };
                let replicated = Replicated::start(cluster, own, &here.datacenter, &store, &tls).await?;
                data_dir::mark(cluster.data_dir.clone()).await;
                if let Some(Err(error)) = identity.as_ref().map(|it| it.check(&replicated.raft().view().configuration))
                {
                    replicated.raft().shutdown().await;
                    return Err(unusable(error));
                }
                (Arc::clone(&replicated.log) as _, Some(replicated), Stock::Replicated)
            }
            (None, Some(snapshot)) => {
                let log = sole();
                log.replace(snapshot);
                (log, None, Stock::Restored)
            }
            (None, None) => {
                let log = sole();
                founding::registrations(&own_node).into_iter().for_each(|entry| drop(log.append(entry)));
                (log, None, Stock::Own)
            }
        };

        let own = Own {
            node: &here.node,
            id: &id,
            datacenter: &here.datacenter,
            server_port: rpc_address.port(),
            grpc_ports: own_node.grpc,
            use_tls: config.tls.internal_rpc.ca_file.is_some() || config.tls.internal_rpc.ca_path.is_some(),
            acls,
            cluster: cluster.as_ref(),
        };
        let started = match &gossip {
            Some(gossip) => Pools::start(gossip, &own, &store, &tls, config.rpc_hold_timeout, &supervisor).await?,
            None => None,
        };
        let (pools, events) = started.map(|(pools, events)| (Arc::new(pools), events)).unzip();
        let router = pools.as_ref().map(|pools| pools.router.clone());
        let cluster = match (replicated.zip(cluster).zip(identity), &pools) {
            (Some(((replicated, cluster), identity)), Some(pools)) => Some(Cluster::new(
                replicated,
                cluster,
                here.clone(),
                identity,
                Arc::clone(&store),
                Arc::clone(pools),
                acls,
            )),
            (Some(_), None) => return Err(StartError::NoGossip),
            (None, _) => None,
        };

        let (writer, leadership) = (Arc::clone(&log), Arc::clone(&log));
        let context =
            Context::new(here.datacenter.as_str().into(), Arc::clone(&store), Arc::clone(&lot), writer, leadership);
        let mut context = context.with_node(here.node.as_str().into()).with_session_clock(session_clock);
        context.datacenters = pools.as_deref().map(|Pools { router, lan, wan, .. }| {
            Arc::new(KnownDatacenters { router: router.clone(), lan: lan.clone(), wan: wan.clone() }) as _
        });
        let services = Services::new(context, features);
        let context = Arc::clone(&services.context);
        let of_pools = pools.as_deref().map(|Pools { router, lan, wan, .. }| {
            let datacenter = here.datacenter.clone();
            Arc::new(PoolServices { lan: lan.clone(), wan: wan.clone(), router: router.clone(), datacenter })
                as Arc<dyn Gossip>
        });
        let Registries { rpc, mut insecure } = Registries::new(&services, &id, of_pools.as_ref(), cluster.as_ref());
        let lan = pools.as_ref().zip(gossip.as_ref()).map(|(pools, gossip)| (pools.lan.clone(), gossip.lan.clone()));
        proconsul_services::auto_config::serve(&mut insecure, &services, AgentNetwork { tls: tls.clone(), lan })
            .map_err(|source| StartError::AutoConfig { source })?;
        let slow = Arc::new(SlowCalls::default());
        let leadership = Arc::clone(&log);
        let request_limits = Arc::new(RequestLimits::new(config.request_limits, move || leadership.leads()));
        let others = router.clone().map(|router| Arc::new(GrpcDatacenters::new(router)) as Arc<dyn OtherDatacenters>);
        let deps = Deps {
            context: Arc::clone(&context),
            node_id: id.as_str().into(),
            version: CONSUL_VERSION,
            dns: Arc::new(config.names()),
            slow: Arc::clone(&slow),
            limits: Arc::clone(&request_limits),
        };
        let for_grpc = cluster.as_ref().map(|cluster| cluster.for_grpc(config.rpc_hold_timeout));
        let grpc = Surfaces::of_services(&deps, &services, others, for_grpc);
        let grpc = grpc.map_err(|source| StartError::Reflection { source })?;
        grpc.health.tell(cluster.is_none(), cluster.is_none()).await;
        let (health, feed) = (grpc.health.clone(), Arc::clone(&context.feed));

        let writes = Pool::new(TcpConnect::new(here.datacenter.as_str(), Some(tls.clone())), PoolOptions::default());
        let forwarder = router.clone().map(|router| {
            Arc::new(Forwarder {
                servers: Arc::new(OtherServers { router, writes: writes.clone() }),
                leadership: Arc::clone(&context.leadership),
                raft: log.raft().cloned(),
                acl: acls.then(|| Arc::clone(&services.acl)),
                datacenter: GoStr::from(config.datacenter.as_str()),
                options: call_options(&config),
            })
        });
        let snapshots = Snapshots::new(Arc::clone(&context), log, id.clone(), router.clone());
        let served = rpc.served().chain(insecure.served()).collect();
        let [rpc, insecure] = [rpc, insecure].map(|methods| Forward::new(methods.into_service(), forwarder.clone()));
        let entrance = rpc.entrance();
        services.calls.connect(&entrance);
        let [rpc, insecure] =
            [rpc, insecure].map(|methods| methods::server(methods, &config.connection, &slow, &request_limits));

        if cluster.is_none() {
            // The first client finds the management token. After a failure the leader's duty tries again, and warns.
            let _retried = Box::pin(proconsul_services::acl::initialize(&services)).await;
        }
        let mesh_tls = Box::pin(mesh_tls::start(&services, &tls, stock, grpc_ports.has_tls())).await;
        let members = pools.as_ref().map(|pools| Leader {
            pool: pools.lan.clone(),
            store: Arc::clone(&store),
            log: Arc::clone(&context.log),
            here: here.clone(),
            stock,
        });
        grpc.peering.connect(TcpPeers { has_tls_port: grpc_ports.has_tls() });
        let duties = Duties {
            peering: grpc.peering.clone(),
            services: Arc::clone(&services),
            reaper: grpc.reaper.clone(),
            members,
            supervisor: supervisor.clone(),
        };
        let leading = match (&cluster, events) {
            (Some(cluster), Some(events)) => supervisor
                .spawn_endless("cluster", Arc::clone(cluster).run(events, duties, founding::by_agent(&own_node))),
            (_, events) => {
                let mut running = duties.start(events, None);
                tokio::spawn(async move { while running.join_next().await.is_some() {} })
            }
        };

        let grpc = GrpcRoutes::new(grpc, &config.datacenter);
        let wan_pool = pools.as_ref().and_then(|pools| pools.wan.clone());
        let port = Arc::new(
            RpcPort::new(rpc, insecure, snapshots, grpc).with_wan_pool(wan_pool).with_cluster(cluster.clone()),
        );

        let (registry, accepts) = match cluster.as_deref() {
            Some(Cluster { replicated, .. }) => {
                (driver::Registry::with_reserve(replicated.reserve()), replicated.accepts().clone())
            }
            None => (driver::Registry::new(), Handle::current()),
        };
        let listener = listener.move_to(&accepts).map_err(not_bound)?;
        let settings = Settings {
            handshake_timeout: config.rpc_handshake_timeout,
            max_conns_per_client: config.rpc_max_conns_per_client,
            http2_preface: config.http2_preface,
            tls: Some(tls.clone()),
            only: None,
        };
        let stop_accepting = watch::Sender::new(false);
        let grpc_accepting =
            grpc_ports.serve(&tls, &registry, &port, grpc_max_conns_per_client, &stop_accepting, &supervisor);
        let mut stopped = stop_accepting.subscribe();
        let accepting = accepts.spawn(supervisor.guard(
            "server port",
            serve(listener, settings, Arc::clone(&registry), Arc::clone(&port), async move {
                // A sender that is gone is a server that is gone.
                let _gone = stopped.wait_for(|stopping| *stopping).await;
            }),
        ));
        let left = Arc::new(Notify::new());
        let agent_tokens = AgentTokens::new(&services);
        let admins = bound.serve(
            cluster.as_deref().map(Cluster::data_dir),
            &supervisor,
            &AdminSource::new(Facts {
                node: config.node_name.clone(),
                datacenter: config.datacenter.clone(),
                rpc_address: rpc_address.to_string(),
                since,
                port: Arc::clone(&port),
                registry: Arc::clone(&registry),
                slow: Arc::clone(&slow),
                gossip: pools.as_ref().map(|pools| AskedPools {
                    pools: Arc::clone(pools),
                    cluster: cluster.clone(),
                    node: config.node_name.clone(),
                    datacenter: config.datacenter.clone(),
                    left: Arc::clone(&left),
                }),
                router,
                raft: cluster.as_ref().map(|cluster| cluster.raft().clone()),
                services: Arc::clone(&services),
                agent_tokens: Arc::clone(&agent_tokens),
                recorded,
            }),
        );
        let background_tasks = vec![
            leading,
            supervisor.spawn("ACL cache", Arc::clone(&services.acl).run(Arc::clone(&context))),
            supervisor.spawn("connection pool", async move { writes.run().await }),
            supervisor.spawn("blocking queries", Arc::clone(&lot).run()),
            supervisor.spawn("event publisher", Arc::clone(&feed).run()),
            supervisor.spawn("slow calls", methods::remove_expired(slow)),
            supervisor.spawn("mesh certificates", mesh_tls),
            supervisor.spawn("certificate files", files::watch(tls.clone(), files::EVERY)),
        ];
        let reporting =
            cluster.clone().map(|cluster| supervisor.spawn("gRPC health", cluster.report_health(health.clone())));
        tracing::info!(%rpc_address, node = config.node_name, datacenter = config.datacenter, ?admins, "server started");
        Ok(Self {
            rpc_address,
            advertised,
            node_name: config.node_name,
            datacenter: config.datacenter,
            services,
            agent_tokens,
            _entrance: entrance,
            lot,
            feed,
            store,
            port,
            registry,
            served,
            request_limits,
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
            reporting,
            background_tasks,
            supervisor,
        })
    }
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
