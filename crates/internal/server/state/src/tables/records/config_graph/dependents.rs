//! Secondary indexes of config entries, by which a write or a query finds the entries that concern one service without a scan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use blake2::{Blake2b, Digest, digest::consts::U16};
use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind};

use super::affected::is_sound;
use super::exports::Exported;
use super::scope::links;
use super::view::View;
use crate::fold::fold;
use crate::radix::Radix;
use crate::tables::Tables;
use crate::tables::keys::compose;
use crate::tables::records::Record;
use crate::watch::{RecordTable, Watch, WatchSet};

/// Config entries by the services that they name. A key is the folded service, then a digest of the entry's own key: the entry's name
/// may be long, and must not be copied for each service.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::tables) struct Dependents {
    /// Routers, splitters, resolvers and ingress gateways, by the services to which they send traffic.
    senders: Radix<Arc<ConfigEntry>>,
    /// Intentions by their local sources.
    by_source: Radix<Arc<ConfigEntry>>,
    /// Names of the intentions whose chain fails the checks as it is stored, by folded name. Consul checks the chains of all intentions
    /// with most writes, so each of these makes unrelated writes fail. Usually there is none.
    unsound: Radix<GoStr>,
}

impl Dependents {
    /// Entries that send traffic to a service in any letter case, in order of kinds and folded names.
    pub(super) fn senders_to(&self, service: &[u8]) -> impl Iterator<Item = &Arc<ConfigEntry>> {
        in_order(self.senders.values_below(&compose(&[service])))
    }

    /// Folded names of a service, and of all services whose chains may see its entries.
    pub(super) fn reaching(&self, service: &[u8]) -> BTreeSet<Vec<u8>> {
        let (mut seen, mut pending) = (BTreeSet::new(), vec![service]);
        while let Some(service) = pending.pop() {
            if seen.insert(fold(service).into_owned()) {
                let senders = self.senders.values_below(&compose(&[service]));
                let in_chains = senders.filter(|entry| entry.kind() != ConfigEntryKind::IngressGateway);
                pending.extend(in_chains.map(|entry| entry.name().as_bytes()));
            }
        }
        seen
    }

    /// Folded names of the intentions whose stored chains fail the checks.
    pub(super) fn unsound(&self) -> impl Iterator<Item = Vec<u8>> {
        self.unsound.values().map(|name| fold(name).into_owned())
    }

    /// Sets or clears the rows of one entry.
    fn set_rows(&mut self, entry: &ConfigEntry, stored: Option<&Arc<ConfigEntry>>) {
        let (index, services) = match entry {
            ConfigEntry::ServiceIntentions(intentions) => {
                let local = intentions.sources.iter().flatten().filter(|source| source.peer.is_empty());
                (&mut self.by_source, local.map(|source| &source.name).collect())
            }
            _ => (&mut self.senders, links(entry)),
        };
        let digest = Blake2b::<U16>::digest(entry.key().unwrap_or_default());
        for service in services {
            let key = [&compose(&[service])[..], &digest[..]].concat();
            match stored {
                Some(stored) => index.insert(&key, Arc::clone(stored)),
                None => index.remove(&key),
            };
        }
    }
}

fn in_order<'a>(entries: impl Iterator<Item = &'a Arc<ConfigEntry>>) -> impl Iterator<Item = &'a Arc<ConfigEntry>> {
    entries.map(|entry| (entry.key().unwrap_or_default(), entry)).collect::<BTreeMap<_, _>>().into_values()
}

impl Tables {
    /// The `service-intentions` entries with a local source of this name in any letter case, in order of folded names. Watches all
    /// config entries. The index is the index of the config entries table.
    pub fn intentions_with_source(&self, source: &[u8], watches: &mut WatchSet) -> (u64, Vec<Arc<ConfigEntry>>) {
        watches.add(|| Watch::Records(RecordTable::ConfigEntries));
        let found = in_order(self.dependents.by_source.values_below(&compose(&[source])));
        (self.table_index::<ConfigEntry>(), found.cloned().collect())
    }

    /// Updates the rows of an entry after it was stored, restored or removed.
    pub(in crate::tables) fn index_config_entry(&mut self, old: Option<&ConfigEntry>, new: Option<&ConfigEntry>) {
        if let Some(old) = old {
            self.dependents.set_rows(old, None);
        }
        if let Some(new) = new {
            let stored = self.records.get::<ConfigEntry>(&new.key().unwrap_or_default());
            self.dependents.set_rows(new, stored);
        }
    }

    /// Checks the stored chains of the intentions that a changed entry bears on. `None`: the chains of all intentions, as after a restore.
    pub(in crate::tables) fn recheck_intentions(&mut self, changed: Option<&ConfigEntry>) {
        use ConfigEntryKind::{ExportedServices, ProxyDefaults, ServiceIntentions};
        let view = View::of(&self.records);
        let names = match changed.filter(|entry| !matches!(entry.kind(), ExportedServices | ProxyDefaults)) {
            Some(entry) => self.dependents.reaching(entry.name()),
            None => view.stored(ServiceIntentions).map(|entry| fold(entry.name()).into_owned()).collect(),
        };
        let exported = Exported::of(view);
        for name in names {
            let unsound = view.get(&ServiceIntentions, &name).filter(|entry| !is_sound(view, &exported, entry));
            let key = compose(&[&name]);
            match unsound {
                Some(entry) => drop(self.dependents.unsound.insert(&key, entry.name().clone())),
                None if self.dependents.unsound.contains(&key) => drop(self.dependents.unsound.remove(&key)),
                None => {}
            }
        }
    }
}
