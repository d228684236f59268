//! Clusters, and the settings that config entries give them.
use proconsul_envoy::{
    cluster::{
        CircuitBreakers, Cluster, OutlierDetection,
        circuit_breakers::Thresholds,
        cluster::{
            ClusterDiscoveryType, CommonLbConfig, DiscoveryType, DnsLookupFamily, EdsClusterConfig, LbConfig, LbPolicy,
            LeastRequestLbConfig, RingHashLbConfig,
        },
    },
    core::{ApiVersion, ConfigSource, HealthStatus, config_source::ConfigSourceSpecifier},
    endpoint::LbEndpoint,
    pack,
    types::Percent,
    upstream_http::{
        HttpProtocolOptions,
        http_protocol_options::{
            ExplicitHttpConfig, UpstreamProtocolOptions, UseDownstreamHttpConfig, explicit_http_config::ProtocolConfig,
        },
    },
};
use proconsul_structs::{
    config_entry::{LoadBalancer, LoadBalancerPolicy, PassiveHealthCheck, UpstreamLimits},
    health::CheckServiceNode,
};
use prost_types::Duration;

use super::{
    Context, TranslateError,
    endpoints::{Network, assignment, endpoint, instance_endpoint},
    settings::{Protocol, UpstreamSettings},
    values::{duration, milliseconds, nonzero_duration, socket_address},
};

/// How often Envoy resolves the host names of a cluster.
const DNS_REFRESH_RATE: Duration = Duration { seconds: 10, nanos: 0 };

impl Context<'_> {
    /// Tells Envoy to fetch a resource on the stream that it already has.
    pub(crate) fn ads_source(&self) -> ConfigSource {
        ConfigSource {
            config_source_specifier: Some(ConfigSourceSpecifier::Ads(Default::default())),
            resource_api_version: ApiVersion::V3.into(),
            initial_fetch_timeout: self.settings.fetch_timeout_ms.map(milliseconds),
            ..Default::default()
        }
    }

    /// A cluster whose endpoints Envoy fetches by EDS, under the cluster's name.
    pub(crate) fn eds_cluster(&self, name: &str, connect_timeout: Duration) -> Cluster {
        let eds_cluster_config = Some(EdsClusterConfig { eds_config: Some(self.ads_source()), ..Default::default() });
        Cluster { eds_cluster_config, ..cluster(name, DiscoveryType::Eds, connect_timeout) }
    }
}

/// A cluster without endpoints.
pub(crate) fn cluster(name: &str, discovery: DiscoveryType, connect_timeout: Duration) -> Cluster {
    Cluster {
        name: name.to_owned(),
        cluster_discovery_type: Some(ClusterDiscoveryType::Type(discovery.into())),
        connect_timeout: Some(connect_timeout),
        ..Default::default()
    }
}

/// Replaces a cluster by one without endpoints. Its name stays, because Envoy rejects some routes to an unknown cluster.
pub(crate) fn make_unreachable(cluster: &mut Cluster) {
    *cluster = Cluster { connect_timeout: None, ..static_cluster(&cluster.name, Duration::default(), Vec::new()) };
}

/// A cluster with one endpoint and Envoy's default timeout. `host` is an IP address or a host name, as `discovery` requires.
pub(crate) fn single_host_cluster(name: &str, discovery: DiscoveryType, host: &str, port: i64) -> Cluster {
    let endpoints = vec![endpoint(socket_address(host, port))];
    let load_assignment = Some(assignment(name, endpoints));
    Cluster { load_assignment, connect_timeout: None, ..cluster(name, discovery, Duration::default()) }
}

/// A cluster that contains its endpoints, which are IP addresses or Unix sockets.
pub(crate) fn static_cluster(name: &str, connect_timeout: Duration, endpoints: Vec<LbEndpoint>) -> Cluster {
    Cluster {
        load_assignment: Some(assignment(name, endpoints)),
        ..cluster(name, DiscoveryType::Static, connect_timeout)
    }
}

/// A cluster that contains its endpoints, whose host names Envoy resolves. `discovery` is `StrictDns` or `LogicalDns`.
pub(crate) fn dns_cluster(
    name: &str,
    discovery: DiscoveryType,
    connect_timeout: Duration,
    endpoints: Vec<LbEndpoint>,
) -> Cluster {
    Cluster {
        load_assignment: Some(assignment(name, endpoints)),
        dns_refresh_rate: Some(DNS_REFRESH_RATE),
        dns_lookup_family: DnsLookupFamily::V4Only.into(),
        ..cluster(name, discovery, connect_timeout)
    }
}

/// The endpoints of a [`dns_cluster`] of instances: the healthy instances, but only the first for `LogicalDns`, which allows no more.
/// If no instance is healthy, the last one stands in, because Envoy rejects such a cluster without endpoints.
pub(crate) fn dns_endpoints(
    instances: &[CheckServiceNode],
    discovery: DiscoveryType,
    network: Network<'_>,
    only_passing: bool,
) -> Vec<LbEndpoint> {
    let endpoints = instances.iter().map(|instance| instance_endpoint(instance, network, only_passing));
    let (mut healthy, mut unhealthy): (Vec<_>, Vec<_>) =
        endpoints.partition(|endpoint| endpoint.health_status() == HealthStatus::Healthy);
    if healthy.is_empty() {
        healthy.extend(unhealthy.pop());
    }
    if discovery == DiscoveryType::LogicalDns {
        healthy.truncate(1);
    }
    healthy
}

/// Turns off Envoy's panic mode, in which it sends traffic to unhealthy instances once few instances are healthy.
pub(crate) fn without_panic_mode() -> CommonLbConfig {
    CommonLbConfig { healthy_panic_threshold: Some(Percent::default()), ..Default::default() }
}

/// Applies an upstream's limits and passive health check, and its protocol.
pub(crate) fn apply_upstream_settings(cluster: &mut Cluster, settings: &UpstreamSettings, protocol: Protocol) {
    cluster.circuit_breakers = Some(circuit_breakers(settings.limits.as_ref()));
    cluster.outlier_detection = Some(outlier_detection(settings.passive_health_check.as_ref()));
    if protocol.is_http2() {
        use_http2(cluster);
    }
}

/// Converts limits. Envoy's defaults apply to the limits that are not set.
pub(crate) fn circuit_breakers(limits: Option<&UpstreamLimits>) -> CircuitBreakers {
    let count = |limit: Option<i64>| limit.map(|limit| limit as u32);
    let thresholds = limits.map(|limits| Thresholds {
        max_connections: count(limits.max_connections),
        max_pending_requests: count(limits.max_pending_requests),
        max_requests: count(limits.max_concurrent_requests),
        ..Default::default()
    });
    CircuitBreakers { thresholds: thresholds.into_iter().collect(), ..Default::default() }
}

/// Converts a passive health check. Without one, outlier detection runs with Envoy's defaults.
pub(crate) fn outlier_detection(check: Option<&PassiveHealthCheck>) -> OutlierDetection {
    let Some(check) = check else { return OutlierDetection::default() };
    OutlierDetection {
        interval: nonzero_duration(check.interval),
        enforcing_consecutive_5xx: check.enforcing_consecutive_5xx,
        max_ejection_percent: check.max_ejection_percent,
        base_ejection_time: check.base_ejection_time.map(duration),
        ..super::newer::failure_thresholds(check)
    }
}

/// Applies the `LoadBalancer` of a `service-resolver`. Its hash policies belong to routes: see [`super::routes::hash_policies`].
pub(crate) fn apply_load_balancer(
    cluster: &mut Cluster,
    balancer: Option<&LoadBalancer>,
) -> Result<(), TranslateError> {
    let Some(balancer) = balancer else { return Ok(()) };
    let (policy, config) = match &balancer.policy {
        LoadBalancerPolicy::Unset | LoadBalancerPolicy::RoundRobin => (LbPolicy::RoundRobin, None),
        LoadBalancerPolicy::Random => (LbPolicy::Random, None),
        LoadBalancerPolicy::Maglev => (LbPolicy::Maglev, None),
        LoadBalancerPolicy::LeastRequest => {
            let config = balancer
                .least_request_config
                .as_ref()
                .map(|config| LeastRequestLbConfig { choice_count: Some(config.choice_count), ..Default::default() });
            (LbPolicy::LeastRequest, config.map(LbConfig::LeastRequestLbConfig))
        }
        LoadBalancerPolicy::RingHash => {
            let config = balancer.ring_hash_config.as_ref().map(|config| RingHashLbConfig {
                minimum_ring_size: Some(config.minimum_ring_size),
                maximum_ring_size: Some(config.maximum_ring_size),
                ..Default::default()
            });
            (LbPolicy::RingHash, config.map(LbConfig::RingHashLbConfig))
        }
        LoadBalancerPolicy::Unknown(policy) => {
            let name = &cluster.name;
            return Err(TranslateError::Part(format!(
                "unsupported load balancer policy {policy:?} for cluster {name:?}"
            )));
        }
    };
    cluster.lb_policy = policy.into();
    cluster.lb_config = config;
    Ok(())
}

/// Makes Envoy speak HTTP/2 to the cluster.
pub(crate) fn use_http2(cluster: &mut Cluster) {
    let protocol_config = Some(ProtocolConfig::Http2ProtocolOptions(Default::default()));
    set_protocol_options(cluster, UpstreamProtocolOptions::ExplicitHttpConfig(ExplicitHttpConfig { protocol_config }));
}

/// Makes Envoy speak the HTTP version to the cluster that the client spoke.
pub(crate) fn use_downstream_protocol(cluster: &mut Cluster) {
    let config = UseDownstreamHttpConfig {
        http_protocol_options: Some(Default::default()),
        http2_protocol_options: Some(Default::default()),
        ..Default::default()
    };
    set_protocol_options(cluster, UpstreamProtocolOptions::UseDownstreamProtocolConfig(config));
}

fn set_protocol_options(cluster: &mut Cluster, options: UpstreamProtocolOptions) {
    let options = HttpProtocolOptions { upstream_protocol_options: Some(options), ..Default::default() };
    let name = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions".to_owned();
    cluster.typed_extension_protocol_options.insert(name, pack(&options));
}
