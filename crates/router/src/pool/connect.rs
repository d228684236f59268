//! Connections as a pool needs them: sessions for calls, and byte streams for everything else.
use std::{any::Any, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_netrpc::internal::{CallHeader, RequestParts};
use proconsul_types::WireText;

use super::QueuedRequest;
use crate::{Cause, Io, Peer, RpcSession, TcpConnect, request::Content};

/// Makes connections to servers. [`TcpConnect`] is the usual one; simulations have their own.
pub trait Connect: Send + Sync + 'static {
    /// Starts a session with a server. The pool limits the time that it takes.
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>>;

    /// Connects to a server on a route of its port, which has been announced when this returns.
    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>>;

    /// Returns the [`TcpConnect`] that makes these connections, so that a router can stop their retransmissions. A connector that wraps
    /// one returns it.
    fn as_tcp_connect(&self) -> Option<&TcpConnect> {
        None
    }
}

/// A session with one server: many calls at a time. It closes when its last handle is dropped.
pub trait Session: Any + Send + Sync {
    /// Sends a request once, and waits for its reply even if the server is suspected. Dropping the future cancels the request.
    fn send<'a>(&'a self, request: SessionRequest<'a>) -> BoxFuture<'a, Result<Bytes, Cause>>;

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

/// One attempt of a call, as its session gets it.
#[derive(Clone, Copy, Debug)]
pub struct SessionRequest<'a> {
    pub(crate) header: &'a CallHeader<'a>,
    pub(crate) content: Content<'a>,
    pub(crate) is_repeatable: bool,
    pub(crate) time_left: Option<Duration>,
    /// The place for a handle by which the attempt can withdraw its request.
    pub(crate) queued: Option<&'a QueuedRequest>,
}

impl<'a> SessionRequest<'a> {
    /// Returns the method, for example `KVS.Get`.
    pub fn method(&self) -> &'a str {
        self.header.method
    }

    /// Returns the request, one msgpack value. It is empty for a call of `proconsul-rpc`, which an [`RpcSession`] encodes for its server.
    pub fn body(&self) -> &'a [u8] {
        self.content.encoded()
    }

    /// Returns true if the call changes nothing, and may be made again elsewhere.
    pub fn is_repeatable(&self) -> bool {
        self.is_repeatable
    }

    /// Returns the request for a server that has agreed on this version of the compact form of values, or on none.
    ///
    /// # Errors
    /// [`Cause::Refused`]: this server cannot be sent the argument.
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
