//! Periodically shuffles the server lists, so that the same servers do not stay first for ever.
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use fastrand::Rng;

use super::{Directory, Pick};
use crate::{
    Area, NoRoute, ServerId,
    directory::{ListedServer, ServerList},
};

/// Minimum time between two rebalances of a server list. A rebalance shuffles the list, so that calls move to another server.
const DELAY_MIN: Duration = Duration::from_secs(120);
/// Maximum random time that is added to `DELAY_MIN`.
const JITTER: Duration = Duration::from_secs(60);
/// The delay between two shuffles of a server list is at least this time multiplied by the number of gossip members per server.
///
/// This limits the rate at which the clients of a large cluster reconnect to each server.
const DELAY_PER_MEMBER: Duration = Duration::from_micros(15_625);

/// A proposed random order for a server list. The caller pings the servers in this order until one responds.
#[derive(Debug)]
pub struct Rebalance {
    /// The gossip pool that the server list belongs to.
    pub area: Area,
    /// The datacenter whose servers are being reordered.
    pub datacenter: Arc<str>,
    /// The servers in their new order. Pass each ID to [`Directory::pick_server`] to ping the server.
    pub servers: Vec<ServerId>,
}

/// Returns the delay until a client next shuffles its list of servers: 2 to 3 minutes, or longer if the gossip pool has many `members` for
/// each of the `servers`.
fn rebalance_delay(servers: usize, members: usize, random: &mut Rng) -> Duration {
    let floor = DELAY_MIN + Duration::from_nanos(random.u64(..JITTER.as_nanos() as u64));
    let scaled = (members as u128 * DELAY_PER_MEMBER.as_nanos()).checked_div(servers as u128);
    floor.max(Duration::from_nanos(scaled.unwrap_or_default().try_into().unwrap_or(u64::MAX)))
}

impl Directory {
    /// Returns a new random order for each list that is due for a rebalance. Report to [`rebalanced`](Self::rebalanced) which server
    /// responded to a ping.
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

    /// Reorders a datacenter's servers into the random order that `rebalance` proposes, after the caller has pinged them.
    ///
    /// `answered` is the position in `rebalance.servers` of the first server that responded to a ping, which becomes the list's first
    /// server. If no server responded, the list keeps its order and is marked as offline. The list also keeps its order while a cancelled
    /// write may still reach its first server.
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

    /// Picks the server with this ID, or returns `None` if it has been removed.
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

    /// Returns each server whose circuit breaker is open and due for a probe, as a `Pick`. The caller should ping these servers.
    pub fn trials(&mut self, now: Instant) -> Vec<Pick> {
        let servers = listed(self.datacenters.values_mut().flatten());
        let servers = servers.filter(|(_, listed)| self.has_breaker || listed.health.is_suspected);
        let is_due = |at: Instant| at <= now;
        let due = servers.filter(|(_, listed)| !listed.is_replaced && listed.health.trial_at().is_some_and(is_due));
        due.map(|(area, listed)| Pick::new(area, listed, now)).collect()
    }
}

/// Iterates over the servers of all `lists`, each paired with the gossip pool (LAN or WAN) of its list.
fn listed<'l>(
    lists: impl IntoIterator<Item = &'l mut ServerList>,
) -> impl Iterator<Item = (Area, &'l mut ListedServer)> {
    lists.into_iter().flat_map(|list| {
        let area = list.area;
        list.servers.iter_mut().map(move |listed| (area, listed))
    })
}

impl ServerList {
    /// Sorts the servers as in `order`, rotated so that `order[first]` comes first. Servers that are not in `order` come last.
    fn reorder(&mut self, order: &[ServerId], first: usize) {
        // `order[first]` is the server that answered a ping. If it has been removed since, do not reorder the list.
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
