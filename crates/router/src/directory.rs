//! The directory holds the known servers of all datacenters with their health, and chooses the server for each attempt of a call.
mod area; // network areas
mod choose; // runs the picker's stages over the server lists
mod connectivity; // whether a service's server has a connection
mod distance; // datacenters by distance, and their coordinates
mod faults; // outlier detection
mod health; // the circuit breaker of one server
mod kept; // the servers to which a load-balancing client stays connected
mod leader_hints; // where the calls go that only the leader of a replicated service accepts
mod leader_status; // leader checks of one server
mod leaders; // leader checks of a list, and servers that are cut off from their leader
mod members; // turns gossip members into servers
mod rebalance; // periodic shuffles of the lists, and servers to ping
#[cfg(feature = "driver")]
mod series; // handles of the metrics of one server
mod server_list; // servers of one datacenter in one area
mod splits; // replaces a service's servers, splits and priorities
mod steering; // queries and updates for calls in flight: suspicion, health reports, alternatives
mod subset; // the part of a long list that one client uses
mod view; // the state of the servers, for display
mod write_order; // when agents and servers may send their writes to another server

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};

use fastrand::Rng;
use proconsul_members::{ServerMeta, wan_name};

pub use self::{
    area::Area,
    distance::{DatacenterMap, datacenter_maps},
    health::{AttemptOutcome, BreakerChange, TRIAL_PAUSE_MAX},
    leader_status::LEADER_RECHECK_INTERVAL,
    members::Misfit,
    rebalance::Rebalance,
    view::ServerView,
    write_order::DELIVERY_FEATURE,
};
use self::{choose::UserCode, faults::FaultChange, kept::Demand, leader_hints::LeaderHints, splits::Splits};
pub(crate) use self::{
    choose::{Choice, NoPick},
    connectivity::Protocol,
    faults::FinishedAttempt,
    leader_status::LeaderStatus,
    server_list::{ListedServer, ServerList},
};
#[cfg(feature = "driver")]
pub(crate) use self::{
    connectivity::{DialNumber, DialScope, FailedDial, IsOpen, Unready},
    faults::StatusOrigin,
    health::{TRIAL_PAUSE_MIN, TRIAL_TIME},
    kept::KeptServer,
    members::removes_server,
    series::Series,
};
use crate::{
    budget::RetryBudget,
    no_route::NoRoute,
    peer::{Peer, ServerId},
    picker::{Balance, Balancer, Fitness, Order},
    status::{FinalStatus, is_server_fault},
};

/// Maximum number of datacenters in a directory.
pub const DATACENTERS_MAX: usize = 1024;
/// Maximum number of servers of one datacenter in one area.
///
/// A directory [with a balancing policy](Directory::with_balance) accepts more servers, and balances over a random subset of this size.
/// Calls with a key, and calls under `FirstListed`, still choose among all servers.
pub const SERVERS_MAX: usize = 256;

/// A user's function that decides, instead of [`is_server_fault`], whether a call's final status counts against its server.
type FaultTest = dyn Fn(&FinalStatus<'_>) -> bool + Send + Sync;

/// The servers of all datacenters, as gossip reports them, with their health.
///
/// The directory does no I/O. Its caller passes in the current time, makes the calls, and reports how they ended.
///
/// Source: Consul 1.21.4, `agent/router`.
#[derive(Debug)]
pub struct Directory {
    datacenter: Arc<str>,
    own_name: Arc<str>,
    pub(crate) service_name: Option<Arc<str>>,
    /// The error of the latest failed service discovery look-up, which explains why the server list is empty.
    pub(crate) lookup_failure: Option<Arc<str>>,
    order: Order,
    balance: Option<Balance>,
    /// The user's balancer. It replaces `balance` for the calls that may go to any server.
    balancer: Option<UserCode<dyn Balancer>>,
    fault_test: Option<UserCode<FaultTest>>,
    splits: Splits,
    pub(crate) has_breaker: bool,
    /// True if reads, like writes, go to the first server of the list.
    is_sticky: bool,
    /// True if the servers in use are periodically asked whether they have a Raft leader.
    checks_leaders: bool,
    /// True if all writes must go to the same server, so that no write overtakes an earlier write. See [`write_order`].
    keeps_write_order: bool,
    random: Rng,
    /// The seed that picks which servers this client uses ([`subset`]) when a list has more than [`SERVERS_MAX`]. It is drawn when the
    /// first such list arrives.
    subset_seed: Option<u64>,
    demand: Demand,
    pub(crate) leader_hints: LeaderHints,
    /// The server lists of each datacenter: one for each gossip pool (LAN or WAN) in the order of discovery, or one for each failover
    /// priority of each traffic split.
    datacenters: BTreeMap<Arc<str>, Vec<ServerList>>,
    /// The gossip members that cannot be used as servers, by area and name, each with the reason.
    misfits: BTreeMap<(Area, Arc<str>), Misfit>,
    /// Number of members of each gossip pool (area).
    members: BTreeMap<Area, usize>,
    next_id: u64,
    /// Number of background dials that [`connectivity`] has begun. It gives each dial its sequence number.
    dials: u64,
}

/// Server that was chosen for a call. [`Directory::ended`] must be told how the call ended.
#[derive(Debug)]
pub struct Pick {
    /// The server.
    pub server: Arc<Peer>,
    /// The gossip pool (LAN or WAN) in which the server was found.
    pub area: Area,
    /// The server's ID. Pass it to [`Directory::pick`] in `avoid` so that a retry prefers another server.
    pub id: ServerId,
    pub(crate) began: Instant,
    pub(crate) is_suspected: bool,
    /// True if calls could go to another server: the server's list has other servers, or the service has traffic splits.
    pub(crate) has_peers: bool,
    /// The header changes that the attempt's traffic split configures.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only gRPC has headers"))]
    pub(crate) headers: Option<Arc<crate::routes::SplitHeaders>>,
    /// The action of the routing rule that the attempt has matched, if the service has routing rules.
    pub(crate) route: Option<Arc<crate::routes::RouteAction>>,
    /// The server that round robin chose first, but that was skipped because it has no connection. The router dials that server.
    pub(crate) passed_over: Option<ServerId>,
    /// The call has waited for a connection.
    pub(crate) has_waited: bool,
    /// A token that counts the attempt among its server's [sticky calls](server_list::ServerUsage::sticky_calls) in flight while it is
    /// held. Sticky calls all go to one server.
    pub(crate) sticky_call: Option<Arc<()>>,
    is_trial: bool,
    /// The attempt is a watch, such as a blocking query, and is counted in its server's number of watches until it ends.
    is_watch: bool,
    /// True if the call does not count towards its server's load, as for a blocking query. It is set during a call that turns out to be an
    /// upload.
    waits: AtomicBool,
}

impl Directory {
    /// Creates the directory for the node `own_name` in `datacenter`. Directories with the same `seed` make the same random choices.
    pub fn new(datacenter: &str, own_name: &str, order: Order, seed: u64) -> Self {
        let datacenter: Arc<str> = datacenter.into();
        Self {
            own_name: own_name.into(),
            service_name: None,
            lookup_failure: None,
            order,
            balance: None,
            balancer: None,
            fault_test: None,
            splits: Splits::default(),
            has_breaker: order == Order::Balanced,
            is_sticky: false,
            checks_leaders: false,
            keeps_write_order: false,
            random: Rng::with_seed(seed),
            subset_seed: None,
            demand: Demand::new(seed),
            leader_hints: LeaderHints::default(),
            // The node's own datacenter is known before its first server.
            datacenters: BTreeMap::from([(Arc::clone(&datacenter), vec![ServerList::new(Area::Lan, None, false)])]),
            datacenter,
            misfits: BTreeMap::new(),
            members: BTreeMap::new(),
            next_id: 0,
            dials: 0,
        }
    }

    /// Sends every call to the first working server of the list, whatever the [`Order`].
    ///
    /// A client agent then needs only one connection, and its successive stale reads all see the state of the same server.
    #[must_use]
    pub fn sticky(self) -> Self {
        Self { is_sticky: true, ..self }
    }

    /// Balances calls with this policy instead of the [`Order`].
    ///
    /// ```
    /// use proconsul_router::{Balance, Directory, Order};
    ///
    /// let directory = Directory::new("billing", "", Order::Balanced, 7).with_balance(Balance::RoundRobin);
    /// ```
    #[must_use]
    pub fn with_balance(mut self, balance: Balance) -> Self {
        self.balance = Some(balance);
        self.datacenters.values_mut().flatten().for_each(|list| list.balance = Some(balance));
        self
    }

    /// Balances calls with a custom balancer instead of the [`Order`] or a [`Balance`] policy.
    ///
    /// ```
    /// # fn example(balancer: std::sync::Arc<dyn proconsul_router::Balancer>) {
    /// use proconsul_router::{Directory, Order};
    ///
    /// let directory = Directory::new("billing", "", Order::Balanced, 7).with_balancer(balancer);
    /// # }
    /// ```
    #[must_use]
    pub fn with_balancer(self, balancer: Arc<dyn Balancer>) -> Self {
        Self { balancer: Some(UserCode(balancer)), ..self.with_balance(Balance::RoundRobin) }
    }

    /// Lets `is_fault`, instead of [`is_server_fault`], decide which finished calls count against their server in outlier detection.
    ///
    /// `is_fault` must not call the router.
    ///
    /// ```
    /// use proconsul_router::{Code, Directory, Order};
    ///
    /// let directory = Directory::new("billing", "", Order::Balanced, 7).with_server_faults(|it| it.code == Code::Unavailable);
    /// ```
    #[must_use]
    pub fn with_server_faults(self, is_fault: impl Fn(&FinalStatus<'_>) -> bool + Send + Sync + 'static) -> Self {
        Self { fault_test: Some(UserCode(Arc::new(is_fault))), ..self }
    }

    /// Adds a server, or replaces the server with the same name. If the server is rejected, returns the reason.
    pub fn upsert(&mut self, area: Area, server: ServerMeta, now: Instant) -> Option<Misfit> {
        self.forget_elsewhere(area, &server);
        if let Some(misfit) = self.misfit_of(area, &server) {
            self.note_misfit(area, &server.name, misfit.clone());
            return Some(misfit);
        }
        self.misfits.remove(&(area, server.name.as_str().into()));
        let id = self.new_id();
        self.list(area, &server.datacenter).upsert(server, id, now);
        None
    }

    /// Removes a server, and returns it. A datacenter is removed together with its last server.
    pub fn remove(&mut self, area: Area, datacenter: &str, name: &str) -> Option<Arc<Peer>> {
        let name = &*self.listed_name(area, datacenter, name);
        self.misfits.remove(&(area, name.into()));
        let lists = self.datacenters.get_mut(datacenter)?;
        // The same server may be in the lists of several failover priorities, so remove it from each.
        let of_area = lists.iter_mut().filter(|list| list.area == area);
        let removed = of_area.fold(None, |removed, list| list.remove(name).or(removed));
        lists.retain(|list| list.area != area || !list.servers.is_empty());
        if lists.is_empty() {
            self.datacenters.remove(datacenter);
        }
        removed
    }

    /// Records that gossip reports a server as failed.
    ///
    /// Calls then avoid the server, and it normally stops being first in its list. It stays in the list until it leaves the cluster.
    pub fn failed(&mut self, area: Area, datacenter: &str, name: &str, now: Instant) {
        let name = self.listed_name(area, datacenter, name);
        if let Some(list) = self.list_if_known(area, datacenter) {
            list.failed(&name, now);
        }
    }

    /// Returns the name under which a server is listed.
    ///
    /// [`ServerMeta::at`] lists the node `a` as `a.dc1`, and the user may refer to that server by either name. An exact match takes
    /// precedence.
    pub(crate) fn listed_name(&self, area: Area, datacenter: &str, name: &str) -> String {
        let lists = self.datacenters.get(datacenter).into_iter().flatten().filter(|list| list.area == area);
        // `name` may omit the `.datacenter` suffix, but only for servers that were added by hand, which have no gossip status. Gossip
        // always uses full names, and its event for `a.dc1` must not affect a server `a.dc1.dc1`.
        let is_named =
            |it: &&ServerMeta| it.name == name || it.short_name == name && it.status == proconsul_members::Status::None;
        let servers = lists.flat_map(|list| &list.servers).map(|listed| &listed.server).filter(is_named);
        servers.min_by_key(|server| server.name != name).map_or(name, |server| &server.name).to_owned()
    }

    /// Chooses a server for a call.
    ///
    /// Set `any_server` if the call may be load balanced, instead of going to the first server of the list. `avoid` lists the servers at
    /// which this call has already failed.
    ///
    /// # Errors
    /// The datacenter is unknown, has no server, or is down. If it is down, probes of its servers become due at once.
    ///
    /// A datacenter is down if each of its servers refuses connections, has responded to no attempt for 2.5 s, or is both unresponsive and
    /// reported as failed by gossip. The node's own datacenter is never treated as down, because its callers have no other datacenter to
    /// turn to.
    pub fn pick(
        &mut self,
        datacenter: &str,
        any_server: bool,
        avoid: &[ServerId],
        now: Instant,
    ) -> Result<Pick, NoRoute> {
        self.choose(datacenter, Choice { any_server, avoid, ..Choice::default() }, now).map_err(NoPick::reason)
    }

    /// Returns whether there is a server that this call has not tried and that may work.
    pub fn has_other(&mut self, datacenter: &str, avoid: &[ServerId], now: Instant) -> bool {
        self.best_fitness(datacenter, Choice { avoid, ..Choice::default() }, now).is_some_and(Fitness::is_untried)
    }

    /// Marks the call for which `pick` chose a server as a blocking query.
    ///
    /// Load balancing then leaves it out of that server's calls in flight and latency, because its duration says nothing about the server.
    pub fn waits(&mut self, pick: &mut Pick) {
        self.take_out_of_load(pick);
    }

    pub(crate) fn take_out_of_load(&mut self, pick: &Pick) {
        if !pick.waits.swap(true, Relaxed)
            && let Some(listed) = self.listed(pick)
        {
            listed.load.in_flight -= 1;
            listed.usage.waiting += 1;
            listed.faults.end_trial(pick.began);
        }
    }

    /// Records how a call ended. Returns the change if this opens or closes the server's circuit breaker.
    pub fn ended(&mut self, pick: &Pick, outcome: AttemptOutcome, now: Instant) -> Option<BreakerChange> {
        if let AttemptOutcome::Answered(latency) = outcome
            && !pick.waits.load(Relaxed)
            && let Some(listed) = self.listed(pick)
        {
            listed.load.succeeded(Some(latency), now);
        }
        self.attempt_ended(pick, outcome, now)
    }

    /// Records that the caller has cancelled an attempt.
    ///
    /// A cancellation is not the server's fault, but the balancer must not count it as a success either. Otherwise callers that give up
    /// before their deadline would make a hanging server look idle.
    pub(crate) fn cancelled(&mut self, pick: &Pick, now: Instant) {
        if let Some(listed) = self.listed(pick).filter(|_| !pick.waits.load(Relaxed)) {
            listed.load.failed();
        }
        self.attempt_ended(pick, AttemptOutcome::Abandoned, now);
    }

    /// Records the final status of an attempt that reached its server, for outlier detection.
    ///
    /// Returns whether the status is the server's fault, and any resulting change in the calls that the server gets.
    pub(crate) fn finished(
        &mut self,
        pick: &Pick,
        it: FinishedAttempt<'_>,
        now: Instant,
    ) -> (bool, Option<FaultChange>) {
        let is_fault = self.is_server_fault(&it.status);
        // Other servers than proconsul's cannot flag a response as an overload rejection, so a plain `RESOURCE_EXHAUSTED` may be one. It is
        // not a server error for outlier ejection, but still counts towards moving the calls that stick to one server elsewhere, unless the
        // user's own function decides what a server error is.
        let is_unavailable = it.origin.says_unavailable() && (is_fault || self.fault_test.is_none());
        let change = self.list_of(pick).and_then(|list| list.count_finished(pick, it, is_fault, is_unavailable, now));
        (is_fault, change.filter(|_| pick.has_peers))
    }

    pub(crate) fn is_server_fault(&self, status: &FinalStatus<'_>) -> bool {
        self.fault_test.as_ref().map_or_else(|| is_server_fault(status), |is_fault| is_fault.0(status))
    }

    /// Records whether the server has responded to an attempt, which is all that the circuit breaker needs. The final status may be
    /// reported later.
    pub(crate) fn attempt_ended(
        &mut self,
        pick: &Pick,
        outcome: AttemptOutcome,
        now: Instant,
    ) -> Option<BreakerChange> {
        self.list_of(pick)?.attempt_ended(pick, outcome, now).filter(|_| self.has_breaker)
    }

    /// Records that a call failed because its connection or its TLS certificate was refused. Call this after [`ended`](Self::ended).
    pub fn refused(&mut self, pick: &Pick) {
        if let Some(listed) = self.listed(pick) {
            listed.health.refused();
        }
    }

    /// Returns the latest service discovery error, but only if the directory has no servers.
    pub(crate) fn why_empty(&self) -> Option<Arc<str>> {
        self.lookup_failure.clone().filter(|_| self.datacenters.values().flatten().all(|list| list.servers.is_empty()))
    }

    /// Name of the node's own datacenter.
    pub(crate) fn own_datacenter(&self) -> &Arc<str> {
        &self.datacenter
    }

    /// Returns whether this server is the node itself.
    pub(crate) fn is_own(&self, server: &Peer) -> bool {
        (&server.datacenter, &server.name) == (&self.datacenter, &self.own_name)
    }

    /// Names of the datacenters, sorted.
    pub fn datacenters(&self) -> impl Iterator<Item = &Arc<str>> {
        self.datacenters.keys()
    }

    /// Returns whether a datacenter is known.
    pub fn has_datacenter(&self, datacenter: &str) -> bool {
        self.datacenters.contains_key(datacenter)
    }

    /// Server of a datacenter at this address.
    pub fn server_at(&self, datacenter: &str, address: SocketAddr) -> Option<&ServerMeta> {
        let servers = self.datacenters.get(datacenter)?.iter().flat_map(|list| &list.servers);
        servers.map(|listed| &listed.server).find(|server| server.address == address)
    }

    /// Returns the name under which the local node appears in an area's gossip pool.
    fn own_name_in(&self, area: Area) -> String {
        match area {
            Area::Lan => self.own_name.to_string(),
            Area::Wan => wan_name(&self.own_name, &self.datacenter),
        }
    }

    /// Returns the server list of a datacenter in an area, and creates the list if it does not exist.
    fn list(&mut self, area: Area, datacenter: &str) -> &mut ServerList {
        let lists = self.datacenters.entry(datacenter.into()).or_default();
        let at = lists.iter().position(|list| list.area == area).unwrap_or_else(|| {
            lists.push(ServerList::new(area, self.balance, self.keeps_write_order));
            lists.len() - 1
        });
        &mut lists[at]
    }

    fn list_if_known(&mut self, area: Area, datacenter: &str) -> Option<&mut ServerList> {
        self.datacenters.get_mut(datacenter)?.iter_mut().find(|list| list.area == area)
    }

    /// Returns the list that contains an attempt's server. The list is searched for, because a change of the service's traffic splits may
    /// have moved the server to another list since the attempt began.
    pub(crate) fn list_of(&mut self, pick: &Pick) -> Option<&mut ServerList> {
        match &mut self.datacenters.get_mut(&pick.server.datacenter)?[..] {
            [only] => Some(only),
            lists => lists.iter_mut().find(|list| list.servers.iter().any(|listed| listed.id == pick.id)),
        }
    }

    /// Returns the list that contains the server with this ID.
    pub(crate) fn list_with(&mut self, datacenter: &str, id: ServerId) -> Option<&mut ServerList> {
        self.datacenters.get_mut(datacenter)?.iter_mut().find(|list| list.servers.iter().any(|listed| listed.id == id))
    }

    fn new_id(&mut self) -> ServerId {
        self.next_id += 1;
        ServerId(self.next_id - 1)
    }
}

/// The settings of a [`Directory`] that only this workspace's crates choose.
pub trait DirectoryExt {
    /// Disables the circuit breakers, so that failing servers keep getting calls. A test uses this to verify that the simulation detects
    /// such a defect.
    #[must_use]
    fn without_breaker(self) -> Self;

    /// Sets the retry budget of the directory's own datacenter, as `ClientBuilder::retry_budget` of `proconsul-rpc` does.
    #[must_use]
    fn with_retry_budget(self, ratio: f64, reserve: u32) -> Self;

    /// Sets the service name that appears in the error of a call that finds no server.
    #[must_use]
    fn with_service_name(self, service_name: Option<Arc<str>>) -> Self;
}

impl DirectoryExt for Directory {
    fn without_breaker(self) -> Self {
        Self { has_breaker: false, ..self }
    }

    fn with_retry_budget(mut self, ratio: f64, reserve: u32) -> Self {
        self.list(Area::Lan, &Arc::clone(&self.datacenter)).budget = RetryBudget::new(ratio, reserve);
        self
    }

    fn with_service_name(self, service_name: Option<Arc<str>>) -> Self {
        Self { service_name, ..self }
    }
}

impl ServerList {
    /// Updates the circuit breaker and the load of an attempt's server when the attempt ends. Returns the change if the breaker opens or
    /// closes.
    pub(crate) fn attempt_ended(
        &mut self,
        pick: &Pick,
        outcome: AttemptOutcome,
        now: Instant,
    ) -> Option<BreakerChange> {
        let listed = self.by_id(pick.id)?;
        let was_left_out = listed.health.is_left_out();
        pick.end(listed, outcome, now);
        let change = BreakerChange::between(was_left_out, listed.health.is_left_out());
        // A server that fails loses the first position in its list, so that the next calls try another server. If the list keeps writes in
        // order, the router decides that instead, because the decision also depends on the kind of attempt.
        if matches!(outcome, AttemptOutcome::Busy | AttemptOutcome::Failed | AttemptOutcome::Frozen)
            && !self.keeps_write_order
        {
            self.cycle(pick.id);
        }
        if change.is_some() {
            self.mark_behind();
        }
        change
    }
}

impl Pick {
    /// Returns a `Pick` that records the choice of this server for an attempt, and counts the attempt as in flight at that server.
    fn new(area: Area, listed: &mut ListedServer, now: Instant) -> Self {
        let is_trial = listed.health.begin(now);
        listed.load.begin(now);
        let is_suspected = listed.health.is_suspected;
        Self { area, id: listed.id, is_suspected, is_trial, ..Self::unlisted(&listed.peer, now) }
    }

    /// Returns a `Pick` (the record of an attempt's chosen server) for a server that is in no server list. Its ID matches no known server,
    /// so reports about the attempt change no server's health or load.
    pub(crate) fn unlisted(server: &Arc<Peer>, now: Instant) -> Self {
        Self {
            server: Arc::clone(server),
            area: Area::Lan,
            id: ServerId(u64::MAX),
            began: now,
            is_suspected: false,
            has_peers: false,
            headers: None,
            route: None,
            passed_over: None,
            has_waited: false,
            sticky_call: None,
            is_trial: false,
            is_watch: false,
            waits: AtomicBool::new(false),
        }
    }

    /// Updates the server's circuit breaker, load and usage for the end of this call.
    fn end(
        &self,
        ListedServer { health, load, usage, faults, .. }: &mut ListedServer,
        outcome: AttemptOutcome,
        now: Instant,
    ) {
        health.end(outcome, self.began, self.is_trial, now);
        faults.end_trial(self.began);
        usage.watches -= u32::from(self.is_watch);
        load.has_latest_succeeded &= outcome != AttemptOutcome::Failed;
        if self.waits.load(Relaxed) {
            usage.waiting -= 1;
        } else {
            load.in_flight -= 1;
            if matches!(outcome, AttemptOutcome::Answered(_) | AttemptOutcome::Busy) {
                load.responded(now);
            }
        }
        if load.in_flight == 0 {
            usage.busy_since = None;
        }
    }

    /// Returns a second handle of the same attempt. Only one of the two may be reported as ended.
    pub(crate) fn copy(&self) -> Self {
        Self {
            server: Arc::clone(&self.server),
            headers: self.headers.clone(),
            route: self.route.clone(),
            sticky_call: self.sticky_call.clone(),
            waits: self.waits.load(Relaxed).into(),
            ..*self
        }
    }
}
