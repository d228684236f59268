//! Connections as a pool needs them: sessions for calls, and byte streams for everything else.
use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_netrpc::internal::{Metadata, Payloads, RequestBody, RequestParts};
use proconsul_types::{Secret, WireText};

use crate::{
    Cause, Io, Peer, RpcSession,
    pool::{QueuedRequest, Retransmissions},
};

/// Makes connections to servers. [`TcpConnect`](crate::TcpConnect) is the usual one; simulations have their own.
pub trait Connect: Send + Sync + 'static {
    /// Starts a session with a server. The pool limits the time that it takes.
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>>;

    /// Connects to a server on a route of its port, which has been announced when this returns.
    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>>;

    /// Returns the limits on the retransmissions of these connections, if they keep writes in order.
    #[doc(hidden)]
    fn retransmissions(&self) -> Option<&Retransmissions> {
        None
    }
}

/// A session with one server: many calls at a time. It closes when its last handle is dropped.
pub trait Session: Send + Sync + 'static {
    /// Makes a call. Dropping the future cancels it.
    fn call<'a>(&'a self, call: Call<'a>) -> BoxFuture<'a, Result<Bytes, Cause>>;

    /// Makes one attempt for a router. Unlike [`call`](Self::call), it keeps waiting when the server is suspected.
    #[doc(hidden)]
    fn send<'a>(
        &'a self,
        call: Call<'a>,
        _extras: Option<&'a CallExtras<'a>>,
        _queued: &'a QueuedRequest,
    ) -> BoxFuture<'a, Result<Bytes, Cause>> {
        self.call(call)
    }

    /// Returns the yamux session below this one, whose silence a router follows. A session that wraps another one returns the inner session's.
    fn as_rpc_session(&self) -> Option<&RpcSession> {
        None
    }

    /// Returns whether further calls need another session: this one has ended, its server is leaving, or has been given up.
    /// Calls in progress may still be answered.
    fn is_over(&self) -> bool;

    /// Returns whether the server was given up for its silence. The next session with it has to prove that it answers.
    fn is_frozen(&self) -> bool {
        false
    }

    /// Closes the session, and waits until it is closed. Calls in progress fail.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// A net/rpc call whose request is encoded.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The method, for example `KVS.Get`.
    pub method: &'a str,
    /// The request, one msgpack value.
    pub body: &'a [u8],
    /// Time that the caller waits. A server of this program is told; Consul's ignore it.
    pub timeout: Option<Duration>,
    /// The call changes nothing, and may be made again elsewhere. It fails with [`Cause::Frozen`] once the server is given up,
    /// while other calls wait on.
    pub repeatable: bool,
    /// Address of the program that made the call, if it is forwarded for another. A server of this program logs it.
    pub caller: Option<SocketAddr>,
}

/// Additions to the header of one call's requests.
#[derive(Debug)]
pub struct CallExtras<'a> {
    /// Takes the place of the call's body. `None`: the call forwards another caller's body.
    payloads: Option<&'a dyn Payloads>,
    /// Takes the place of the session's token.
    pub(crate) token: Option<&'a Arc<Secret>>,
    pub(crate) metadata: &'a Metadata,
}

impl<'a> CallExtras<'a> {
    /// Returns the extras of a call that has had no response yet.
    #[inline]
    pub fn new(payloads: &'a dyn Payloads, token: Option<&'a Arc<Secret>>, metadata: &'a Metadata) -> Self {
        Self { payloads: Some(payloads), token, metadata }
    }

    /// Returns the extras of a call whose body is another caller's, and has not been checked against the method's type.
    pub(crate) fn forwarded() -> Self {
        Self { payloads: None, token: None, metadata: Metadata::NONE }
    }

    pub(super) fn is_forwarded(&self) -> bool {
        self.payloads.is_none()
    }

    /// Returns the request for a server that has agreed on this version of the compact form of values, or on none.
    ///
    /// # Errors
    /// [`Cause::Refused`]: this server cannot be sent the argument.
    #[inline]
    pub fn request(
        &self,
        method: &'a str,
        body: &'a [u8],
        compact: Option<proconsul_compact::Version>,
    ) -> Result<RequestParts<'a>, Cause> {
        let Some(payloads) = self.payloads else { return Ok(RequestParts::new(method, RequestBody::Plain(body))) };
        let payload = payloads.payload(compact).map_err(|why| Cause::Refused(WireText::other(why)))?;
        let mut request = RequestParts::new(method, RequestBody::Payload(payload));
        request.continuation = payloads.continuation(compact);
        request.token = self.token;
        request.metadata = self.metadata;
        request.passes_baggage = true;
        Ok(request)
    }
}
