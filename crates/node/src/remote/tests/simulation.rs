//! Real agents with their anti-entropy, writers and watchers, in front of servers that fail at random and are restored.
//!
//! Throughout, no write is applied twice and no watcher's index goes back without a restore. After the servers have healed, the catalog
//! equals each agent's own state, and each cache equals the catalog.
use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use fastrand::Rng;
use proconsul_agent::{Agent, Settings, checks::Status, host::*};
use proconsul_router::internal::TimeLimits;
use proconsul_structs::{
    Token, catalog::NodeSpecificRequest, coordinate::Point, methods::catalog, query::QueryMeta,
    snapshot::SnapshotRequest,
};
use serde_json::Value;
use tokio::{
    sync::{broadcast, mpsc, watch},
    task::JoinSet,
};

use super::{
    cluster::{SERVERS, typed},
    *,
};

const SEEDS: u64 = 10;
const STEPS: usize = 80;
const AGENTS: usize = 3;

/// Time within which anti-entropy has compared and written everything, after a call to a frozen server has timed out.
const HEALING: Duration = Duration::from_secs(240);

struct Node {
    name: String,
    remote: Remote,
    agent: Agent,
}

struct SimulatedHost(String);

/// Declares the methods of [`Host`] that the registry does not call.
macro_rules! unused {
    ($(fn $name:ident($($argument:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $(_: $argument),*) -> $result { unreachable!(stringify!($name)) })*
    };
}

impl Host for SimulatedHost {
    fn node(&self) -> Arc<NodeIdentity> {
        Arc::new(NodeIdentity::new(self.0.clone().into(), "".into(), "dc1".into(), [127, 0, 0, 1].into()))
    }

    fn rights<'a>(&'a self, _: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>> {
        Box::pin(async { Ok(Rights::default()) })
    }

    fn token(&self, _: TokenKind) -> Token {
        Token::default()
    }

    fn token_changes(&self) -> watch::Receiver<()> {
        watch::channel(()).1
    }

    fn cluster_size(&self) -> usize {
        SERVERS + AGENTS
    }

    fn user_events(&self) -> broadcast::Receiver<GossipEvent> {
        broadcast::channel(1).1
    }

    fn check_tls(&self) -> Option<AgentTls> {
        None
    }

    unused! {
        fn acl() -> AclFacts;
        fn set_token(TokenKind, Token) -> BoxFuture<'_, Result<(), HostError>>;
        fn members(GossipPool) -> Vec<Member>;
        fn local_member() -> Member;
        fn join(GossipPool, Vec<String>) -> BoxFuture<'_, Result<usize, HostError>>;
        fn force_leave(&str, bool, bool) -> Result<(), HostError>;
        fn leave() -> BoxFuture<'_, ()>;
        fn coordinate() -> Option<Point>;
        fn snapshot(SnapshotRequest, Option<SnapshotStream>) -> BoxFuture<'_, Result<(QueryMeta, SnapshotStream), CallError>>;
        fn grpc(SocketAddr, GrpcRequest) -> BoxFuture<'_, Result<GrpcReply, GrpcStatus>>;
        fn describe() -> Description;
        fn stats() -> Stats;
        fn machine() -> BoxFuture<'_, Value>;
        fn metrics() -> Value;
        fn next_metrics() -> BoxFuture<'_, Option<Value>>;
        fn prometheus_metrics() -> Option<String>;
        fn monitor(LogLevel, bool) -> Result<mpsc::Receiver<Bytes>, HostError>;
        fn reload() -> BoxFuture<'_, Result<(), HostError>>;
    }
}

/// Follows `web` in the cache for ever.
async fn watch_web(cluster: Cluster, remote: Remote, seed: u64) {
    // Restores up to this count have explained an index that went back.
    let (mut index, mut explained) = (0, 0);
    loop {
        match web(&remote, blocking(index, 60, cached())).await {
            Ok(read) => {
                if read.index < index {
                    explained += 1;
                    assert!(explained <= cluster.restores(), "seed {seed}: index {index}, then {}", read.index);
                }
                index = read.index;
            }
            Err(_) => sleep(SECOND).await,
        }
    }
}

/// Starts something that a client does at an agent.
fn act(node: &Node, step: usize, random: &mut Rng, tasks: &mut JoinSet<()>) {
    let (agent, remote, id, port) =
        (node.agent.clone(), node.remote.clone(), format!("s{}", random.u8(..4)), random.u16(1..4));
    // No instance of `web` is renamed: that leaves the index of the old name as it is, so a blocking query sees it only at its end.
    let name = if id.as_str() < "s2" { "web" } else { ["db", "api"][random.usize(..2)] };
    let action = random.u8(..6);
    let status = if random.bool() { Status::Passing } else { Status::Warning };
    tasks.spawn(async move {
        let token = Token::default();
        // The service may not exist, and the servers may be down.
        match action {
            0..=2 => {
                let definition =
                    typed!({"ID": id, "Name": name, "Port": port, "Check": {"TTL": 86_400_000_000_000_i64}});
                agent.register_service(&definition, true).await.unwrap();
            }
            3 => drop(agent.deregister_service(&id.into(), &token).await),
            4 => drop(agent.update_ttl_check(&format!("service:{id}").into(), status, b"", &token).await),
            _ => drop(put(&remote, &format!("step/{step}")).await),
        }
    });
}

fn disturb(cluster: &Cluster, random: &mut Rng) {
    use Condition::*;
    let conditions = [Up, Up, Up, Down, Frozen, LosesReplies, Lags, Refuses("No cluster leader")];
    let condition = conditions[random.usize(..conditions.len())];
    match random.u8(..12) {
        0 => cluster.save(),
        1 => cluster.restore(),
        2 | 3 => cluster.set_all(condition),
        4..=7 => cluster.set(cluster.in_use(), condition),
        _ => cluster.set(random.usize(..SERVERS), condition),
    }
}

async fn assert_in_sync(Node { name, remote, agent }: &Node, seed: u64) {
    let request = NodeSpecificRequest { node: name.clone().into(), ..NodeSpecificRequest::default() };
    let services = call::<catalog::NodeServiceList>(remote, request.clone()).await.unwrap().0.node_services.services;
    let listed: BTreeSet<_> =
        services.iter().flatten().map(|it| (it.id.clone(), it.service.clone(), it.port)).collect();
    let own = agent.services().iter().map(|it| (it.id.clone(), it.service.clone(), it.port)).collect();
    assert_eq!(listed, own, "seed {seed}: the services of {name}");
    let checks = call::<health::NodeChecks>(remote, request).await.unwrap().0.health_checks;
    let listed: BTreeSet<_> = checks.iter().flatten().map(|it| (it.check_id.clone(), it.status.clone())).collect();
    let own = agent.checks().iter().map(|it| (it.check_id.clone(), it.status.clone())).collect();
    assert_eq!(listed, own, "seed {seed}: the checks of {name}");
}

/// A blocking query that arrives just after a restore has an index that the servers no longer know, and only its end tells the agent.
async fn assert_cache_is_current(Node { name, remote, .. }: &Node, cluster: &Cluster, seed: u64) {
    let read = web(remote, QueryOptions::default()).await.unwrap();
    let mut kept = web(remote, cached()).await.unwrap();
    if kept.index > read.index && cluster.restores() > 0 {
        sleep(TimeLimits::default().max_query_time).await;
        kept = web(remote, cached()).await.unwrap();
    }
    assert_eq!((kept.instances, kept.index), (read.instances, read.index), "seed {seed}: the cache of {name}");
}

async fn simulate(seed: u64) {
    // The agents draw their own seeds from this thread's generator.
    fastrand::seed(seed);
    let (cluster, mut random, mut nodes) = (Cluster::new(), Rng::with_seed(seed), Vec::new());
    let (mut actions, mut watchers) = (JoinSet::new(), JoinSet::new());
    cluster.save();
    for name in (0..AGENTS).map(|number| format!("agent{number}")) {
        let remote = cluster.agent_with(|settings| settings.seed = random.u64(..));
        let agent = Agent::start(Settings::default(), remote.backend(), Arc::new(SimulatedHost(name.clone())));
        watchers.spawn(watch_web(cluster.clone(), remote.clone(), seed));
        nodes.push(Node { name, remote, agent: agent.await.unwrap() });
    }
    for step in 0..STEPS {
        match random.u8(..3) {
            0 => disturb(&cluster, &mut random),
            _ => act(&nodes[random.usize(..AGENTS)], step, &mut random, &mut actions),
        }
        let longest_ms = if random.bool() { 5 } else { 5000 };
        sleep(Duration::from_millis(random.u64(..longest_ms))).await;
    }
    cluster.set_all(Condition::Up);
    actions.join_all().await;
    sleep(HEALING).await;
    for node in &nodes {
        Box::pin(assert_in_sync(node, seed)).await;
        Box::pin(assert_cache_is_current(node, &cluster, seed)).await;
    }
    let writes = cluster.take_requests("KVS.Apply");
    assert_eq!(writes.len(), writes.iter().collect::<BTreeSet<_>>().len(), "seed {seed}: a write was applied twice");
    assert!(watchers.try_join_next().is_none(), "seed {seed}: a watcher has failed");
}

#[test]
fn the_catalog_ends_equal_to_each_agents_own_state() {
    for seed in 0..SEEDS {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(Box::pin(simulate(seed)));
    }
}
