//! Restraint among Consul servers. A bare Raft server with Consul's gossip tags stands in for one.
use std::{io, sync::Arc};

use futures_util::future::BoxFuture;
use proconsul_gossip::{Config, Event, Pool, PoolOptions, SerfConfig, Tags, consul::ServerTags};
use proconsul_msgpack::{from_slice, to_vec};
use proconsul_raft::{
    Change, Connect, Entry, Image, Options, Output, Raft, Server, StateMachine, Stream, storage::FileSystem,
};
use proconsul_server::{MixedRole, internal::ServerInternals};
use serde_json::json;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::mpsc::Receiver,
};

use super::{
    membership::until_peers,
    support::{Cluster, call},
};
use crate::support::until;

const RAFT_BYTE: u8 = 1;

/// First byte of Raft's request `TimeoutNow`.
pub(super) const TIMEOUT_NOW: u8 = 3;

pub(crate) async fn pool(name: &str, tags: Tags) -> (Pool, Receiver<Event>) {
    let bind = ([127, 0, 0, 1], 0).into();
    let options = PoolOptions { bind, advertise: None, snapshot: None, rejoin_after_leave: false, label: "lan" };
    Pool::start(SerfConfig::new(name, tags, Config::lan()), options).await.unwrap()
}

/// State machine without state, and a dialler without TLS.
struct Bare;

impl StateMachine for Bare {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        Ok(entries.iter().map(|_| Box::new(()) as Output).collect())
    }

    fn image(&self) -> Arc<dyn Image> {
        Arc::new(Self)
    }

    fn read(&self, from: &mut dyn io::Read) -> io::Result<Arc<dyn Image>> {
        io::copy(from, &mut io::sink()).map(|_| self.image())
    }

    fn replace(&self, _: u64, _: Arc<dyn Image>) {}
}

impl Image for Bare {
    fn write(&self, _: &mut dyn io::Write) -> io::Result<()> {
        Ok(())
    }
}

impl Connect for Bare {
    fn connect<'a>(&'a self, _: &'a str, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let mut stream = TcpStream::connect(address).await?;
            stream.write_u8(RAFT_BYTE).await?;
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }
}

/// Adds the voter `consul` to a cluster of one. It runs until the test ends.
async fn add_consul(cluster: &Cluster) -> Raft {
    let raft = add_consul_of(cluster, "1.21.9:0123abcd").await;
    until_peers(cluster.server(0), "s0 consul").await;
    raft
}

/// As [`add_consul`], with this gossip tag `build`. The voter may lead when this returns.
async fn add_consul_of(cluster: &Cluster, build: &str) -> Raft {
    add_voter(cluster, build, None).await
}

/// As [`add_consul_of`]. The voter closes each connection whose first request is of the type `dropped`.
pub(super) async fn add_voter(cluster: &Cluster, build: &str, dropped: Option<u8>) -> Raft {
    let (listener, directory) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), TempDir::new().unwrap());
    let (id, address) = (uuid::Uuid::new_v4().to_string(), listener.local_addr().unwrap());
    let mut options = Options::new(&id, address.to_string(), directory.path());
    options.heartbeat_timeout *= 5;
    let raft = Raft::start(options, Arc::new(FileSystem), Arc::new(Bare), Arc::new(Bare)).await.unwrap();
    let (datacenter, build) = ("dc1".into(), build.into());
    let tags = ServerTags { datacenter, build, node_id: id.clone(), port: address.port(), ..ServerTags::default() };
    let (pool, events) = pool("consul", tags.tags()).await;
    pool.join(&[cluster.server(0).serf_lan_address().unwrap().to_string()], false).await.unwrap();
    let served = raft.clone();
    tokio::spawn(async move {
        let _held = (directory, pool, events);
        while let Ok((mut stream, _)) = listener.accept().await {
            let raft = served.clone();
            tokio::spawn(async move {
                let (is_raft, mut request) = (stream.read_u8().await? == RAFT_BYTE, [0]);
                stream.peek(&mut request).await?;
                if is_raft && Some(request[0]) != dropped { raft.serve(stream).await } else { Ok(()) }
            });
        }
    });
    cluster.raft(0).change(Change::Add(Server { id, address: address.to_string(), voter: true })).await.unwrap();
    raft
}

/// Stores what a Consul leader would: this server refuses the provider.
async fn use_aws_provider(cluster: &Cluster) {
    let server = cluster.server(0);
    let has_root = |roots: serde_json::Value| roots["ActiveRootID"] != "";
    until("the first authority", async || call(server, "ConnectCA.Roots", json!({})).await.is_ok_and(has_root)).await;
    let request = to_vec(&json!({"Op": "set-config", "Config": {"Provider": "aws-pca"}})).unwrap();
    server.services().apply(proconsul_state::Entry::ConnectCa(from_slice(&request).unwrap())).await.unwrap();
}

#[tokio::test]
async fn beside_a_consul_voter_each_server_takes_the_role_that_it_is_given() {
    let mut cluster = Cluster::start(1, |setup| setup.cluster.mixed_role = MixedRole::Leader).await;
    use_aws_provider(&cluster).await;
    let consul = add_consul(&cluster).await;
    cluster.add(|setup| setup.cluster.mixed_role = MixedRole::NonVoter).await;
    until_peers(cluster.server(0), "s0 consul [s1]").await;
    cluster.settled().await;
    cluster.add(|_| {}).await;
    until_peers(cluster.server(0), "s0 consul [s1] s2").await;
    let refusal = call(cluster.server(1), "Status.RaftStats", json!({})).await.unwrap_err();
    assert!(refusal.contains("withholds its Raft stats") && refusal.contains("mixed_cluster_role"), "{refusal}");
    call(cluster.server(1), "Operator.RaftRemovePeerByID", json!({"ID": consul.id()})).await.unwrap();
    until_peers(cluster.server(0), "s0 s1 s2").await;
}

#[tokio::test]
async fn a_leader_hands_over_to_consul_once_the_cluster_uses_a_leader_task_that_it_lacks() {
    let cluster = Cluster::start(1, |_| {}).await;
    let consul = add_consul(&cluster).await;
    use_aws_provider(&cluster).await;
    until("Consul to lead", async || consul.leads()).await;
}

#[tokio::test]
async fn a_server_that_lost_its_vote_under_consul_asks_for_it_again_also_after_a_restart() {
    let mut cluster = Cluster::start(1, |setup| setup.cluster.mixed_role = MixedRole::NonVoter).await;
    let (consul, id) = (add_consul(&cluster).await, cluster.raft(0).id().to_owned());
    until("the vote to be noted", async || cluster.setups[0].cluster.data_dir.join("voter").exists()).await;
    cluster.raft(0).transfer(Some(consul.id())).await.unwrap();
    until("Consul to lead", async || consul.leads()).await;
    consul.change(Change::Demote(id.clone())).await.unwrap();
    let demotion = consul.view().configuration_index;
    until("the demotion to arrive", async || consul.progress().followers[0].matched >= demotion).await;
    cluster.stop(0).await;
    cluster.resume(0).await;
    assert!(!cluster.raft(0).view().configuration.is_voter(&id));
    call(cluster.server(0), "Status.RaftStats", json!({})).await.unwrap();
}

#[tokio::test]
async fn a_leader_hands_over_to_a_voter_of_a_newer_consul() {
    for (build, is_newer) in [("1.9.0", false), ("1.21.9:0123abcd", false), ("", false), ("2.0.0+ent", true)] {
        assert_eq!(proconsul_server::is_newer_consul(build), is_newer, "{build}");
    }
    let cluster = Cluster::start(1, |_| {}).await;
    let consul = add_consul_of(&cluster, "1.22.0:0123abcd").await;
    until("Consul to lead", async || consul.leads()).await;
}
