//! The renewal of leaves by a real agent, as a stream sees it.
use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_agent::{Agent, Settings, host::*};
use proconsul_backend::CallError;
use proconsul_structs::{Token, coordinate::Point, query::QueryMeta, snapshot::SnapshotRequest};
use serde_json::Value;
use tokio::{
    sync::{broadcast, mpsc, watch},
    time::{Instant, timeout},
};

use super::{Cluster, NODE, READS_DB, Sharing, connect, lender_and_borrower, mentions, start, update};
use crate::{
    ResourceType::Secret,
    needs::{ProxyWatch, Watcher, process::Process},
};

struct Server(Cluster);

/// Declares the methods of [`Host`] that neither the agent's registry nor the watching calls.
macro_rules! unused {
    ($(fn $name:ident($($argument:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $(_: $argument),*) -> $result { unreachable!(stringify!($name)) })*
    };
}

impl Host for Server {
    fn node(&self) -> Arc<NodeIdentity> {
        Arc::new(NodeIdentity::new(NODE.into(), "".into(), "dc1".into(), [127, 0, 0, 1].into()))
    }

    fn acl(&self) -> AclFacts {
        AclFacts::new(true, true)
    }

    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>> {
        self.0.rights(token)
    }

    /// The cluster does not know this token, so anti-entropy changes nothing.
    fn token(&self, _: TokenKind) -> Token {
        Token::new("unknown")
    }

    fn server_token(&self) -> Option<Token> {
        self.0.server_token()
    }

    fn token_changes(&self) -> watch::Receiver<()> {
        watch::channel(()).1
    }

    fn cluster_size(&self) -> usize {
        1
    }

    fn user_events(&self) -> broadcast::Receiver<GossipEvent> {
        broadcast::channel(1).1
    }

    fn grpc(&self, _: SocketAddr, request: GrpcRequest) -> BoxFuture<'_, Result<GrpcReply, GrpcStatus>> {
        self.0.grpc(request)
    }

    fn check_tls(&self) -> Option<AgentTls> {
        None
    }

    unused! {
        fn set_token(TokenKind, Token) -> BoxFuture<'_, Result<(), HostError>>;
        fn members(GossipPool) -> Vec<Member>;
        fn local_member() -> Member;
        fn join(GossipPool, Vec<String>) -> BoxFuture<'_, Result<usize, HostError>>;
        fn force_leave(&str, bool, bool) -> Result<(), HostError>;
        fn leave() -> BoxFuture<'_, ()>;
        fn coordinate() -> Option<Point>;
        fn snapshot(SnapshotRequest, Option<SnapshotStream>) -> BoxFuture<'_, Result<(QueryMeta, SnapshotStream), CallError>>;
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

async fn start_with_agent() -> (Cluster, Watcher) {
    let (cluster, _) = start(READS_DB, Sharing::EqualPermissions);
    let host = Arc::new(Server(cluster.clone()));
    let agent = Agent::start(Settings::default(), cluster.backend().clone(), host).await.unwrap();
    let watcher = Watcher::new(agent, cluster.backend().clone(), "consul.".into(), String::new(), false);
    (cluster, watcher)
}

/// Returns the seconds after which the proxy gets a secret that contains the text; `None`: it gets none within `seconds_max`.
async fn seconds_until(proxy: &mut ProxyWatch, text: &str, seconds_max: u64) -> Option<u64> {
    let began = Instant::now();
    let arrival = async { while !mentions(&proxy.next().await.unwrap(), Secret, text) {} };
    timeout(Duration::from_secs(seconds_max), arrival).await.ok().map(|()| began.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn a_leaf_is_renewed_by_age_also_after_the_token_that_requested_it_is_deleted() {
    let (cluster, watcher) = start_with_agent().await;
    let (number, _lender, mut borrower) = lender_and_borrower(&cluster, &watcher, "ConnectCA.Sign").await;
    cluster.write(|state| _ = state.tokens.remove(format!("token-{number}").as_bytes()));
    for leaf in ["leaf-2-", "leaf-3-"] {
        let waited = seconds_until(&mut borrower, leaf, 1805).await;
        assert!(waited.is_some_and(|seconds| seconds > 1190), "{leaf} after {waited:?} of 2,000 s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leaf_is_renewed_after_a_change_of_the_root_as_soon_as_the_ca_signs() {
    let (cluster, watcher) = start_with_agent().await;
    let mut proxy = connect(&watcher, 1);
    assert!(mentions(&update(&mut proxy).await, Secret, "leaf-1-of-root-0"));
    cluster.write(|state| state.root = 1);
    assert!(seconds_until(&mut proxy, "leaf-2-of-root-1", 31).await.is_some());

    cluster.write(|state| (state.root, state.failing) = (2, ["ConnectCA.Sign"].into()));
    assert!(mentions(&update(&mut proxy).await, Secret, "leaf-2-of-root-1"), "the new root comes with the old leaf");
    assert_eq!(seconds_until(&mut proxy, "of-root-2", 100).await, None);
    cluster.write(|state| state.failing.clear());
    assert!(seconds_until(&mut proxy, "of-root-2", 11).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_root_rotation_and_the_renewal_after_it_change_only_secrets() {
    let (cluster, watcher) = start_with_agent().await;
    let mut proxy = connect(&watcher, 1);
    let others = |resources: &crate::Resources| -> Vec<_> {
        resources.iter().filter(|resource| resource.kind() != Secret).cloned().collect()
    };
    let mut resources = update(&mut proxy).await;
    let before = others(&resources);
    cluster.write(|state| state.root = 1);
    while !mentions(&resources, Secret, "leaf-2-of-root-1") {
        resources = timeout(Duration::from_secs(31), proxy.next()).await.unwrap().unwrap();
        assert_eq!(others(&resources), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewal_needs_no_gathering() {
    let (_cluster, watcher) = start_with_agent().await;
    let mut proxy = connect(&watcher, 1);
    let published = |proxy: &ProxyWatch| {
        let group = proxy.probe().0.upgrade().unwrap().seen.lock().group.clone().unwrap();
        group.output.lock().published.clone().unwrap()
    };
    update(&mut proxy).await;
    let before = published(&proxy);
    assert!(seconds_until(&mut proxy, "leaf-2-", 1805).await.is_some());
    let after = published(&proxy);
    assert!(Arc::ptr_eq(&before.snapshot.proxy, &after.snapshot.proxy));
    assert_ne!(before.leaves, after.leaves);
}
