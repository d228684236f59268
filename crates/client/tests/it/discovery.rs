//! Finding the servers of a cluster, and following them as they come and go.
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use proconsul_client::{
    Cause, Cluster, ClusterOptions, Options, SharedToken, Transport,
    structs::{
        METHODS, Method, RpcInfo,
        methods::status::{Leader, Peers},
        query::DcSpecificRequest,
    },
};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::{
    Registry,
    server::{Connection, Limits, Server},
    waiting,
};
use proconsul_testkit::{ReservedPort, until};
use proconsul_types::{CallInfo, Listener};
use tokio::{io::AsyncReadExt, net::TcpListener, task::JoinHandle, time::sleep};

const REFRESH: Duration = Duration::from_millis(20);

/// Server addresses of a cluster, as each of its servers lists them.
type Members = Arc<Mutex<Vec<GoStr>>>;

/// Server that says who it is in place of who leads.
struct Node {
    address: SocketAddr,
    serves: JoinHandle<()>,
    /// Tokens of the requests.
    tokens: Arc<Mutex<BTreeSet<String>>>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.serves.abort();
    }
}

async fn node(members: &Members) -> Node {
    // The reservation outlasts the node, so that no other test answers in place of a node that is gone.
    let port = Box::leak(Box::new(ReservedPort::new()));
    let listener = TcpListener::bind(port.address).await.expect("a port");
    let address = listener.local_addr().expect("an address");
    members.lock().unwrap().push(address.to_string().into());
    let mut registry = Registry::new(&METHODS, Listener::Rpc);
    let listed = Arc::clone(members);
    registry.insert(
        Peers::INDEX,
        waiting(move |_: CallInfo, _: DcSpecificRequest| {
            let members = listed.lock().unwrap().clone();
            async move { Ok(members) }
        }),
    );
    let tokens = Arc::new(Mutex::new(BTreeSet::new()));
    let noted = Arc::clone(&tokens);
    registry.insert(
        Leader::INDEX,
        waiting(move |_: CallInfo, request: DcSpecificRequest| {
            let token = request.token().map(|token| token.reveal().to_string());
            noted.lock().unwrap().extend(token);
            async move { Ok(GoStr::from(address.to_string())) }
        }),
    );
    let service = registry.into_service();
    let server = Server::new(service.clone(), service.registry(), Limits::default());
    let serves = tokio::spawn(async move {
        let mut connections = tokio::task::JoinSet::new();
        while let Ok((mut io, peer)) = listener.accept().await {
            let server = server.clone();
            connections.spawn(async move {
                let _route = io.read_u8().await;
                let _end = server.session(io, Connection::new(peer)).await;
            });
        }
    });
    Node { address, serves, tokens }
}

async fn discover(seed: &Node, client: Options) -> Cluster {
    let client = Options { random: || 1, ..client };
    let options = ClusterOptions { refresh: REFRESH, client, ..ClusterOptions::default() };
    Cluster::discover([seed.address.to_string()], Transport::Plain, options).await.expect("it answers")
}

fn known(cluster: &Cluster) -> BTreeSet<SocketAddr> {
    cluster.servers().iter().filter_map(|server| server.address).collect()
}

/// Waits until the cluster has these servers.
async fn until_known(cluster: &Cluster, servers: &[&Node]) {
    let expected: BTreeSet<SocketAddr> = servers.iter().map(|node| node.address).collect();
    until(&format!("the servers are {expected:?}"), async || {
        let known = known(cluster);
        if known == expected { Ok(()) } else { Err(known) }
    })
    .await;
}

async fn who_answers(cluster: &Cluster) -> String {
    let answer = cluster.call::<Leader>(&DcSpecificRequest::default()).await;
    answer.unwrap_or_else(|error| panic!("{}", error.in_full())).to_string()
}

#[tokio::test]
async fn servers_are_found_through_one_of_them_and_share_the_reads() {
    let members = Members::default();
    let nodes = [node(&members).await, node(&members).await, node(&members).await];
    let cluster = discover(&nodes[0], Options::default()).await;
    until_known(&cluster, &nodes.iter().collect::<Vec<_>>()).await;
    let mut asked = BTreeSet::new();
    // If the host pauses during a call, the router takes that server for slow and avoids it for some seconds. So the number of calls that
    // reach every server is not fixed. The router's own tests check the shares, with latencies that they set.
    let deadline = Instant::now() + Duration::from_secs(60);
    while asked.len() < nodes.len() {
        assert!(Instant::now() < deadline, "only {asked:?} got reads");
        asked.insert(who_answers(&cluster).await);
        sleep(REFRESH).await;
    }
}

#[tokio::test]
async fn a_server_that_joins_is_used_and_one_that_leaves_is_forgotten() {
    let members = Members::default();
    let first = node(&members).await;
    let cluster = discover(&first, Options::default()).await;
    let second = node(&members).await;
    until_known(&cluster, &[&first, &second]).await;
    members.lock().unwrap().retain(|member| *member != second.address.to_string().as_str());
    until_known(&cluster, &[&first]).await;
}

#[tokio::test]
async fn no_call_fails_when_a_server_goes() {
    let members = Members::default();
    let nodes = [node(&members).await, node(&members).await];
    let cluster = discover(&nodes[0], Options::default()).await;
    until_known(&cluster, &[&nodes[0], &nodes[1]]).await;
    let [gone, stays] = nodes;
    for _ in 0..10 {
        who_answers(&cluster).await;
    }
    drop(gone);
    for _ in 0..50 {
        assert_eq!(who_answers(&cluster).await, stays.address.to_string());
    }
}

#[tokio::test]
async fn a_shared_token_goes_with_each_request_and_may_change() {
    let members = Members::default();
    let only = node(&members).await;
    let token = SharedToken::new("one");
    let cluster = discover(&only, Options { token: Some(token.clone()), ..Options::default() }).await;
    who_answers(&cluster).await;
    token.set("two");
    who_answers(&cluster).await;
    assert_eq!(*only.tokens.lock().unwrap(), BTreeSet::from(["one".to_owned(), "two".to_owned()]));
}

#[tokio::test]
async fn a_cluster_without_a_server_says_what_was_tried() {
    let port = ReservedPort::new();
    let closed = port.address.to_string();
    let client = Options { hold: Duration::ZERO, ..Options::default() };
    let options = ClusterOptions { client, ..ClusterOptions::default() };
    let error = Cluster::discover([closed.clone()], Transport::Plain, options).await.expect_err("nobody is there");
    let text = error.to_string();
    assert!(text.contains(&closed) && text.contains("refused"), "{text}");
    assert!(!Cause::Unreachable(error).to_string().is_empty());
}
