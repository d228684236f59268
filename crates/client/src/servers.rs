//! Servers of a cluster, and the connection in use.
use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_router::{Call, RpcSession, RpcSessionOptions, pool::PING_TIMEOUT};
use tokio::sync::SetOnce;

use crate::{Cause, ConnectError, Dialler, Io, Options, cut_off, dialling::dial_within, task::Task};

/// Session with one server.
pub(crate) struct ServerConnection {
    /// The server, as the client was given it.
    pub(crate) server: Arc<str>,
    session: Arc<RpcSession>,
    /// A call has begun since the leader checks last looked.
    was_used: AtomicBool,
    /// Position of a server that has a leader, once this server is cut off.
    successor: SetOnce<usize>,
    /// `None`: there is no other server to move to.
    _leader_checks: Option<Task>,
}

impl ServerConnection {
    /// Makes a call. If the server is cut off, a read fails at once, and a write when the server has rejected it.
    pub(crate) async fn call(&self, call: Call<'_>) -> Result<Bytes, Cause> {
        self.was_used.store(true, Relaxed);
        let session = Arc::clone(&self.session);
        tokio::select! {
            biased;
            reply = session.call(call) => match reply {
                Err(cause) if cause.is_no_leader() && self.successor.initialized() => Err(Cause::CutOff),
                reply => reply,
            },
            _ = self.successor.wait(), if call.repeatable => Err(Cause::CutOff),
        }
    }
}

/// Servers of a cluster, with a connection to one server.
pub(crate) struct Servers {
    names: Arc<[Arc<str>]>,
    dialler: Arc<dyn Dialler>,
    options: Arc<Options>,
    session_options: RpcSessionOptions,
    /// The connection in use.
    current: Mutex<Option<Arc<ServerConnection>>>,
    /// Locked while a connection is made, so that all callers which wait share it.
    dialling: tokio::sync::Mutex<Dialling>,
    /// Number of times that no server could be reached.
    failures: AtomicU64,
    /// The server that is tried first.
    first: Mutex<usize>,
}

#[derive(Default)]
struct Dialling {
    /// Error of the last attempt, if no server could be reached.
    failed: Option<Arc<ConnectError>>,
}

impl Servers {
    pub(crate) fn new(names: Arc<[Arc<str>]>, dialler: Arc<dyn Dialler>, options: Arc<Options>) -> Self {
        let session_options = RpcSessionOptions {
            yamux: Arc::new(options.yamux.clone()),
            idle_streams_max: options.idle_streams_max,
            // The only server is waited for, however silent it is: nobody else can answer.
            ping_timeout: (names.len() > 1).then_some(PING_TIMEOUT),
        };
        Self {
            names,
            dialler,
            options,
            session_options,
            current: Mutex::default(),
            dialling: tokio::sync::Mutex::default(),
            failures: AtomicU64::new(0),
            first: Mutex::new(0),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.names.len()
    }

    /// The server that is tried first, as errors name it.
    pub(crate) fn preferred(&self) -> Arc<str> {
        let first = *self.first.lock();
        self.names.get(first).map_or_else(|| "no server".into(), Arc::clone)
    }

    /// The connection in use, or a new one to the first server that can be reached.
    pub(crate) async fn connection(&self) -> Result<Arc<ServerConnection>, Arc<ConnectError>> {
        if let Some(connection) = self.alive() {
            return Ok(connection);
        }
        let failures = self.failures.load(Relaxed);
        let mut dialling = self.dialling.lock().await;
        if let Some(connection) = self.alive() {
            return Ok(connection);
        }
        // Callers that waited for an attempt which failed share its error.
        if let (Some(failed), true) = (&dialling.failed, self.failures.load(Relaxed) != failures) {
            return Err(Arc::clone(failed));
        }
        let mut tried = Vec::new();
        let first = *self.first.lock();
        for at in (0..self.count()).map(|i| (first + i) % self.count()) {
            match RpcSession::dial(self.dial(&self.names[at], Route::RpcMulti), &self.session_options).await {
                Ok(session) => {
                    let connection = self.with_leader_checks(at, Arc::new(session));
                    *self.first.lock() = at;
                    *self.current.lock() = Some(Arc::clone(&connection));
                    dialling.failed = None;
                    tracing::debug!(server = %connection.server, "connected");
                    return Ok(connection);
                }
                Err(error) => tried.push(error),
            }
        }
        let error = Arc::new(ConnectError { tried });
        tracing::debug!(%error, "no connection");
        dialling.failed = Some(Arc::clone(&error));
        self.failures.fetch_add(1, Relaxed);
        Err(error)
    }

    fn with_leader_checks(&self, at: usize, session: Arc<RpcSession>) -> Arc<ServerConnection> {
        Arc::new_cyclic(|connection| ServerConnection {
            server: Arc::clone(&self.names[at]),
            was_used: AtomicBool::new(false),
            successor: SetOnce::new(),
            _leader_checks: (self.count() > 1).then(|| self.check_leader(at, Arc::clone(&session), connection.clone())),
            session,
        })
    }

    /// Starts the task that gives a connection its successor.
    fn check_leader(&self, current: usize, session: Arc<RpcSession>, connection: Weak<ServerConnection>) -> Task {
        let names = Arc::clone(&self.names);
        let dialler = Arc::clone(&self.dialler);
        let dial_timeout = self.options.dial_timeout;
        Task(tokio::spawn(async move {
            // The connection and this task hold one reference to the session each, and so does every call in flight.
            let is_in_use = || {
                Arc::strong_count(&session) > 2
                    || connection.upgrade().is_some_and(|it| it.was_used.swap(false, Relaxed))
            };
            let check = async |at: usize| match at == current {
                true => cut_off::check_on(&session).await,
                false => cut_off::check_on(&*cut_off::connect(&*dialler, &names[at], dial_timeout).await?).await,
            };
            let successor = cut_off::until_cut_off(names.len(), current, is_in_use, check).await;
            tracing::info!(server = %names[current], successor = %names[successor], "leaving a server that is cut off from its leader");
            if let Some(connection) = connection.upgrade() {
                let _only_set_here = connection.successor.set(successor);
            }
        }))
    }

    /// Connects to the server that is tried first, for one call on this route.
    pub(crate) async fn alone(&self, route: Route) -> Result<Box<dyn Io>, Arc<ConnectError>> {
        let unreachable = |tried| Arc::new(ConnectError { tried });
        if self.names.is_empty() {
            return Err(unreachable(Vec::new()));
        }
        self.dial(&self.preferred(), route).await.map_err(|error| unreachable(vec![error]))
    }

    async fn dial(&self, server: &str, route: Route) -> Result<Box<dyn Io>, DialError> {
        dial_within(self.options.dial_timeout, &*self.dialler, server, route).await
    }

    fn alive(&self) -> Option<Arc<ServerConnection>> {
        let connection = self.current.lock().clone()?;
        if let Some(successor) = connection.successor.get() {
            *self.first.lock() = *successor;
            self.forget(&connection);
            return None;
        }
        (!connection.session.is_over()).then_some(connection)
    }

    /// Takes this connection out of use, if it is the current connection; calls on it go on.
    pub(crate) fn forget(&self, connection: &Arc<ServerConnection>) {
        let mut current = self.current.lock();
        if current.as_ref().is_some_and(|used| Arc::ptr_eq(used, connection)) {
            *current = None;
        }
    }

    /// Uses another server than this one from now on, if this one is used; calls on it go on.
    pub(crate) fn go_elsewhere(&self, server: &str) {
        let mut first = self.first.lock();
        if self.names.get(*first).is_some_and(|name| **name == *server) {
            *first = (*first + 1) % self.count();
        }
        drop(first);
        let mut current = self.current.lock();
        if current.as_ref().is_some_and(|connection| *connection.server == *server) {
            *current = None;
        }
    }

    /// Closes the connection in use.
    pub(crate) async fn close(&self) {
        let connection = self.current.lock().take();
        if let Some(connection) = connection {
            connection.session.close().await;
        }
    }
}
