//! A `service-router`, for each way to call a service.
use std::time::Duration;

use proconsul_mesh::Error;
use proconsul_rpc::CallOptions;
use serde_json::json;

use super::{PROTOCOLS, World, application, get};
use crate::{
    canaries::{Caller, TwoVersions},
    datacenter::until,
    service::{labels, server},
};

#[tokio::test]
async fn only_matching_requests_reach_the_canary_and_each_destination_keeps_its_weights() {
    let world = TwoVersions::start("http").await;
    world.split(75, 25).await;
    let routes = json!([
        {"Match": {"HTTP": {"QueryParam": [{"Name": "trial", "Present": true}]}}, "Destination": {"ServiceSubset": "v2"}},
        {"Match": {"HTTP": {"PathExact": "/split"}}},
        {"Destination": {"ServiceSubset": "v1"}},
    ]);
    world.datacenter.entry("service-router", "billing", json!({"Routes": routes})).await;
    let channel = world.shop.client("billing").await.unwrap().channel();
    for caller in [Caller::of(world.shop.http_client()), Caller::of(channel)] {
        let mut at_canary = [0; 3];
        for (at, path) in ["/", "/?trial", "/split"].into_iter().enumerate().cycle().take(120) {
            at_canary[at] += u32::from(caller.send(get(path)).await.unwrap().headers()["label"] == "v2");
        }
        assert!(matches!(at_canary, [0, 40, 9..=11]), "{at_canary:?}");
    }
    for _ in 0..4 {
        assert_eq!(world.shop.connect("billing").await.unwrap().peer_address(), world.instances[0].address());
    }
}

#[tokio::test]
async fn a_route_rewrites_the_prefix_and_changes_headers_after_its_split() {
    for protocol in PROTOCOLS {
        let world = World::start(protocol).await;
        let _ledger = world.serve("ledger", application()).await;
        let add = |note| json!({"Add": {"note": note}});
        let split = json!({"Weight": 100, "RequestHeaders": add("a"), "ResponseHeaders": add("c")});
        world.datacenter.entry("service-splitter", "ledger", json!({"Splits": [split]})).await;
        let to = json!({"Service": "ledger", "PrefixRewrite": "/new/", "RequestHeaders": add("b"), "ResponseHeaders": add("d")});
        let routes = [json!({"PathPrefix": "/old/", "CaseInsensitive": true}), json!({"PathExact": "/exact"})];
        let routes = routes.map(|http| json!({"Match": {"HTTP": http}, "Destination": to}));
        world.datacenter.entry("service-router", "billing", json!({"Routes": routes})).await;
        let channel = world.shop.client("billing").await.unwrap().channel();
        for caller in [Caller::of(world.shop.http_client()), Caller::of(channel)] {
            for (path, expected) in [("/OLD/a%2F?b", "/new/a%2F?b"), ("/exact?b", "/new/?b")] {
                let response = caller.send(get(path)).await.unwrap();
                assert_eq!(response.headers()["target"], expected);
                assert_eq!(Vec::from_iter(response.headers().get_all("note")), ["a", "b", "c", "d"]);
            }
        }
        // The default route has no instance, and does not borrow one.
        let result = world.shop.http_client().timeout(Duration::from_millis(100)).request(get("/")).await;
        assert!(matches!(&result, Err(Error::Unreachable { cause, .. }) if cause.contains("router")), "{result:?}");
    }
}

#[tokio::test]
async fn netrpc_takes_a_routes_destination_which_cannot_answer_for_another() {
    let world = World::start("grpc").await;
    let ledger = world.serve("ledger", server("a")).await;
    world.list(ledger.address().port()).await;
    let http = json!({"PathPrefix": "/Probe/", "Methods": ["POST"], "Header": [{"Name": "Trial", "Exact": "yes"}]});
    let to = json!({"Service": "ledger", "PrefixRewrite": "/Other/", "RequestTimeout": "1ns"});
    let routes = json!({"Routes": [{"Match": {"HTTP": http}, "Destination": to}]});
    world.datacenter.entry("service-router", "billing", routes).await;

    let client = world.shop.client("billing").configure(|client| client.hold(Duration::ZERO)).await.unwrap();
    assert_eq!(labels(&client.with_options(CallOptions::new().metadata("trial", "yes")), 2).await, "aa");
    assert_eq!(labels(&client, 2).await, "!!");
    for caller in [Caller::of(world.shop.http_client().timeout(Duration::from_secs(1))), Caller::of(client.channel())] {
        until("the identity is refused", async || {
            caller.send(get("/")).await.unwrap_err().to_string().contains("it is of the service")
        })
        .await;
    }
}
