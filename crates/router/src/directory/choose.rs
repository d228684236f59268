//! Chooses the server for an attempt from the known servers in four stages: traffic split, failover priority, health, load balancing.
use std::{sync::Arc, time::Instant};

use fastrand::Rng;

use super::{
    Directory, ListedServer, NoRoute, Pick, SERVERS_MAX, ServerId, ServerList,
    connectivity::{Connectivity, DialScope, Protocol, Unready},
    faults::SelectionMode,
};
use crate::picker::{
    Balance, Balancer, Candidate, Fitness, Order, balancer,
    health::{Condition, Reachability},
    priority::{self, Capacity},
    split::{self, Readiness},
};

/// 2^64 divided by the golden ratio. A counter advances by this with each call, and its value decides which failover priority gets the
/// call.
///
/// The multiples of this step cover `u64` evenly, so even a few calls are divided according to the priorities' shares.
const GOLDEN_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// Failover priorities share the calls by ranges of a `u64` drawn for each call. Dropping this many low bits lets the call keep that number
/// as a `u16` for its retries.
const POINT_SHIFT: u32 = u64::BITS - u16::BITS;

/// The requirements and the history of a call, from which the server of its next attempt is chosen.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Choice<'a> {
    /// Any server may answer the call, so the call may be load balanced.
    pub(crate) any_server: bool,
    /// The call is sticky: it goes to the same server as earlier sticky calls, whatever the balancing policy.
    pub(crate) is_sticky: bool,
    /// The call is a watch, such as a blocking query, which waits at the server until something changes.
    pub(crate) is_watch: bool,
    /// A server counts as healthy even if it is late to answer a ping or to accept a connection, provided that nothing else is wrong.
    pub(crate) ignores_suspicion: bool,
    /// The call is a write that must not overtake earlier writes, so it goes to the first server of the list, healthy or not. It moves on
    /// if that server was replaced, or if it has failed there and no earlier write may still be pending there.
    pub(crate) keeps_first_server: bool,
    /// Prefer a server that is merely slow to answer pings to those that this call could not reach, even if their circuit breakers are
    /// still closed.
    pub(crate) waits_out_silence: bool,
    pub(crate) key: Option<u64>,
    /// The name of the net/rpc or gRPC method, or an empty string.
    pub(crate) method: &'a str,
    /// This is the call's first attempt.
    pub(crate) is_new: bool,
    /// The index of the group of traffic splits to which the routing rules send the call.
    pub(crate) group: usize,
    /// The index of the traffic split that [`Directory::assign_split`] has assigned the call to.
    pub(crate) split: Option<usize>,
    /// The number by which the call's first attempt was assigned to one of the failover priorities. Retries reuse it, to get the same one.
    pub(crate) point: Option<u16>,
    /// Servers that the call has tried.
    pub(crate) avoid: &'a [ServerId],
    /// Servers that have responded with a status that the user's retry policy retries. Other servers of the same priority are preferred to
    /// them, but they do not cause a failover to the next priority.
    pub(crate) answered: &'a [ServerId],
    /// Servers that must not get this attempt.
    pub(crate) exclude: &'a [ServerId],
    /// Servers that have refused the call because they are not the leader.
    pub(crate) followers: &'a [ServerId],
    /// Some server has refused a call of this method as a follower, so only the leader accepts it.
    pub(crate) needs_leader: bool,
    /// The server that is presumed to be the leader, if only the leader accepts the call's method. The directory fills this in from its
    /// cache of leaders.
    pub(crate) leader: Option<ServerId>,
    /// Servers that are late to answer a ping or to accept a connection must not be chosen.
    pub(crate) skips_suspected: bool,
    /// If set, the call needs a server that is already connected with this protocol. If `None`, each attempt dials by itself.
    pub(crate) protocol: Option<Protocol>,
    /// When the call began to wait for a connection. A server whose dial has failed since then is skipped, even after its reconnect
    /// backoff.
    pub(crate) waits_since: Option<Instant>,
    /// The rule for choosing a server. `Directory::with_settings` fills in `order`, `has_breaker` and `fails_fast`, and not the caller.
    pub(crate) order: Order,
    /// Circuit breakers are enabled, so a server that has failed several times in a row is avoided.
    pub(crate) has_breaker: bool,
    /// Servers that are known to be down get no call, even if no other server is left.
    pub(crate) fails_fast: bool,
}

/// The reason why no server can be chosen for a call at the moment.
#[derive(Debug)]
pub(crate) enum NoPick {
    NoRoute(NoRoute),
    Unready(Box<Unready>),
}

impl NoPick {
    /// Returns the error for a caller that does not wait for a ready server.
    pub(crate) fn reason(self) -> NoRoute {
        if let Self::NoRoute(reason) = self { reason } else { NoRoute::NoServer }
    }
}

impl From<NoRoute> for NoPick {
    fn from(reason: NoRoute) -> Self {
        Self::NoRoute(reason)
    }
}

/// The inputs of the load balancer, which makes the final choice of a server, apart from the call's own requirements in [`Choice`].
struct Balancing<'a> {
    /// The balancer chooses among the servers that have this health rank.
    fitness: Fitness,
    /// The load balancing policy for this call. See [`balance_for`].
    balance: Balance,
    own_balancer: Option<&'a dyn Balancer>,
    random: &'a mut Rng,
}

/// The balancer's result, as positions in a server list.
#[derive(Clone, Copy)]
struct Selected {
    server: usize,
    /// The server whose round-robin turn this attempt uses up. It differs from `server` if a less loaded server takes the call.
    turn_of: Option<usize>,
}

impl Choice<'_> {
    /// Returns true for a retry or a hedged request.
    pub(super) fn follows_attempt(self) -> bool {
        !(self.avoid.is_empty() && self.answered.is_empty() && self.exclude.is_empty())
    }
}

impl Directory {
    /// Returns the index of the traffic split that gets an attempt, or `None` if the service has no splits.
    ///
    /// A call is assigned to a split once. Its retries and hedged requests stay in that split while it has a usable server. Otherwise the
    /// errors of one version of a service would shift its calls to another version.
    pub(crate) fn assign_split(&mut self, choice: Choice<'_>, now: Instant) -> Option<usize> {
        if self.splits.all.is_empty() {
            return None;
        }
        let choice = self.with_settings(&self.datacenter, choice);
        self.usable_split(choice, now).or_else(|| {
            let mut group = (0..self.splits.all.len()).filter(|at| self.splits.group_of(*at) == choice.group);
            let rated = group.clone().map(|at| (self.splits.all[at].turn, self.readiness(at, choice, now)));
            let chosen = group.nth(split::choose(rated)?)?;
            self.splits.all[chosen].has_had_call = true;
            self.splits.all[chosen].turn.take(&mut self.splits.clocks[choice.group]);
            Some(chosen)
        })
    }

    /// Chooses a server within the call's traffic split, by failover priority, health and load balancing, and counts the attempt as in
    /// flight.
    pub(crate) fn choose(&mut self, datacenter: &str, choice: Choice<'_>, now: Instant) -> Result<Pick, NoPick> {
        let choice = self.with_settings(datacenter, choice);
        if let Some(protocol) = choice.protocol {
            let is_sticky = matches!(balance_for(self.balance, choice), Balance::StickyWrites | Balance::FirstListed);
            self.demand.note_call((choice.key.is_none() && !is_sticky).then_some(protocol), now);
        }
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
            return Err(NoRoute::NoServer.into());
        }
        let area = list.area;
        let has_peers = list.servers.len() > 1 || choice.split.is_some();
        let is_sticky_write = !choice.any_server && choice.key.is_none() && list.balance == Some(Balance::StickyWrites);
        let (balance, own_balancer) = (balance_for(list.balance, choice), self.balancer.as_ref().map(|it| &*it.0));
        let mut balancing = Balancing { fitness, balance, own_balancer, random: &mut self.random };
        if balance == Balance::LeastRequest && list.servers.len() > 1 {
            list.place_returning_servers(balancing.random);
        }
        let Some(mut selected) = list.select(&mut balancing, choice, None, now) else {
            return Err(NoRoute::NoServer.into());
        };
        let mut passed_over = None;
        if let Some(protocol) = choice.protocol
            && !list.servers[selected.server].is_ready(protocol)
        {
            let is_fixed = fitness < Fitness::Suspected && list.is_fixed_choice(selected.server, balance, choice);
            match if is_fixed { None } else { list.select_ready(selected, &mut balancing, choice, now) } {
                Some(instead) => (selected, passed_over) = instead,
                None => {
                    // The user's balancer chose a server that is not connected. Wait for that one, as the balancer might reject any other.
                    let is_users_choice =
                        fitness < Fitness::Suspected && own_balancer.is_some() && balance != Balance::StickyWrites;
                    let is_fixed = is_fixed || is_users_choice;
                    let unready = self.unready(datacenter, (at, selected.server), is_fixed, fitness, choice, now);
                    return Err(NoPick::Unready(Box::new(unready)));
                }
            }
        }
        let listed = list.take(selected, balance, choice, now);
        listed.usage.is_recent = true;
        listed.usage.watches += u32::from(choice.is_watch);
        let headers = choice.split.and_then(|at| self.splits.all.get(at)?.headers.clone());
        let sticky_call = is_sticky_write.then(|| Arc::clone(&listed.usage.sticky_calls));
        Ok(Pick {
            has_peers,
            headers,
            sticky_call,
            passed_over,
            is_watch: choice.is_watch,
            ..Pick::new(area, listed, now)
        })
    }

    /// Returns the dials that a call must wait for, because the chosen server (`server_at` in the list `list_at`) is not connected.
    fn unready(
        &self,
        datacenter: &str,
        (list_at, server_at): (usize, usize),
        is_fixed: bool,
        fitness: Fitness,
        choice: Choice<'_>,
        now: Instant,
    ) -> Unready {
        let lists = &self.datacenters[datacenter];
        let (list, chosen) = (&lists[list_at], &lists[list_at].servers[server_at]);
        // If the chosen failover priority has a usable server, wait for its servers only. Otherwise take the first server to connect in any
        // traffic split that the call's routing rule allows, or in the call's own split if that split must not fail over.
        let may_take = |at: &usize| match lists[*at].split {
            _ if fitness < Fitness::Suspected => *at == list_at,
            split if self.error_of_split(choice.split).is_some() => split == list.split,
            split => self.splits.group_of(split) == choice.group,
        };
        let length = if list.has_fixed_order(choice) { usize::MAX } else { SERVERS_MAX };
        let (scope, awaited) = if is_fixed {
            (DialScope::Server(chosen.id), Some(chosen.id))
        } else {
            let last = list.fittest(fitness, choice, None, now).last().filter(|_| fitness < Fitness::Failed);
            (DialScope::Lists((0..lists.len()).filter(may_take).collect(), length), last.map(|at| list.servers[at].id))
        };
        let mut servers = [chosen].into_iter().chain(list.candidates(choice));
        let failed = servers.find(|listed| listed.health.dial_pause.is_some() && listed.needs_dial(choice));
        Unready { chosen: (chosen.id, Arc::clone(&chosen.peer)), scope, awaited, failed: failed.map(|it| it.id) }
    }

    /// Returns the health rank of the best server that the call's next attempt could go to, or `None` if there is no server.
    pub(crate) fn best_fitness(&self, datacenter: &str, choice: Choice<'_>, now: Instant) -> Option<Fitness> {
        let choice = self.with_settings(datacenter, choice);
        let split = self.usable_split(choice, now);
        let lists = self.datacenters.get(datacenter)?.iter().enumerate();
        let of_group = lists.filter(|(_, list)| self.splits.group_of(list.split) == choice.group);
        let reachable = of_group.filter(|(_, list)| split.is_none_or(|at| list.split == at));
        best_list(reachable, choice, now).map(|(_, fitness)| fitness)
    }

    pub(super) fn with_settings<'a>(&self, datacenter: &str, choice: Choice<'a>) -> Choice<'a> {
        let Self { order, has_breaker, is_sticky, .. } = *self;
        let fails_fast = has_breaker && *datacenter != *self.datacenter;
        let choice = self.leader_hints.inform(choice);
        Choice { order, has_breaker, fails_fast, is_sticky: is_sticky || choice.is_sticky, ..choice }
    }

    /// Returns the call's assigned traffic split (such as a canary subset), if it is still usable and the call's routing rule includes it.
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

    /// Returns the number that assigns a call to a failover priority. Each priority owns a part of the `u64` range, sized by its share of
    /// the calls.
    ///
    /// Calls with the same hash key, and calls that stick to one server, always get the same number, so they do not alternate between
    /// priorities.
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

    /// Returns the high bits of the number that assigned this traffic split's latest call to a failover priority, for reuse by that call's
    /// retries.
    ///
    /// The numbers come from an evenly spread sequence. If retries drew from it too, a failing priority would distort the shares of first
    /// attempts.
    pub(crate) fn last_point(&self, split: usize) -> u16 {
        self.splits.all.get(split).map_or(0, |split| (split.point >> POINT_SHIFT) as u16)
    }
}

/// Returns the position of the server list that has the healthiest server, and that server's health rank. In a tie, the first list wins.
fn best_list<'l>(
    lists: impl Iterator<Item = (usize, &'l ServerList)>,
    choice: Choice<'_>,
    now: Instant,
) -> Option<(usize, Fitness)> {
    let mut rated = lists
        .filter(|(_, list)| choice.order == Order::Balanced || !list.is_offline)
        .filter_map(|(at, list)| Some((at, list.best_fitness(choice, now)?)));
    match choice.order {
        // Consul uses the list of the first gossip pool (LAN or WAN) that is online and has a server.
        Order::Consul => rated.next(),
        Order::Balanced => rated.min_by_key(|(_, fitness)| *fitness),
    }
}

/// Returns the balancing policy for one call. `StickyWrites` means that the call, even a read, stays with the same server as earlier such
/// calls.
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
    /// Counts the usable servers of this list, which is one failover priority. Those at which the call has failed do not count, so a retry
    /// can fail over.
    pub(super) fn capacity(&self, choice: Choice<'_>, now: Instant) -> Capacity {
        let rated = self.rated(Choice { answered: &[], ..choice }, now);
        let unusable = rated.filter(|(_, fitness)| !fitness.is_usable() || !fitness.is_untried()).count();
        // A client uses only a subset of a very long list, so extrapolate from that subset to the whole list.
        let used = self.candidates(choice).len();
        let usable = ((used - unusable) * self.servers.len()).checked_div(used).unwrap_or(0);
        Capacity { usable, all: self.servers.len().saturating_add(self.unhealthy) }
    }

    /// Returns the servers that a call may go to. Of a very long list, that is this client's random [`SERVERS_MAX`], unless a hash key or a
    /// fixed order must lead every client to the same server.
    fn candidates(&self, choice: Choice<'_>) -> &[ListedServer] {
        match self.servers.len() > SERVERS_MAX && !self.has_fixed_order(choice) {
            true => &self.servers[..SERVERS_MAX],
            false => &self.servers,
        }
    }

    /// Returns true if the server is chosen by the call's hash key or by list order (`FirstListed`), so that only health matters, and not
    /// load.
    fn has_fixed_order(&self, choice: Choice<'_>) -> bool {
        choice.key.is_some() || self.balance == Some(Balance::FirstListed)
    }

    /// Returns the position and the health rank of each server that the call may go to.
    fn rated<'a>(&'a self, choice: Choice<'a>, now: Instant) -> impl Iterator<Item = (usize, Fitness)> + Clone + 'a {
        let routing = match balance_for(self.balance, choice) {
            _ if self.has_fixed_order(choice) => SelectionMode::Fixed,
            Balance::StickyWrites | Balance::FirstListed => SelectionMode::Sticky,
            _ => SelectionMode::Spread,
        };
        let fitness_of = move |listed: &ListedServer| {
            let is_outlier = listed.repels(routing, self.calls, choice.method, now);
            let condition = Condition {
                reachability: listed.reachability(choice, now),
                is_serving: listed.is_serving(choice.method),
                is_last_resort: is_outlier || listed.is_behind || listed.turn.weight == 0,
                is_tried: choice.avoid.contains(&listed.id) || choice.answered.contains(&listed.id),
            };
            choice.with_leadership(listed.id, condition.fitness())
        };
        self.candidates(choice).iter().map(fitness_of).enumerate()
    }

    /// Returns how suitable the list's best server is for this call. The search stops at a healthy server that the call has not tried yet.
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

    /// Returns the positions of the servers with this health rank, except for those whose connection state is worse than `worst`.
    fn fittest<'a>(
        &'a self,
        fitness: Fitness,
        choice: Choice<'a>,
        worst: Option<Connectivity>,
        now: Instant,
    ) -> impl Iterator<Item = usize> + Clone + 'a {
        self.rated(choice, now).filter_map(move |(at, rated)| match (worst, choice.protocol) {
            _ if rated != fitness => None,
            (Some(worst), Some(protocol)) if self.servers[at].connectivity(protocol, now) > worst => None,
            _ => Some(at),
        })
    }

    /// Gives each server that has missed its round-robin turn a random position in the next round. If a returning server were always next,
    /// a rolling restart would synchronize all clients.
    fn place_returning_servers(&mut self, random: &mut Rng) {
        let clock = self.clock;
        for listed in self.active().iter_mut().filter(|listed| listed.turn.is_away(clock)) {
            listed.turn.join(clock, random);
        }
    }

    /// Runs the load balancer, which chooses one of the [healthiest](Self::fittest) servers.
    fn select(
        &self,
        Balancing { fitness, balance, own_balancer, random }: &mut Balancing<'_>,
        choice: Choice<'_>,
        worst: Option<Connectivity>,
        now: Instant,
    ) -> Option<Selected> {
        let stays_at =
            |first: &ListedServer| !first.is_replaced && (self.is_pinned() || !choice.avoid.contains(&first.id));
        let is_only = self.servers.len() == 1 && worst.is_none();
        if is_only || choice.keeps_first_server && self.servers.first().is_some_and(stays_at) {
            return Some(Selected { server: 0, turn_of: None });
        }
        let mut turn_of = None;
        let positions = self.fittest(*fitness, choice, worst, now);
        let mut servers = positions.clone().map(|at| self.servers[at].as_candidate(at, now));
        let server = match (choice.key, *balance, *own_balancer) {
            // Every eligible server is failing, so take the one whose circuit breaker is due to test it again first.
            _ if *fitness >= Fitness::LeftOut => positions.min_by_key(|at| self.servers[*at].health.trial_at())?,
            (Some(key), ..) => balancer::by_key(key, servers)?.position,
            (None, Balance::StickyWrites | Balance::FirstListed, _) => servers.next()?.position,
            (None, _, Some(own)) => balancer::by_user(own, choice.method, servers)?.position,
            (None, Balance::RoundRobin, None) => *turn_of.insert(balancer::round_robin(servers)?.position),
            (None, Balance::LatencyAndLoad, None) => {
                let in_turn = balancer::round_robin(servers.clone())?;
                // This server's round-robin turn is used up even if a less loaded server takes the call.
                turn_of = Some(in_turn.position);
                balancer::latency_and_load(in_turn, servers, random).position
            }
            // A retry does not advance the round robin. Otherwise a dead server would shift the round robins of all its clients in the same
            // way.
            (None, Balance::LeastRequest, None) if choice.follows_attempt() => {
                balancer::least_request(balancer::any(servers.clone(), random)?, servers, random).position
            }
            (None, Balance::LeastRequest, None) => {
                let in_turn = balancer::round_robin(servers.clone())?;
                turn_of = Some(in_turn.position);
                balancer::least_request(in_turn, servers, random).position
            }
        };
        Some(Selected { server, turn_of })
    }

    /// Returns true if the call must use the server at this position, and so waits for its dial even if another server is connected.
    fn is_fixed_choice(&self, at: usize, balance: Balance, choice: Choice<'_>) -> bool {
        self.has_fixed_order(choice) || balance == Balance::StickyWrites && self.sticky == Some(self.servers[at].id)
    }

    /// Chooses a connected server because the balancer's choice is not connected. Also returns an unconnected server to dial for later
    /// calls.
    ///
    /// Round robin does not move past a server until it is connected. So while that one is connecting, the next unconnected one is dialled.
    fn select_ready(
        &self,
        unready: Selected,
        balancing: &mut Balancing<'_>,
        choice: Choice<'_>,
        now: Instant,
    ) -> Option<(Selected, Option<ServerId>)> {
        let is_balanced = !self.has_fixed_order(choice) && balancing.balance != Balance::StickyWrites;
        let protocol = choice.protocol?;
        let connectivity = |selected: Selected| self.servers[selected.server].connectivity(protocol, now);
        let in_turn = match connectivity(unready) {
            Connectivity::Idle => unready,
            _ => self.select(balancing, choice, Some(Connectivity::Idle), now)?,
        };
        if connectivity(in_turn) == Connectivity::Ready {
            return Some((in_turn, None));
        }
        let ready = self.select(balancing, choice, Some(Connectivity::Ready), now)?;
        Some((ready, is_balanced.then_some(self.servers[in_turn.server].id)))
    }

    /// Counts an attempt at the selected server, and returns that server.
    fn take(&mut self, selected: Selected, balance: Balance, choice: Choice<'_>, now: Instant) -> &mut ListedServer {
        let Selected { server: mut at, turn_of } = selected;
        self.count_attempt(at, choice.method, now);
        // A leader-only call does not advance the round robin, which would otherwise skip the leader for the calls that any server can
        // take.
        if let Some(at) = turn_of.filter(|_| !choice.needs_leader) {
            self.servers[at].turn.take(&mut self.clock);
            self.count_inherited_turn(at);
        }
        if choice.key.is_none() && balance == Balance::StickyWrites {
            // Calls that stick to one server use the first of the list. Move the chosen server there if they have no server yet, or if
            // theirs has a failed dial, is not serving, is cut off from the Raft leader or has the weight 0. One that is only late to
            // answer a ping stays first, so the calls return to it.
            let first = &self.servers[0];
            let has_no_server =
                choice.protocol.is_some() && (self.sticky != Some(first.id) || first.health.dial_pause.is_some());
            if has_no_server || !first.is_serving(choice.method) || first.is_behind || first.turn.weight == 0 {
                self.active().rotate_left(std::mem::take(&mut at));
            } else if at > 1 && choice.protocol.is_some() {
                // The first server is skipped for the moment. Put its stand-in second, so that calls stay with it even if others connect
                // later.
                self.servers[1..=std::mem::replace(&mut at, 1)].rotate_right(1);
            }
            self.sticky = Some(self.servers[0].id);
        }
        &mut self.servers[at]
    }
}

impl ListedServer {
    /// Returns true if this call has just failed to reach the server. The call can then avoid the server before its circuit breaker opens.
    fn was_unreachable(&self, choice: Choice<'_>) -> bool {
        self.health.failures > 0 && choice.avoid.contains(&self.id)
    }

    /// Returns true if the call would have to wait for this server's dial.
    fn needs_dial(&self, choice: Choice<'_>) -> bool {
        choice.protocol.is_some_and(|protocol| !self.is_ready(protocol))
    }

    /// Returns true if the call should skip this server because its last dial has failed. See [`Reachability::Failed`].
    fn has_failed_dial(&self, choice: Choice<'_>, now: Instant) -> bool {
        let Some(pause) = &self.health.dial_pause else { return false };
        let was_awaited = choice.waits_since.is_some_and(|since| since <= pause.start);
        (now < pause.end || was_awaited) && choice.protocol.is_none_or(|protocol| !self.is_ready(protocol))
    }

    fn reachability(&self, choice: Choice<'_>, now: Instant) -> Reachability {
        let is_excused = choice.ignores_suspicion && self.is_merely_suspected() && !self.needs_dial(choice);
        let may_be_left_out = (choice.has_breaker || self.health.is_suspected) && !is_excused;
        let is_usable = !may_be_left_out || (!self.is_replaced && self.health.is_usable(now));
        // A refused connection is cheap, so a call gets one attempt even if all servers have been refusing connections. The first call
        // after the datacenter recovers then succeeds.
        let is_down = || {
            let is_tried = choice.avoid.contains(&self.id);
            let is_refused = self.health.refuses() && (is_tried || !is_usable && !choice.avoid.is_empty());
            is_refused || self.is_replaced || !is_usable && self.health.is_silent(self.has_failed)
        };
        match is_usable {
            _ if choice.exclude.contains(&self.id) || choice.fails_fast && is_down() => Reachability::Down,
            _ if choice.skips_suspected && self.health.is_suspected => Reachability::Down,
            _ if choice.waits_out_silence && self.was_unreachable(choice) => Reachability::LeftOut,
            _ if self.health.dial_pause.is_some() && self.has_failed_dial(choice, now) => Reachability::Failed,
            true => Reachability::Reachable,
            false if self.is_merely_suspected() => Reachability::Suspected,
            false if !self.health.is_suspected && self.health.refuses() && self.needs_dial(choice) => {
                Reachability::Refused
            }
            false => Reachability::LeftOut,
        }
    }

    fn as_candidate(&self, position: usize, now: Instant) -> Candidate<'_> {
        let Self { id, identity, server, turn, load, .. } = self;
        Candidate { position, number: id.0, identity: *identity, address: &server.address, turn, load, now }
    }
}

/// Wraps a function or a balancer that the user has supplied, to give it a `Debug` implementation.
pub(super) struct UserCode<T: ?Sized>(pub(super) Arc<T>);

impl<T: ?Sized> std::fmt::Debug for UserCode<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("UserCode")
    }
}
