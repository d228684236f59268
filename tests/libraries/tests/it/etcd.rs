//! etcd-client reads from a cluster of three real members.
use std::{
    net::{SocketAddr, TcpListener},
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use proconsul_rpc::{Balance, Client};
use tokio::time::timeout;

/// No read ends at a frozen member, so any limit tells a failover from a wait.
const PATIENCE: Duration = Duration::from_secs(30);

/// A member's process, which is killed with this value.
struct Member {
    process: Child,
    address: SocketAddr,
}

impl Drop for Member {
    fn drop(&mut self) {
        self.process.kill().and_then(|()| self.process.wait()).unwrap();
    }
}

fn start_cluster(folder: &Path) -> Vec<Member> {
    let addresses = [(); 6].map(|()| TcpListener::bind("127.0.0.1:0").unwrap()).map(|it| it.local_addr().unwrap());
    let (for_clients, for_peers) = addresses.split_at(3);
    let cluster = Vec::from_iter(for_peers.iter().map(|peer| format!("m{}=http://{peer}", peer.port()))).join(",");
    let start = |(&address, peer): (&SocketAddr, &SocketAddr)| {
        let process = Command::new("etcd")
            .current_dir(folder)
            .arg(format!("--name=m{}", peer.port()))
            .args(["listen", "advertise"].map(|flag| format!("--{flag}-client-urls=http://{address}")))
            .args(["listen", "initial-advertise"].map(|flag| format!("--{flag}-peer-urls=http://{peer}")))
            .args(["--initial-cluster", &cluster, "--election-timeout=3000"])
            .stderr(Stdio::null())
            .spawn()
            .expect("`etcd` is on the PATH");
        Member { process, address }
    };
    for_clients.iter().zip(for_peers).map(start).collect()
}

async fn connect(members: &[Member]) -> etcd_client::Client {
    let servers = members.iter().map(|member| format!("http://{}", member.address));
    let client = Client::builder().servers(servers).balance(Balance::FirstListed).hold(PATIENCE).build().await.unwrap();
    let channel = etcd_client::Channel::Tonic(client.channel().repeatable().into_tonic());
    etcd_client::Client::from_channel(channel, None).await.unwrap()
}

#[tokio::test]
async fn reads_go_on_while_the_member_that_served_them_is_frozen() {
    let folder = tempfile::tempdir().unwrap();
    let mut members = start_cluster(folder.path());
    let mut first = connect(&members[..1]).await;
    first.put("key", "value", None).await.unwrap();
    // A frozen leader would make etcd itself fail reads until the next election.
    let status = first.status().await.unwrap();
    if status.leader() == status.header().unwrap().member_id() {
        members.swap(0, 1);
    }

    let mut client = connect(&members).await;
    let mut read = async || {
        let response = timeout(PATIENCE, client.get("key", None)).await.unwrap().unwrap();
        assert_eq!(response.kvs()[0].value(), b"value");
        response.header().unwrap().member_id()
    };
    let frozen = connect(&members[..1]).await.status().await.unwrap().header().unwrap().member_id();
    timeout(PATIENCE, async { while read().await != frozen {} }).await.expect("the first member serves the reads");
    let freeze = Command::new("sh").args(["-c", &format!("kill -STOP {}", members[0].process.id())]).status();
    assert!(freeze.unwrap().success());
    for _ in 0..100 {
        read().await;
    }
    assert_ne!(read().await, frozen);
}
