//! Applies a new set of servers to a service, and holds the state of the service's traffic splits. A split is a weighted share of the
//! calls, such as a canary.
//!
//! Each priority of each split is a separate [`ServerList`], just as it is a separate cluster in Envoy. So outlier detection, round robin
//! and sticky calls work within one priority, and need not know about splits. A server that is in several priorities has an entry in each
//! list.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Instant,
};

use proconsul_members::ServerMeta;

use super::{Area, Directory, ListedServer, Misfit, Peer, SERVERS_MAX, ServerId, ServerList, subset};
use crate::{
    picker::{Priority, RoundRobinState, Split},
    routes::{RequestHead, RouteAction, SplitGroup, SplitHeaders},
};

/// How the calls to the local datacenter are divided into traffic splits (weighted shares, such as a canary). There are no splits if the
/// datacenter has a single plain list of servers.
#[derive(Debug, Default)]
pub(super) struct Splits {
    pub(super) all: Vec<SplitState>,
    /// For each route destination, the current time of the stride scheduler (a weighted round robin) that divides the destination's calls
    /// among its traffic splits.
    pub(super) clocks: Vec<u128>,
    /// A fixed random number, a fraction of 2^64, that decides between the primary servers and each set of failover servers.
    ///
    /// It is used for the calls that must all go to one server, so that they all decide alike.
    pub(super) sticky_point: u64,
}

#[derive(Debug, Default)]
pub(super) struct SplitState {
    pub(super) turn: RoundRobinState,
    /// The number that decided whether this traffic split's latest load-balanced call went to its primary servers or to failover servers.
    ///
    /// It is a fraction of 2^64, which selects a position along their shares of the calls.
    pub(super) point: u64,
    /// If set, this traffic split does not fail over to other splits, and its calls fail with this error while it has no servers. See
    /// [`Split::keeping_share`].
    pub(super) error_when_empty: Option<Arc<str>>,
    pub(super) headers: Option<Arc<SplitHeaders>>,
    group: Option<SplitGroup>,
    pub(super) has_had_call: bool,
}

impl SplitState {
    /// Returns true if this client sends calls to this traffic split.
    ///
    /// If the service has routing rules, a split counts only after its first call, because the client's requests may never match the rule
    /// that leads to it.
    pub(super) fn gets_calls(&self) -> bool {
        self.turn.weight > 0 && (self.group.is_none() || self.has_had_call)
    }
}

impl Splits {
    /// Returns the index of the group (the route destination) that a traffic split belongs to. Without routing rules, all splits are in
    /// group 0.
    pub(super) fn group_of(&self, split: usize) -> usize {
        self.all.get(split).map_or(0, |split| number_of(split.group.as_ref()))
    }
}

fn number_of(group: Option<&SplitGroup>) -> usize {
    group.map_or(0, |group| group.number)
}

/// The changes that result from replacing a datacenter's servers.
#[derive(Debug, Default)]
pub(crate) struct Replaced {
    /// The IDs of the list entries that were removed. The same server may still be in another list.
    pub(crate) removed: Vec<ServerId>,
    /// The servers that are not in any list after the replacement.
    pub(crate) gone: Vec<Arc<Peer>>,
    pub(crate) has_new_server: bool,
    pub(crate) misfits: Vec<(String, Misfit)>,
}

impl Directory {
    /// Replaces the servers of a datacenter. A server that stays keeps its recorded health and load, even if it moves to another traffic
    /// split or failover priority.
    pub(crate) fn replace(&mut self, datacenter: &str, splits: &[Split<ServerMeta>], now: Instant) -> Replaced {
        let lists = self.datacenters.remove(datacenter).unwrap_or_default();
        let (mut lists, other_areas): (Vec<_>, Vec<_>) = lists.into_iter().partition(|list| list.area == Area::Lan);
        let priorities: Vec<_> = (splits.iter().enumerate())
            .flat_map(|(at, split)| split.priorities.iter().map(move |priority| (at, priority)))
            .collect();

        // There is one server list for each failover priority. Move the servers that have left a list into `spare`, so that another list
        // can take them over with their health and load. All others stay in place, so a server that is in several lists keeps its state in
        // each.
        let mut spare: HashMap<String, Vec<ListedServer>> = HashMap::new();
        for (at, list) in lists.iter_mut().enumerate() {
            let servers = priorities.get(at).into_iter().flat_map(|(_, priority)| &priority.servers);
            let names: HashSet<_> = servers.map(|(server, _)| &server.name).collect();
            for listed in list.servers.extract_if(.., |listed| !names.contains(&listed.server.name)) {
                spare.entry(listed.server.name.clone()).or_default().push(listed);
            }
        }
        // Keep at least one server list even if there are no servers, because the datacenter's retry budget is stored in its first list.
        lists.resize_with(priorities.len().max(1), || ServerList::new(Area::Lan, self.balance, self.keeps_write_order));
        let mut replaced = Replaced::default();
        for (list, (split, priority)) in lists.iter_mut().zip(&priorities) {
            list.split = *split;
            self.fill(list, priority, &mut spare, &mut replaced, now);
        }

        let names: HashSet<_> = lists.iter().flat_map(|list| &list.servers).map(|listed| &listed.server.name).collect();
        for listed in spare.into_values().flatten() {
            replaced.removed.push(listed.id);
            replaced.gone.extend((!names.contains(&listed.server.name)).then_some(listed.peer));
        }
        // Sort, because a hash map's iteration order would make a seeded run nondeterministic.
        replaced.removed.sort_by_key(|id| *id);
        replaced.gone.sort_by_key(|peer| peer.address);
        if *datacenter == *self.datacenter {
            self.set_splits(splits);
        } else {
            lists.clear();
        }
        lists.extend(other_areas);
        if !lists.is_empty() {
            self.datacenters.insert(datacenter.into(), lists);
        }
        replaced
    }

    /// Fills `list` with the servers of one failover priority, and sets their weights and their order.
    ///
    /// `spare` holds, by name, the state of servers that have left other lists. A server that moves here from such a list keeps that state.
    fn fill(
        &mut self,
        list: &mut ServerList,
        priority: &Priority<ServerMeta>,
        spare: &mut HashMap<String, Vec<ListedServer>>,
        replaced: &mut Replaced,
        now: Instant,
    ) {
        let known: HashMap<_, _> = list.servers.iter().map(|listed| listed.server.name.clone()).zip(0..).collect();
        let mut places = subset::Places::new();
        list.servers.reserve_exact(priority.servers.len().saturating_sub(list.servers.len()));
        for (place, (server, weight)) in priority.servers.iter().enumerate() {
            if *places.entry(&*server.name).or_insert((place, *weight)) != (place, *weight) {
                continue;
            }
            let at: Option<usize> = known.get(&server.name).copied().or_else(|| {
                // This server comes from another list. Reset its place in the round robin, because each list runs a separate schedule.
                list.servers
                    .push(ListedServer { turn: RoundRobinState::default(), ..spare.get_mut(&server.name)?.pop()? });
                Some(list.servers.len() - 1)
            });
            if at.is_some_and(|at| list.servers[at].server == *server && !list.servers[at].has_failed) {
                continue;
            }
            let is_full = self.balance.is_none() && at.is_none() && list.servers.len() >= SERVERS_MAX;
            if let Some(misfit) = self.misfit_of(Area::Lan, server).or(is_full.then_some(Misfit::TooManyServers)) {
                self.note_misfit(Area::Lan, &server.name, misfit.clone());
                replaced.misfits.push((server.name.clone(), misfit));
                continue;
            }
            self.misfits.remove(&(Area::Lan, server.name.as_str().into()));
            list.put(at, server.clone(), self.new_id(), now);
            replaced.has_new_server = true;
        }
        list.unhealthy = priority.unhealthy;
        list.is_offline &= list.servers.is_empty();

        // Shuffle, because calls that are not load balanced go to the first server, and different clients should use different servers. A
        // server that already gets these calls from this client stays first.
        let keeps_list_order = self.balance.is_none() || self.has_fixed_order();
        if !keeps_list_order && list.servers.len() > SERVERS_MAX {
            subset::put_first(&mut places, *self.subset_seed.get_or_insert_with(|| self.random.u64(..)));
        }
        let kept =
            list.sticky.filter(|id| !keeps_list_order && list.servers.first().is_some_and(|first| first.id == *id));
        let place_of = |listed: &ListedServer| places.get(&*listed.server.name).copied().unwrap_or_default();
        list.servers.sort_by_key(|listed| (Some(listed.id) != kept, place_of(listed).0));
        if !keeps_list_order {
            subset::keep_ready_server(&mut list.servers);
            self.random.shuffle(&mut list.active()[usize::from(kept.is_some())..]);
        }
        for listed in &mut list.servers {
            listed.turn.weigh(place_of(listed).1, list.clock, &mut self.random);
        }
        list.mark_replaced();
        list.mark_behind();
    }

    fn set_splits(&mut self, splits: &[Split<ServerMeta>]) {
        let has_settings = |it: &Split<_>| it.error_when_empty.is_some() || it.headers.is_some() || it.group.is_some();
        let is_plain = matches!(splits, [only] if only.priorities.len() <= 1 && !has_settings(only));
        let Splits { all, clocks, sticky_point } = &mut self.splits;
        if all.is_empty() && !is_plain {
            *sticky_point = self.random.u64(..);
        }
        let count = if is_plain { 0 } else { splits.len() };
        all.resize_with(count, || SplitState { point: self.random.u64(..), ..SplitState::default() });
        for (state, split) in all.iter_mut().zip(splits) {
            let group = number_of(split.group.as_ref());
            clocks.resize(clocks.len().max(group + 1), 0);
            if group != number_of(state.group.as_ref()) {
                // This traffic split has moved to another route destination. Reset its place in the round robin, because each destination
                // runs a separate schedule.
                (state.turn, state.has_had_call) = (RoundRobinState::default(), false);
            }
            state.turn.weigh(split.weight, clocks[group], &mut self.random);
            state.group.clone_from(&split.group);
            state.error_when_empty.clone_from(&split.error_when_empty);
            state.headers.clone_from(&split.headers);
        }
    }

    /// Returns the action of the routing rule that matches a request, or `None` if the service has no routing rules.
    pub(crate) fn route<'a>(&self, head: impl FnOnce() -> RequestHead<'a>) -> Option<Arc<RouteAction>> {
        Some(self.splits.all.first()?.group.as_ref()?.table.select(head()))
    }

    /// Returns the error for calls to the traffic split with this index while it has no servers. Only a split that is configured not to
    /// fail over to other splits has such an error.
    pub(crate) fn error_of_split(&self, split: Option<usize>) -> Option<Arc<str>> {
        self.splits.all.get(split?)?.error_when_empty.clone()
    }
}
