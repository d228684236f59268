//! Virtual IPs of services behind terminating gateways. A gateway's instances have them among their tagged addresses, one
//! for each service that the gateway's entry names. The mesh sends requests for a service without a proxy there. Source:
//! `catalog.go`.

use crate::fold;
use crate::peer::Peer;
use crate::tables::Tables;
use crate::tables::records::Record;
use crate::tables::services::StoredInstance;
use crate::tables::transaction::Transaction;
use crate::tables::virtual_ip::Release;
use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ConfigEntry, TerminatingGateway};
use proconsul_structs::gateway::GatewayService;
use proconsul_structs::service::{NodeService, ServiceAddress, ServiceKind};
use std::collections::BTreeMap;

/// Prefix of the tags of such addresses: the tag of a service's own virtual IP, and a colon. The service's name follows.
const PREFIX: &str = "consul-virtual:";

type Addresses = BTreeMap<GoStr, ServiceAddress>;

impl Tables {
    /// Rows of the terminating gateways that serve a service.
    pub(in crate::tables) fn terminating_rows(&self, service: &[u8]) -> impl Iterator<Item = &GatewayService> {
        self.gateways
            .serving(service)
            .map(|row| &**row)
            .filter(|row| row.gateway_kind == ServiceKind::TerminatingGateway)
    }

    fn terminating_gateway(&self, name: &[u8]) -> Option<&TerminatingGateway> {
        let key = ConfigEntry::key_of(&[b"terminating-gateway", name]).ok()?;
        match &**self.records.get::<ConfigEntry>(&key)? {
            ConfigEntry::TerminatingGateway(entry) => Some(entry),
            _ => None,
        }
    }
}

impl Transaction<'_> {
    /// Prepares a registration: updates the gateways' claims on its virtual IP, and gives an instance of a terminating gateway the
    /// addresses of the services that the gateway's entry names.
    pub(in crate::tables) fn with_service_addresses(
        &mut self,
        mut service: NodeService,
    ) -> Result<NodeService, String> {
        self.claim_for_registration(&service);
        if service.kind == ServiceKind::TerminatingGateway
            && service.peer_name.is_empty()
            && self.tables.assigns_gateway_virtual_ips()
            && let Some(names) = self.tables.terminating_gateway(&service.service).map(named)
        {
            service.tagged_addresses.get_or_insert_default().extend(self.addresses_of(&names)?);
        }
        Ok(service)
    }

    /// Updates addresses after the entry of a terminating gateway changed. Its instances get other addresses, and services that
    /// it no longer names may lose their virtual IPs. In a cluster Consul's rules hold: the removal of an entry changes nothing,
    /// and every instance with the gateway's name counts, of whatever kind.
    pub(super) fn update_service_addresses(
        &mut self,
        old: Option<&ConfigEntry>,
        new: Option<&ConfigEntry>,
    ) -> Result<(), String> {
        let terminating = |entry: Option<&ConfigEntry>| match entry {
            Some(ConfigEntry::TerminatingGateway(entry)) => Some(entry.clone()),
            _ => None,
        };
        let (old, new) = (terminating(old), terminating(new));
        let Some(any) = new.as_ref().or(old.as_ref()) else { return Ok(()) };
        let is_shared = self.tables.shares_virtual_ips();
        if (is_shared && new.is_none()) || !self.tables.assigns_gateway_virtual_ips() {
            return Ok(());
        }
        let names = new.as_deref().map(named).unwrap_or_default();
        let addresses = self.addresses_of(&names)?;
        let instances = self.tables.services.named(Peer::LOCAL, &any.name);
        let gateways = instances.filter(|it| is_shared || *it.kind() == ServiceKind::TerminatingGateway);
        let gateways: Vec<_> = gateways.cloned().collect();
        gateways.iter().for_each(|instance| self.refresh_addresses(instance, &addresses));
        for name in old.as_deref().map(named).unwrap_or_default() {
            // For Consul a name in another letter case is another name here, though both have one address.
            if names.iter().any(|kept| if is_shared { *kept == name } else { fold::same(kept, &name) }) {
                continue;
            }
            // Consul still counts the gateway's instances as proxies for the services of the old entry.
            let is_proxied = self.drop_gateway_claim(&name, &any.name) && !gateways.is_empty();
            if !(is_shared && is_proxied) {
                self.release_virtual_ip(Peer::LOCAL, &name, Release::Unlisted);
            }
        }
        Ok(())
    }

    /// Stores an instance again, with these addresses in place of the addresses of its old entry.
    fn refresh_addresses(&mut self, instance: &StoredInstance, addresses: &Addresses) {
        let mut service = instance.service();
        let old = service.tagged_addresses.clone();
        let tagged = service.tagged_addresses.get_or_insert_default();
        tagged.retain(|tag, _| !tag.starts_with(PREFIX.as_bytes()));
        tagged.extend(addresses.clone());
        // In a cluster an instance without any address counts as changed, and tags and metadata stop being nil, as in Consul.
        let is_shared = self.tables.shares_virtual_ips();
        let is_same = tagged.iter().eq(old.iter().flatten());
        if is_same && !(is_shared && tagged.is_empty()) {
            return;
        }
        if is_shared {
            service.tags.get_or_insert_default();
            service.meta.get_or_insert_default();
        }
        if let Some(host) = self.tables.nodes.by_name(Peer::LOCAL, instance.node_name()).cloned() {
            self.put_instance(instance.node_name(), service, host);
        }
    }

    /// Addresses of these services, by the tags that gateways show them under. Assigns one to each service without.
    fn addresses_of(&mut self, names: &[GoStr]) -> Result<Addresses, String> {
        let mut addresses = Addresses::new();
        for name in names {
            let address = self.assign_virtual_ip(Peer::LOCAL, name)?;
            let tag = GoStr::from([PREFIX.as_bytes(), name].concat());
            addresses.insert(tag, ServiceAddress { address: GoStr::from(address.to_string()), port: 0 });
        }
        Ok(addresses)
    }
}

/// Names of the services in an entry; `*` is among them if the entry has it, as in Consul.
fn named(entry: &TerminatingGateway) -> Vec<GoStr> {
    entry.services.iter().flatten().map(|service| service.name.clone()).collect()
}
