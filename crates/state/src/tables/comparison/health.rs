//! Service instances that differ between two states, with the checks that count for them.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_structs::folded;
use proconsul_structs::health::CheckServiceNode;
use proconsul_structs::service::ServiceKind;

use super::{Comparison, Difference};
use crate::fold;
use crate::peer::{Peer, PeeredName};
use crate::tables::Tables;
use crate::tables::keys::of_peer;
use crate::tables::services::{Instance, destination_of};

/// Keys of instances in the order in which answers list them: peer, node and id.
type Keys = BTreeSet<Vec<u8>>;

/// Instances with a changed check, their own or one of their node, by each name under which they are found.
#[derive(Default)]
pub(super) struct Checked {
    by_service: HashMap<PeeredName, Keys>,
    by_destination: HashMap<PeeredName, Keys>,
}

impl Checked {
    fn add(&mut self, instance: &Instance) {
        let (row, peer) = (&instance.row, Peer::named(&instance.row.peer_name));
        let file = |under: &mut HashMap<PeeredName, Keys>, name: &GoStr| {
            under.entry(PeeredName::new(peer, name)).or_default().insert(key(instance));
        };
        file(&mut self.by_service, &row.service_name);
        if let Some(destination) = destination_of(row) {
            file(&mut self.by_destination, destination);
        }
    }
}

impl Comparison<'_> {
    /// The instances of one service with their checks, as [`Tables::check_service_nodes`] lists them. An instance that took another
    /// name is gone under the old one.
    pub fn instances(&self, peer: Peer<'_>, service: &[u8]) -> Vec<Difference<CheckServiceNode>> {
        let has_name = |_: &Tables, instance: &Instance| fold::same(&instance.row.service_name, service);
        self.differences(self.touched_instances(peer, service), has_name)
    }

    /// The endpoints by which the mesh reaches a name, as [`Tables::check_connect_service_nodes`] lists them, each once. A proxy that
    /// got another destination is gone under the old one, and so are the instances of a gateway that no longer stands in front of the
    /// service.
    pub fn endpoints(&self, peer: Peer<'_>, name: &[u8]) -> Vec<Difference<CheckServiceNode>> {
        let prefix = of_peer(peer, [name]);
        let moved = self.after.services.by_destination.since(&self.before.services.by_destination, &prefix);
        let mut touched = keys(moved);
        touched.extend(self.checked().by_destination.get(&PeeredName::new(peer, name)).into_iter().flatten().cloned());
        if peer.is_local() {
            self.touch_gateways(name, &mut touched);
        }
        let serves = |tables: &Tables, instance: &Instance| {
            let destination = destination_of(&instance.row);
            destination.is_some_and(|destination| fold::same(destination, name))
                || (peer.is_local() && tables.is_served_by(name, &instance.row.service_name))
        };
        self.differences(touched, serves)
    }

    /// Adds the instances of terminating gateways in front of a service: the changed ones, or all if the gateway came or went.
    fn touch_gateways(&self, service: &[u8], touched: &mut Keys) {
        let (before, after) = (self.before.terminating_gateways(service), self.after.terminating_gateways(service));
        for gateway in before.union(&after) {
            if before.contains(gateway) && after.contains(gateway) {
                touched.extend(self.touched_instances(Peer::LOCAL, gateway));
            } else {
                let named = |tables: &'_ Tables| tables.services.named(Peer::LOCAL, gateway).map(key).collect::<Keys>();
                touched.extend(named(self.before));
                touched.extend(named(self.after));
            }
        }
    }

    /// Instances of a service that changed, came or went, or have a changed check.
    fn touched_instances(&self, peer: Peer<'_>, service: &[u8]) -> Keys {
        let prefix = of_peer(peer, [service]);
        let mut touched = keys(self.after.services.by_service.since(&self.before.services.by_service, &prefix));
        touched.extend(self.checked().by_service.get(&PeeredName::new(peer, service)).into_iter().flatten().cloned());
        touched
    }

    /// Finds the instances of the later state with a changed check, once for all names. Instances that are gone, or have another
    /// name, are found by their own changes.
    fn checked(&self) -> &Checked {
        self.checked.get_or_init(|| {
            let mut found = Checked::default();
            let services = &self.after.services;
            let checks = super::changed(&self.before.checks.by_node, &self.after.checks.by_node, &[]);
            for check in checks.flat_map(|change| change.before.into_iter().chain(change.after)) {
                let peer = Peer::named(&check.peer_name);
                if check.service_id.is_empty() {
                    services.on(peer, &check.node).for_each(|instance| found.add(instance));
                } else if let Some(instance) = services.get(peer, &check.node, &check.service_id) {
                    found.add(instance);
                }
            }
            found
        })
    }

    /// Compares the instances with these keys, of which each state lists those that belong to it.
    fn differences(
        &self,
        touched: Keys,
        belongs: impl Fn(&Tables, &Instance) -> bool,
    ) -> Vec<Difference<CheckServiceNode>> {
        let find = |tables: &Tables, key: &[u8]| {
            let instance = tables.services.by_node.get(key).filter(|instance| belongs(tables, instance))?;
            Some(tables.with_checks(instance))
        };
        let pairs = touched.iter().map(|key| (find(self.before, key), find(self.after, key)));
        let changed = pairs.filter(|(before, after)| match (before, after) {
            (Some(before), Some(after)) => !is_same(before, after),
            (before, after) => before.is_some() || after.is_some(),
        });
        changed.map(|(before, after)| Difference { before, after }).collect()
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

fn key(instance: &Instance) -> Vec<u8> {
    let row = &instance.row;
    of_peer(Peer::named(&row.peer_name), [&row.node, &row.service_id])
}

/// Keys of the instances that differ.
fn keys<'a>(pairs: impl Iterator<Item = (Option<&'a Instance>, Option<&'a Instance>)>) -> Keys {
    let differ = |(before, after): &(Option<&Instance>, Option<&Instance>)| match (before, after) {
        (Some(before), Some(after)) => !Arc::ptr_eq(&before.row, &after.row) || !Arc::ptr_eq(&before.node, &after.node),
        _ => true,
    };
    pairs.filter(differ).filter_map(|(before, after)| after.or(before)).map(key).collect()
}

/// True if both refer to the same records.
fn is_same(left: &CheckServiceNode, right: &CheckServiceNode) -> bool {
    let node = |one: &CheckServiceNode| one.node.as_ref().map(|node| Arc::as_ptr(&node.0));
    let service = |one: &CheckServiceNode| one.service.as_ref().map(|service| Arc::as_ptr(&service.0));
    let checks =
        |one: &CheckServiceNode| one.checks.iter().flatten().map(|check| Arc::as_ptr(&check.0)).collect::<Vec<_>>();
    node(left) == node(right) && service(left) == service(right) && checks(left) == checks(right)
}
