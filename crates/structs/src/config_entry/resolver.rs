//! `service-resolver`: which instances serve a service's name, with subsets, redirects and failover.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, LoadBalancer};
use crate::{GoDuration, List, Map, raft::RaftIndex, text_set::text_set};

/// `service-resolver`: instances behind a service's name, under that name.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceResolver {
    /// `service-resolver`.
    pub kind: ConfigEntryKind,
    /// The service.
    pub name: GoStr,
    /// The subset that is meant where none is named. Empty: all instances.
    pub default_subset: GoStr,
    /// Parts of its instances, by name. Names are labels of host names.
    pub subsets: Map<ServiceResolverSubset>,
    /// Redirect to another service. Excludes everything below but metadata.
    pub redirect: Option<ServiceResolverRedirect>,
    /// Failover for when no instance is healthy, by subset; `*` is for all others.
    pub failover: Map<ServiceResolverFailover>,
    /// Preference for near instances. Only where the edition has it.
    pub prioritize_by_locality: Option<PrioritizeByLocality>,
    /// Time limit for connecting. Zero: 5 s.
    pub connect_timeout: GoDuration,
    /// Time limit of a request. Zero: 15 s.
    pub request_timeout: GoDuration,
    /// Load balancing among the instances.
    pub load_balancer: Option<LoadBalancer>,
    /// Metadata.
    pub meta: Map<GoStr>,
    /// A digest of its content, which the server makes. Zero: none made yet.
    pub hash: u64,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// A part of a service's instances.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceResolverSubset {
    /// Filter expression that instances must match. Empty: all do.
    pub filter: GoStr,
    /// Leaves out instances with a check that warns, too.
    pub only_passing: bool,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Redirect from a service's name to another service. At least one field is set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceResolverRedirect {
    /// The service. Empty: the same.
    pub service: GoStr,
    /// A subset of the service. Empty: its default subset.
    pub service_subset: GoStr,
    /// Its namespace. Empty here always.
    pub namespace: GoStr,
    /// Its partition. Empty here always.
    pub partition: GoStr,
    /// Its datacenter. Empty: the same.
    pub datacenter: GoStr,
    /// Its peered cluster. Empty: our own.
    pub peer: GoStr,
    /// Its group of clusters, asked in turn. Only where the edition has it.
    pub sameness_group: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Failover for when no instance is healthy.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceResolverFailover {
    /// The service. Empty: the same.
    pub service: GoStr,
    /// A subset of the service. Empty: its default subset.
    pub service_subset: GoStr,
    /// Its namespace. Empty here always.
    pub namespace: GoStr,
    /// Datacenters to try in turn. Excludes `targets`.
    pub datacenters: List<GoStr>,
    /// Targets to try in turn. Excludes what is above.
    pub targets: List<ServiceResolverFailoverTarget>,
    /// Choice among them. Only where the edition has it.
    pub policy: Option<FailoverPolicy>,
    /// A group of clusters to try in turn. Only where the edition has it.
    pub sameness_group: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// One target of a failover. At least one field is set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceResolverFailoverTarget {
    /// The service. Empty: the same.
    pub service: GoStr,
    /// A subset of the service. Empty: its default subset.
    pub service_subset: GoStr,
    /// Its partition. Empty here always.
    pub partition: GoStr,
    /// Its namespace. Empty here always.
    pub namespace: GoStr,
    /// Its datacenter. Empty: the same.
    pub datacenter: GoStr,
    /// Its peered cluster. Empty: our own.
    pub peer: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// Order in which a failover tries its targets.
    pub enum FailoverMode {
        /// Not said: one after the other.
        Unset = "",
        /// One after the other.
        Sequential = "sequential",
        /// The nearest first.
        OrderByLocality = "order-by-locality",
    }
}

/// Choice of a failover among its targets.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct FailoverPolicy {
    /// Order of the targets.
    pub mode: FailoverMode,
    /// Regions to choose from, in order.
    pub regions: List<GoStr>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// Preference for near instances.
    pub enum LocalityMode {
        /// Not said: none.
        Unset = "",
        /// None.
        None = "none",
        /// Near instances first; others take over when no near instance is healthy.
        Failover = "failover",
    }
}

/// Preference for near instances.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct PrioritizeByLocality {
    /// Kind of preference.
    pub mode: LocalityMode,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
