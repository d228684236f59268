//! net/rpc methods behind their middleware layers.
use std::sync::Arc;

use proconsul_layers::{RequestLimits, RpcType, SLOW_CALLS_CLEANUP_INTERVAL, SlowCalls, Stack, stack};
use proconsul_netrpc::{
    Registry,
    server::{Limits, Server},
};
use proconsul_services::{Consensus, Services, SoleServer, gossip::Gossip};
use proconsul_structs::METHODS;
use proconsul_types::Listener;
use tokio::time::{MissedTickBehavior, interval};

use crate::{CONSUL_VERSION, cluster::Cluster, forwarding::Forward};

/// Handlers of net/rpc behind every middleware layer.
pub type Handlers = Stack<Forward>;

/// Methods with their handlers, one registry for each kind of connection.
pub(crate) struct Registries {
    /// Methods of type bytes 0 and 4.
    pub(crate) rpc: Registry,
    /// Methods of type byte 7, for clients that have no certificate yet.
    pub(crate) insecure: Registry,
}

impl Registries {
    /// Registers the methods of the server with the node id `id`. `gossip`: for methods that reach other members.
    pub(crate) fn new(
        services: &Arc<Services>,
        id: &str,
        gossip: Option<&Arc<dyn Gossip>>,
        cluster: Option<&Arc<Cluster>>,
    ) -> Self {
        let context = &services.context;
        let mut rpc = Registry::new(&METHODS, Listener::Rpc);
        match gossip {
            Some(gossip) => proconsul_services::register_with_gossip(&mut rpc, context, gossip),
            None => proconsul_services::register(&mut rpc, context),
        }
        let consensus: Arc<dyn Consensus> = match cluster {
            Some(cluster) => {
                cluster.register_stats(&mut rpc);
                Arc::clone(&cluster.membership) as _
            }
            None => Arc::new(SoleServer::new(context, id, CONSUL_VERSION)),
        };
        proconsul_services::register_consensus(&mut rpc, context, &consensus);
        let mut insecure = Registry::new(&METHODS, Listener::Insecure);
        proconsul_services::register_insecure(&mut insecure, context);
        services.register(&mut rpc, &mut insecure);
        Self { rpc, insecure }
    }
}

/// Builds a server of these methods behind every middleware layer. `slow` keeps the slowest calls, and calls count against `rates`.
pub(crate) fn server(
    methods: Forward,
    limits: &Limits,
    slow: &Arc<SlowCalls>,
    rates: &Arc<RequestLimits>,
) -> Server<Handlers> {
    let registry = methods.registry();
    let handlers = stack(methods, METHODS.len(), RpcType::NetRpc, Arc::clone(slow), Arc::clone(rates));
    Server::new(handlers, registry, limits.clone())
}

/// Removes expired calls from the list of slow calls until the future is dropped, so that slower earlier calls do not hide recent ones.
pub(crate) async fn remove_expired(slow: Arc<SlowCalls>) {
    let mut ticks = interval(SLOW_CALLS_CLEANUP_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let now = ticks.tick().await.into_std();
        slow.remove_expired(now);
    }
}
