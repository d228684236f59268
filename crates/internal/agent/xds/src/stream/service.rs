//! Envoy's aggregated discovery service, as a gRPC handler.
use std::{
    convert::Infallible,
    fmt,
    net::SocketAddr,
    sync::{Arc, Weak},
};

use futures_util::{future::BoxFuture, stream::unfold};
use http::{HeaderMap, HeaderValue, Request, Response, header::CONTENT_TYPE};
use http_body::Frame;
use http_body_util::StreamBody;
use metrics::Counter;
use parking_lot::Mutex;
use proconsul_admin::{Proxies, view::ProxiesView};
use proconsul_agent::Agent;
use proconsul_backend::{Origin, SharedBackend};
use proconsul_grpc_server::{Handler, Peer};
use proconsul_structs::Token;
use proconsul_types::internal::metric;
use tokio::time::sleep;
use tonic::{Status, body::Body};

use super::{Load, ResourceType, capacity::Pace, framing::Requests, registry::Streams, session::Session};
use crate::needs::Watcher;

/// Reads the current counts of a server's datacenter. It is called for each new stream, so it must be cheap.
pub type LoadSource = Box<dyn Fn() -> Load + Send + Sync>;

/// Settings of the [`Xds`] service.
#[derive(Default)]
#[non_exhaustive]
pub struct Settings {
    /// `domain`, for the DNS names in the certificates of ingress gateways.
    pub domain: String,
    /// `alt_domain`; empty: there is none.
    pub alt_domain: String,
    /// The counts by which streams are limited and drained; `None`: no limit, as on a client agent.
    pub load: Option<LoadSource>,
    /// The backend for the queries of proxies; `None`: the agent's, which counts against `limits.rpc_rate`.
    pub backend: Option<SharedBackend>,
    /// `xds.inline_certificates`: leaves and roots are a part of listeners and clusters, as in Consul 1.21, so that each renewal drains
    /// connections. By default they are secrets.
    pub inline_certificates: bool,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").field("domain", &self.domain).finish_non_exhaustive()
    }
}

/// Serves `envoy.service.discovery.v3.AggregatedDiscoveryService` for the proxies in the catalog and at an agent.
///
/// It is the [`Handler`] of a gRPC surface, and the source of an admin listener's [`Proxies`].
pub struct Xds(Arc<Shared>);

/// What all streams use.
pub(super) struct Shared {
    pub(super) watcher: Watcher,
    pub(super) streams: Streams,
    pub(super) pace: Mutex<Pace>,
    /// Name of this node.
    pub(super) node: String,
    /// Responses that were sent, by [`ResourceType`].
    pub(super) responses: [Counter; 5],
}

impl Xds {
    /// Creates the service of a node. Its tasks run on the current Tokio runtime, and end after the service and its streams.
    pub fn new(agent: Agent, settings: Settings) -> Self {
        let Settings { domain, alt_domain, load, backend, inline_certificates } = settings;
        let backend = backend.unwrap_or_else(|| agent.backend().clone());
        let drains = load.is_some();
        let shared = Arc::new(Shared {
            node: agent.host().node().name.to_string(),
            watcher: Watcher::new(agent, backend, domain, alt_domain, inline_certificates),
            streams: Streams::new(load),
            pace: Mutex::default(),
            responses: ResourceType::ALL
                .map(|kind| metrics::counter!(metric::XDS_SERVER_RESPONSE.name, "type" => kind.as_str())),
        });
        if drains {
            tokio::spawn(drain(Arc::downgrade(&shared)));
        }
        Self(shared)
    }

    /// Closes the streams of all proxies that are not registered at this node's agent, with the status that makes a data plane choose
    /// another server. Returns their number. A proxy that comes back is served again.
    pub fn drain_all(&self) -> usize {
        self.0.streams.drain_all()
    }

    /// Sets `xds.update_max_per_second`, for all proxies together; `None`: no limit. A proxy's first configuration never waits.
    pub fn set_update_rate(&self, per_second: Option<f64>) {
        self.0.pace.lock().set_rate(per_second);
    }
}

async fn drain(shared: Weak<Shared>) {
    while let Some(pause) = shared.upgrade().map(|shared| shared.streams.drain_one()) {
        sleep(pause).await;
    }
}

impl Handler for Xds {
    fn call(&self, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        let shared = Arc::clone(&self.0);
        let is_delta = request.uri().path().ends_with("/DeltaAggregatedResources");
        let token =
            request.headers().get("x-consul-token").map(|token| Token::new(token.as_bytes())).unwrap_or_default();
        let peer = request.extensions().get::<Peer>().map_or(Origin::local().peer, |peer| peer.address);
        let body = request.into_body();
        Box::pin(async move {
            let opened =
                if is_delta { open(shared, token, peer, body).await } else { Err(Status::unknown("not implemented")) };
            Ok(opened.unwrap_or_else(Status::into_http))
        })
    }
}

/// Opens a stream. The session runs as the body of the response, in the task of its connection. HTTP/2 polls the body only while the
/// proxy reads, so nothing is queued for a proxy that does not read, and drops it when the proxy is gone.
async fn open(shared: Arc<Shared>, token: Token, peer: SocketAddr, body: Body) -> Result<Response<Body>, Status> {
    let session = Box::new(Session::new(shared, token, peer, Requests::new(body)));
    if let Err(status) = session.authenticate().await {
        session.close(&status);
        return Err(status);
    }
    let frames = unfold(Some(session), |session| async move {
        let mut session = session?;
        let status = match session.next().await {
            Ok(Some(bytes)) => return Some((Ok(Frame::data(bytes)), Some(session))),
            Ok(None) => Status::ok(""),
            Err(status) => {
                session.close(&status);
                status
            }
        };
        let mut trailers = HeaderMap::new();
        Some((status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None))
    });
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    Ok(response)
}

impl Proxies for Xds {
    fn list(&self) -> ProxiesView {
        self.0.streams.view()
    }

    fn explain(&self, stream: u64) -> Option<serde_json::Value> {
        self.0.streams.get(stream)?.explain()
    }
}

impl fmt::Debug for Xds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Xds").finish_non_exhaustive()
    }
}
