//! Runs the [picker](crate::picker)'s four stages over the directory's records.
use std::{net::IpAddr, sync::Arc, time::Instant};

use fastrand::Rng;

use super::{Directory, Listed, NoRoute, Pick, SERVERS_MAX, ServerId, ServerList, faults::Routing};
use crate::picker::{
    Balance, Balancer, Candidate, Fitness, Order, balancer,
    health::{Condition, Reachability},
    priority::{self, Capacity},
    split::{self, Readiness},
};

/// 2^64 divided by the golden ratio. Its multiples cover the range evenly from the start, so even a few calls follow the priorities' shares.
const GOLDEN_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// Bits of a point that a call does not remember.
const POINT_SHIFT: u32 = u64::BITS - u16::BITS;

/// What a call asks of its next server.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Choice<'a> {
    /// Any server may answer.
    pub(crate) any_server: bool,
    /// The call stays with one server under every policy.
    pub(crate) is_sticky: bool,
    /// A server that is merely suspected counts as healthy.
    pub(crate) ignores_suspicion: bool,
    /// The call goes to the first server whatever its health, until it has failed there and that server is not pinned.
    pub(crate) keeps_first_server: bool,
    /// A silent server ranks above those that the call has failed to reach. They are dialled too rarely for their breakers to open.
    pub(crate) waits_out_silence: bool,
    pub(crate) key: Option<u64>,
    /// The method of either RPC system, or nothing.
    pub(crate) method: &'a str,
    /// This is the call's first attempt.
    pub(crate) is_new: bool,
    /// The group of splits that the call's route leads to.
    pub(crate) group: usize,
    /// The call's split, from [`Directory::assign_split`].
    pub(crate) split: Option<usize>,
    /// The [point](Directory::last_point) at which the call's first attempt has chosen among the priorities.
    pub(crate) point: Option<u16>,
    /// Servers that the call has tried.
    pub(crate) avoid: &'a [ServerId],
    /// Servers whose answers the call retries. They count as tried within their priority, but that priority is healthy.
    pub(crate) answered: &'a [ServerId],
    /// Servers that must not get this attempt.
    pub(crate) exclude: &'a [ServerId],
    /// No suspected server gets this attempt.
    pub(crate) skips_suspected: bool,
    /// The exception to that: the server whose dial the call has left under way.
    pub(crate) dialling: Option<ServerId>,
    /// Servers whose latest dial was refused, and which may be dialled again now.
    pub(crate) redialable: &'a [ServerId],
    /// The address of the call's latest dial that was overdue. Servers of the other address family come first (RFC 8305).
    pub(crate) overdue: Option<IpAddr>,
    /// The directory's settings, which it fills in.
    pub(crate) order: Order,
    /// Servers that failed several times are left out.
    pub(crate) has_breaker: bool,
    /// Servers that are known to be down get no call, even if no other server is left.
    pub(crate) fails_fast: bool,
}

impl Choice<'_> {
    /// Returns true for a retry or a hedged request.
    fn follows_attempt(self) -> bool {
        !(self.avoid.is_empty() && self.answered.is_empty() && self.exclude.is_empty())
    }
}

impl Directory {
    /// Stage 1: returns the split of an attempt, or `None` if the list has no splits.
    ///
    /// A call draws its split once. Its retries and hedged requests stay there while the split is usable, or else the faults of one version
    /// would send its calls to another version.
    pub(crate) fn assign_split(&mut self, choice: Choice<'_>, now: Instant) -> Option<usize> {
        if self.splits.all.is_empty() {
            return None;
        }
        let choice = self.with_settings(&self.datacenter, choice);
        self.usable_split(choice, now).or_else(|| {
            let mut group = (0..self.splits.all.len()).filter(|at| self.splits.group_of(*at) == choice.group);
            let rated = group.clone().map(|at| (self.splits.all[at].turn, self.readiness(at, choice, now)));
            let chosen = group.nth(split::choose(rated)?)?;
            self.splits.all[chosen].turn.take(&mut self.splits.clocks[choice.group]);
            Some(chosen)
        })
    }

    /// Stages 2 to 4: chooses a server of the call's split, and counts the attempt.
    pub(crate) fn choose(&mut self, datacenter: &str, choice: Choice<'_>, now: Instant) -> Result<Pick, NoRoute> {
        let choice = self.with_settings(datacenter, choice);
        let point = self.priority_point(choice);
        let lists = self.datacenters.get_mut(datacenter).ok_or(NoRoute::NoPath)?;
        if let Some(list) = lists.first_mut().filter(|_| choice.is_new) {
            list.budget.deposit();
        }
        let of_split = lists.iter().enumerate().filter(|(_, list)| choice.split.is_none_or(|at| list.split == at));
        let by_priority = point.and_then(|point| {
            let chosen = priority::choose(of_split.clone().map(|(_, list)| list.capacity(choice, now)), point)?;
            of_split.clone().nth(chosen)
        });
        let (at, fitness) = match by_priority {
            Some(only) => best_list([only].into_iter(), choice, now),
            None => best_list(of_split, choice, now),
        }
        .ok_or(NoRoute::NoServer)?;

        let list = &mut lists[at];
        list.renew_sticky_choice(&mut self.random);
        if choice.fails_fast && fitness >= Fitness::Suspected {
            list.servers.iter_mut().for_each(|listed| listed.health.hasten_trial(now));
        }
        if fitness == Fitness::Down {
            return Err(NoRoute::NoServer);
        }
        let area = list.area;
        let has_peers = list.servers.len() > 1 || choice.split.is_some();
        let own_balancer = self.balancer.as_ref().map(|balancer| &*balancer.0);
        let is_sticky_write = !choice.any_server && choice.key.is_none() && list.balance == Some(Balance::StickyWrites);
        let listed = list.choose(fitness, choice, own_balancer, now, &mut self.random).ok_or(NoRoute::NoServer)?;
        listed.usage.is_recent = true;
        let headers = choice.split.and_then(|at| self.splits.all.get(at)?.headers.clone());
        let sticky_call = is_sticky_write.then(|| Arc::clone(&listed.usage.sticky_calls));
        let is_redial = fitness == Fitness::Refused;
        Ok(Pick { has_peers, headers, sticky_call, is_redial, ..Pick::new(area, listed, now) })
    }

    /// Returns the fitness of the best server that the call's next attempt could go to. `None`: there is no server.
    pub(crate) fn best_fitness(&self, datacenter: &str, choice: Choice<'_>, now: Instant) -> Option<Fitness> {
        let choice = self.with_settings(datacenter, choice);
        let split = self.usable_split(choice, now);
        let lists = self.datacenters.get(datacenter)?.iter().enumerate();
        let of_group = lists.filter(|(_, list)| self.splits.group_of(list.split) == choice.group);
        let reachable = of_group.filter(|(_, list)| split.is_none_or(|at| list.split == at));
        best_list(reachable, choice, now).map(|(_, fitness)| fitness)
    }

    fn with_settings<'a>(&self, datacenter: &str, choice: Choice<'a>) -> Choice<'a> {
        let Self { order, has_breaker, is_sticky, .. } = *self;
        let fails_fast = has_breaker && *datacenter != *self.datacenter;
        Choice { order, has_breaker, fails_fast, is_sticky: is_sticky || choice.is_sticky, ..choice }
    }

    /// Returns the call's split, if it has one and can stay there.
    fn usable_split(&self, choice: Choice<'_>, now: Instant) -> Option<usize> {
        let split = choice.split.filter(|at| self.splits.group_of(*at) == choice.group);
        split.filter(|at| self.readiness(*at, choice, now) == Readiness::Usable)
    }

    fn readiness(&self, split: usize, choice: Choice<'_>, now: Instant) -> Readiness {
        if self.error_of_split(Some(split)).is_some() {
            return Readiness::Usable;
        }
        let lists = self.datacenters.get(&self.datacenter).into_iter().flatten().filter(|list| list.split == split);
        let servers = lists.flat_map(|list| list.rated(choice, now).map(|(at, fitness)| (&list.servers[at], fitness)));
        let mut readiness = Readiness::Empty;
        for (listed, fitness) in servers {
            let is_unreachable = listed.was_unreachable(choice);
            if fitness.is_usable() && !is_unreachable {
                return Readiness::Usable;
            }
            let fitness = if is_unreachable { fitness.max(Fitness::LeftOutAndTried) } else { fitness };
            readiness = readiness.min(Readiness::Unusable(fitness));
        }
        readiness
    }

    /// Returns the point at which a call chooses among the priorities of its split. Calls that belong together have the same point, so
    /// a key or a sticky client does not alternate between a target and its failover while both get calls.
    fn priority_point(&mut self, choice: Choice<'_>) -> Option<u64> {
        let split = self.splits.all.get_mut(choice.split?)?;
        Some(match (choice.key, balance_for(self.balance, choice)) {
            (Some(key), _) => balancer::mix(key),
            (None, Balance::FirstListed) => 0,
            (None, Balance::StickyWrites) => self.splits.sticky_point,
            (None, _) => choice.point.map(|point| u64::from(point) << POINT_SHIFT).unwrap_or_else(|| {
                split.point = split.point.wrapping_add(GOLDEN_STEP);
                split.point
            }),
        })
    }

    /// Returns the leading bits of the point that the latest call of a split has drawn. Its retries use that point again. If they drew
    /// their own points, each choice would decide how far the sequence advances, which distorts the priorities' shares.
    pub(crate) fn last_point(&self, split: usize) -> u16 {
        self.splits.all.get(split).map_or(0, |split| (split.point >> POINT_SHIFT) as u16)
    }
}

/// Returns the position of the list with the fittest server, and that fitness. In a tie, the first list wins.
fn best_list<'l>(
    lists: impl Iterator<Item = (usize, &'l ServerList)>,
    choice: Choice<'_>,
    now: Instant,
) -> Option<(usize, Fitness)> {
    let mut rated = lists
        .filter(|(_, list)| choice.order == Order::Balanced || !list.is_offline)
        .filter_map(|(at, list)| Some((at, list.best_fitness(choice, now)?)));
    match choice.order {
        // Consul asks the areas in turn.
        Order::Consul => rated.next(),
        Order::Balanced => rated.min_by_key(|(_, fitness)| *fitness),
    }
}

/// Returns the policy for one call. `StickyWrites` here means that this call is sticky.
fn balance_for(of_list: Option<Balance>, choice: Choice<'_>) -> Balance {
    match of_list {
        None if choice.order == Order::Balanced && choice.any_server && !choice.is_sticky => Balance::LatencyAndLoad,
        None | Some(Balance::FirstListed) => Balance::FirstListed,
        Some(_) if choice.is_sticky => Balance::StickyWrites,
        Some(Balance::StickyWrites) if choice.any_server => Balance::LeastRequest,
        Some(balance) => balance,
    }
}

impl ServerList {
    /// Counts the servers for stage 2. A server that has failed the call is of no use to it, so a retry reaches the failover.
    fn capacity(&self, choice: Choice<'_>, now: Instant) -> Capacity {
        let rated = self.rated(Choice { answered: &[], ..choice }, now);
        let unusable = rated.filter(|(_, fitness)| !fitness.is_usable() || !fitness.is_untried()).count();
        // Of a very long list, the servers that this client uses stand for all.
        let used = self.candidates(choice).len();
        let usable = ((used - unusable) * self.servers.len()).checked_div(used).unwrap_or(0);
        Capacity { usable, all: self.servers.len().saturating_add(self.unhealthy) }
    }

    /// Returns the servers that a call may go to. All clients must agree on a key's server, so a key sees the whole list.
    fn candidates(&self, choice: Choice<'_>) -> &[Listed] {
        &self.servers[..self.servers.len().min(if choice.key.is_some() { usize::MAX } else { SERVERS_MAX })]
    }

    /// Keys and `FirstListed` have a documented order, which only a server's health changes.
    fn has_fixed_order(&self, choice: Choice<'_>) -> bool {
        choice.key.is_some() || self.balance == Some(Balance::FirstListed)
    }

    /// Stage 3: returns the positions of those servers, each with its fitness.
    fn rated<'a>(&'a self, choice: Choice<'a>, now: Instant) -> impl Iterator<Item = (usize, Fitness)> + Clone + 'a {
        let routing = match balance_for(self.balance, choice) {
            _ if self.has_fixed_order(choice) => Routing::Fixed,
            Balance::StickyWrites | Balance::FirstListed => Routing::Sticky,
            _ => Routing::Spread,
        };
        let fitness_of = move |listed: &Listed| {
            let is_outlier = listed.repels(routing, self.calls, choice.method, now);
            let condition = Condition {
                reachability: listed.reachability(choice, now),
                is_serving: listed.is_serving(choice.method),
                is_last_resort: is_outlier || listed.is_behind || listed.turn.weight == 0,
                is_tried: choice.avoid.contains(&listed.id) || choice.answered.contains(&listed.id),
            };
            condition.fitness()
        };
        self.candidates(choice).iter().map(fitness_of).enumerate()
    }

    /// Returns the fitness of the fittest server. While the first server is healthy, no other is rated.
    fn best_fitness(&self, choice: Choice<'_>, now: Instant) -> Option<Fitness> {
        let mut best = None;
        for (_, fitness) in self.rated(choice, now) {
            best = Some(fitness.min(best.unwrap_or(fitness)));
            if fitness == Fitness::Fresh {
                break;
            }
        }
        best
    }

    /// Returns the positions of the servers of this fitness. After an overdue dial, only the other address family counts, if it has any.
    fn fittest<'a>(
        &'a self,
        fitness: Fitness,
        choice: Choice<'a>,
        now: Instant,
    ) -> impl Iterator<Item = usize> + Clone + 'a {
        let positions = self.rated(choice, now).filter(move |(_, rated)| *rated == fitness).map(|(at, _)| at);
        let differs = |at: usize, from: IpAddr| self.servers[at].server.address.is_ipv6() != from.is_ipv6();
        let overdue = (choice.overdue)
            .filter(|overdue| !self.has_fixed_order(choice) && positions.clone().any(|at| differs(at, *overdue)));
        positions.filter(move |at| overdue.is_none_or(|overdue| differs(*at, overdue)))
    }

    /// Keeps each server that has missed its turn at a random place in the round. If a server were next as soon as it returns, a rolling
    /// restart would put the round robins of all clients in step.
    fn place_returning_servers(&mut self, random: &mut Rng) {
        let clock = self.clock;
        for listed in self.active().iter_mut().filter(|listed| listed.turn.is_away(clock)) {
            listed.turn.join(clock, random);
        }
    }

    /// Stage 4: chooses among the servers of this fitness, and counts the attempt.
    fn choose(
        &mut self,
        fitness: Fitness,
        choice: Choice<'_>,
        own_balancer: Option<&dyn Balancer>,
        now: Instant,
        random: &mut Rng,
    ) -> Option<&mut Listed> {
        let balance = balance_for(self.balance, choice);
        if balance == Balance::LeastRequest && self.servers.len() > 1 {
            self.place_returning_servers(random);
        }
        let mut turn_of = None;
        let stays_at = |first: &Listed| !first.is_replaced && (self.is_pinned() || !choice.avoid.contains(&first.id));
        let at = if self.servers.len() == 1 || choice.keeps_first_server && self.servers.first().is_some_and(stays_at) {
            0
        } else {
            let positions = self.fittest(fitness, choice, now);
            let mut servers = positions.clone().map(|at| self.servers[at].as_candidate(at, now));
            match (choice.key, balance, own_balancer) {
                // The server whose last failure is the oldest.
                _ if fitness >= Fitness::LeftOut => positions.min_by_key(|at| self.servers[*at].health.trial_at())?,
                (Some(key), ..) => balancer::by_key(key, servers)?.position,
                (None, Balance::StickyWrites | Balance::FirstListed, _) => servers.next()?.position,
                (None, _, Some(own)) => balancer::by_user(own, choice.method, servers)?.position,
                (None, Balance::RoundRobin, None) => *turn_of.insert(balancer::round_robin(servers)?.position),
                (None, Balance::LatencyAndLoad, None) => {
                    let in_turn = balancer::round_robin(servers.clone())?;
                    // The turn is spent even if another server takes the call.
                    turn_of = Some(in_turn.position);
                    balancer::latency_and_load(in_turn, servers, random).position
                }
                // A retry spends no turn. Otherwise each dead server would shift the round robins of its clients in the same way.
                (None, Balance::LeastRequest, None) if choice.follows_attempt() => {
                    balancer::least_request(balancer::any(servers.clone(), random)?, servers, random).position
                }
                (None, Balance::LeastRequest, None) => {
                    let in_turn = balancer::round_robin(servers.clone())?;
                    turn_of = Some(in_turn.position);
                    balancer::least_request(in_turn, servers, random).position
                }
            }
        };
        self.count_attempt(at, choice.method);
        if let Some(at) = turn_of {
            self.servers[at].turn.take(&mut self.clock);
            self.count_inherited_turn(at);
        }
        if choice.key.is_none() && balance == Balance::StickyWrites {
            // Sticky calls do not return to a server that has asked them to leave. After a guess, they do.
            let first = &self.servers[0];
            let has_moved = !first.is_serving(choice.method) || first.is_behind || first.turn.weight == 0;
            self.active().rotate_left(if has_moved { at } else { 0 });
            self.sticky = Some(self.servers[0].id);
            return self.servers.get_mut(if has_moved { 0 } else { at });
        }
        self.servers.get_mut(at)
    }
}

impl Listed {
    /// Returns true if the call has just failed to reach this server. It need not wait until the breaker agrees.
    fn was_unreachable(&self, choice: Choice<'_>) -> bool {
        self.health.failures > 0 && choice.avoid.contains(&self.id)
    }

    fn reachability(&self, choice: Choice<'_>, now: Instant) -> Reachability {
        let is_excused = choice.ignores_suspicion && self.is_merely_suspected();
        let may_be_left_out = (choice.has_breaker || self.health.is_suspected) && !is_excused;
        let is_usable = !may_be_left_out || (!self.is_replaced && self.health.is_usable(now));
        // A refused connection costs little, so a call gets one attempt even if all servers have been refusing. The datacenter is then in
        // use again with the first call after its return.
        let is_down = || {
            let is_tried = choice.avoid.contains(&self.id);
            let is_refused = self.health.refuses() && (is_tried || !is_usable && !choice.avoid.is_empty());
            is_refused || self.is_replaced || !is_usable && self.health.is_silent(self.has_failed)
        };
        match is_usable {
            _ if choice.exclude.contains(&self.id) || choice.fails_fast && is_down() => Reachability::Down,
            _ if choice.skips_suspected && self.health.is_suspected && choice.dialling != Some(self.id) => {
                Reachability::Down
            }
            _ if choice.waits_out_silence && self.was_unreachable(choice) => Reachability::LeftOut,
            true if self.health.paused_until.is_some_and(|until| now < until) => Reachability::Paused,
            true => Reachability::Reachable,
            false if self.is_merely_suspected() => Reachability::Suspected,
            false if !self.health.is_suspected && choice.redialable.contains(&self.id) => Reachability::Refused,
            false => Reachability::LeftOut,
        }
    }

    fn as_candidate(&self, position: usize, now: Instant) -> Candidate<'_> {
        let Self { id, identity, server, turn, load, .. } = self;
        Candidate { position, number: id.0, identity: *identity, address: &server.address, turn, load, now }
    }
}

/// A function or a balancer of the user's.
pub(super) struct UserCode<T: ?Sized>(pub(super) Arc<T>);

impl<T: ?Sized> std::fmt::Debug for UserCode<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("UserCode")
    }
}
