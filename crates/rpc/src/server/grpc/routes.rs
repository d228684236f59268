//! Runs the tower layers from `ServerBuilder::grpc_layer`, which see each gRPC call as an HTTP request and response.
use std::{
    convert::Infallible,
    fmt,
    future::ready,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::FutureExt;
use http::{Request, Response};
use proconsul_grpc_server::{Handler, internal::Mark};
use tonic::{Code, Status, body::Body, codegen::BoxFuture};
use tower::{ServiceExt, service_fn, util::BoxCloneSyncService};
use tower_service::Service;

use super::{plain_http::restore_version, services::ListenerServices, status_of, unread::UnreadBody};
use crate::{BoxError, layers::Passes};

pub(super) type GrpcResponseFuture = BoxFuture<Response<Body>, Infallible>;

/// A future with the same output as [`GrpcResponseFuture`], but not necessarily boxed.
pub(super) trait ResponseFuture: Future<Output = Result<Response<Body>, Infallible>> + Send + Unpin {}

impl<F: Future<Output = Result<Response<Body>, Infallible>> + Send + Unpin> ResponseFuture for F {}

pub(crate) type HttpLayer = Box<dyn FnOnce(GrpcRoutes) -> GrpcRoutes + Send>;

/// The inner service that a [`grpc_layer`](crate::ServerBuilder::grpc_layer) wraps. It runs the remaining layers, and then the gRPC
/// service. It never fails: an inner layer's error becomes a response with a gRPC status.
#[derive(Clone)]
pub struct GrpcRoutes {
    inner: BoxCloneSyncService<Request<Body>, Response<Body>, Status>,
    /// The error of `poll_ready`, which becomes the response to the next call.
    failure: Option<Status>,
}

impl GrpcRoutes {
    pub(crate) fn new<S, B>(service: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<B>, Error: Into<BoxError>, Future: Send + 'static>,
        S: Clone + Send + Sync + 'static,
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let service = service.map_response(|response| response.map(Body::new)).map_err(|error| status_of(error.into()));
        Self { inner: BoxCloneSyncService::new(service), failure: None }
    }

    /// Builds the stack of `grpc_layer`s, which all services and listeners share. Returns `None` if there are no such layers.
    pub(super) fn around_services(layers: Vec<HttpLayer>) -> Option<Self> {
        let innermost = Self::new(service_fn(|mut request: Request<Body>| async move {
            let ListenerExtension { services, passes } = request
                .extensions_mut()
                .remove()
                .ok_or("a `grpc_layer` has dropped the request's extensions: keep them")?;
            passes.count()?;
            restore_version(&mut request);
            Ok::<_, BoxError>(services.call(request).await?)
        }));
        (!layers.is_empty()).then(|| layers.into_iter().rev().fold(innermost, |next, wrap| wrap(next)))
    }
}

impl<B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static> Service<Request<B>> for GrpcRoutes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = GrpcResponseFuture;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        if self.failure.is_none() {
            self.failure = ready!(self.inner.poll_ready(cx)).err();
        }
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> GrpcResponseFuture {
        let calling = match self.failure.take() {
            Some(status) => ready(Err(status)).boxed(),
            None => Service::call(&mut self.inner, request.map(Body::new)),
        };
        Box::pin(calling.map(|result| Ok(result.unwrap_or_else(|status| Mark::Aborted.on(status.into_http())))))
    }
}

/// A request extension that tells the innermost service of the shared layer stack which listener's services the request is for.
#[derive(Clone)]
struct ListenerExtension {
    services: Arc<ListenerServices>,
    passes: Passes,
}

/// The services of one listener, behind the layers.
pub(super) struct LayeredServices {
    pub(super) services: Arc<ListenerServices>,
    pub(super) layers: Option<GrpcRoutes>,
}

impl Handler for LayeredServices {
    fn call(&self, request: Request<Body>) -> GrpcResponseFuture {
        Box::pin(self.respond(request))
    }
}

impl LayeredServices {
    pub(super) fn respond(&self, mut request: Request<Body>) -> impl ResponseFuture + use<> {
        let Some(layers) = &self.layers else { return self.services.call(request).left_future() };
        let passes = Passes::default();
        request
            .extensions_mut()
            .insert(ListenerExtension { services: Arc::clone(&self.services), passes: passes.clone() });
        if self.services.is_plain_http {
            // Do not wrap a plain HTTP request's body to track whether it is read. Only gRPC responses report that the handler has not run
            // (`NotRun`), and the wrapper would hide from a forwarding handler that the body is empty.
            return layers.call_when_ready(request).left_future().right_future();
        }
        let (request, unread) = UnreadBody::observe(request);
        let responding = layers.call_when_ready(request).map(move |Ok(mut response)| {
            let is_error = !response.status().is_success() || code_of(&response).is_some_and(|code| code != Code::Ok);
            // Mark an error response with whether a handler may have run. That depends on how often the request has passed through the
            // layers to a service.
            match is_error.then(|| passes.so_far()) {
                // The request was dropped unread and never reached a service, so a layer has rejected it: report that it has not run. Only
                // this case calls `close`, which bars the request from reaching a service later. A layer that still holds the request may
                // legitimately forward it after responding.
                Some(0) if unread.take().is_some() && passes.close() == 0 => response = Mark::NotRun.on(response),
                // A layer that has read the request, or still holds it, may have forwarded it to another server. So tell the caller that
                // the call may have run (`Aborted`).
                Some(0) => response = Mark::Aborted.on(response),
                Some(1) => {}
                // A tower layer has sent the call to a service more than once. Even if the last attempt was rejected, an earlier one may
                // have run, so tell the caller that the call may have run (`Aborted`).
                Some(_) if response.extensions().get::<Mark>().is_some() => response = Mark::Aborted.on(response),
                _ => _ = response.extensions_mut().remove::<Mark>(),
            }
            Ok(response)
        });
        responding.right_future().right_future()
    }
}

pub(super) fn code_of(response: &Response<Body>) -> Option<Code> {
    response.headers().get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()))
}

impl fmt::Debug for GrpcRoutes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrpcRoutes").finish_non_exhaustive()
    }
}
