//! Pool of sessions with servers: one a server, made at its first call and closed when nobody needs it.
mod calls; // a call on a session
mod connect; // traits: connections and sessions
mod connect_by_name; // connections by a dialler
#[cfg(feature = "tls")]
mod gateways; // connections through mesh gateways
mod greeting; // the first ping of a session, and the health check beside it
mod opened; // connections outside of sessions
mod options; // settings and bounds
mod progress; // what a transport reports during an attempt
pub(crate) mod queued; // a request that may still wait in its connection
mod retransmissions; // stops the late delivery of writes that were given up
mod rpc_stream; // streams that outlive their attempt
mod session; // session over yamux and net/rpc
pub(crate) mod spans; // the span of an attempt
mod table; // sessions and dials by server
mod tcp; // connections over TCP
mod time_limits; // default time limits of calls
mod unrouted; // calls on one connection, without a router
mod wrong_port; // errors of a port that is no RPC port

use std::{
    fmt,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

pub use connect::{Connect, Session, SessionRequest};
pub use connect_by_name::ConnectByName;
use futures_util::{FutureExt, future::join_all};
#[cfg(feature = "tls")]
pub use gateways::{Gateways, dial_through_from};
pub use opened::Opened;
pub use options::{
    CLIENT_IDLE_MAX, CLIENT_IDLE_STREAMS_MAX, CONNECT_TIMEOUT, DATACENTER_CALLS_MAX, DATACENTER_CONNECTIONS_MAX,
    DATACENTER_OPENED_MAX, DIAL_PATIENCE, PoolOptions, SERVER_IDLE_MAX,
};
use parking_lot::Mutex;
use proconsul_mux::{
    Route,
    driver::dial::{Cause as DialCause, DialError, Step},
};
use proconsul_trace::Span;
use proconsul_yamux::OpenError;
pub use retransmissions::Retransmissions;
pub use session::{IDLE_STREAMS_MAX, RpcSession, RpcSessionOptions};
pub(crate) use table::Pooled;
use table::{Dial, Dialled, Table};
pub use tcp::{TcpConnect, TcpConnectExt};
pub use time_limits::{TimeLimits, waits_for_news};
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot, watch},
    time::{Instant, sleep, timeout},
};

#[cfg(feature = "grpc")]
pub(crate) use self::greeting::NoGreeting;
pub(crate) use self::{
    greeting::HealthCheck,
    options::REAP_INTERVAL,
    progress::Progress,
    queued::{Queued, QueuedRequest},
    unrouted::send_alone,
};
pub use self::{
    rpc_stream::RpcStream,
    unrouted::{Call, call_alone},
};
use crate::{Cause, Peer, liveness::now};

/// Methods for callers that have no certificate yet. Each call has a separate connection, after type byte 7.
pub const INSECURE_METHODS: &[&str] = &["AutoConfig.InitialConfiguration", "AutoEncrypt.Sign"];

/// The call that a server has to answer after it was given up, and its empty request.
pub(crate) const PING: Call<'_> =
    Call { method: "Status.Ping", body: &[0x80], timeout: None, repeatable: true, caller: None };

/// The upper half of the addresses that RFC 6666 reserves for discarded traffic.
const DISCARD_PREFIX: u128 = 0x0100 << 48;

/// Sessions with servers, which a router leases for its attempts. Clones are the same pool.
///
/// Calls share one session a server. It is dialled at the first call, by one dial for all calls that wait. A session that is over,
/// has no stream left, or whose server is leaving, is replaced at the next call; calls on the old one go on. Each datacenter has a
/// separate quota of calls and connections.
#[derive(Clone)]
pub struct Pool(Arc<Inner>);

struct Inner {
    connect: Box<dyn Connect>,
    options: PoolOptions,
    /// Only the servers of a user's service have one. Each of their sessions must also respond to a ping before it gets a call.
    health_check: Option<Box<dyn HealthCheck>>,
    /// Ends the dials once it is true.
    is_abandoned: watch::Sender<bool>,
    table: Mutex<Table>,
}

/// A session while one attempt uses it.
pub(crate) struct Lease {
    /// Its strong references count the calls of the session.
    pub(crate) pooled: Arc<Pooled>,
    /// The attempt's place among the calls of its datacenter.
    _place: Arc<()>,
}

/// A session of a pool, as people see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// The server.
    pub server: Arc<Peer>,
    /// Number of calls in progress.
    pub calls: usize,
}

impl Pool {
    /// Creates a pool without sessions. Idle ones are closed only while [`run`](Self::run) runs, or by [`reap`](Self::reap).
    pub fn new(connect: impl Connect, options: PoolOptions) -> Self {
        Self::with_health_check(connect, options, None)
    }

    pub(crate) fn with_health_check(
        connect: impl Connect,
        options: PoolOptions,
        health_check: Option<Box<dyn HealthCheck>>,
    ) -> Self {
        let (connect, is_abandoned) = (Box::new(connect), watch::Sender::new(false));
        Self(Arc::new(Inner { connect, options, health_check, is_abandoned, table: Mutex::default() }))
    }

    /// Runs a dial in a task, which outlives the call that has needed it, but not the [router](Self::end_dials).
    pub(crate) fn spawn_dial(&self, dial: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn_dial(dial);
    }

    /// Ends the dials in progress. Each of them holds the pool, and so would keep all its sessions open.
    pub(crate) fn end_dials(&self) {
        self.0.is_abandoned.send_replace(true);
    }

    /// Returns a connection for one call of the [`INSECURE_METHODS`], with the attempt's place among the calls of its datacenter.
    pub(crate) async fn lease_insecure(
        &self,
        to: &Arc<Peer>,
        progress: &dyn Progress,
    ) -> Result<(Opened, Arc<()>), Cause> {
        let (place, _) = self.0.enter(to, false)?;
        let io = self.open_for_calls(to, Route::RpcInsecure).await?;
        progress.sending(None)?;
        Ok((io, place))
    }

    /// Returns the session for one attempt at a server. Report the attempt's failure to [`failed`](Self::failed).
    pub(crate) async fn lease(&self, to: &Arc<Peer>, progress: &impl Progress) -> Result<Lease, Cause> {
        let (place, ready) = self.0.enter(to, progress.follows_writes())?;
        let pooled = match ready {
            Some(pooled) => pooled,
            // Rare steps are boxed, because this future is the memory of a forwarded blocking query.
            None => Box::pin(Span::child("connect").instrument_fallible(Inner::session(&self.0, to, progress))).await?,
        };
        pooled.used(progress.follows_writes());
        progress.sending(pooled.session.as_rpc_session().map(RpcSession::liveness))?;
        Ok(Lease { pooled, _place: place })
    }

    /// Returns the session with a server, after a dial if there is none.
    pub(crate) async fn connect(&self, to: &Arc<Peer>) -> Result<Arc<Pooled>, Cause> {
        Inner::session(&self.0, to, &()).await
    }

    /// Gives no further attempt to a session that has turned out to be over or full.
    pub(crate) fn failed(&self, to: &Peer, lease: &Lease, cause: &Cause) {
        if cause.ends_the_session() || matches!(cause, Cause::Open(OpenError::TooManyStreams(_))) {
            let forgotten = self.0.table.lock().forget(to, &lease.pooled);
            drop(forgotten);
        }
    }

    /// Connects to a server on a route of its port, for something else than calls.
    ///
    /// # Errors
    /// [`Cause::Dial`], or [`Cause::TooManyConnections`] beyond [`PoolOptions::opened_max`].
    pub async fn open(&self, to: &Arc<Peer>, route: Route) -> Result<Opened, Cause> {
        let place = self.0.table.lock().opened(&to.datacenter, &self.0.options)?;
        self.open_in(place, to, route).await
    }

    /// As [`open`](Self::open), for the router's own calls. The connection counts among the sessions.
    pub(crate) async fn open_for_calls(&self, to: &Arc<Peer>, route: Route) -> Result<Opened, Cause> {
        let place = self.0.table.lock().connection(&to.datacenter, &self.0.options)?;
        self.open_in(place, to, route).await
    }

    async fn open_in(&self, place: OwnedSemaphorePermit, to: &Arc<Peer>, route: Route) -> Result<Opened, Cause> {
        let io = self.0.within(to, self.0.connect.open(to, route)).await?;
        Ok(Opened { server: Arc::clone(to), io, _place: place })
    }

    /// Forgets a server, which has left. Its session closes after the last call on it.
    pub fn remove(&self, server: &Peer) {
        let removed = self.0.table.lock().remove(server);
        drop(removed);
    }

    #[cfg(feature = "grpc")]
    pub(crate) fn name_of(&self, server: &Peer) -> String {
        self.0.name_of(server)
    }

    pub(crate) fn has_session(&self, with: &Peer) -> bool {
        self.0.table.lock().session(with).is_some()
    }

    /// Returns the limits on the retransmissions of the connections, if they keep writes in order.
    pub(crate) fn retransmissions(&self) -> Option<&Retransmissions> {
        self.0.connect.as_tcp_connect()?.retransmissions.as_ref()
    }

    /// Returns true if ordered writes stay on a session with this server that other calls have left for its silence.
    pub(crate) fn has_silent_write_session(&self, with: &Peer) -> bool {
        self.0.table.lock().session_for(with, true).is_some_and(|pooled| pooled.session.is_frozen())
    }

    /// Closes sessions without calls for [`PoolOptions::idle_max`].
    pub fn reap(&self) {
        self.reap_except(|_| false);
    }

    /// As [`reap`](Self::reap), but the sessions with some servers stay open while they are idle.
    pub(crate) fn reap_except(&self, is_kept: impl Fn(&Peer) -> bool) {
        let reaped = self.0.table.lock().reap(Instant::now(), self.0.options.idle_max, is_kept);
        drop(reaped);
    }

    /// Closes idle sessions until dropped.
    pub async fn run(&self) {
        loop {
            sleep(REAP_INTERVAL).await;
            self.reap();
        }
    }

    /// Returns the sessions, in the order of datacenters and names.
    pub fn sessions(&self) -> Vec<SessionView> {
        let view = |(server, calls): (&Arc<Peer>, usize)| SessionView { server: Arc::clone(server), calls };
        self.0.table.lock().sessions().map(view).collect()
    }

    /// Closes all sessions, and waits until they are closed. Calls in progress fail, later ones are refused.
    pub async fn close(&self) {
        let closed = self.0.table.lock().close();
        join_all(closed.iter().map(|pooled| pooled.session.close())).await;
    }
}

impl Inner {
    fn greets(&self) -> bool {
        self.health_check.is_some()
    }

    fn spawn_dial(&self, dial: impl Future<Output = ()> + Send + 'static) {
        let mut is_abandoned = self.is_abandoned.subscribe();
        proconsul_budget::standby::spawn(async move {
            tokio::select! {
                biased;
                _ = is_abandoned.wait_for(|is_abandoned| *is_abandoned) => {}
                () = dial => {}
            }
        });
    }

    /// Names a server in errors. The server of a service may have a made-up address.
    fn name_of(&self, server: &Peer) -> String {
        if self.greets() { server.name.to_string() } else { address_or_name(server) }
    }

    /// Takes a place for a call, and the session with the server if there is one that takes the call.
    fn enter(&self, to: &Arc<Peer>, follows_writes: bool) -> Result<(Arc<()>, Option<Arc<Pooled>>), Cause> {
        let mut table = self.table.lock();
        let place = table.call(&to.datacenter, &self.options)?;
        Ok((place, table.session_for(to, follows_writes)))
    }

    /// Waits for a session with a server: from a dial in progress, or from a new dial.
    async fn session(this: &Arc<Self>, to: &Arc<Peer>, progress: &dyn Progress) -> Result<Arc<Pooled>, Cause> {
        let dial = {
            let mut table = this.table.lock();
            if let Some(pooled) = table.session_for(to, progress.follows_writes()) {
                return Ok(pooled);
            }
            match table.dial(to) {
                Some(dial) => dial,
                None => progress.may_dial().and_then(|()| Self::begin_dial(this, &mut table, to))?,
            }
        };
        progress.connecting(dial.began)?;
        let dialled = match progress.patience() {
            Some(limit) => timeout(limit, dial.result).await.map_err(|_| late(to, limit))?,
            None => dial.result.await,
        };
        dialled.unwrap_or(Err(Cause::Closed)) // with the runtime
    }

    /// Dials in a separate task: the caller that needs the session first may not wait until the end.
    fn begin_dial(this: &Arc<Self>, table: &mut Table, to: &Arc<Peer>) -> Result<Dial, Cause> {
        let place = table.connection(&to.datacenter, &this.options)?;
        let (tell, told) = oneshot::channel();
        let dial = Dial { began: now(), result: told.shared() };
        let must_answer = table.begin(to, dial.clone()) || this.greets();
        let (pool, to) = (Arc::clone(this), Arc::clone(to));
        this.spawn_dial(async move {
            let dialled = pool.dial(&to, must_answer, place).await;
            let told = pool.table.lock().end(&to, dialled);
            // Everybody may have stopped waiting.
            let _ = tell.send(told);
        });
        Ok(dial)
    }

    async fn dial(&self, to: &Peer, must_answer: bool, place: OwnedSemaphorePermit) -> Dialled {
        let session = self.within(to, self.connect.connect(to)).await?;
        if let Some(session) = session.as_rpc_session() {
            session.passes_baggage.store(self.greets(), std::sync::atomic::Ordering::Relaxed);
        }
        if must_answer {
            self.greet(to, &*session).await?;
        }
        Ok(Pooled::new(session, place))
    }

    async fn within<T>(&self, to: &Peer, dial: impl Future<Output = Result<T, Arc<DialError>>>) -> Result<T, Cause> {
        let limit = self.options.connect_timeout;
        Ok(timeout(limit, dial).await.map_err(|_| late(to, limit))??)
    }
}

/// Returns an address in the discard prefix 100::/64, which is never dialled.
pub(crate) fn made_up_address(number: u64) -> SocketAddr {
    (Ipv6Addr::from_bits((DISCARD_PREFIX << 64) | u128::from(number)), 1).into()
}

/// Returns a server's address, or its name if the address is made up. `proconsul-rpc` makes up unspecified addresses.
fn address_or_name(server: &Peer) -> String {
    match server.address.ip() {
        IpAddr::V6(ip) if ip.to_bits() >> 64 == DISCARD_PREFIX => server.name.to_string(),
        ip if ip.is_unspecified() => server.name.to_string(),
        _ => server.address.to_string(),
    }
}

/// Error of a server that took too long to connect to.
pub(crate) fn late(to: &Peer, limit: Duration) -> Cause {
    let cause = DialCause::TimedOut(limit);
    Cause::Dial(Arc::new(DialError { server: address_or_name(to), step: Step::Connect, cause }))
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").field("sessions", &self.sessions()).finish_non_exhaustive()
    }
}
