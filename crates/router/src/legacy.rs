//! Superseded entry points, as adapters over the engine. The product does not use them.
#[cfg(feature = "grpc")]
pub(crate) mod any_server; // a dialler of any server of a datacenter

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use proconsul_trace::Span;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{
    Cause, Destination, Io, Opened, Outgoing, Peer, Persistence, RouteError, Router, SendOptions,
    router::{Attempt, Exchange, Inner, NetRpcCall, RoutedCall},
};

impl Router {
    /// As [`call`](Self::call), for a caller that has something better to do than to wait for a server.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    #[deprecated = "use `Router::send`"]
    pub async fn call_with(
        &self,
        to: Destination<'_>,
        call: Outgoing<'_>,
        persistence: Persistence,
    ) -> Result<Bytes, RouteError> {
        Ok(self.send(to, call, persistence.into()).await?)
    }

    /// As [`call`](Self::call), for a caller that has to know whether a failed call may have run. It adds to `sent` each failed attempt that
    /// a server may have received.
    ///
    /// With `is_sticky`, even a repeatable call goes to the server that gets the writes, until that server fails. Successive blocking
    /// queries then see one server's state.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    #[deprecated = "use `Router::send`"]
    pub async fn call_counting(
        &self,
        to: Destination<'_>,
        call: Outgoing<'_>,
        is_sticky: bool,
        sent: &mut u32,
    ) -> Result<Bytes, RouteError> {
        let counted = Counting { call: NetRpcCall { call, extras: None }, sent: Mutex::new(sent) };
        let options = SendOptions { is_sticky, ..SendOptions::default() };
        let before = **counted.sent.lock();
        let result = RoutedCall::new(&self.0, &self.0.policy, to, &call, &options).run(&counted).await;
        // The transport does not see the failure of an attempt that the engine has cancelled.
        let sent = counted.sent.into_inner();
        Ok(result.inspect_err(|error| *sent = (before + error.attempts_sent).max(*sent))?)
    }

    /// Makes the reads of a connection fail once its server is cut off from its leader while another server has one, so that its
    /// streams start again elsewhere. This needs a directory [with leader checks](crate::Directory::with_leader_checks).
    #[deprecated = "use `Router::grpc`, whose streams move by themselves"]
    pub fn until_cut_off(&self, mut opened: Opened) -> Opened {
        opened.io = Box::new(UntilCutOff::new(opened.io, Arc::clone(&self.0), Arc::clone(&opened.server)));
        opened
    }
}

/// A call that counts its failed attempts which a server may have received.
struct Counting<'a> {
    call: NetRpcCall<'a>,
    sent: Mutex<&'a mut u32>,
}

impl Exchange for Counting<'_> {
    type Output = Bytes;

    fn span(&self, to: &Peer) -> Span {
        self.call.span(to)
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Bytes, Cause> {
        self.call.run(attempt).await.inspect_err(|cause| **self.sent.lock() += u32::from(!cause.is_unsent()))
    }
}

/// A connection whose reads fail once its server is cut off.
struct UntilCutOff {
    io: Box<dyn Io>,
    /// `None`: the server is cut off.
    cut_off: Option<BoxFuture<'static, ()>>,
}

impl UntilCutOff {
    fn new(io: Box<dyn Io>, inner: Arc<Inner>, server: Arc<Peer>) -> Self {
        let cut_off = async move { drop(inner.until_stream_moves(&server, None).await) };
        Self { io, cut_off: Some(cut_off.boxed()) }
    }
}

impl AsyncRead for UntilCutOff {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.cut_off.take_if(|cut_off| cut_off.poll_unpin(cx).is_ready());
        if self.cut_off.is_none() {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, Cause::CutOff)));
        }
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl AsyncWrite for UntilCutOff {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
