//! What the metric and the span of a plain HTTP request learn from its connection, and from the user's router.
use std::{any::Any, convert::Infallible, sync::Arc};

use axum::extract::MatchedPath;
use http::{Request, Response};
use proconsul_grpc_server::{Handler, HttpRoute, internal::HttpOrigin};
use tonic::{body::Body, codegen::BoxFuture};
use tower::util::MapRequestLayer;

use crate::context::Caller;

/// Gives each request its [`HttpOrigin`].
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

/// Lets an `axum::Router` report its routes. Only a layer inside that router can see them. Any other service stays as it is.
pub(in crate::server) fn reporting_routes(service: impl Handler + 'static) -> Arc<dyn Handler> {
    let Some(router) = <dyn Any>::downcast_ref::<axum::Router>(&service) else { return Arc::new(service) };
    let report = MapRequestLayer::new(|request: axum::extract::Request| {
        let extensions = request.extensions();
        if let (Some(route), Some(matched)) = (extensions.get::<HttpRoute>(), extensions.get::<MatchedPath>()) {
            route.set(matched.as_str());
        }
        request
    });
    // As in `axum::serve`, the handlers become services once, and not for each request.
    Arc::new(router.clone().layer(report).with_state::<()>(()))
}
