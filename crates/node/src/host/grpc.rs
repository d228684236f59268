//! Unary gRPC calls of a server's HTTP API. The first attempt stays in the process, and passes the same layers as a call on a port.
use std::{
    convert::Infallible,
    net::SocketAddr,
    task::{Context, Poll},
};

use crate::remote::call_unary;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use proconsul_agent::host::{GrpcReply, GrpcRequest, GrpcStatus};
use proconsul_server::internal::LocalServer;
use proconsul_types::WireText;
use tonic::{body::Body, codegen::Service};

use super::grpc_retries::with_retries;

/// Beginning of the paths of the methods that only the server port has.
const INTERNAL: &str = "/hashicorp.consul.internal.";

/// Makes a call on behalf of the HTTP client at `peer`. Dropping the future cancels the call.
///
/// Retries go to the servers of the datacenter in turn, because Consul's server makes these calls as a client agent does.
pub(super) async fn call(
    server: &LocalServer,
    peer: SocketAddr,
    request: GrpcRequest,
) -> Result<GrpcReply, GrpcStatus> {
    let request = &request;
    let leads = || server.services().context.leadership.leads();
    let attempt = |is_retry: bool| async move {
        let reply = match is_retry.then(|| server.servers_channel()).flatten() {
            Some(servers) => Box::pin(call_unary(servers, request, usize::MAX)).await,
            None => call_unary(LocalChannel { server: server.clone(), peer }, request, usize::MAX).await,
        };
        reply.map_err(|status| GrpcStatus::new(status.code() as u8, status.message()))
    };
    match with_retries(request.path, attempt).await {
        // Only a follower holds a write that the leader's limit rejects, and Consul's call may well have begun at one.
        Err(status) if status.message == WireText::RATE_LIMITED_AT_LEADER.as_str() && leads() => {
            Box::pin(with_retries(request.path, |_| attempt(true))).await
        }
        result => result,
    }
}

#[derive(Clone)]
struct LocalChannel {
    server: LocalServer,
    peer: SocketAddr,
}

impl Service<Request<Body>> for LocalChannel {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Self { server, peer } = self.clone();
        let is_internal = request.uri().path().starts_with(INTERNAL);
        Box::pin(async move { Ok(server.call_grpc(request, peer, is_internal).await) })
    }
}
