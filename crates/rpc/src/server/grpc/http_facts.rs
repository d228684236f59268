//! Supplies attributes for the metric and the span of a plain HTTP request: the client's address, whether it uses TLS, and the matched
//! route.
use std::{any::Any, convert::Infallible, sync::Arc};

use axum::extract::MatchedPath;
use http::{Request, Response};
use proconsul_grpc_server::{Handler, HttpRoute, internal::HttpOrigin};
use tonic::{body::Body, codegen::BoxFuture};
use tower::util::MapRequestLayer;

use crate::context::Caller;

/// Wraps a handler, and adds to each request an [`HttpOrigin`] extension with the client's address and whether it uses TLS.
pub(super) struct WithOrigin(pub(super) Arc<dyn Handler>);

impl Handler for WithOrigin {
    fn call(&self, mut request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        if let Some(caller) = request.extensions().get::<Caller>() {
            let origin = HttpOrigin { client: caller.address(), is_tls: caller.is_tls() };
            request.extensions_mut().insert(origin);
        }
        self.0.call(request)
    }
}

/// If `service` is an `axum::Router`, adds a layer to it that reports each request's matched route.
///
/// The layer must be inside the router, because the route is not visible outside. Any other service is returned unchanged.
pub(in crate::server) fn reporting_routes(service: impl Handler + 'static) -> Arc<dyn Handler> {
    let Some(router) = <dyn Any>::downcast_ref::<axum::Router>(&service) else { return Arc::new(service) };
    let report = MapRequestLayer::new(|request: axum::extract::Request| {
        let extensions = request.extensions();
        if let (Some(route), Some(matched)) = (extensions.get::<HttpRoute>(), extensions.get::<MatchedPath>()) {
            route.set(matched.as_str());
        }
        request
    });
    // `with_state` converts the handlers to services once instead of for each request. `axum::serve` does the same.
    Arc::new(router.clone().layer(report).with_state::<()>(()))
}
