//! Servers of one datacenter in one area, in the order in which they are called.
use std::{sync::Arc, time::Instant};

use fastrand::Rng;
use proconsul_members::ServerMeta;

use super::{
    Area, LeaderStatus, Peer, Protocol, RetryBudget, SERVERS_MAX, ServerId, connectivity::Subchannel, faults::Faults,
    health::Health, write_order::GivenUpWrite,
};
use crate::picker::{Balance, Load, Turn, key_of};

/// Server of a list.
#[derive(Debug)]
pub(crate) struct Listed {
    pub(crate) id: ServerId,
    pub(crate) server: ServerMeta,
    pub(crate) peer: Arc<Peer>,
    pub(crate) health: Health,
    /// One for each protocol. Consul's callers dial during their attempts, and leave these empty.
    pub(super) subchannels: [Subchannel; Protocol::ALL.len()],
    /// For each protocol: a dial has ever succeeded.
    pub(super) has_connected: [bool; Protocol::ALL.len()],
    pub(crate) load: Load,
    pub(crate) faults: Faults,
    /// The hash of what all clients know the server by, whatever they call it.
    pub(crate) identity: u64,
    /// Gossip says that it failed.
    pub(crate) has_failed: bool,
    /// It failed, and another server has its address now: a node with a new name.
    pub(crate) is_replaced: bool,
    /// Time at which the caller last [left](ServerList::leave) it.
    pub(super) left_at: Option<Instant>,
    /// Latest time at which it [had a write](super::Directory::write_is_unlimited) without a limit on its delivery.
    pub(super) unlimited_write_at: Option<Instant>,
    pub(crate) leader: LeaderStatus,
    /// It has no leader, and another server of the list has one.
    pub(crate) is_behind: bool,
    /// What it reports as `NOT_SERVING`, each with the time of the first report. net/rpc has `Jobs` for a service, and the empty name for
    /// the server. gRPC has `/package.Jobs` and `/`.
    pub(crate) not_serving: Vec<(Box<str>, Instant)>,
    pub(crate) turn: Turn,
    pub(crate) usage: Usage,
    /// Handles of its metrics, which the router keeps here to save each call a lookup.
    #[cfg(feature = "driver")]
    pub(crate) series: Option<Arc<super::Series>>,
}

/// Use of a server by callers, which decides how often its leader is checked.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// Blocking queries and streams.
    pub(crate) waiting: u32,
    /// The watches among the waiting calls. A watch leaves a server that is not serving.
    pub(crate) watches: u32,
    /// A call has begun since the last check.
    pub(crate) is_recent: bool,
    /// Time at which the search for due checks found calls in flight. It is cleared when no call is in flight.
    pub(crate) busy_since: Option<Instant>,
    /// Earliest time of the next health check.
    pub(crate) next_check: Option<Instant>,
    /// Each sticky call that is not repeatable holds a clone until its final status.
    pub(crate) sticky_calls: Arc<()>,
}

/// Servers of one datacenter in one area, or of one priority of a split.
#[derive(Debug)]
pub(crate) struct ServerList {
    pub(crate) area: Area,
    /// Position of its split. The lists of one split stand in the order of their priority.
    pub(crate) split: usize,
    /// See [`Priority::with_unhealthy`](crate::Priority::with_unhealthy).
    pub(crate) unhealthy: usize,
    /// Calls that stay with one server go to the first. Servers beyond [`SERVERS_MAX`] get only the calls of keys and of `FirstListed`.
    pub(crate) servers: Vec<Listed>,
    /// No server answered the last pings, or there was none yet.
    pub(crate) is_offline: bool,
    /// Time of the next rebalance. `None`: its clock has not started.
    pub(crate) rebalance_at: Option<Instant>,
    /// `None`: the servers are chosen by Consul's [`Order`](crate::Order).
    pub(crate) balance: Option<Balance>,
    /// Server of the latest call that stays with one server.
    pub(crate) sticky: Option<ServerId>,
    /// That server has closed a connection for its age, which asks its clients to choose a server anew.
    pub(super) aged: Option<ServerId>,
    /// The virtual clock of the servers' [`Turn`]s.
    pub(crate) clock: u128,
    /// Number of attempts so far.
    pub(crate) calls: u64,
    pub(crate) budget: RetryBudget,
    /// See [`write_order`](super::write_order).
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

    /// Returns the servers that get calls without a key.
    pub(crate) fn active(&mut self) -> &mut [Listed] {
        let count = self.servers.len().min(SERVERS_MAX);
        &mut self.servers[..count]
    }

    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.servers.iter().position(|listed| listed.server.name == name)
    }

    pub(crate) fn by_id(&mut self, id: ServerId) -> Option<&mut Listed> {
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
            Some(at) => self.servers[at] = Listed::new(server, next_id),
            None => {
                // A record is large, and many clients have one server.
                self.servers.reserve_exact(1);
                self.servers.push(Listed::new(server, next_id));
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

    /// Takes note that gossip lost a server.
    pub(crate) fn failed(&mut self, name: &str, now: Instant) {
        let Some(at) = self.position(name) else { return };
        self.servers[at].has_failed = true;
        self.servers[at].health.leave_out(false, now);
        self.leave(self.servers[at].id, now);
        self.mark_replaced();
    }

    /// Moves a server to the end if it is the first.
    pub(crate) fn cycle(&mut self, id: ServerId) {
        if self.servers.first().is_some_and(|first| first.id == id) {
            self.move_to_end(id);
        }
    }

    /// Moves a server behind all others, unless it is pinned or the user has fixed their order.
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

    /// Draws a new server for the sticky calls, if theirs has [asked for that](Self::aged). This waits until that server has no sticky
    /// call in flight, so that no call overtakes an earlier one.
    pub(super) fn renew_sticky_choice(&mut self, random: &mut Rng) {
        let Some(aged) = self.aged else { return };
        match self.servers.first().filter(|first| first.id == aged) {
            Some(first) if Arc::strong_count(&first.usage.sticky_calls) > 1 => return,
            Some(_) => {
                random.shuffle(self.active());
                // The drawn server is theirs even before it has a connection, or they would never reach an added server.
                self.sticky = self.servers.first().map(|first| first.id);
            }
            // The calls have moved for another reason.
            None => {}
        }
        self.aged = None;
    }

    /// Lets the next tick ping the servers that are left out because they refused connections. A caller that has to change its server
    /// needs to know whether they are back, and Consul's agent would simply dial the next of them.
    pub(crate) fn hasten_trials_of_refusing(&mut self, now: Instant) {
        let refusing = self.servers.iter_mut().filter(|listed| listed.health.refuses());
        refusing.for_each(|listed| listed.health.hasten_trial(now));
    }

    /// Marks the servers that lack the leader which another server has. Such a server loses the first place, so that callers do not
    /// return to it all at once when it recovers.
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

    /// Returns the leader status of the servers that callers could move to.
    pub(crate) fn alternatives(&self) -> impl Iterator<Item = &LeaderStatus> {
        self.servers.iter().filter(|listed| !listed.health.is_left_out()).map(|listed| &listed.leader)
    }

    pub(super) fn mark_replaced(&mut self) {
        for at in 0..self.servers.len() {
            let listed = &self.servers[at];
            let has_its_address = |other: &Listed| !other.has_failed && other.server.address == listed.server.address;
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

impl Listed {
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
            turn: Turn::default(),
            usage: Usage::default(),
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

    /// Notes a health report for a name of [`not_serving`](Self::not_serving), and returns true if it differs from the last one.
    pub(crate) fn set_serving(&mut self, name: &str, is_serving: bool, now: Instant) -> bool {
        match (self.not_serving.iter().position(|(known, _)| **known == *name), is_serving) {
            (Some(at), true) => drop(self.not_serving.remove(at)),
            (None, false) => self.not_serving.push((name.into(), now)),
            _ => return false,
        }
        true
    }

    /// Returns true if the server could take the calls that an outlier loses.
    pub(crate) fn takes_calls(&self) -> bool {
        !self.health.is_left_out() && self.turn.weight > 0 && self.is_serving("/")
    }

    /// Returns true if nothing but a guess speaks against the server.
    pub(crate) fn is_merely_suspected(&self) -> bool {
        self.health.is_suspected && self.health.failures == 0 && !self.has_failed
    }
}
