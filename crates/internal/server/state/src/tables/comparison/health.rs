//! Finds the service instances that differ between two states, including their own checks and the checks of their nodes.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use foldhash::fast::RandomState;
use proconsul_msgpack::GoStr;
use proconsul_structs::__private::folded;
use proconsul_structs::health::CheckServiceNode;
use proconsul_structs::service::ServiceKind;
use smallvec::SmallVec;

use super::{Comparison, Difference};
use crate::compact::RowChange;
use crate::fold;
use crate::peer::{Peer, PeeredName};
use crate::tables::keys::of_peer;
use crate::tables::services::{BY_DESTINATION, BY_SERVICE, StoredInstance};
use crate::tables::{StoredHealth, Tables};

/// Instances of one peer that may have changed, from either state. They are in no order, and may repeat.
type Touched<'a> = Vec<&'a StoredInstance>;

/// Instances with a changed check, either a service check or a check of their node, by each name under which they are found.
#[derive(Default)]
pub(super) struct Checked {
    by_service: InstancesByName,
    by_destination: InstancesByName,
}

#[derive(Default)]
struct InstancesByName(HashMap<PeeredName, SmallVec<Arc<StoredInstance>, 2>, RandomState>);

impl InstancesByName {
    fn add(&mut self, name: &GoStr, instance: &Arc<StoredInstance>) {
        self.0.entry(PeeredName::new(instance.peer(), name)).or_default().push(Arc::clone(instance));
    }

    fn get(&self, peer: Peer<'_>, name: &[u8]) -> impl Iterator<Item = &Arc<StoredInstance>> {
        self.0.get(&PeeredName::new(peer, name)).into_iter().flatten()
    }
}

impl Checked {
    fn add(&mut self, instance: &Arc<StoredInstance>) {
        self.by_service.add(instance.name(), instance);
        if let Some(destination) = instance.destination() {
            self.by_destination.add(destination, instance);
        }
    }
}

impl Comparison<'_> {
    /// The instances of one service with their checks, as [`Tables::check_service_nodes`] lists them. An instance that took another
    /// name is gone under the old one.
    pub fn instances(&self, peer: Peer<'_>, service: &[u8]) -> Vec<Difference<CheckServiceNode>> {
        built(self.stored_instances(peer, service))
    }

    /// Like [`instances`](Self::instances), without building the result.
    pub fn stored_instances(&self, peer: Peer<'_>, service: &[u8]) -> Vec<Difference<StoredHealth>> {
        let mut rows = self.changed_instances(peer, service);
        // An instance that is not among these has the same row in both states. The sort is stable, so a changed row stays the first.
        rows.extend(self.checked().by_service.get(peer, service).map(|row| (Some(row), Some(row))));
        let order = |one: &RowChange<'_, StoredInstance>, other: &RowChange<'_, StoredInstance>| {
            either(*one).zip(either(*other)).map_or(Ordering::Equal, |(one, other)| one.by_node_and_id(other))
        };
        rows.sort_by(order);
        rows.dedup_by(|one, other| order(one, other).is_eq());
        rows.into_iter().filter_map(|rows| self.difference(rows)).collect()
    }

    /// The endpoints by which the mesh reaches a name, as [`Tables::check_connect_service_nodes`] lists them, each once. A proxy that
    /// got another destination is gone under the old one, and so are the instances of a gateway that no longer stands in front of the
    /// service.
    pub fn endpoints(&self, peer: Peer<'_>, name: &[u8]) -> Vec<Difference<CheckServiceNode>> {
        built(self.stored_endpoints(peer, name))
    }

    /// Like [`endpoints`](Self::endpoints), without building the result.
    pub fn stored_endpoints(&self, peer: Peer<'_>, name: &[u8]) -> Vec<Difference<StoredHealth>> {
        let prefix = of_peer(peer, [name]);
        let moved =
            self.after.services.by_destination.since(&self.before.services.by_destination, &prefix, &BY_DESTINATION);
        let mut touched = rows(moved);
        touched.extend(self.checked().by_destination.get(peer, name).map(Arc::as_ref));
        if peer.is_local() {
            self.touch_gateways(name, &mut touched);
        }
        let serves = |tables: &Tables, instance: &StoredInstance| {
            let destination = instance.destination();
            destination.is_some_and(|destination| fold::same(destination, name))
                || (peer.is_local() && tables.is_served_by(name, instance.name()))
        };
        self.differences(peer, touched, serves)
    }

    /// Adds the instances of terminating gateways in front of a service: the changed ones, or all if the gateway came or went.
    fn touch_gateways<'s>(&'s self, service: &[u8], touched: &mut Touched<'s>) {
        let (before, after) = (self.before.terminating_gateways(service), self.after.terminating_gateways(service));
        for gateway in before.union(&after) {
            if before.contains(gateway) && after.contains(gateway) {
                touched.extend(self.touched_instances(Peer::LOCAL, gateway));
            } else {
                for tables in [self.before, self.after] {
                    touched.extend(tables.services.named(Peer::LOCAL, gateway).map(Arc::as_ref));
                }
            }
        }
    }

    /// Instances of a service that changed, came or went, or have a changed check.
    fn touched_instances(&self, peer: Peer<'_>, service: &[u8]) -> Touched<'_> {
        let mut touched = rows(self.changed_instances(peer, service));
        touched.extend(self.checked().by_service.get(peer, service).map(Arc::as_ref));
        touched
    }

    /// Instances of a service that changed, came or went.
    fn changed_instances(&self, peer: Peer<'_>, service: &[u8]) -> Vec<RowChange<'_, StoredInstance>> {
        self.after.services.by_service.since(&self.before.services.by_service, &of_peer(peer, [service]), &BY_SERVICE)
    }

    /// Finds the instances of the later state with a changed check, once for all names. Instances that are gone, or have another
    /// name, are found by their own changes.
    fn checked(&self) -> &Checked {
        self.checked.get_or_init(|| {
            let mut found = Checked::default();
            let services = &self.after.services;
            let checks = self.changed_checks(&[]);
            // Checks come node by node. However many checks of a node have changed, its instances are added once.
            let mut last_node = None;
            for check in checks.flat_map(|change| change.before.into_iter().chain(change.after)) {
                let peer = check.peer();
                if check.service_id().is_empty() {
                    let node = Some(PeeredName::new(peer, check.node_name()));
                    if node != last_node {
                        services.on(peer, check.node_name()).for_each(|instance| found.add(instance));
                        last_node = node;
                    }
                } else if let Some(instance) = services.get(peer, check.node_name(), check.service_id()) {
                    found.add(instance);
                }
            }
            found
        })
    }

    /// Compares the instances with these nodes and ids, of which each state lists those that belong to it.
    fn differences(
        &self,
        peer: Peer<'_>,
        mut touched: Touched<'_>,
        belongs: impl Fn(&Tables, &StoredInstance) -> bool,
    ) -> Vec<Difference<StoredHealth>> {
        touched.sort_unstable_by(|one, other| one.by_node_and_id(other));
        touched.dedup_by(|one, other| one.by_node_and_id(other).is_eq());
        let mut found = Vec::new();
        for row in touched {
            let [old, new] = [self.before, self.after].map(|tables| {
                tables.services.get(peer, row.node_name(), row.id()).filter(|instance| belongs(tables, instance))
            });
            found.extend(self.difference((old, new)));
        }
        found
    }

    /// Joins the rows of an instance in both states with its checks. `None` if nothing differs.
    fn difference(&self, (old, new): RowChange<'_, StoredInstance>) -> Option<Difference<StoredHealth>> {
        let before = old.map(|instance| self.before.stored_health(instance));
        let after = new.map(|instance| self.after.stored_health(instance));
        match (&before, &after) {
            (None, None) => None,
            (Some(before), Some(after)) if before.has_rows_of(after) => None,
            _ => Some(Difference { before, after }),
        }
    }
}

impl Tables {
    /// Names of the terminating gateways in front of a service.
    fn terminating_gateways(&self, service: &[u8]) -> BTreeSet<GoStr> {
        let rows = self.gateways.serving(service).filter(|row| row.gateway_kind == ServiceKind::TerminatingGateway);
        rows.map(|row| folded(&row.gateway.name)).collect()
    }

    fn is_served_by(&self, service: &[u8], gateway: &[u8]) -> bool {
        let mut rows = self.gateways.serving(service);
        rows.any(|row| row.gateway_kind == ServiceKind::TerminatingGateway && fold::same(&row.gateway.name, gateway))
    }
}

fn built(changes: Vec<Difference<StoredHealth>>) -> Vec<Difference<CheckServiceNode>> {
    let build = |stored: Option<StoredHealth>| stored.as_ref().map(StoredHealth::build);
    changes.into_iter().map(|change| Difference { before: build(change.before), after: build(change.after) }).collect()
}

fn rows(pairs: Vec<RowChange<'_, StoredInstance>>) -> Touched<'_> {
    pairs.into_iter().filter_map(either).collect()
}

fn either((before, after): RowChange<'_, StoredInstance>) -> Option<&StoredInstance> {
    after.or(before).map(Arc::as_ref)
}
