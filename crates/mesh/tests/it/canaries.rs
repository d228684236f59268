//! Canaries, rollbacks and failover, for each way to call a service.
use std::{collections::BTreeMap, future::ready, time::Duration};

use futures_util::{FutureExt, future::BoxFuture, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::{Request, Response, body::Frame};
use hyper_util::{client::legacy::Client as Hyper, rt::TokioExecutor};
use proconsul_mesh::{Instance, Mesh};
use proconsul_rpc::{Result, Server, ServerBuilder, ServingStatus};
use serde_json::{Value, json};
use tokio::{sync::watch, task::JoinSet};
use tonic::{body::Body, transport::Endpoint};
use tower::{Service, ServiceExt};

use crate::{
    datacenter::{Datacenter, PATIENCE, is_scenario, soon, until},
    service::ANY_PORT,
};

/// Serves plain HTTP. A response has the status in the header `status`, this label, the request's `note` headers, and the request's body.
pub(crate) fn labelled(label: &str) -> ServerBuilder {
    let label = label.to_owned();
    Server::builder().http(tower::service_fn(move |request: Request<Body>| {
        let status = request.headers().get(format!("status-{label}")).map_or("200", |status| status.to_str().unwrap());
        let head = Response::builder().status(status).header("label", &label);
        let head = request.headers().get_all("note").iter().fold(head, |head, note| head.header("note", note));
        ready(Ok(head.header("version", format!("{:?}", request.version())).body(request.into_body()).unwrap()))
    }))
}

/// Any client of plain HTTP.
pub(crate) struct Caller(Box<dyn Fn(Request<Body>) -> Responding + Send + Sync>);

type Responding = BoxFuture<'static, Result<Response<Body>>>;

impl Caller {
    pub(crate) fn of<S, B>(client: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<B>, Future: Send> + Clone + Send + Sync + 'static,
        S::Error: Into<proconsul_rpc::BoxError>,
        B: hyper::body::Body<Data = bytes::Bytes, Error: Into<proconsul_rpc::BoxError>> + Send + 'static,
    {
        let convert =
            |result: std::result::Result<Response<B>, S::Error>| Ok(result.map_err(Into::into)?.map(Body::new));
        Self(Box::new(move |request| Box::pin(client.clone().oneshot(request).map(convert))))
    }

    /// Returns hyper's client for HTTP/1 and for HTTP/2, with the mesh as its connector.
    fn with_connector(mesh: &Mesh) -> [Self; 2] {
        [false, true]
            .map(|is_http2| Self::of(Hyper::builder(TokioExecutor::new()).http2_only(is_http2).build(mesh.clone())))
    }

    pub(crate) async fn send(&self, request: Request<Body>) -> Result<Response<Body>> {
        soon((self.0)(request)).await
    }

    /// Returns the label of the instance that responds, or the error.
    pub(crate) async fn label(&self) -> String {
        let exchange = async {
            let (head, body) = self.send(post(Body::new("bread".to_owned()))).await?.into_parts();
            let body = body.collect().await?.to_bytes();
            let label = head.headers.get("label").ok_or_else(|| format!("{} {body:?}", head.status))?;
            assert_eq!(body, "bread");
            Result::<_>::Ok(label.to_str()?.to_owned())
        };
        exchange.await.unwrap_or_else(|error| format!("failed: {error} ({:?})", error.source()))
    }

    pub(crate) async fn tally(&self, calls: usize) -> BTreeMap<String, usize> {
        let mut tally = BTreeMap::new();
        for _ in 0..calls {
            *tally.entry(self.label().await).or_default() += 1;
        }
        tally
    }

    /// Waits until twenty calls in a row go to these instances, and to no other.
    pub(crate) async fn reaches(&self, labels: &[&str]) {
        until(&format!("calls go to {labels:?}"), async || self.tally(20).await.keys().eq(labels)).await;
    }
}

pub(crate) fn post(body: Body) -> Request<Body> {
    Request::post("http://billing/").body(body).unwrap()
}

/// `billing` in the versions `v1` and `v2`, and its caller.
pub(crate) struct TwoVersions {
    pub(crate) datacenter: Datacenter,
    pub(crate) billing: Mesh,
    pub(crate) instances: [Instance; 2],
    pub(crate) shop: Mesh,
}

impl TwoVersions {
    /// `v1` is the default subset, and fails over to `v2`.
    pub(crate) async fn start(protocol: &str) -> Self {
        let datacenter = Datacenter::start().await;
        datacenter.entry("proxy-defaults", "global", json!({"Config": {"protocol": protocol}})).await;
        datacenter.shop_to("*", "allow").await;
        let subsets =
            json!({"v1": {"Filter": "Service.Meta.version == v1"}, "v2": {"Filter": "Service.Meta.version == v2"}});
        let resolver = json!({"Subsets": subsets, "DefaultSubset": "v1", "Failover": {"v1": {"ServiceSubset": "v2"}}});
        datacenter.entry("service-resolver", "billing", resolver).await;
        let billing = datacenter.join("billing").await;
        let instances = [serve_version(&billing, "v1", "v1").await, serve_version(&billing, "v2", "v2").await];
        datacenter.lists("billing", &["passing"; 2]).await;
        let shop = datacenter.join("shop").await;
        Self { datacenter, billing, instances, shop }
    }

    pub(crate) async fn split(&self, v1: u8, v2: u8) {
        let splits = json!([{"Weight": v1, "ServiceSubset": "v1"}, {"Weight": v2, "ServiceSubset": "v2"}]);
        self.datacenter.entry("service-splitter", "billing", json!({"Splits": splits})).await;
    }

    async fn set_maintenance_of_v1(&self, is_on: bool) {
        let path = format!("agent/service/maintenance/{}?enable={is_on}", self.instances[0].id());
        self.datacenter.put(&path, Value::Null).await;
    }

    /// Returns hyper's and tonic's clients with the connector, and the HTTP client.
    fn callers(&self) -> Vec<Caller> {
        let tonic = Endpoint::from_static("http://billing").connect_with_connector_lazy(self.shop.clone());
        Caller::with_connector(&self.shop)
            .into_iter()
            .chain([Caller::of(tonic), Caller::of(self.shop.http_client())])
            .collect()
    }
}

pub(crate) async fn serve_version(mesh: &Mesh, label: &str, version: &str) -> Instance {
    mesh.register(labelled(label)).meta("version", version).check_ttl(PATIENCE).bind(ANY_PORT).await.unwrap()
}

#[tokio::test]
async fn pooled_connections_follow_a_rollback_maintenance_and_a_recovery() {
    let world = TwoVersions::start("http").await;
    let callers = world.callers();
    let all_reach = async |label| {
        for caller in &callers {
            caller.reaches(&[label]).await;
        }
    };
    world.split(0, 100).await;
    all_reach("v2").await;
    world.split(100, 0).await;
    all_reach("v1").await;
    world.set_maintenance_of_v1(true).await;
    all_reach("v2").await;
    world.set_maintenance_of_v1(false).await;
    all_reach("v1").await;
}

#[tokio::test]
async fn a_request_in_flight_finishes_at_an_instance_that_has_left() {
    let world = TwoVersions::start("http").await;
    let callers = world.callers();
    let mut open = Vec::new();
    for caller in &callers {
        let (end, ended) = tokio::sync::oneshot::channel::<()>();
        let last = ended.map(|_| Result::<_>::Ok(Frame::data(bytes::Bytes::from("the end"))));
        let response = caller.send(post(Body::new(StreamBody::new(stream::once(last))))).await.unwrap();
        assert_eq!(response.headers()["label"], "v1");
        open.push((end, response));
    }
    world.split(0, 100).await;
    for (caller, (end, response)) in callers.iter().zip(open) {
        caller.reaches(&["v2"]).await;
        drop(end);
        assert_eq!(soon(response.into_body().collect()).await.unwrap().to_bytes(), "the end");
    }
}

#[tokio::test]
#[ignore = "needs time"]
async fn a_rolling_restart_fails_no_request() {
    let TwoVersions { datacenter: _datacenter, billing, instances: [mut old, _], shop } =
        TwoVersions::start("http").await;
    let mut tasks = JoinSet::new();
    let mut latest = Vec::new();
    for caller in
        Caller::with_connector(&shop).into_iter().chain([Caller::of(shop.http_client())]).map(std::sync::Arc::new)
    {
        for _ in 0..3 {
            let (caller, label) = (caller.clone(), watch::Sender::new(String::new()));
            latest.push(label.subscribe());
            tasks.spawn(async move {
                while !label.borrow().starts_with("failed") {
                    label.send_replace(caller.label().await);
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            });
        }
    }
    for label in ["a", "b", "c"] {
        let new = serve_version(&billing, label, "v1").await;
        let mut leaving = Some(std::mem::replace(&mut old, new));
        // A stop gives its callers half a second to move, which a starved machine may miss. So only the scenario relies on that time.
        if let Some(instance) = leaving.take_if(|_| is_scenario()) {
            instance.stop(PATIENCE).await;
        } else if let Some(instance) = &leaving {
            instance.server().health().set_service_status("", ServingStatus::NotServing).await;
        }
        for latest in &mut latest {
            let seen = soon(latest.wait_for(|it| it == label || it.starts_with("failed"))).await.unwrap();
            assert_eq!(*seen, label);
        }
        if let Some(instance) = leaving {
            until("its connections close", async || instance.server().connections().is_empty()).await;
            instance.stop(PATIENCE).await;
        }
    }
}

#[tokio::test]
#[ignore = "needs time"]
async fn a_quiet_upstream_keeps_its_instances_while_the_agent_is_down() {
    let mut world = TwoVersions::start("http").await;
    let [v1, _] = &world.instances;
    let address = v1.address();
    assert_eq!(world.shop.connect("billing").await.unwrap().peer_address(), address);
    world.datacenter.local.kill();
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(3600)).await;
    tokio::time::resume();
    world.shop.connect("stock").await.unwrap_err();
    assert_eq!(world.shop.connect("billing").await.unwrap().peer_address(), address);
}
