//! One HTTP/2 connection of a client.
mod driver; // the connection's task
mod stream; // the halves of a stream

use std::{
    future::poll_fn,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    task::Waker,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_http2::client::{Failure, GoAway, Session};

use self::driver::ConnectionTask;
pub(crate) use self::stream::{RequestWriter, ResponseReader};
use super::{Http2Settings, connections::OnMaxAge, health::HealthWatches};
use crate::{
    Cause, Io,
    liveness::{Liveness, now},
};

/// A connection whose server has sent its SETTINGS. It closes when its pool and all its calls have dropped it.
pub(crate) struct Connection {
    pub(crate) shared: Arc<Shared>,
    /// Duration of the dial and the handshake.
    pub(crate) handshake: Duration,
    /// True if the server has identified itself as a `proconsul-rpc` server. Its `proconsul-not-run` header, which says that no handler
    /// ran, can then be trusted, because handlers cannot set it.
    pub(crate) marks_refusals: bool,
    /// The peer is neither a server of `proconsul-rpc` nor a port of Consul, and so may be a proxy.
    pub(crate) may_be_proxy: bool,
}

/// The state that the connection's task shares with its calls. It does not implement `Debug`, because its buffers hold ACL tokens.
pub(crate) struct Shared {
    state: Mutex<State>,
    pub(crate) liveness: Arc<Liveness>,
    pub(crate) health: HealthWatches,
    /// The connection has closed, or its server has sent GOAWAY.
    is_over: AtomicBool,
    /// A callback that runs if the server sends GOAWAY because the connection has reached its maximum age.
    pub(crate) on_max_age: OnceLock<OnMaxAge>,
    /// A copy of the server's limit of concurrent streams, so that the pool can read it without locking the session.
    streams_max: AtomicU32,
    /// The session is delaying `RST_STREAM` frames until the server has accepted their streams.
    holds_resets: AtomicBool,
    /// A copy of the server's limit on the size of request headers, so that calls can read it without locking the session.
    pub(crate) request_header_bytes_max: AtomicU32,
}

struct State {
    session: Session,
    last_input: Instant,
    /// The waker of the connection's task. It is `None` if the task has already been woken.
    task: Option<Waker>,
    /// The [`Connection`] has been dropped.
    is_abandoned: bool,
}

impl Connection {
    /// Starts HTTP/2 on a connection, and waits for the server's SETTINGS. `began` is the start of the dial.
    ///
    /// A TCP connection alone proves nothing: the kernel of a frozen server accepts connections, and so does a proxy without a backend.
    pub(crate) async fn start(
        io: Box<dyn Io>,
        server: &str,
        settings: &Http2Settings,
        began: Instant,
    ) -> Result<Self, Cause> {
        let state = State { session: settings.session(), last_input: now(), task: None, is_abandoned: false };
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
            liveness: Arc::default(),
            health: HealthWatches::default(),
            is_over: AtomicBool::new(false),
            on_max_age: OnceLock::new(),
            streams_max: AtomicU32::new(0),
            holds_resets: AtomicBool::new(false),
            request_header_bytes_max: AtomicU32::new(u32::MAX),
        });
        let mut driver = Box::new(ConnectionTask::new(io, Arc::clone(&shared), settings.is_consul_port));
        poll_fn(|cx| driver.poll_handshake(server, cx)).await?;
        let handshake = now() - began;
        let marks_refusals = shared.state.lock().session.marks_refusals();
        let is_known = marks_refusals || settings.is_consul_port;
        if !is_known {
            shared.state.lock().session.pace_resets();
        }
        proconsul_budget::standby::spawn(driver.run(
            settings.timing(is_known),
            handshake,
            settings.keepalive_while_idle,
        ));
        Ok(Self { shared, handshake, marks_refusals, may_be_proxy: !is_known })
    }

    /// Returns the number of concurrent streams that the server allows.
    pub(crate) fn streams_max(&self) -> usize {
        self.shared.streams_max.load(Relaxed) as usize
    }

    /// Returns true if the connection will never take a call again.
    pub(crate) fn is_over(&self) -> bool {
        self.shared.is_over.load(Relaxed)
    }

    /// Returns true if the server has sent a GOAWAY without an error, as it does when it stops gracefully.
    pub(crate) fn is_going_away(&self) -> bool {
        self.is_over() && self.shared.go_away().is_some_and(|go_away| go_away.is_graceful())
    }

    /// Returns false if the connection has closed or got a GOAWAY, and also while it has been unresponsive for long enough to need a
    /// replacement.
    pub(crate) fn takes_calls(&self) -> bool {
        self.shared.takes_calls()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.retire();
        let mut state = self.shared.state.lock();
        state.session.shut_down();
        state.is_abandoned = true;
        let task = state.task.take();
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
    }
}

impl Shared {
    /// Returns true if new calls may use this connection: it has not closed or got a GOAWAY, and has not been unresponsive for long enough
    /// to need a replacement.
    pub(crate) fn takes_calls(&self) -> bool {
        !self.is_over.load(Relaxed) && !self.liveness.needs_successor()
    }

    /// Applies `change` to the connection's HTTP/2 state under its lock, and then wakes the tasks that have work because of the change.
    fn update<T>(&self, change: impl FnOnce(&mut Session) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state.session);
        let holds_first_reset = state.session.unaccepted().is_some() && !self.holds_resets.swap(true, Relaxed);
        let task = if holds_first_reset || state.session.has_output() { state.task.take() } else { None };
        let callers = Some(state.session.woken()).filter(|woken| !woken.is_empty()).map(std::mem::take);
        drop(state);
        if let Some(callers) = callers {
            callers.into_iter().for_each(Waker::wake);
        }
        if let Some(task) = task {
            task.wake();
        }
        result
    }

    /// Marks the connection as taking no more calls. This also stops its health watches, because a server that is shutting down gracefully
    /// would wait for them.
    fn retire(&self) {
        if !self.is_over.swap(true, Relaxed) {
            self.health.stop();
            if let (Some(go_away), Some(on_max_age)) = (self.go_away(), self.on_max_age.get())
                && go_away.is_for_max_age()
            {
                on_max_age();
            }
        }
    }

    fn go_away(&self) -> Option<Arc<GoAway>> {
        match self.state.lock().session.refusal()? {
            Failure::GoAway(go_away) => Some(Arc::clone(go_away)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
