//! Joins an attempt to a transport, and has the exchanges of net/rpc. A transport makes one attempt and reports a fact.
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

/// Time limit of a probe.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// The probe of a server's net/rpc.
pub(super) const PING: Outgoing<'_> = Outgoing {
    method: pool::PING.method,
    body: pool::PING.body,
    repeatable: true,
    waits: false,
    timeout: Some(PROBE_TIMEOUT),
    caller: None,
};

/// A transport's part of a call: it makes one attempt and reports a fact. It decides nothing.
pub(crate) trait Exchange: Sync {
    type Output: Send;

    /// Begins the span of an attempt.
    fn span(&self, _attempt: &Attempt<'_>) -> Span {
        Span::default()
    }

    /// Returns false if a part of the request is gone.
    fn can_send_again(&self) -> bool {
        true
    }

    /// Learns that an attempt's request was taken back before any of it had left.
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

    /// Gives a response whose final status is still to come an [`OpenCall`](super::OpenCall), and returns true if it has done so.
    fn follow(&self, _output: &mut Self::Output, _attempt: &Attempt<'_>) -> bool {
        false
    }

    /// Waits until an attempt may choose its server.
    fn ready(&self) -> impl Future<Output = Result<(), Cause>> + Send {
        async { Ok(()) }
    }

    fn run(&self, attempt: &Attempt<'_>) -> impl Future<Output = Result<Self::Output, Cause>> + Send;
}

/// The exchange of a net/rpc call with one reply.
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
    /// Returns a request as this attempt's session gets it now.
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

/// Opens a connection on a route.
pub(crate) struct OpenRoute {
    pub(crate) route: Route,
    /// The server must respond to a ping first. A frozen server would accept the connection.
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
