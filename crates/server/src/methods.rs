//! net/rpc methods behind their middleware layers.
use std::sync::{Arc, LazyLock};

use proconsul_backend::token_usage::{HoldTokens, TokenUsage};
use proconsul_layers::{
    RequestLimits, SlowCalls,
    internal::{RpcType, SLOW_CALLS_CLEANUP_INTERVAL, Stack, Trace, TraceLayer, stack},
};
use proconsul_netrpc::{
    Registry,
    server::{Limits, Server},
};
use proconsul_services::{Consensus, Services, SoleServer, call::Methods, gossip::Gossip};
use proconsul_structs::{METHODS, Method};
use proconsul_types::{Listener, MethodRow};
use tokio::time::{MissedTickBehavior, interval};
use tower_layer::Layer;

use crate::{
    CONSUL_VERSION,
    cluster::Cluster,
    forwarding::{Forward, Forwarder},
};

/// Handlers of net/rpc behind the stack of middleware layers.
pub(crate) type Handlers = Stack<Forward>;

/// The handlers, each call in its span.
pub(crate) type TracedHandlers = Trace<Handlers>;

/// The method table of the server port: Consul's rows, and then the rows that only proconsul has.
static ROWS: LazyLock<Vec<MethodRow>> = LazyLock::new(|| {
    METHODS.iter().chain([TokenUsage::ROW, HoldTokens::ROW]).map(|row| MethodRow { ..*row }).collect()
});

/// Returns the handlers of the server with the node id `id`. `gossip`: for methods that reach other members.
pub(crate) fn table(
    services: &Arc<Services>,
    id: &str,
    gossip: Option<&Arc<dyn Gossip>>,
    cluster: Option<&Arc<Cluster>>,
) -> Methods {
    let mut methods = Methods::standard(services, gossip);
    let consensus: Arc<dyn Consensus> = match cluster {
        Some(cluster) => {
            cluster.register_stats(&mut methods);
            Arc::clone(&cluster.membership) as _
        }
        None => Arc::new(SoleServer::new(&services.context, id, CONSUL_VERSION)),
    };
    methods.add_consensus(&consensus);
    methods
}

/// Returns Consul's rows that have a handler: first the methods of type bytes 0 and 4, then the methods of byte 7.
pub(crate) fn served(methods: &Arc<Methods>) -> Vec<&'static MethodRow> {
    let on = |listener| {
        registry(&METHODS, methods, listener).served().filter(|row| row.listener == listener).collect::<Vec<_>>()
    };
    [on(Listener::Rpc), on(Listener::Insecure)].concat()
}

fn registry(rows: &'static [MethodRow], methods: &Arc<Methods>, listener: Listener) -> Registry {
    let mut registry = Registry::new(rows, listener);
    methods.install(&mut registry);
    registry
}

/// Builds the net/rpc server of one listener behind every middleware layer. It finds only the names of that listener's methods. `slow`
/// records the slowest calls, and calls count against `rates`.
pub(crate) fn server(
    listener: Listener,
    methods: &Arc<Methods>,
    forwarder: Option<Arc<Forwarder>>,
    limits: &Limits,
    slow: &Arc<SlowCalls>,
    rates: &Arc<RequestLimits>,
) -> Server<TracedHandlers> {
    let innermost = Forward::new(Arc::clone(methods), forwarder);
    let handlers = stack(innermost, ROWS.len(), RpcType::NetRpc, Arc::clone(slow), Arc::clone(rates));
    Server::new(
        TraceLayer::new(RpcType::NetRpc).layer(handlers),
        Arc::new(registry(&ROWS, methods, listener)),
        limits.clone(),
    )
    .always_ready()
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
