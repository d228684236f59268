//! Derives the services behind a gateway from its entry and from the catalog.
//!
//! The rows and their settings are a function of the entry and of the catalog, whatever the order of events. So a server that
//! restored a snapshot has the same ones as a server that applied every entry. (In Consul the order decides, for example,
//! whether a service that is named beside `*` keeps its own settings.) Only a row's indexes and its kind of service depend on
//! the order, as in Consul: most rows learn the kind from an event after their entry.

use super::{Gateways, WILDCARD, by_gateway};
use crate::peer::Peer;
use crate::tables::Tables;
use crate::tables::records::Record;
use crate::tables::services::StoredInstance;
use crate::tables::transaction::{Transaction, folded};
use crate::watch::{Change, WatchSet};
use proconsul_msgpack::GoStr;
use proconsul_structs::catalog::ServiceName;
use proconsul_structs::config_entry::{
    ConfigEntry, IngressGateway, IngressListener, IngressService, LinkedService, ServiceDefaults, TerminatingGateway,
};
use proconsul_structs::gateway::{GatewayService, GatewayServiceKind};
use proconsul_structs::raft::RaftIndex;
use proconsul_structs::service::ServiceKind;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Name of the service that servers register for themselves. It is not behind a gateway by `*`.
const CONSUL: &[u8] = b"consul";

/// Rows that an entry lists, `*` included. Empty for entries of other kinds.
fn listed_rows(entry: &ConfigEntry) -> Vec<GatewayService> {
    match entry {
        ConfigEntry::IngressGateway(entry) => ingress_rows(entry),
        ConfigEntry::TerminatingGateway(entry) => terminating_rows(entry),
        _ => Vec::new(),
    }
}

fn ingress_rows(entry: &IngressGateway) -> Vec<GatewayService> {
    let listeners = entry.listeners.iter().flatten();
    let services = listeners.flat_map(|at| at.services.iter().flatten().map(move |service| (at, service)));
    let row = |(listener, service): (&IngressListener, &IngressService)| GatewayService {
        gateway: ServiceName { name: entry.name.clone() },
        service: ServiceName { name: service.name.clone() },
        gateway_kind: ServiceKind::IngressGateway,
        port: listener.port,
        protocol: listener.protocol.clone(),
        hosts: service.hosts.clone(),
        ..GatewayService::default()
    };
    services.map(row).collect()
}

fn terminating_rows(entry: &TerminatingGateway) -> Vec<GatewayService> {
    let row = |service: &LinkedService| GatewayService {
        gateway: ServiceName { name: entry.name.clone() },
        service: ServiceName { name: service.name.clone() },
        gateway_kind: ServiceKind::TerminatingGateway,
        ca_file: service.ca_file.clone(),
        cert_file: service.cert_file.clone(),
        key_file: service.key_file.clone(),
        sni: service.sni.clone(),
        auto_host_rewrite: !service.disable_auto_host_rewrite,
        ..GatewayService::default()
    };
    entry.services.iter().flatten().map(row).collect()
}

/// True if two entries of one gateway list the same services in the same way. Nothing is done then, as in Consul.
fn lists_the_same(old: &ConfigEntry, new: &ConfigEntry) -> bool {
    match (old, new) {
        (ConfigEntry::IngressGateway(old), ConfigEntry::IngressGateway(new)) => old.listeners == new.listeners,
        (ConfigEntry::TerminatingGateway(old), ConfigEntry::TerminatingGateway(new)) => old.services == new.services,
        _ => false,
    }
}

/// Name and kind of the gateway that an entry configures. `None` for entries without rows.
fn gateway_of(entry: &ConfigEntry) -> Option<(&GoStr, ServiceKind)> {
    match entry {
        ConfigEntry::IngressGateway(entry) => Some((&entry.name, ServiceKind::IngressGateway)),
        ConfigEntry::TerminatingGateway(entry) => Some((&entry.name, ServiceKind::TerminatingGateway)),
        _ => None,
    }
}

/// Reads that rows are derived from.
impl Tables {
    /// Rows of an entry by their keys, without indexes. A service that the entry names has the settings given there; `*` covers
    /// only the others.
    fn derive_rows(&self, entry: &ConfigEntry) -> BTreeMap<Vec<u8>, GatewayService> {
        let listed = listed_rows(entry);
        let mut rows = BTreeMap::new();
        for row in &listed {
            let states_kind = row.gateway_kind == ServiceKind::TerminatingGateway;
            let service_kind =
                if states_kind { self.backend_kind(&row.service.name) } else { GatewayServiceKind::Unregistered };
            rows.insert(by_gateway(row), GatewayService { service_kind, ..row.clone() });
        }
        for wild in listed.iter().filter(|row| *row.service.name == *WILDCARD) {
            for name in self.names_under_wildcard(&wild.gateway_kind) {
                let row = self.wildcard_row(wild, name);
                rows.entry(by_gateway(&row)).or_insert(row);
            }
        }
        rows
    }

    /// Row of a service that `*` covers. It states only the kind of a destination.
    fn wildcard_row(&self, wild: &GatewayService, name: GoStr) -> GatewayService {
        let service_kind =
            Some(self.backend_kind(&name)).filter(|kind| *kind == GatewayServiceKind::Destination).unwrap_or_default();
        GatewayService { service: ServiceName { name }, from_wildcard: true, service_kind, ..wild.clone() }
    }

    /// Services that `*` covers in the entry of a gateway of this kind.
    fn names_under_wildcard(&self, gateway: &ServiceKind) -> Vec<GoStr> {
        let kinds: &[ServiceKind] = match gateway {
            ServiceKind::IngressGateway => &[ServiceKind::ConnectEnabled],
            _ => &[ServiceKind::Typical, ServiceKind::Destination],
        };
        let names = kinds.iter().flat_map(|kind| self.names_of_kind(kind, &mut WatchSet::off()).1);
        names.filter_map(|name| self.name_under_wildcard(gateway, &name.name)).collect()
    }

    /// Name under which `*` covers a service; `None` if it does not. For an ingress gateway it covers services that the mesh can
    /// reach; for a terminating one, services with instances outside the mesh, and external destinations.
    fn name_under_wildcard(&self, gateway: &ServiceKind, name: &[u8]) -> Option<GoStr> {
        if *name == *WILDCARD {
            return None;
        }
        let own = (*name != *CONSUL).then_some(name);
        if *gateway == ServiceKind::IngressGateway {
            return self.spelling_of(&ServiceKind::ConnectEnabled, own?);
        }
        let without_mesh = |name: &&[u8]| self.services.named(Peer::LOCAL, name).any(|it| !it.is_native());
        let plain = own.filter(without_mesh).and_then(|name| self.spelling_of(&ServiceKind::Typical, name));
        plain.or_else(|| self.spelling_of(&ServiceKind::Destination, name))
    }

    /// Kind of thing that a name stands for: a registered service, a destination outside the mesh, or neither.
    pub fn backend_kind(&self, name: &[u8]) -> GatewayServiceKind {
        if self.services.has_instance_of(Peer::LOCAL, name) {
            GatewayServiceKind::Service
        } else if self.is_destination(name) {
            GatewayServiceKind::Destination
        } else {
            GatewayServiceKind::Unregistered
        }
    }

    /// True if the settings of a service make it a destination outside the mesh.
    pub(in crate::tables) fn is_destination(&self, name: &[u8]) -> bool {
        self.service_defaults_of(name).is_some_and(|entry| entry.destination.is_some())
    }

    fn service_defaults_of(&self, name: &[u8]) -> Option<&ServiceDefaults> {
        let key = ConfigEntry::key_of(&[b"service-defaults", name]).ok()?;
        match &**self.records.get::<ConfigEntry>(&key)? {
            ConfigEntry::ServiceDefaults(entry) => Some(entry),
            _ => None,
        }
    }

    /// Derives the table after a restore. Rows get the modify indexes of their entries, as in Consul.
    pub(crate) fn derive_gateways(&mut self) {
        let (mut table, mut newest) = (Gateways::default(), 0);
        for entry in self.records.in_order::<ConfigEntry>() {
            let index = Record::raft_index(&**entry).modify_index;
            let raft_index = RaftIndex { create_index: index, modify_index: index };
            for row in self.derive_rows(entry).into_values() {
                table.insert(GatewayService { raft_index, ..row });
                newest = newest.max(index);
            }
        }
        *self.gateways = table;
        if self.indexes.gateway_services == 0 {
            self.indexes.gateway_services = newest;
        }
    }
}

#[cfg(test)]
impl Tables {
    /// Copy in which rows have neither indexes nor kinds of services.
    pub(crate) fn without_gateway_history(&self) -> Tables {
        let mut tables = self.clone();
        let mut table = Gateways::default();
        for row in self.gateways.by_gateway.values() {
            let (raft_index, service_kind) = Default::default();
            table.insert(GatewayService { raft_index, service_kind, ..GatewayService::clone(row) });
        }
        *tables.gateways = table;
        tables
    }

    /// Copy in which the table is derived again.
    pub(crate) fn with_gateways_derived(&self) -> Tables {
        let mut tables = self.clone();
        tables.derive_gateways();
        tables.indexes.gateway_services = self.indexes.gateway_services;
        tables
    }
}

impl Transaction<'_> {
    /// Updates the rows of a gateway after its config entry changed. Either entry may be missing. The new one must be stored, or
    /// the old one removed, already.
    pub(in crate::tables) fn entry_of_gateway_changed(
        &mut self,
        old: Option<&ConfigEntry>,
        new: Option<&ConfigEntry>,
    ) -> Result<(), String> {
        let Some((gateway, kind)) = new.or(old).and_then(gateway_of) else { return Ok(()) };
        if old.zip(new).is_some_and(|(old, new)| lists_the_same(old, new)) {
            return Ok(());
        }
        let of_kind = |row: &&Arc<GatewayService>| row.gateway_kind == kind;
        let before: Vec<_> = self.tables.gateways.of(gateway).filter(of_kind).cloned().collect();
        for row in &before {
            self.remove_gateway_row(row);
        }
        let rows = new.map(|entry| self.tables.derive_rows(entry)).unwrap_or_default();
        for row in rows.into_values() {
            self.put_gateway_row(row);
        }
        // Also needed if no service is behind the gateway, before or now.
        self.touch_gateway(gateway, &kind);
        self.update_service_addresses(old, new)?;
        if kind == ServiceKind::TerminatingGateway {
            self.reset_gateway_claims(gateway);
        }
        Ok(())
    }

    /// Updates gateways after the settings of a service changed: it may have become a destination outside the mesh, or stopped
    /// being one.
    pub(in crate::tables) fn settings_of_service_changed(&mut self, old: Option<&ConfigEntry>, name: &GoStr) {
        let was = matches!(old, Some(ConfigEntry::ServiceDefaults(old)) if old.destination.is_some());
        match (was, self.tables.is_destination(name)) {
            (false, false) => return,
            (_, true) => self.add_kind_name(&ServiceKind::Destination, name),
            (true, false) => self.destination_left(name),
        }
        // Consul overlooks settings that are rewritten without their destination.
        if self.tables.service_defaults_of(name).is_none_or(|settings| settings.destination.is_some()) {
            self.update_claims_of_destination(name);
        }
        let kind = self.tables.backend_kind(name);
        self.update_wildcard_rows(name, Some(&kind));
        self.state_kind(name, kind);
    }

    fn destination_left(&mut self, name: &GoStr) {
        let mut instances = self.tables.services.named(Peer::LOCAL, name);
        let is_left = instances.any(|instance| *instance.kind() == ServiceKind::Destination);
        drop(instances);
        if !is_left {
            self.remove_kind_name(&ServiceKind::Destination, name);
        }
    }

    /// Updates gateways after an instance came, changed or went. Takes it as it was and as it is.
    pub(in crate::tables) fn update_gateways_of_instance(
        &mut self,
        old: Option<&StoredInstance>,
        new: Option<&StoredInstance>,
    ) {
        let counts = |row: &&StoredInstance| row.peer_name().is_empty() && !self.tables.gateways.is_empty();
        let [old, new] = [old, new].map(|instance| instance.filter(counts));
        if let Some(new) = new {
            self.instance_came(new);
        }
        let Some(old) = old else { return };
        if new.is_none() {
            self.unclaim_for_deregistration(old);
        }
        let unreachable = old.destination().filter(|name| !self.tables.services.has_way_to(Peer::LOCAL, name));
        for name in unreachable.into_iter().chain([old.name()]) {
            self.update_wildcard_rows(name, None);
            if new.is_none() && self.tables.gateways.serving(name).any(|row| !row.from_wildcard) {
                self.state_kind(name, self.tables.backend_kind(name));
            }
        }
    }

    fn instance_came(&mut self, row: &StoredInstance) {
        let is_ordinary = *row.kind() == ServiceKind::Typical && **row.name() != *CONSUL;
        self.update_wildcard_rows(row.name(), is_ordinary.then_some(&GatewayServiceKind::Service));
        if is_ordinary {
            self.state_kind(row.name(), GatewayServiceKind::Service);
        }
        if let Some(destination) = row.destination() {
            self.update_wildcard_rows(destination, Some(&GatewayServiceKind::Service));
        }
    }

    /// Sets the kind of a service. As in Consul, only its first row by gateway and port gets it.
    fn state_kind(&mut self, name: &GoStr, service_kind: GatewayServiceKind) {
        let first = self.tables.gateways.serving(name).next().cloned();
        if let Some(row) = first {
            self.put_gateway_row(GatewayService { service_kind, ..GatewayService::clone(&row) });
        }
    }

    /// Adds and removes the rows that a service has by `*`, and gives them a kind if there is one.
    fn update_wildcard_rows(&mut self, name: &GoStr, kind: Option<&GatewayServiceKind>) {
        let wild: Vec<_> = self.tables.gateways.serving(WILDCARD).cloned().collect();
        for wild in &wild {
            self.update_wildcard_row(self.tables.wildcard_row(wild, name.clone()), kind);
        }
    }

    /// Updates one such row, unless the gateway's entry names the service.
    fn update_wildcard_row(&mut self, row: GatewayService, kind: Option<&GatewayServiceKind>) {
        let held = self.tables.gateways.get(&row).cloned();
        if held.as_ref().is_some_and(|held| !held.from_wildcard) {
            return;
        }
        let service_kind = kind.unwrap_or(&held.as_deref().unwrap_or(&row).service_kind).clone();
        match (self.tables.name_under_wildcard(&row.gateway_kind, &row.service.name), held) {
            (Some(name), _) => {
                self.put_gateway_row(GatewayService { service: ServiceName { name }, service_kind, ..row })
            }
            (None, Some(held)) => self.remove_gateway_row(&held),
            (None, None) => {}
        }
    }

    /// Stores a row if it is new or changed.
    fn put_gateway_row(&mut self, mut row: GatewayService) {
        let held = self.tables.gateways.get(&row);
        row.raft_index = held.map_or_else(RaftIndex::default, |held| held.raft_index);
        if held.is_some_and(|held| **held == row) {
            return;
        }
        let create_index = held.map_or(self.index, |held| held.raft_index.create_index);
        row.raft_index = RaftIndex { create_index, modify_index: self.index };
        self.gateway_row_changed(&row);
        self.tables.gateways.insert(row);
    }

    fn remove_gateway_row(&mut self, row: &GatewayService) {
        self.tables.gateways.remove(row);
        self.gateway_row_changed(row);
    }

    fn gateway_row_changed(&mut self, row: &GatewayService) {
        self.touch_gateway(&row.gateway.name, &row.gateway_kind);
        self.changes.note(Change::GatewayServices(folded(&row.service.name)));
    }

    fn touch_gateway(&mut self, gateway: &GoStr, kind: &ServiceKind) {
        self.touch_links_of_gateway(kind);
        self.tables.indexes.gateway_services = self.index;
        self.changes.note(Change::GatewayServices(folded(gateway)));
        self.changes.note(Change::AllGatewayServices);
    }
}
