//! The router of a client that was given its servers by name. It stays with one server until that server fails or is cut off.
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_mux::{
    Route,
    driver::dial::{Cause as DialCause, DialError},
};
use proconsul_router::{
    Connect, ConnectByName, Directory, Order, Peer, Policy, Router, RpcSession, ServerMeta, Session, pool::PING_TIMEOUT,
};

use crate::{
    ConnectError, Dialler, Io, Options,
    cluster::{HERE, connect_by_name, router_options},
    task::Task,
};

pub(crate) struct Servers {
    router: Router,
    connect: ByName,
    maintenance: OnceLock<Option<Task>>,
}

/// Dials servers by their names. The router knows each by a made-up address, whose port is its position in the list, from 1.
#[derive(Clone)]
struct ByName(Arc<Dialling>);

struct Dialling {
    servers: Vec<NamedServer>,
    connect: ConnectByName,
}

struct NamedServer {
    meta: ServerMeta,
    /// The session that [`Servers::connect`] has made, until the router asks for it.
    first_session: Mutex<Option<RpcSession>>,
    /// Error of the latest dial.
    error: Mutex<Option<DialError>>,
}

impl Servers {
    pub(crate) fn new(names: Vec<String>, dialler: impl Dialler, options: &Options) -> Self {
        let mut connect = connect_by_name(dialler, options);
        // Nobody else could take the calls of the only server, so it needs no pings.
        connect.session.ping_timeout = (names.len() > 1).then_some(PING_TIMEOUT);
        let server = |(name, port): (&String, u16)| NamedServer {
            meta: ServerMeta::at(HERE, name, (Ipv4Addr::UNSPECIFIED, port).into()),
            first_session: Mutex::default(),
            error: Mutex::default(),
        };
        let servers = names.iter().zip(1..=u16::MAX).map(server).collect();
        let connect = ByName(Arc::new(Dialling { servers, connect }));
        let mut settings = router_options(options);
        settings.pool.idle_max = Duration::MAX;
        let directory = Directory::new(HERE, "", Order::Balanced, settings.seed).sticky().with_leader_checks();
        let router = Router::with_policy(directory, connect.clone(), settings, Policy::CONSUL_NAMED);
        let this = Self { router, connect, maintenance: OnceLock::new() };
        this.begin_at(0);
        this
    }

    /// Returns the router. Its checks start with the first call, because a client may be built outside a runtime.
    pub(crate) fn router(&self) -> &Router {
        self.maintenance.get_or_init(|| {
            let router = self.router.clone();
            (self.connect.0.servers.len() > 1).then(|| Task(tokio::spawn(async move { router.run().await })))
        });
        &self.router
    }

    #[cfg(feature = "views")]
    pub(crate) fn len(&self) -> usize {
        self.connect.0.servers.len()
    }

    fn begin_at(&self, position: usize) {
        let mut servers: Vec<_> = self.connect.0.servers.iter().map(|server| server.meta.clone()).collect();
        servers.rotate_left(position);
        self.router.set_servers(HERE, servers);
    }

    /// Connects to the first server that can be reached.
    pub(crate) async fn connect(&self) -> Result<(), Arc<ConnectError>> {
        let Dialling { servers, connect } = &*self.connect.0;
        let mut tried = Vec::new();
        for (position, server) in servers.iter().enumerate() {
            match RpcSession::dial(connect.dial(&server.meta.short_name, Route::RpcMulti), &connect.session).await {
                Ok(session) => {
                    *server.first_session.lock() = Some(session);
                    self.begin_at(position);
                    return Ok(());
                }
                Err(error) => tried.push(error),
            }
        }
        Err(Arc::new(ConnectError { tried }))
    }

    /// The server that is tried first, as errors name it.
    pub(crate) fn preferred(&self) -> Arc<str> {
        let first = self.router.view().into_iter().min_by_key(|view| view.is_left_out).and_then(|view| view.address);
        first.and_then(|address| self.connect.0.at(address)).map_or("no server", |it| &it.meta.short_name).into()
    }

    /// Returns the error of every server whose latest dial has failed, or else `last`.
    pub(crate) fn unreachable(&self, last: &DialError) -> Arc<ConnectError> {
        let take =
            |server: &NamedServer| server.error.lock().as_mut().map(|error| std::mem::replace(error, copy(error)));
        let tried: Vec<_> = self.connect.0.servers.iter().filter_map(take).collect();
        Arc::new(ConnectError { tried: if tried.is_empty() { vec![copy(last)] } else { tried } })
    }

    /// Sends further calls to another server than this one, or on a new connection. Calls in flight go on.
    pub(crate) fn go_elsewhere(&self, name: &str) {
        let servers = &self.connect.0.servers;
        if let Some(position) = servers.iter().position(|it| it.meta.short_name == name && *self.preferred() == *name) {
            self.begin_at(position + 1);
        }
        let pool = self.router.pool();
        pool.sessions().iter().filter(|it| *it.server.name == *name).for_each(|session| pool.remove(&session.server));
    }

    pub(crate) async fn close(&self) {
        for server in &self.connect.0.servers {
            let unused = server.first_session.lock().take();
            if let Some(session) = unused {
                session.close().await;
            }
        }
        self.router.pool().close().await;
    }
}

impl Dialling {
    fn at(&self, address: SocketAddr) -> Option<&NamedServer> {
        self.servers.get(usize::from(address.port()).wrapping_sub(1))
    }
}

impl Connect for ByName {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        let first = self.0.at(to.address).and_then(|server| server.first_session.lock().take());
        Box::pin(async move {
            let session = match first.filter(|session| !session.is_over()) {
                Some(session) => session,
                None => RpcSession::dial(self.open(to, Route::RpcMulti), &self.0.connect.session).await?,
            };
            Ok(Arc::new(session) as Arc<dyn Session>)
        })
    }

    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move {
            let (result, error) = match self.0.connect.dial(&to.name, route).await {
                Ok(io) => (Ok(io), None),
                Err(error) => (Err(Arc::new(copy(&error))), Some(error)),
            };
            if let Some(server) = self.0.at(to.address) {
                *server.error.lock() = error;
            }
            result
        })
    }
}

/// Copies an error with its kind and text. A [`ConnectError`] owns its errors, and several calls may fail by one dial.
fn copy(error: &DialError) -> DialError {
    let cause = match (&error.cause, error.tls()) {
        (DialCause::Io(cause), Some(tls)) => io::Error::new(cause.kind(), tls.clone()).into(),
        (DialCause::Io(cause), None) => io::Error::new(cause.kind(), cause.to_string()).into(),
        (DialCause::TimedOut(limit), _) => DialCause::TimedOut(*limit),
        (other, _) => io::Error::other(other.to_string()).into(),
    };
    DialError { server: error.server.clone(), step: error.step, cause }
}
