//! The router, which sends each call to a server of any datacenter, with load balancing, retries and hedging. Every call takes these steps:
//!
//! 1. An entry point such as [`Router::send`] builds an `RpcRequest` (`request.rs`). A `RoutedCall` (`call.rs`) borrows the request, and
//!    gets an `Exchange` (`exchange.rs`), which is the code of its transport. Its time limits and retry rules are derived once
//!    (`policy/plan.rs`).
//! 2. The retry loop (`attempts/driver.rs`) asks the `RoutedCall` for an attempt, and the `RoutedCall` picks one of the servers in the
//!    [`Directory`]. A call to Consul dials that server if necessary. A call to a user's own service normally takes a connected server, or
//!    waits (`waiting.rs`) for a background dial (`dials.rs`).
//! 3. The `Attempt` (`attempt.rs`) runs the exchange, and may move the call to another server (`steering.rs`).
//! 4. A reply ends the call. A failure is classified (`policy/classify.rs`), and recorded in its server's health (`record.rs`).
//! 5. If the attempt fails or its server seems unresponsive, `Attempts` (`attempts/state.rs`) decides whether and when the retry loop
//!    returns to step 2 for a retry or a hedged request, or else why the call ends (`attempts/end.rs`).
mod attempt; // one attempt at one server
mod call; // one call, which takes the server of each attempt from the directory
pub(crate) mod connected; // the wait for a first connection
pub(crate) mod consul; // leader checks and stale reads
mod dials; // dials a service's servers beside its calls
mod exchange; // joins an attempt to a transport
pub(crate) mod ext; // what only this workspace's crates do with a router
mod finished; // the report of each finished attempt and call
#[cfg(feature = "grpc")]
mod grpc_pool; // the gRPC connections, by server
mod health_checks; // a server's health, from its response to a ping
mod maintenance; // pings, rebalances, idle sessions
mod metrics; // metrics by datacenter and server
pub(crate) mod named; // servers that are dialled by name
mod open_call; // a call whose final status is still to come
mod open_span; // a span whose final status is still to come
pub(crate) mod open_stream; // net/rpc calls that keep their own stream
mod options; // settings
mod record; // what the end of an attempt says about its server
mod signals; // wakes the calls that wait for an event at one server
mod steering; // what moves a call to another server
mod unsent; // a request that still waits in its connection
mod waiting; // the wait of a call for a ready server
mod write_order; // keeps a write from overtaking an earlier one

use std::{
    collections::BTreeMap,
    fmt,
    ops::Range,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};

use bytes::Bytes;
use fastrand::Rng;
use parking_lot::Mutex;
use proconsul_members::{Coordinate, Member, MemberChange, ServerMeta};
use proconsul_mux::Route;
use tokio::{
    runtime::Handle,
    sync::{Notify, watch},
};

#[cfg(feature = "grpc")]
pub(crate) use self::grpc_pool::{CONNECT, GrpcPool};
pub(crate) use self::{
    attempt::Attempt,
    call::RoutedCall,
    dials::Connector,
    exchange::{Exchange, NetRpc},
    open_call::MethodName,
    open_span::OpenSpan,
};
use self::{
    consul::stale_reads::SeenIndexes, dials::Race, ext::RouterExt, maintenance::Activity, metrics::Metrics,
    signals::ServerSignals,
};
pub use self::{
    finished::{CallObserver, Observe},
    open_call::OpenCall,
    options::{CALL_BACKOFF, HOLD, RouterOptions},
};
use crate::{
    Area, Backoff, Cause, Connect, Destination, Directory, Misfit, Opened, Outgoing, Peer, Persistence, Pick, Policy,
    Pool, RouteError, SendError, SendOptions, ServerId, ServerView,
    attempts::DialPause,
    directory::{FinishedAttempt, Protocol, removes_server},
    liveness::now,
    picker::{Priority, Split},
    request::{Purpose, RpcRequest, Target},
};

/// A client that calls servers in any datacenter, with load balancing and retries. Clones share the same servers and connections.
///
/// Report the gossip members of each area with [`member_changed`](Self::member_changed), and keep [`run`](Self::run) running in the
/// background.
#[derive(Clone)]
pub struct Router(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) directory: Mutex<Directory>,
    pub(crate) pool: Pool,
    #[cfg(feature = "grpc")]
    pub(crate) grpc: GrpcPool,
    pub(crate) options: RouterOptions,
    pub(crate) policy: Policy,
    pub(crate) metrics: Metrics,
    /// The function that creates each call's observer, which records its metrics. See [`RouterExt::observe_calls`].
    observe: OnceLock<Observe>,
    pub(crate) dial_pauses: Mutex<BTreeMap<ServerId, DialPause>>,
    /// Some server seems unresponsive although gossip still reports it as alive.
    ///
    /// This is computed from the servers' health in `directory`, and cached here so that dials need not take that lock. The background task
    /// refreshes it every second, so it may be that much out of date.
    pub(crate) has_silent_server: AtomicBool,
    /// The list of servers has routing rules. Calls check this first, so that they need not lock the directory if there are no rules.
    has_routes: AtomicBool,
    /// The servers do not implement `Status.Ping`, so a failed server is probed by dialling it. A successful dial shows that it has
    /// recovered.
    pub(crate) probes_by_dialling: AtomicBool,
    /// Wakes the attempts at a server when that server is removed, or when a leader check finds that it has lost contact with the Raft
    /// leader.
    pub(crate) cut_offs: ServerSignals,
    /// Connects net/rpc sessions.
    sessions: Connector,
    /// For each protocol, the first connector that has dialled. The maintenance task uses it to reconnect servers that have lost their
    /// connection.
    connectors: [OnceLock<Connector>; Protocol::ALL.len()],
    /// The running dial races. A race dials several servers with staggered starts, for as long as some call waits for a connection.
    races: Mutex<Vec<Weak<Race>>>,
    /// Wakes the background tasks that dial several servers with staggered starts (`races`), when another server may have to be dialled.
    dials_due: Arc<Notify>,
    /// Signals that a server's dial has failed or is overdue.
    dial_events: ServerSignals,
    /// Wakes the calls that wait for a ready server: one has connected or recovered, or the list has changed.
    servers_changed: Notify,
    pub(crate) seen_indexes: Mutex<SeenIndexes>,
    /// Wakes the calls that are in backoff, and the maintenance task, when [`Router::set_servers`] adds a server.
    pub(crate) listed: Notify,
    /// Notified when a server is unreachable, or a call finds no server. See [`RouterExt::until_unreachable`].
    pub(crate) unreachable: Notify,
    /// Wakes the blocking queries and subscriptions in flight when any server reports that it is not serving, so that they can move away
    /// from it.
    stopped_serving: Notify,
    activity: Arc<Activity>,
    /// True while subscriptions are stuck at a server that seems unresponsive. See [`RouterExt::stalls`].
    stalls: watch::Sender<bool>,
    /// The tokio runtime on which the router's connections run, with a token that is alive while that binding lasts. See
    /// [`RouterExt::bind_to_runtime`].
    runtime: OnceLock<(Handle, Weak<()>)>,
    random: Mutex<Rng>,
    /// The user's source of random numbers, which takes the place of `random`.
    pub(crate) own_random: OnceLock<fn() -> u64>,
}

impl Inner {
    pub(crate) fn random(&self) -> u64 {
        self.own_random.get().map_or_else(|| self.random.lock().u64(..), |random| random())
    }

    pub(crate) fn suspect(&self, pick: &Pick) {
        self.suspect_server(&pick.server, pick.id);
    }

    fn suspect_server(&self, server: &Peer, id: ServerId) {
        let mut directory = self.directory.lock();
        let is_new = directory.suspect(&server.datacenter, id, now());
        // Update `has_silent_server` even if `is_new` is false. That only means that the server's circuit breaker was already open, and a
        // gossip event may meanwhile have cleared the mark that the server is unresponsive.
        self.has_silent_server.store(directory.has_silent_server(), Relaxed);
        drop(directory);
        if is_new {
            self.metrics.suspected.increment(1);
            self.unreachable.notify_one();
            tracing::info!(%server, "a server is slow to respond, and new calls prefer other servers");
        }
    }

    /// Starts the reconnect backoff after a failed dial to a server, and returns the period from `now` to the end of that backoff.
    fn pause_dials(&self, server: ServerId, cause: &Cause, backoff: Backoff, now: Instant) -> Range<Instant> {
        let mut pauses = self.dial_pauses.lock();
        let pause = DialPause::after(pauses.remove(&server), cause, backoff, now, self.random());
        let until = pause.until;
        pauses.insert(server, pause);
        now..until
    }

    /// Returns the error of a server's latest failed dial.
    fn dial_error(&self, server: ServerId) -> Option<Cause> {
        self.dial_pauses.lock().get(&server).map(|pause| pause.cause.clone()).filter(Cause::is_unsent)
    }

    /// Gives outlier detection the final status of an attempt, and returns true if it is the server's fault.
    pub(crate) fn judge(&self, pick: &Pick, finished: FinishedAttempt<'_>, now: Instant) -> bool {
        let (is_fault, change) = self.directory.lock().finished(pick, finished, now);
        if let Some(change) = change {
            change.log(&pick.server, &finished.status);
        }
        is_fault
    }

    /// Records a server's health report for one service.
    ///
    /// For net/rpc, `name` is a service such as `Jobs`, or empty for the whole server. For gRPC, it is `/package.Jobs`, or `/` for the
    /// whole server.
    pub(crate) fn set_serving(&self, server: &Peer, name: &str, is_serving: bool) {
        let has_changed = self.directory.lock().set_serving(server, name, is_serving, now());
        self.activity.note();
        let service = name.trim_start_matches('/');
        match (has_changed, is_serving) {
            (false, _) => {}
            (true, false) => {
                self.stopped_serving.notify_waiters();
                tracing::info!(%server, service, "a server is not serving, and new calls prefer other servers");
            }
            (true, true) => {
                self.servers_changed.notify_waiters();
                tracing::info!(%server, service, "a server is serving again");
            }
        }
    }

    /// Returns the tokio runtime that a call must enter, because the router's connections run on it.
    ///
    /// Returns `None` if that runtime is already the current runtime, as it usually is, or if the router is not bound to a runtime.
    pub(crate) fn runtime_to_enter(&self) -> Option<&Handle> {
        let (bound, _) = self.runtime.get().filter(|(_, bound)| bound.strong_count() > 0)?;
        (!Handle::try_current().is_ok_and(|current| current.id() == bound.id())).then_some(bound)
    }

    /// Sends a probe, such as a ping or a leader check, to the picked server. A probe has one attempt and is never retried.
    pub(crate) async fn probe<E: Exchange>(
        &self,
        pick: &Pick,
        call: Outgoing<'_>,
        exchange: &E,
    ) -> Result<E::Output, Cause> {
        let to = Target::Listed(&pick.server.datacenter, pick.server.address);
        let request = RpcRequest { purpose: Purpose::Probe, ..RpcRequest::new(to, call, SendOptions::default()) };
        let call = RoutedCall::new(self, &self.policy, &request, None);
        Attempt::new(&call, pick.copy()).run(exchange).await.map_err(|failure| failure.cause)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.pool.end_dials();
    }
}

impl Router {
    /// Creates a router for the Consul servers of this directory.
    pub fn new(directory: Directory, connect: impl Connect, options: RouterOptions) -> Self {
        Self::with_policy(directory, connect, options, Policy::CONSUL)
    }

    /// Creates a router with another policy than Consul's.
    ///
    /// ```
    /// use proconsul_router::{Balance, Directory, Order, Policy, Router, RouterOptions, ServerMeta, TcpConnect};
    ///
    /// let directory = Directory::new("billing", "", Order::Balanced, 7).with_balance(Balance::RoundRobin);
    /// let router = Router::with_policy(directory, TcpConnect::new("billing", None), RouterOptions::default(), Policy::SERVICE);
    /// router.set_servers("billing", vec![ServerMeta::at("billing", "a", ([127, 0, 0, 1], 7000).into())]);
    /// ```
    pub fn with_policy(
        mut directory: Directory,
        connect: impl Connect,
        options: RouterOptions,
        policy: Policy,
    ) -> Self {
        let upkeep = policy.upkeep();
        if upkeep.keeps_write_order {
            directory.keep_write_order();
        }
        Self(Arc::new_cyclic(|this| Inner {
            metrics: Metrics::new(directory.own_datacenter()),
            directory: Mutex::new(directory),
            pool: Pool::with_health_check(
                connect,
                options.pool,
                upkeep.greets.then(|| Box::new(Weak::clone(this)) as _),
            ),
            random: Mutex::new(Rng::with_seed(options.seed)),
            own_random: OnceLock::new(),
            cut_offs: ServerSignals::default(),
            sessions: Connector::net_rpc(Weak::clone(this)),
            connectors: Default::default(),
            races: Mutex::default(),
            dials_due: Arc::default(),
            dial_events: ServerSignals::default(),
            servers_changed: Notify::new(),
            dial_pauses: Mutex::default(),
            has_silent_server: AtomicBool::new(false),
            has_routes: AtomicBool::new(false),
            probes_by_dialling: AtomicBool::new(false),
            seen_indexes: Mutex::default(),
            policy,
            listed: Notify::new(),
            unreachable: Notify::new(),
            stopped_serving: Notify::new(),
            activity: Arc::default(),
            stalls: watch::Sender::new(false),
            runtime: OnceLock::new(),
            observe: OnceLock::new(),
            #[cfg(feature = "grpc")]
            grpc: GrpcPool::default(),
            options,
        }))
    }

    /// Calls a method. A call that is not [repeatable](Outgoing::repeatable) is made again only if no server can have applied it.
    /// Must be used within a tokio runtime. Dropping the future cancels the call.
    ///
    /// # Errors
    /// [`RouteError`]: there is no server, or the last attempt failed.
    pub async fn call(&self, to: Destination<'_>, call: Outgoing<'_>) -> Result<Bytes, RouteError> {
        Ok(self.send_request(&RpcRequest::new(to, call, SendOptions::default())).await?)
    }

    /// As [`call`](Self::call), with options for this call, and with an error that says whether the call may have run.
    ///
    /// # Errors
    /// [`SendError`].
    pub async fn send(
        &self,
        to: Destination<'_>,
        call: Outgoing<'_>,
        options: SendOptions<'_>,
    ) -> Result<Bytes, SendError> {
        self.send_request(&RpcRequest::new(to, call, options)).await
    }

    /// Opens a dedicated connection to a server's RPC port for the protocol that `route` selects, for example snapshots or gRPC.
    ///
    /// # Errors
    /// [`RouteError`]: there is no server, or none can be connected to.
    pub async fn open(&self, to: Destination<'_>, route: Route) -> Result<Opened, RouteError> {
        self.open_with(to, route, Persistence::Hold).await
    }

    /// Runs the router's background work until the future is dropped.
    ///
    /// It pings failed servers to detect their recovery, and closes idle sessions. Depending on the router's policy, it also shuffles the
    /// lists of servers, and checks that servers are healthy or have a Raft leader.
    pub async fn run(&self) {
        maintenance::run(&self.0).await;
    }

    /// Applies a membership event from the gossip pool of an area.
    ///
    /// A server that has left, or that has failed in the LAN pool, is [removed](Self::remove). The blocking queries and streams of a failed
    /// server stay with it for as long as their connection responds. A server that has failed in the WAN pool stays in its list, but [is
    /// avoided](Self::failed).
    pub fn member_changed(&self, area: Area, change: MemberChange, member: &Member) {
        if removes_server(area, change)
            && let Some(server) = ServerMeta::of(member)
        {
            // A server that gossip reports as failed may still work. So move blocking queries and streams away only if the server has left.
            let ids = self.unlist(area, &server.datacenter, &server.name);
            if change != MemberChange::Failed {
                self.move_waiters(ids);
            }
            return;
        }
        let misfit = self.0.directory.lock().member_changed(area, change, member, now());
        log_misfit(area, &member.name, misfit);
        self.0.servers_changed.notify_waiters();
    }

    /// Adds a server, or replaces the server with the same name.
    pub fn upsert(&self, area: Area, server: ServerMeta) {
        let name = server.name.clone();
        let misfit = self.0.directory.lock().upsert(area, server, now());
        log_misfit(area, &name, misfit);
        self.0.activity.note();
        self.0.servers_changed.notify_waiters();
    }

    /// Replaces the servers of the router's own datacenter. Servers that stay keep their health and their connections.
    pub fn set_servers(&self, datacenter: &str, servers: Vec<ServerMeta>) {
        self.set_splits(datacenter, &[Split::new(1, [Priority::new(servers.into_iter().map(|server| (server, 1)))])]);
    }

    /// Replaces the servers of the router's own datacenter with traffic splits, such as 99 % of the calls for stable servers and 1 % for a
    /// canary.
    ///
    /// Each split has primary servers, and may have failover servers. Servers that stay keep their health and their connections.
    pub fn set_splits(&self, datacenter: &str, splits: &[Split<ServerMeta>]) {
        self.0.has_routes.store(splits.iter().any(|split| split.group.is_some()), Relaxed);
        let replaced = self.0.directory.lock().replace(datacenter, splits, now());
        replaced.misfits.into_iter().for_each(|(name, misfit)| log_misfit(Area::Lan, &name, Some(misfit)));
        replaced.gone.iter().for_each(|server| self.drain(server));
        replaced.removed.into_iter().for_each(|id| _ = self.0.cut_offs.signal(id));
        if replaced.has_new_server {
            self.0.listed.notify_waiters();
        }
        self.0.activity.note();
        self.0.servers_changed.notify_waiters();
    }

    /// Removes a server. It gets no new call, and its connections close after their last calls. Its blocking queries move to another
    /// server, if there is one.
    pub fn remove(&self, area: Area, datacenter: &str, name: &str) {
        self.move_waiters(self.unlist(area, datacenter, name));
    }

    /// Removes a server from the router's server lists and connection pools. Its calls in flight continue. Returns the server's IDs, of
    /// which it has one for each list that contained it.
    fn unlist(&self, area: Area, datacenter: &str, name: &str) -> Vec<ServerId> {
        let mut directory = self.0.directory.lock();
        let name = &*directory.listed_name(area, datacenter, name);
        let records = directory.servers(area, datacenter).filter(|(listed, _)| *listed == name);
        let ids: Vec<_> = records.map(|(_, id)| id).collect();
        let removed = directory.remove(area, datacenter, name);
        drop(directory);
        if let Some(server) = removed {
            self.drain(&server);
        }
        self.0.servers_changed.notify_waiters();
        ids
    }

    fn move_waiters(&self, servers: Vec<ServerId>) {
        servers.into_iter().for_each(|id| _ = self.0.cut_offs.signal(id));
    }

    fn drain(&self, server: &Peer) {
        self.0.pool.remove(server);
        #[cfg(feature = "grpc")]
        self.0.grpc.remove(server);
    }

    /// Records that gossip reports a server as failed. Calls avoid it, and it moves to the end of its list if it was first. It is still
    /// called if no other server works.
    pub fn failed(&self, area: Area, datacenter: &str, name: &str) {
        self.0.directory.lock().failed(area, datacenter, name, now());
    }

    /// See [`Directory::set_members`].
    pub fn set_members(&self, area: Area, count: usize) {
        self.0.directory.lock().set_members(area, count);
    }

    /// Returns the names of the datacenters, sorted.
    pub fn datacenters(&self) -> Vec<Arc<str>> {
        self.0.directory.lock().datacenters().cloned().collect()
    }

    /// Returns whether a datacenter is known.
    pub fn has_datacenter(&self, datacenter: &str) -> bool {
        self.0.directory.lock().has_datacenter(datacenter)
    }

    /// Returns the datacenters, nearest first by their servers' network coordinates. See [`Directory::by_distance`]. `coordinate` must not
    /// call the router.
    pub fn by_distance(&self, coordinate: impl Fn(Area, &str) -> Option<Coordinate>) -> Vec<Arc<str>> {
        self.0.directory.lock().by_distance(coordinate)
    }

    /// Returns a snapshot of the servers' health, latency and load, for display and debugging. See [`Directory::view`].
    pub fn view(&self) -> Vec<ServerView> {
        self.0.directory.lock().view(now())
    }

    /// Returns the connection pool, which holds the router's net/rpc sessions with its servers.
    pub fn pool(&self) -> &Pool {
        &self.0.pool
    }
}

fn log_misfit(area: Area, name: &str, misfit: Option<Misfit>) {
    if let Some(reason) = misfit {
        tracing::warn!(%area, name, %reason, "a member is not called");
    }
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Router").field("datacenters", &self.datacenters()).finish_non_exhaustive()
    }
}
