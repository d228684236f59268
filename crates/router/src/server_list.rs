//! Servers of one datacenter in one area, in the order in which they are called.
use std::{sync::Arc, time::Instant};

use fastrand::Rng;
use proconsul_members::ServerMeta;

use crate::{
    Area, Balance, LeaderStatus, Order, Peer,
    balance::{Turn, score},
    budget::RetryBudget,
    health::Health,
};

/// Number of a server in a [`Directory`](crate::Directory). A server that comes back at another address has a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerId(pub(crate) u64);

/// Server of a list.
#[derive(Debug)]
pub(crate) struct Listed {
    pub(crate) id: ServerId,
    pub(crate) server: ServerMeta,
    pub(crate) peer: Arc<Peer>,
    pub(crate) health: Health,
    /// Gossip says that it failed.
    pub(crate) has_failed: bool,
    /// It failed, and another server has its address now: a node with a new name.
    pub(crate) is_replaced: bool,
    pub(crate) leader: LeaderStatus,
    /// It has no leader, and another server of the list has one.
    pub(crate) is_behind: bool,
    /// Its health check reports that it wants no calls.
    pub(crate) is_not_serving: bool,
    /// The net/rpc services for which it wants no calls.
    pub(crate) services_not_serving: Vec<String>,
    pub(crate) turn: Turn,
    pub(crate) usage: Usage,
    /// Handles of its metrics, which the router keeps here to save each call a lookup.
    #[cfg(feature = "driver")]
    pub(crate) series: Option<Arc<crate::router::Series>>,
}

/// Use of a server by callers, which decides how often its leader is checked.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// Blocking queries and streams.
    pub(crate) waiting: u32,
    /// A call has begun since the last check.
    pub(crate) is_recent: bool,
    /// Time at which a look for due checks found calls in flight. It is cleared when no call is in flight.
    pub(crate) busy_since: Option<Instant>,
    /// Earliest time of the next health check.
    pub(crate) next_check: Option<Instant>,
}

/// Servers of one datacenter in one area.
#[derive(Debug)]
pub(crate) struct ServerList {
    pub(crate) area: Area,
    pub(crate) servers: Vec<Listed>,
    /// No server answered the last pings, or there was none yet.
    pub(crate) is_offline: bool,
    /// Time of the next rebalance. `None`: its clock has not started.
    pub(crate) rebalance_at: Option<Instant>,
    /// `None`: the servers are chosen by Consul's [`Order`].
    pub(crate) balance: Option<Balance>,
    /// Server of the latest call that stays with one server.
    pub(crate) sticky: Option<ServerId>,
    /// The virtual clock of the servers' [`Turn`]s.
    pub(crate) clock: u128,
    pub(crate) budget: RetryBudget,
}

/// What a call asks of its next server.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Choice<'a> {
    /// Any server may answer.
    pub(crate) any_server: bool,
    /// The call stays with one server under every policy.
    pub(crate) is_sticky: bool,
    pub(crate) key: Option<u64>,
    /// The net/rpc method, or nothing.
    pub(crate) method: &'a str,
    /// This is the call's first attempt.
    pub(crate) is_new: bool,
    /// Servers that the call has tried.
    pub(crate) avoid: &'a [ServerId],
    /// Servers that must not get this attempt.
    pub(crate) exclude: &'a [ServerId],
}

impl<'a> Choice<'a> {
    pub(crate) fn avoiding(avoid: &'a [ServerId]) -> Self {
        Self { avoid, ..Self::default() }
    }
}

/// Facts by which a server is chosen for a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted<'a> {
    pub(crate) order: Order,
    /// Servers that failed several times are left out.
    pub(crate) has_breaker: bool,
    /// Servers that are known to be down get no call, even if no other server is left.
    pub(crate) fails_fast: bool,
    pub(crate) choice: Choice<'a>,
    pub(crate) now: Instant,
}

/// Suitability of a server for a call. The lower, the better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    /// It works, and this call has not tried it.
    Fresh,
    /// It works, and this call has tried it.
    Tried,
    /// It lacks the leader that another server has, is not serving or has no weight, and this call has not tried it.
    Behind,
    /// It lacks the leader that another server has, is not serving or has no weight, and this call has tried it.
    BehindAndTried,
    /// It is left out, and this call has not tried it.
    LeftOut,
    /// It is left out, and this call has tried it.
    LeftOutAndTried,
    /// It is known to be down, and gets no attempt.
    Down,
}

impl ServerList {
    pub(crate) fn new(area: Area, balance: Option<Balance>) -> Self {
        Self {
            area,
            servers: Vec::new(),
            is_offline: true,
            rebalance_at: None,
            balance,
            sticky: None,
            clock: 0,
            budget: RetryBudget::default(),
        }
    }

    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.servers.iter().position(|listed| listed.server.name == name)
    }

    pub(crate) fn by_id(&mut self, id: ServerId) -> Option<&mut Listed> {
        self.servers.iter_mut().find(|listed| listed.id == id)
    }

    /// Adds a server to the end, or replaces the server with the same name.
    pub(crate) fn upsert(&mut self, server: ServerMeta, next_id: ServerId, now: Instant) {
        match self.position(&server.name) {
            Some(at) if self.servers[at].server.address == server.address => {
                let listed = &mut self.servers[at];
                if listed.has_failed {
                    listed.health.try_soon(now);
                }
                listed.health.forget_silence();
                (listed.peer, listed.server, listed.has_failed) = (peer_of(&server), server, false);
            }
            Some(at) => self.servers[at] = Listed::new(server, next_id),
            None => {
                // A record is large, and many clients have one server.
                self.servers.reserve_exact(1);
                self.servers.push(Listed::new(server, next_id));
            }
        }
        self.is_offline = false;
        self.mark_replaced();
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Arc<Peer>> {
        let removed = self.servers.remove(self.position(name)?);
        self.mark_replaced();
        self.mark_behind();
        Some(removed.peer)
    }

    /// Takes note that gossip lost a server.
    pub(crate) fn failed(&mut self, name: &str, now: Instant) {
        let Some(at) = self.position(name) else { return };
        self.servers[at].has_failed = true;
        self.servers[at].health.leave_out(false, now);
        self.cycle(self.servers[at].id);
        self.mark_replaced();
    }

    /// Moves a server to the end if it is the first.
    pub(crate) fn cycle(&mut self, id: ServerId) {
        if self.balance != Some(Balance::FirstListed) && self.servers.first().is_some_and(|first| first.id == id) {
            self.servers.rotate_left(1);
        }
    }

    /// Marks the servers that lack the leader which another server has. Such a server loses the first place, so that callers do not
    /// return to it all at once when it recovers.
    pub(crate) fn mark_behind(&mut self) {
        for at in 0..self.servers.len() {
            let own = self.servers[at].leader;
            self.servers[at].is_behind = own.lacks_leader() && self.alternatives().any(|other| own.is_behind(other));
        }
        let behind = self.servers.iter().take_while(|listed| listed.is_behind).count();
        self.servers.rotate_left(behind);
    }

    /// Returns the leader status of the servers that callers could move to.
    pub(crate) fn alternatives(&self) -> impl Iterator<Item = &LeaderStatus> {
        self.servers.iter().filter(|listed| !listed.health.is_left_out()).map(|listed| &listed.leader)
    }

    fn mark_replaced(&mut self) {
        for at in 0..self.servers.len() {
            let listed = &self.servers[at];
            let has_its_address = |other: &Listed| !other.has_failed && other.server.address == listed.server.address;
            self.servers[at].is_replaced = listed.has_failed && self.servers.iter().any(has_its_address);
        }
    }

    /// Fitness of the best server. `None`: the list is empty.
    pub(crate) fn best_fitness(&self, wanted: Wanted<'_>) -> Option<Fitness> {
        self.servers.iter().map(|listed| listed.fitness(wanted)).min()
    }

    /// Chooses among the servers of this fitness.
    pub(crate) fn choose(&mut self, fitness: Fitness, wanted: Wanted<'_>, random: &mut Rng) -> Option<&mut Listed> {
        let mut positions = (0..self.servers.len()).filter(|at| self.servers[*at].fitness(wanted) == fitness);
        let Choice { any_server, is_sticky, key, .. } = wanted.choice;
        let balance = match self.balance {
            None if wanted.order == Order::Balanced && any_server && !is_sticky => Balance::LatencyAndLoad,
            None | Some(Balance::FirstListed) => Balance::FirstListed,
            Some(_) if is_sticky => Balance::StickyWrites,
            Some(Balance::StickyWrites) if any_server => Balance::LatencyAndLoad,
            Some(balance) => balance,
        };
        let at = if self.servers.len() == 1 && balance != Balance::StickyWrites {
            0
        } else if fitness >= Fitness::LeftOut {
            // The server whose last failure is the oldest.
            positions.min_by_key(|at| self.servers[*at].health.trial_at())?
        } else if let Some(key) = key {
            positions.max_by_key(|at| score(key, &self.servers[*at].peer.name))?
        } else if balance == Balance::RoundRobin {
            let at = positions.min_by_key(|at| (self.servers[*at].turn.due, self.servers[*at].id))?;
            self.servers[at].turn.take(&mut self.clock);
            at
        } else if balance == Balance::StickyWrites {
            // The chosen server moves to the front, so that calls do not return to a server that recovers.
            let at = positions.next()?;
            self.sticky = Some(self.servers[at].id);
            self.servers.rotate_left(at);
            0
        } else if balance == Balance::LatencyAndLoad {
            let (one, other) = two_of(positions.clone().count(), random);
            let one = positions.clone().nth(one)?;
            let other = other.and_then(|other| positions.nth(other)).unwrap_or(one);
            self.better_of(one, other, wanted.now)
        } else {
            positions.next()?
        };
        self.servers.get_mut(at)
    }

    /// Chooses between the servers at two positions.
    fn better_of(&mut self, one: usize, other: usize, now: Instant) -> usize {
        let is_other = self.servers[other].health.is_better_than(&self.servers[one].health, now);
        let (better, worse) = if is_other { (other, one) } else { (one, other) };
        let calls = self.servers[worse].health.calls();
        self.servers[better].health.catch_up(calls);
        better
    }
}

/// Two different random numbers below `count`; one if there are no two.
fn two_of(count: usize, random: &mut Rng) -> (usize, Option<usize>) {
    if count < 2 {
        return (0, None);
    }
    let (one, other) = (random.usize(..count), random.usize(..count - 1));
    (one, Some(if other >= one { other + 1 } else { other }))
}

fn peer_of(server: &ServerMeta) -> Arc<Peer> {
    Arc::new(Peer {
        datacenter: server.datacenter.as_str().into(),
        name: server.short_name.as_str().into(),
        address: server.address,
        use_tls: server.use_tls,
    })
}

impl Listed {
    fn new(server: ServerMeta, id: ServerId) -> Self {
        let peer = peer_of(&server);
        Self {
            id,
            server,
            peer,
            health: Health::new(),
            has_failed: false,
            is_replaced: false,
            leader: LeaderStatus::default(),
            is_behind: false,
            is_not_serving: false,
            services_not_serving: Vec::new(),
            turn: Turn { weight: 1, due: 0 },
            usage: Usage::default(),
            #[cfg(feature = "driver")]
            series: None,
        }
    }

    pub(crate) fn fitness(&self, wanted: Wanted<'_>) -> Fitness {
        if wanted.choice.exclude.contains(&self.id) {
            return Fitness::Down;
        }
        let may_be_left_out = wanted.has_breaker || self.health.is_suspected();
        let is_usable = !may_be_left_out || (!self.is_replaced && self.health.is_usable(wanted.now));
        let is_tried = wanted.choice.avoid.contains(&self.id);
        if wanted.fails_fast {
            // A refused connection costs little, so a call gets one attempt even if all servers have been refusing. The datacenter is then
            // in use again with the first call after its return.
            let is_refused = self.health.refuses() && (is_tried || !is_usable && !wanted.choice.avoid.is_empty());
            if is_refused || self.is_replaced || !is_usable && self.health.is_silent(self.has_failed) {
                return Fitness::Down;
            }
        }
        let is_called =
            |service: &String| wanted.choice.method.rsplit_once('.').is_some_and(|(called, _)| called == service);
        let is_last_resort = self.is_behind
            || self.is_not_serving
            || self.turn.weight == 0
            || self.services_not_serving.iter().any(is_called);
        match (is_usable, is_tried) {
            (true, false) if is_last_resort => Fitness::Behind,
            (true, true) if is_last_resort => Fitness::BehindAndTried,
            (true, false) => Fitness::Fresh,
            (true, true) => Fitness::Tried,
            (false, false) => Fitness::LeftOut,
            (false, true) => Fitness::LeftOutAndTried,
        }
    }
}
