//! The methods by which the router reads and updates the state of its servers while calls are in flight.
//!
//! They mark a server as unresponsive, record its health reports, find out whether a call has another server to go to, and give access to
//! the retry budget.
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{Area, Choice, Directory, ListedServer, Peer, Pick, Protocol, RetryBudget, ServerId};
use crate::picker::{Balance, Fitness};

/// Time between two health checks of a server that is in use, or that is not serving.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(900);

impl Directory {
    /// Returns the directory entry of an attempt's server, or `None` if that server has been removed.
    pub(crate) fn listed(&mut self, pick: &Pick) -> Option<&mut ListedServer> {
        self.list_of(pick)?.by_id(pick.id)
    }

    pub(crate) fn has_server(&self, id: ServerId) -> bool {
        self.datacenters.values().flatten().flat_map(|list| &list.servers).any(|listed| listed.id == id)
    }

    /// Marks a server as suspected, because a ping or a dial is overdue.
    ///
    /// New calls avoid the server until it responds, but it keeps its position in the list. Returns true if its circuit breaker was not
    /// already open.
    pub(crate) fn suspect(&mut self, datacenter: &str, id: ServerId, now: Instant) -> bool {
        let Some(list) = self.list_with(datacenter, id) else { return false };
        let is_new = list.by_id(id).is_some_and(|listed| listed.health.suspect(now));
        if is_new {
            list.mark_behind();
        }
        is_new
    }

    /// Returns true if the attempt's server only substitutes for the client's preferred server (the first in the server list), which is
    /// suspected of being unresponsive.
    pub(crate) fn is_stand_in(&mut self, pick: &Pick) -> bool {
        let first = self.list_of(pick).and_then(|list| list.servers.first());
        first.is_some_and(|first| first.id != pick.id && first.health.is_suspected)
    }

    /// Returns true if the `checked` server has reported `leader` as its Raft leader, but the server at that address says that there is no
    /// leader.
    ///
    /// That server must be another server of the same list, and responsive. Its answer is the one from the last time that it was asked.
    pub(crate) fn denies_leading(&mut self, checked: &Pick, leader: SocketAddr) -> bool {
        let mut servers = self.list_of(checked).into_iter().flat_map(|list| &list.servers);
        servers.any(|listed| {
            let responds = listed.health.failures == 0 && !listed.health.is_left_out();
            listed.id != checked.id && listed.server.address == leader && responds && listed.leader.lacks_leader()
        })
    }

    /// Returns how healthy the best server is that a call with these criteria could use, or `Fitness::Down` if there is none. Callers use
    /// this to decide whether moving or hedging a call would help.
    pub(crate) fn alternative(&self, datacenter: &str, choice: Choice<'_>, now: Instant) -> Fitness {
        self.best_fitness(datacenter, choice, now).unwrap_or(Fitness::Down)
    }

    /// Returns true if `is_named` accepts the address or the name of any server of the datacenter. Names are tested too, because a server
    /// that was configured by host name is dialled by that name.
    pub(crate) fn has_server_named(&self, datacenter: &str, is_named: impl Fn(&str) -> bool) -> bool {
        let mut servers = self.datacenters.get(datacenter).into_iter().flatten().flat_map(|list| &list.servers);
        servers.any(|listed| is_named(&listed.peer.address.to_string()) || is_named(&listed.peer.name))
    }

    /// Returns true if the datacenter has a server other than `pick`'s that is connected for this protocol, and is not suspected of being
    /// unresponsive.
    pub(crate) fn has_other_ready(&self, pick: &Pick, protocol: Protocol) -> bool {
        let mut servers =
            self.datacenters.get(&pick.server.datacenter).into_iter().flatten().flat_map(|list| &list.servers);
        servers.any(|listed| listed.id != pick.id && listed.is_ready(protocol) && !listed.health.is_suspected)
    }

    pub(crate) fn has_fixed_order(&self) -> bool {
        self.balance == Some(Balance::FirstListed)
    }

    /// Returns true if streaming calls or blocking queries are waiting at a server that seems unresponsive, and the client knows other
    /// servers that they could use instead.
    pub(crate) fn has_stalled_streams(&self) -> bool {
        let lists = self.datacenters.values().flatten().filter(|list| list.servers.len() > 1);
        lists.flat_map(|list| &list.servers).any(|listed| listed.usage.waiting > 0 && listed.health.is_suspected)
    }

    /// Returns true if any server is suspected of being unresponsive although gossip has not reported it as failed.
    pub(crate) fn has_silent_server(&self) -> bool {
        let mut servers = self.datacenters.values().flatten().flat_map(|list| &list.servers);
        servers.any(|listed| listed.health.is_suspected && !listed.has_failed)
    }

    /// Returns true if no attempt is in flight, and no server is waiting for a circuit breaker probe or a health check to bring it back
    /// into use.
    pub(crate) fn is_idle(&self) -> bool {
        self.datacenters.values().flatten().flat_map(|list| &list.servers).all(|listed| {
            let is_in_use = listed.load.in_flight > 0 || listed.usage.waiting > 0;
            !is_in_use && !listed.health.is_left_out() && listed.not_serving.is_empty()
        })
    }

    pub(crate) fn budget(&mut self, datacenter: &str) -> Option<&mut RetryBudget> {
        Some(&mut self.datacenters.get_mut(datacenter)?.first_mut()?.budget)
    }

    /// Returns the name and ID of each server of a datacenter that is known through the gossip pool `area` (LAN or WAN).
    pub(crate) fn servers(&mut self, area: Area, datacenter: &str) -> impl Iterator<Item = (&str, ServerId)> {
        let lists = self.datacenters.get(datacenter).into_iter().flatten().filter(move |list| list.area == area);
        lists.flat_map(|list| &list.servers).map(|listed| (listed.server.name.as_str(), listed.id))
    }

    /// Returns the service names that a server has reported as [not serving](ListedServer::not_serving), from all lists that contain the
    /// server.
    pub(crate) fn not_serving(&self, server: &Peer) -> Vec<Box<str>> {
        let lists = self.datacenters.get(&server.datacenter).into_iter().flatten();
        let records = lists.flat_map(|list| &list.servers).filter(|listed| *listed.peer == *server);
        records.flat_map(|listed| &listed.not_serving).map(|(name, _)| name.clone()).collect()
    }

    /// Records a server's health report for a service in all lists that contain the server. Returns true if the status has changed.
    ///
    /// See [`ListedServer::not_serving`] for the format of `name`.
    pub(crate) fn set_serving(&mut self, server: &Peer, name: &str, is_serving: bool, now: Instant) -> bool {
        let lists = self.datacenters.get_mut(&server.datacenter).into_iter().flatten();
        let records = lists.flat_map(|list| &mut list.servers).filter(|listed| *listed.peer == *server);
        records.fold(false, |has_changed, listed| listed.set_serving(name, is_serving, now) | has_changed)
    }

    /// Records that a server has closed a connection because the connection reached its maximum age.
    ///
    /// Under `Balance::StickyWrites`, all writes go to one server. If this is that server, a new one will be chosen at random.
    #[cfg(feature = "grpc")]
    pub(crate) fn connection_aged(&mut self, server: &Peer) {
        let lists = self.datacenters.get_mut(&server.datacenter).into_iter().flatten();
        for list in lists.filter(|list| list.balance == Some(Balance::StickyWrites)) {
            if let Some(first) = list.servers.first().filter(|it| *it.peer == *server && list.sticky == Some(it.id)) {
                list.aged = Some(first.id);
            }
        }
    }

    /// Returns true if a call could go to another server than this one, so that its health matters.
    pub(crate) fn has_alternative_to(&self, server: &Peer) -> bool {
        let mut lists = self.datacenters.get(&server.datacenter).into_iter().flatten();
        !self.splits.all.is_empty() || lists.any(|list| list.servers.len() > 1)
    }

    /// Returns the servers whose health check is due, each as a `Pick` with which the caller sends the check.
    ///
    /// A client with only one server and no traffic splits never checks it, because calls have no alternative.
    pub(crate) fn health_checks(&mut self, can_check: impl Fn(&Arc<Peer>) -> bool, now: Instant) -> Vec<Pick> {
        let mut due = Vec::new();
        let has_splits = !self.splits.all.is_empty();
        for list in self.datacenters.values_mut().flatten().filter(|list| has_splits || list.servers.len() > 1) {
            for listed in &mut list.servers {
                let is_due = !listed.health.is_left_out() && listed.usage.next_check.is_none_or(|next| next <= now);
                let is_avoided = !listed.not_serving.is_empty();
                let is_in_use = listed.usage.is_recent || listed.usage.watches > 0;
                if is_due && (is_avoided || is_in_use && can_check(&listed.peer)) {
                    listed.usage.is_recent = false;
                    listed.usage.next_check = Some(now + HEALTH_CHECK_INTERVAL);
                    due.push(Pick::new(list.area, listed, now));
                }
            }
        }
        due
    }
}
