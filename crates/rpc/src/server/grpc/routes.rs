//! The layers that see gRPC calls as HTTP, and the services behind them.
use std::{
    convert::Infallible,
    fmt,
    future::ready,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::FutureExt;
use http::{Request, Response};
use http_body::{Frame, SizeHint};
use proconsul_grpc_server::{Handler, Mark};
use tonic::{Code, Status, body::Body, codegen::BoxFuture};
use tower::{ServiceExt, service_fn, util::BoxCloneSyncService};
use tower_service::Service;

use super::status_of;
use crate::{BoxError, layers::Passes};

type Responding = BoxFuture<Response<Body>, Infallible>;

pub(crate) type HttpLayer = Box<dyn FnOnce(GrpcRoutes) -> GrpcRoutes + Send>;

/// The service that a [`grpc_layer`](crate::ServerBuilder::grpc_layer) wraps: the later layers, and then the called gRPC service. The error
/// of a later layer comes as a response with its status.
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

    /// Builds the one stack of all services. Without a layer it returns `None`.
    pub(super) fn around_services(layers: Vec<HttpLayer>) -> Option<Self> {
        let innermost = Self::new(service_fn(|mut request: Request<Body>| async move {
            let Destination { service, passes } = request
                .extensions_mut()
                .remove()
                .ok_or("a `grpc_layer` has dropped the request's extensions: keep them")?;
            passes.count()?;
            Ok::<_, BoxError>(call_service(&*service, request).await?)
        }));
        (!layers.is_empty()).then(|| layers.into_iter().rev().fold(innermost, |next, wrap| wrap(next)))
    }
}

impl<B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static> Service<Request<B>> for GrpcRoutes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Responding;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        if self.failure.is_none() {
            self.failure = ready!(self.inner.poll_ready(cx)).err();
        }
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Responding {
        let calling = match self.failure.take() {
            Some(status) => ready(Err(status)).boxed(),
            None => Service::call(&mut self.inner, request.map(Body::new)),
        };
        Box::pin(calling.map(|result| Ok(result.unwrap_or_else(|status| Mark::Aborted.on(status.into_http())))))
    }
}

/// The extension by which a request finds its service behind the layers.
#[derive(Clone)]
struct Destination {
    service: Arc<dyn Handler>,
    passes: Passes,
}

/// One service behind the layers.
pub(super) struct Routed {
    pub(super) service: Arc<dyn Handler>,
    pub(super) layers: Option<GrpcRoutes>,
}

impl Handler for Routed {
    fn call(&self, mut request: Request<Body>) -> Responding {
        let Some(layers) = &self.layers else { return call_service(&*self.service, request) };
        let passes = Passes::default();
        request.extensions_mut().insert(Destination { service: Arc::clone(&self.service), passes: passes.clone() });
        Box::pin(layers.call_when_ready(request).map(move |Ok(mut response)| {
            let is_error = !response.status().is_success() || code_of(&response).is_some_and(|code| code != Code::Ok);
            match is_error.then(|| passes.close()) {
                Some(0) => response = Mark::NotRun.on(response),
                Some(1) => {}
                // A layer has repeated the call, and a refusal of the last pass says nothing about the others.
                Some(_) if response.extensions().get::<Mark>().is_some() => response = Mark::Aborted.on(response),
                _ => _ = response.extensions_mut().remove::<Mark>(),
            }
            Ok(response)
        }))
    }
}

/// Calls a service, and marks its response to a method that it does not have.
///
/// A generated server does not list its methods. For an unknown one it drops the request unread, and writes a bare `UNIMPLEMENTED` by
/// hand. A handler cannot do that: tonic adds each `Status` that a handler returns to the extensions of its response.
fn call_service(service: &(dyn Handler + 'static), request: Request<Body>) -> Responding {
    let reads = Passes::default();
    let uri = request.uri().clone();
    let request = request.map(|body| Body::new(ObservedBody { body, first_read: Some(reads.clone()) }));
    Box::pin(service.call_when_ready(request).map(move |Ok(mut response)| {
        let is_unknown_method = code_of(&response) == Some(Code::Unimplemented)
            && response.extensions().get::<Status>().is_none()
            && !response.headers().contains_key(Status::GRPC_MESSAGE)
            && reads.close() == 0;
        if !is_unknown_method {
            return Ok(response);
        }
        // Only invalid details could make this fail, and there are none.
        let _ = Status::unimplemented(format!("unknown method {}", uri.path())).add_header(response.headers_mut());
        Ok(Mark::NotRun.on(response))
    }))
}

fn code_of(response: &Response<Body>) -> Option<Code> {
    response.headers().get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()))
}

/// A request's body that counts its first read. It cannot be read once its call has been reported as not run.
struct ObservedBody {
    body: Body,
    first_read: Option<Passes>,
}

impl http_body::Body for ObservedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(first_read) = &self.first_read {
            first_read.count().map_err(status_of)?;
            self.first_read = None;
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl fmt::Debug for GrpcRoutes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrpcRoutes").finish_non_exhaustive()
    }
}
