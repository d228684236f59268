//! Chooses a server of a list for an attempt: first the servers of the best [`Fitness`], and among them by the list's policy.
mod balance; // the policies of a service
mod order; // the policies of Consul's callers
#[cfg(feature = "driver")]
mod routed; // the picker of a router's call

use std::time::Instant;

use fastrand::Rng;

pub(crate) use self::balance::Turn;
#[cfg(feature = "driver")]
pub(crate) use self::routed::RoutedCall;
pub use self::{
    balance::{Balance, key_of},
    order::Order,
};
use crate::{
    SERVERS_MAX, ServerId,
    directory::{Listed, ServerList},
};

/// What a call asks of its next server.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Choice<'a> {
    /// Any server may answer.
    pub(crate) any_server: bool,
    /// The call stays with one server under every policy.
    pub(crate) is_sticky: bool,
    /// A server that is merely suspected counts as healthy.
    pub(crate) ignores_suspicion: bool,
    pub(crate) key: Option<u64>,
    /// The net/rpc method, or nothing.
    pub(crate) method: &'a str,
    /// This is the call's first attempt.
    pub(crate) is_new: bool,
    /// Servers that the call has tried.
    pub(crate) avoid: &'a [ServerId],
    /// Servers that must not get this attempt.
    pub(crate) exclude: &'a [ServerId],
    /// The directory's settings, which it fills in.
    pub(crate) order: Order,
    /// Servers that failed several times are left out.
    pub(crate) has_breaker: bool,
    /// Servers that are known to be down get no call, even if no other server is left.
    pub(crate) fails_fast: bool,
}

/// Suitability of a server for a call. The lower, the better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    /// It works, and this call has not tried it.
    Fresh,
    Tried,
    /// It lacks the leader that another server has, gives errors that others do not give, is not serving, or has no weight.
    Behind,
    BehindAndTried,
    /// It is slow to respond, and nothing else speaks against it.
    Suspected,
    /// It has failed several times.
    LeftOut,
    LeftOutAndTried,
    /// It is known to be down, and gets no attempt.
    Down,
}

impl ServerList {
    /// Returns the fitness of the best server. `None`: the list is empty.
    pub(crate) fn best_fitness(&self, choice: Choice<'_>, now: Instant) -> Option<Fitness> {
        self.rated(choice, now).map(|(_, fitness)| fitness).min()
    }

    /// Chooses among the servers of this fitness.
    pub(crate) fn choose(
        &mut self,
        fitness: Fitness,
        choice: Choice<'_>,
        now: Instant,
        random: &mut Rng,
    ) -> Option<&mut Listed> {
        let balance = self.balance_for(choice);
        let at = {
            let mut positions = self.rated(choice, now).filter(|(_, rated)| *rated == fitness).map(|(at, _)| at);
            match (choice.key, balance) {
                _ if self.servers.len() == 1 => 0,
                // The server whose last failure is the oldest.
                _ if fitness >= Fitness::LeftOut => positions.min_by_key(|at| self.servers[*at].health.trial_at())?,
                (Some(key), _) => positions.max_by_key(|at| balance::score(key, self.servers[*at].identity()))?,
                (_, Balance::RoundRobin) => {
                    positions.min_by_key(|at| (self.servers[*at].turn.due, self.servers[*at].id))?
                }
                (_, Balance::LatencyAndLoad) => {
                    let (one, other) = two_of(positions.clone().count(), random);
                    let one = positions.clone().nth(one)?;
                    let other = other.and_then(|other| positions.nth(other)).unwrap_or(one);
                    drop(positions);
                    self.better_of(one, other, now)
                }
                _ => positions.next()?,
            }
        };
        self.count_attempt(at);
        match (choice.key, balance) {
            (None, Balance::RoundRobin) => self.servers[at].turn.take(&mut self.clock),
            (None, Balance::StickyWrites) => {
                // Calls do not return to a server that has asked them to leave. After a guess, they do.
                let has_moved = self.servers[0].is_avoided(choice.method);
                self.active().rotate_left(if has_moved { at } else { 0 });
                self.sticky = Some(self.servers[0].id);
                return self.servers.get_mut(if has_moved { 0 } else { at });
            }
            _ => {}
        }
        self.servers.get_mut(at)
    }

    fn balance_for(&self, choice: Choice<'_>) -> Balance {
        match self.balance {
            None if choice.order == Order::Balanced && choice.any_server && !choice.is_sticky => {
                Balance::LatencyAndLoad
            }
            None | Some(Balance::FirstListed) => Balance::FirstListed,
            Some(_) if choice.is_sticky => Balance::StickyWrites,
            Some(Balance::StickyWrites) if choice.any_server => Balance::LatencyAndLoad,
            Some(balance) => balance,
        }
    }

    /// Returns the positions of the servers that a call may go to, each with its fitness.
    fn rated<'a>(&'a self, choice: Choice<'a>, now: Instant) -> impl Iterator<Item = (usize, Fitness)> + Clone + 'a {
        let has_key = choice.key.is_some();
        let counts_errors = !has_key && self.balance != Some(Balance::FirstListed);
        let is_sticky = matches!(self.balance_for(choice), Balance::StickyWrites | Balance::FirstListed);
        let servers = self.servers.iter().take(if has_key { usize::MAX } else { SERVERS_MAX });
        servers
            .map(move |listed| {
                listed.fitness(choice, now, counts_errors && listed.errors.repels(self.calls, is_sticky))
            })
            .enumerate()
    }

    /// Chooses between the servers at two positions.
    fn better_of(&mut self, one: usize, other: usize, now: Instant) -> usize {
        let is_other = self.servers[other].health.is_better_than(&self.servers[one].health, now);
        let (better, worse) = if is_other { (other, one) } else { (one, other) };
        let calls = self.servers[worse].health.calls;
        self.servers[better].health.catch_up(calls);
        better
    }
}

impl Listed {
    fn fitness(&self, choice: Choice<'_>, now: Instant, has_errors: bool) -> Fitness {
        let is_excused = choice.ignores_suspicion && self.is_merely_suspected();
        let may_be_left_out = (choice.has_breaker || self.health.is_suspected) && !is_excused;
        let is_usable = !may_be_left_out || (!self.is_replaced && self.health.is_usable(now));
        let is_tried = choice.avoid.contains(&self.id);
        // A refused connection costs little, so a call gets one attempt even if all servers have been refusing. The datacenter is then in
        // use again with the first call after its return.
        let is_down = || {
            let is_refused = self.health.refuses() && (is_tried || !is_usable && !choice.avoid.is_empty());
            is_refused || self.is_replaced || !is_usable && self.health.is_silent(self.has_failed)
        };
        let is_last_resort = has_errors || self.is_avoided(choice.method);
        match (is_usable, is_tried) {
            _ if choice.exclude.contains(&self.id) || choice.fails_fast && is_down() => Fitness::Down,
            (true, false) if is_last_resort => Fitness::Behind,
            (true, true) if is_last_resort => Fitness::BehindAndTried,
            (true, false) => Fitness::Fresh,
            (true, true) => Fitness::Tried,
            (false, false) if self.is_merely_suspected() => Fitness::Suspected,
            (false, false) => Fitness::LeftOut,
            (false, true) => Fitness::LeftOutAndTried,
        }
    }

    /// Returns what all clients know the server by, whatever they call it.
    fn identity(&self) -> &str {
        if self.server.id.is_empty() { &self.peer.name } else { &self.server.id }
    }
}

/// Returns two different random numbers below `count`; one if there are no two.
fn two_of(count: usize, random: &mut Rng) -> (usize, Option<usize>) {
    if count < 2 {
        return (0, None);
    }
    let (one, other) = (random.usize(..count), random.usize(..count - 1));
    (one, Some(if other >= one { other + 1 } else { other }))
}
