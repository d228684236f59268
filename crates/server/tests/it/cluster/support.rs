//! Clusters and calls.
use std::time::Duration;

use proconsul_mux::driver::dial::Via;
use proconsul_raft::Raft;
use proconsul_server::{Bootstrap, ClusterConfig, Config, Features, GossipConfig, PortAt, Server, StartError};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{promptly, single, until};

/// Configuration of one server.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) config: Config,
    pub(crate) gossip: GossipConfig,
    pub(crate) cluster: ClusterConfig,
    pub(crate) features: Features,
}

/// Servers `s0`, `s1`, … on loopback. Each start takes new ports.
pub(crate) struct Cluster {
    pub(crate) servers: Vec<Option<Server>>,
    pub(crate) setups: Vec<Setup>,
    directory: TempDir,
}

impl Cluster {
    pub(crate) fn empty() -> Self {
        Self { servers: Vec::new(), setups: Vec::new(), directory: TempDir::new().unwrap() }
    }

    /// Founds a cluster of voters, and waits until each has its data.
    pub(crate) async fn start(size: u32, change: impl Fn(&mut Setup)) -> Self {
        let mut cluster = Self::empty();
        for _ in 0..size {
            let founder = |setup: &mut Setup| {
                setup.cluster.bootstrap = if size == 1 { Bootstrap::Alone } else { Bootstrap::Expect(size) };
                change(setup);
            };
            cluster.add(founder).await;
        }
        cluster.settled().await;
        cluster
    }

    /// Starts one more server, which joins the others, and returns its number.
    pub(crate) async fn add(&mut self, change: impl FnOnce(&mut Setup)) -> usize {
        let number = self.setups.len();
        let node_name = format!("s{number}");
        let mut cluster = ClusterConfig::new(self.directory.path().join(&node_name));
        (cluster.bootstrap, cluster.leave_drain_time) = (Bootstrap::Join, Duration::ZERO);
        cluster.autopilot.server_stabilization_time = Duration::from_millis(200).into();
        cluster.autopilot.last_contact_threshold = Duration::from_secs(5).into();
        let config = Config { node_name, server_port: 0, grpc: PortAt::Off, grpc_tls: PortAt::Off, ..Config::dev() };
        let mut gossip = GossipConfig { wan: None, ..GossipConfig::dev() };
        (gossip.lan.port, gossip.lan.gossip_interval) = (PortAt::At(0), Duration::from_millis(20));
        gossip.lan.retry_join.interval = Duration::from_millis(100);
        let mut setup = Setup { config, gossip, cluster, features: Features::default() };
        change(&mut setup);
        self.setups.push(setup);
        self.servers.push(None);
        self.resume(number).await;
        number
    }

    /// Starts a stopped server with its data.
    pub(crate) async fn resume(&mut self, number: usize) {
        self.servers[number] = Some(self.try_start(number).await.unwrap());
    }

    /// The same for a start that may fail. The cluster does not keep the server.
    pub(crate) async fn try_start(&self, number: usize) -> Result<Server, StartError> {
        let Setup { config, mut gossip, cluster, features } = self.setups[number].clone();
        gossip
            .lan
            .retry_join
            .addresses
            .extend(self.running().map(|server| server.serf_lan_address().unwrap().to_string()));
        let mut parts = proconsul_server::Setup::default();
        (parts.gossip, parts.cluster, parts.features) = (Some(gossip), Some(cluster), features);
        Server::start_with_setup(config, parts).await
    }

    /// Stops a server, which does not leave.
    pub(crate) async fn stop(&mut self, number: usize) {
        self.servers[number].take().unwrap().stop(Duration::from_secs(1)).await;
    }

    pub(crate) fn server(&self, number: usize) -> &Server {
        self.servers[number].as_ref().unwrap()
    }

    pub(crate) fn raft(&self, number: usize) -> &Raft {
        self.server(number).raft().unwrap()
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().flatten()
    }

    /// Waits for a leader, and returns its number.
    pub(crate) async fn leader(&self) -> usize {
        let found = async {
            loop {
                match self
                    .servers
                    .iter()
                    .position(|server| server.as_ref().is_some_and(|it| it.raft().unwrap().leads()))
                {
                    Some(number) => return number,
                    None => tokio::time::sleep(Duration::from_millis(5)).await,
                }
            }
        };
        promptly("a leader", found).await
    }

    /// Numbers of the leader and its two followers.
    pub(crate) async fn roles(&self) -> [usize; 3] {
        let leader = self.leader().await;
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    /// Waits until every running server has applied what the leader has now.
    pub(crate) async fn settled(&self) {
        let applied = self.raft(self.leader().await).progress().applied;
        let has = |server: &Server| {
            server.raft().is_some_and(|raft| raft.has_caught_up() && raft.progress().applied >= applied)
        };
        until("all servers to have their data", async || self.running().all(has)).await;
    }
}

/// Calls a method without TLS. The error is the server's text.
pub(crate) async fn call(server: &Server, method: &str, request: Value) -> Result<Value, String> {
    let body = proconsul_msgpack::to_vec(&request).unwrap();
    let reply = promptly(method, single(server, &Via::Plain).await.call_raw(method, &body, None)).await;
    let reply = reply.map_err(|error| error.to_string())?;
    // Hashes are bytes, which JSON cannot hold.
    Ok(proconsul_msgpack::internal::decoding_leniently(|| proconsul_msgpack::from_slice(&reply)).unwrap())
}

pub(crate) async fn set(server: &Server, key: &str, value: &str) {
    call(server, "KVS.Apply", json!({"Op": "set", "DirEnt": {"Key": key, "Value": value}})).await.unwrap();
}

/// Value of a key in this server's own store.
pub(crate) async fn stale(server: &Server, key: &str) -> Value {
    call(server, "KVS.Get", json!({"Key": key, "AllowStale": true})).await.unwrap()["Entries"][0]["Value"].take()
}
