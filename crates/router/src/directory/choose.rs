//! Chooses the server for an attempt, by running the [picker](crate::picker)'s four stages over the directory's server lists.
use std::{sync::Arc, time::Instant};

use fastrand::Rng;

use super::{
    Directory, Listed, NoRoute, Pick, SERVERS_MAX, ServerId, ServerList,
    connectivity::{Connectivity, DialScope, Protocol, Unready},
    faults::SelectionMode,
};
use crate::picker::{
    Balance, Balancer, Candidate, Fitness, Order, balancer,
    health::{Condition, Reachability},
    priority::{self, Capacity},
    split::{self, Readiness},
};

/// 2^64 divided by the golden ratio. Each call advances by this step the number that selects its failover priority.
///
/// The multiples of this step cover `u64` evenly, so even a few calls are divided according to the priorities' shares.
const GOLDEN_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// Number of low bits that are dropped from the `u64` that selects a call's failover priority, so that the call can store it as a `u16` for
/// its retries.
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
    /// A server counts as healthy if its only defect is an overdue ping or dial.
    pub(crate) ignores_suspicion: bool,
    /// The call is an ordered write. It goes to the first server, healthy or not, unless it has failed there and no earlier write pins the
    /// list to that server.
    pub(crate) keeps_first_server: bool,
    /// Prefer an unresponsive server to the servers that this call has failed to reach, which are dialled too rarely for their circuit
    /// breakers to open.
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
    /// The [number](Directory::last_point) that selected the failover priority of the call's first attempt. Retries reuse it.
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
    /// Servers with an overdue ping or dial must not get this attempt.
    pub(crate) skips_suspected: bool,
    /// If set, the call needs a server that is already connected with this protocol. If `None`, each attempt dials by itself.
    pub(crate) protocol: Option<Protocol>,
    /// When the call began to wait for a connected server. A server whose dial has failed since then is not waited for again.
    pub(crate) waits_since: Option<Instant>,
    /// The directory's rule for choosing a server. The directory, and not the caller, fills in this field and the next two.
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
                    // A custom balancer might not accept whichever server connects first, so the call waits for the balancer's choice.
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
        // The call waits for the servers of its own priority. Only if none is usable does it take the first server to connect in its
        // route's group of splits, or in its own split if that split never hands over its calls.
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

    /// Returns the split that the call was assigned to, if that split is still usable and belongs to the call's route.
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

    /// Returns the number, a fraction of 2^64, that selects a call's failover priority. The priorities' shares divide the range of this
    /// "point" among them.
    ///
    /// Calls with the same key, and a client's sticky calls, always get the same point, so they do not alternate between a target and its
    /// failover.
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

    /// Returns the high bits of the number (the "point") that selected the failover priority of a split's latest call. That call reuses the
    /// number for its retries.
    ///
    /// If retries drew new points, the sequence would advance further after a failing priority, which would distort the priorities' shares.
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
        // Consul uses the first area that is online and has a server.
        Order::Consul => rated.next(),
        Order::Balanced => rated.min_by_key(|(_, fitness)| *fitness),
    }
}

/// Returns the balancing policy for one call. A result of `StickyWrites` means that this call is sticky, whether or not it is a write.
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
    /// Counts this priority's usable servers. A server at which the call has failed is not counted, so that a retry can fail over.
    pub(super) fn capacity(&self, choice: Choice<'_>, now: Instant) -> Capacity {
        let rated = self.rated(Choice { answered: &[], ..choice }, now);
        let unusable = rated.filter(|(_, fitness)| !fitness.is_usable() || !fitness.is_untried()).count();
        // A client uses only a subset of a very long list, so extrapolate from that subset to the whole list.
        let used = self.candidates(choice).len();
        let usable = ((used - unusable) * self.servers.len()).checked_div(used).unwrap_or(0);
        Capacity { usable, all: self.servers.len().saturating_add(self.unhealthy) }
    }

    /// Returns the servers that a call may go to: this client's subset, or the whole list if all clients must choose alike.
    fn candidates(&self, choice: Choice<'_>) -> &[Listed] {
        match self.servers.len() > SERVERS_MAX && !self.has_fixed_order(choice) {
            true => &self.servers[..SERVERS_MAX],
            false => &self.servers,
        }
    }

    /// Returns true if the call has a key or the policy is `FirstListed`. Only the servers' health, never their load, changes such a
    /// choice.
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
        let fitness_of = move |listed: &Listed| {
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

    /// Returns the best health rank in the list. The search stops at the first healthy, untried server.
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
        let stays_at = |first: &Listed| !first.is_replaced && (self.is_pinned() || !choice.avoid.contains(&first.id));
        let is_only = self.servers.len() == 1 && worst.is_none();
        if is_only || choice.keeps_first_server && self.servers.first().is_some_and(stays_at) {
            return Some(Selected { server: 0, turn_of: None });
        }
        let mut turn_of = None;
        let positions = self.fittest(*fitness, choice, worst, now);
        let mut servers = positions.clone().map(|at| self.servers[at].as_candidate(at, now));
        let server = match (choice.key, *balance, *own_balancer) {
            // All candidates are failing, so take the server whose next probe is due first.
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

    /// Chooses a connected server because the balancer's choice is not connected. Also returns the skipped idle server that should be
    /// dialled.
    ///
    /// A server keeps its round-robin turn until it is connected. So while it is connecting, the next idle server in the round is dialled.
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
    fn take(&mut self, selected: Selected, balance: Balance, choice: Choice<'_>, now: Instant) -> &mut Listed {
        let Selected { server: mut at, turn_of } = selected;
        self.count_attempt(at, choice.method, now);
        // A call that must go to the leader does not use up the leader's round-robin turn. Otherwise round robin would skip the leader for
        // the calls of other methods.
        if let Some(at) = turn_of.filter(|_| !choice.needs_leader) {
            self.servers[at].turn.take(&mut self.clock);
            self.count_inherited_turn(at);
        }
        if choice.key.is_none() && balance == Balance::StickyWrites {
            // The chosen server becomes first if sticky calls have no server yet, or if their server has a failed dial, is not serving,
            // lacks the leader or has the weight 0. A server that is only suspected stays first, so the calls return to it.
            let first = &self.servers[0];
            let has_no_server =
                choice.protocol.is_some() && (self.sticky != Some(first.id) || first.health.dial_pause.is_some());
            if has_no_server || !first.is_serving(choice.method) || first.is_behind || first.turn.weight == 0 {
                self.active().rotate_left(std::mem::take(&mut at));
            } else if at > 1 && choice.protocol.is_some() {
                // Move the substitute to the second position, so that it keeps the calls even if a server before it connects later.
                self.servers[1..=std::mem::replace(&mut at, 1)].rotate_right(1);
            }
            self.sticky = Some(self.servers[0].id);
        }
        &mut self.servers[at]
    }
}

impl Listed {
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
