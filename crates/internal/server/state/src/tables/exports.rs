//! Services that the `exported-services` entry shows to peers. Source: `peering.go`, `config_entry_exported_services.go`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::{Peering, PeeringTrustBundle};
use proconsul_structs::config_entry::{ConfigEntry, ExportedService};
use proconsul_structs::discovery_chain::{DiscoveryChainRequest, DiscoveryTarget};
use proconsul_structs::exported::PeeredServiceName;
use proconsul_structs::service::{CONSUL_SERVICE, ServiceKind};
use proconsul_types::{WireText, internal::GoQuoted};

use super::records::PeeringFacts;
use super::{Record, Tables};
use crate::watch::{RecordTable, Watch, WatchSet};

/// Name that stands for every service.
const WILDCARD: &str = "*";
/// Kinds of entries that give a name a discovery chain.
const CHAIN_KINDS: [&[u8]; 3] = [b"service-router", b"service-splitter", b"service-resolver"];

/// Names that one peer sees.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Exports {
    /// Greatest index of the peering and of the tables that were read.
    pub index: u64,
    /// Services whose instances the peer gets.
    pub services: BTreeSet<GoStr>,
    /// Names that the mesh reaches. With the wildcard, they include chains without instances.
    pub chains: BTreeSet<GoStr>,
}

impl Tables {
    /// One record by its name. Watches it. The index is the record's own, and the table's if there is none.
    pub fn record_with_own_index<R: Record>(&self, name: &[u8], watches: &mut WatchSet) -> (u64, Option<Arc<R>>) {
        let (index, record) = self.record::<R>(&[name], watches);
        (record.as_ref().map_or(index, |record| record.raft_index().modify_index), record)
    }

    /// Names that are exported to a peer. The servers' own service never is.
    pub fn exports_to(&self, peering: &Peering, watches: &mut WatchSet) -> Exports {
        let (index, entry) = self.export_entry(watches);
        let rules = rules(entry.as_deref()).filter(|rule| peers(rule).any(|peer| *peer == *peering.name));
        let services = rules.map(|rule| rule.name.clone()).filter(is_exportable).collect();
        let mut exports = Exports { index: index.max(peering.modify_index), services, chains: BTreeSet::new() };
        if exports.services.is_empty() {
            return exports;
        }
        let configured = self.chain_names(watches);
        if exports.services.remove(WILDCARD.as_bytes()) {
            exports.services.extend(self.exportable(&ServiceKind::Typical, &mut exports.index, watches));
            exports.chains.clone_from(&configured);
        }
        if !exports.services.is_subset(&exports.chains) {
            let proxied = self.exportable(&ServiceKind::ConnectEnabled, &mut exports.index, watches);
            watches.add(|| Watch::AllGatewayServices);
            let in_mesh = |name: &&GoStr| {
                configured.contains(*name) || proxied.contains(*name) || self.terminating_rows(name).next().is_some()
            };
            exports.chains.extend(exports.services.iter().filter(in_mesh).cloned());
        }
        exports
    }

    /// Targets of an exported chain, by id. `None`: the chain leads to the servers, and is withheld.
    ///
    /// # Errors
    /// The chain does not compile.
    pub fn exported_targets(
        &self,
        name: &GoStr,
        datacenter: &GoStr,
        watches: &mut WatchSet,
    ) -> Result<Option<Vec<DiscoveryTarget>>, WireText> {
        let request = DiscoveryChainRequest {
            name: name.clone(),
            evaluate_in_datacenter: datacenter.clone(),
            ..DiscoveryChainRequest::default()
        };
        let read = self.discovery_chain(&request, watches).map_err(|cause| {
            let name = GoQuoted(&name.to_str_lossy()).to_string();
            WireText::other(format!(
                "failed to get discovery chain targets for service {name}: failed to fetch discovery chain for {name}: {cause}"
            ))
        })?;
        let targets: Vec<_> = read.chain.targets.unwrap_or_default().into_values().collect();
        Ok(targets.iter().all(|target| is_exportable(&target.service)).then_some(targets))
    }

    /// Peers by exported service, with the wildcard resolved. The peerings need not exist.
    pub fn resolved_exports(&self, watches: &mut WatchSet) -> (u64, BTreeMap<GoStr, BTreeSet<GoStr>>) {
        let (mut index, entry) = self.export_entry(watches);
        let mut resolved = BTreeMap::<_, BTreeSet<_>>::new();
        for rule in rules(entry.as_deref()).filter(|rule| is_exportable(&rule.name)) {
            resolved.entry(rule.name.clone()).or_default().extend(peers(rule).cloned());
        }
        if let Some(peers) = resolved.remove(WILDCARD.as_bytes()) {
            for name in self.exportable(&ServiceKind::Typical, &mut index, watches) {
                resolved.entry(name).or_default().extend(peers.iter().cloned());
            }
        }
        (index, resolved)
    }

    /// Trust bundles of the active peers that may call any of these chains, by peer. One rule counts for a chain: the last with its
    /// name, else the last with the wildcard.
    pub fn trust_bundles_for<'a>(
        &self,
        chains: impl IntoIterator<Item = &'a GoStr>,
        watches: &mut WatchSet,
    ) -> (u64, Vec<Arc<PeeringTrustBundle>>) {
        let (mut index, entry) = self.export_entry(watches);
        let by_name: BTreeMap<_, _> = rules(entry.as_deref()).map(|rule| (rule.name.as_bytes(), rule)).collect();
        let rule_of = |chain: &GoStr| by_name.get(chain.as_bytes()).or(by_name.get(WILDCARD.as_bytes())).copied();
        let mut bundles = BTreeMap::new();
        for name in chains.into_iter().filter_map(rule_of).flat_map(peers) {
            let (changed, peering) = self.record_with_own_index::<Peering>(name, watches);
            index = index.max(changed);
            if let Some(peering) = peering.filter(|peering| peering.is_active()) {
                let (changed, bundle) = self.record_with_own_index(name, watches);
                index = index.max(changed);
                bundles.extend(bundle.map(|bundle| (peering.name.clone(), bundle)));
            }
        }
        (index, bundles.into_values().collect())
    }

    /// Imported services that have a virtual IP, by peer and name.
    pub fn imported_upstreams(&self, watches: &mut WatchSet) -> (u64, Vec<PeeredServiceName>) {
        watches.add(|| Watch::Records(RecordTable::VirtualIps));
        let imported = self.virtual_ips.all().map(|row| &row.service).filter(|service| !service.peer.is_empty());
        (self.indexes.imported_virtual_ips, imported.cloned().collect())
    }

    fn export_entry(&self, watches: &mut WatchSet) -> (u64, Option<Arc<ConfigEntry>>) {
        self.record(&[b"exported-services", b"default"], watches)
    }

    fn chain_names(&self, watches: &mut WatchSet) -> BTreeSet<GoStr> {
        let entries = CHAIN_KINDS.iter().flat_map(|kind| self.config_entries_of_kind(kind, watches).1);
        entries.map(|entry| entry.name().clone()).filter(is_exportable).collect()
    }

    /// Names of a kind that may be exported. Raises `index` to the kind's.
    fn exportable(&self, kind: &ServiceKind, index: &mut u64, watches: &mut WatchSet) -> BTreeSet<GoStr> {
        let (changed, names) = self.names_of_kind(kind, watches);
        *index = changed.max(*index);
        names.iter().map(|row| row.name.clone()).filter(is_exportable).collect()
    }
}

fn is_exportable(name: &GoStr) -> bool {
    *name != CONSUL_SERVICE
}

fn rules(entry: Option<&ConfigEntry>) -> impl Iterator<Item = &ExportedService> {
    match entry {
        Some(ConfigEntry::ExportedServices(entry)) => entry.services.as_deref().unwrap_or_default().iter(),
        _ => [].iter(),
    }
}

fn peers(rule: &ExportedService) -> impl Iterator<Item = &GoStr> {
    rule.consumers.iter().flatten().map(|consumer| &consumer.peer).filter(|peer| !peer.is_empty())
}
