//! Service instances with their health checks: the checks of the instance itself, and the checks of its node.
//!
//! Queries need no scans: an instance points to its node, and checks are indexed by instance.
//! Source: `catalog.go`; golden group `health`.
//!
//! # Indexes
//!
//! A blocking query returns when the index of its result exceeds the index that the client sent. Each service name has
//! an index, which advances when an instance, its node or one of their checks changes. That index is deleted with the
//! name's last instance, so that the state store does not grow with every name ever used. All names without instances
//! share the *extinction index* instead: the Raft index at which any service last lost its last instance.
//!
//! | Raft index | write | index reported for `web` |
//! |---|---|---|
//! | 10 | register `db` | 10: no extinction so far, so the highest index of nodes, services and checks |
//! | 11 | register `web` | 11: the index of the name |
//! | 12 | a check of `web` fails | 12 |
//! | 13 | register `api` on a new node | 12 |
//! | 14 | deregister `web` | 14: the extinction index |
//! | 15 | deregister `api` | 15: the extinction index, although `web` has not changed |
//!
//! These are Consul's rules, and they miss some changes. If an instance of `web` is registered again under the name
//! `www`, the result for `web` changes but its index does not. Responses must carry Consul's index, so such changes
//! advance a second index, [`Tables::passed_over_index`], which a blocking query compares as well.

use super::checks::shared;
use super::kinds::index_word;
use super::{InstanceSelector, StoredCheck, StoredInstance, Tables};
use crate::peer::Peer;
use crate::watch::{Watch, WatchSet};
use foldhash::fast::RandomState;
use proconsul_msgpack::GoStr;
use proconsul_structs::__private::folded;
use proconsul_structs::Shared;
use proconsul_structs::check::HealthCheck;
use proconsul_structs::health::CheckServiceNode;
use proconsul_structs::service::ServiceKind;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// The rows that an instance with its checks is built from. It shares them with the state store, so it is cheap to keep.
#[derive(Clone)]
pub struct StoredHealth {
    instance: Arc<StoredInstance>,
    /// Most instances have one check, and so has their node.
    checks: SmallVec<Arc<StoredCheck>, 2>,
}

impl StoredHealth {
    /// The instance.
    pub fn instance(&self) -> &StoredInstance {
        &self.instance
    }

    /// Number of the checks that count for the instance.
    pub fn check_count(&self) -> usize {
        self.checks.len()
    }

    /// True if both consist of the same rows. Rows are replaced when they change, never edited.
    pub(super) fn has_rows_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.instance, &other.instance)
            && self.checks.iter().map(Arc::as_ptr).eq(other.checks.iter().map(Arc::as_ptr))
    }

    /// Builds the form that responses show.
    pub fn build(&self) -> CheckServiceNode {
        joined(&self.instance, shared(self.checks.iter()))
    }
}

impl std::fmt::Debug for StoredHealth {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.build().fmt(f)
    }
}

/// Builder of the instances of one list. A check of a node counts for every instance on the node, and is built only once.
pub struct HealthBuilder<'a> {
    tables: &'a Tables,
    /// By the address of their rows, which the tables keep alive.
    node_checks: HashMap<usize, Shared<HealthCheck>, RandomState>,
}

impl<'a> HealthBuilder<'a> {
    /// Creates a builder for instances of these tables.
    pub fn new(tables: &'a Tables) -> Self {
        Self { tables, node_checks: HashMap::default() }
    }

    /// Builds an instance with its node and [its checks](Tables::checks_of).
    pub fn build(&mut self, instance: &StoredInstance) -> CheckServiceNode {
        let checks = self.tables.checks_of(instance).map(|stored| {
            let build = || Shared::from(stored.check());
            if stored.service_id().is_empty() {
                self.node_checks.entry(Arc::as_ptr(stored).addr()).or_insert_with(build).clone()
            } else {
                build()
            }
        });
        joined(instance, checks.collect())
    }
}

fn joined(instance: &StoredInstance, checks: Vec<Shared<HealthCheck>>) -> CheckServiceNode {
    CheckServiceNode {
        node: Some(Shared(Arc::clone(instance.node()))),
        service: Some(instance.service().into()),
        checks: (!checks.is_empty()).then_some(checks),
    }
}

impl Tables {
    /// Returns the instances of a service with their checks, ordered by lower-case node name and service id, and
    /// watches them.
    ///
    /// The index is the index of the service's name, which also advances with its checks. For a service without
    /// instances it is the index at which any service last lost its last instance or, if that has never happened, the
    /// highest index of the nodes, services and checks tables. A blocking query must also compare
    /// [`passed_over_index`](Self::passed_over_index).
    pub fn check_service_nodes(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        watches: &mut WatchSet,
    ) -> (u64, Vec<CheckServiceNode>) {
        self.check_service_tag_nodes(peer, service, &[], watches)
    }

    /// Like [`check_service_nodes`](Self::check_service_nodes), but returns only the instances that have all of `tags`,
    /// ignoring case. If the service has instances and none has the tags, the index is still the index of the service's
    /// name.
    pub fn check_service_tag_nodes(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        tags: &[GoStr],
        watches: &mut WatchSet,
    ) -> (u64, Vec<CheckServiceNode>) {
        let (index, found) = self.health_instances(peer, service, InstanceSelector::Tagged(tags), watches);
        (index, self.with_checks(&found))
    }

    /// Returns the index that [`check_service_nodes`](Self::check_service_nodes) would report, without building the
    /// result. Tags do not affect it.
    pub fn check_service_nodes_index(&self, peer: Peer<'_>, service: &[u8]) -> u64 {
        self.health_index(peer, service, self.services.has_instance_of(peer, service))
    }

    /// Returns the mesh endpoints of a service with their checks, and watches them: its sidecar proxies, its
    /// Connect-native instances, and the terminating gateways in front of it.
    ///
    /// The index is the highest index among the services in the result, so it may decrease when such a service is
    /// deregistered. A blocking query must therefore also compare [`connect_index`](Self::connect_index). An empty
    /// result has the index of a service without instances.
    pub fn check_connect_service_nodes(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        watches: &mut WatchSet,
    ) -> (u64, Vec<CheckServiceNode>) {
        let (index, found) = self.health_instances(peer, service, InstanceSelector::Connect, watches);
        (index, self.with_checks(&found))
    }

    /// Like [`check_service_tag_nodes`](Self::check_service_tag_nodes) or
    /// [`check_connect_service_nodes`](Self::check_connect_service_nodes), without building the result.
    pub fn health_instances(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        selector: InstanceSelector<'_>,
        watches: &mut WatchSet,
    ) -> (u64, Vec<&Arc<StoredInstance>>) {
        if let InstanceSelector::Tagged(tags) = selector {
            watches.add(|| Watch::health(peer, service));
            return (self.check_service_nodes_index(peer, service), self.tagged_instances(peer, service, tags));
        }
        watches.add(|| Watch::connect(peer, service));
        let (index, reached) = self.mesh_endpoints(peer, service, watches);
        let names: BTreeSet<&GoStr> = reached.iter().map(|instance| instance.name()).collect();
        let indexes = names.iter().map(|name| self.health_index(peer, name, true));
        let own = indexes.max().unwrap_or_else(|| self.health_index(peer, service, false));
        (index.max(own), reached)
    }

    /// Returns the ingress gateways in front of a service with their checks, and watches them. The index is the highest
    /// index among the gateways, or zero if there are none.
    pub fn check_ingress_service_nodes(&self, service: &[u8], watches: &mut WatchSet) -> (u64, Vec<CheckServiceNode>) {
        let (mut index, gateways) = self.gateways_serving(service, &ServiceKind::IngressGateway, watches);
        // Names that differ only in letter case are one service, which is listed once.
        let names: BTreeMap<GoStr, &GoStr> =
            gateways.iter().map(|gateway| (folded(gateway.name()), gateway.name())).collect();
        let mut found = Vec::new();
        for name in names.values() {
            let (own, nodes) = self.check_service_nodes(Peer::LOCAL, name, watches);
            index = index.max(own);
            found.extend(nodes);
        }
        (index, found)
    }

    /// Returns the gateways of one kind in front of a service with their checks, once for each port, and watches them.
    /// The index is the highest index among the gateways, or zero if there are none. A blocking query must also compare
    /// [`ingress_index`](Self::ingress_index).
    pub fn service_gateways(
        &self,
        service: &[u8],
        kind: &ServiceKind,
        watches: &mut WatchSet,
    ) -> (u64, Vec<CheckServiceNode>) {
        let (index, gateways) = self.gateways_serving(service, kind, watches);
        (index, self.with_checks(&gateways))
    }

    /// Returns every service instance with its checks, ordered by lower-case node name and service id. Watches the
    /// nodes, services and checks tables, and reports the highest of their indexes.
    pub fn service_dump(&self, peer: Peer<'_>, watches: &mut WatchSet) -> (u64, Vec<CheckServiceNode>) {
        let (index, found) = self.dump_instances(peer, None, watches);
        (index, self.with_checks(&found))
    }

    /// Returns every instance of one service kind with its checks, ordered by lower-case node name and service id, and
    /// watches them. The index is the index of that kind.
    pub fn service_dump_of_kind(
        &self,
        peer: Peer<'_>,
        kind: &ServiceKind,
        watches: &mut WatchSet,
    ) -> (u64, Vec<CheckServiceNode>) {
        let (index, found) = self.dump_instances(peer, Some(kind), watches);
        (index, self.with_checks(&found))
    }

    /// Like [`service_dump`](Self::service_dump) or [`service_dump_of_kind`](Self::service_dump_of_kind), without building the result.
    pub fn dump_instances(
        &self,
        peer: Peer<'_>,
        kind: Option<&ServiceKind>,
        watches: &mut WatchSet,
    ) -> (u64, Vec<&Arc<StoredInstance>>) {
        let Some(kind) = kind else {
            watches.add(|| Watch::all_services(peer));
            watches.add(|| Watch::nodes(peer));
            watches.add(|| Watch::checks(peer));
            return (self.catalog_index(peer), self.stored_instances(peer).collect());
        };
        watches.add(|| Watch::service_kind(peer, &GoStr::from(kind)));
        let found = self.stored_instances(peer).filter(|instance| instance.kind() == kind).collect();
        (self.indexes.service_kind(peer, &index_word(kind)), found)
    }

    /// Index of the last change of any node, service or check.
    pub fn catalog_index(&self, peer: Peer<'_>) -> u64 {
        let own = self.indexes.of(peer);
        own.services.max(own.nodes).max(own.checks)
    }

    /// Returns the checks that count for an instance: first the checks of its node, then the checks of the instance.
    pub fn checks_of<'a>(&'a self, instance: &'a StoredInstance) -> impl Iterator<Item = &'a Arc<StoredCheck>> {
        self.checks.counting_for(instance)
    }

    /// Builds instances with their nodes and [their checks](Self::checks_of).
    pub fn with_checks(&self, instances: &[&Arc<StoredInstance>]) -> Vec<CheckServiceNode> {
        let mut builder = HealthBuilder::new(self);
        instances.iter().map(|instance| builder.build(instance)).collect()
    }

    /// Returns the rows of an instance and of its checks.
    pub fn stored_health(&self, instance: &Arc<StoredInstance>) -> StoredHealth {
        StoredHealth { instance: Arc::clone(instance), checks: self.checks_of(instance).cloned().collect() }
    }

    /// Returns the index to report for a service name, by the rules in the module documentation. `exists` is true if the name
    /// has an instance.
    fn health_index(&self, peer: Peer<'_>, service: &[u8], exists: bool) -> u64 {
        let extinction = self.indexes.of(peer).service_extinction;
        if !exists && extinction != 0 {
            return extinction;
        }
        match self.indexes.service(peer, service) {
            0 => self.catalog_index(peer),
            own => own,
        }
    }
}
