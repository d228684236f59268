//! Groups a service's instances by traffic split and failover target, in the form that the load balancer's picker takes. It does no I/O.
use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use proconsul_router::internal::{RequestHead, SplitExt};
use proconsul_rpc::{Priority, Split};

use super::instances::Instances;
use crate::{
    chain::{ChainSplit, Target},
    identity::ServiceName,
};

/// Envoy's overprovisioning factor, in percent. The picker applies it to the servers that it can reach.
const OVERPROVISIONING_PERCENT: usize = 140;

/// An instance, its sidecar or its terminating gateway, and how to make the handshake with it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    /// The name by which a terminating gateway tells its services apart.
    pub(crate) sni: Option<Arc<str>>,
    /// The service that lists the address, whose certificate it has to show.
    pub(crate) service: ServiceName,
    /// `None`: the default applies.
    pub(crate) connect_timeout: Option<Duration>,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.sni {
            Some(sni) => write!(f, "{sni} at {}", self.address),
            None => write!(f, "{}.{} at {}", self.service.name, self.service.datacenter, self.address),
        }
    }
}

/// Where the calls to a service go.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Routing {
    pub(crate) splits: Vec<Split<Endpoint>>,
    /// The service's protocol is `http2` or `grpc`.
    pub(crate) is_http2: bool,
}

/// What is known of a target.
#[derive(Clone, Copy)]
pub(super) enum Known<'i> {
    Unread,
    /// Its first read has failed, with this error.
    Unreadable(&'i crate::Error),
    Listed(&'i Instances),
}

impl Routing {
    /// Returns `None` while a target that decides the result has not been read.
    pub(super) fn of<'i>(splits: &[ChainSplit], is_http2: bool, known: impl Fn(&Target) -> Known<'i>) -> Option<Self> {
        let has_siblings = |split: &ChainSplit| splits.iter().filter(|it| it.group == split.group).count() > 1;
        let servers = splits.iter().map(|split| servers_of(split, has_siblings(split), &known));
        Some(Self { splits: servers.collect::<Option<_>>()?, is_http2 })
    }

    pub(crate) fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        let priorities = self.splits.iter().flat_map(|split| &split.priorities);
        priorities.flat_map(|priority| &priority.servers).map(|(endpoint, _)| endpoint)
    }

    /// Returns the splits of the first route that matches everything.
    fn splits_of_connections(&self) -> impl Iterator<Item = &Split<Endpoint>> {
        self.splits.iter().filter(|split| {
            split.group().is_none_or(|group| group.table.select(RequestHead::Connection).group == group.number)
        })
    }

    /// Returns true if the catalog gives `endpoint` a share of the connections. A failover target has none while the earlier targets are healthy.
    pub(crate) fn chooses(&self, endpoint: &Endpoint) -> bool {
        self.splits_of_connections().any(|split| {
            let mut taken = 0;
            split.priorities.iter().any(|Priority { servers, unhealthy, .. }| {
                let has_share = taken < 100;
                taken += OVERPROVISIONING_PERCENT * servers.len() / (servers.len() + unhealthy).max(1);
                has_share && servers.iter().any(|(listed, _)| listed == endpoint)
            })
        })
    }
}

/// Lists every target of a split, so that the picker can pass over a target whose instances are listed but unreachable.
///
/// The other splits take over the calls of a split whose instances are down. But if the instances may be well, and only this client cannot
/// reach them, the split keeps its share and its calls fail. Otherwise a canary would get the calls of the stable version.
fn servers_of<'i>(
    split: &ChainSplit,
    has_siblings: bool,
    known: impl Fn(&Target) -> Known<'i>,
) -> Option<Split<Endpoint>> {
    let priority = |target: &Target, instances: &Instances, addresses: &[(SocketAddr, u32)]| {
        let sni = instances.is_behind_gateway.then_some(&target.sni);
        let endpoint = |address| Endpoint {
            address,
            sni: sni.cloned(),
            service: target.service.clone(),
            connect_timeout: target.connect_timeout,
        };
        Priority::new(addresses.iter().map(|&(address, weight)| (endpoint(address), weight)))
    };
    let mut priorities = Vec::new();
    let mut departed = None;
    let mut obstacle =
        split.peer.as_ref().map(|peer| format!("its split is in the peer {peer:?}, which only a sidecar can call"));
    for target in &split.targets {
        let name = &target.service.name;
        match known(target) {
            Known::Unread if priorities.is_empty() => return None,
            // A failover to a datacenter that is down must not hold up the instances that are known.
            Known::Unread => {}
            Known::Unreadable(error) => obstacle = obstacle.or_else(|| Some(error.to_string())),
            Known::Listed(instances) => {
                if !instances.addresses.is_empty() {
                    let unhealthy = instances.listed - instances.healthy;
                    priorities.push(priority(target, instances, &instances.addresses).with_unhealthy(unhealthy));
                } else if !instances.departed.is_empty() {
                    departed.get_or_insert_with(|| priority(target, instances, &instances.departed));
                }
                let gateway = instances.is_behind_gateway.then_some("their terminating gateway is not healthy");
                let reason = gateway.or(instances.omission.filter(|_| instances.addresses.is_empty()));
                obstacle =
                    obstacle.or_else(|| Some(format!("the instances of {name:?} cannot be called: {}", reason?)));
            }
        }
    }
    if priorities.is_empty() {
        priorities.extend(departed);
    }
    let servers = Split::new(split.weight, priorities).with_routing(split.headers.clone(), split.group.clone());
    // The calls of an only split are better held, as in any outage. But no wait helps with a peer.
    let obstacle = obstacle.filter(|_| has_siblings || split.peer.is_some());
    Some(obstacle.into_iter().fold(servers, Split::keeping_share))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Each target is named by one letter, and `p` is in a peer.
    fn routing(splits: &[&str]) -> Option<Routing> {
        let of = |ports: &[u16], listed| Instances {
            addresses: ports.iter().map(|port| (([127, 0, 0, 1], *port).into(), 1)).collect(),
            healthy: ports.len(),
            listed,
            ..Instances::default()
        };
        let error = crate::Error::Setting("hidden".into());
        let known = BTreeMap::from([
            ("a", of(&[1, 2], 2)),
            ("b", of(&[3], 1)),
            ("h", of(&[4], 2)),
            ("e", of(&[], 1)),
            ("d", Instances { departed: of(&[5], 1).addresses, ..Instances::default() }),
            ("g", Instances { is_behind_gateway: true, ..of(&[6], 1) }),
            ("o", Instances { omission: Some("they have no port"), ..of(&[], 1) }),
        ]);
        let target = |letter: char| Target {
            service: ServiceName { name: letter.into(), datacenter: "dc1".into() },
            sni: letter.to_string().into(),
            filter: String::new(),
            only_passing: false,
            connect_timeout: None,
        };
        let split = |letters: &&str| ChainSplit {
            weight: 1,
            targets: letters.chars().filter(|letter| *letter != 'p').map(target).collect(),
            peer: letters.starts_with('p').then(|| "east".into()),
            headers: None,
            group: None,
        };
        Routing::of(&splits.iter().map(split).collect::<Vec<_>>(), false, |target| match &*target.service.name {
            "x" => Known::Unreadable(&error),
            name => known.get(name).map_or(Known::Unread, Known::Listed),
        })
    }

    /// Returns the ports that the picker gets, and those that have a share.
    fn ports(targets: &str) -> Option<[Vec<u16>; 2]> {
        let routing = routing(&[targets])?;
        let chosen = routing.endpoints().filter(|endpoint| routing.chooses(endpoint));
        Some([routing.endpoints().map(|it| it.address.port()).collect(), chosen.map(|it| it.address.port()).collect()])
    }

    #[test]
    fn every_failover_target_is_listed_but_chosen_only_for_what_the_earlier_targets_leave() {
        assert_eq!(ports("ba"), Some([vec![3, 1, 2], vec![3]]));
        assert_eq!(ports("hba"), Some([vec![4, 3, 1, 2], vec![4, 3]]));
        assert_eq!(ports("eb"), Some([vec![3], vec![3]]));
        assert_eq!(ports("db"), Some([vec![3], vec![3]]));
        assert_eq!(ports("ed"), Some([vec![5], vec![5]]));
    }

    #[test]
    fn an_unread_target_is_awaited_only_if_no_earlier_one_is_healthy() {
        assert_eq!([ports("ub"), ports("eu")], [None, None]);
        assert_eq!(ports("hu"), Some([vec![4], vec![4]]));
    }

    #[test]
    fn a_split_keeps_its_share_if_only_this_client_cannot_reach_it() {
        let cause = |splits: &[&str]| routing(splits).unwrap().splits.remove(0).error_when_empty;
        for (targets, text) in [("p", "\"east\""), ("g", "gateway"), ("eo", "no port"), ("x", "hidden")] {
            assert!(cause(&[targets, "b"]).unwrap().contains(text), "{targets}");
            assert_eq!(cause(&[targets]).is_some(), targets == "p");
        }
        assert_eq!([cause(&["e", "b"]), cause(&["a", "b"])], [None, None]);
    }
}
