//! Gossip and calls between datacenters through mesh gateways.
use std::{
    cell::Cell,
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_admin::{
    client::Client as Admin,
    view::{MemberStatus, MemberView},
};
use proconsul_server::{AdminAt, Config, GossipConfig, MeshGateways, PoolConfig, PortAt, Server, Setup};
use proconsul_tls::create::Kind;
use serde_json::{Value, json};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};

use crate::support::{Certs, Dialler, promptly, single, until};

/// Address that the servers advertise to other datacenters. Nobody listens there, so that only gateways lead to them.
const NOWHERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 99));

/// A mesh gateway as the servers see it: it passes connections on by the server name in their first message.
struct Gateway {
    address: SocketAddr,
    /// Server ports by the end of the server names that lead there.
    servers: Arc<Mutex<Vec<(String, SocketAddr)>>>,
    /// Server names and ALPN names that were seen.
    seen: Arc<Mutex<BTreeSet<String>>>,
    accepting: JoinHandle<()>,
}

impl Gateway {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("it is bound");
        let (servers, seen) = (Arc::<Mutex<Vec<_>>>::default(), Arc::<Mutex<BTreeSet<_>>>::default());
        let (to, note) = (Arc::clone(&servers), Arc::clone(&seen));
        let accepting = tokio::spawn(async move {
            let mut open = tokio::task::JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                open.spawn(pass_on(stream, Arc::clone(&to), Arc::clone(&note)));
            }
        });
        Self { address, servers, seen, accepting }
    }

    fn lead_to(&self, server: &Server) {
        let name = format!("server.{}.consul", server.datacenter());
        self.servers.lock().push((name, server.rpc_address()));
    }

    fn saw(&self, name: &str) -> bool {
        self.seen.lock().contains(name)
    }
}

async fn pass_on(
    mut client: TcpStream,
    servers: Arc<Mutex<Vec<(String, SocketAddr)>>>,
    seen: Arc<Mutex<BTreeSet<String>>>,
) {
    let mut hello = [0; 4096];
    // The names of a first message are in clear. It comes in one piece here.
    let length = client.peek(&mut hello).await.unwrap_or_default();
    let hello = String::from_utf8_lossy(&hello[..length]).into_owned();
    let known = servers.lock().iter().find(|(name, _)| hello.contains(name)).cloned();
    let Some((name, server)) = known else { return };
    let node = ["n1", "n2"].into_iter().find(|node| hello.contains(&format!("{node}.{name}"))).unwrap_or("any");
    let route = ["packet", "stream"].into_iter().find(|route| hello.contains(&format!("consul/wan-gossip/{route}")));
    seen.lock().insert(format!("{node} {}", route.unwrap_or("other")));
    if let Ok(mut server) = TcpStream::connect(server).await {
        let _ended = copy_bidirectional(&mut client, &mut server).await;
    }
}

/// Starts the server `node` of a datacenter that reaches others through gateways only.
async fn start(certs: &Certs, node: &str, datacenter: &str, primary_gateways: Vec<String>) -> Server {
    certs.sign_in(datacenter, node, Kind::Server { node: Some(node.into()) });
    let config = Config {
        node_name: node.into(),
        datacenter: datacenter.into(),
        server_port: 0,
        grpc: PortAt::Off,
        grpc_tls: PortAt::Off,
        tls: certs.strict(node),
        admin: vec![AdminAt::Loopback(0)],
        ..Config::dev()
    };
    let ms = Duration::from_millis;
    let wan = PoolConfig {
        port: PortAt::At(0),
        advertise: Some(NOWHERE),
        gossip_interval: ms(20),
        probe_interval: ms(200),
        probe_timeout: ms(100),
        suspicion_mult: 2,
        ..PoolConfig::wan()
    };
    let lan = PoolConfig { port: PortAt::At(0), ..PoolConfig::lan() };
    let mesh_gateways = Some(MeshGateways { primary_gateways });
    let gossip = GossipConfig { lan, wan: Some(wan), mesh_gateways, ..GossipConfig::dev() };
    let mut setup = Setup::default();
    (setup.gossip, setup.features.primary_datacenter) = (Some(gossip), "dc1".into());
    Server::start_with_setup(config, setup).await.expect("the server starts")
}

/// Registers a mesh gateway that carries the traffic of servers.
async fn register(server: &Server, certs: &Certs, gateway: &Gateway) {
    let service = json!({
        "Kind": "mesh-gateway",
        "Service": "mesh-gateway",
        "Port": gateway.address.port(),
        "Meta": {"consul-wan-federation": "1"},
    });
    let request = json!({
        "Datacenter": server.datacenter(),
        "Node": "gateway",
        "Address": gateway.address.ip().to_string(),
        "Service": service,
    });
    let mut client = single(server, &Dialler::new(certs.strict("client")).type_byte_in(server.datacenter())).await;
    promptly("the registration", client.call::<Value>("Catalog.Register", &request)).await.expect("it is registered");
}

/// States of the servers of all datacenters, as one of them sees them.
async fn sees(server: &Server) -> Vec<(String, MemberStatus)> {
    let admin = Admin::new(server.admin_addresses().first().expect("it was asked for").clone());
    let members: Vec<MemberView> = admin.get("/v1/members/wan").await.expect("an answer");
    members.into_iter().map(|member| (member.name, member.status)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_two_datacenters_reach_each_other_through_gateways_alone() {
    let certs = Certs::new();
    let gateway = Gateway::start().await;
    let primary = start(&certs, "n1", "dc1", Vec::new()).await;
    gateway.lead_to(&primary);
    register(&primary, &certs, &gateway).await;
    let second = start(&certs, "n2", "dc2", vec![gateway.address.to_string()]).await;
    gateway.lead_to(&second);
    register(&second, &certs, &gateway).await;

    let both = |status| vec![("n1.dc1".to_owned(), status), ("n2.dc2".to_owned(), MemberStatus::Alive)];
    for server in [&primary, &second] {
        until("both to know each other", async || sees(server).await == both(MemberStatus::Alive)).await;
    }
    assert!(gateway.saw("any stream"), "a join names no server");
    until("packets to flow both ways", async || gateway.saw("n1 packet") && gateway.saw("n2 packet")).await;
    // The primary can probe the second server only once it knows the gateways of dc2, and may have declared it failed by then. After that
    // both must stay alive for several times as long as it takes to declare a silent member failed.
    let alive_since = Cell::new(Instant::now());
    until("both to stay alive", async || {
        if sees(&primary).await != both(MemberStatus::Alive) || sees(&second).await != both(MemberStatus::Alive) {
            alive_since.set(Instant::now());
        }
        alive_since.get().elapsed() > Duration::from_secs(3)
    })
    .await;
    // The addresses that the servers advertise lead nowhere.
    let mut client = single(&primary, &Dialler::new(certs.strict("client")).type_byte_in("dc1")).await;
    let question = json!({"Datacenter": "dc2"});
    let nodes = promptly("the nodes of dc2", client.call::<Value>("Catalog.ListNodes", &question)).await;
    let nodes = nodes.expect("the call is forwarded");
    assert!(nodes["Nodes"].as_array().is_some_and(|nodes| nodes.iter().any(|node| node["Node"] == "n2")), "{nodes}");
    assert!(gateway.saw("n2 other"), "it went to a server by its name");

    gateway.accepting.abort();
    until("the failure to be seen", async || sees(&second).await == both(MemberStatus::Failed)).await;
    for server in [primary, second] {
        server.stop(Duration::from_secs(5)).await;
    }
}
