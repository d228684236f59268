//! The traits through which a pool connects to servers: sessions for calls, and byte streams for everything else.
use std::{any::Any, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_netrpc::internal::{CallHeader, RequestParts};
use proconsul_types::WireText;

use super::QueuedRequest;
use crate::{Cause, Io, Peer, RpcSession, TcpConnect, request::Content};

/// Makes connections to servers. [`TcpConnect`] is the usual implementation, and simulations supply their own.
pub trait Connect: Send + Sync + 'static {
    /// Starts a session with a server. The pool applies the timeout.
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>>;

    /// Opens a raw connection to a server for the protocol that `route` selects. When this returns, the route has already been announced to
    /// the server.
    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>>;

    /// Returns the [`TcpConnect`] that makes these connections, so that a router can limit their TCP retransmissions. A connector that
    /// wraps a `TcpConnect` should return it.
    fn as_tcp_connect(&self) -> Option<&TcpConnect> {
        None
    }
}

/// A connection to one server that carries many concurrent calls. It closes when its last handle is dropped.
pub trait Session: Any + Send + Sync {
    /// Sends a request without retries, and waits for its reply even if the server seems unresponsive. Dropping the future cancels the
    /// request.
    fn send<'a>(&'a self, request: SessionRequest<'a>) -> BoxFuture<'a, Result<Bytes, Cause>>;

    /// Returns the underlying yamux session, which a router monitors for an unresponsive server. A wrapper should delegate to the session
    /// that it wraps.
    fn as_rpc_session(&self) -> Option<&RpcSession> {
        None
    }

    /// Returns true if new calls need another session, because this session has ended, or its server is shutting down or unresponsive.
    /// Calls in flight may still get their replies.
    fn is_over(&self) -> bool;

    /// Returns true if the session counts as dead because its server has stopped responding. The next session with that server must respond
    /// to a ping before it gets calls.
    fn is_frozen(&self) -> bool {
        false
    }

    /// Closes the session, and waits until it is closed. Calls in progress fail.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// The request of one attempt, as it is passed to a [`Session`].
#[derive(Clone, Copy, Debug)]
pub struct SessionRequest<'a> {
    pub(crate) header: &'a CallHeader<'a>,
    pub(crate) content: Content<'a>,
    pub(crate) is_repeatable: bool,
    pub(crate) time_left: Option<Duration>,
    /// Where the connection stores a handle to this request when it queues the request. Through that handle, the router can take the
    /// request back as long as none of it has been sent.
    pub(crate) queued: Option<&'a QueuedRequest>,
}

impl<'a> SessionRequest<'a> {
    /// Returns the method, for example `KVS.Get`.
    pub fn method(&self) -> &'a str {
        self.header.method
    }

    /// Returns the request's body, which is one msgpack value. It is empty for a call from `proconsul-rpc`, whose argument an
    /// [`RpcSession`] encodes in the form that its server understands.
    pub fn body(&self) -> &'a [u8] {
        self.content.encoded()
    }

    /// Returns true if the call is idempotent, and so may be retried on another server.
    pub fn is_repeatable(&self) -> bool {
        self.is_repeatable
    }

    /// Returns the request in the encoding for one server. `compact` is the version of the compact encoding that was negotiated with that
    /// server, if any.
    ///
    /// # Errors
    /// [`Cause::Refused`] if the argument cannot be encoded for this server.
    #[inline]
    pub(super) fn parts(&self, compact: Option<proconsul_compact::Version>) -> Result<RequestParts<'a>, Cause> {
        let body = match self.content {
            Content::Typed(payloads) => {
                payloads.payload(compact).map_err(|why| Cause::Refused(WireText::other(why)))?
            }
            content => content.encoded().into(),
        };
        Ok(RequestParts { timeout: self.time_left, ..RequestParts::new(self.header, body) })
    }
}
