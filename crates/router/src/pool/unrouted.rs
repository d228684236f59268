//! Makes net/rpc calls directly on one connection, without retries or load balancing, for a program that has no router.
use std::{fmt, net::SocketAddr, sync::atomic::Ordering::Relaxed, time::Duration};

use bytes::Bytes;
use proconsul_netrpc::{
    Client,
    internal::{CallHeader, Metadata, RequestParts},
};

use super::{RpcSession, SessionRequest};
use crate::{Cause, Io, cause::response::reply_of, liveness::Standing, request::Content};

/// A net/rpc call whose request is encoded, for [`RpcSession::call`].
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// The method, for example `KVS.Get`.
    pub method: &'a str,
    /// The request, one msgpack value.
    pub body: &'a [u8],
    /// The caller's timeout, which is sent with the request. A proconsul server reads it, and Consul's servers ignore it.
    pub timeout: Option<Duration>,
    /// True if the call is idempotent, and so may be retried on another server.
    ///
    /// Such a call fails with [`Cause::Frozen`] as soon as a ping to the server is overdue, whereas other calls keep waiting.
    pub repeatable: bool,
    /// The address of the original caller, if the call is being forwarded. A proconsul server logs it.
    pub caller: Option<SocketAddr>,
}

impl<'a> Call<'a> {
    pub(super) fn header(&self) -> CallHeader<'a> {
        CallHeader { caller: self.caller, ..CallHeader::new(self.method) }
    }

    pub(super) fn request(&self, header: &'a CallHeader<'a>) -> SessionRequest<'a> {
        let content = Content::Encoded(self.body);
        SessionRequest { header, content, is_repeatable: self.repeatable, time_left: self.timeout, queued: None }
    }
}

/// Leaves out the body, which may hold a token.
impl fmt::Debug for Call<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("method", &self.method).field("bytes", &self.body.len()).finish_non_exhaustive()
    }
}

impl RpcSession {
    /// Makes a call. Dropping the future cancels the call: a request that is still queued is never sent, and otherwise the server is
    /// notified.
    ///
    /// # Errors
    /// [`Cause`].
    pub async fn call(&self, call: Call<'_>) -> Result<Bytes, Cause> {
        let header = call.header();
        tokio::select! {
            biased;
            reply = self.exchange(call.request(&header)) => reply,
            silence = self.liveness().until(Standing::silence), if call.repeatable => {
                self.is_given_up.store(true, Relaxed);
                Err(Cause::Frozen(silence))
            }
        }
    }
}

/// Makes one call on a dedicated connection, without yamux. This is for callers without a certificate, whose protocol does not use yamux.
///
/// # Errors
/// [`Cause`].
pub async fn call_alone(io: impl Io, call: Call<'_>) -> Result<Bytes, Cause> {
    send_alone(io, call.request(&call.header())).await
}

/// Sends a request on a dedicated connection, without yamux. The methods that are called this way carry their credentials in the argument,
/// so the header gets no token and no metadata.
pub(crate) async fn send_alone(io: impl Io, request: SessionRequest<'_>) -> Result<Bytes, Cause> {
    let header = CallHeader { token: None, metadata: Metadata::NONE, ..*request.header };
    reply_of(RequestParts { header: &header, ..request.parts(None)? }.send_on(&mut Client::new(io)).await?)
}
