//! Calls, as the layers see them, and the services that answer them.
use std::{convert::Infallible, net::SocketAddr};

use http::{Request, Response};
use proconsul_types::{Call, CallInfo, GrpcRow};
use tonic::{body::Body, codegen::BoxFuture};
use tower_service::Service;

/// Caller and deadline of a call. Every request has it as an extension.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// Remote address of the connection.
    pub address: SocketAddr,
    /// Latest time for the answer: the client's `grpc-timeout`, counted from the call's arrival.
    pub deadline: Option<std::time::Instant>,
}

/// Call of a known method.
pub struct GrpcCall {
    pub(crate) info: CallInfo,
    pub(crate) row: &'static GrpcRow,
    pub(crate) request: Request<Body>,
    pub(crate) handler: std::sync::Arc<dyn Handler>,
    /// The trace that the call continues.
    pub(crate) trace: Option<proconsul_trace::Context>,
}

impl Call for GrpcCall {
    fn info(&self) -> &CallInfo {
        &self.info
    }
}

/// Service that answers calls. The servers that `tonic` generates implement it.
pub trait Handler: Send + Sync {
    /// Answers one call.
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible>;
}

impl<S> Handler for S
where
    S: Service<
            Request<Body>,
            Response = Response<Body>,
            Error = Infallible,
            Future = BoxFuture<Response<Body>, Infallible>,
        > + Clone
        + Send
        + Sync,
{
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        let mut service = self.clone();
        Service::call(&mut service, request)
    }
}
