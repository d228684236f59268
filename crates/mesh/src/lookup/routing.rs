//! Groups a service's instances by traffic split and failover target, in the form that the load balancer's picker takes. It does no I/O.
use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use proconsul_router::internal::{RequestHead, SplitExt};
use proconsul_rpc::{Priority, Split};

use super::instances::Instances;
use crate::{
    chain::{ChainSplit, Target},
    identity::ServiceName,
};

/// Envoy's overprovisioning factor, in percent. A failover priority gets a share of the traffic equal to its healthy fraction times this
/// factor, and the rest spills over to the next priority.
///
/// The load balancer applies the same factor to the servers that it can reach.
const OVERPROVISIONING_PERCENT: usize = 140;

/// An address to dial for a service, with the settings for the TLS handshake. It belongs to an instance, to its sidecar proxy or to a
/// terminating gateway.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    /// The TLS server name (SNI) to send if the address is a terminating gateway, which uses that name to select the service behind it.
    pub(crate) sni: Option<Arc<str>>,
    /// The service under which the catalog lists this address. The server's certificate must identify this service.
    pub(crate) service: ServiceName,
    /// The timeout for connecting, or `None` to use the default.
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

/// The endpoints to which the calls to one service can go, grouped by traffic split and by failover priority.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Routing {
    pub(crate) splits: Vec<Split<Endpoint>>,
    /// The service's protocol is `http2` or `grpc`.
    pub(crate) is_http2: bool,
}

/// The state of the lookup of one target's instances. A target is a service, or a subset of it, in one datacenter.
#[derive(Clone, Copy)]
pub(super) enum Known<'i> {
    Unread,
    /// The initial read of the target's instances has failed with this error.
    Unreadable(&'i crate::Error),
    Listed(&'i Instances),
}

impl Routing {
    /// Combines the traffic splits with the instances that `known` returns for their targets. Returns `None` if a target has not been read
    /// yet and no earlier target of its split has healthy instances.
    pub(super) fn of<'i>(splits: &[ChainSplit], is_http2: bool, known: impl Fn(&Target) -> Known<'i>) -> Option<Self> {
        let has_siblings = |split: &ChainSplit| splits.iter().filter(|it| it.group == split.group).count() > 1;
        let servers = splits.iter().map(|split| servers_of(split, has_siblings(split), &known));
        Some(Self { splits: servers.collect::<Option<_>>()?, is_http2 })
    }

    pub(crate) fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        let priorities = self.splits.iter().flat_map(|split| &split.priorities);
        priorities.flat_map(|priority| &priority.servers).map(|(endpoint, _)| endpoint)
    }

    /// Returns the traffic splits that apply to raw connections. A connection has no request to match, so it uses the first catch-all
    /// route.
    fn splits_of_connections(&self) -> impl Iterator<Item = &Split<Endpoint>> {
        self.splits.iter().filter(|split| {
            split.group().is_none_or(|group| group.table.select(RequestHead::Connection).group == group.number)
        })
    }

    /// Returns true if `endpoint` should get a share of new connections, judging only by the health in Consul's catalog. A failover target
    /// gets no share while the targets before it are healthy enough.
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

/// Builds the load balancer's server list for one traffic split. It includes all failover targets, so that the balancer can skip a target
/// whose instances are listed as healthy but are unreachable.
///
/// If a split's instances are down, the other splits take over its calls. But if the instances may be healthy, and only this client cannot
/// call them, the split keeps its share and its calls fail. Otherwise a canary would get the calls of the stable version.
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
            // This failover target's instances have not been fetched yet. Do not wait for them, because its datacenter may be down and an
            // earlier target already has healthy instances.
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
    // `obstacle` makes this branch of a traffic split fail its calls when it has no instances. If no other branch exists, let the calls
    // wait for an instance instead, as in any outage. The exception is a target in a peered cluster, which this client can never call.
    let obstacle = obstacle.filter(|_| has_siblings || split.peer.is_some());
    Some(obstacle.into_iter().fold(servers, Split::keeping_share))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Builds a routing from one string for each split, in which each letter names a target. The letter `p` stands for a target in a peered
    /// cluster.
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

    /// Returns the ports of all endpoints that the load balancer is given, and the ports of the endpoints that get a share of new
    /// connections.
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
