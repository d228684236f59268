//! What the router reports and asks while calls are in flight: suspicion, alternatives, the retry budget, and whole lists.
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use proconsul_members::ServerMeta;
use proconsul_types::ColdSort;

use super::{Directory, Listed, Misfit, Pick, RetryBudget};
use crate::{
    Area, Balance, Peer, ServerId,
    picker::{Choice, Fitness},
};

/// Time between two health checks of a server that is in use, or that is not serving.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(900);

impl Directory {
    /// Returns the record of an attempt's server, unless that server has left its list.
    pub(crate) fn listed(&mut self, pick: &Pick) -> Option<&mut Listed> {
        self.list_of(pick)?.by_id(pick.id)
    }

    /// Steers new calls away from a server until it responds. It keeps its place in the list. Returns true if it was not left out before.
    pub(crate) fn suspect(&mut self, pick: &Pick, now: Instant) -> bool {
        let Some(list) = self.list_of(pick) else { return false };
        let is_new = list.by_id(pick.id).is_some_and(|listed| listed.health.suspect(now));
        if is_new {
            list.mark_behind();
        }
        is_new
    }

    /// Returns the fitness of the best server that a call could go to.
    pub(crate) fn alternative(&mut self, datacenter: &str, choice: Choice<'_>, now: Instant) -> Fitness {
        self.best_fitness(datacenter, choice, now).unwrap_or(Fitness::Down)
    }

    pub(crate) fn has_fixed_order(&self) -> bool {
        self.balance == Some(Balance::FirstListed)
    }

    /// Returns true if streams or blocking queries wait at a suspected server that is not the only one of its list.
    pub(crate) fn has_stalled_streams(&self) -> bool {
        let lists = self.datacenters.values().flatten().filter(|list| list.servers.len() > 1);
        lists.flat_map(|list| &list.servers).any(|listed| listed.usage.waiting > 0 && listed.health.is_suspected)
    }

    /// Returns true if a server is suspected although gossip has not lost it.
    pub(crate) fn has_silent_server(&self) -> bool {
        let mut servers = self.datacenters.values().flatten().flat_map(|list| &list.servers);
        servers.any(|listed| listed.health.is_suspected && !listed.has_failed)
    }

    pub(crate) fn budget(&mut self, datacenter: &str) -> Option<&mut RetryBudget> {
        Some(&mut self.datacenters.get_mut(datacenter)?.first_mut()?.budget)
    }

    /// Returns the servers of a datacenter in an area.
    pub(crate) fn servers(&mut self, area: Area, datacenter: &str) -> impl Iterator<Item = (&str, ServerId)> {
        let servers = self.list_if_known(area, datacenter).into_iter().flat_map(|list| &list.servers);
        servers.map(|listed| (listed.server.name.as_str(), listed.id))
    }

    /// Replaces the servers of a datacenter. Returns the servers that have gone, and whether a server is new.
    pub(crate) fn replace(
        &mut self,
        datacenter: &str,
        servers: &[ServerMeta],
        now: Instant,
        misfit: impl Fn(&str, Option<Misfit>),
    ) -> (Vec<(Arc<Peer>, ServerId)>, bool) {
        let places: HashMap<&str, usize> = servers.iter().map(|server| &*server.name).zip(0..).collect();
        let mut is_known = vec![false; servers.len()];
        let mut gone = Vec::new();
        for listed in self.list_if_known(Area::Lan, datacenter).into_iter().flat_map(|list| &list.servers) {
            match places.get(&*listed.server.name) {
                Some(at) => is_known[*at] = servers[*at] == listed.server && !listed.has_failed,
                None => gone.push((listed.server.name.clone(), listed.id)),
            }
        }
        let gone =
            gone.iter().filter_map(|(name, id)| Some((self.remove(Area::Lan, datacenter, name)?, *id))).collect();
        for (server, _) in servers.iter().zip(&is_known).filter(|(_, is_known)| !**is_known) {
            misfit(&server.name, self.upsert(Area::Lan, server.clone(), now));
        }

        // A random order spreads the sticky calls of many clients.
        let is_ordered = self.balance.is_none() || self.has_fixed_order();
        let mut random = self.random.fork();
        if let Some(list) = self.list_if_known(Area::Lan, datacenter) {
            let kept =
                list.sticky.filter(|id| !is_ordered && list.servers.first().is_some_and(|first| first.id == *id));
            list.servers
                .cold_sort_by_key(|listed| (Some(listed.id) != kept, places.get(&*listed.server.name).copied()));
            if !is_ordered {
                random.shuffle(&mut list.active()[usize::from(kept.is_some())..]);
            }
        }
        (gone, is_known.contains(&false))
    }

    /// Sets the weights of a list. A server with a new weight starts at a random point of its stride, so that even the first calls of many
    /// clients are spread by weight.
    pub(crate) fn weigh(&mut self, datacenter: &str, weight_of: impl Fn(&ServerMeta) -> u32) {
        let mut random = self.random.fork();
        let Some(list) = self.list_if_known(Area::Lan, datacenter) else { return };
        for Listed { server, turn, .. } in &mut list.servers {
            let weight = weight_of(server);
            if weight != turn.weight || turn.due == 0 {
                turn.weight = weight;
                turn.due = list.clock + random.u128(1..=turn.stride());
            }
        }
    }

    /// Chooses the servers whose health check is due. The only server of a list is never checked.
    pub(crate) fn health_checks(&mut self, can_check: impl Fn(&Arc<Peer>) -> bool, now: Instant) -> Vec<Pick> {
        let mut due = Vec::new();
        for list in self.datacenters.values_mut().flatten().filter(|list| list.servers.len() > 1) {
            for listed in &mut list.servers {
                let is_due = !listed.health.is_left_out() && listed.usage.next_check.is_none_or(|next| next <= now);
                let is_avoided = listed.is_not_serving || !listed.services_not_serving.is_empty();
                if is_due && (is_avoided || listed.usage.is_recent && can_check(&listed.peer)) {
                    listed.usage.is_recent = false;
                    listed.usage.next_check = Some(now + HEALTH_CHECK_INTERVAL);
                    due.push(Pick::new(list.area, listed, now));
                }
            }
        }
        due
    }
}
