//! Lets the user's HTTP router report the route template that a request has matched, for the request's metric and span.
use std::sync::{Arc, OnceLock};

/// An extension of each plain HTTP request, through which a router reports the route that it has matched.
///
/// The route becomes `http.route` in the request's metric and span. A server sets it by itself for an `axum::Router`.
///
/// ```
/// fn matched<B>(request: &http::Request<B>) {
///     if let Some(route) = request.extensions().get::<proconsul_grpc_server::HttpRoute>() {
///         route.set("/users/{id}");
///     }
/// }
/// ```
#[derive(Clone, Debug, Default)]
pub struct HttpRoute(Arc<OnceLock<Arc<str>>>);

impl HttpRoute {
    /// Sets the route. It must be a template such as `/users/{id}`, and not the request's path. Only the first one counts.
    pub fn set(&self, route: &str) {
        self.0.get_or_init(|| route.into());
    }

    pub(super) fn get(&self) -> Option<Arc<str>> {
        self.0.get().cloned()
    }
}
