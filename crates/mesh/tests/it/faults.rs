//! No call fails while instances are replaced, the agent restarts, or the root rotates.
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use proconsul_mesh::{Agent, Instance, Mesh};
use proconsul_rpc::{Client, ServingStatus};
use serde_json::json;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpSocket, TcpStream},
    sync::watch,
    task::JoinSet,
};

use crate::{
    datacenter::{Datacenter, PATIENCE, ROOT, soon, until},
    service::{ANY_PORT, OpenStreams, ProbeClient, RawCaller, grpc_caller, server},
};

/// Callers of both RPC systems. Their calls are not repeatable, and the first error fails the test.
struct Load {
    /// The labels of the instances that have responded.
    reached: watch::Sender<BTreeSet<String>>,
    callers: JoinSet<()>,
}

impl Load {
    fn start(client: &Client, callers: usize, pause: Duration) -> Self {
        let reached = watch::Sender::new(BTreeSet::new());
        let caller = |_| {
            let client = client.clone();
            let reached = reached.clone();
            async move {
                loop {
                    // With a fixed number, the balancer's rotation could send every `label` to the same instance.
                    for _ in 0..fastrand::u8(1..=2) {
                        grpc_caller(&client).await.unwrap();
                    }
                    let label = ProbeClient::new(&client).label().await.unwrap();
                    reached.send_if_modified(|reached| reached.insert(label));
                    tokio::time::sleep(pause).await;
                }
            }
        };
        Self { callers: (0..callers).map(caller).collect(), reached }
    }

    /// Waits for a new response of the instance `label`.
    async fn reaches(&mut self, label: &str) {
        self.reached.send_modify(BTreeSet::clear);
        let mut reached = self.reached.subscribe();
        tokio::select! {
            biased;
            ended = self.callers.join_next() => panic!("a call has failed: {ended:?}"),
            _ = soon(reached.wait_for(|reached| reached.contains(label))) => {}
        }
    }
}

async fn billing_and_shop() -> (Datacenter, Mesh, Mesh) {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("billing", "allow").await;
    let billing = datacenter.join("billing").await;
    let shop = datacenter.join("shop").await;
    (datacenter, billing, shop)
}

async fn serve(mesh: &Mesh, label: &str) -> Instance {
    mesh.register(server(label)).check_ttl(PATIENCE).bind(ANY_PORT).await.unwrap()
}

#[tokio::test]
#[ignore = "needs time"]
async fn three_instances_are_replaced_one_by_one() {
    let (datacenter, billing, shop) = billing_and_shop().await;
    let mut instances = vec![serve(&billing, "a").await, serve(&billing, "b").await, serve(&billing, "c").await];
    let mut load = Load::start(&shop.client("billing").await.unwrap(), 4, Duration::from_millis(10));
    for (old, new) in [("a", "d"), ("b", "e"), ("c", "f")] {
        load.reaches(old).await;
        instances.remove(0).stop(PATIENCE).await;
        instances.push(serve(&billing, new).await);
        load.reaches(new).await;
    }
    datacenter.lists("billing", &["passing"; 3]).await;
}

#[tokio::test]
async fn the_agent_restarts_without_its_registrations_and_with_another_default() {
    let (mut datacenter, billing, shop) = billing_and_shop().await;
    let instance = crate::service::serve(&billing, "a").await;
    let client = shop.client("billing").configure(|client| client.hold(PATIENCE)).await.unwrap();
    let stranger = RawCaller::new(&datacenter, Some("stranger")).await;
    let mut load = Load::start(&client, 1, Duration::from_millis(50));
    load.reaches("a").await;

    datacenter.local.crash();
    shop.client("billing").await.unwrap_err();
    for _ in 0..5 {
        load.reaches("a").await;
    }
    assert_eq!(stranger.status(instance.address(), "GET /", &[]).await, Some(403));

    datacenter.local.config["default_intention_policy"] = "allow".into();
    datacenter.local.start().await;
    until("it is registered again", async || datacenter.get("agent/services").await[instance.id()].is_object()).await;
    until("the new default holds", async || stranger.status(instance.address(), "GET /", &[]).await == Some(200)).await;
    let _later = serve(&billing, "b").await;
    load.reaches("b").await;

    datacenter.server.as_mut().unwrap_or(&mut datacenter.local).crash();
    shop.client("search").await.unwrap_err();
    load.reaches("b").await;
}

#[tokio::test]
#[ignore = "needs time"]
async fn a_root_rotates_and_no_connection_closes() {
    let (datacenter, billing, shop) = billing_and_shop().await;
    let instance = serve(&billing, "a").await;
    let client = shop.client("billing").await.unwrap();
    let mut streams = OpenStreams::open(&client).await;
    let mut load = Load::start(&client, 1, Duration::from_millis(200));
    let with_old_leaf = RawCaller::new(&datacenter, Some("shop")).await;
    let leaf = async || {
        with_old_leaf.connect(instance.address()).await.unwrap().get_ref().1.peer_certificates().unwrap()[0].to_vec()
    };
    let old_leaf = leaf().await;

    // Two rotations, because the first root has cross-signed the second: only a peer that follows the roots accepts the third.
    for bits in [384, 256] {
        let config = json!({"PrivateKeyType": "ec", "PrivateKeyBits": bits});
        datacenter.put("connect/ca/configuration", json!({"Provider": "consul", "Config": config})).await;
    }
    let newcomer = RawCaller::new(&datacenter, Some("newcomer")).await;
    until("the new root is trusted", async || newcomer.status(instance.address(), "GET /", &[]).await == Some(403))
        .await;
    // The agent spreads the renewals over 30 s.
    until("the leaf is renewed", async || leaf().await != old_leaf).await;

    assert_eq!(with_old_leaf.status(instance.address(), "GET /", &[]).await, Some(200));
    assert_eq!(grpc_caller(&shop.client("billing").await.unwrap()).await.unwrap(), "shop");
    streams.echo(2).await;
    load.reaches("a").await;
}

#[tokio::test]
async fn the_last_instances_stay_in_use_when_their_agent_leaves() {
    let mut datacenter = Datacenter::of(json!({}), true).await;
    datacenter.shop_to("billing", "allow").await;
    let _instance = serve(&datacenter.join("billing").await, "a").await;
    let client = datacenter.join("shop").await.client("billing").await.unwrap();
    until("the instance is listed", async || client.servers().len() == 1).await;
    datacenter.local.leave().await;
    assert_eq!(grpc_caller(&client).await.unwrap(), "shop");
}

#[tokio::test]
async fn a_denial_arrives_although_the_connections_to_the_agent_have_fallen_silent() {
    let (datacenter, _, shop) = billing_and_shop().await;
    let [(_, http), ..] = datacenter.local.variables(ROOT);
    let relay = TcpListener::bind(ANY_PORT).await.unwrap();
    let address = relay.local_addr().unwrap().to_string();
    let silence = watch::Sender::new(());
    let silences = silence.clone();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = relay.accept().await {
            let mut far = TcpStream::connect(&http).await.unwrap();
            let mut silenced = silences.subscribe();
            tokio::spawn(async move {
                tokio::select! {
                    _ = silenced.changed() => std::future::pending().await,
                    _ = copy_bidirectional(&mut near, &mut far) => {}
                }
            });
        }
    });
    let agent = Agent::from_vars([("CONSUL_HTTP_ADDR", &*address), ("CONSUL_HTTP_TOKEN", ROOT)]).unwrap();
    let _instance = crate::service::serve(&agent.join("billing").await.unwrap(), "a").await;
    let mut streams = OpenStreams::open(&shop.client("billing").await.unwrap()).await;

    silence.send_replace(());
    datacenter.shop_to("billing", "deny").await;
    let written = Instant::now();
    assert_eq!(soon(streams.grpc.message()).await.unwrap_err().code(), tonic::Code::PermissionDenied);
    // It takes about 6 s. The blocking query's own time limit is 90 s.
    assert!(written.elapsed() < Duration::from_secs(75));
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn an_old_process_leaves_its_successor_on_the_same_port_registered_and_passing() {
    let (datacenter, billing, shop) = billing_and_shop().await;
    let listen = async |label, address| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseport(true).unwrap();
        socket.bind(address).unwrap();
        billing.register(server(label)).check_ttl(PATIENCE).listen(socket.listen(128).unwrap()).await.unwrap()
    };
    let old = listen("old", ANY_PORT.parse().unwrap()).await;
    let new = listen("new", old.address()).await;
    assert_eq!(old.id(), new.id());
    old.server().health().set_service_status("", ServingStatus::NotServing).await;
    old.stop(PATIENCE).await;

    // The successor would restore its registration only at its next update, in 10 s.
    assert_eq!(datacenter.get("agent/checks").await[format!("service:{}", new.id())]["Status"], "passing");
    assert_eq!(ProbeClient::new(&shop.client("billing").await.unwrap()).label().await.unwrap(), "new");
    new.stop(PATIENCE).await;
    datacenter.lists("billing", &[]).await;
}

#[tokio::test]
async fn an_old_process_takes_its_id_back_from_a_successor_that_has_died() {
    let (datacenter, billing, _) = billing_and_shop().await;
    let old = billing.register(server("old")).id("only").bind(ANY_PORT).await.unwrap();
    let check = json!({"CheckID": "service:only", "TTL": "1s", "Status": "passing"});
    datacenter.put("agent/service/register", json!({"ID": "only", "Name": "billing", "Port": 1, "Check": check})).await;
    until("it is back", async || datacenter.get("agent/services").await["only"]["Port"] == old.address().port()).await;
}
