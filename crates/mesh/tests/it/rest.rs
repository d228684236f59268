//! The HTTP client: its versions, what it sends again, and what it learns from responses.
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use hyper::{Request, Response, Version};
use proconsul_mesh::Error;
use proconsul_rpc::Server;
use serde_json::json;
use tokio::sync::Notify;
use tonic::body::Body;

use crate::{
    canaries::{Caller, TwoVersions, post, serve_version},
    datacenter::{ReservedPort, soon, until},
    service::ANY_PORT,
};

#[tokio::test]
async fn each_request_gets_its_split_in_the_services_version_of_http() {
    for (protocol, expected) in [("http", "HTTP/1.1"), ("http2", "HTTP/2.0")] {
        let world = TwoVersions::start(protocol).await;
        world.split(75, 25).await;
        let caller = Caller::of(world.shop.http_client());
        assert!(caller.tally(40).await["v2"].abs_diff(10) <= 1);
        for (version, expected) in [(Version::HTTP_11, expected), (Version::HTTP_2, "HTTP/2.0")] {
            let mut request = post(Body::empty());
            *request.version_mut() = version;
            assert_eq!(caller.send(request).await.unwrap().headers()["version"], expected);
        }
        let error = world.shop.http_client().request(Request::new(String::new())).await.unwrap_err();
        assert!(matches!(error, Error::Setting(_)), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs time"]
async fn a_request_goes_to_another_instance_only_if_it_was_never_sent() {
    for protocol in ["http", "http2"] {
        let world = TwoVersions::start(protocol).await;
        let closed = ReservedPort::new();
        let listed = json!({"Name": "billing", "Port": closed.address.port(), "Meta": {"version": "v1"}, "Connect": {"Native": true}});
        world.datacenter.put("agent/service/register", listed).await;
        let is_listed = async || world.datacenter.get("health/connect/billing").await.as_array().unwrap().len() == 3;
        until("the closed port is listed", is_listed).await;
        let caller = Caller::of(world.shop.http_client());
        assert!(caller.tally(20).await.keys().all(|label| label.starts_with('v')));

        // Both instances of `stock` take a request and never respond. The first one then loses its connection.
        let (runs, has_run) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
        let stock = world.datacenter.join("stock").await;
        let mut instances = Vec::new();
        for _ in 0..2 {
            let (runs, has_run) = (Arc::clone(&runs), Arc::clone(&has_run));
            let hangs = tower::service_fn(move |_: Request<Body>| {
                runs.fetch_add(1, SeqCst);
                has_run.notify_one();
                std::future::pending::<Result<Response<String>, std::convert::Infallible>>()
            });
            instances.push(stock.register(Server::builder().http(hangs)).bind(ANY_PORT).await.unwrap());
        }
        world.datacenter.lists("stock", &["passing"; 2]).await;
        let get = || Request::get("http://stock/").body(String::new()).unwrap();
        let cut = async {
            has_run.notified().await;
            for connections in instances.iter().map(|instance| instance.server().connections()) {
                for entry in connections.entries() {
                    connections.kill(entry.id());
                }
            }
        };
        let (result, ()) = soon(async { tokio::join!(world.shop.http_client().request(get()), cut) }).await;
        assert!(matches!(result, Err(Error::NoResponse { is_timeout: false, .. })), "{result:?}");
        assert_eq!(runs.load(SeqCst), 1);
    }
}

#[tokio::test]
async fn server_errors_steer_requests_within_a_subset_and_client_errors_do_not() {
    let world = TwoVersions::start("http").await;
    let _odd = serve_version(&world.billing, "odd", "v1").await;
    let caller = Caller::of(world.shop.http_client());
    caller.reaches(&["odd", "v1"]).await;
    for (status, expected) in [(404, 49..=51), (503, 1..=25)] {
        let mut count = 0;
        for _ in 0..100 {
            let request = Request::get("http://billing/").header("status-odd", status).body(Body::empty()).unwrap();
            let response = caller.send(request).await.unwrap();
            assert_ne!(response.headers()["label"], "v2");
            count += u32::from(response.status() == status);
        }
        assert!(expected.contains(&count), "{status}: {count}");
    }
}
