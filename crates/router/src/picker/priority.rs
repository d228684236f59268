//! Failover: divides calls between a service's primary servers and its failover targets, by how many servers of each are healthy.
//!
//! This is the second step in choosing a server, after the choice of a traffic split.
//!
//! Source: gRFC A56, and the priority levels of Envoy.
use std::net::SocketAddr;

/// Envoy's overprovisioning factor, in percent. A priority keeps all its calls while at least 100/140 (about 71 %) of its servers are
/// usable.
const OVERPROVISIONING_PERCENT: usize = 140;

/// The servers of one priority level of a [`Split`](crate::Split): its primary servers, or one failover target.
///
/// A priority's share of the calls is 1.4 times the fraction of its servers that are usable, and the remaining calls go to the next
/// priority. With one of two servers down, it keeps 70 % of the calls. A server is usable while the client can reach it and it does not
/// report `NOT_SERVING`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Priority<S = SocketAddr> {
    /// Each server with its weight, which is relative to the other servers of this priority. A server may also be in other priorities.
    pub servers: Vec<(S, u32)>,
    /// Number of further servers that service discovery has omitted because their health checks fail. See
    /// [`with_unhealthy`](Self::with_unhealthy).
    pub unhealthy: usize,
}

impl<S> Priority<S> {
    /// Returns a failover priority level that consists of these servers, each with its load balancing weight.
    pub fn new(servers: impl IntoIterator<Item = (S, u32)>) -> Self {
        Self { servers: servers.into_iter().collect(), unhealthy: 0 }
    }

    /// Sets the number of additional servers that service discovery has omitted because their health checks fail.
    ///
    /// They count as unusable, so more of the calls may fail over from this priority level to the next.
    #[must_use]
    pub fn with_unhealthy(self, unhealthy: usize) -> Self {
        Self { unhealthy, ..self }
    }
}

/// The number of usable servers and of all servers in one failover priority, as seen by one attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    pub(crate) usable: usize,
    pub(crate) all: usize,
}

/// Returns the position of the priority that gets a call, or `None` if none has a usable server.
///
/// The priorities' shares are laid end to end, and `point`, a fraction of 2^64, selects a position along them. If the shares add up to less
/// than 100 %, they are scaled up proportionally.
pub(crate) fn choose(priorities: impl Iterator<Item = Capacity> + Clone, point: u64) -> Option<usize> {
    let mut ends = ends_of_shares(priorities);
    let place = (u128::from(point) * ends.clone().last()? as u128) >> 64;
    ends.position(|end| place < end as u128)
}

/// Returns for each failover priority level, in order, whether it gets any share of the calls, given how many servers of each level are
/// usable.
pub(crate) fn have_shares(priorities: impl Iterator<Item = Capacity> + Clone) -> impl Iterator<Item = bool> {
    ends_of_shares(priorities).scan(0, |start, end| Some(std::mem::replace(start, end) < end))
}

/// Returns the cumulative share of the calls, in percent, after each failover priority. The values are capped at 100.
fn ends_of_shares(priorities: impl Iterator<Item = Capacity> + Clone) -> impl Iterator<Item = usize> + Clone {
    priorities.scan(0, |end, Capacity { usable, all }| {
        // A priority level with any usable server gets at least 1 % of the calls. Integer division would give 0 % to a level with, say, 1
        // usable server in 1,000. A level still gets 0 % once the earlier levels take 100 %, because of the cap below.
        let percent = (OVERPROVISIONING_PERCENT * usable / all.max(1)).max(usable.min(1));
        *end = (*end + percent).min(100);
        Some(*end)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the percentage of calls that each priority gets. A priority is given as (usable servers, all servers).
    fn percents<const N: usize>(priorities: [(usize, usize); N]) -> [u32; N] {
        let mut percents = [0; N];
        for point in (0..100).map(|step| u64::MAX / 200 * (2 * step + 1)) {
            let capacities = priorities.into_iter().map(|(usable, all)| Capacity { usable, all });
            if let Some(chosen) = choose(capacities, point) {
                percents[chosen] += 1;
            }
        }
        percents
    }

    #[test]
    fn a_failover_gets_what_the_earlier_priorities_leave() {
        assert_eq!(percents([(3, 4), (1, 1)]), [100, 0]);
        assert_eq!(percents([(1, 2), (1, 1)]), [70, 30]);
        assert_eq!(percents([(1, 4), (1, 4), (1, 1)]), [35, 35, 30]);
        assert_eq!(percents([(0, 2), (0, 0), (1, 1)]), [0, 0, 100]);
        assert_eq!(percents([(1, 4), (1, 4)]), [50, 50]);
        assert_eq!(percents([(1, 1000), (0, 1)]), [100, 0]);
        assert_eq!(percents([(0, 1), (0, 1)]), [0, 0]);
    }
}
