//! Services whose virtual IP a terminating gateway keeps from being freed. Source: `catalog.go`, `config_entry.go`.
//!
//! Consul frees no address while its `gateway-services` table links the service to a terminating gateway. If the gateway's entry has a
//! wildcard, that table depends on the order of events: a link stays when the last instance takes another name or becomes native, and the
//! link of a service that the entry names is lost with its last instance. Responses show the links that the entry and the catalog imply,
//! see `gateways::derive`. Addresses must be freed at the same entry on every server, so Consul's links are followed here as claims.
//!
//! Consul derives its table again after a restore. Servers of proconsul must agree whenever they restarted, so a snapshot has an index
//! record for each claim that differs from the derived links.

use std::collections::BTreeMap;

use proconsul_structs::service::{NodeService, ServiceKind};

use crate::peer::Peer;
use crate::radix::Radix;
use crate::tables::Tables;
use crate::tables::keys::{compose, decompose};
use crate::tables::services::StoredInstance;
use crate::tables::transaction::Transaction;

/// Name that stands for all services in an entry.
const WILDCARD: &[u8] = b"*";
/// Name of the service that servers register for themselves.
const CONSUL: &[u8] = b"consul";

/// Prefixes of the index records, by the state of a claim. Its key follows in hexadecimal.
const RECORDS: [(&str, Option<Origin>); 3] = [
    ("proconsul.gateway_claim.named.", Some(Origin::Named)),
    ("proconsul.gateway_claim.wildcard.", Some(Origin::Wildcard)),
    ("proconsul.gateway_claim.none.", None),
];

/// Reason for a claim. Only one by `*` ends with the service's instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Named,
    Wildcard,
}

/// Claims by service and gateway.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct GatewayClaims(Radix<Origin>);

impl GatewayClaims {
    /// True if any gateway claims a service.
    pub(super) fn has(&self, service: &[u8]) -> bool {
        self.0.any_below(&compose(&[service]))
    }

    fn below(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Origin> {
        let (mut cursor, mut found) = (self.0.below(prefix), BTreeMap::new());
        while let Some((key, origin)) = cursor.advance() {
            found.insert(key.to_vec(), *origin);
        }
        found
    }

    fn set(&mut self, key: &[u8], origin: Option<Origin>) {
        match origin {
            Some(origin) => self.0.insert(key, origin),
            None => self.0.remove(key),
        };
    }
}

/// Folded name of the gateway in a claim's key.
fn gateway_in(key: &[u8]) -> Vec<u8> {
    decompose(key).pop().unwrap_or_default()
}

impl Tables {
    /// Claims that the derived links of one terminating gateway, or of all, stand for.
    fn derived_claims(&self, gateway: Option<&[u8]>) -> BTreeMap<Vec<u8>, Origin> {
        let rows = self.gateways.of_one_or_all(gateway).filter(|it| it.gateway_kind == ServiceKind::TerminatingGateway);
        let origin = |from_wildcard| if from_wildcard { Origin::Wildcard } else { Origin::Named };
        rows.map(|row| (compose(&[&row.service.name, &row.gateway.name]).to_vec(), origin(row.from_wildcard))).collect()
    }

    fn has_instance_outside_mesh(&self, service: &[u8]) -> bool {
        self.services.named(Peer::LOCAL, service).any(|instance| !instance.is_native())
    }

    /// Names of the index records for the claims that a restore would not derive.
    pub(in crate::tables) fn saved_gateway_claims(&self) -> Vec<Vec<u8>> {
        let (held, derived) = (self.virtual_ips.claims.below(&[]), self.derived_claims(None));
        let differing = held.keys().chain(derived.keys()).filter(|key| held.get(*key) != derived.get(*key));
        let name = |key: &Vec<u8>| {
            let (prefix, _) = RECORDS.iter().find(|(_, origin)| origin.as_ref() == held.get(key))?;
            let digits = key.iter().flat_map(|byte| format!("{byte:02x}").into_bytes());
            Some(prefix.bytes().chain(digits).collect())
        };
        differing.filter_map(name).collect()
    }

    /// Derives the claims after a restore, and corrects them by the snapshot's index records. Each record has the last index of its
    /// snapshot: Consul's servers keep unknown index records, and hand them back long outdated.
    pub(in crate::tables) fn restore_gateway_claims(&mut self) {
        let mut claims = GatewayClaims::default();
        for (key, origin) in self.derived_claims(None) {
            claims.set(&key, Some(origin));
        }
        let mut records = Vec::new();
        self.indexes.each_named(|name, index| {
            let Ok(name) = str::from_utf8(name) else { return };
            let claim =
                RECORDS.iter().find_map(|(prefix, origin)| Some((from_hex(name.strip_prefix(prefix)?)?, *origin)));
            records.extend(claim.map(|claim| (name.to_owned(), index, claim)));
        });
        let last_index = (!records.is_empty()).then(|| self.last_index());
        for (name, index, (key, origin)) in records {
            self.indexes.take_named(&name);
            if Some(index) == last_index {
                claims.set(&key, origin);
            }
        }
        self.virtual_ips.claims = claims;
    }
}

fn from_hex(digits: &str) -> Option<Vec<u8>> {
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok()).collect()
}

impl Transaction<'_> {
    /// Replaces a gateway's claims after its entry changed. Its links must be derived already.
    pub(in crate::tables) fn reset_gateway_claims(&mut self, gateway: &[u8]) {
        let (derived, folded) = (self.tables.derived_claims(Some(gateway)), gateway_in(&compose(&[gateway])));
        let claims = &mut self.tables.virtual_ips.claims;
        for key in claims.below(&[]).into_keys().filter(|key| gateway_in(key) == folded) {
            claims.set(&key, None);
        }
        for (key, origin) in derived {
            claims.set(&key, Some(origin));
        }
    }

    /// Drops one claim. Returns true if it existed.
    pub(in crate::tables) fn drop_gateway_claim(&mut self, service: &[u8], gateway: &[u8]) -> bool {
        self.tables.virtual_ips.claims.0.remove(&compose(&[service, gateway])).is_some()
    }

    /// Updates the claims for a registration, before its instance is stored, and even if the instance is unchanged.
    pub(in crate::tables) fn claim_for_registration(&mut self, service: &NodeService) {
        if !self.tables.virtual_ips.claims.has(WILDCARD) {
            return;
        }
        let is_ordinary =
            service.peer_name.is_empty() && service.kind == ServiceKind::Typical && *service.service != *CONSUL;
        let name = match service.kind {
            ServiceKind::ConnectProxy => &service.proxy.destination_service_name,
            _ if is_ordinary || service.connect.native => &service.service,
            _ => return,
        };
        if (is_ordinary && !service.connect.native) || self.tables.has_instance_outside_mesh(name) {
            self.claim_by_wildcard(name);
        }
    }

    /// Updates the claims after an instance was removed.
    pub(in crate::tables) fn unclaim_for_deregistration(&mut self, old: &StoredInstance) {
        if old.peer_name().is_empty() {
            let unreachable = old.destination().filter(|name| !self.tables.services.has_way_to(Peer::LOCAL, name));
            unreachable.into_iter().chain([old.name()]).for_each(|name| self.unclaim_by_wildcard(name));
        }
    }

    /// Updates the claims after the `service-defaults` of a destination were written, or removed.
    pub(in crate::tables) fn update_claims_of_destination(&mut self, name: &[u8]) {
        let is_external = self.tables.is_destination(name) && !self.tables.services.has_instance_of(Peer::LOCAL, name);
        if is_external || self.tables.has_instance_outside_mesh(name) {
            self.claim_by_wildcard(name);
        }
        self.unclaim_by_wildcard(name);
    }

    /// Lets every gateway with a `*` claim a service by it, also one whose entry names the service.
    fn claim_by_wildcard(&mut self, service: &[u8]) {
        for wildcard in self.tables.virtual_ips.claims.below(&compose(&[WILDCARD])).into_keys() {
            let key = compose(&[service, &gateway_in(&wildcard)]);
            if self.tables.virtual_ips.claims.0.get(&key) != Some(&Origin::Wildcard) {
                self.tables.virtual_ips.claims.set(&key, Some(Origin::Wildcard));
            }
        }
    }

    /// Drops the claims by `*` on a service that is no destination and has no instance outside the mesh.
    fn unclaim_by_wildcard(&mut self, service: &[u8]) {
        let held = self.tables.virtual_ips.claims.below(&compose(&[service]));
        if held.is_empty() || self.tables.has_instance_outside_mesh(service) || self.tables.is_destination(service) {
            return;
        }
        for (key, _) in held.iter().filter(|(_, origin)| **origin == Origin::Wildcard) {
            self.tables.virtual_ips.claims.set(key, None);
        }
    }
}

#[cfg(test)]
impl Tables {
    /// The tables without the claims, which no read shows.
    pub(crate) fn without_gateway_claims(&self) -> Self {
        let mut tables = self.clone();
        tables.virtual_ips.claims = GatewayClaims::default();
        tables
    }
}
