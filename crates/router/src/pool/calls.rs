//! Sends one net/rpc request on a stream of a yamux session, and waits for its reply.
use bytes::Bytes;
use proconsul_netrpc::internal::{SentRequest, StreamLease};
use proconsul_yamux::internal::ExchangeExt as _;

use super::{QueuedHandle, RpcSession, SessionRequest};
use crate::{
    Cause,
    cause::response::reply_of,
    liveness::{InFlight, Liveness},
    request::Content,
};

/// A call whose request has been submitted to the connection. Dropping it cancels the call, and notifies the server immediately.
pub(crate) struct PendingCall<'c> {
    session: &'c RpcSession,
    stream: StreamLease<'c>,
    in_flight: Option<InFlight<&'c Liveness>>,
    request: SentRequest<'c>,
    /// True if the body is forwarded from another caller, in which case the stream is closed after the reply instead of being reused.
    ///
    /// If the body has the wrong type, Go's decoder can mistake its remaining bytes for the stream's next request, which would belong to a
    /// different caller.
    is_forwarded: bool,
}

impl RpcSession {
    /// Hands a request to the connection, on an idle stream if there is one.
    pub(crate) fn begin<'c>(&'c self, request: SessionRequest<'c>) -> Result<PendingCall<'c>, Cause> {
        let parts = self.parts(&request)?;
        let (in_flight, mut stream) = (Some(InFlight::begin(&**self.liveness())), self.idle.lease());
        let client = stream.client(&self.control, self.token.as_ref());
        if let Some(queued) = request.queued {
            queued.set(QueuedHandle::NetRpc(client.get_mut().next_request()));
        }
        let is_forwarded = matches!(request.content, Content::Forwarded(_));
        Ok(PendingCall { session: self, request: parts.submit(client, |io| io)?, stream, in_flight, is_forwarded })
    }

    /// See [`Session::send`](super::Session::send).
    pub(super) async fn exchange(&self, request: SessionRequest<'_>) -> Result<Bytes, Cause> {
        self.begin(request)?.reply().await
    }
}

impl PendingCall<'_> {
    pub(crate) async fn reply(&mut self) -> Result<Bytes, Cause> {
        let session = self.session;
        let explaining = match self.request.response(self.stream.client(&session.control, None)).await {
            Ok(response) => {
                if let Some(in_flight) = self.in_flight.take() {
                    in_flight.finish();
                }
                let is_reusable = response.error.is_empty() && !self.is_forwarded;
                self.stream.release(if is_reusable { session.idle_streams_max() } else { 0 });
                return reply_of(response);
            }
            Err(error) => Box::pin(session.explain(error)),
        };
        self.stream.cancel();
        self.in_flight = None;
        Err(explaining.await)
    }
}
