//! Rotated and deleted tokens, and outages of the ACL system, the leader and the CA.
use std::fs;

use futures_util::future::join_all;
use proconsul_mesh::Agent;
use proconsul_rpc::ServingStatus;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::{
    datacenter::{Datacenter, ROOT, ReservedPort, soon, throughout, until},
    service::{ANY_PORT, RawCaller, grpc_caller, labels, serve, server},
};

#[tokio::test]
#[ignore = "needs time"]
async fn a_rotated_token_file_is_read_again_even_after_the_old_token_is_gone() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("billing", "allow").await;
    let [first, second, third] =
        [datacenter.token("billing").await, datacenter.token("billing").await, datacenter.token("billing").await];
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, &first).unwrap();
    let [address, ..] = datacenter.local.variables("");
    let agent = Agent::from_vars([address, ("CONSUL_HTTP_TOKEN_FILE", file.path().display().to_string())]).unwrap();
    let instance = serve(&agent.join("billing").await.unwrap(), "a").await;
    let shop = RawCaller::new(&datacenter, Some("shop")).await;
    let status = async || shop.status(instance.address(), "GET /", &[]).await;

    // Editors on Windows begin a file with a byte-order mark.
    fs::write(&file, format!("\u{feff}{second}\r\n")).unwrap();
    datacenter.delete_token(&first).await;
    throughout("shop is served", async || status().await == Some(200)).await;
    // The agent writes this to the catalog with the token of the registration.
    instance.server().health().set_service_status("", ServingStatus::NotServing).await;
    datacenter.lists("billing", &["critical"]).await;

    datacenter.delete_token(&second).await;
    until("handshakes fail", async || status().await.is_none()).await;
    fs::write(&file, &third).unwrap();
    until("shop is served again", async || status().await == Some(200)).await;
}

#[tokio::test]
async fn instances_without_a_token_get_no_calls_although_they_stay_passing() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("billing", "allow").await;
    let [own_token, nomads_token] = [datacenter.token("billing").await, datacenter.token("billing").await];
    let registered = serve(&datacenter.agent(&own_token).join("billing").await.unwrap(), "a").await;
    let unregistered = datacenter.agent(&nomads_token).join("billing").await.unwrap().register(server("b"));
    let unregistered = unregistered.already_registered().bind(ANY_PORT).await.unwrap();
    assert_eq!(datacenter.get("agent/services").await.as_object().unwrap().len(), 1);
    let listed = json!({"Name": "billing", "Port": unregistered.address().port(), "Connect": {"Native": true}});
    datacenter.put("agent/service/register", listed).await;
    let healthy = serve(&datacenter.join("billing").await, "c").await;
    let shop = datacenter.join("shop").await;
    let client = shop.client("billing").await.unwrap();
    until("all serve", async || labels(&client, 3).await == "abc").await;

    datacenter.delete_token(&own_token).await;
    datacenter.delete_token(&nomads_token).await;
    let raw = RawCaller::new(&datacenter, Some("shop")).await;
    for instance in [&registered, &unregistered] {
        until("it has closed", async || raw.connect(instance.address()).await.is_none()).await;
    }
    until("the client has noticed", async || labels(&client, 6).await == "cccccc").await;
    for _ in 0..6 {
        assert_eq!(labels(&client, 2).await, "cc");
        grpc_caller(&client).await.unwrap();
        assert_eq!(shop.connect("billing").await.unwrap().peer_address(), healthy.address());
    }
}

/// Ends the primary datacenter, and restarts the secondary's server, which then cannot resolve any token.
async fn decisions_outlast_an_outage_of_the_acl_system(down_policy: &str) {
    let (mut primary, mut secondary) = Datacenter::pair(down_policy, false).await;
    let token = secondary.token("billing").await;
    let instance = serve(&secondary.agent(&token).join("billing").await.unwrap(), "a").await;
    let [shop, stranger] =
        [RawCaller::new(&secondary, Some("shop")).await, RawCaller::new(&secondary, Some("stranger")).await];
    let plain = server("b").bind(ANY_PORT).await.unwrap();
    secondary.put("agent/service/register", json!({"Name": "search", "Port": plain.address().port()})).await;
    let search = secondary.agent(&token).client("search").await.unwrap();
    until("search is listed", async || search.servers().len() == 1).await;

    primary.local.kill();
    secondary.local.kill();
    secondary.local.spawn();
    until("the server leads again", async || {
        let path = "connect/intentions/match?by=destination&name=billing&consistent";
        matches!(secondary.local.request_as(&token, "GET", path, &Value::Null).await, Some((200 | 403, _)))
    })
    .await;
    for _ in 0..2 {
        throughout("the last intentions and instances are in use", async || {
            shop.status(instance.address(), "GET /", &[]).await == Some(200)
                && stranger.status(instance.address(), "GET /", &[]).await == Some(403)
                && search.servers().len() == 1
        })
        .await;
    }
}

#[tokio::test]
#[ignore = "needs time"]
async fn an_outage_of_the_acl_system_is_no_revocation() {
    decisions_outlast_an_outage_of_the_acl_system("extend-cache").await;
}

#[tokio::test]
#[ignore = "needs time"]
async fn an_outage_of_the_acl_system_does_not_open_the_default() {
    decisions_outlast_an_outage_of_the_acl_system("allow").await;
}

#[tokio::test]
#[ignore = "needs time"]
async fn many_services_join_at_once_under_the_rate_limit_of_the_ca() {
    let settings = json!({"connect": {"enabled": true, "ca_config": {"csr_max_per_second": 10}}});
    let datacenter = Datacenter::of(settings, true).await;
    let agent = datacenter.agent(ROOT);
    for joined in soon(join_all((0..24).map(|number| agent.join(format!("service-{number}"))))).await {
        joined.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs time"]
async fn a_server_and_a_client_start_without_a_leader() {
    let datacenter = Datacenter::of(json!({}), false).await;
    datacenter.shop_to("billing", "allow").await;
    let [billing, shop] = [datacenter.token("billing").await, datacenter.token("shop").await];
    // The agent keeps the certificates that it has got for earlier processes.
    let port = ReservedPort::new();
    drop(datacenter.agent(&billing).join("billing").await.unwrap());
    drop(datacenter.agent(&shop).join("shop").await.unwrap());
    let listed = json!({"Name": "billing", "Port": port.address.port(), "Connect": {"Native": true}});
    datacenter.put("agent/service/register", listed).await;
    until("it is listed", async || datacenter.get("health/connect/billing").await != json!([])).await;

    datacenter.second_voter().await.kill();
    until("there is no leader", async || datacenter.get("status/leader?stale").await == "").await;
    let billing = datacenter.agent(&billing).join("billing").await.unwrap();
    let _instance = billing.register(server("a")).bind(port.address).await.unwrap();
    let client = datacenter.agent(&shop).join("shop").await.unwrap().client("billing").await.unwrap();
    assert_eq!(labels(&client, 1).await, "a");
}
