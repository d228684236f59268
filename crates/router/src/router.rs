//! Calls servers of any datacenter.
mod attempt; // one attempt in flight
mod calling; // the driver of a call
mod cut_off; // leader checks, and moves away from a server that is cut off
mod exchange; // a call or a connection, as the retries see it
mod first_look; // the timer that attempts share
mod maintenance; // pings, rebalances, idle sessions
mod metrics; // metrics by datacenter and server
mod options; // settings
mod redials; // pauses between failed dials
mod route_check; // finds a server that reaches another datacenter
mod route_error; // errors of calls

use std::{
    fmt,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use fastrand::Rng;
use parking_lot::Mutex;
use proconsul_members::{Coordinate, Member, MemberChange, ServerMeta};
use proconsul_mux::Route;
use tokio::sync::Notify;

pub(crate) use self::{
    attempt::Attempt,
    exchange::{Exchange, NetRpcCall, Plan},
    metrics::Series,
};
use self::{
    cut_off::CutOffs,
    exchange::{OpenRoute, OpenStream},
    metrics::Metrics,
    redials::Redials,
};
pub use self::{
    cut_off::{LEADER_CHECK, has_leader},
    exchange::{Destination, Outgoing},
    metrics::LABELLED_SERVERS_MAX,
    options::{CALL_BACKOFF, HOLD, Persistence, RouterOptions, SendOptions},
    route_error::{RouteError, SendError},
};
use crate::{
    Area, Cause, Connect, DatacenterMap, Directory, Misfit, Opened, Peer, Pick, Policy, Pool, RpcStream, ServerId,
    ServerView,
    liveness::now,
    server_list::{Choice, Fitness},
};

/// Calls servers of any datacenter. Clones are the same router.
///
/// Tell it of the members of each area by [`member_changed`](Self::member_changed), and let [`run`](Self::run) run beside the calls.
#[derive(Clone)]
pub struct Router(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    directory: Mutex<Directory>,
    pool: Pool,
    options: RouterOptions,
    random: Mutex<Rng>,
    metrics: Metrics,
    cut_offs: CutOffs,
    redials: Redials,
    route_checks: route_check::RouteChecks,
    pub(crate) policy: Policy,
    /// Wakes held calls when [`Router::set_servers`] adds a server.
    listed: Notify,
    /// Wakes the streams that can move when any server becomes suspected.
    suspected: Notify,
    #[cfg(feature = "grpc")]
    pub(crate) grpc: crate::grpc::GrpcPool,
}

impl Inner {
    fn random(&self) -> u64 {
        self.random.lock().u64(..)
    }

    fn suspect(&self, pick: &Pick) {
        if self.directory.lock().suspect(pick, now()) {
            self.metrics.suspected();
            self.suspected.notify_waiters();
            tracing::info!(server = %pick.server, "a server is slow to respond, and new calls prefer other servers");
        }
    }

    /// Takes a retry from a datacenter's budget, for a call that began at `began`.
    fn withdraw(&self, datacenter: &str, began: Instant) -> bool {
        let is_granted = self.directory.lock().budget(datacenter).is_none_or(|budget| budget.withdraw(began, now()));
        if !is_granted {
            self.metrics.over_budget();
        }
        is_granted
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
    pub fn with_policy(directory: Directory, connect: impl Connect, options: RouterOptions, policy: Policy) -> Self {
        Self(Arc::new(Inner {
            metrics: Metrics::new(directory.own_datacenter()),
            directory: Mutex::new(directory),
            pool: Pool::greeting(connect, options.pool, !policy.is_consul),
            random: Mutex::new(Rng::with_seed(options.seed)),
            cut_offs: CutOffs::default(),
            redials: Redials::default(),
            route_checks: route_check::RouteChecks::default(),
            policy,
            listed: Notify::new(),
            suspected: Notify::new(),
            #[cfg(feature = "grpc")]
            grpc: crate::grpc::GrpcPool::default(),
            options,
        }))
    }

    /// Calls a method. A call that is not [repeatable](Outgoing::repeatable) is made again only if no server can have applied it.
    /// Must be used within a tokio runtime. Dropping the future cancels the call.
    ///
    /// # Errors
    /// [`RouteError`]: there is no server, or the last attempt failed.
    pub async fn call(&self, to: Destination<'_>, call: Outgoing<'_>) -> Result<Bytes, RouteError> {
        Ok(self.send(to, call, SendOptions::default()).await?)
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
        self.0
            .make(to, &NetRpcCall { call, options })
            .await
            .inspect_err(|error| self.0.ask_for_route_check(&call, error))
    }

    /// Begins a call that keeps its own stream. Each run of `begin` is an attempt that counts as sent, and gets the time that is left.
    ///
    /// # Errors
    /// [`SendError`].
    #[doc(hidden)]
    pub async fn open_stream<T: Send, F: Future<Output = Result<T, Cause>> + Send>(
        &self,
        to: Destination<'_>,
        call: Outgoing<'_>,
        options: SendOptions<'_>,
        begin: impl Fn(RpcStream, Option<Duration>) -> F + Sync,
    ) -> Result<T, SendError> {
        self.0.make(to, &OpenStream { call: NetRpcCall { call, options }, begin }).await
    }

    /// Opens a connection on a route of the port to a server of a datacenter, for example for snapshots and gRPC.
    ///
    /// # Errors
    /// [`RouteError`]: there is no server, or none can be connected to.
    pub async fn open(&self, to: Destination<'_>, route: Route) -> Result<Opened, RouteError> {
        self.open_with(to, route, Persistence::Hold).await
    }

    /// As [`open`](Self::open), with a choice of the attempts.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub async fn open_with(
        &self,
        to: Destination<'_>,
        route: Route,
        persistence: Persistence,
    ) -> Result<Opened, RouteError> {
        // A caller on the insecure route has no certificate for the session of a ping.
        let pings = route != Route::RpcInsecure
            && matches!(to, Destination::Datacenter(_))
            && self.0.directory.lock().checks_leaders();
        Ok(self.0.make(to, &OpenRoute { route, pings, persistence }).await?)
    }

    /// Rebalances, pings servers that are left out, checks leaders, and closes idle sessions until dropped.
    pub async fn run(&self) {
        maintenance::run(&self.0).await;
    }

    /// Takes a member event of an area's pool.
    pub fn member_changed(&self, area: Area, change: MemberChange, member: &Member) {
        let left = matches!(change, MemberChange::Left | MemberChange::Reaped);
        if left && let Some(server) = ServerMeta::of(member) {
            self.remove(area, &server.datacenter, &server.name);
            return;
        }
        let misfit = self.0.directory.lock().member_changed(area, change, member, now());
        log_misfit(area, &member.name, misfit);
    }

    /// Adds a server, or replaces the server with the same name.
    pub fn upsert(&self, area: Area, server: ServerMeta) {
        let name = server.name.clone();
        let misfit = self.0.directory.lock().upsert(area, server, now());
        log_misfit(area, &name, misfit);
    }

    /// Replaces the servers of the router's own datacenter. Servers that stay keep their health and their connections.
    pub fn set_servers(&self, datacenter: &str, servers: Vec<ServerMeta>) {
        self.set_weighted_servers(datacenter, servers, |_| 1);
    }

    /// As [`set_servers`](Self::set_servers), with weights for [`Balance::RoundRobin`](crate::Balance::RoundRobin). Under every policy, a
    /// server of weight 0 gets calls only if no other server is healthy. `weight_of` must not call the router.
    pub fn set_weighted_servers(
        &self,
        datacenter: &str,
        servers: Vec<ServerMeta>,
        weight_of: impl Fn(&ServerMeta) -> u32,
    ) {
        let mut directory = self.0.directory.lock();
        let known: Vec<_> = directory.servers(Area::Lan, datacenter).map(|(name, id)| (name.to_owned(), id)).collect();
        let gone = known.iter().filter(|(name, _)| servers.iter().all(|server| server.name != *name));
        let gone: Vec<_> =
            gone.filter_map(|(name, id)| Some((directory.remove(Area::Lan, datacenter, name)?, *id))).collect();
        for server in &servers {
            log_misfit(Area::Lan, &server.name, directory.upsert(Area::Lan, server.clone(), now()));
        }
        directory.arrange(datacenter, &servers);
        directory.weigh(datacenter, weight_of);
        drop(directory);
        gone.iter().for_each(|(server, id)| self.drain(server, *id));
        if servers.len() + gone.len() > known.len() {
            self.0.listed.notify_waiters();
        }
    }

    /// Removes a server that left. It gets no new call, its blocking queries move, and its connections close after their last calls.
    pub fn remove(&self, area: Area, datacenter: &str, name: &str) {
        let mut directory = self.0.directory.lock();
        let id = directory.servers(area, datacenter).find(|(listed, _)| *listed == name).map(|(_, id)| id);
        let removed = directory.remove(area, datacenter, name);
        drop(directory);
        if let Some((server, id)) = removed.zip(id) {
            self.drain(&server, id);
        }
    }

    fn drain(&self, server: &Peer, id: ServerId) {
        self.0.pool.remove(server);
        #[cfg(feature = "grpc")]
        self.0.grpc.remove(server);
        self.0.cut_offs.signal(id);
    }

    /// Learns that gossip lost a server.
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

    /// Returns true if each server of a datacenter is suspected or keeps failing.
    #[doc(hidden)]
    pub fn is_suspected(&self, datacenter: &str) -> bool {
        self.0.directory.lock().alternative(datacenter, Choice::default(), now()) >= Fitness::LeftOut
    }

    /// Returns the server of a datacenter at this address.
    pub fn server_at(&self, datacenter: &str, address: SocketAddr) -> Option<ServerMeta> {
        self.0.directory.lock().server_at(datacenter, address).cloned()
    }

    /// See [`Directory::by_distance`]. `coordinate` must not call the router.
    pub fn by_distance(&self, coordinate: impl Fn(Area, &str) -> Option<Coordinate>) -> Vec<Arc<str>> {
        self.0.directory.lock().by_distance(coordinate)
    }

    /// See [`Directory::datacenter_maps`]. `coordinate` must not call the router.
    pub fn datacenter_maps(&self, coordinate: impl Fn(Area, &str) -> Option<Coordinate>) -> Vec<DatacenterMap> {
        self.0.directory.lock().datacenter_maps(coordinate)
    }

    /// See [`Directory::view`].
    pub fn view(&self) -> Vec<ServerView> {
        self.0.directory.lock().view(now())
    }

    /// Returns the sessions with the servers.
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
