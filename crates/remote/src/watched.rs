//! Connections for gRPC that end when their server freezes.
//!
//! Consul's servers close an HTTP/2 connection that pings them more often than every 15 seconds, so HTTP/2 would notice a frozen server
//! after 40 seconds. The server is pinged over net/rpc instead, where the router gives it up in under a second.
use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_router::{Destination, Opened, RouteError};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep},
};

use crate::servers::Servers;

/// Silence after a write at which the server is pinged.
const SILENCE_AFTER_WRITE: Duration = Duration::from_millis(100);

/// Silence at which the server is pinged although nothing was written. Subscriptions only listen.
const SILENCE_AT_REST: Duration = Duration::from_secs(5);

/// A connection whose reads fail once its server does not respond to a ping. HTTP/2 always has a read pending, which drives the pings.
pub(crate) struct Watched {
    io: Opened,
    servers: Arc<Servers>,
    next_ping: Pin<Box<Sleep>>,
    ping: Option<BoxFuture<'static, Result<(), RouteError>>>,
}

impl Watched {
    pub(crate) fn new(io: Opened, servers: Arc<Servers>) -> Self {
        Self { io, servers, next_ping: Box::pin(sleep(SILENCE_AT_REST)), ping: None }
    }

    /// Resolves when the server has failed a ping.
    fn poll_failed(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            if let Some(pinged) = &mut self.ping {
                let outcome = ready!(pinged.poll_unpin(cx));
                self.ping = None;
                if let Err(error) = outcome {
                    return Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, error));
                }
            }
            ready!(self.next_ping.poll_unpin(cx));
            self.next_ping.as_mut().reset(Instant::now() + SILENCE_AT_REST);
            self.ping = Some(ping(Arc::clone(&self.servers), self.io.server.address).boxed());
        }
    }
}

async fn ping(servers: Arc<Servers>, address: SocketAddr) -> Result<(), RouteError> {
    servers.ping(Destination::Server { datacenter: &servers.datacenter, address }).await
}

impl AsyncRead for Watched {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.io).poll_read(cx, buffer) {
            Poll::Pending => self.poll_failed(cx).map(Err),
            read => {
                self.ping = None;
                self.next_ping.as_mut().reset(Instant::now() + SILENCE_AT_REST);
                read
            }
        }
    }
}

impl AsyncWrite for Watched {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let due = Instant::now() + SILENCE_AFTER_WRITE;
        if due < self.next_ping.deadline() {
            self.next_ping.as_mut().reset(due);
        }
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
