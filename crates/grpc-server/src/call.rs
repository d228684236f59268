//! Calls, as the layers see them, and the services that answer them.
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

/// Caller and deadline of a call. Every request has it as an extension.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// Remote address of the connection.
    pub address: SocketAddr,
    /// Latest time for the answer: the client's `grpc-timeout`, counted from the call's arrival.
    pub deadline: Option<std::time::Instant>,
}

/// Call of a known method.
pub(crate) struct GrpcCall {
    pub(crate) info: CallInfo,
    pub(crate) row: &'static GrpcRow,
    /// Boxed, because each layer moves the call.
    pub(crate) request: Box<Request<Body>>,
    pub(crate) handler: std::sync::Arc<dyn Handler>,
    pub(crate) rules: &'static Rules,
    /// `Some` if the handler gets its own task.
    pub(crate) own_task: Option<TaskTicket>,
    /// The trace that the call continues.
    pub(crate) trace: Option<proconsul_trace::Context>,
}

impl Call for GrpcCall {
    fn info(&self) -> &CallInfo {
        &self.info
    }
}

/// Service that answers calls. The servers that `tonic` generates implement it, also inside interceptors and tower layers.
pub trait Handler: Send + Sync {
    /// Answers one call.
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible>;

    /// As [`call`](Self::call), after the `poll_ready` of a tower service.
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

/// Erases the types of a response's future and body. The future of a generated server has those types already, and gets no second box.
fn boxed<F, B>(mut future: F) -> BoxFuture<Response<Body>, Infallible>
where
    F: Future<Output = Result<Response<B>, Infallible>> + Send + 'static,
    B: http_body::Body<Data = Bytes, Error: Into<StdError>> + Send + 'static,
{
    match <dyn Any>::downcast_mut::<BoxFuture<Response<Body>, Infallible>>(&mut future) {
        // The placeholder has no size, so it allocates nothing.
        Some(erased) => std::mem::replace(erased, Box::pin(std::future::pending())),
        None => Box::pin(async { Ok(future.await?.map(Body::new)) }),
    }
}
