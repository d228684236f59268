//! A gRPC call as it passes through the layers, and the trait of the services that handle it.
use std::{
    any::Any,
    convert::Infallible,
    future::poll_fn,
    net::SocketAddr,
    task::{Context, Waker},
};

use bytes::Bytes;
use http::{Request, Response};
use proconsul_types::{Call, CallInfo, GrpcRow};
use tonic::{
    body::Body,
    codegen::{BoxFuture, StdError},
};
use tower_service::Service;

use crate::{own_task::TaskTicket, rules::Rules};

/// The caller's address and the call's deadline. The server inserts this into the extensions of every request.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// Remote address of the connection.
    pub address: SocketAddr,
    /// The time by which the response is due: the arrival of the call plus the client's `grpc-timeout`.
    pub deadline: Option<std::time::Instant>,
}

/// A call whose method has been found, on its way through the tower layers to its handler.
pub(crate) struct GrpcCall {
    pub(crate) info: CallInfo,
    pub(crate) row: &'static GrpcRow,
    /// The HTTP request. It is boxed, because each layer moves the call by value.
    pub(crate) request: Box<Request<Body>>,
    pub(crate) handler: std::sync::Arc<dyn Handler>,
    pub(crate) rules: &'static Rules,
    /// `Some` if the handler gets its own task.
    pub(crate) own_task: Option<TaskTicket>,
    /// The caller's trace context, if the call belongs to a trace.
    pub(crate) trace: Option<proconsul_trace::Context>,
}

impl Call for GrpcCall {
    fn info(&self) -> &CallInfo {
        &self.info
    }
}

/// A service that handles gRPC calls.
///
/// The servers that `tonic` generates implement this trait, also when they are wrapped in interceptors or tower layers.
pub trait Handler: Send + Sync {
    /// Handles one call.
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible>;

    /// Like [`call`](Self::call), but first waits until a tower service's `poll_ready` reports that it is ready.
    fn call_when_ready(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible>
    where
        Self: 'static,
    {
        self.call(request)
    }
}

impl<S, B> Handler for S
where
    S: Service<Request<Body>, Response = Response<B>, Error = Infallible> + Clone + Send + Sync,
    S::Future: Send + 'static,
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<StdError>,
{
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        boxed(Service::call(&mut self.clone(), request))
    }

    fn call_when_ready(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible>
    where
        Self: 'static,
    {
        let mut service = self.clone();
        if service.poll_ready(&mut Context::from_waker(Waker::noop())).is_ready() {
            return boxed(Service::call(&mut service, request));
        }
        Box::pin(async move {
            poll_fn(|cx| service.poll_ready(cx)).await?;
            boxed(Service::call(&mut service, request)).await
        })
    }
}

/// Boxes a response future and its body. A server that tonic has generated already returns the boxed types, so its
/// future is detected by a downcast and is not boxed twice.
fn boxed<F, B>(mut future: F) -> BoxFuture<Response<Body>, Infallible>
where
    F: Future<Output = Result<Response<B>, Infallible>> + Send + 'static,
    B: http_body::Body<Data = Bytes, Error: Into<StdError>> + Send + 'static,
{
    match <dyn Any>::downcast_mut::<BoxFuture<Response<Body>, Infallible>>(&mut future) {
        // The future is swapped out for a placeholder. `Pending` is zero-sized, so boxing it does not allocate.
        Some(erased) => std::mem::replace(erased, Box::pin(std::future::pending())),
        None => Box::pin(async { Ok(future.await?.map(Body::new)) }),
    }
}
