//! Takes a connector's connection out of its pool, once its instance no longer gets calls.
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

/// A GOAWAY without an error, whose last stream is the highest possible one, so that it ends no stream.
const GOAWAY: &[u8] = &[0, 0, 8, 7, 0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0];

/// Time for which a new connection waits for its first request. hyper would not repeat that request if the connection ended under it.
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(1);

pub(super) struct PooledConnection {
    framing: Framing,
    /// Is ready when the instance has left; `None`: it has. The lock only makes the stream `Sync`.
    departure: Option<Mutex<BoxFuture<'static, ()>>>,
    first_request: Pin<Box<Sleep>>,
    /// The part of the GOAWAY that the client has not read.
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
