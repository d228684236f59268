//! Start of a server's pools, and of a client agent's pool.
use std::{
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use proconsul_gossip::{
    Config as Memberlist, Event, Keyring, Pool, PoolOptions, Rules, SerfConfig, Tags, Transport,
    consul::{LanRules, RECONNECT_TIMEOUT_TAG, ServerTags, WanRules, wan_name},
};
use proconsul_router::{Area, Router, internal::DELIVERY_FEATURE};
use proconsul_state::Store;
use proconsul_structs::GoDuration;
use proconsul_tls::Tls;
use tokio::{
    sync::mpsc::{Receiver, channel},
    task::JoinHandle,
};

use super::{
    GossipConfig, PoolConfig, RetryJoin,
    federation::{GatewayTransport, any_server},
    flood, join,
    keyring_file::KeyringFile,
    locator::Locator,
    metrics, routing,
};
use crate::{
    Bootstrap, CONSUL_VERSION, ClusterConfig, PortAt, StartError, cluster::VERSION_TAG, forwarding::DELIVERY_TIME_MAX,
    supervisor::Supervisor,
};

/// Events of the datacenter's pool that wait for the leader. Further ones wait in the pool.
const LEADER_EVENTS_MAX: usize = 256;

/// Facts about a server that its members see.
pub(crate) struct Own<'s> {
    pub(crate) node: &'s str,
    pub(crate) id: &'s str,
    pub(crate) datacenter: &'s str,
    pub(crate) primary_datacenter: &'s str,
    /// Source of its connections to other servers.
    pub(crate) bind_addr: IpAddr,
    /// Numbers of the server port and of the gRPC ports.
    pub(crate) server_port: u16,
    pub(crate) grpc_ports: [Option<u16>; 2],
    /// The server port has a CA.
    pub(crate) use_tls: bool,
    /// ACLs are on.
    pub(crate) acls: bool,
    /// `None`: the server keeps its data in memory.
    pub(crate) cluster: Option<&'s ClusterConfig>,
}

impl Own<'_> {
    /// Describes the server as a member. `wan_join_port`: its port in the pool between datacenters, for the LAN pool to know.
    fn profile(&self, config: &GossipConfig, wan_join_port: Option<u16>) -> Profile<'_> {
        let [grpc_port, grpc_tls_port] = self.grpc_ports;
        let (bootstrap, bootstrap_expect) = match self.cluster.map(|cluster| cluster.bootstrap) {
            None => (config.bootstrap_expect == 0, config.bootstrap_expect),
            Some(Bootstrap::Alone) => (true, 0),
            Some(Bootstrap::Expect(servers)) => (false, servers),
            Some(Bootstrap::Join) => (false, 0),
        };
        let tags = ServerTags {
            datacenter: self.datacenter.to_owned(),
            node_id: self.id.to_owned(),
            build: CONSUL_VERSION.to_owned(),
            port: self.server_port,
            grpc_port,
            grpc_tls_port,
            wan_join_port,
            bootstrap,
            bootstrap_expect,
            read_replica: self.cluster.is_some_and(|cluster| cluster.read_replica),
            use_tls: self.use_tls,
            acls: self.acls,
        };
        let mut tags = tags.tags();
        tags.insert(VERSION_TAG.to_owned(), env!("CARGO_PKG_VERSION").to_owned());
        // Only Linux has the user timeout that enforces this time.
        if cfg!(target_os = "linux") {
            tags.insert(format!("ft_{}", DELIVERY_FEATURE), DELIVERY_TIME_MAX.as_secs().to_string());
        }
        let data_dir = self.cluster.map(|cluster| cluster.data_dir.as_path());
        Profile { node: self.node, id: self.id, datacenter: self.datacenter, data_dir, tags }
    }
}

/// A node as a member of a pool.
pub(crate) struct Profile<'s> {
    node: &'s str,
    id: &'s str,
    datacenter: &'s str,
    /// Holds the keyring, and the members to rejoin after a restart; `None`: nothing is stored.
    data_dir: Option<&'s Path>,
    tags: Tags,
}

impl<'s> Profile<'s> {
    /// Describes a client agent. `reconnect_timeout`: `advertise_reconnect_timeout`, or zero.
    pub(crate) fn of_client(
        node: &'s str,
        id: &'s str,
        datacenter: &'s str,
        data_dir: &'s Path,
        reconnect_timeout: Duration,
    ) -> Self {
        let mut tags = Tags::new();
        let mut set = |name: &str, value: &str| drop(tags.insert(name.to_owned(), value.to_owned()));
        for (name, value) in
            [("role", "node"), ("dc", datacenter), ("segment", ""), ("id", id), ("build", CONSUL_VERSION)]
        {
            set(name, value);
        }
        for (name, version) in [("vsn", "2"), ("vsn_min", "2"), ("vsn_max", "3")] {
            set(name, version);
        }
        set(VERSION_TAG, env!("CARGO_PKG_VERSION"));
        if !reconnect_timeout.is_zero() {
            set(RECONNECT_TIMEOUT_TAG, &GoDuration::from(reconnect_timeout).to_string());
        }
        Self { node, id, datacenter, data_dir: Some(data_dir), tags }
    }
}

/// Pools that a node is a member of.
pub(crate) struct Pools {
    pub(crate) lan: Pool,
    /// Pool of all datacenters' servers; `None`: it is off, or its port was taken.
    pub(crate) wan: Option<Pool>,
    /// Servers of the pools, for calls that are forwarded.
    pub(crate) router: Router,
    /// Other datacenters are reached through mesh gateways.
    pub(crate) through_gateways: bool,
    /// Listener of the user events of the datacenter's pool.
    pub(crate) user_events: routing::UserEventListener,
    /// Tasks that join others and record metrics, until the server stops.
    tasks: Vec<JoinHandle<()>>,
    /// Says that joining was given up.
    pub(crate) gave_up: Arc<tokio::sync::Notify>,
}

impl Pools {
    /// Starts the pools. The receiver has the events of the datacenter's pool. `None`: gossip is off, or its port was taken and nobody
    /// asked for it.
    pub(crate) async fn start(
        config: &GossipConfig,
        own: &Own<'_>,
        store: &Arc<Store>,
        tls: &Tls,
        hold: Duration,
        supervisor: &Supervisor,
    ) -> Result<Option<(Self, Receiver<Event>)>, StartError> {
        let locator = locator(config, own, store, tls);
        let gateways = locator.as_ref().map(|locator| {
            Arc::new(GatewayTransport::new(own.datacenter.to_owned(), own.bind_addr, tls.clone(), Arc::clone(locator)))
                as _
        });
        let wan = match &config.wan {
            Some(pool) => start(config, pool, WAN, own.profile(config, None), gateways).await?,
            None => None,
        };
        let wan_port = wan.as_ref().map(|(pool, _)| pool.address().port());
        let Some((lan, events)) = start(config, &config.lan, LAN, own.profile(config, wan_port), None).await? else {
            return Ok(None);
        };
        let router = routing::router(own, tls, locator.as_ref(), hold);
        let (mut pools, for_leader) =
            Self::around_lan(config, lan, events, router, routing::ChosenBy::Raft, supervisor);
        let Self { lan, router, tasks, gave_up, .. } = &mut pools;
        let maintained = router.clone();
        tasks.push(supervisor.spawn("router", async move { maintained.run().await }));
        let wan = wan.map(|(pool, events)| {
            tasks.push(supervisor.spawn_endless(
                "WAN gossip",
                routing::follow(
                    pool.clone(),
                    Area::Wan,
                    routing::ChosenBy::Gossip,
                    router.clone(),
                    events,
                    None,
                    Arc::default(),
                ),
            ));
            tasks.push(supervisor.spawn("WAN metrics", metrics::run(pool.clone(), WAN.label)));
            tasks.push(
                supervisor
                    .spawn("WAN joins of servers", flood::run(lan.clone(), pool.clone(), own.datacenter.to_owned())),
            );
            tasks.push(join::spawn(supervisor, pool.clone(), WAN.label, wan_join(config, own), gave_up));
            pool
        });
        Ok(Some((Self { wan, through_gateways: locator.is_some(), ..pools }, for_leader)))
    }

    /// Starts the only pool of a client agent, which tells `router` of the servers. The receiver has the pool's events.
    pub(crate) async fn of_client(
        config: &GossipConfig,
        own: Profile<'_>,
        router: Router,
        supervisor: &Supervisor,
    ) -> Result<(Self, Receiver<Event>), StartError> {
        let (lan, events) = start(config, &config.lan, LAN, own, None).await?.ok_or(StartError::NoGossip)?;
        Ok(Self::around_lan(config, lan, events, router, routing::ChosenBy::Gossip, supervisor))
    }

    /// Starts the tasks that follow the datacenter's pool, and that join it. The receiver has the pool's events.
    fn around_lan(
        config: &GossipConfig,
        lan: Pool,
        events: Receiver<Event>,
        router: Router,
        chosen_by: routing::ChosenBy,
        supervisor: &Supervisor,
    ) -> (Self, Receiver<Event>) {
        let gave_up = Arc::new(tokio::sync::Notify::new());
        let (next, passed_on) = channel(LEADER_EVENTS_MAX);
        let user_events = routing::UserEventListener::default();
        let tasks = vec![
            // A pool closes its events when its own tasks die.
            supervisor.spawn_endless(
                "LAN gossip",
                routing::follow(
                    lan.clone(),
                    Area::Lan,
                    chosen_by,
                    router.clone(),
                    events,
                    Some(next),
                    Arc::clone(&user_events),
                ),
            ),
            join::spawn(supervisor, lan.clone(), LAN.label, config.lan.retry_join.clone(), &gave_up),
            supervisor.spawn("LAN metrics", metrics::run(lan.clone(), LAN.label)),
        ];
        (Self { lan, wan: None, router, through_gateways: false, user_events, tasks, gave_up }, passed_on)
    }

    /// Leaves both pools, and waits until others know it.
    pub(crate) async fn leave(&self) {
        if let Some(wan) = &self.wan {
            wan.leave().await;
        }
        self.lan.leave().await;
    }

    /// Ends both members at once.
    pub(crate) fn shut_down(&self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        self.lan.shut_down();
        if let Some(wan) = &self.wan {
            wan.shut_down();
        }
    }
}

/// Mesh gateways that lead to other datacenters; `None`: they are reached directly.
fn locator(config: &GossipConfig, own: &Own<'_>, store: &Arc<Store>, tls: &Tls) -> Option<Arc<Locator>> {
    let gateways = config.mesh_gateways.clone()?;
    if !tls.mutual_tls_capable() {
        tracing::warn!(
            "no other datacenter is reached through mesh gateways without a CA and a certificate: set ca_file, cert_file and key_file in \
             tls.internal_rpc"
        );
    }
    Some(Arc::new(Locator::new(Arc::clone(store), own.primary_datacenter, gateways)))
}

/// Members of the pool of all datacenters to join at the start. Through mesh gateways, every datacenter joins the primary one.
fn wan_join(config: &GossipConfig, own: &Own<'_>) -> RetryJoin {
    let mut retry = config.wan.as_ref().map(|wan| wan.retry_join.clone()).unwrap_or_default();
    if config.mesh_gateways.is_some() {
        let any_server = || format!("{}/{PLACEHOLDER_ADDRESS}", any_server(own.primary_datacenter));
        retry.addresses = (own.primary_datacenter != own.datacenter).then(any_server).into_iter().collect();
    }
    retry
}

/// Address of a server that its name alone leads to. Nothing is sent to it (RFC 5737).
const PLACEHOLDER_ADDRESS: &str = "192.0.2.2";

/// Facts that differ between the pools.
struct Kind {
    label: &'static str,
    key: &'static str,
    snapshot: &'static str,
    keyring: &'static str,
}

const LAN: Kind =
    Kind { label: "lan", key: "ports.serf_lan", snapshot: "serf/local.snapshot", keyring: "serf/local.keyring" };
const WAN: Kind =
    Kind { label: "wan", key: "ports.serf_wan", snapshot: "serf/remote.snapshot", keyring: "serf/remote.keyring" };

/// Reads the keyring files as the start of the pools does, and writes nothing.
///
/// # Errors
/// A file is damaged or unreadable.
pub fn check_keyrings(config: &GossipConfig, data_dir: &Path) -> std::io::Result<()> {
    if config.disable_keyring_file {
        return Ok(());
    }
    let given = config.encrypt.as_ref().map(|key| key.reveal());
    let mut kinds = [LAN].into_iter().chain(config.wan.as_ref().map(|_| WAN));
    kinds.try_for_each(|kind| KeyringFile::new(data_dir.join(kind.keyring)).load(given).map(drop))
}

async fn start(
    config: &GossipConfig,
    pool: &PoolConfig,
    kind: Kind,
    own: Profile<'_>,
    transport: Option<Arc<dyn Transport>>,
) -> Result<Option<(Pool, Receiver<Event>)>, StartError> {
    let PortAt::At(port) = pool.port else { return Ok(None) };
    let snapshot = own.data_dir.map(|directory| directory.join(kind.snapshot));
    let serf = serf_config(config, pool, &kind, own)?;
    let options = PoolOptions {
        bind: SocketAddr::new(pool.bind, port),
        advertise: pool.advertise,
        snapshot,
        rejoin_after_leave: config.rejoin_after_leave,
        label: kind.label,
    };
    let started = Pool::start_with(serf, options, transport).await;
    started.map(Some).map_err(|source| StartError::Gossip { key: kind.key, source })
}

fn serf_config(
    config: &GossipConfig,
    pool: &PoolConfig,
    kind: &Kind,
    own: Profile<'_>,
) -> Result<SerfConfig, StartError> {
    let is_lan = kind.label == LAN.label;
    let (name, defaults) = if is_lan {
        (own.node.to_owned(), Memberlist::lan())
    } else {
        (wan_name(own.node, own.datacenter), Memberlist::wan())
    };
    let rules: Arc<dyn Rules> = if is_lan {
        let (datacenter, node_id) = (own.datacenter.to_owned(), own.id.to_owned());
        Arc::new(LanRules { datacenter, node_id, node_name: own.node.to_owned() })
    } else {
        Arc::new(WanRules)
    };
    let file = own.data_dir.filter(|_| !config.disable_keyring_file);
    let file = file.map(|directory: &Path| KeyringFile::new(directory.join(kind.keyring)));
    let given = config.encrypt.as_ref().map(|key| key.reveal());
    let keyring = match &file {
        Some(file) => file.load_or_create(given).map_err(|source| StartError::Keyring { source })?,
        None => Keyring::new(given).unwrap_or_default(), // its length was checked
    };
    let memberlist = Memberlist {
        gossip_interval: pool.gossip_interval,
        gossip_nodes: pool.gossip_nodes,
        probe_interval: pool.probe_interval,
        probe_timeout: pool.probe_timeout,
        suspicion_mult: pool.suspicion_mult,
        retransmit_mult: pool.retransmit_mult,
        dead_node_reclaim: DEAD_NODE_RECLAIM,
        allowed: pool.allowed.iter().map(|network| (network.address, network.prefix_bits)).collect(),
        keyring,
        verify_incoming: pool.verify_incoming,
        verify_outgoing: pool.verify_outgoing,
        // Packets to other datacenters go over TCP already.
        tcp_probes_ending: if !is_lan && config.mesh_gateways.is_some() {
            wan_name("", own.datacenter)
        } else {
            String::new()
        },
        ..defaults
    };
    Ok(SerfConfig {
        rules,
        key_store: file.map(|file| Arc::new(file) as _),
        reconnect_timeout: pool.reconnect_timeout,
        ..SerfConfig::new(name, own.tags, memberlist)
    })
}

/// Time after which a failed member's name may come back from another address.
const DEAD_NODE_RECLAIM: Duration = Duration::from_secs(30);
