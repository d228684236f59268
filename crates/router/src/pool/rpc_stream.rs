//! The yamux stream of a streaming net/rpc call. It stays open after the server's first response, and keeps its pooled connection open.
use std::{
    fmt,
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use proconsul_netrpc::Client;
use proconsul_yamux::{Stream, internal::ExchangeExt as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{QueuedHandle, SessionRequest, table::Pooled};
use crate::{Cause, cause::response::reply_of, liveness::InFlight};

/// The yamux stream of one streaming call. Dropping it cancels the call.
///
/// While the stream exists, its session stays open, and its server is monitored with pings.
pub struct RpcStream {
    stream: Stream,
    compact: Option<proconsul_compact::Version>,
    _in_flight: InFlight,
    _session: Arc<Pooled>,
}

impl RpcStream {
    /// Opens a stream, sends the request, and waits for the response. Returns the stream, the reply, and any bytes that were already read
    /// beyond the reply.
    pub(crate) async fn open(
        pooled: Arc<Pooled>,
        request: SessionRequest<'_>,
    ) -> Result<(Self, Bytes, BytesMut), Cause> {
        let unsupported = || Cause::Stream(Arc::new(io::ErrorKind::Unsupported.into()));
        let session = pooled.session.as_rpc_session().ok_or_else(unsupported)?;
        let (in_flight, stream) = (session.liveness().begin(), session.new_stream());
        request.queued.inspect(|queued| queued.set(QueuedHandle::NetRpc(stream.next_request())));
        let parts = session.parts(&request)?;
        let this = Self { stream, compact: session.compact_version(), _in_flight: in_flight, _session: pooled };
        let mut client = Client::new(this);
        let sent = parts.submit(&mut client, |this| &mut this.stream)?;
        let reply = reply_of(sent.response(&mut client).await?)?;
        let (this, read_ahead) = client.into_parts();
        Ok((this, reply, read_ahead))
    }

    /// Returns the version of the compact encoding that was negotiated with the server, if any.
    pub fn compact_version(&self) -> Option<proconsul_compact::Version> {
        self.compact
    }
}

impl Drop for RpcStream {
    fn drop(&mut self) {
        self.stream.cancel();
    }
}

impl AsyncRead for RpcStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl AsyncWrite for RpcStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl fmt::Debug for RpcStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RpcStream").finish_non_exhaustive()
    }
}
