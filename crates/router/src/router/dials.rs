//! Background dials to the servers of a user's service.
//!
//! A dial is not tied to a call: it continues, and its result is recorded for its server, even if no call waits for it any more.
//! `directory/connectivity.rs` defines the connectivity states. An *idle* server has no connection and no dial in progress.
//!
//! | servers are dialled | when | how many |
//! |---|---|---|
//! | by [`Connector::dial`] | the load balancer chooses an idle server, and a connected server takes the call instead | that server |
//! | by a [`Race`] | calls or `wait_for_connection` wait, because no server is connected | the idle servers that they could use |
//! | by the background task | a server has lost its connection, or its open circuit breaker is due for a probe | that server |
//! | by the background task | the client balances its calls | the idle servers that should stay connected (`directory/kept.rs`) |
use std::{
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_budget::standby::spawn;
use proconsul_yamux::OpenError;
use tokio::{task::AbortHandle, time::timeout};

use super::{HOLD, Inner, record::log_breaker_change};
use crate::{
    AttemptOutcome, Cause, Peer, ServerId,
    directory::{DialNumber, DialScope, FailedDial, IsOpen, KeptServer, Protocol},
    liveness::{PING_TIMEOUT, SILENCE, now, sleep_until},
    policy::ServerEffect,
    pool::REAP_INTERVAL,
};

/// If no dial has succeeded for this long, the next server is dialled concurrently. This is the Connection Attempt Delay of Happy Eyeballs,
/// as in gRFC A61.
pub(super) const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The error that is recorded for a new connection that has closed before it took a call.
pub(super) const CLOSED_AT_ONCE: Cause = Cause::Open(OpenError::Over);

type ConnectFn = dyn Fn(&Arc<Inner>, Arc<Peer>) -> BoxFuture<'static, Result<IsOpen, Cause>> + Send + Sync;

/// Connects to a router's servers with one protocol. The transport reuses an open connection or a dial in progress, if it has one.
#[derive(Clone)]
pub(crate) struct Connector {
    router: Weak<Inner>,
    pub(super) protocol: Protocol,
    connect: Arc<ConnectFn>,
}

impl Connector {
    pub(super) fn net_rpc(router: Weak<Inner>) -> Self {
        let connect = |router: &Arc<Inner>, server| {
            let (pool, activity) = (router.pool.clone(), Arc::downgrade(&router.activity));
            Box::pin(async move {
                let pooled = pool.connect(&server).await?;
                if let Some(session) = pooled.session.as_rpc_session() {
                    session.liveness().on_close(activity);
                }
                let session = Arc::downgrade(&pooled);
                Ok(Box::new(move || matches!(session.upgrade(), Some(it) if !it.session.is_over())) as IsOpen)
            }) as _
        };
        Self { router, protocol: Protocol::NetRpc, connect: Arc::new(connect) }
    }

    #[cfg(feature = "grpc")]
    pub(crate) fn http2(router: &Arc<Inner>, settings: Arc<crate::http2::settings::Http2Settings>) -> Self {
        let connect = move |router: &Arc<Inner>, server| {
            let connections = router.grpc.connections(&server, router, &settings);
            let activity = Arc::downgrade(&router.activity);
            Box::pin(async move {
                let connection = connections.get(&()).await?;
                connection.shared.liveness.on_close(activity);
                let shared = Arc::downgrade(&connection.shared);
                Ok(Box::new(move || matches!(shared.upgrade(), Some(it) if it.takes_calls())) as IsOpen)
            }) as _
        };
        Self { router: Arc::downgrade(router), protocol: Protocol::Http2, connect: Arc::new(connect) }
    }

    /// Returns a `Connector` that opens HTTP/1 connections in the background with `dial`. `dial` must put the connection that it opens into
    /// the pool of idle connections.
    #[cfg(feature = "grpc")]
    pub(crate) fn http1(
        router: &Arc<Inner>,
        dial: impl Fn(Arc<Peer>) -> BoxFuture<'static, Result<(), Cause>> + Send + Sync + 'static,
    ) -> Self {
        let connect =
            move |_: &Arc<Inner>, server| dial(server).map(|it| it.map(|()| Box::new(|| true) as IsOpen)).boxed();
        Self { router: Arc::downgrade(router), protocol: Protocol::Http1, connect: Arc::new(connect) }
    }

    /// Starts a background dial to a server, unless it is connected, being dialled or in backoff. If the dial takes longer than `patience`,
    /// the server is marked as possibly unresponsive.
    ///
    /// `race` is set if this dial is one of a series of staggered dials to several servers (a `Race`), and is the number of that series'
    /// first dial. If a connection that the series opened to this server has already closed, that is recorded as a failed dial. Otherwise a
    /// server that closes every new connection would be redialled in a tight loop.
    pub(super) fn dial(&self, datacenter: &str, id: ServerId, patience: Duration, race: Option<DialNumber>) {
        let Some(router) = self.router.upgrade() else { return };
        let begun = router.directory.lock().begin_dial(datacenter, id, self.protocol, now());
        let Some((server, closed)) = begun else { return };
        router.connectors[self.protocol as usize].get_or_init(|| self.clone());
        let mut dial = DialGuard { router: Weak::clone(&self.router), server, id, protocol: self.protocol };
        if race.is_some() && closed >= race {
            return dial.end(Err(CLOSED_AT_ONCE));
        }
        let mut connecting = (self.connect)(&router, Arc::clone(&dial.server));
        // The transport may already have a connection, for example from a recovery ping. No task is needed then.
        if let Some(result) = (&mut connecting).now_or_never() {
            return dial.end(result);
        }
        router.pool.spawn_dial(async move {
            let result = match timeout(patience, &mut connecting).await {
                Ok(result) => result,
                Err(_) => {
                    dial.overdue();
                    connecting.await
                }
            };
            dial.end(result);
        });
    }
}

/// A dial in progress. If it is dropped before it ends, for example because its runtime shuts down, it is recorded as failed.
struct DialGuard {
    /// The router to which the dial's result is reported. `end` takes it and leaves an empty `Weak`, so the second call of `end`, from
    /// `Drop`, finds no router and reports nothing.
    router: Weak<Inner>,
    server: Arc<Peer>,
    id: ServerId,
    protocol: Protocol,
}

impl DialGuard {
    fn overdue(&self) {
        if let Some(router) = self.router.upgrade() {
            router.suspect_server(&self.server, self.id);
            router.activity.note();
            router.dial_events.signal(self.id);
        }
    }

    fn end(&mut self, result: Result<IsOpen, Cause>) {
        let Some(router) = std::mem::take(&mut self.router).upgrade() else { return };
        let (now, failure) = (now(), result.as_ref().err().cloned());
        let result = result.map_err(|cause| FailedDial {
            pause: router.pause_dials(self.id, &cause, router.policy.redial, now),
            is_servers_fault: ServerEffect::of(&cause) != ServerEffect::None,
            is_refused: cause.is_refused_or_closed(),
        });
        let mut directory = router.directory.lock();
        let has_breaker = directory.has_breaker;
        let change = directory.list_with(&self.server.datacenter, self.id).and_then(|list| {
            if let Some(listed) = list.by_id(self.id).filter(|_| failure.is_some()) {
                listed
                    .series
                    .get_or_insert_with(|| router.metrics.series(&self.server))
                    .attempted(AttemptOutcome::Failed);
            }
            list.dial_ended(self.id, self.protocol, result, now)
        });
        drop(directory);
        log_breaker_change(&self.server, change.filter(|_| has_breaker), failure.as_ref());
        router.activity.note();
        if failure.is_some() {
            router.unreachable.notify_one();
            router.dial_events.signal(self.id);
            router.dials_due.notify_waiters();
        } else {
            router.servers_changed.notify_waiters();
        }
    }
}

impl Drop for DialGuard {
    fn drop(&mut self) {
        self.end(Err(Cause::Closed));
    }
}

/// The timing of a [`Race`], which dials several servers with staggered starts.
#[derive(Clone, Copy)]
pub(super) struct DialPacing {
    /// Number of servers that are dialled concurrently at the start, before further servers are dialled one by one.
    pub(super) at_first: usize,
    /// How long the call that needs a connection can wait. The dials to the servers are staggered so that the last server is dialled within
    /// half of this time, even if no other server responds.
    pub(super) limit: Duration,
    /// Time after which a dial's server is marked as possibly unresponsive. The dial itself continues.
    pub(super) patience: Duration,
}

/// Dials a set of unconnected servers with staggered starts, like Happy Eyeballs, for as long as some waiting call holds a reference to the
/// race.
///
/// It dials a few servers at first, one more after each delay, and the next server at once after a failure. Dialling a long list all at
/// once would leave the client with connections that its calls never use.
pub(super) struct Race {
    dials: Arc<RaceDials>,
    task: AbortHandle,
}

struct RaceDials {
    connector: Connector,
    datacenter: Box<str>,
    scope: DialScope,
    pace: DialPacing,
    delay: Duration,
    began: Instant,
    first_dial: DialNumber,
}

impl Inner {
    /// Returns the background task (a `Race`) that dials the servers in `scope` with staggered starts, and starts one if none is running.
    ///
    /// All calls that wait for these servers share the task. A new task dials `first` before the other servers.
    pub(super) fn race(
        &self,
        connector: &Connector,
        datacenter: &str,
        scope: DialScope,
        first: Option<ServerId>,
        pace: DialPacing,
    ) -> Arc<Race> {
        let mut races = self.races.lock();
        races.retain(|race| race.strong_count() > 0);
        let is_same = |Race { dials, task }: &Race| {
            (dials.connector.protocol, &*dials.datacenter, &dials.scope) == (connector.protocol, datacenter, &scope)
                && dials.pace.at_first == pace.at_first
                && !task.is_finished()
        };
        if let Some(race) = races.iter().filter_map(Weak::upgrade).find(|race| is_same(race)) {
            // Wake the task that is already dialling these servers, because servers may have been added or a connection may have closed
            // since it last looked.
            self.dials_due.notify_waiters();
            return race;
        }
        let directory = self.directory.lock();
        let servers: usize = directory.in_scope(datacenter, &scope).iter().map(|servers| servers.len()).sum();
        let first_dial = directory.next_dial_number();
        drop(directory);
        let dials = Arc::new(RaceDials {
            connector: connector.clone(),
            datacenter: datacenter.into(),
            scope,
            pace,
            delay: CONNECTION_ATTEMPT_DELAY.min(pace.limit / 2 / u32::try_from(servers.max(1)).unwrap_or(u32::MAX)),
            began: now(),
            first_dial,
        });
        if let Some(first) = first {
            dials.dial(first);
        }
        dials.dial_due();
        let (running, dials_due) = (Arc::clone(&dials), Arc::clone(&self.dials_due));
        let task = spawn(async move {
            loop {
                let woken = dials_due.notified();
                let next = running.dial_due();
                tokio::select! {
                    biased;
                    () = woken => {}
                    () = sleep_until(next) => {}
                }
            }
        });
        let race = Arc::new(Race { dials, task: task.abort_handle() });
        races.push(Arc::downgrade(&race));
        race
    }

    /// Dials the servers that have [lost their connection](crate::Directory::lost_connections), and any unconnected server among `kept`,
    /// the servers that should stay connected.
    pub(super) fn reconnect(&self, kept: &[KeptServer]) {
        // Do not reconnect after the pool itself has closed an idle connection. The pool measures idle time from the last tick that saw a
        // call, so it can close a connection one tick before `idle_max`.
        let idle_max = Some(self.options.pool.idle_max).filter(|idle_max| *idle_max != Duration::MAX);
        let closed_after = idle_max.map(|idle_max| idle_max.saturating_sub(REAP_INTERVAL));
        let lost = self.directory.lock().lost_connections(closed_after, now());
        let kept = kept.iter().filter(|it| it.needs_dial).map(|it| (Arc::clone(&it.peer), it.id, it.protocol));
        for (server, id, protocol) in lost.into_iter().chain(kept) {
            if let Some(connector) = self.connectors[protocol as usize].get() {
                connector.dial(&server.datacenter, id, self.dial_patience(None), None);
            }
        }
    }

    /// Returns the time after which a dial counts as overdue, so that a call may try another server.
    ///
    /// It is at most half of `send_within`, the call's time limit for sending, which leaves the other half for the failover.
    pub(super) fn dial_patience(&self, send_within: Option<Duration>) -> Duration {
        let usual = self.options.pool.dial_patience.min(SILENCE + PING_TIMEOUT);
        send_within.map_or(usual, |limit| usual.min(limit / 2))
    }
}

impl DialPacing {
    /// Number of servers that are dialled at once for a call.
    const FIRST_DIALS: usize = 8;

    /// Returns the timing of the staggered dials for a call that has `time_left` to get a connection.
    pub(super) fn of_call(time_left: Option<Duration>, patience: Duration) -> Self {
        Self { at_first: Self::FIRST_DIALS, limit: time_left.map_or(HOLD, |left| left.min(HOLD)), patience }
    }
}

impl RaceDials {
    fn dial(&self, id: ServerId) {
        self.connector.dial(&self.datacenter, id, self.pace.patience, Some(self.first_dial));
    }

    /// Starts the dials that are due, and returns the time at which the next dial is due. Returns `None` if only a failure or a new list of
    /// servers can make another dial due.
    fn dial_due(&self) -> Option<Instant> {
        let Self { connector, datacenter, scope, pace, delay, began, first_dial } = self;
        let (router, now) = (connector.router.upgrade()?, now());
        let delays = now.saturating_duration_since(*began).as_nanos() / delay.as_nanos().max(1);
        let allowed = pace.at_first.saturating_add(delays.try_into().unwrap_or(usize::MAX));
        loop {
            let progress =
                router.directory.lock().dial_progress(datacenter, scope, connector.protocol, *first_dial, now);
            match progress.next {
                Some(id) if progress.dialled < allowed => self.dial(id),
                Some(_) => return began.checked_add(delay.checked_mul(u32::try_from(delays + 1).ok()?)?),
                None => return progress.pause_ends,
            }
        }
    }
}

impl Drop for Race {
    fn drop(&mut self) {
        self.task.abort();
    }
}
