//! What the router reports and asks while calls are in flight: suspicion, alternatives, the retry budget, and whole lists.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proconsul_members::ServerMeta;
use proconsul_types::ColdSort;

use super::{Directory, Pick, best_list};
use crate::{
    Area, Balance, Peer, ServerId,
    budget::RetryBudget,
    server_list::{Choice, Fitness, Listed},
};

/// Time between two health checks of a server that is in use, or that is not serving.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(900);

impl Directory {
    /// Returns the record of an attempt's server, unless that server has left its list.
    pub(crate) fn listed(&mut self, pick: &Pick) -> Option<&mut Listed> {
        self.list_of(pick)?.by_id(pick.id)
    }

    /// Steers new calls away from a server until it responds. Returns true if it was not left out before.
    pub(crate) fn suspect(&mut self, pick: &Pick, now: Instant) -> bool {
        let Some(list) = self.list_of(pick) else { return false };
        let is_new = list.by_id(pick.id).is_some_and(|listed| listed.health.suspect(now));
        if is_new {
            list.cycle(pick.id);
            list.mark_behind();
        }
        is_new
    }

    /// Moves a server to the front of its list.
    pub(crate) fn prefer(&mut self, pick: &Pick) {
        if let Some(list) = self.list_of(pick)
            && let Some(at) = list.servers.iter().position(|listed| listed.id == pick.id)
        {
            list.servers.rotate_left(at);
        }
    }

    /// Returns the fitness of the best server that a call could go to.
    pub(crate) fn alternative(&mut self, datacenter: &str, choice: Choice<'_>, now: Instant) -> Fitness {
        let wanted = self.wanted(datacenter, choice, now);
        let best = self.datacenters.get_mut(datacenter).and_then(|lists| best_list(lists, wanted));
        best.map_or(Fitness::Down, |(fitness, _)| fitness)
    }

    pub(crate) fn budget(&mut self, datacenter: &str) -> Option<&mut RetryBudget> {
        Some(&mut self.datacenters.get_mut(datacenter)?.first_mut()?.budget)
    }

    /// Returns the servers of a datacenter in an area.
    pub(crate) fn servers(&mut self, area: Area, datacenter: &str) -> impl Iterator<Item = (&str, ServerId)> {
        let servers = self.list_if_known(area, datacenter).into_iter().flat_map(|list| &list.servers);
        servers.map(|listed| (listed.server.name.as_str(), listed.id))
    }

    /// Orders a list whose servers have been replaced by `servers`. A random order spreads the sticky calls of many clients.
    pub(crate) fn arrange(&mut self, datacenter: &str, servers: &[ServerMeta]) {
        let is_ordered = self.balance.is_none_or(|balance| balance == Balance::FirstListed);
        let mut random = self.random.fork();
        let Some(list) = self.list_if_known(Area::Lan, datacenter) else { return };
        if is_ordered {
            list.servers.cold_sort_by_key(|listed| servers.iter().position(|server| server.name == listed.server.name));
        } else {
            let keeps_first = list.servers.first().is_some_and(|first| Some(first.id) == list.sticky);
            random.shuffle(&mut list.servers[usize::from(keeps_first)..]);
        }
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
