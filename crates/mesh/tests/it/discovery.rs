//! Registration, health, and the choice of instances.
use std::time::Duration;

use proconsul_rpc::{Client, ServingStatus};
use serde_json::{Value, json};

use crate::{
    datacenter::{Datacenter, PATIENCE, ROOT, soon, until},
    service::{ANY_PORT, OpenStreams, ProbeClient, grpc_caller, server, tonic_server},
};

/// Returns the labels of the instances that respond to eight calls, sorted.
async fn labels(client: &Client) -> String {
    let mut labels = Vec::new();
    for _ in 0..8 {
        labels.push(ProbeClient::new(client).label().await.unwrap());
    }
    labels.sort();
    labels.concat()
}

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
    until("calls follow the weights", async || labels(&all).await == "aaaaaabb").await;
    assert_eq!(labels(&agent.client("search").tag("a&b").tag("v1").await.unwrap()).await, "aaaaaaaa");
    let filtered = agent.client("search").filter("Service.Meta.zone == b").filter("v1 in Service.Tags");
    assert_eq!(labels(&filtered.await.unwrap()).await, "bbbbbbbb");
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
