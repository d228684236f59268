//! The share of the calls that each instance gets, by splits, failover and its own weight.
use std::{collections::BTreeMap, net::SocketAddr};

use super::instances::{Instances, Weighted};
use crate::{
    chain::{Split, Target},
    identity::ServiceName,
};

/// Sum of the weights of a list that has several targets. Splits are given in hundredths of a percent, and are divided further.
const WEIGHTS_SUM: f64 = 1_000_000.0;

/// Envoy's overprovisioning factor, in percent. A target keeps all its calls while 100 of 140 of its instances are healthy.
const OVERPROVISIONING: usize = 140;

/// The addresses that get calls.
pub(crate) type Servers = BTreeMap<SocketAddr, Server>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) weight: u32,
    /// The services under which the address is listed. Its certificate has to be of one of them.
    pub(crate) services: Vec<ServiceName>,
}

/// Returns the servers of all splits; `None`: a target that decides the result has not been read yet.
///
/// A sidecar fails the calls of a split that has no healthy instance. Here the other splits take them over.
pub(super) fn servers<'i>(
    splits: &[Split],
    instances_of: impl Fn(&Target) -> Option<&'i Instances>,
) -> Option<Servers> {
    let mut groups = Vec::new();
    for split in splits {
        let loads = loads(&split.targets, &instances_of)?;
        groups.extend(loads.into_iter().map(|(target, addresses, load)| (target, addresses, load * split.weight)));
    }
    let all_shares: f64 = groups.iter().map(|(_, _, share)| share).sum();
    let mut servers = Servers::new();
    for &(target, addresses, share) in &groups {
        let all_weights: f64 = addresses.iter().map(|(_, weight)| f64::from(*weight)).sum();
        let scale = if groups.len() == 1 { 1.0 } else { WEIGHTS_SUM * share / all_shares / all_weights };
        for &(address, weight) in addresses {
            let server = servers.entry(address).or_default();
            server.weight = server.weight.saturating_add(((f64::from(weight) * scale).round() as u32).max(1));
            if !server.services.contains(&target.service) {
                server.services.push(target.service.clone());
            }
        }
    }
    Some(servers)
}

/// Divides the calls of one split among its targets, as Envoy divides them among priority levels. The parts add up to 1.
///
/// Each target takes as much as its health allows, and leaves the rest to the next. With one of two instances healthy, the first target
/// keeps 70 %, and the failover gets 30 %.
fn loads<'t, 'i>(
    targets: &'t [Target],
    instances_of: impl Fn(&Target) -> Option<&'i Instances>,
) -> Option<Vec<(&'t Target, &'i Weighted, f64)>> {
    let mut taken = Vec::new();
    let mut rest = 100;
    for target in targets {
        let instances = match instances_of(target) {
            Some(instances) => instances,
            None if taken.is_empty() => return None,
            // A failover to a datacenter that is down must not hold up the instances that are known.
            None => continue,
        };
        let percent =
            (OVERPROVISIONING * instances.healthy).checked_div(instances.listed).unwrap_or(0).max(1).min(rest);
        if percent > 0 && !instances.addresses.is_empty() {
            taken.push((target, &instances.addresses, percent));
            rest -= percent;
        }
    }
    if taken.is_empty() {
        let mut departed = targets.iter().filter_map(|target| Some((target, &instances_of(target)?.departed, 1.0)));
        return Some(departed.find(|(_, addresses, _)| !addresses.is_empty()).into_iter().collect());
    }
    let part = |percent| percent as f64 / (100 - rest) as f64;
    Some(taken.into_iter().map(|(target, addresses, percent)| (target, addresses, part(percent))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each target is named by one letter. `a` has the ports 1 and 2, and `c` is unread.
    fn check(splits: &[(f64, &str)], expected: Option<&[(u16, u32)]>) {
        let at = |port, weight| (SocketAddr::from(([127, 0, 0, 1], port)), weight);
        let of =
            |addresses: Weighted, listed| Instances { healthy: addresses.len(), addresses, listed, departed: vec![] };
        let known = BTreeMap::from([
            ("a", of(vec![at(1, 3), at(2, 1)], 2)),
            ("b", of(vec![at(3, 5)], 1)),
            ("h", of(vec![at(4, 1)], 2)),
            ("e", of(vec![], 1)),
            ("d", Instances { departed: vec![at(5, 1)], ..Instances::default() }),
        ]);
        let target = |letter: char| Target {
            service: ServiceName { name: letter.into(), datacenter: "dc1".into() },
            filter: String::new(),
            only_passing: false,
        };
        let split =
            |(weight, targets): &(f64, &str)| Split { weight: *weight, targets: targets.chars().map(target).collect() };
        let servers = servers(&splits.iter().map(split).collect::<Vec<_>>(), |target| known.get(&*target.service.name));
        let weights = servers.map(|all| all.iter().map(|(at, server)| (at.port(), server.weight)).collect::<Vec<_>>());
        assert_eq!(weights.as_deref(), expected, "{splits:?}");
    }

    #[test]
    fn splits_are_divided_by_the_weights_of_their_instances() {
        check(&[(100.0, "a")], Some(&[(1, 3), (2, 1)]));
        check(&[(80.0, "a"), (20.0, "b")], Some(&[(1, 600_000), (2, 200_000), (3, 200_000)]));
        check(&[(99.99, "h"), (0.01, "b")], Some(&[(3, 100), (4, 999_900)]));
        check(&[(50.0, "b"), (50.0, "eb")], Some(&[(3, 1_000_000)]));
        check(&[(90.0, "e"), (10.0, "b")], Some(&[(3, 5)]));
    }

    #[test]
    fn a_failover_gets_what_the_health_of_the_earlier_targets_leaves() {
        check(&[(100.0, "ba")], Some(&[(3, 5)]));
        check(&[(100.0, "eb")], Some(&[(3, 5)]));
        check(&[(100.0, "hb")], Some(&[(3, 300_000), (4, 700_000)]));
        check(&[(100.0, "db")], Some(&[(3, 5)]));
        check(&[(100.0, "ed")], Some(&[(5, 1)]));
        check(&[(100.0, "e")], Some(&[]));
    }

    #[test]
    fn an_unread_target_is_awaited_only_if_no_earlier_one_is_healthy() {
        check(&[(100.0, "cb")], None);
        check(&[(100.0, "ec")], None);
        check(&[(100.0, "hc")], Some(&[(4, 1)]));
    }
}
