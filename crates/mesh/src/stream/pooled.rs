//! Retires a connection from the pool of a hyper or tonic client when the service instance behind it should stop getting calls.
//!
//! hyper and tonic give a connector no handle to a pooled connection. So the stream imitates a server that shuts down: it closes an idle
//! HTTP/1 connection, and gives an HTTP/2 client a GOAWAY. Requests in flight finish, and the next request opens a new connection.
use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

use super::framing::{Exit, Framing};

/// An encoded HTTP/2 GOAWAY frame with `NO_ERROR` and the highest possible last stream ID, so that it aborts no request in flight.
const GOAWAY: &[u8] = &[0, 0, 8, 7, 0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0];

/// An unused connection is not retired until it is this old, to give its first request time to start. hyper would not retry that request if
/// the new connection closed just as it was sent.
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(1);

pub(super) struct PooledConnection {
    framing: Framing,
    /// A future that completes when the instance should stop getting calls. It is set to `None` once it has completed. The mutex only
    /// serves to make the stream `Sync`.
    departure: Option<Mutex<BoxFuture<'static, ()>>>,
    first_request: Pin<Box<Sleep>>,
    /// The bytes of the injected GOAWAY frame that the client has not read yet.
    goaway: &'static [u8],
}

impl PooledConnection {
    pub(super) fn new(departure: BoxFuture<'static, ()>) -> Self {
        Self {
            framing: Framing::default(),
            departure: Some(departure.into()),
            first_request: Box::pin(sleep(FIRST_REQUEST_WAIT)),
            goaway: GOAWAY,
        }
    }

    pub(super) fn poll_read(
        &mut self,
        io: Pin<&mut impl AsyncRead>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.departure.take_if(|departure| departure.get_mut().poll_unpin(cx).is_ready());
        match self.framing.exit().filter(|_| self.departure.is_none()) {
            Some(Exit::Idle) => return Poll::Ready(Ok(())),
            Some(Exit::Unused) if self.first_request.poll_unpin(cx).is_ready() => return Poll::Ready(Ok(())),
            Some(Exit::BetweenFrames) if !self.goaway.is_empty() => {
                let (now, later) = self.goaway.split_at(self.goaway.len().min(into.remaining()));
                into.put_slice(now);
                self.goaway = later;
                return Poll::Ready(Ok(()));
            }
            _ => {}
        }
        let before = into.filled().len();
        ready!(io.poll_read(cx, into))?;
        self.framing.read(&into.filled()[before..]);
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_write(
        &mut self,
        io: Pin<&mut impl AsyncWrite>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if !bytes.is_empty() {
            self.framing.begin_write();
        }
        io.poll_write(cx, bytes).map_ok(|count| {
            self.framing.written(&bytes[..count]);
            count
        })
    }
}
