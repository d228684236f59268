//! Stream of a session that carries one call after another.
use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Bytes, BytesMut};
use proconsul_yamux::{
    Control, Stream,
    internal::{ControlExt as _, ExchangeExt as _, ReplyBuffer},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::large_reply;

/// A stream for calls. A call whose request the server has certainly not read fails with an [`OpenError`](proconsul_yamux::OpenError).
#[derive(Debug)]
pub enum CallStream {
    /// The first write opens the stream, so that a call that is dropped earlier leaves no trace.
    Unopened {
        /// The session that will have the stream.
        session: Control,
        /// The loan for the first write.
        lent: Option<Box<Bytes>>,
        /// Each call has one reply, which is read whole.
        is_unary: bool,
    },
    /// A request has been written.
    Open {
        /// The stream.
        stream: Stream,
        /// The next write begins another call.
        begins: bool,
    },
}

impl CallStream {
    /// Creates a stream of `session` that is not open yet.
    pub fn new(session: Control) -> Self {
        Self::Unopened { session, lent: None, is_unary: false }
    }

    /// As [`new`](Self::new), for calls without streams of items.
    pub(super) fn unary(session: Control) -> Self {
        Self::Unopened { session, lent: None, is_unary: true }
    }

    /// Notes that a call has ended.
    pub(super) fn ended(&mut self) {
        if let Self::Open { begins, .. } = self {
            *begins = true;
        }
    }

    /// Returns whether an idle stream may carry another call.
    pub(super) fn is_reusable(&self) -> bool {
        matches!(self, Self::Open { stream, .. } if stream.is_reusable())
    }

    pub(super) fn poll_read_all(&mut self, cx: &mut Context<'_>, into: &mut BytesMut) -> Poll<io::Result<usize>> {
        // A client's buffer is empty only before a header or a body.
        let reply_buffer = into.is_empty().then_some(large_reply::make_room as ReplyBuffer);
        self.stream()?.poll_read_reply(cx, into, reply_buffer)
    }

    /// See [`lend`](proconsul_yamux::internal::ExchangeExt::lend).
    #[inline]
    pub fn lend(&mut self, bytes: &Bytes) {
        match self {
            Self::Unopened { lent, .. } => *lent = Some(Box::new(bytes.clone())),
            Self::Open { stream, .. } => stream.lend(bytes),
        }
    }

    /// Cancels the call. What has not left of its request never leaves.
    pub fn cancel(&mut self) {
        if let Self::Open { stream, .. } = self {
            stream.cancel();
        }
    }

    /// Returns the yamux stream, or an error before the first write.
    pub fn stream(&mut self) -> io::Result<&mut Stream> {
        match self {
            Self::Unopened { .. } => Err(io::Error::other("no request was written to the stream")),
            Self::Open { stream, .. } => Ok(stream),
        }
    }
}

impl AsyncRead for CallStream {
    #[inline]
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.stream()?).poll_read(cx, into)
    }
}

impl AsyncWrite for CallStream {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    #[inline]
    fn is_write_vectored(&self) -> bool {
        true
    }

    #[inline]
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self::Open { stream, begins: false } => Pin::new(stream).poll_write_vectored(cx, parts),
            Self::Open { stream, begins } => {
                let written = ready!(stream.poll_begin(cx, parts))?;
                *begins = false;
                Poll::Ready(Ok(written))
            }
            Self::Unopened { session, lent, is_unary } => {
                let (stream, written) = ready!(session.poll_open_exchange(cx, parts, lent.as_deref(), *is_unary))?;
                *self = Self::Open { stream, begins: false };
                Poll::Ready(Ok(written))
            }
        }
    }

    /// The connection's task writes all output by itself.
    #[inline]
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    #[inline]
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.stream()?).poll_shutdown(cx)
    }
}
