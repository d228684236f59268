//! The caller's timeout, and the timeouts of config entries.
//!
//! A starved machine may let a short timeout expire at an earlier step, so the tests repeat such a request.
use std::time::Duration;

use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use proconsul_mesh::Error;
use proconsul_rpc::Result;
use serde_json::json;
use tokio::{net::TcpListener, time::Instant};

use super::{PROTOCOLS, World, application, get, pieces, post, ticks};
use crate::{
    canaries::Caller,
    datacenter::{soon, until},
    service::{ANY_PORT, ProbeClient, labels, server},
};

const LIMIT: Duration = Duration::from_millis(300);

#[tokio::test]
async fn a_timeout_ends_a_stalled_upload_and_a_late_response_but_no_steady_transfer() {
    for protocol in PROTOCOLS {
        let world = World::start(protocol).await;
        let _billing = world.serve("billing", application()).await;
        let client = world.shop.http_client().timeout(LIMIT);
        for (path, expected) in [("/upload", &b"15"[..]), ("/echo", &[0; 15])] {
            until("a slow transfer succeeds", async || match client.request(post(path, ticks(15))).await {
                Ok(response) => response.collect().await.is_ok_and(|body| body.to_bytes() == expected),
                Err(_) => false,
            })
            .await;
        }
        for (count, text) in [(1, "no response in 300ms"), (2000, "was not read for 300ms")] {
            until(text, async || {
                let result = client.request(post("/hang", pieces(stream::repeat(50_000).take(count)))).await;
                matches!(result, Err(Error::NoResponse { is_timeout: true, cause, .. }) if cause.contains(text))
            })
            .await;
        }
    }
}

#[tokio::test]
async fn a_timeout_limits_the_wait_for_an_instance() {
    let world = World::start("http").await;
    let client = world.shop.http_client().timeout(LIMIT);
    let finds_none = async || client.request(get("/")).await.unwrap_err().to_string().contains("none is listed");
    until("the service is looked up", finds_none).await;
    tokio::time::pause();
    let began = Instant::now();
    assert!(finds_none().await);
    assert!((LIMIT..LIMIT * 2).contains(&began.elapsed()), "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_request_without_a_handshake_is_unsent_and_fails_over() {
    for protocol in PROTOCOLS {
        let world = World::start(protocol).await;
        let silent = TcpListener::bind(ANY_PORT).await.unwrap();
        world.list(silent.local_addr().unwrap().port()).await;
        let _ledger = world.serve("ledger", application()).await;
        let result = world.shop.http_client().timeout(LIMIT).request(get("/")).await;
        assert!(matches!(result, Err(Error::Unreachable { .. })), "{result:?}");
        world.datacenter.entry("service-resolver", "billing", json!({"Failover": {"*": {"Service": "ledger"}}})).await;
        until("a new client's first request fails over", async || {
            world.datacenter.join("shop").await.http_client().timeout(LIMIT * 2).request(get("/")).await.is_ok()
        })
        .await;
    }
}

#[tokio::test]
async fn the_chains_timeouts_end_responses_and_their_bodies() {
    let world = World::start("http").await;
    let _billing = world.serve("billing", application()).await;
    let channel = world.shop.client("billing").await.unwrap().channel();
    let callers = [Caller::of(world.shop.http_client()), Caller::of(channel)];
    let route = |setting: &str| json!({"Routes": [{"Destination": {setting: "200ms"}}]});
    for (kind, entry, stream, text) in [
        ("service-resolver", json!({"RequestTimeout": "100ms"}), "/ticks", "RequestTimeout of 100ms"),
        ("service-router", route("RequestTimeout"), "/ticks", "RequestTimeout of 200ms"),
        ("service-router", route("IdleTimeout"), "/quiet", "IdleTimeout of 200ms"),
    ] {
        world.datacenter.entry(kind, "billing", entry).await;
        for (caller, path) in callers.iter().flat_map(|caller| [(caller, "/hang"), (caller, stream)]) {
            until(text, async || {
                let reading = async { Result::<_>::Ok(caller.send(get(path)).await?.collect().await?) };
                // The client may not have the entry yet.
                let result = tokio::time::timeout(Duration::from_secs(1), reading).await;
                result.is_ok_and(|result| result.unwrap_err().to_string().contains(text))
            })
            .await;
        }
    }
}

#[tokio::test]
async fn the_chains_timeout_ends_an_upload_that_is_not_read() {
    for protocol in PROTOCOLS {
        let world = World::start(protocol).await;
        let _billing = world.serve("billing", application()).await;
        world.datacenter.entry("service-resolver", "billing", json!({"RequestTimeout": "300ms"})).await;
        until("the upload times out", async || {
            let result = soon(world.shop.http_client().request(post("/hang", pieces(stream::repeat(50_000))))).await;
            matches!(result, Err(Error::NoResponse { is_timeout: true, cause, .. }) if cause.contains("was not read"))
        })
        .await;
    }
}

#[tokio::test]
async fn a_resolvers_timeout_applies_to_netrpc_calls_but_not_to_watches() {
    let world = World::start("grpc").await;
    let _billing = world.serve("billing", server("a")).await;
    world.datacenter.entry("service-resolver", "billing", json!({"RequestTimeout": "1ns"})).await;
    let client = world.shop.client("billing").await.unwrap();
    until("a call times out", async || labels(&client, 1).await == "!").await;
    assert_eq!(soon(ProbeClient::new(&client).value().next()).await.unwrap().unwrap(), 1);
}

#[tokio::test]
async fn the_first_request_waits_for_an_agent_that_restarts() {
    let mut world = World::start("http").await;
    let _billing = world.serve("billing", application()).await;
    world.datacenter.local.kill();
    let began = Instant::now();
    let request = async { (world.shop.http_client().request(get("/")).await, began.elapsed()) };
    let ((result, waited), ()) = tokio::join!(biased; request, world.datacenter.local.start());
    // A starved machine may need longer for the restart than a request waits.
    assert!(result.is_ok() || waited >= Duration::from_secs(7), "{result:?} after {waited:?}");
}
