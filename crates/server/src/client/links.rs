//! Counts what passes over a client agent's connections to its servers, for `proconsul conns`.
use std::{
    fmt, io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Instant,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_admin::view::{ConnState, ConnView, TlsView};
use proconsul_mux::{Route, driver::dial::DialError, internal::row_of};
use proconsul_router::{Cause, Connect, Io, Peer, RpcSession, Session, SessionRequest, TcpConnect};
use proconsul_tls::Tls;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::admin::millis;

/// The open connections to servers. Clones share the list.
#[derive(Clone, Default)]
pub struct ServerLinks(Arc<Mutex<Vec<Weak<Link>>>>);

/// Counters of one connection. On a session, the bytes of requests and replies are counted without framing.
struct Link {
    server: SocketAddr,
    route: Route,
    in_tls: bool,
    since: Instant,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    calls: AtomicU64,
    errors: AtomicU64,
    in_flight: AtomicU64,
}

impl ServerLinks {
    /// Wraps a dialler, so that its connections are in this list. `tls` is the dialler's.
    pub fn track(&self, connect: TcpConnect, tls: Tls) -> impl Connect + use<> {
        Tracker { links: self.clone(), connect, tls }
    }

    /// Describes the connections. They have the number 0, as they are not in the registry of accepted connections.
    pub(crate) fn views(&self) -> Vec<ConnView> {
        self.0.lock().iter().filter_map(Weak::upgrade).map(|link| link.view()).collect()
    }
}

impl Link {
    fn view(&self) -> ConnView {
        let streams = self.in_flight.load(Relaxed);
        ConnView {
            peer: self.server.to_string(),
            route: format!("to:{}", row_of(self.route).map_or("server", |row| row.label)),
            tls: self.in_tls.then(|| TlsView { version: "yes".into(), ..TlsView::default() }),
            age_ms: millis(self.since.elapsed()),
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            calls: self.calls.load(Relaxed),
            errors: self.errors.load(Relaxed),
            streams,
            state: if streams == 0 { ConnState::Idle } else { ConnState::Running },
            ..ConnView::default()
        }
    }
}

struct Tracker {
    links: ServerLinks,
    connect: TcpConnect,
    tls: Tls,
}

impl Tracker {
    fn add(&self, to: &Peer, route: Route) -> Arc<Link> {
        let [bytes_in, bytes_out, calls, errors, in_flight] = Default::default();
        let (server, in_tls, since) = (to.address, self.tls.verify_outgoing(), Instant::now());
        let link = Arc::new(Link { server, route, in_tls, since, bytes_in, bytes_out, calls, errors, in_flight });
        let mut links = self.links.0.lock();
        links.retain(|link| link.strong_count() > 0);
        links.push(Arc::downgrade(&link));
        link
    }
}

impl Connect for Tracker {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async move {
            let inner = self.connect.connect(to).await?;
            Ok(Arc::new(Counted { inner, link: self.add(to, Route::RpcMulti) }) as Arc<dyn Session>)
        })
    }

    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move {
            let inner = self.connect.open(to, route).await?;
            Ok(Box::new(Counted { inner, link: self.add(to, route) }) as Box<dyn Io>)
        })
    }

    fn as_tcp_connect(&self) -> Option<&TcpConnect> {
        Some(&self.connect)
    }
}

/// A session or a byte stream with its counters.
struct Counted<T> {
    inner: T,
    link: Arc<Link>,
}

/// Guard of a call in flight, which may be cancelled.
struct InFlight<'l>(&'l Link);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Relaxed);
    }
}

impl Session for Counted<Arc<dyn Session>> {
    fn as_rpc_session(&self) -> Option<&RpcSession> {
        self.inner.as_rpc_session()
    }

    fn send<'a>(&'a self, request: SessionRequest<'a>) -> BoxFuture<'a, Result<Bytes, Cause>> {
        let link = &*self.link;
        link.in_flight.fetch_add(1, Relaxed);
        link.bytes_out.fetch_add(request.body().len() as u64, Relaxed);
        let (in_flight, reply) = (InFlight(link), self.inner.send(request));
        Box::pin(async move {
            let reply = reply.await;
            drop(in_flight);
            link.calls.fetch_add(1, Relaxed);
            match &reply {
                Ok(body) => link.bytes_in.fetch_add(body.len() as u64, Relaxed),
                Err(_) => link.errors.fetch_add(1, Relaxed),
            };
            reply
        })
    }

    fn is_over(&self) -> bool {
        self.inner.is_over()
    }

    fn is_frozen(&self) -> bool {
        self.inner.is_frozen()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.inner.close()
    }
}

impl AsyncRead for Counted<Box<dyn Io>> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(cx, buffer))?;
        self.link.bytes_in.fetch_add((buffer.filled().len() - before) as u64, Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Counted<Box<dyn Io>> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.inner).poll_write(cx, bytes))?;
        self.link.bytes_out.fetch_add(written as u64, Relaxed);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

impl fmt::Debug for ServerLinks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerLinks").finish_non_exhaustive()
    }
}
