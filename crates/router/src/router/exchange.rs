//! The interface through which the router sends one attempt of a call over some protocol, such as net/rpc or gRPC, and learns how it ended.
//! The implementations for net/rpc are here too.
use std::time::Duration;

use bytes::Bytes;
use proconsul_mux::Route;
use proconsul_trace::Span;

use super::Attempt;
use crate::{
    Cause, Opened, Outgoing, SendOptions, SessionRequest,
    pool::{self, INSECURE_METHODS, send_alone, spans},
    request::RpcRequest,
};

/// The timeout of a probe, such as a ping that tests whether a server responds.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// The `Status.Ping` call with which a server's net/rpc service is probed.
pub(super) const PING: Outgoing<'_> = Outgoing {
    method: pool::PING.method,
    body: pool::PING.body,
    repeatable: true,
    waits: false,
    timeout: Some(PROBE_TIMEOUT),
    caller: None,
};

/// The transport-specific part of a call. It makes one attempt and reports how that attempt ended. It makes no decisions about retries or
/// servers.
pub(crate) trait Exchange: Sync {
    type Output: Send;

    /// Begins the span of an attempt.
    fn span(&self, _attempt: &Attempt<'_>) -> Span {
        Span::default()
    }

    /// Returns false if the request cannot be replayed, because a part of it is not buffered any more.
    fn can_send_again(&self) -> bool {
        true
    }

    /// Called when an attempt's request was removed from its connection's queue before any byte of it was sent.
    fn withdrawn(&self) {}

    /// Returns true if two attempts can send the request at the same time.
    fn can_hedge(&self) -> bool {
        true
    }

    /// Returns true if the request is one whole message, and the call is not known to be a stream.
    fn is_unary(&self) -> bool {
        false
    }

    /// Returns the handler's error, if the transport delivers it as a response.
    fn error_in(_output: &Self::Output) -> Option<Cause> {
        None
    }

    /// Attaches an [`OpenCall`](super::OpenCall) to a response whose final status will arrive later, such as a stream, so that the status
    /// is reported then.
    ///
    /// Returns false if the response is already complete.
    fn follow(&self, _output: &mut Self::Output, _attempt: &Attempt<'_>) -> bool {
        false
    }

    /// Runs before each attempt chooses its server, and can delay the attempt. A gRPC channel uses this to wait while its client is
    /// switching servers. By default it does not wait.
    fn ready(&self) -> impl Future<Output = Result<(), Cause>> + Send {
        async { Ok(()) }
    }

    fn run(&self, attempt: &Attempt<'_>) -> impl Future<Output = Result<Self::Output, Cause>> + Send;
}

/// The transport that makes one attempt of a unary net/rpc call.
pub(crate) struct NetRpc;

impl Exchange for NetRpc {
    type Output = Bytes;

    fn span(&self, attempt: &Attempt<'_>) -> Span {
        spans::attempt(attempt.server(), attempt.call.method())
    }

    fn is_unary(&self) -> bool {
        true
    }

    fn run(&self, attempt: &Attempt<'_>) -> impl Future<Output = Result<Bytes, Cause>> + Send {
        attempt.send(attempt.call.request)
    }
}

impl Attempt<'_> {
    /// Builds the `SessionRequest` that a pooled net/rpc connection sends for this attempt: the request's header and body, with the time
    /// that the attempt has left.
    pub(super) fn session_request<'a>(&'a self, request: &'a RpcRequest<'a>) -> SessionRequest<'a> {
        let RpcRequest { header, content, is_repeatable, .. } = request;
        let (time_left, queued) = (self.time_left(), Some(&self.queued));
        SessionRequest { header, content: *content, is_repeatable: *is_repeatable, time_left, queued }
    }

    /// Sends a net/rpc request to the attempt's server.
    async fn send(&self, request: &RpcRequest<'_>) -> Result<Bytes, Cause> {
        let (pool, server, without_wait) = (self.pool(), self.server(), self.without_wait());
        if INSECURE_METHODS.contains(&request.header.method) {
            return Box::pin(async {
                let (io, _place) = pool.lease_insecure(server, self).await?;
                send_alone(io, self.session_request(request)).await
            })
            .await;
        }
        let lease = pool.lease(server, self).await?;
        let attempt = || {
            let content = without_wait.as_deref().map_or(request.content, |body| request.content.with_body(body));
            SessionRequest { content, ..self.session_request(request) }
        };
        let result = match lease.pooled.unwrapped_session() {
            Some(session) => session.begin(attempt())?.reply().await,
            None => lease.pooled.session.send(attempt()).await,
        };
        let reply = result.inspect_err(|cause| pool.failed(server, &lease, cause))?;
        self.check_current(&reply).map(|()| reply)
    }
}

/// The exchange that opens a dedicated connection for one of the protocols of a server's RPC port.
pub(crate) struct OpenRoute {
    pub(crate) route: Route,
    /// Ping the server before connecting. The kernel of a frozen server still accepts connections, so a successful dial proves nothing.
    pub(crate) pings: bool,
}

impl Exchange for OpenRoute {
    type Output = Opened;

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Opened, Cause> {
        if self.pings {
            match attempt.send(&RpcRequest::new(attempt.call.request.to, PING, SendOptions::default())).await {
                Ok(_) | Err(Cause::Answered(_)) => {}
                Err(cause) => return Err(cause),
            }
        }
        attempt.pool().open(attempt.server(), self.route).await
    }
}
