//! The HTTP/2 connections to one server. The first call dials a connection, and another is dialled whenever all connections are full or
//! unresponsive.
use std::{
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::Shared};
use http::{
    Method, Uri,
    uri::{Authority, PathAndQuery, Scheme},
};
use parking_lot::Mutex;
use proconsul_http2::hpack;
use proconsul_mux::driver::dial::{Cause as DialCause, DialError, Step};
use tokio::{sync::oneshot, time::timeout};

use super::{Http2Settings, connection::Connection};
use crate::{
    Cause, Peer, Pool, Route,
    liveness::{Standing, now},
    pool::{AttemptCallbacks, NoGreeting},
};

/// Time after which a call that waits for a dial checks the existing connections again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(50);
/// After a failed dial, no additional connection is dialled for this long, even if all open connections are full.
const EXTRA_DIAL_PAUSE: Duration = Duration::from_secs(1);

/// A callback for each health report. Its arguments are the service's name, which is empty for the whole server, and whether it is serving.
pub(crate) type OnHealth = Arc<dyn Fn(&str, bool) + Send + Sync>;

/// A callback that runs when the server closes a connection because it has reached its maximum age.
pub(crate) type OnMaxAge = Arc<dyn Fn() + Send + Sync>;

/// The result of a dial, for all calls that wait for it.
type SharedDial = Shared<oneshot::Receiver<Result<(), Cause>>>;

pub(crate) struct Connections {
    /// The server's name in error messages.
    pub(crate) server: Arc<str>,
    pub(crate) origin: (Scheme, Authority),
    pub(crate) settings: Arc<Http2Settings>,
    pub(crate) pool: Pool,
    pub(crate) peer: Arc<Peer>,
    pub(crate) on_health: OnHealth,
    pub(crate) on_max_age: OnMaxAge,
    pub(crate) state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The open connections. Each call holds a clone of its connection's `Arc`, so the reference count measures the load. An unresponsive
    /// connection stays here until a new connection replaces it.
    open: Vec<Arc<Connection>>,
    /// The connection that carried the latest write whose order matters. It gets the next such write too, and so stays open even after a
    /// new connection has replaced it for other calls.
    writes: Weak<Connection>,
    dial: Option<(Instant, SharedDial)>,
    /// The time at which the latest dial failed, or `None` if it succeeded. While this is set, a call queues on a full connection and does
    /// not wait for an additional connection.
    failed_at: Option<Instant>,
    /// The time at which the periodic sweep for idle connections (`reap`) first found no call in flight. The next call resets it.
    idle_since: Option<Instant>,
}

impl State {
    fn usable(&self) -> impl Iterator<Item = &Arc<Connection>> {
        self.open.iter().filter(|connection| connection.takes_calls())
    }
}

impl Connections {
    /// Returns a connection that has a free stream, and dials if necessary.
    ///
    /// If all connections are full and no further connection can be opened, it returns the least busy connection, on which the call will
    /// queue.
    pub(crate) async fn get(self: &Arc<Self>, progress: &dyn AttemptCallbacks) -> Result<Arc<Connection>, Cause> {
        let mut has_dialled = false;
        loop {
            let (began, dial, is_extra, is_responsive, has_others) = {
                let mut state = self.state.lock();
                state.idle_since = None;
                state.open.retain(|connection| !connection.is_over());
                if let Some(connection) = self.choose(&mut state, progress.follows_writes()) {
                    if progress.follows_writes() {
                        state.writes = Arc::downgrade(&connection);
                    }
                    return Ok(connection);
                }
                let is_extra = state.usable().next().is_some();
                if !is_extra && state.dial.is_none() && !has_dialled {
                    progress.may_dial()?;
                }
                if has_dialled && !is_extra {
                    return Err(
                        self.failure(std::io::Error::other("the server takes no calls on a new connection").into())
                    );
                }
                let (began, dial) = self.shared_dial(&mut state);
                let is_responsive = state.usable().any(|it| it.shared.liveness.standing() == Standing::Responsive);
                (began, dial, is_extra, is_responsive, !state.open.is_empty())
            };
            // Tell the router that the attempt is waiting for a dial only if no connection is responsive. The router avoids a server whose
            // dial is slow, which would be wrong for a server that responds on another connection.
            if !is_responsive {
                progress.connecting(began)?;
            }
            // Check the other connections periodically during the dial. A full connection may get a free stream, and an unresponsive
            // connection may recover.
            let dialled = if has_others { Box::pin(timeout(RECHECK_INTERVAL, dial)).await } else { Ok(dial.await) };
            match dialled {
                Ok(Ok(Ok(()))) => has_dialled = true,
                Ok(Ok(Err(cause))) if !is_extra => return Err(cause),
                // The dial's task was dropped, because its runtime has shut down.
                Ok(Err(_)) => return Err(Cause::Closed),
                Ok(Ok(Err(_))) | Err(_) => {}
            }
        }
    }

    /// Checks the server's gRPC health status on this connection. Returns `service` if that service is not serving, the empty name if the
    /// whole server is not serving, and otherwise `None`.
    pub(crate) async fn not_serving<'s>(
        self: &Arc<Self>,
        service: &'s str,
        connection: &Connection,
    ) -> Option<&'s str> {
        let Http2Settings { watches_health, watches_health_of_all_servers, .. } = *self.settings;
        if !watches_health || !connection.marks_refusals && !watches_health_of_all_servers {
            return None;
        }
        connection.shared.health.not_serving(service, connection, self).await
    }

    /// Returns the connection for a call, or `None` if the call has to wait for a dial.
    fn choose(self: &Arc<Self>, state: &mut State, follows_writes: bool) -> Option<Arc<Connection>> {
        let has_room = |connection: &&Arc<Connection>| {
            let allowed = connection.streams_max().saturating_sub(connection.shared.health.count());
            Arc::strong_count(connection) <= allowed.min(self.settings.streams_max).max(1)
        };
        let of_writes = state.open.iter().filter(|it| follows_writes && Arc::as_ptr(it) == state.writes.as_ptr());
        if let Some(connection) = of_writes.chain(state.usable()).find(has_room) {
            return Some(Arc::clone(connection));
        }
        // All usable connections are full. Take the least busy, which queues the call until the server allows another stream. But below
        // `connections_max`, prefer a new connection: unless the latest dial has failed, `state.failed_at?` returns `None` from this
        // function, which tells the caller to wait for a dial.
        let least_busy = Arc::clone(state.usable().min_by_key(|connection| Arc::strong_count(connection))?);
        if state.usable().count() < self.settings.connections_max && state.failed_at? + EXTRA_DIAL_PAUSE <= now() {
            drop(self.shared_dial(state));
        }
        Some(least_busy)
    }

    /// Returns the dial in progress with the time of its start, or starts one.
    fn shared_dial(self: &Arc<Self>, state: &mut State) -> (Instant, SharedDial) {
        // A dial's task clears `state.dial` before it sends its result. So if the dial here has already resolved, its task was dropped, and
        // a new dial is needed.
        state.dial.take_if(|(_, dial)| dial.peek().is_some());
        state.dial.get_or_insert_with(|| (now(), self.dial())).clone()
    }

    /// Starts a dial in a separate task, so that it continues even if the call that started it is cancelled.
    fn dial(self: &Arc<Self>) -> SharedDial {
        let (tell, told) = oneshot::channel();
        let this = Arc::clone(self);
        self.pool.spawn_dial(async move {
            let (began, limit) = (now(), this.settings.connect_timeout);
            let result = match timeout(limit, this.pool.open_for_calls(&this.peer, Route::InternalGrpc)).await {
                Ok(Ok(io)) => {
                    let left = limit.saturating_sub(now() - began);
                    let started =
                        timeout(left, Connection::start(Box::new(io), &this.server, &this.settings, began)).await;
                    started.unwrap_or_else(|_| Err(NoGreeting::Silence.cause(this.server.to_string(), "HTTP/2")))
                }
                Ok(Err(cause)) => Err(cause),
                Err(_) => Err(this.failure(DialCause::TimedOut(limit))),
            };
            let mut state = this.state.lock();
            state.dial = None;
            state.failed_at = result.is_err().then(now);
            // Sending fails only if no call waits for this dial any more.
            let _ = tell.send(result.map(|successor| {
                successor.shared.on_max_age.get_or_init(|| Arc::clone(&this.on_max_age));
                let State { open, writes, .. } = &mut *state;
                open.iter().filter(|it| !it.takes_calls()).for_each(|silent| silent.shared.liveness.replaced());
                open.retain(|it| it.takes_calls() || Arc::as_ptr(it) == writes.as_ptr());
                state.open.push(Arc::new(successor));
            }));
        });
        told.shared()
    }

    fn failure(&self, cause: DialCause) -> Cause {
        Cause::Dial(Arc::new(DialError { server: self.server.to_string(), step: Step::Connect, cause }))
    }

    /// Drops the connections that have closed or got a GOAWAY. Also drops all connections once there has been no call for `idle_max`,
    /// unless `is_kept` says that this server should stay connected.
    pub(crate) fn reap(&self, idle_max: Duration, is_kept: bool) {
        let mut state = self.state.lock();
        state.open.retain(|connection| !connection.is_over());
        if self.settings.keepalive_while_idle || state.open.iter().any(|connection| Arc::strong_count(connection) > 1) {
            state.idle_since = None;
        } else if now().saturating_duration_since(*state.idle_since.get_or_insert_with(now)) >= idle_max && !is_kept {
            state.open.clear();
        }
    }

    /// Drains the open connections: they get no further call, and each closes after its last call.
    pub(crate) fn retire(&self) {
        self.state.lock().open.clear();
    }

    pub(crate) fn is_connected(&self) -> bool {
        !self.state.lock().open.is_empty()
    }

    pub(crate) fn has_calls(&self) -> bool {
        self.state.lock().open.iter().any(|connection| Arc::strong_count(connection) > 1)
    }

    /// Returns true if streams are in flight on a connection that has not answered a probe in time.
    pub(crate) fn has_stalled_streams(&self) -> bool {
        let is_stalled = |connection: &Arc<Connection>| {
            Arc::strong_count(connection) > 1 && connection.shared.liveness.standing() != Standing::Responsive
        };
        self.state.lock().open.iter().any(is_stalled)
    }

    /// Appends the pseudo-header fields of a request to this server.
    pub(crate) fn put_target(&self, block: &mut Vec<u8>, method: &Method, uri: &Uri) {
        let authority = uri.authority().filter(|_| self.settings.keeps_request_authority).unwrap_or(&self.origin.1);
        let path = uri.path_and_query().map_or("/", PathAndQuery::as_str);
        hpack::put_request(block, method.as_str(), self.origin.0.as_str(), authority.as_str(), path);
    }
}

/// Returns the default `:scheme` and `:authority` for a server.
///
/// A name that is not a valid authority gets a placeholder: such a name is not a valid address either, so the dial will report the error.
pub(crate) fn origin_of(server: &str) -> (Scheme, Authority) {
    (Scheme::HTTP, server.parse().unwrap_or_else(|_| Authority::from_static("server")))
}
