//! Calls servers of any datacenter.
mod attempts; // retry policy of a call
mod calling; // attempts of a call, one after the other
mod cut_off; // leader checks, and moves away from a server that is cut off
mod exchange; // a call or a connection, as the retries see it
mod maintenance; // pings, rebalances, idle sessions
mod metrics; // metrics by datacenter and server
mod options; // settings
mod route_error; // errors of calls

use std::{fmt, net::SocketAddr, sync::Arc, time::Instant};

use bytes::Bytes;
use fastrand::Rng;
use parking_lot::Mutex;
use proconsul_members::{Coordinate, Member, MemberChange, ServerMeta};
use proconsul_mux::Route;

use self::{
    cut_off::{CutOffs, UntilCutOff},
    exchange::{OpenRoute, Placed},
    metrics::Metrics,
};
pub use self::{
    cut_off::{LEADER_CHECK, has_leader},
    exchange::{Destination, Outgoing},
    metrics::LABELLED_SERVERS_MAX,
    options::{CALL_BACKOFF, HOLD, Persistence, RouterOptions},
    route_error::RouteError,
};
use crate::{Area, Connect, DatacenterMap, Directory, Misfit, Opened, Pool, ServerView};

/// Calls servers of any datacenter. Clones are the same router.
///
/// Tell it of the members of each area by [`member_changed`](Self::member_changed), and let [`run`](Self::run) run beside the calls.
#[derive(Clone)]
pub struct Router(Arc<Inner>);

struct Inner {
    directory: Mutex<Directory>,
    pool: Pool,
    options: RouterOptions,
    random: Mutex<Rng>,
    metrics: Metrics,
    cut_offs: CutOffs,
}

impl Router {
    /// Creates a router for the servers of this directory.
    pub fn new(directory: Directory, connect: impl Connect, options: RouterOptions) -> Self {
        Self(Arc::new(Inner {
            metrics: Metrics::new(directory.own_datacenter()),
            directory: Mutex::new(directory),
            pool: Pool::new(connect, options.pool),
            random: Mutex::new(Rng::with_seed(options.seed)),
            cut_offs: CutOffs::default(),
            options,
        }))
    }

    /// Calls a method. A call that is not [repeatable](Outgoing::repeatable) is made again only if no server can have applied it.
    /// Must be used within a tokio runtime. Dropping the future cancels the call.
    ///
    /// # Errors
    /// [`RouteError`]: there is no server, or the last attempt failed.
    pub async fn call(&self, to: Destination<'_>, call: Outgoing<'_>) -> Result<Bytes, RouteError> {
        self.0.make(to, &call, Persistence::Hold, &mut 0).await
    }

    /// As [`call`](Self::call), for a caller that has something better to do than to wait for a server.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_with(
        &self,
        to: Destination<'_>,
        call: Outgoing<'_>,
        persistence: Persistence,
    ) -> Result<Bytes, RouteError> {
        self.0.make(to, &call, persistence, &mut 0).await
    }

    /// As [`call`](Self::call), for a caller that has to know whether a failed call may have run. It adds to `sent` each failed attempt that
    /// a server may have received.
    ///
    /// With `is_sticky`, even a repeatable call goes to the server that gets the writes, until that server fails. Successive blocking
    /// queries then see one server's state.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_counting(
        &self,
        to: Destination<'_>,
        call: Outgoing<'_>,
        is_sticky: bool,
        sent: &mut u32,
    ) -> Result<Bytes, RouteError> {
        self.0.make(to, &Placed { call, is_sticky }, Persistence::Hold, sent).await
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
        self.0.make(to, &OpenRoute { route, pings }, persistence, &mut 0).await
    }

    /// Makes the reads of a connection fail once its server is cut off from its leader while another server has one, so that its
    /// streams start again elsewhere. This needs a directory [with leader checks](Directory::with_leader_checks).
    pub fn until_cut_off(&self, mut opened: Opened) -> Opened {
        opened.io = Box::new(UntilCutOff::new(opened.io, Arc::clone(&self.0), Arc::clone(&opened.server)));
        opened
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

    /// Removes a server that left. Its session closes after the last call on it.
    pub fn remove(&self, area: Area, datacenter: &str, name: &str) {
        let removed = self.0.directory.lock().remove(area, datacenter, name);
        if let Some(server) = removed {
            self.0.pool.remove(&server);
        }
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

/// Returns the time of tokio's clock, which tests can move.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Router").field("datacenters", &self.datacenters()).finish_non_exhaustive()
    }
}
