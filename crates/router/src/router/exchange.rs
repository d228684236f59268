//! Joins an attempt to a transport, and has the exchanges of net/rpc. A transport makes one attempt and reports a fact.
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_mux::Route;
use proconsul_trace::Span;

use crate::{
    Call, Cause, Opened, Outgoing, Peer,
    pool::{CallExtras, INSECURE_METHODS, PING, RpcStream, spans},
    router::{Attempt, Inner, MethodName, OpenCall},
};

/// A transport's part of a call: it makes one attempt and reports a fact. It decides nothing.
pub(crate) trait Exchange: Sync {
    type Output: Send;

    /// Begins the span of an attempt.
    fn span(&self, _to: &Peer) -> Span {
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

    /// Gives a response whose final status is still to come an [`OpenCall`], and returns true if it has done so.
    fn follow(&self, _output: &mut Self::Output, _attempt: &Attempt<'_>) -> bool {
        false
    }

    /// Waits until an attempt may choose its server.
    fn ready(&self) -> impl Future<Output = Result<(), Cause>> + Send {
        async { Ok(()) }
    }

    fn run(&self, attempt: &Attempt<'_>) -> impl Future<Output = Result<Self::Output, Cause>> + Send;
}

/// A net/rpc call.
pub(crate) struct NetRpcCall<'a> {
    pub(crate) call: Outgoing<'a>,
    pub(crate) extras: Option<&'a CallExtras<'a>>,
}

impl NetRpcCall<'static> {
    /// Time limit of a probe.
    pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

    pub(crate) fn probe(Call { method, body, .. }: Call<'static>) -> Self {
        let call =
            Outgoing { method, body, repeatable: true, timeout: Some(Self::PROBE_TIMEOUT), ..Outgoing::default() };
        Self { call, extras: None }
    }
}

impl Exchange for NetRpcCall<'_> {
    type Output = Bytes;

    fn span(&self, to: &Peer) -> Span {
        spans::attempt(to, self.call.method)
    }

    fn is_unary(&self) -> bool {
        true
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Bytes, Cause> {
        let without_wait = attempt.without_wait();
        let call = || {
            let Outgoing { method, body, repeatable, caller, .. } = self.call;
            let body = without_wait.as_deref().unwrap_or(body);
            Call { method, body, timeout: attempt.time_left(), repeatable, caller }
        };
        let pool = attempt.pool();
        if INSECURE_METHODS.contains(&self.call.method) {
            return Box::pin(pool.call_insecure(attempt.server(), call(), attempt)).await;
        }
        let lease = pool.lease(attempt.server(), attempt).await?;
        let result = lease.pooled.session.send(call(), self.extras, &attempt.queued).await;
        let reply = result.inspect_err(|cause| pool.failed(attempt.server(), &lease, cause))?;
        attempt.check_current(&reply).map(|()| reply)
    }
}

/// Opens a stream on a session, and lets the caller begin a call on it.
pub(crate) struct OpenStream<'a, B> {
    pub(crate) router: &'a Arc<Inner>,
    pub(crate) method: &'static str,
    pub(crate) begin: B,
}

impl<T: Send, F, B> Exchange for OpenStream<'_, B>
where
    B: Fn(RpcStream, Option<Duration>) -> F + Sync,
    F: Future<Output = Result<T, Cause>> + Send,
{
    type Output = (T, Option<OpenCall>);

    fn span(&self, to: &Peer) -> Span {
        spans::attempt(to, self.method)
    }

    fn follow(&self, _has_its_open_call: &mut Self::Output, _: &Attempt<'_>) -> bool {
        true
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Self::Output, Cause> {
        let lease = attempt.pool().lease(attempt.server(), attempt).await?;
        let result =
            (self.begin)(RpcStream::open(Arc::clone(&lease.pooled), &attempt.queued)?, attempt.time_left()).await;
        let stream = result.inspect_err(|cause| attempt.pool().failed(attempt.server(), &lease, cause))?;
        let open = OpenCall::new(self.router, attempt, MethodName::NetRpc(self.method)).on_session(&lease.pooled);
        Ok((stream, Some(open)))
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
            match NetRpcCall::probe(PING).run(attempt).await {
                Ok(_) | Err(Cause::Answered(_)) => {}
                Err(cause) => return Err(cause),
            }
        }
        attempt.pool().open(attempt.server(), self.route).await
    }
}
