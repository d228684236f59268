//! Routes xDS calls to a service that is set later. The service needs the node's agent, which starts after the ports are open.
use std::{
    convert::Infallible,
    future::ready,
    sync::{Arc, OnceLock, Weak},
    task::{Context, Poll},
};

use http::{Request, Response};
use proconsul_types::{GrpcListener::External, GrpcRow};
use tonic::{
    Status,
    body::Body,
    codegen::{BoxFuture, Service},
    server::NamedService,
};

use crate::Handler;

/// Rows of Envoy's aggregated discovery service in the method table. The rate limiter counts neither, as in Consul.
pub static XDS_METHODS: [GrpcRow; 2] = [
    row(
        "envoy.service.discovery.v3.AggregatedDiscoveryService.DeltaAggregatedResources",
        "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources",
        "Streams the configuration of a proxy, and its changes.",
    ),
    row(
        "envoy.service.discovery.v3.AggregatedDiscoveryService.StreamAggregatedResources",
        "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources",
        "Always fails: only the delta protocol is served.",
    ),
];

const fn row(name: &'static str, path: &'static str, meaning: &'static str) -> GrpcRow {
    GrpcRow { client_streaming: true, server_streaming: true, meaning, ..GrpcRow::bare(name, path, &[External]) }
}

/// Hands the calls of [`XDS_METHODS`] to a service that is set later. Without a service they get `UNAVAILABLE`, and Envoy retries.
/// Clones share the service.
#[derive(Clone, Debug, Default)]
pub struct XdsRoute(Arc<OnceLock<Weak<dyn Handler>>>);

impl XdsRoute {
    /// Sets the service. Only the first call has an effect. The reference is weak because the service refers to its server.
    pub fn serve(&self, service: Weak<dyn Handler>) {
        self.0.get_or_init(|| service);
    }
}

impl NamedService for XdsRoute {
    const NAME: &'static str = "envoy.service.discovery.v3.AggregatedDiscoveryService";
}

impl Service<Request<Body>> for XdsRoute {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.0.get().and_then(Weak::upgrade) {
            Some(service) => Handler::call(&*service, request),
            None => Box::pin(ready(Ok(Status::unavailable("the xDS service is not running").into_http()))),
        }
    }
}
