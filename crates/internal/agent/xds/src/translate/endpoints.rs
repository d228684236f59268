//! Load assignments: the addresses, health and weights of a cluster's instances.
use proconsul_envoy::{
    core::{Address, HealthStatus},
    endpoint::{ClusterLoadAssignment, Endpoint, LbEndpoint, LocalityLbEndpoints, lb_endpoint::HostIdentifier},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::health::CheckServiceNode;

use super::values::{items, socket_address};
use crate::needs::best_address;

/// Highest weight that an instance gets.
const WEIGHT_MAX: i64 = 128;

/// Chooses between the LAN and the WAN address of an instance.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Network<'a> {
    /// The WAN address, if the instance has one.
    Wan,
    /// The LAN address for instances in this datacenter, and the WAN address for the others.
    SeenFrom(&'a str),
}

/// Returns whether an instance gets traffic, and its weight. With `only_passing`, a warning makes it unhealthy.
pub(crate) fn health_and_weight(instance: &CheckServiceNode, only_passing: bool) -> (HealthStatus, u32) {
    let any_check = |test: &dyn Fn(&GoStr) -> bool| items(&instance.checks).iter().any(|check| test(&check.status));
    let is_failing = any_check(&|status| status == "critical" || (only_passing && status != "passing"));
    let weight = match instance.service.as_ref().and_then(|service| service.weights.as_ref()) {
        Some(weights) if any_check(&|status| status == "warning") => weights.warning,
        Some(weights) => weights.passing,
        None => 1,
    };
    // Envoy does not accept a weight of 0, which in Consul means "no traffic".
    let health = if is_failing || weight < 1 { HealthStatus::Unhealthy } else { HealthStatus::Healthy };
    (health, weight.clamp(1, WEIGHT_MAX) as u32)
}

/// An endpoint without health or weight.
pub(crate) fn endpoint(address: Option<Address>) -> LbEndpoint {
    let endpoint = Endpoint { address, ..Default::default() };
    LbEndpoint { host_identifier: Some(HostIdentifier::Endpoint(endpoint)), ..Default::default() }
}

/// The endpoint of an instance, with its health and weight.
pub(crate) fn instance_endpoint(instance: &CheckServiceNode, network: Network<'_>, only_passing: bool) -> LbEndpoint {
    let is_remote = match network {
        Network::Wan => true,
        Network::SeenFrom(datacenter) => instance.node.as_ref().is_none_or(|node| node.datacenter != datacenter),
    };
    let address = best_address(instance, is_remote);
    let (health, weight) = health_and_weight(instance, only_passing);
    LbEndpoint {
        health_status: health.into(),
        load_balancing_weight: Some(weight),
        ..endpoint(socket_address(&address.host.to_str_lossy(), address.port))
    }
}

/// A load assignment with one group of endpoints.
pub(crate) fn assignment(cluster: &str, lb_endpoints: Vec<LbEndpoint>) -> ClusterLoadAssignment {
    let endpoints = vec![LocalityLbEndpoints { lb_endpoints, ..Default::default() }];
    ClusterLoadAssignment { cluster_name: cluster.to_owned(), endpoints, ..Default::default() }
}

/// The load assignment of a cluster of instances.
pub(crate) fn instances_assignment(
    cluster: &str,
    instances: &[CheckServiceNode],
    network: Network<'_>,
    only_passing: bool,
) -> ClusterLoadAssignment {
    assignment(cluster, instances.iter().map(|instance| instance_endpoint(instance, network, only_passing)).collect())
}

#[cfg(test)]
mod tests {
    use proconsul_structs::{
        check::HealthCheck,
        node::Node,
        service::{NodeService, ServiceAddress, Weights},
    };

    use super::*;

    #[test]
    fn checks_and_weights_decide_the_health() {
        use HealthStatus::{Healthy, Unhealthy};
        let cases: [(&[&str], (i64, i64), bool, _); 6] = [
            (&[], (500, 1), false, (Healthy, 128)),
            (&["passing", "warning"], (10, 3), false, (Healthy, 3)),
            (&["passing", "warning"], (10, 3), true, (Unhealthy, 3)),
            (&["warning"], (10, 0), false, (Unhealthy, 1)),
            (&["critical", "passing"], (10, 3), false, (Unhealthy, 10)),
            (&["passing"], (10, 3), true, (Healthy, 10)),
        ];
        for (statuses, (passing, warning), only_passing, expected) in cases {
            let checks =
                statuses.iter().map(|status| HealthCheck { status: (*status).into(), ..Default::default() }.into());
            let service = NodeService { weights: Some(Weights { passing, warning }), ..Default::default() };
            let instance =
                CheckServiceNode { node: None, service: Some(service.into()), checks: Some(checks.collect()) };
            assert_eq!(health_and_weight(&instance, only_passing), expected, "{statuses:?}");
        }
    }

    #[test]
    fn the_wan_address_serves_other_datacenters() {
        let instance = |address: &str, wan: Option<(&str, i64)>| {
            let tagged_addresses = Some([("wan".into(), "node-wan".into())].into());
            let node =
                Node { address: "node".into(), datacenter: "dc1".into(), tagged_addresses, ..Default::default() };
            let tagged_addresses =
                wan.map(|(address, port)| [("wan".into(), ServiceAddress { address: address.into(), port })].into());
            let service = NodeService { address: address.into(), port: 1, tagged_addresses, ..Default::default() };
            CheckServiceNode { node: Some(node.into()), service: Some(service.into()), checks: None }
        };
        let cases = [
            (instance("lan", Some(("wan", 2))), "dc1", ("lan", 1)),
            (instance("lan", Some(("wan", 2))), "dc2", ("wan", 2)),
            (instance("lan", Some(("wan", 0))), "dc2", ("wan", 1)),
            (instance("lan", None), "dc2", ("lan", 1)),
            (instance("", None), "dc1", ("node", 1)),
            (instance("", None), "dc2", ("node-wan", 1)),
        ];
        for (instance, datacenter, (host, port)) in cases {
            let dialled = instance_endpoint(&instance, Network::SeenFrom(datacenter), false).host_identifier;
            assert!(dialled == endpoint(socket_address(host, port)).host_identifier, "{host}:{port} from {datacenter}");
        }
    }
}
