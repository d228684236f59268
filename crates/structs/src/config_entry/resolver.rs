//! The `service-resolver` config entry, which selects the instances that receive a service's traffic, using subsets, redirects and
//! failover.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, LoadBalancer};
use crate::{GoDuration, List, Map, raft::RaftIndex, text_set::text_set};

/// The `service-resolver` config entry, which selects the instances that receive a service's traffic, using subsets, redirects and
/// failover.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceResolver {
    /// The kind of the config entry, which is `service-resolver`.
    pub kind: ConfigEntryKind,
    /// The name of the service that this entry resolves.
    pub name: GoStr,
    /// The subset to use when a request for the service names no subset. If empty, all instances are used.
    pub default_subset: GoStr,
    /// Named subsets of the service's instances. Each name must be a valid lowercase DNS label.
    pub subsets: Map<ServiceResolverSubset>,
    /// Redirects all of the service's traffic to another service, subset, datacenter or peered cluster. Cannot be combined with
    /// `failover`.
    pub redirect: Option<ServiceResolverRedirect>,
    /// Where to send traffic when no instance is healthy, keyed by subset name. The key `*` applies wherever no more specific key does.
    pub failover: Map<ServiceResolverFailover>,
    /// Prefers instances in the caller's region and zone. This is a Consul Enterprise feature, so proconsul rejects a non-empty mode.
    pub prioritize_by_locality: Option<PrioritizeByLocality>,
    /// The timeout for connecting to an instance of the service. Zero means the default of 5 seconds.
    pub connect_timeout: GoDuration,
    /// The timeout for an HTTP request to the service. Zero means the default of 15 seconds.
    pub request_timeout: GoDuration,
    /// How the proxies that call the service balance load among its instances.
    pub load_balancer: Option<LoadBalancer>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Hash of the config entry's content, which the server computes when it stores the entry. Zero if it has not been computed.
    pub hash: u64,
    /// The Raft indexes at which the config entry was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A subset of a service's instances, selected by a filter expression and by health status.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceResolverSubset {
    /// The filter expression that an instance must match to be in the subset. If empty, all instances match.
    pub filter: GoStr,
    /// If true, only instances whose health checks are all passing count as healthy. Otherwise instances with warnings count as healthy
    /// too.
    pub only_passing: bool,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The target to which a `service-resolver` redirects all of its service's traffic. At least one field must be set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceResolverRedirect {
    /// The service to redirect to. If empty, the service name is unchanged.
    pub service: GoStr,
    /// A subset of the target service, as defined in its `service-resolver`. If empty, the service's default subset is used.
    pub service_subset: GoStr,
    /// The namespace to redirect to. Namespaces are a Consul Enterprise feature, so proconsul rejects a non-empty value.
    pub namespace: GoStr,
    /// The admin partition to redirect to. Partitions are a Consul Enterprise feature, so proconsul rejects a non-empty value.
    pub partition: GoStr,
    /// The datacenter to redirect to. If empty, the datacenter is unchanged.
    pub datacenter: GoStr,
    /// The peered cluster to redirect to. Empty for the local cluster.
    pub peer: GoStr,
    /// The sameness group (an ordered set of clusters) to redirect to. This is a Consul Enterprise feature, so proconsul rejects a
    /// non-empty value.
    pub sameness_group: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Where a service's traffic is sent when the service, or a subset of it, has no healthy instances.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceResolverFailover {
    /// The service to fail over to. If empty, the service name is unchanged.
    pub service: GoStr,
    /// A subset of the target service, as defined in its `service-resolver`. If empty, the service's default subset is used.
    pub service_subset: GoStr,
    /// The namespace to fail over to. Namespaces are a Consul Enterprise feature, so proconsul rejects a non-empty value.
    pub namespace: GoStr,
    /// The datacenters to fail over to, tried in order. Cannot be combined with `targets`.
    pub datacenters: List<GoStr>,
    /// The failover targets, tried in order. Cannot be combined with `service`, `service_subset` or `datacenters`.
    pub targets: List<ServiceResolverFailoverTarget>,
    /// How the failover targets are ordered. This is a Consul Enterprise feature, so proconsul rejects a policy with a non-empty mode.
    pub policy: Option<FailoverPolicy>,
    /// The sameness group (an ordered set of clusters) to fail over to. This is a Consul Enterprise feature, so proconsul rejects a
    /// non-empty value.
    pub sameness_group: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// One target to which a service's traffic can fail over: another service, subset, datacenter or peered cluster.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceResolverFailoverTarget {
    /// The service to fail over to. If empty, the service name is unchanged.
    pub service: GoStr,
    /// A subset of the target service, as defined in its `service-resolver`. If empty, the service's default subset is used.
    pub service_subset: GoStr,
    /// The admin partition to fail over to. Partitions are a Consul Enterprise feature, so proconsul rejects a non-empty value.
    pub partition: GoStr,
    /// The namespace to fail over to. Namespaces are a Consul Enterprise feature, so proconsul rejects a non-empty value.
    pub namespace: GoStr,
    /// The datacenter to fail over to. If empty, the datacenter is unchanged.
    pub datacenter: GoStr,
    /// The peered cluster to fail over to. Empty for the local cluster.
    pub peer: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// The order in which failover targets are tried.
    pub enum FailoverMode {
        /// No mode is set, so the failover targets are tried in the order in which they are listed.
        Unset = "",
        /// Tries the failover targets in the order in which they are listed.
        Sequential = "sequential",
        /// Tries the failover targets by locality, starting with the nearest region.
        OrderByLocality = "order-by-locality",
    }
}

/// Configures the order in which failover targets are tried. This is a Consul Enterprise feature.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct FailoverPolicy {
    /// How the failover targets are ordered.
    pub mode: FailoverMode,
    /// The regions to fail over to, in order of preference.
    pub regions: List<GoStr>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// Whether a proxy prefers upstream instances in its own locality (region and zone).
    pub enum LocalityMode {
        /// No mode is set, so locality does not affect which instances are used.
        Unset = "",
        /// Locality does not affect which instances are used.
        None = "none",
        /// Prefers instances in the proxy's own locality, and fails over to more distant instances when none of them is healthy.
        Failover = "failover",
    }
}

/// Configures whether proxies prefer upstream instances in their own region and zone. This is a Consul Enterprise feature.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct PrioritizeByLocality {
    /// Whether instances in the proxy's own region and zone are preferred.
    pub mode: LocalityMode,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
