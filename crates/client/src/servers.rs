//! Chooses the server for the calls of a client that has a fixed list of server addresses.
//!
//! The client stays with one server until that server fails, or loses contact with the Raft leader.
use std::{
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use proconsul_router::{
    Directory, Order, PING_TIMEOUT, Policy, Router, ServerMeta,
    internal::{dial_errors, named_server, open_session},
};

use crate::{
    ConnectError, DialCause, DialError, Dialler, Options,
    cluster::{HERE, connect_by_name, router_options},
    task::Task,
};

pub(crate) struct Servers {
    router: Router,
    /// The servers in the order in which they were given.
    pub(crate) given: Vec<ServerMeta>,
    maintenance: OnceLock<Option<Task>>,
}

impl Servers {
    pub(crate) fn new(names: &[String], dialler: impl Dialler, options: &Options) -> Self {
        let mut connect = connect_by_name(dialler, options);
        // Pings detect a dead server so that calls can move to another one. With only one server, they are of no use.
        connect.session.ping_timeout = (names.len() > 1).then_some(PING_TIMEOUT);
        let mut settings = router_options(options);
        settings.pool.idle_max = Duration::MAX;
        let directory = Directory::new(HERE, "", Order::Balanced, settings.seed).sticky().with_leader_checks();
        let router = Router::with_policy(directory, connect, settings, Policy::CONSUL_NAMED);
        let given: Vec<_> = names.iter().map(|name| named_server(HERE, name)).collect();
        router.set_servers(HERE, given.clone());
        Self { router, given, maintenance: OnceLock::new() }
    }

    /// Returns the router, and starts its health checks on first use. They cannot start earlier, because a client may
    /// be created outside a runtime.
    pub(crate) fn router(&self) -> &Router {
        self.maintenance.get_or_init(|| {
            let router = self.router.clone();
            (self.given.len() > 1).then(|| Task(tokio::spawn(async move { router.run().await })))
        });
        &self.router
    }

    /// Connects to the first server that can be reached.
    pub(crate) async fn connect(&self) -> Result<(), Arc<ConnectError>> {
        open_session(&self.router, HERE).await.map_err(|_| self.unreachable(None))
    }

    /// Returns the name of the server that is tried first.
    pub(crate) fn preferred(&self) -> Arc<str> {
        let first = self.router.view().into_iter().min_by_key(|view| view.is_left_out);
        let server = first.and_then(|view| self.given.iter().find(|server| *server.name == *view.name));
        server.map_or("no server", |server| &server.short_name).into()
    }

    /// Returns the errors of all servers whose latest dial has failed. If there are none, it returns `last` alone.
    pub(crate) fn unreachable(&self, last: Option<Arc<DialError>>) -> Arc<ConnectError> {
        let mut errors = dial_errors(&self.router);
        if errors.is_empty() {
            errors.extend(last);
        }
        Arc::new(ConnectError { tried: errors.iter().map(|error| copy(error)).collect() })
    }

    /// Moves later calls away from the server `name`: to the next server or, if there is no other, to a new connection.
    /// Calls in flight continue.
    pub(crate) fn go_elsewhere(&self, name: &str) {
        if *self.preferred() == *name
            && let Some(position) = self.given.iter().position(|server| server.short_name == name)
        {
            let mut servers = self.given.clone();
            servers.rotate_left(position + 1);
            self.router.set_servers(HERE, servers);
        }
        let pool = self.router.pool();
        pool.sessions().iter().filter(|it| *it.server.name == *name).for_each(|session| pool.remove(&session.server));
    }

    pub(crate) async fn close(&self) {
        self.router.pool().close().await;
    }
}

/// Copies a dial error, which is not `Clone`, keeping its kind and text. A [`ConnectError`] owns its errors, and one
/// failed dial may fail several calls.
fn copy(error: &DialError) -> DialError {
    let cause = match &error.cause {
        DialCause::Io(cause) => DialCause::Io(match (cause.raw_os_error(), error.tls()) {
            (Some(code), _) => io::Error::from_raw_os_error(code),
            (None, Some(tls)) => io::Error::new(cause.kind(), tls.clone()),
            (None, None) => io::Error::new(cause.kind(), cause.to_string()),
        }),
        DialCause::TimedOut(limit) => DialCause::TimedOut(*limit),
        DialCause::NoAddress => DialCause::NoAddress,
        DialCause::NoAlpn => DialCause::NoAlpn,
        DialCause::NoWay(way) => DialCause::NoWay(way),
        other => io::Error::other(other.to_string()).into(),
    };
    DialError { server: error.server.clone(), step: error.step, cause }
}
