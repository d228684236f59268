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

use super::{Area, Directory, Listed, Misfit, Peer, SERVERS_MAX, ServerId, ServerList, subset};
use crate::{
    picker::{Priority, RoundRobinState, Split},
    routes::{RequestHead, RouteAction, SplitGroup, SplitHeaders},
};

/// The traffic splits of the directory's own datacenter. There are none if the datacenter has a single plain list of servers.
#[derive(Debug, Default)]
pub(super) struct Splits {
    pub(super) all: Vec<SplitState>,
    /// For each group of splits, the virtual clock of the weighted round robin among its splits.
    pub(super) clocks: Vec<u128>,
    /// A fixed random number, a fraction of 2^64, that selects the failover priority for all sticky calls of this client. Sticky calls all
    /// go to one server.
    pub(super) sticky_point: u64,
}

#[derive(Debug, Default)]
pub(super) struct SplitState {
    pub(super) turn: RoundRobinState,
    /// The number, a fraction of 2^64, that selected the failover priority for this split's latest load-balanced call.
    pub(super) point: u64,
    /// If set, the split never hands its calls to other splits, and fails them with this error while it has no servers. See
    /// [`Split::keeping_share`].
    pub(super) error_when_empty: Option<Arc<str>>,
    pub(super) headers: Option<Arc<SplitHeaders>>,
    group: Option<SplitGroup>,
    pub(super) has_had_call: bool,
}

impl SplitState {
    /// Returns true if this client sends calls to the split. A split behind a route counts only after its first call, because the client
    /// may never use that route.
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
    /// Replaces the servers of a datacenter. A server that stays keeps its entry, with its health and load, even if it moves to another
    /// split or priority.
    pub(crate) fn replace(&mut self, datacenter: &str, splits: &[Split<ServerMeta>], now: Instant) -> Replaced {
        let lists = self.datacenters.remove(datacenter).unwrap_or_default();
        let (mut lists, other_areas): (Vec<_>, Vec<_>) = lists.into_iter().partition(|list| list.area == Area::Lan);
        let priorities: Vec<_> = (splits.iter().enumerate())
            .flat_map(|(at, split)| split.priorities.iter().map(move |priority| (at, priority)))
            .collect();

        // Take out only the entries that a list does not need any more, as spares for the other lists. So a server that is in several
        // priorities keeps the same entry in each.
        let mut spare: HashMap<String, Vec<Listed>> = HashMap::new();
        for (at, list) in lists.iter_mut().enumerate() {
            let servers = priorities.get(at).into_iter().flat_map(|(_, priority)| &priority.servers);
            let names: HashSet<_> = servers.map(|(server, _)| &server.name).collect();
            for listed in list.servers.extract_if(.., |listed| !names.contains(&listed.server.name)) {
                spare.entry(listed.server.name.clone()).or_default().push(listed);
            }
        }
        // The first list holds the retry budget, so it stays even if there are no servers.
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

    /// Fills a list with the servers of a priority, and sets their weights and their order. Entries in `spare` are reused for servers that
    /// come from another list.
    fn fill(
        &mut self,
        list: &mut ServerList,
        priority: &Priority<ServerMeta>,
        spare: &mut HashMap<String, Vec<Listed>>,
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
                // Reset the round-robin position, because it refers to the virtual clock of the server's previous list.
                list.servers.push(Listed { turn: RoundRobinState::default(), ..spare.get_mut(&server.name)?.pop()? });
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

        // Shuffle, so that different clients send their sticky calls to different servers. The server that already has this client's sticky
        // calls stays first.
        let keeps_list_order = self.balance.is_none() || self.has_fixed_order();
        if !keeps_list_order && list.servers.len() > SERVERS_MAX {
            subset::put_first(&mut places, *self.subset_seed.get_or_insert_with(|| self.random.u64(..)));
        }
        let kept =
            list.sticky.filter(|id| !keeps_list_order && list.servers.first().is_some_and(|first| first.id == *id));
        let place_of = |listed: &Listed| places.get(&*listed.server.name).copied().unwrap_or_default();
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
                // Reset the round-robin position, because it refers to the virtual clock of the split's previous group.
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

    /// Returns the error that a split's calls get while it lists no server. Only a split that never hands its calls to other splits has
    /// one.
    pub(crate) fn error_of_split(&self, split: Option<usize>) -> Option<Arc<str>> {
        self.splits.all.get(split?)?.error_when_empty.clone()
    }
}
