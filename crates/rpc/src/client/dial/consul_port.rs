//! Supports plaintext gRPC to the server port of HashiCorp's Consul. That port expects a type byte before HTTP/2, which every other gRPC
//! server rejects.
//!
//! The client first connects without the type byte. If the server closes that connection without sending anything, the client opens a
//! second connection and sends a yamux ping, to test whether the port belongs to Consul. If it does, the client opens a third connection,
//! sends the type byte, and replays what it had written on the first connection. The replay is safe: it contains only the HTTP/2 preface
//! and settings, because no call is sent before the server's settings have arrived.
use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_mux::{Route, preamble};
use proconsul_router::Io;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
    time::{Instant, timeout},
};

use super::Dialler;

const YAMUX_PING: [u8; 12] = [0, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0];
const YAMUX_PONG: [u8; 12] = [0, 2, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0];

/// After a probe has found that an address is not Consul's server port, that address is not probed again for this long.
///
/// A proxy without a backend also closes connections without sending anything. Without this pause, every connection to such a proxy would
/// be followed by a probe.
const PROBE_PAUSE: Duration = Duration::from_secs(3);

/// The addresses whose recent probe did not find a Consul server port, each with the time of that probe.
pub(super) type FailedProbes = Mutex<BTreeMap<SocketAddr, Instant>>;

/// A gRPC connection that transparently reconnects with Consul's type byte if the server turns out to need that byte.
pub(super) struct ConsulFallback {
    io: Box<dyn Io>,
    state: State,
}

enum State {
    /// The server has sent nothing yet.
    Silent {
        written: Vec<u8>,
        dialler: Arc<Dialler>,
        address: SocketAddr,
    },
    Redialling(BoxFuture<'static, Option<TcpStream>>),
    Decided,
}

impl ConsulFallback {
    pub(super) fn new(io: Box<dyn Io>, dialler: Arc<Dialler>, address: SocketAddr) -> Self {
        Self { io, state: State::Silent { written: Vec::new(), dialler, address } }
    }

    /// Drives a reconnection to completion, if one is in progress. If it fails, the original, closed connection stays in place, so that the
    /// next read reports the closure.
    fn poll_redial(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let State::Redialling(redial) = &mut self.state {
            if let Some(tcp) = ready!(redial.as_mut().poll(cx)) {
                self.io = Box::new(tcp);
            }
            self.state = State::Decided;
        }
        Poll::Ready(())
    }
}

impl Dialler {
    async fn redial_if_consul(self: Arc<Self>, address: SocketAddr, written: Vec<u8>) -> Option<TcpStream> {
        self.failed_probes.lock().retain(|_, failed| failed.elapsed() < PROBE_PAUSE);
        if self.failed_probes.lock().contains_key(&address) {
            return None;
        }
        let redial = async {
            // Send two pings, which together are as long as the 24-byte HTTP/2 preface. A gRPC server then rejects them at once, instead of
            // waiting for the rest of the preface.
            let mut probe = self.send(address, Route::RpcMulti, &YAMUX_PING.repeat(2)).await.ok()?;
            let mut replies = [[0; YAMUX_PONG.len()]; 2];
            probe.read_exact(replies.as_flattened_mut()).await.ok().filter(|_| replies[0] == YAMUX_PONG)?;
            self.send(address, Route::InternalGrpc, &written).await.ok()
        };
        let tcp = timeout(self.timeout, redial).await.ok().flatten();
        if tcp.is_none() {
            self.failed_probes.lock().insert(address, Instant::now());
        }
        tcp
    }

    async fn send(&self, address: SocketAddr, route: Route, bytes: &[u8]) -> io::Result<TcpStream> {
        let mut tcp = self.connect_tcp(address).await?;
        tcp.write_all(&[preamble(route).as_slice(), bytes].concat()).await?;
        Ok(tcp)
    }
}

impl AsyncRead for ConsulFallback {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_redial(cx));
        let before = into.filled().len();
        let result = ready!(Pin::new(&mut self.io).poll_read(cx, into));
        match std::mem::replace(&mut self.state, State::Decided) {
            State::Silent { written, dialler, address } if into.filled().len() == before => {
                self.state = State::Redialling(Box::pin(dialler.redial_if_consul(address, written)));
                self.poll_read(cx, into)
            }
            _ => Poll::Ready(result),
        }
    }
}

impl AsyncWrite for ConsulFallback {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_redial(cx));
        let result = ready!(Pin::new(&mut self.io).poll_write(cx, bytes));
        let State::Silent { written, .. } = &mut self.state else { return Poll::Ready(result) };
        // Treat a failed write as successful, and record the bytes. The next read detects that the server has closed the connection. If the
        // server is Consul, that read reconnects with Consul's protocol type byte, and sends the recorded bytes again.
        let count = result.unwrap_or(bytes.len());
        written.extend_from_slice(&bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.state {
            State::Decided => Pin::new(&mut self.io).poll_write_vectored(cx, parts),
            _ => self.poll_write(cx, parts.iter().find(|part| !part.is_empty()).map_or(&[], |part| part)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
