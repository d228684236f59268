//! A streaming net/rpc call. It has a dedicated yamux stream, on which further items follow the request and the response.
use std::{fmt, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use proconsul_trace::Span;
use tokio::time::Instant;

use super::{Attempt, Exchange, Inner, MethodName, NetRpc, OpenCall, RoutedCall, Router};
use crate::{Cause, SendError, SessionRequest, pool::RpcStream, request::RpcRequest};

/// A stream whose server has responded without an error.
pub struct OpenedStream {
    /// The stream.
    pub io: RpcStream,
    /// The body of the response.
    pub reply: Bytes,
    /// Bytes that were already read from the stream after the end of the response.
    pub read_ahead: BytesMut,
    /// The deadline of the whole call.
    pub deadline: Option<Instant>,
    /// The handle with which the caller reports the call's final status.
    pub call: OpenCall,
}

/// Leaves out the bytes, which are a user's data.
impl fmt::Debug for OpenedStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenedStream").field("call", &self.call).finish_non_exhaustive()
    }
}

/// Starts a streaming call, and returns its stream once the server has responded.
///
/// `method` repeats the request's method as a static string, because the final status is reported after `request` is gone.
///
/// The request's timeout limits only the wait for the response. So it is not sent to the server, which gets the `deadline` of the whole
/// call.
///
/// # Errors
/// [`SendError`].
pub async fn open_stream(
    router: &Router,
    request: &RpcRequest<'_>,
    method: &'static str,
    deadline: Option<Instant>,
) -> Result<Box<OpenedStream>, SendError> {
    let router = &router.0;
    let exchange = StreamExchange { router, method, deadline };
    RoutedCall::new(router, &router.policy, request, Some(&router.sessions)).run(&exchange).await
}

struct StreamExchange<'a> {
    router: &'a Arc<Inner>,
    method: &'static str,
    deadline: Option<Instant>,
}

impl Exchange for StreamExchange<'_> {
    type Output = Box<OpenedStream>;

    fn span(&self, attempt: &Attempt<'_>) -> Span {
        NetRpc.span(attempt)
    }

    fn follow(&self, _: &mut Self::Output, _: &Attempt<'_>) -> bool {
        // True tells the router that the call's final status will be reported later. `run` has already attached the `OpenCall` that does
        // so.
        true
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Self::Output, Cause> {
        let Self { router, method, deadline } = *self;
        let lease = attempt.pool().lease(attempt.server(), attempt).await?;
        // Send at least 1 ns, because a timeout of zero means "no limit" on the wire.
        let time_left = deadline.map(|end| end.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1)));
        let request = SessionRequest { time_left, ..attempt.session_request(attempt.call.request) };
        let opened = RpcStream::open(Arc::clone(&lease.pooled), request).await;
        let (io, reply, read_ahead) =
            opened.inspect_err(|cause| attempt.pool().failed(attempt.server(), &lease, cause))?;
        let call = OpenCall::new(router, attempt, MethodName::NetRpc(method));
        let call = call.on_session(&lease.pooled).with_deadline(deadline);
        Ok(Box::new(OpenedStream { io, reply, read_ahead, deadline, call }))
    }
}
