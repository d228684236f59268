//! Divides a service's calls by weight among its traffic splits, such as 99 % to the stable servers and 1 % to a canary. This is the first
//! step in choosing a server.
//!
//! Source: gRFC A28.
use std::{net::SocketAddr, sync::Arc};

use super::{Fitness, Priority, RoundRobinState};
use crate::routes::{SplitGroup, SplitHeaders};

/// A share of a service's calls, such as a canary, with the servers that get it.
///
/// Only a split's weight decides how many calls it gets. Keys, load, faults, retries and hedged requests affect only the choice among the
/// split's own servers. While none of those servers is reachable and serving, the other splits take over its calls, unless
/// [`keeping_share`](Self::keeping_share) prevents that. A split of weight 0 gets only calls that are taken over in this way, and only if
/// no other split can take them.
///
/// ```
/// use proconsul_router::{Priority, Split};
///
/// let at = |port| (std::net::SocketAddr::from(([10, 0, 0, 7], port)), 1);
/// let stable = Split::new(99, [Priority::new([at(7000), at(7001)]), Priority::new([at(7100)])]);
/// let canary = Split::new(1, [Priority::new([at(7200)])]);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Split<S = SocketAddr> {
    /// This traffic split's share of the service's calls, relative to the other splits. With the weights 99 and 1, a canary gets 1 % of the
    /// calls.
    pub weight: u32,
    /// The split's servers in priority order: first the servers that normally get the calls, and then each failover target.
    pub priorities: Vec<Priority<S>>,
    /// If set, this traffic split does not fail over to other splits, and its calls fail with this error while it has no servers. See
    /// [`keeping_share`](Self::keeping_share).
    pub error_when_empty: Option<Arc<str>>,
    /// The changes to the headers of the split's gRPC calls, for `proconsul-mesh`.
    pub(crate) headers: Option<Arc<SplitHeaders>>,
    /// If the service has routing rules, the group of traffic splits that this split is in. A rule selects a group, and the weights divide
    /// the calls within that group.
    pub(crate) group: Option<SplitGroup>,
}

impl<S> Split<S> {
    /// Returns a traffic split that gets a share of the calls in proportion to `weight`. `priorities` lists its primary servers first, and
    /// then each set of failover servers.
    pub fn new(weight: u32, priorities: impl IntoIterator<Item = Priority<S>>) -> Self {
        Self {
            weight,
            priorities: priorities.into_iter().collect(),
            error_when_empty: None,
            headers: None,
            group: None,
        }
    }

    /// Turns off failover from this traffic split to the others: it keeps its share of the calls even while it has no usable server, as in
    /// Envoy.
    ///
    /// While the split lists no server at all, its calls fail immediately with `error_when_empty`, without being sent.
    #[must_use]
    pub fn keeping_share(self, error_when_empty: impl Into<Arc<str>>) -> Self {
        Self { error_when_empty: Some(error_when_empty.into()), ..self }
    }

    /// Returns a copy of this traffic split in which `convert` has been applied to each server. Weights and settings are unchanged.
    pub fn map<T>(&self, mut convert: impl FnMut(&S) -> T) -> Split<T> {
        let priorities = self.priorities.iter().map(|Priority { servers, unhealthy }| Priority {
            servers: servers.iter().map(|(server, weight)| (convert(server), *weight)).collect(),
            unhealthy: *unhealthy,
        });
        Split {
            weight: self.weight,
            priorities: priorities.collect(),
            error_when_empty: self.error_when_empty.clone(),
            headers: self.headers.clone(),
            group: self.group.clone(),
        }
    }
}

/// Lets `proconsul-mesh` attach a service mesh's routing rules and HTTP header changes to a traffic [`Split`].
pub trait SplitExt {
    /// Sets the header changes for the calls that this traffic split gets, and its `group`: the set of splits to which a routing rule sends
    /// its matching calls.
    #[must_use]
    fn with_routing(self, headers: Option<Arc<SplitHeaders>>, group: Option<SplitGroup>) -> Self;

    /// Returns true if the traffic split changes headers, or its service has routing rules.
    fn has_routing(&self) -> bool;

    /// Returns the route destination that the traffic split belongs to, if the service has routing rules.
    fn group(&self) -> Option<&SplitGroup>;
}

impl<S> SplitExt for Split<S> {
    fn with_routing(self, headers: Option<Arc<SplitHeaders>>, group: Option<SplitGroup>) -> Self {
        Self { headers, group, ..self }
    }

    fn has_routing(&self) -> bool {
        self.headers.is_some() || self.group.is_some()
    }

    fn group(&self) -> Option<&SplitGroup> {
        self.group.as_ref()
    }
}

/// Whether a traffic split (a set of servers with a weighted share of the calls) has a server that can take a call. The variants are
/// ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Readiness {
    /// At least one server is reachable and serving. That server's faults and load do not matter here.
    Usable,
    /// No server is reachable and serving. The value is the health rank of the best server.
    Unusable(Fitness),
    Empty,
}

/// Chooses the traffic split for a call, and returns its index.
///
/// The splits with a usable server, or else the least unhealthy splits, take turns by weighted round robin. Among them, splits of weight 0
/// come last.
pub(crate) fn choose(splits: impl Iterator<Item = (RoundRobinState, Readiness)>) -> Option<usize> {
    let ranks = splits.map(|(turn, readiness)| (readiness, turn.weight == 0, turn.due));
    ranks.enumerate().min_by_key(|(_, rank)| *rank).map(|(position, _)| position)
}

#[cfg(test)]
mod tests {
    use super::{Readiness::*, *};

    fn shares<const N: usize>(splits: [(u32, Readiness); N]) -> [u32; N] {
        let mut turns = splits.map(|(weight, _)| {
            let mut turn = RoundRobinState::default();
            turn.weight = weight;
            turn
        });
        let (mut clock, mut shares) = (0, [0; N]);
        for _ in 0..100 {
            let chosen = choose(turns.into_iter().zip(splits.map(|(_, readiness)| readiness))).unwrap();
            turns[chosen].take(&mut clock);
            shares[chosen] += 1;
        }
        shares
    }

    #[test]
    fn usable_splits_share_the_calls_by_weight() {
        assert_eq!(shares([(99, Usable), (1, Usable), (0, Usable)]), [99, 1, 0]);
        assert_eq!(shares([(96, Unusable(Fitness::LeftOut)), (3, Usable), (1, Usable)]), [0, 75, 25]);
        assert_eq!(shares([(1, Unusable(Fitness::NotServing)), (0, Usable)]), [0, 100]);
        assert_eq!(shares([(9, Empty), (1, Unusable(Fitness::LeftOut))]), [0, 100]);
    }
}
