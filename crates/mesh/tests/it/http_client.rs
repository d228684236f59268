//! The HTTP client and channels under routers, timeouts and failures.
mod bodies; // the framing of a request's body
#[cfg(target_os = "linux")]
mod dead_host; // dropped packets, in a network namespace
mod http2; // shared connections, and what goes over the wire
mod routes; // a service-router, for each way to call
mod timeouts; // the caller's timeout, and the chain's
mod visibility; // warnings and metrics

use std::{convert::Infallible, future::pending, time::Duration};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::{Request, Response, body::Frame};
use proconsul_mesh::{Instance, Mesh};
use proconsul_rpc::{Server, ServerBuilder};
use serde_json::json;
use tonic::body::Body;

use crate::{
    datacenter::{Datacenter, PATIENCE, until},
    service::ANY_PORT,
};

const PROTOCOLS: [&str; 2] = ["http", "http2"];

fn get(path: &str) -> Request<Body> {
    Request::get(format!("http://billing{path}")).body(Body::empty()).unwrap()
}

fn post(path: &str, body: Body) -> Request<Body> {
    Request::post(format!("http://billing{path}")).body(body).unwrap()
}

/// Returns a body with pieces of these sizes.
fn pieces(sizes: impl Stream<Item = usize> + Send + 'static) -> Body {
    Body::new(StreamBody::new(sizes.map(|size| Ok::<_, Infallible>(Frame::data(Bytes::from(vec![0; size]))))))
}

/// Returns a body with a byte every 50 ms.
fn ticks(count: usize) -> Body {
    pieces(stream::repeat(()).take(count).then(|()| tokio::time::sleep(Duration::from_millis(50))).map(|()| 1))
}

/// The path chooses the response. Its headers have the request's target and `note`s.
fn application() -> ServerBuilder {
    Server::builder().http(tower::service_fn(async |request: Request<Body>| {
        let (head, body) = request.into_parts();
        let body = match head.uri.path() {
            "/hang" => pending().await,
            "/upload" => Body::new(body.collect().await.map_or(0, |all| all.to_bytes().len()).to_string()),
            "/quiet" => pieces(stream::iter([1]).chain(stream::pending())),
            "/ticks" => ticks(usize::MAX),
            "/large" => pieces(stream::repeat(65_536).take(160)),
            "/rows" => pieces(stream::repeat(60).take(50_000)),
            _ => body,
        };
        let response = Response::builder().header("target", head.uri.path_and_query().unwrap().as_str());
        let response = head.headers.get_all("note").iter().fold(response, |it, note| it.header("note", note));
        Ok::<_, Infallible>(response.body(body).unwrap())
    }))
}

/// A datacenter in which `shop` may call every service.
struct World {
    datacenter: Datacenter,
    shop: Mesh,
}

impl World {
    async fn start(protocol: &str) -> Self {
        let datacenter = Datacenter::start().await;
        datacenter.entry("proxy-defaults", "global", json!({"Config": {"protocol": protocol}})).await;
        datacenter.shop_to("*", "allow").await;
        Self { shop: datacenter.join("shop").await, datacenter }
    }

    async fn serve(&self, service: &str, server: ServerBuilder) -> Instance {
        let registration = self.datacenter.join(service).await.register(server).check_ttl(PATIENCE);
        let instance = registration.bind(ANY_PORT).await.unwrap();
        self.datacenter.lists(service, &["passing"]).await;
        instance
    }

    /// Lists a port as a healthy instance of `billing`.
    async fn list(&self, port: u16) {
        let listed = json!({"Name": "billing", "Port": port, "Connect": {"Native": true}});
        self.datacenter.put("agent/service/register", listed).await;
        until("it is listed", async || self.datacenter.get("health/connect/billing").await != json!([])).await;
    }
}
