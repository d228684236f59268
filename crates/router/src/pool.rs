//! The connection pool. It holds one session (a multiplexed connection) for each server, which is dialled at the first call and closed when
//! it is idle.
mod calls; // a call on a session
mod connect; // traits: connections and sessions
mod connect_by_name; // connections by a dialler
#[cfg(feature = "tls")]
mod gateways; // connections through mesh gateways
mod greeting; // the first ping of a session, and the health check beside it
mod opened; // raw connections, which are not sessions
mod options; // settings and limits
mod progress; // what a transport reports during an attempt
pub(crate) mod queued; // a request that may still wait in its connection
mod retransmissions; // stops TCP from delivering abandoned writes late
mod rpc_stream; // streams that outlive their attempt
mod session; // session over yamux and net/rpc
pub(crate) mod spans; // the span of an attempt
mod table; // sessions and dials by server
mod tcp; // connections over TCP
mod time_limits; // default time limits of calls
mod unrouted; // calls on one connection, without a router
mod wrong_port; // explains the errors of dialling a port that is not an RPC port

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
use table::{DialResult, PendingDial, PoolTable};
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
    progress::AttemptCallbacks,
    queued::{QueuedHandle, QueuedRequest},
    unrouted::send_alone,
};
pub use self::{
    rpc_stream::RpcStream,
    unrouted::{Call, call_alone},
};
use crate::{Cause, Peer, liveness::now};

/// The methods for callers that have no TLS certificate yet. Each such call uses a separate connection, which begins with the type byte 7.
pub const INSECURE_METHODS: &[&str] = &["AutoConfig.InitialConfiguration", "AutoEncrypt.Sign"];

/// The `Status.Ping` call, with an empty request. It probes whether a server responds, for example after that server has been unresponsive.
pub(crate) const PING: Call<'_> =
    Call { method: "Status.Ping", body: &[0x80], timeout: None, repeatable: true, caller: None };

/// The upper 64 bits of the IPv6 prefix `100::/64`, which RFC 6666 reserves for discarded traffic.
const DISCARD_PREFIX: u128 = 0x0100 << 48;

/// A pool of sessions (multiplexed connections) with servers, from which a router borrows one for each attempt of a call. Clones share the
/// same pool.
///
/// All calls to a server share one session. The first call dials it, and concurrent calls wait for the same dial. A session that has ended,
/// has no stream left, or whose server is shutting down, is replaced at the next call, while the calls in flight on the old session
/// continue. Each datacenter has a separate quota of calls and connections.
#[derive(Clone)]
pub struct Pool(Arc<Inner>);

struct Inner {
    connect: Box<dyn Connect>,
    options: PoolOptions,
    /// The health check for new sessions. It is set only if the servers belong to a user's own service, and not to Consul. If it is set,
    /// each new session must also respond to a ping before it gets a call.
    health_check: Option<Box<dyn HealthCheck>>,
    /// Setting this to true cancels all dials in progress.
    is_abandoned: watch::Sender<bool>,
    table: Mutex<PoolTable>,
}

/// A session that one attempt has borrowed from the pool.
pub(crate) struct Lease {
    /// The session. The pool derives the number of calls on it from the strong count of this `Arc`.
    pub(crate) pooled: Arc<Pooled>,
    /// Counts the attempt against its datacenter's limit on concurrent calls, until the lease is dropped.
    _place: Arc<()>,
}

/// A snapshot of one session of a pool, for display and debugging.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// The server.
    pub server: Arc<Peer>,
    /// Number of calls in progress.
    pub calls: usize,
}

impl Pool {
    /// Creates an empty pool. Idle sessions are closed only while [`run`](Self::run) is running, or when [`reap`](Self::reap) is called.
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

    /// Runs a dial in a background task. The task outlives the call that needed the dial, and is cancelled by
    /// [`end_dials`](Self::end_dials).
    pub(crate) fn spawn_dial(&self, dial: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn_dial(dial);
    }

    /// Cancels the dials in progress. Each dial holds a reference to the pool, and would otherwise keep all the pool's sessions open.
    pub(crate) fn end_dials(&self) {
        self.0.is_abandoned.send_replace(true);
    }

    /// Dials a connection for one call of the [`INSECURE_METHODS`]. Also returns a token that counts the attempt against its datacenter's
    /// limit on concurrent calls.
    pub(crate) async fn lease_insecure(
        &self,
        to: &Arc<Peer>,
        progress: &dyn AttemptCallbacks,
    ) -> Result<(Opened, Arc<()>), Cause> {
        let (place, _) = self.0.enter(to, false)?;
        let io = self.open_for_calls(to, Route::RpcInsecure).await?;
        progress.sending(None)?;
        Ok((io, place))
    }

    /// Returns the session for one attempt at a server. Report the attempt's failure to [`failed`](Self::failed).
    pub(crate) async fn lease(&self, to: &Arc<Peer>, progress: &impl AttemptCallbacks) -> Result<Lease, Cause> {
        let (place, ready) = self.0.enter(to, progress.follows_writes())?;
        let pooled = match ready {
            Some(pooled) => pooled,
            // Box the rare dial, to keep this future small: a forwarded blocking query holds its memory for as long as it waits.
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

    /// Handles an attempt's failure: if `cause` shows that the session has ended or has no stream left, later attempts do not get that
    /// session.
    pub(crate) fn failed(&self, to: &Peer, lease: &Lease, cause: &Cause) {
        if cause.ends_the_session() || matches!(cause, Cause::Open(OpenError::TooManyStreams(_))) {
            let forgotten = self.0.table.lock().forget(to, &lease.pooled);
            drop(forgotten);
        }
    }

    /// Opens a raw connection to a server, for a protocol other than pooled calls. `route` selects the protocol on the server's shared
    /// port.
    ///
    /// # Errors
    /// [`Cause::Dial`], or [`Cause::TooManyConnections`] beyond [`PoolOptions::opened_max`].
    pub async fn open(&self, to: &Arc<Peer>, route: Route) -> Result<Opened, Cause> {
        let place = self.0.table.lock().opened(&to.datacenter, &self.0.options)?;
        self.open_in(place, to, route).await
    }

    /// Opens a connection that will carry RPC calls, such as an HTTP/2 connection for gRPC. Unlike a connection from [`open`](Self::open),
    /// it counts against `connections_max`, together with the pool's yamux connections.
    pub(crate) async fn open_for_calls(&self, to: &Arc<Peer>, route: Route) -> Result<Opened, Cause> {
        let place = self.0.table.lock().connection(&to.datacenter, &self.0.options)?;
        self.open_in(place, to, route).await
    }

    async fn open_in(&self, place: OwnedSemaphorePermit, to: &Arc<Peer>, route: Route) -> Result<Opened, Cause> {
        let io = self.0.within(to, self.0.connect.open(to, route)).await?;
        Ok(Opened { server: Arc::clone(to), io, _place: place })
    }

    /// Removes a server that has left the cluster. Its session closes when the last call on it has ended.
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

    /// Returns the tracker that limits the TCP retransmissions of the pool's connections, if the connector keeps writes in order.
    pub(crate) fn retransmissions(&self) -> Option<&Retransmissions> {
        self.0.connect.as_tcp_connect()?.retransmissions.as_ref()
    }

    /// Returns true if the session that carries the ordered writes to this server has stopped responding. Other calls move to a new session
    /// then, but ordered writes stay.
    pub(crate) fn has_silent_write_session(&self, with: &Peer) -> bool {
        self.0.table.lock().session_for(with, true).is_some_and(|pooled| pooled.session.is_frozen())
    }

    /// Closes the sessions that have had no calls for [`PoolOptions::idle_max`].
    pub fn reap(&self) {
        self.reap_except(|_| false);
    }

    /// Like [`reap`](Self::reap), but keeps an idle session open if `is_kept` returns true for its server.
    pub(crate) fn reap_except(&self, is_kept: impl Fn(&Peer) -> bool) {
        let reaped = self.0.table.lock().reap(Instant::now(), self.0.options.idle_max, is_kept);
        drop(reaped);
    }

    /// Periodically closes idle sessions, until this future is dropped.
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

    /// Returns how error messages refer to a server. A server of a user's service is referred to by name, because its address may be a
    /// placeholder.
    fn name_of(&self, server: &Peer) -> String {
        if self.greets() { server.name.to_string() } else { address_or_name(server) }
    }

    /// Counts a call against its datacenter's limit on concurrent calls. Returns a guard that keeps the call counted until it is dropped,
    /// and the server's session if an existing session can take the call.
    fn enter(&self, to: &Arc<Peer>, follows_writes: bool) -> Result<(Arc<()>, Option<Arc<Pooled>>), Cause> {
        let mut table = self.table.lock();
        let place = table.call(&to.datacenter, &self.options)?;
        Ok((place, table.session_for(to, follows_writes)))
    }

    /// Waits for a session with a server: from a dial in progress, or from a new dial.
    async fn session(this: &Arc<Self>, to: &Arc<Peer>, progress: &dyn AttemptCallbacks) -> Result<Arc<Pooled>, Cause> {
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
        dialled.unwrap_or(Err(Cause::Closed)) // the dial's task was cancelled, as when the runtime shuts down
    }

    /// Starts a dial in a separate task, because the call that first needs the session may be cancelled while other calls still wait for
    /// it.
    fn begin_dial(this: &Arc<Self>, table: &mut PoolTable, to: &Arc<Peer>) -> Result<PendingDial, Cause> {
        let place = table.connection(&to.datacenter, &this.options)?;
        let (tell, told) = oneshot::channel();
        let dial = PendingDial { began: now(), result: told.shared() };
        let must_answer = table.begin(to, dial.clone()) || this.greets();
        let (pool, to) = (Arc::clone(this), Arc::clone(to));
        this.spawn_dial(async move {
            let dialled = pool.dial(&to, must_answer, place).await;
            let told = pool.table.lock().end(&to, dialled);
            // Sending the dial's result on this channel fails if no call is waiting for it any more, which is harmless.
            let _ = tell.send(told);
        });
        Ok(dial)
    }

    async fn dial(&self, to: &Peer, must_answer: bool, place: OwnedSemaphorePermit) -> DialResult {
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

/// Returns a placeholder address for a server that has no IP address. It lies in the discard prefix `100::/64`, and is never dialled.
pub(crate) fn made_up_address(number: u64) -> SocketAddr {
    (Ipv6Addr::from_bits((DISCARD_PREFIX << 64) | u128::from(number)), 1).into()
}

/// Returns a server's address, or its name if the address is a placeholder. `proconsul-rpc` uses unspecified IP addresses as placeholders.
fn address_or_name(server: &Peer) -> String {
    match server.address.ip() {
        IpAddr::V6(ip) if ip.to_bits() >> 64 == DISCARD_PREFIX => server.name.to_string(),
        ip if ip.is_unspecified() => server.name.to_string(),
        _ => server.address.to_string(),
    }
}

/// Returns the error for a dial that has timed out after `limit`.
pub(crate) fn late(to: &Peer, limit: Duration) -> Cause {
    let cause = DialCause::TimedOut(limit);
    Cause::Dial(Arc::new(DialError { server: address_or_name(to), step: Step::Connect, cause }))
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").field("sessions", &self.sessions()).finish_non_exhaustive()
    }
}
