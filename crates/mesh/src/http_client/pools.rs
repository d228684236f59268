//! Manages the connections to the instances of one service. It keeps a pool of HTTP/1 connections for each instance, and also dials HTTP/2
//! connections and raw mTLS streams, which it does not pool.
use std::{
    collections::{HashMap, VecDeque},
    io,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use parking_lot::Mutex;
use proconsul_router::{
    Cause, Connect, DialError, DialStep, Io, Peer, Route, Session,
    internal::{Http1Body, Http1Connection, Http1Transport},
};
use tokio::{runtime::Handle, sync::Notify, time::Instant};
use tonic::body::Body;

use super::http1::Sender;
use crate::{
    MeshStream,
    identity::ClientTls,
    lookup::{Endpoint, Routing},
    stream::dial,
};

/// How long an idle HTTP/1 connection may be reused. Some servers close idle connections after 30 s, and a request that races with such a
/// close would fail.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(25);

/// The maximum number of idle HTTP/1 connections that are kept for one service instance.
const IDLE_CONNECTIONS_MAX: usize = 1024;

/// The connections to the instances of one service. Clones share them.
#[derive(Clone)]
pub(crate) struct Pools {
    tls: Arc<ClientTls>,
    /// Each instance's endpoint and connection pool, keyed by the server name that the load balancer uses for it.
    instances: Arc<Mutex<HashMap<String, Listed>>>,
}

type Listed = (Endpoint, Arc<Pool>);

#[derive(Default)]
struct Pool {
    /// The idle connections, each with the time at which it was returned to the pool, oldest first.
    idle: Mutex<VecDeque<(Sender, Instant)>>,
    returned: Notify,
}

/// An HTTP/1 connection that is checked out of its pool. When this is dropped, the connection returns to the pool as soon as it is ready
/// for another request.
struct Lease {
    sender: Option<Sender>,
    pool: Weak<Pool>,
}

impl Pools {
    pub(crate) fn new(tls: ClientTls) -> Self {
        Self { tls: Arc::new(tls), instances: Arc::default() }
    }

    /// Replaces the set of instances with the endpoints in `routing`. Connections to a removed instance close once their requests have
    /// finished.
    pub(crate) fn set_instances(&self, routing: &Routing) {
        let mut instances = self.instances.lock();
        let listed = routing.endpoints().map(|endpoint| {
            let name = endpoint.to_string();
            let pool = instances.get(&name).map(|(_, pool)| Arc::clone(pool)).unwrap_or_default();
            (name, (endpoint.clone(), pool))
        });
        *instances = listed.collect();
    }

    pub(crate) fn close_expired(&self) {
        self.instances.lock().values().for_each(|(_, pool)| pool.close_expired());
    }

    fn listed(&self, server: &Peer) -> io::Result<Listed> {
        self.instances.lock().get(&*server.name).cloned().ok_or_else(|| io::Error::other("it is no longer listed"))
    }

    async fn lease(&self, server: &Peer) -> io::Result<Lease> {
        let (endpoint, pool) = self.listed(server)?;
        let (tls, home) = (Arc::clone(&self.tls), Arc::downgrade(&pool));
        // Dial in a separate task. If this request is cancelled or gets another connection first, the new connection still goes into the
        // pool for later requests.
        let mut dialled = tokio::spawn(async move {
            let sender = Sender::start(dial(&tls, endpoint, None).await?.for_http()?).await;
            io::Result::Ok(Lease { sender: Some(sender.map_err(io::Error::other)?), pool: home })
        });
        loop {
            tokio::select! {
                biased;
                result = &mut dialled => return result?,
                () = pool.returned.notified() => if let Some(lease) = pool.take() {
                    return Ok(lease);
                },
            }
        }
    }

    /// Opens a new mTLS stream to an instance, without using or filling its connection pool.
    pub(crate) async fn stream(&self, server: &Peer, alpn: Option<&str>) -> Result<MeshStream, Arc<DialError>> {
        let (endpoint, _) = self.listed(server).map_err(|error| dial_error(server, error))?;
        dial(&self.tls, endpoint, alpn).await.map_err(|error| dial_error(server, error))
    }
}

fn dial_error(server: &Peer, error: io::Error) -> Arc<DialError> {
    Arc::new(DialError { server: server.address.to_string(), step: DialStep::Connect, cause: error.into() })
}

impl Http1Transport for Pools {
    fn idle(&self, server: &Peer) -> Option<Box<dyn Http1Connection>> {
        Some(Box::new(self.instances.lock().get(&*server.name)?.1.take()?))
    }

    fn dial<'a>(&'a self, server: &'a Peer) -> BoxFuture<'a, Result<Box<dyn Http1Connection>, Cause>> {
        Box::pin(async { Ok(Box::new(self.lease(server).await.map_err(|error| dial_error(server, error))?) as _) })
    }
}

impl Connect for Pools {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async { Err(dial_error(to, io::Error::other("the HTTP client makes no net/rpc calls"))) })
    }

    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move {
            let stream = self.stream(to, (route == Route::InternalGrpc).then_some("h2")).await?;
            Ok(Box::new(stream.for_http().map_err(|error| dial_error(to, error))?) as _)
        })
    }
}

impl Pool {
    fn close_expired(&self) {
        let mut idle = self.idle.lock();
        while idle.front().is_some_and(|(_, since)| since.elapsed() >= IDLE_TIMEOUT) {
            idle.pop_front();
        }
    }

    fn take(self: &Arc<Self>) -> Option<Lease> {
        self.close_expired();
        let mut idle = self.idle.lock();
        let (sender, _) = std::iter::from_fn(|| idle.pop_back()).find(|(sender, _)| sender.is_ready())?;
        Some(Lease { sender: Some(sender), pool: Arc::downgrade(self) })
    }

    fn put(pool: &Weak<Self>, sender: Sender) {
        let Some(pool) = pool.upgrade() else { return };
        let mut idle = pool.idle.lock();
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push_back((sender, Instant::now()));
            pool.returned.notify_one();
        }
    }
}

impl Http1Connection for Lease {
    fn send(mut self: Box<Self>, request: Request<Body>) -> BoxFuture<'static, Result<Response<Http1Body>, Cause>> {
        Box::pin(async move { self.sender.as_mut().ok_or(Cause::Closed)?.send(request).await })
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let (Some(mut sender), pool) = (self.sender.take(), self.pool.clone()) else { return };
        if sender.is_ready() {
            Pool::put(&pool, sender);
        } else if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move { sender.ready().await.map(|()| Pool::put(&pool, sender)) });
        }
    }
}
