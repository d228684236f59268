//! Envoy's rules for clusters and their endpoints.
use std::net::IpAddr;

use proconsul_envoy::{
    cluster::{
        Cluster,
        cluster::{ClusterDiscoveryType, DiscoveryType, LbConfig, LbPolicy},
    },
    core::{Address, address},
    endpoint::{ClusterLoadAssignment, lb_endpoint::HostIdentifier},
};
use prost_types::Duration;

use super::Report;
use crate::translate::clusters::make_unreachable;

const RING_SIZE_MAX: u64 = 8 << 20;
const SOCKET_PATH_BYTES_MAX: usize = 107;

pub(super) fn check(report: &Report<'_>, cluster: &mut Cluster) {
    let positive = |name: &str, value: &mut Option<Duration>| {
        value.take_if(|it| {
            !report.keeps(it.seconds > 0 || it.nanos > 0, format_args!("{name}, which must be positive"))
        });
    };
    positive("the connect timeout", &mut cluster.connect_timeout);
    if let Some(detection) = &mut cluster.outlier_detection {
        positive("Interval", &mut detection.interval);
        positive("BaseEjectionTime", &mut detection.base_ejection_time);
        for (name, percent) in [
            ("EnforcingConsecutive5xx", &mut detection.enforcing_consecutive_5xx),
            ("EnforcingConsecutiveGatewayFailure", &mut detection.enforcing_consecutive_gateway_failure),
            ("MaxEjectionPercent", &mut detection.max_ejection_percent),
        ] {
            percent.take_if(|it| !report.keeps(*it <= 100, format_args!("{name}, which must be at most 100")));
        }
    }
    cluster.lb_config.take_if(|config| !keeps_balancer(report, config));
    let discovery = match cluster.cluster_discovery_type {
        Some(ClusterDiscoveryType::Type(number)) => DiscoveryType::try_from(number).unwrap_or_default(),
        Some(ClusterDiscoveryType::ClusterType(_)) => return,
        None => DiscoveryType::Static,
    };
    if let Some(assignment) = &mut cluster.load_assignment {
        check_endpoints(report, assignment, discovery != DiscoveryType::Static);
    }
    let endpoints = cluster.load_assignment.iter().flat_map(|it| &it.endpoints).flat_map(|it| &it.lb_endpoints).count();
    let is_complete = match discovery {
        DiscoveryType::LogicalDns => endpoints == 1,
        DiscoveryType::Eds => cluster.eds_cluster_config.is_some(),
        DiscoveryType::OriginalDst => endpoints == 0 || cluster.lb_policy() == LbPolicy::ClusterProvided,
        DiscoveryType::Static | DiscoveryType::StrictDns => true,
    };
    if !report.keeps(is_complete, format_args!("all endpoints, which do not fit the type {}", discovery.as_str_name()))
    {
        make_unreachable(cluster);
    }
}

fn keeps_balancer(report: &Report<'_>, config: &mut LbConfig) -> bool {
    match config {
        LbConfig::LeastRequestLbConfig(config) => {
            report.keeps(config.choice_count.is_none_or(|count| count >= 2), "ChoiceCount, which must be at least 2")
        }
        LbConfig::RingHashLbConfig(config) => {
            // In a config entry, 0 means "not set".
            config.maximum_ring_size.take_if(|size| *size == 0);
            let sizes = [
                config.minimum_ring_size.unwrap_or(0),
                config.maximum_ring_size.unwrap_or(RING_SIZE_MAX),
                RING_SIZE_MAX,
            ];
            report.keeps(
                sizes.is_sorted(),
                format_args!("RingHashConfig, which needs minimum <= maximum <= {RING_SIZE_MAX}"),
            )
        }
        _ => true,
    }
}

/// Removes the endpoints with an invalid address. Only a cluster that `resolves` may have host names.
pub(super) fn check_endpoints(report: &Report<'_>, assignment: &mut ClusterLoadAssignment, resolves: bool) {
    for group in &mut assignment.endpoints {
        group.lb_endpoints.retain(|endpoint| match &endpoint.host_identifier {
            Some(HostIdentifier::Endpoint(endpoint)) => keeps_address(report, endpoint.address.as_ref(), |_| resolves),
            _ => true,
        });
    }
}

/// Checks the address of an endpoint or a listener. `allows_name` decides on a host that is not an IP address.
pub(super) fn keeps_address(
    report: &Report<'_>,
    address: Option<&Address>,
    allows_name: impl Fn(&str) -> bool,
) -> bool {
    match address.and_then(|address| address.address.as_ref()) {
        Some(address::Address::SocketAddress(socket)) => {
            let host = &socket.address;
            let is_valid = host.parse::<IpAddr>().is_ok() || allows_name(host) || !socket.resolver_name.is_empty();
            report
                .keeps(is_valid && !host.is_empty(), format_args!("the address {host:?}, which must be an IP address"))
        }
        Some(address::Address::Pipe(pipe)) => report.keeps(
            pipe.path.len() <= SOCKET_PATH_BYTES_MAX && !pipe.path.contains('\0') && pipe.mode <= 0o777,
            format_args!("the socket {:?}, whose path is too long or whose mode is invalid", pipe.path),
        ),
        Some(_) => true,
        None => report.keeps(false, "an address whose port is not between 0 and 65535"),
    }
}
