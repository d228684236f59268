//! Defines the ordered list of one datacenter's servers in one gossip pool, and the health, load and connection state that a client tracks
//! for each server.
use std::{sync::Arc, time::Instant};

use fastrand::Rng;
use proconsul_members::ServerMeta;

use super::{
    Area, LeaderStatus, Peer, Protocol, RetryBudget, SERVERS_MAX, ServerId, connectivity::Subchannel, faults::Faults,
    health::Health, write_order::GivenUpWrite,
};
use crate::picker::{Balance, Load, RoundRobinState, key_of};

/// One server's entry in a server list, with all the state that the client tracks for it.
#[derive(Debug)]
pub(crate) struct ListedServer {
    pub(crate) id: ServerId,
    pub(crate) server: ServerMeta,
    pub(crate) peer: Arc<Peer>,
    pub(crate) health: Health,
    /// The connection state for each protocol. Consul's agents and servers dial during each attempt instead, and leave these unset.
    pub(super) subchannels: [Subchannel; Protocol::ALL.len()],
    /// For each protocol, whether a dial to this server has ever succeeded.
    pub(super) has_connected: [bool; Protocol::ALL.len()],
    pub(crate) load: Load,
    pub(crate) faults: Faults,
    /// The hash of the server's node ID, or of its name if it has no ID. It is the same in all clients, so they agree in rendezvous
    /// hashing.
    pub(crate) identity: u64,
    /// True if gossip reports the server as failed.
    pub(crate) has_failed: bool,
    /// True if the server has failed and a live server has the same address, as when a node restarts under a new name.
    pub(crate) is_replaced: bool,
    /// When this client last [stopped sending its writes](ServerList::leave) to this server, for example because a write failed there.
    pub(super) left_at: Option<Instant>,
    /// The latest time at which this server [may have had a write](super::Directory::write_is_unlimited) that can arrive later than the
    /// server promises.
    ///
    /// A server announces how long a write that it forwards to its leader can stay in transit. That limit does not cover, for example, a
    /// write to another datacenter.
    pub(super) unlimited_write_at: Option<Instant>,
    pub(crate) leader: LeaderStatus,
    /// True if this server knows no Raft leader while another server of the list knows one.
    pub(crate) is_behind: bool,
    /// The services that the server reports as `NOT_SERVING`, each with the time of the first report.
    ///
    /// For net/rpc, a name is a service such as `Jobs`, or empty for the whole server. For gRPC, it is `/package.Jobs`, or `/` for the
    /// whole server.
    pub(crate) not_serving: Vec<(Box<str>, Instant)>,
    pub(crate) turn: RoundRobinState,
    pub(crate) usage: ServerUsage,
    /// The server's metric handles, which the router caches here so that a call does not have to look them up.
    #[cfg(feature = "driver")]
    pub(crate) series: Option<Arc<super::Series>>,
}

/// How calls currently use a server. This decides how often the server gets leader checks and health checks.
#[derive(Debug, Default)]
pub(crate) struct ServerUsage {
    /// Number of blocking queries and streams in flight.
    pub(crate) waiting: u32,
    /// Number of idempotent blocking queries and subscriptions in flight. Unlike other long-lived calls, these move to another server if
    /// this server reports `NOT_SERVING`.
    pub(crate) watches: u32,
    /// True if a call has begun since the server's last leader check or health check.
    pub(crate) is_recent: bool,
    /// Since when this server has had calls in flight, as seen by the periodic task that asks servers whether they have a Raft leader. It
    /// is cleared when no call is in flight.
    pub(crate) busy_since: Option<Instant>,
    /// Earliest time of the next health check.
    pub(crate) next_check: Option<Instant>,
    /// Counts the non-idempotent calls in flight that were sent here because the client keeps such calls on one server. Each of them holds
    /// a clone until it has its final status.
    pub(crate) sticky_calls: Arc<()>,
}

/// An ordered list of servers to choose from. For Consul, it holds one datacenter's servers in one gossip pool (LAN or WAN).
///
/// For a user's service, it holds one failover priority of one traffic split, such as the primary servers of a canary.
#[derive(Debug)]
pub(crate) struct ServerList {
    pub(crate) area: Area,
    /// The index of the traffic split (a weighted share of the calls, such as a canary) that these servers belong to.
    ///
    /// A split has one list for each failover priority, and these lists are stored in priority order.
    pub(crate) split: usize,
    /// Number of further servers that service discovery has omitted as unhealthy. See
    /// [`Priority::with_unhealthy`](crate::Priority::with_unhealthy).
    pub(crate) unhealthy: usize,
    /// The servers, in order. Calls that are not load balanced, but stay with one server, go to the first.
    ///
    /// Servers beyond position [`SERVERS_MAX`] get calls only through consistent hashing of a call's key, or under the policy
    /// `Balance::FirstListed`.
    pub(crate) servers: Vec<ListedServer>,
    /// True if no server responded to the pings of the last rebalance, or if the list has never had a server.
    pub(crate) is_offline: bool,
    /// When the list is next shuffled, or `None` if that has not been scheduled yet.
    pub(crate) rebalance_at: Option<Instant>,
    /// The load balancing policy. With `None`, the servers are chosen by the rules for calls to Consul, which [`Order`](crate::Order)
    /// selects.
    pub(crate) balance: Option<Balance>,
    /// The server that the sticky calls currently belong to. Sticky calls are the calls that all go to one server.
    pub(crate) sticky: Option<ServerId>,
    /// The server that gets all of this client's non-balanced ("sticky") calls, if it has closed a connection for reaching its maximum age.
    /// A new server is then chosen at random for those calls.
    pub(super) aged: Option<ServerId>,
    /// The virtual clock of the weighted round robin, against which each server's [`RoundRobinState`] is scheduled.
    pub(crate) clock: u128,
    /// Number of attempts so far.
    pub(crate) calls: u64,
    pub(crate) budget: RetryBudget,
    /// True if all writes go to the first server, so that no write overtakes an earlier write. See [`write_order`](super::write_order).
    pub(super) keeps_write_order: bool,
    pub(super) given_up: Option<GivenUpWrite>,
}

impl ServerList {
    pub(crate) fn new(area: Area, balance: Option<Balance>, keeps_write_order: bool) -> Self {
        Self {
            area,
            split: 0,
            unhealthy: 0,
            servers: Vec::new(),
            is_offline: true,
            rebalance_at: None,
            balance,
            sticky: None,
            aged: None,
            clock: 0,
            calls: 0,
            budget: RetryBudget::default(),
            keeps_write_order,
            given_up: None,
        }
    }

    /// Returns the first `SERVERS_MAX` servers, which are the subset over which this client balances calls without a key.
    pub(crate) fn active(&mut self) -> &mut [ListedServer] {
        let count = self.servers.len().min(SERVERS_MAX);
        &mut self.servers[..count]
    }

    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.servers.iter().position(|listed| listed.server.name == name)
    }

    pub(crate) fn by_id(&mut self, id: ServerId) -> Option<&mut ListedServer> {
        self.servers.iter_mut().find(|listed| listed.id == id)
    }

    /// Adds a server to the end, or replaces the server with the same name.
    pub(crate) fn upsert(&mut self, server: ServerMeta, next_id: ServerId, now: Instant) {
        self.put(self.position(&server.name), server, next_id, now);
        self.is_offline = false;
        self.mark_replaced();
    }

    /// Replaces the server in this position, or adds a server to the end.
    pub(super) fn put(&mut self, position: Option<usize>, server: ServerMeta, next_id: ServerId, now: Instant) {
        match position {
            Some(at) if self.servers[at].server.address == server.address => {
                let listed = &mut self.servers[at];
                if listed.has_failed {
                    listed.health.try_at(now);
                }
                listed.health.forget_silence();
                listed.identity = identity_of(&server);
                (listed.peer, listed.server, listed.has_failed) = (peer_of(&server), server, false);
            }
            Some(at) => self.servers[at] = ListedServer::new(server, next_id),
            None => {
                // Do not over-allocate: an entry is large, and many clients have only one server.
                self.servers.reserve_exact(1);
                self.servers.push(ListedServer::new(server, next_id));
            }
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Arc<Peer>> {
        let position = self.position(name)?;
        let removed = self.servers.remove(position);
        if position == 0 {
            self.skip_failing_servers();
        }
        self.mark_replaced();
        self.mark_behind();
        Some(removed.peer)
    }

    /// Records that gossip reports a server as failed. That opens the server's circuit breaker. If it was the preferred server, at the
    /// front of this list, it also moves to the end.
    pub(crate) fn failed(&mut self, name: &str, now: Instant) {
        let Some(at) = self.position(name) else { return };
        self.servers[at].has_failed = true;
        self.servers[at].health.leave_out(false, now);
        self.leave(self.servers[at].id, now);
        self.mark_replaced();
    }

    /// If the server is first in the list, moves it to the end, with the exceptions of [`move_to_end`](Self::move_to_end).
    pub(crate) fn cycle(&mut self, id: ServerId) {
        if self.servers.first().is_some_and(|first| first.id == id) {
            self.move_to_end(id);
        }
    }

    /// Moves a server behind all others, unless the policy is `FirstListed`, or the server is first and must stay first to keep writes in
    /// order.
    pub(crate) fn move_to_end(&mut self, id: ServerId) {
        let Some(position) = self.active().iter().position(|listed| listed.id == id) else { return };
        if self.balance == Some(Balance::FirstListed) || position == 0 && self.is_pinned() {
            return;
        }
        self.active()[position..].rotate_left(1);
        if position == 0 {
            self.skip_failing_servers();
        }
    }

    /// Chooses a new random server for the calls that all go to one server ("sticky" calls), if their server has [closed a
    /// connection](Self::aged) that reached its `max_connection_age`.
    ///
    /// This is postponed while that server has a sticky call in flight, so that no call overtakes an earlier call.
    pub(super) fn renew_sticky_choice(&mut self, random: &mut Rng) {
        let Some(aged) = self.aged else { return };
        match self.servers.first().filter(|first| first.id == aged) {
            Some(first) if Arc::strong_count(&first.usage.sticky_calls) > 1 => return,
            Some(_) => {
                random.shuffle(self.active());
                // Send the calls that stay with one server to the new first server, even if it is not connected yet. Otherwise they would
                // never reach a newly added server.
                self.sticky = self.servers.first().map(|first| first.id);
            }
            // The server that closed the connection is not first in the list any more, so its calls have already moved.
            None => {}
        }
        self.aged = None;
    }

    /// Makes a circuit breaker probe due immediately for each server that has refused connections.
    ///
    /// A caller that has to switch servers needs to know whether those servers are back. Consul's agent would simply dial the next of them.
    pub(crate) fn hasten_trials_of_refusing(&mut self, now: Instant) {
        let refusing = self.servers.iter_mut().filter(|listed| listed.health.refuses());
        refusing.for_each(|listed| listed.health.hasten_trial(now));
    }

    /// Sets `is_behind` on each server that knows no Raft leader while another server knows one.
    ///
    /// If such a server is at the front of the list, and so is preferred for calls, it moves to the end, so that callers do not all return
    /// to it at once when it recovers. A list that keeps writes in order first waits until the server's pending writes have expired.
    pub(crate) fn mark_behind(&mut self) {
        for at in 0..self.servers.len() {
            let own = self.servers[at].leader;
            self.servers[at].is_behind = own.lacks_leader() && self.alternatives().any(|other| own.is_behind(other));
        }
        if self.keeps_write_order {
            return self.leave_cut_off_server();
        }
        let behind = self.active().iter().take_while(|listed| listed.is_behind).count();
        self.active().rotate_left(behind);
    }

    /// Returns what is known about the Raft leader of each server that callers could switch to.
    pub(crate) fn alternatives(&self) -> impl Iterator<Item = &LeaderStatus> {
        self.servers.iter().filter(|listed| !listed.health.is_left_out()).map(|listed| &listed.leader)
    }

    pub(super) fn mark_replaced(&mut self) {
        for at in 0..self.servers.len() {
            let listed = &self.servers[at];
            let has_its_address =
                |other: &ListedServer| !other.has_failed && other.server.address == listed.server.address;
            self.servers[at].is_replaced = listed.has_failed && self.servers.iter().any(has_its_address);
        }
    }
}

fn identity_of(server: &ServerMeta) -> u64 {
    key_of(if server.id.is_empty() { &server.short_name } else { &server.id }.as_bytes())
}

fn peer_of(server: &ServerMeta) -> Arc<Peer> {
    Arc::new(Peer {
        datacenter: server.datacenter.as_str().into(),
        name: server.short_name.as_str().into(),
        address: server.address,
        use_tls: server.use_tls,
    })
}

impl ListedServer {
    fn new(server: ServerMeta, id: ServerId) -> Self {
        let peer = peer_of(&server);
        Self {
            id,
            identity: identity_of(&server),
            server,
            peer,
            health: Health::default(),
            subchannels: Default::default(),
            has_connected: Default::default(),
            load: Load::default(),
            faults: Faults::default(),
            has_failed: false,
            is_replaced: false,
            left_at: None,
            unlimited_write_at: None,
            leader: LeaderStatus::default(),
            is_behind: false,
            not_serving: Vec::new(),
            turn: RoundRobinState::default(),
            usage: ServerUsage::default(),
            #[cfg(feature = "driver")]
            series: None,
        }
    }

    /// Returns false if the server reports `NOT_SERVING` for itself, or for the service of this method.
    pub(crate) fn is_serving(&self, method: &str) -> bool {
        let covers = |name: &str| match method.starts_with('/') {
            true => name == "/" || method.rsplit_once('/').is_some_and(|(service, _)| service == name),
            false => method.rsplit_once('.').is_some_and(|(service, _)| service == name),
        };
        !self.not_serving.iter().any(|(name, _)| name.is_empty() || covers(name))
    }

    /// Records a health report for a service, and returns true if the status has changed. See [`not_serving`](Self::not_serving) for the
    /// format of `name`.
    pub(crate) fn set_serving(&mut self, name: &str, is_serving: bool, now: Instant) -> bool {
        match (self.not_serving.iter().position(|(known, _)| **known == *name), is_serving) {
            (Some(at), true) => drop(self.not_serving.remove(at)),
            (None, false) => self.not_serving.push((name.into(), now)),
            _ => return false,
        }
        true
    }

    /// Returns true if the server could take over calls from an outlier: its circuit breaker is closed, its weight is positive, and it is
    /// serving.
    pub(crate) fn takes_calls(&self) -> bool {
        !self.health.is_left_out() && self.turn.weight > 0 && self.is_serving("/")
    }

    /// Returns true if this server is late in answering a ping or accepting a connection, but no call to it has failed and gossip does not
    /// report it as failed.
    pub(crate) fn is_merely_suspected(&self) -> bool {
        self.health.is_suspected && self.health.failures == 0 && !self.has_failed
    }
}
