//! Routes a call to its gRPC service. This happens after all layers, so a layer that rewrites the path changes the service.
use std::{collections::BTreeMap, future::ready, sync::Arc};

use futures_util::FutureExt;
use http::{Request, Response, StatusCode, Version, header::CONTENT_TYPE, uri::PathAndQuery};
use proconsul_grpc_server::{
    Handler,
    go_status::unknown_service,
    internal::{Mark, is_grpc_web, split_path},
};
use tonic::{Code, Status, body::Body};

use super::{
    routes::{GrpcResponseFuture, ResponseFuture, code_of},
    unread::UnreadBody,
};
use crate::{
    NotLeader,
    error::{is_not_leader, log_sources},
};

/// The services of one listener.
pub(super) struct ListenerServices {
    pub(super) named: BTreeMap<&'static str, Arc<dyn Handler>>,
    /// Handles calls to services that are not in `named`.
    pub(super) fallback: Option<Arc<dyn Handler>>,
    /// The service for plain HTTP, which may be a router with gRPC services in it.
    pub(super) router: Option<Arc<dyn Handler>>,
    /// True if this value handles plain HTTP rather than gRPC. Every request then goes to `router` unchanged.
    pub(super) is_plain_http: bool,
}

impl ListenerServices {
    /// Sends every request to `router`.
    pub(super) fn plain_http(router: Arc<dyn Handler>) -> Self {
        Self { named: BTreeMap::new(), fallback: None, router: Some(router), is_plain_http: true }
    }

    pub(super) fn call(&self, request: Request<Body>) -> impl ResponseFuture + use<> {
        let (name, _) = split_path(request.uri().path()).unwrap_or_default();
        let service = self.named.get(name).or(self.fallback.as_ref());
        let is_web_over_http1 = request.version() < Version::HTTP_2 && is_grpc_web(request.headers());
        let responding: GrpcResponseFuture = match (service, &self.router) {
            (_, Some(router)) if self.is_plain_http => router.call_when_ready(request),
            // This is a gRPC-Web call that no tower layer has translated to gRPC. Try the user's plain HTTP service (`router`) before the
            // gRPC `service`, because it may contain the same service behind its own gRPC-Web layer.
            (Some(service), Some(router)) if is_web_over_http1 => {
                call_router(&**router, request, Some(Arc::clone(service)))
            }
            (Some(service), _) => return call_service(&**service, request).left_future(),
            (None, Some(router)) => call_router(&**router, request, None),
            (None, None) => Box::pin(ready(Ok(Mark::NotRun.on(unknown(request.uri().path()))))),
        };
        responding.right_future()
    }
}

fn unknown(path: &str) -> Response<Body> {
    let (service, _) = split_path(path).unwrap_or_default();
    unknown_service(service).into_http()
}

/// Calls a gRPC service, and marks the response as `NotRun` if the service does not have the requested method.
///
/// A server that tonic has generated does not list its methods, so an unknown method is recognized by the response. The generated code
/// drops the request unread, and responds `UNIMPLEMENTED` with no message and no `Status` extension. A handler's own `UNIMPLEMENTED` looks
/// different, because tonic adds every `Status` that a handler returns to the response's extensions.
fn call_service(service: &(dyn Handler + 'static), request: Request<Body>) -> impl ResponseFuture + use<> {
    let target = request.uri().path_and_query().cloned();
    let (request, unread) = UnreadBody::observe(request);
    service.call_when_ready(request).map(move |Ok(mut response)| {
        if let Some(status) = response.extensions().get::<Status>() {
            log_sources(target.as_ref().map(PathAndQuery::path), status);
            return Ok(mark_not_leader(response));
        }
        let is_unknown_method = unread.take().is_some()
            && code_of(&response) == Some(Code::Unimplemented)
            && !response.headers().contains_key(Status::GRPC_MESSAGE);
        if !is_unknown_method {
            return Ok(response);
        }
        let path = target.as_ref().map_or("", PathAndQuery::path);
        // Only invalid details could make this fail, and there are none.
        let _ = Status::unimplemented(format!("unknown method {path}")).add_header(response.headers_mut());
        Ok(Mark::NotRun.on(response))
    })
}

/// Sends a gRPC or gRPC-Web call to the plain HTTP service, which may be a router that contains gRPC services.
///
/// If the response is not gRPC, and is a success, a 404 or a 405, the router does not have the gRPC service. The call then goes to
/// `otherwise`, if that is set and the request is still unread. Otherwise it fails as a call to an unknown service.
fn call_router(
    router: &(dyn Handler + 'static),
    request: Request<Body>,
    otherwise: Option<Arc<dyn Handler>>,
) -> GrpcResponseFuture {
    let (head, body) = request.into_parts();
    let (mut request, unread) = UnreadBody::observe(Request::from_parts(head.clone(), body));
    if !is_grpc_web(request.headers()) {
        // If an outer layer has translated gRPC-Web to gRPC, the version may still be HTTP/1. A second `GrpcWebLayer` in the router lets
        // gRPC through only if the version is HTTP/2.
        *request.version_mut() = Version::HTTP_2;
    }
    let responding = router.call_when_ready(request);
    Box::pin(async move {
        let response = responding.await?;
        let is_missing = matches!(response.status(), StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED);
        let is_grpc =
            response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
        if is_grpc || !(is_missing || response.status().is_success()) {
            return Ok(mark_not_leader(response));
        }
        match (unread.take(), otherwise) {
            (Some(body), Some(service)) => call_service(&*service, Request::from_parts(head, body)).await,
            (Some(_), None) if is_missing => Ok(Mark::NotRun.on(unknown(head.uri.path()))),
            _ => Ok(unknown(head.uri.path())),
        }
    })
}

/// If the handler has returned [`NotLeader`], marks the response as `NotRun`, so that the client may try another server.
///
/// tonic puts the handler's `Status` into the response's extensions, and `NotLeader` is recognized by its `Error::source`. That source is
/// not sent over the network, so a status that the handler merely relays from a backend is not marked.
fn mark_not_leader(mut response: Response<Body>) -> Response<Body> {
    if !response.extensions().get::<Status>().is_some_and(|status| is_not_leader(status)) {
        return response;
    }
    // Overwrite the status with `UNAVAILABLE`, because a handler that used `Status::from_error` has produced another code. `add_header`
    // fails only for malformed status details, and this status has none.
    let _ = Status::from(NotLeader).add_header(response.headers_mut());
    Mark::NotRun.on(response)
}
