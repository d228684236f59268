//! Registration, health, and the choice of instances.
use std::time::Duration;

use proconsul_rpc::ServingStatus;
use serde_json::{Value, json};

use crate::{
    datacenter::{Datacenter, PATIENCE, ROOT, ReservedPort, soon, throughout, until},
    service::{ANY_PORT, OpenStreams, ProbeClient, grpc_caller, labels, serve, server, tonic_server},
};

#[tokio::test]
async fn clients_follow_tags_filters_weights_and_health_without_a_mesh() {
    let datacenter = Datacenter::with(json!({"connect": {"enabled": false}})).await;
    let agent = datacenter.agent(&datacenter.token("search").await);
    let error = agent.join("search").await.unwrap_err();
    assert!(matches!(error, proconsul_mesh::Error::MeshOff), "{error}");

    let all = agent.client("search").datacenter("dc1").await.unwrap();
    let a = agent.register("search", server("a")).tag("v1").tag("a&b").weight(3).bind(ANY_PORT).await.unwrap();
    let b = agent.register("search", server("b")).tag("v1").meta("zone", "b").id("b ?").advertise("", 0);
    let b = b.bind(ANY_PORT).await.unwrap();
    until("calls follow the weights", async || labels(&all, 8).await == "aaaaaabb").await;
    assert_eq!(labels(&agent.client("search").tag("a&b").tag("v1").await.unwrap(), 8).await, "aaaaaaaa");
    let filtered = agent.client("search").filter("Service.Meta.zone == b").filter("v1 in Service.Tags");
    assert_eq!(labels(&filtered.await.unwrap(), 8).await, "bbbbbbbb");
    assert_eq!(ProbeClient::new(&all).caller().await.unwrap(), None);

    drop(a);
    datacenter.lists("search", &["passing"]).await;
    for (health, status, servers) in
        [(ServingStatus::NotServing, "critical", 0), (ServingStatus::Serving, "passing", 1)]
    {
        b.server().health().set_service_status("", health).await;
        datacenter.lists("search", &[status]).await;
        until("the client follows", async || all.servers().len() == servers).await;
    }
    datacenter.put("agent/service/deregister/b%20%3F", Value::Null).await;
    until("it is registered again", async || datacenter.get("agent/services").await[b.id()].is_object()).await;
    datacenter.lists("search", &["passing"]).await;

    let mut streams = OpenStreams::open(&all).await;
    let stopping = tokio::spawn(b.stop(PATIENCE));
    datacenter.lists("search", &[]).await;
    streams.echo(2).await;
    drop(streams);
    soon(stopping).await.unwrap();
}

#[tokio::test]
async fn an_unknown_service_is_an_empty_list_until_an_ordinary_server_is_registered() {
    let datacenter = Datacenter::start().await;
    let lookup = |hold| datacenter.agent(ROOT).client("stock").configure(|client| client.hold(hold));
    let error = ProbeClient::new(&lookup(Duration::from_millis(10)).await.unwrap()).label().await.unwrap_err();
    assert!(!error.may_have_run() && error.to_string().contains("\"stock\""), "{error}");

    let client = lookup(PATIENCE).await.unwrap();
    let held = tokio::spawn(async move { grpc_caller(&client).await });
    for (id, port) in [("portless", 0), ("tonic", tonic_server().port())] {
        datacenter
            .put("agent/service/register", json!({"ID": id, "Name": "stock", "Address": "localhost", "Port": port}))
            .await;
    }
    soon(held).await.unwrap().unwrap();
}

#[tokio::test]
async fn instances_that_warn_get_calls_by_their_warning_weights() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("billing", "allow").await;
    let billing = datacenter.join("billing").await;
    let _a = billing.register(server("a")).weight(3).bind(ANY_PORT).await.unwrap();
    let _b = serve(&billing, "b").await;
    let client = datacenter.join("shop").await.client("billing").await.unwrap();
    until("calls follow the weights", async || labels(&client, 8).await == "aaaaaabb").await;

    datacenter
        .put("agent/check/register", json!({"ID": "disk", "Name": "disk", "TTL": "1h", "Status": "warning"}))
        .await;
    until("both have the weight 1", async || labels(&client, 8).await == "aaaabbbb").await;
    datacenter.put("agent/check/fail/disk", Value::Null).await;
    until("a critical node has no instances", async || client.servers().is_empty()).await;
}

#[tokio::test]
#[ignore = "needs time"]
async fn another_datacenter_is_dialled_at_its_wan_addresses_also_after_its_agent_has_left() {
    let (primary, mut secondary) = Datacenter::pair("extend-cache", true).await;
    let billing = secondary.join("billing").await;
    let far = billing.register(server("a")).already_registered().bind(ANY_PORT).await.unwrap();
    let plain = server("b").bind(ANY_PORT).await.unwrap();
    let closed = ReservedPort::new();
    for (name, address) in [("billing", far.address()), ("search", plain.address())] {
        let wan = json!({"wan": {"Address": "127.0.0.1", "Port": address.port()}});
        let service = json!({"Name": name, "Port": closed.address.port(), "TaggedAddresses": wan, "Connect": {"Native": name == "billing"}});
        secondary.put("agent/service/register", service).await;
    }
    let shop = primary.agent(&primary.token("shop").await);
    let in_mesh = shop.join("shop").await.unwrap().client("billing").datacenter("dc2").await.unwrap();
    let outside = shop.client("search").datacenter("dc2").await.unwrap();
    let are_reached = async || labels(&in_mesh, 1).await == "a" && labels(&outside, 1).await == "b";
    until("the wan addresses are dialled", are_reached).await;
    let at_home = secondary.agent(ROOT).client("search").datacenter("dc2").await.unwrap();
    assert_eq!(at_home.servers()[0].address, Some(closed.address));

    // An agent that leaves during its first sync writes its node again.
    throughout("they are reached", are_reached).await;
    secondary.local.leave().await;
    until("the catalog is empty", async || primary.get("health/service/billing?dc=dc2&passing").await == json!([]))
        .await;
    throughout("they are reached without their agent", are_reached).await;
}

#[tokio::test]
async fn clients_of_500_instances_agree_on_the_instance_of_each_key() {
    let datacenter = Datacenter::start().await;
    datacenter.put("catalog/register", json!({"Node": "outside", "Address": "127.0.0.1"})).await;
    for ports in Vec::from_iter(1..=500).chunks(50) {
        let instance = |port: &u16| json!({"ID": port.to_string(), "Service": "search", "Port": port});
        let set = |port| json!({"Service": {"Verb": "set", "Node": "outside", "Service": instance(port)}});
        datacenter.put("txn", ports.iter().map(set).collect()).await;
    }
    // One server stands for all instances. A client's first call dials the instance that it has chosen.
    let server = tonic_server();
    let chosen_for = async |key: &str| {
        let (dials, mut dialled) = tokio::sync::mpsc::channel(1);
        let open = move |address, _| {
            let _may_have_ended = dials.try_send(address);
            tokio::net::TcpStream::connect(server)
        };
        let client =
            datacenter.agent(ROOT).client("search").configure(|client| client.connect_with(open)).await.unwrap();
        let request = hyper::Request::post("/test.Echo/Once").body(tonic::body::Body::empty()).unwrap();
        tower::ServiceExt::oneshot(client.channel().with_key(key), request).await.unwrap();
        dialled.recv().await.unwrap()
    };
    for key in ["a", "b", "c", "d", "e"] {
        assert_eq!(chosen_for(key).await, chosen_for(key).await, "{key}");
    }
}
