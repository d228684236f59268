//! Servers of all datacenters, and the choice of one for a call.
mod area; // network areas
mod choose; // runs the picker over the lists
mod connectivity; // whether a service's server has a connection
mod distance; // datacenters by distance, and their coordinates
mod faults; // outlier detection
mod health; // the circuit breaker of one server
mod kept; // the servers to which a client that balances stays connected
mod leader_status; // leader checks of one server
mod leaders; // leader checks of a list, and servers that are cut off
mod members; // servers out of gossip members
mod rebalance; // new random orders of the lists, and pings
#[cfg(feature = "driver")]
mod series; // handles of the metrics of one server
mod server_list; // servers of one datacenter in one area
mod splits; // new lists, with their splits and priorities
mod steering; // suspicion, health reports, and alternatives
mod subset; // the part of a long list that one client uses
mod view; // facts for people
mod write_order; // when the writes of agents and servers change their server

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
    health::{BreakerChange, Outcome, TRIAL_PAUSE_MAX},
    leader_status::LEADER_RECHECK_INTERVAL,
    members::Misfit,
    rebalance::Rebalance,
    view::ServerView,
    write_order::DELIVERY_FEATURE,
};
use self::{choose::UserCode, faults::FaultChange, kept::Demand, splits::Splits};
pub(crate) use self::{
    choose::{Choice, NoPick},
    connectivity::Protocol,
    faults::Finished,
    leader_status::LeaderStatus,
    server_list::{Listed, ServerList},
};
#[cfg(feature = "driver")]
pub(crate) use self::{
    connectivity::{DialNumber, DialScope, FailedDial, IsOpen, Unready},
    faults::Origin,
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

/// Most datacenters.
pub const DATACENTERS_MAX: usize = 1024;
/// Most servers of one datacenter in one area. A directory [with a balance](Directory::with_balance) takes more, and balances
/// over a random subset of this size. Keys and `FirstListed` see all servers.
pub const SERVERS_MAX: usize = 256;

/// The user's replacement of [`is_server_fault`].
type FaultTest = dyn Fn(&FinalStatus<'_>) -> bool + Send + Sync;

/// Servers of all datacenters as gossip tells them, with their health. It does no I/O: the caller gives the time, makes the calls, and
/// tells how they ended.
///
/// Source: Consul 1.21.4, `agent/router`.
#[derive(Debug)]
pub struct Directory {
    datacenter: Arc<str>,
    own_name: Arc<str>,
    pub(crate) service_name: Option<Arc<str>>,
    /// The latest failure of a look-up that would have filled the list.
    pub(crate) lookup_failure: Option<Arc<str>>,
    order: Order,
    balance: Option<Balance>,
    /// Takes the place of `balance` for the calls that are spread.
    balancer: Option<UserCode<dyn Balancer>>,
    fault_test: Option<UserCode<FaultTest>>,
    splits: Splits,
    pub(crate) has_breaker: bool,
    /// Reads go to the first server of the list too.
    is_sticky: bool,
    /// Servers that are in use get routine leader checks.
    checks_leaders: bool,
    /// See [`write_order`].
    keeps_write_order: bool,
    random: Rng,
    /// Chooses this directory's [`subset`] of each long list. It is drawn for the first one.
    subset_seed: Option<u64>,
    demand: Demand,
    /// Lists of each datacenter, in the order in which its areas became known.
    datacenters: BTreeMap<Arc<str>, Vec<ServerList>>,
    /// Members that are not called, by area and name.
    misfits: BTreeMap<(Area, Arc<str>), Misfit>,
    /// Number of members of each area.
    members: BTreeMap<Area, usize>,
    next_id: u64,
    /// Number of dials that [`connectivity`] has begun.
    dials: u64,
}

/// Server that was chosen for a call. [`Directory::ended`] must be told how the call ended.
#[derive(Debug)]
pub struct Pick {
    /// The server.
    pub server: Arc<Peer>,
    /// Area in which it was found.
    pub area: Area,
    /// Its number, for the servers to avoid.
    pub id: ServerId,
    pub(crate) began: Instant,
    pub(crate) is_suspected: bool,
    /// The server is not the only one of its list.
    pub(crate) has_peers: bool,
    /// The header changes of the attempt's split.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only gRPC has headers"))]
    pub(crate) headers: Option<Arc<crate::routes::SplitHeaders>>,
    /// The attempt's route, if the list has routes.
    pub(crate) route: Option<Arc<crate::routes::RouteAction>>,
    /// The idle server whose turn it was. The router dials it.
    pub(crate) passed_over: Option<ServerId>,
    /// The call has waited for a connection.
    pub(crate) has_waited: bool,
    /// Counts the attempt among [the sticky calls](server_list::Usage::sticky_calls) of its server.
    pub(crate) sticky_call: Option<Arc<()>>,
    is_trial: bool,
    /// The attempt counts among [the watches](server_list::Usage::watches) of its server.
    is_watch: bool,
    /// The call does not count as load. An upload becomes such a call while it is in flight.
    waits: AtomicBool,
}

impl Directory {
    /// Creates the directory of a node of this datacenter and name. Equal seeds give equal choices.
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
            // The node's own datacenter is known before its first server.
            datacenters: BTreeMap::from([(Arc::clone(&datacenter), vec![ServerList::new(Area::Lan, None, false)])]),
            datacenter,
            misfits: BTreeMap::new(),
            members: BTreeMap::new(),
            next_id: 0,
            dials: 0,
        }
    }

    /// Sends every call to the first server of the list that works, whatever the [`Order`]. A client agent then needs one connection,
    /// and its successive stale reads see one server's state.
    #[must_use]
    pub fn sticky(self) -> Self {
        Self { is_sticky: true, ..self }
    }

    /// Spreads calls by this policy, in place of the [`Order`].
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

    /// Spreads calls by a balancer of your own, in place of the [`Order`] and of a [`Balance`].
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

    /// Lets `is_fault` decide which finished calls of a router count against their server, in place of [`is_server_fault`]. It must not
    /// call the router.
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

    /// Adds a server, or replaces the server with the same name. Returns why it is not called, if so.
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

    /// Removes a server, and returns it. Its datacenter goes with its last server.
    pub fn remove(&mut self, area: Area, datacenter: &str, name: &str) -> Option<Arc<Peer>> {
        let name = &*self.listed_name(area, datacenter, name);
        self.misfits.remove(&(area, name.into()));
        let lists = self.datacenters.get_mut(datacenter)?;
        // A server may be in several priorities.
        let of_area = lists.iter_mut().filter(|list| list.area == area);
        let removed = of_area.fold(None, |removed, list| list.remove(name).or(removed));
        lists.retain(|list| list.area != area || !list.servers.is_empty());
        if lists.is_empty() {
            self.datacenters.remove(datacenter);
        }
        removed
    }

    /// Moves a server that gossip lost to the end of its list, where it stays until it leaves.
    pub fn failed(&mut self, area: Area, datacenter: &str, name: &str, now: Instant) {
        let name = self.listed_name(area, datacenter, name);
        if let Some(list) = self.list_if_known(area, datacenter) {
            list.failed(&name, now);
        }
    }

    /// Returns the name under which a server is listed. [`ServerMeta::at`] lists the node `a` as `a.dc1`, and its caller may
    /// use either name. A server that has exactly this name comes first.
    pub(crate) fn listed_name(&self, area: Area, datacenter: &str, name: &str) -> String {
        let lists = self.datacenters.get(datacenter).into_iter().flatten().filter(|list| list.area == area);
        // Gossip gives each server a status, and always uses the listed name. Its event for `a.dc1` must not affect `a.dc1.dc1`.
        let is_named =
            |it: &&ServerMeta| it.name == name || it.short_name == name && it.status == proconsul_members::Status::None;
        let servers = lists.flat_map(|list| &list.servers).map(|listed| &listed.server).filter(is_named);
        servers.min_by_key(|server| server.name != name).map_or(name, |server| &server.name).to_owned()
    }

    /// Chooses a server for a call. `any_server`: the call need not go to the first of the list. `avoid`: servers that failed this call.
    ///
    /// # Errors
    /// The datacenter is unknown, has no server, or is down. In the last case trials of its servers become due.
    ///
    /// A datacenter is down if each of its servers refuses connections, has lost every attempt for 2.5 s, or is silent and has failed in
    /// gossip. The node's own datacenter is never down, because its callers have no other datacenter to turn to.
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

    /// Takes a blocking query out of the server's load. Its time tells nothing about the server.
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

    /// Learns how a call ended. Returns whether its server is left out from now on, or no longer.
    pub fn ended(&mut self, pick: &Pick, outcome: Outcome, now: Instant) -> Option<BreakerChange> {
        if let Outcome::Answered(latency) = outcome
            && !pick.waits.load(Relaxed)
            && let Some(listed) = self.listed(pick)
        {
            listed.load.succeeded(Some(latency), now);
        }
        self.attempt_ended(pick, outcome, now)
    }

    /// Learns that the caller has dropped an attempt. That is no fault, but it is no success either: callers who give up before their
    /// deadline must not make a server that hangs look idle.
    pub(crate) fn cancelled(&mut self, pick: &Pick, now: Instant) {
        if let Some(listed) = self.listed(pick).filter(|_| !pick.waits.load(Relaxed)) {
            listed.load.failed();
        }
        self.attempt_ended(pick, Outcome::Abandoned, now);
    }

    /// Learns the final status of an attempt that its server has received. Returns whether it is the server's fault, and what has changed.
    pub(crate) fn finished(&mut self, pick: &Pick, it: Finished<'_>, now: Instant) -> (bool, Option<FaultChange>) {
        let is_fault = self.is_server_fault(&it.status);
        // Only this crate's servers can mark a refusal for overload. So a handler's `RESOURCE_EXHAUSTED` moves sticky calls although it is
        // an answer, unless the user's function says which statuses count.
        let is_unavailable = it.origin.says_unavailable() && (is_fault || self.fault_test.is_none());
        let change = self.list_of(pick).and_then(|list| list.count_finished(pick, it, is_fault, is_unavailable, now));
        (is_fault, change.filter(|_| pick.has_peers))
    }

    pub(crate) fn is_server_fault(&self, status: &FinalStatus<'_>) -> bool {
        self.fault_test.as_ref().map_or_else(|| is_server_fault(status), |is_fault| is_fault.0(status))
    }

    /// Learns whether the server has responded to an attempt, which is all that its breaker asks. The final status may come later.
    pub(crate) fn attempt_ended(&mut self, pick: &Pick, outcome: Outcome, now: Instant) -> Option<BreakerChange> {
        self.list_of(pick)?.attempt_ended(pick, outcome, now).filter(|_| self.has_breaker)
    }

    /// Learns, after [`ended`](Self::ended), that the call failed because the server refused the connection or its certificate.
    pub fn refused(&mut self, pick: &Pick) {
        if let Some(listed) = self.listed(pick) {
            listed.health.refused();
        }
    }

    /// Returns the reason why no server is listed, if that is so and the reason is known.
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

    /// Name of the node itself in an area.
    fn own_name_in(&self, area: Area) -> String {
        match area {
            Area::Lan => self.own_name.to_string(),
            Area::Wan => wan_name(&self.own_name, &self.datacenter),
        }
    }

    /// List of a datacenter in an area, made on demand.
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

    /// Returns the list that has the server of an attempt. A new list of splits may have moved that server's record.
    pub(crate) fn list_of(&mut self, pick: &Pick) -> Option<&mut ServerList> {
        match &mut self.datacenters.get_mut(&pick.server.datacenter)?[..] {
            [only] => Some(only),
            lists => lists.iter_mut().find(|list| list.servers.iter().any(|listed| listed.id == pick.id)),
        }
    }

    /// Returns the list that has this record.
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
    /// Leaves no server out. The simulation has to notice it.
    #[must_use]
    fn without_breaker(self) -> Self;

    /// Sets the retry budget of the directory's own datacenter, as `ClientBuilder::retry_budget` of `proconsul-rpc` does.
    #[must_use]
    fn with_retry_budget(self, ratio: f64, reserve: u32) -> Self;

    /// Names the service in the error of a call that finds no server.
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
    /// See [`Directory::attempt_ended`].
    pub(crate) fn attempt_ended(&mut self, pick: &Pick, outcome: Outcome, now: Instant) -> Option<BreakerChange> {
        let listed = self.by_id(pick.id)?;
        let was_left_out = listed.health.is_left_out();
        pick.end(listed, outcome, now);
        let change = BreakerChange::between(was_left_out, listed.health.is_left_out());
        // Whether ordered writes move also depends on the kind of attempt, which only the router knows.
        if matches!(outcome, Outcome::Busy | Outcome::Failed | Outcome::Frozen) && !self.keeps_write_order {
            self.cycle(pick.id);
        }
        if change.is_some() {
            self.mark_behind();
        }
        change
    }
}

impl Pick {
    /// Counts a call to this server.
    fn new(area: Area, listed: &mut Listed, now: Instant) -> Self {
        let is_trial = listed.health.begin(now);
        listed.load.begin(now);
        let is_suspected = listed.health.is_suspected;
        Self { area, id: listed.id, is_suspected, is_trial, ..Self::unlisted(&listed.peer, now) }
    }

    /// Returns the pick of a server that has no record. No list has its ID, so the directory ignores all reports about it.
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

    /// Counts the end of the call in its server's record.
    fn end(&self, Listed { health, load, usage, faults, .. }: &mut Listed, outcome: Outcome, now: Instant) {
        health.end(outcome, self.began, self.is_trial, now);
        faults.end_trial(self.began);
        usage.watches -= u32::from(self.is_watch);
        load.has_latest_succeeded &= outcome != Outcome::Failed;
        if self.waits.load(Relaxed) {
            usage.waiting -= 1;
        } else {
            load.in_flight -= 1;
            if matches!(outcome, Outcome::Answered(_) | Outcome::Busy) {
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
