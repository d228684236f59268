//! A split gets its share and no more: with keys, with errors, behind a gateway, and beside a split in a peer.
use std::{collections::BTreeMap, time::Duration};

use hyper::Request;
use proconsul_mesh::Error;
use proconsul_rpc::{Server, ServerBuilder};
use serde_json::json;
use tonic::{Status, body::Body};

use crate::{
    canaries::{Caller, TwoVersions, labelled, post, serve_version},
    datacenter::{Datacenter, ReservedPort, until},
    service::ANY_PORT,
    sidecars::Sidecar,
};

fn tally<const N: usize>(counts: [(&str, usize); N]) -> BTreeMap<String, usize> {
    counts.map(|(label, count)| (label.to_owned(), count)).into()
}

/// Splits take turns, so 100 calls have their shares to within one call.
#[track_caller]
fn assert_near(seen: &BTreeMap<String, usize>, expected: &BTreeMap<String, usize>) {
    let are_near = seen.values().zip(expected.values()).all(|(seen, expected)| seen.abs_diff(*expected) <= 1);
    assert!(seen.keys().eq(expected.keys()) && are_near, "{seen:?}");
}

/// Serves gRPC calls with this status.
fn with_status(label: &'static str, status: Status) -> ServerBuilder {
    Server::builder().grpc_fallback(tower::service_fn(move |_: Request<Body>| {
        let mut response = status.clone().into_http::<Body>();
        response.headers_mut().insert("label", label.try_into().unwrap());
        std::future::ready(Ok(response))
    }))
}

#[tokio::test]
#[ignore = "needs time"]
async fn neither_keys_nor_errors_move_calls_to_the_canary() {
    for stable in [Status::not_found(""), Status::internal("")] {
        let TwoVersions { datacenter, billing, instances, shop } = TwoVersions::start("grpc").await;
        drop(instances);
        datacenter.lists("billing", &[]).await;
        let serve = |label, status| billing.register(with_status(label, status)).meta("version", label).bind(ANY_PORT);
        let instances = [serve("v1", stable).await.unwrap(), serve("v2", Status::ok("")).await.unwrap()];
        datacenter.lists("billing", &["passing"; 2]).await;
        let world = TwoVersions { datacenter, billing, instances, shop };
        world.split(98, 2).await;
        let client = world.shop.client("billing").await.unwrap();

        for has_keys in [false, true] {
            let mut seen = BTreeMap::new();
            for number in 0..100 {
                let channel = if has_keys { client.channel().with_key([number]) } else { client.channel() };
                let request = Request::post("/test.Any/Call").header("content-type", "application/grpc");
                let response = Caller::of(channel).send(request.body(Body::empty()).unwrap()).await.unwrap();
                *seen.entry(response.headers()["label"].to_str().unwrap().to_owned()).or_default() += 1;
            }
            assert_near(&seen, &tally([("v1", 98), ("v2", 2)]));
        }
    }
}

#[tokio::test]
async fn a_failover_target_whose_instances_are_listed_but_gone_is_passed_over() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("*", "allow").await;
    let targets = json!([{"Service": "lost"}, {"Service": "spare"}]);
    datacenter.entry("service-resolver", "billing", json!({"Failover": {"*": {"Targets": targets}}})).await;
    // As in a datacenter that has died, nothing takes this instance off the list.
    let lost = datacenter.join("lost").await.register(labelled("lost")).already_registered();
    let lost = lost.bind(ANY_PORT).await.unwrap();
    let listed = json!({"Service": "lost", "Port": lost.address().port(), "Connect": {"Native": true}});
    datacenter.put("catalog/register", json!({"Node": "far", "Address": "127.0.0.1", "Service": listed})).await;
    let spare = serve_version(&datacenter.join("spare").await, "spare", "v1").await;
    let shop = datacenter.join("shop").await;
    let callers = [Caller::of(shop.http_client()), Caller::of(shop.client("billing").await.unwrap().channel())];
    for caller in &callers {
        caller.reaches(&["lost"]).await;
    }

    lost.stop(Duration::from_secs(1)).await;
    for caller in &callers {
        caller.reaches(&["spare"]).await;
    }
    assert_eq!(shop.connect("billing").await.unwrap().peer_address(), spare.address());
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn services_behind_one_terminating_gateway_get_their_shares_and_keep_them_when_it_is_down() {
    let datacenter = Datacenter::start().await;
    datacenter.entry("proxy-defaults", "global", json!({"Config": {"protocol": "http"}})).await;
    datacenter.shop_to("*", "allow").await;
    let mut outside = Vec::new();
    for name in ["old", "older"] {
        let server = labelled(name).bind(ANY_PORT).await.unwrap();
        let service = json!({"Service": name, "Port": server.address().port()});
        datacenter
            .put("catalog/register", json!({"Node": "outside", "Address": "127.0.0.1", "Service": service}))
            .await;
        outside.push(server);
    }
    datacenter.entry("terminating-gateway", "egress", json!({"Services": [{"Name": "old"}, {"Name": "older"}]})).await;
    // The reservation outlasts the gateway, so that its port stays closed.
    let port = ReservedPort::new();
    let gateway = Sidecar::terminating_gateway(&datacenter, "egress", port.address).await;
    let _canary = serve_version(&datacenter.join("billing").await, "new", "v2").await;
    let splits = json!([{"Weight": 60, "Service": "old"}, {"Weight": 30, "Service": "older"}, {"Weight": 10}]);
    datacenter.entry("service-splitter", "billing", json!({"Splits": splits})).await;

    let shop = datacenter.join("shop").await;
    let client = shop.client("billing").configure(|client| client.hold(Duration::ZERO)).await.unwrap();
    let callers = [Caller::of(shop.http_client()), Caller::of(client.channel())];
    for caller in &callers {
        caller.reaches(&["new", "old", "older"]).await;
        assert_near(&caller.tally(100).await, &tally([("new", 10), ("old", 60), ("older", 30)]));
    }
    assert_eq!(shop.connect("older").await.unwrap().peer_address(), port.address);

    drop(gateway);
    for caller in &callers {
        assert!(caller.tally(100).await["new"].abs_diff(10) <= 1);
    }

    // A client that starts now has never seen the gateway.
    datacenter.put("agent/service/deregister/egress", json!(null)).await;
    let newcomer = Caller::of(datacenter.join("shop").await.http_client());
    for caller in callers.iter().chain([&newcomer]) {
        until("the gateway is gone", async || caller.label().await.contains("nor a registered terminating")).await;
        assert!(caller.tally(100).await["new"].abs_diff(10) <= 1);
    }
}

#[tokio::test]
async fn the_calls_of_a_split_in_a_peer_fail_with_the_cause() {
    let world = TwoVersions::start("http").await;
    let redirect = json!({"Redirect": {"Service": "invoices", "Peer": "east"}});
    world.datacenter.entry("service-resolver", "billing-east", redirect).await;
    let splits = json!([{"Weight": 95, "Service": "billing-east"}, {"Weight": 5}]);
    world.datacenter.entry("service-splitter", "billing", json!({"Splits": splits})).await;
    let client = world.shop.client("billing").await.unwrap();
    for caller in [Caller::of(world.shop.http_client()), Caller::of(client.channel())] {
        let seen = caller.tally(100).await;
        let failure = seen.keys().find(|result| result.contains("in the peer")).unwrap();
        assert_near(&seen, &tally([(failure, 95), ("v1", 5)]));
    }
    let error = world.shop.connect("billing-east").await.unwrap_err();
    assert!(matches!(&error, Error::Unreachable { cause, .. } if cause.contains("the peer \"east\"")), "{error}");
}

#[tokio::test]
async fn each_split_changes_the_headers_of_its_own_calls() {
    let world = TwoVersions::start("http").await;
    // Both splits lead to the same instance.
    let redirect = json!({"Redirect": {"Service": "billing", "ServiceSubset": "v1"}});
    world.datacenter.entry("service-resolver", "alias", redirect).await;
    let splits = json!([
        {"Weight": 50, "RequestHeaders": {"Set": {"Note": "stable", "x-peer": "%DOWNSTREAM_REMOTE_ADDRESS%"}}},
        {"Weight": 50, "Service": "alias", "RequestHeaders": {"Add": {"note": "100%%"}}, "ResponseHeaders": {"Remove": ["label"]}},
    ]);
    world.datacenter.entry("service-splitter", "billing", json!({"Splits": splits})).await;
    let client = world.shop.client("billing").await.unwrap();
    for caller in [Caller::of(world.shop.http_client()), Caller::of(client.channel())] {
        let mut seen = Vec::new();
        until("both splits have had a call", async || {
            let mut request = post(Body::empty());
            request.headers_mut().insert("note", "mine".try_into().unwrap());
            let response = caller.send(request).await.unwrap();
            let notes: Vec<_> = response.headers().get_all("note").iter().collect();
            seen.push(format!("{notes:?} {:?}", response.headers().get("label")));
            seen.sort();
            seen.dedup();
            seen.len() > 1
        })
        .await;
        assert_eq!(seen, [r#"["mine", "100%"] None"#, r#"["stable"] Some("v1")"#]);
    }
}
