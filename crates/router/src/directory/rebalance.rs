//! New random orders of the server lists, so that the same servers do not stay first for ever.
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use fastrand::Rng;

use super::{Directory, Pick};
use crate::{
    Area, NoRoute, ServerId,
    directory::{Listed, ServerList},
};

/// Least time between two rebalances of a list.
const DELAY_MIN: Duration = Duration::from_secs(120);
/// Random time on top of that.
const JITTER: Duration = Duration::from_secs(60);
/// Time for each member of the area, divided by the number of servers: it bounds the reconnections that a server of a large area gets.
const DELAY_PER_MEMBER: Duration = Duration::from_micros(15_625);

/// Server list in a new random order. Its servers are to be pinged one after the other, until one answers.
#[derive(Debug)]
pub struct Rebalance {
    /// Area of the list.
    pub area: Area,
    /// Datacenter of the list.
    pub datacenter: Arc<str>,
    /// Its servers, for [`Directory::pick_server`].
    pub servers: Vec<ServerId>,
}

/// Time until the next rebalance of a list with so many servers, in an area with so many members: 2 to 3 minutes, longer in large areas.
fn rebalance_delay(servers: usize, members: usize, random: &mut Rng) -> Duration {
    let floor = DELAY_MIN + Duration::from_nanos(random.u64(..JITTER.as_nanos() as u64));
    let scaled = (members as u128 * DELAY_PER_MEMBER.as_nanos()).checked_div(servers as u128);
    floor.max(Duration::from_nanos(scaled.unwrap_or_default().try_into().unwrap_or(u64::MAX)))
}

impl Directory {
    /// Returns the lists whose time has come. Tell [`rebalanced`](Self::rebalanced) which server answered a ping.
    pub fn rebalances(&mut self, now: Instant) -> Vec<Rebalance> {
        let mut due = Vec::new();
        for (datacenter, lists) in &mut self.datacenters {
            for list in lists {
                let is_due = list.rebalance_at.is_some_and(|at| at <= now);
                if is_due || list.rebalance_at.is_none() {
                    list.rebalance_at = Some(now + DELAY_MIN);
                }
                if is_due && !list.servers.is_empty() {
                    let mut servers: Vec<ServerId> = list.servers.iter().map(|listed| listed.id).collect();
                    self.random.shuffle(&mut servers);
                    due.push(Rebalance { area: list.area, datacenter: Arc::clone(datacenter), servers });
                }
            }
        }
        due
    }

    /// Takes the new order of a list. `answered`: position of the first server that answered a ping; it becomes the first. Without one the
    /// list is as it was, and offline.
    pub fn rebalanced(&mut self, rebalance: &Rebalance, answered: Option<usize>, now: Instant) {
        let members = self.members.get(&rebalance.area).copied().unwrap_or_default();
        let Some(lists) = self.datacenters.get_mut(&rebalance.datacenter) else { return };
        let Some(list) = lists.iter_mut().find(|list| list.area == rebalance.area) else { return };
        list.rebalance_at = Some(now + rebalance_delay(list.servers.len(), members, &mut self.random));
        list.is_offline = answered.is_none();
        if let Some(first) = answered.filter(|_| !list.is_pinned()) {
            list.reorder(&rebalance.servers, first);
        }
    }

    /// Chooses this server, if it is still there.
    pub fn pick_server(&mut self, datacenter: &str, id: ServerId, now: Instant) -> Option<Pick> {
        let (area, listed) = listed(self.datacenters.get_mut(datacenter)?).find(|(_, listed)| listed.id == id)?;
        Some(Pick::new(area, listed, now))
    }

    /// Chooses the server at this address, for example the leader.
    ///
    /// # Errors
    /// The datacenter is unknown, or has no such server.
    pub(crate) fn pick_at(&mut self, datacenter: &str, address: SocketAddr, now: Instant) -> Result<Pick, NoRoute> {
        let lists = self.datacenters.get_mut(datacenter).ok_or(NoRoute::NoPath)?;
        let found = listed(lists).find(|(_, listed)| listed.peer.address == address);
        found.map(|(area, listed)| Pick::new(area, listed, now)).ok_or(NoRoute::NoServer)
    }

    /// Chooses every server that is left out and whose next trial is due. They are to be pinged.
    pub fn trials(&mut self, now: Instant) -> Vec<Pick> {
        let servers = listed(self.datacenters.values_mut().flatten());
        let servers = servers.filter(|(_, listed)| self.has_breaker || listed.health.is_suspected);
        let is_due = |at: Instant| at <= now;
        let due = servers.filter(|(_, listed)| !listed.is_replaced && listed.health.trial_at().is_some_and(is_due));
        due.map(|(area, listed)| Pick::new(area, listed, now)).collect()
    }
}

/// Servers of these lists, each with its area.
fn listed<'l>(lists: impl IntoIterator<Item = &'l mut ServerList>) -> impl Iterator<Item = (Area, &'l mut Listed)> {
    lists.into_iter().flat_map(|list| {
        let area = list.area;
        list.servers.iter_mut().map(move |listed| (area, listed))
    })
}

impl ServerList {
    /// Sorts the servers as in `order`, beginning with the one at `first`. Servers that are not in it come last.
    fn reorder(&mut self, order: &[ServerId], first: usize) {
        // The first one has left since it answered: the list stays as it is.
        if order.get(first).is_none_or(|id| self.by_id(*id).is_none()) {
            return;
        }
        let place = |id: ServerId| {
            let at = order.iter().position(|other| *other == id);
            at.map_or(usize::MAX, |at| (at + order.len() - first) % order.len())
        };
        self.servers.sort_by_key(|listed| place(listed.id));
        self.skip_failing_servers();
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::PathBuf};

    use serde_json::Value;

    use super::*;

    #[test]
    fn lists_are_rebalanced_at_the_times_of_consul() {
        let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/router.jsonl");
        let text = fs::read_to_string(path).expect("the recordings are part of the repository");
        let facts = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("a fact a line"));
        let mut random = Rng::with_seed(7);
        let mut compared = 0;
        for fact in facts.filter(|fact| fact["kind"] == "rebalance") {
            let number = |name: &str| fact[name].as_u64().expect("a number");
            let scaled = Duration::from_nanos(number("scaled_ns"));
            let floors = Duration::from_nanos(number("floor_ns_min"))..Duration::from_nanos(number("floor_ns_below"));
            let (servers, members) = (number("servers") as usize, number("nodes") as usize);
            for _ in 0..1000 {
                let delay = rebalance_delay(servers, members, &mut random);
                let is_floor = floors.contains(&delay) && delay >= scaled;
                assert!(is_floor || (delay == scaled && scaled > floors.start), "{delay:?}: {fact}");
            }
            compared += 1;
        }
        assert_eq!(compared, 14);
    }
}
