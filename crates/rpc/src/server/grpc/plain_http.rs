//! Sends plain HTTP requests through the layers, with two exceptions that bypass them: public paths, and CORS preflights for gRPC-Web.
use std::{collections::BTreeMap, future::ready, sync::Arc};

use futures_util::FutureExt;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, Version, header, uri::PathAndQuery};
use proconsul_grpc_server::{Handler, internal::split_path};
use tonic::body::Body;

use super::{context_of, routes::GrpcResponseFuture};
use crate::BuildError;

/// Calls a service without the layers.
fn call_directly(service: &(dyn Handler + 'static), mut request: Request<Body>) -> GrpcResponseFuture {
    let context = context_of(&mut request);
    request.extensions_mut().insert(context);
    service.call_when_ready(request)
}

/// Serves the paths from `ServerBuilder::public_http` directly, and passes every other plain HTTP request to the user's tower layers.
pub(super) struct PublicPaths {
    public: BTreeMap<String, Arc<dyn Handler>>,
    /// The handler for paths that are not in `public`, which runs the user's tower layers first. If it is `None`, those paths get a 404.
    layered: Option<Arc<dyn Handler>>,
}

impl PublicPaths {
    /// Puts a router for the unauthenticated `paths` in front of `layered`, the handler for all other plain HTTP requests. Returns
    /// `layered` itself if there are no such paths.
    pub(super) fn before(
        layered: Option<Arc<dyn Handler>>,
        paths: &[(String, Arc<dyn Handler>)],
    ) -> Result<Option<Arc<dyn Handler>>, BuildError> {
        let mut public = BTreeMap::new();
        for (path, service) in paths {
            let is_exact = path.starts_with('/')
                && !path.contains(['*', '{'])
                && path.parse::<PathAndQuery>().is_ok_and(|parsed| parsed.path() == path);
            if !is_exact || public.insert(path.clone(), Arc::clone(service)).is_some() {
                return Err(BuildError::PublicPath(path.clone()));
            }
        }
        Ok(if public.is_empty() { layered } else { Some(Arc::new(Self { public, layered })) })
    }
}

impl Handler for PublicPaths {
    fn call(&self, request: Request<Body>) -> GrpcResponseFuture {
        match (self.public.get(request.uri().path()), &self.layered) {
            (Some(service), _) => call_directly(&**service, request),
            (None, Some(layered)) => layered.call(request),
            (None, None) => {
                let mut response = Response::new(Body::empty());
                *response.status_mut() = StatusCode::NOT_FOUND;
                ready(Ok(response)).boxed()
            }
        }
    }
}

/// The HTTP version with which a plain request has arrived.
#[derive(Clone, Copy)]
struct ActualVersion(Version);

/// Relabels plain HTTP requests as HTTP/2 before they enter the `grpc_layer`s, because `GrpcWebLayer` responds with 400 to any HTTP/1
/// request that is not gRPC-Web.
pub(super) struct AsHttp2(pub(super) Arc<dyn Handler>);

impl Handler for AsHttp2 {
    fn call(&self, mut request: Request<Body>) -> GrpcResponseFuture {
        let actual = ActualVersion(std::mem::replace(request.version_mut(), Version::HTTP_2));
        request.extensions_mut().insert(actual);
        self.0.call(request)
    }
}

/// Restores the HTTP version that [`AsHttp2`] has replaced, once the request has passed through the layers.
pub(super) fn restore_version(request: &mut Request<Body>) {
    if let Some(ActualVersion(version)) = request.extensions_mut().remove() {
        *request.version_mut() = version;
    }
}

/// Sends a browser's CORS preflight for a gRPC-Web call directly to the plain HTTP service, bypassing the server's layers.
///
/// A preflight has no token, so the server's layers might reject it before a CORS layer in that service could respond. If the response has
/// no CORS headers, the request goes through the layers as usual.
///
/// The bypass is unauthenticated. So it applies only to the paths of gRPC services that the server knows, and only the status and the CORS
/// headers of the response are returned.
pub(super) struct Preflights {
    pub(super) router: Arc<dyn Handler>,
    pub(super) service_names: Vec<&'static str>,
    pub(super) services: Arc<dyn Handler>,
}

impl Preflights {
    /// If `path` ends in `/Service/Method` for a known gRPC service, returns just that suffix. Any prefix is removed, because it could
    /// route the unauthenticated request to a REST handler.
    fn method_in(&self, path: &str) -> Option<Uri> {
        let (prefixed, method) = split_path(path)?;
        let service = prefixed.rsplit('/').next().filter(|service| self.service_names.contains(service))?;
        format!("/{service}/{method}").parse().ok()
    }
}

impl Handler for Preflights {
    fn call(&self, request: Request<Body>) -> GrpcResponseFuture {
        let method = (request.method() == Method::OPTIONS).then(|| self.method_in(request.uri().path()));
        let Some(method) = method.flatten() else { return self.services.call(request) };
        let (head, body) = request.into_parts();
        let mut offer = Request::from_parts(head.clone(), Body::empty());
        *offer.uri_mut() = method;
        // The router may contain a tonic-generated server, which ignores the HTTP method and would run a handler for this unauthenticated
        // request. An unknown `grpc-encoding` makes that server reject the request before any handler runs.
        offer.headers_mut().insert("grpc-encoding", HeaderValue::from_static("not-a-grpc-request"));
        let (offered, services) = (call_directly(&*self.router, offer), Arc::clone(&self.services));
        Box::pin(async move {
            let response = offered.await?;
            if !response.headers().contains_key(header::ACCESS_CONTROL_ALLOW_ORIGIN) {
                return services.call(Request::from_parts(head, body)).await;
            }
            let headers = response.headers().iter();
            let cors =
                headers.filter(|(name, _)| name.as_str().starts_with("access-control-") || *name == header::VARY);
            let mut permission = Response::new(Body::empty());
            *permission.status_mut() = response.status();
            permission.headers_mut().extend(cors.map(|(name, value)| (name.clone(), value.clone())));
            Ok(permission)
        })
    }
}
