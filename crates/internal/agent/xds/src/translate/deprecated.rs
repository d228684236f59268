//! Replaces the fields that Envoy has deprecated by their successors, for the versions of Envoy that know them.
//!
//! Envoy 1.31 to 1.34 get the fields that Consul 1.21 sends them, because the oldest of them do not know the successors. So does a proxy
//! that states no version. The extensions choose their fields themselves, with the version checks of this module.
use proconsul_envoy::{
    cluster::{
        Cluster,
        cluster::{ClusterDiscoveryType, CustomClusterType, DiscoveryType, RefreshRate},
    },
    core::TypedExtensionConfig,
    matcher::MetadataMatcher,
    rbac::{Permission, Principal, Rbac, SourcedMetadata, permission::Rule, principal::Identifier},
};
use prost::Message;
use prost_types::{Any, Duration};

use crate::needs::EnvoyVersion;

/// Returns true if an Envoy gets the successors of the fields that were deprecated up to 1.35.
pub(crate) fn gets_successors(version: Option<EnvoyVersion>) -> bool {
    version >= Some([1, 35, 0])
}

/// Returns true if an Envoy has deprecated `common_config` of the OpenTelemetry access logger. No earlier one has its successors.
pub(crate) fn gets_flat_telemetry_logger(version: Option<EnvoyVersion>) -> bool {
    version >= Some([1, 37, 0])
}

/// `envoy.extensions.clusters.dns.v3.DnsCluster`.
#[derive(Message)]
struct DnsCluster {
    #[prost(message, optional, tag = "3")]
    dns_refresh_rate: Option<Duration>,
    #[prost(message, optional, tag = "4")]
    dns_failure_refresh_rate: Option<RefreshRate>,
    #[prost(bool, tag = "5")]
    respect_dns_ttl: bool,
    #[prost(message, optional, tag = "6")]
    dns_jitter: Option<Duration>,
    #[prost(message, optional, tag = "7")]
    typed_dns_resolver_config: Option<TypedExtensionConfig>,
    #[prost(int32, tag = "8")]
    dns_lookup_family: i32,
    #[prost(bool, tag = "9")]
    all_addresses_in_single_endpoint: bool,
}

/// Moves the DNS settings of a cluster with `dns_refresh_rate` into the cluster type `envoy.cluster.dns`. It runs after the extensions,
/// so that a property override finds the same paths for every Envoy.
pub(super) fn use_dns_cluster_type(cluster: &mut Cluster) {
    let is =
        |discovery: DiscoveryType| cluster.cluster_discovery_type == Some(ClusterDiscoveryType::Type(discovery.into()));
    let (is_logical, is_strict) = (is(DiscoveryType::LogicalDns), is(DiscoveryType::StrictDns));
    // Only a user sets these, and the cluster type would ignore them.
    let has_old_resolver =
        !cluster.dns_resolvers.is_empty() || cluster.use_tcp_for_dns_lookups || cluster.dns_resolution_config.is_some();
    if !(is_logical || is_strict) || cluster.dns_refresh_rate.is_none() || has_old_resolver {
        return;
    }
    let config = DnsCluster {
        dns_refresh_rate: cluster.dns_refresh_rate.take(),
        dns_failure_refresh_rate: cluster.dns_failure_refresh_rate.take(),
        respect_dns_ttl: std::mem::take(&mut cluster.respect_dns_ttl),
        dns_jitter: cluster.dns_jitter.take(),
        typed_dns_resolver_config: cluster.typed_dns_resolver_config.take(),
        // The new enum has the same values, after one for "unspecified".
        dns_lookup_family: std::mem::take(&mut cluster.dns_lookup_family).saturating_add(1),
        all_addresses_in_single_endpoint: is_logical,
    };
    let type_url = "type.googleapis.com/envoy.extensions.clusters.dns.v3.DnsCluster".to_owned();
    cluster.cluster_discovery_type = Some(ClusterDiscoveryType::ClusterType(CustomClusterType {
        name: "envoy.cluster.dns".to_owned(),
        typed_config: Some(Any { type_url, value: config.encode_to_vec() }),
    }));
}

/// Replaces each `metadata` condition by a `sourced_metadata` condition on the same dynamic metadata.
pub(super) fn use_sourced_metadata(rules: &mut Rbac) {
    for policy in rules.policies.values_mut() {
        policy.principals.iter_mut().for_each(replace_in_principal);
        policy.permissions.iter_mut().for_each(replace_in_permission);
    }
}

fn replace_in_principal(principal: &mut Principal) {
    match &mut principal.identifier {
        Some(Identifier::AndIds(set) | Identifier::OrIds(set)) => set.ids.iter_mut().for_each(replace_in_principal),
        Some(Identifier::NotId(inner)) => replace_in_principal(inner),
        Some(Identifier::Metadata(matcher)) => {
            principal.identifier = Some(Identifier::SourcedMetadata(sourced(matcher)))
        }
        _ => {}
    }
}

fn replace_in_permission(permission: &mut Permission) {
    match &mut permission.rule {
        Some(Rule::AndRules(set) | Rule::OrRules(set)) => set.rules.iter_mut().for_each(replace_in_permission),
        Some(Rule::NotRule(inner)) => replace_in_permission(inner),
        Some(Rule::Metadata(matcher)) => permission.rule = Some(Rule::SourcedMetadata(sourced(matcher))),
        _ => {}
    }
}

fn sourced(matcher: &mut MetadataMatcher) -> SourcedMetadata {
    SourcedMetadata { metadata_matcher: Some(std::mem::take(matcher)), ..Default::default() }
}
