//! Clients and streams follow resolvers and splitters.
use std::time::{Duration, Instant};

use proconsul_mesh::Error;
use proconsul_rpc::{Client, ServingStatus};
use serde_json::{Value, json};

use crate::{
    datacenter::{Datacenter, is_scenario, until},
    service::{ANY_PORT, ProbeClient, labels, serve, server},
};

/// Waits until the calls of `client` go to these instances. In the fault scenario, that has to take less than a second.
pub(crate) async fn reaches(client: &Client, expected: &str) {
    let changed = Instant::now();
    until(expected, async || labels(client, expected.len()).await == expected).await;
    assert!(!is_scenario() || changed.elapsed() < Duration::from_secs(1), "{expected}: {:?}", changed.elapsed());
}

#[tokio::test]
async fn a_client_follows_subsets_splits_redirects_and_failover() {
    let datacenter = Datacenter::start().await;
    datacenter.entry("proxy-defaults", "global", json!({"Config": {"protocol": "grpc"}})).await;
    datacenter.shop_to("*", "allow").await;
    let billing = datacenter.join("billing").await;
    let a = billing.register(server("a")).meta("version", "1").bind(ANY_PORT).await.unwrap();
    let _b = billing.register(server("b")).meta("version", "2").tag("new").bind(ANY_PORT).await.unwrap();
    let c = serve(&datacenter.join("ledger").await, "c").await;
    let shop = datacenter.join("shop").await;
    let client = shop.client("billing").await.unwrap();
    until("both are listed", async || labels(&client, 4).await == "aabb").await;

    let subsets = json!({"v1": {"Filter": "Service.Meta.version == 1"}, "v2": {"Filter": "Service.Meta.version == 2"}});
    let resolver = json!({"Subsets": subsets, "DefaultSubset": "v1", "Failover": {"v1": {"Service": "ledger"}}});
    datacenter.entry("service-resolver", "billing", resolver).await;
    reaches(&client, "aaaa").await;
    for (health, expected) in [(ServingStatus::NotServing, "cccc"), (ServingStatus::Serving, "aaaa")] {
        a.server().health().set_service_status("", health).await;
        until(expected, async || labels(&client, 4).await == expected).await;
    }

    let splits = json!([{"Weight": 70}, {"Weight": 20, "ServiceSubset": "v2"}, {"Weight": 10, "Service": "ledger"}]);
    datacenter.entry("service-splitter", "billing", json!({"Splits": splits})).await;
    reaches(&client, "aaaaaaabbc").await;
    assert_eq!(labels(&shop.client("billing").tag("new").await.unwrap(), 4).await, "bbbb");
    let route = json!({"Match": {"HTTP": {"PathPrefix": "/"}}, "Destination": {"Service": "ledger"}});
    datacenter.entry("service-router", "billing", json!({"Routes": [route]})).await;
    reaches(&client, "cccc").await;
    datacenter.api("DELETE", "config/service-router/billing", Value::Null).await;
    reaches(&client, "aaaaaaabbc").await;

    datacenter.api("DELETE", "config/service-splitter/billing", Value::Null).await;
    datacenter.entry("service-resolver", "billing", json!({"Redirect": {"Service": "ledger"}})).await;
    reaches(&client, "cccc").await;
    assert_eq!(shop.connect("billing").await.unwrap().peer_address(), c.address());
}

#[tokio::test]
async fn one_target_of_a_split_cannot_answer_for_another() {
    let datacenter = Datacenter::start().await;
    datacenter.entry("proxy-defaults", "global", json!({"Config": {"protocol": "grpc"}})).await;
    datacenter.shop_to("*", "allow").await;
    let splits = json!([{"Weight": 50}, {"Weight": 50, "Service": "ledger"}]);
    datacenter.entry("service-splitter", "billing", json!({"Splits": splits})).await;
    let ledger =
        datacenter.join("ledger").await.register(server("a")).already_registered().bind(ANY_PORT).await.unwrap();
    let listed = json!({"Name": "billing", "Port": ledger.address().port(), "Connect": {"Native": true}});
    datacenter.put("agent/service/register", listed).await;
    until("it is listed", async || datacenter.get("health/connect/billing").await != json!([])).await;

    let shop = datacenter.join("shop").await;
    let client = shop.client("billing").configure(|client| client.hold(Duration::ZERO)).await.unwrap();
    let mismatch = r#"of the service "ledger" in "dc1", not of "billing""#;
    until("the call is refused", async || {
        ProbeClient::new(&client).label().await.unwrap_err().to_string().replace('\\', "").contains(mismatch)
    })
    .await;
    let error = shop.connect("billing").await.unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn a_failover_to_an_unknown_datacenter_holds_up_nothing() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("*", "allow").await;
    let targets = json!([{"Datacenter": "nowhere"}, {"Service": "ledger"}]);
    datacenter.entry("service-resolver", "billing", json!({"Failover": {"*": {"Targets": targets}}})).await;
    let _ledger = serve(&datacenter.join("ledger").await, "a").await;
    let shop = datacenter.join("shop").await;
    assert_eq!(labels(&shop.client("billing").await.unwrap(), 1).await, "a");
    shop.client("ledger").datacenter("nowhere").await.unwrap_err();
}
