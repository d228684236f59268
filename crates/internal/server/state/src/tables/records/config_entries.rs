//! Config entries. Source: `config_entry.go`.

use proconsul_msgpack::GoStr;
use proconsul_msgpack::Value;
use proconsul_structs::Shared;
use proconsul_structs::config_entry::{
    ConfigEntry, ConfigEntryKind, ConfigEntryOp, ConfigEntryRequest, ServiceIntentions,
};
use proconsul_structs::proxy::Opaque;
use proconsul_structs::service::ServiceKind;
use proconsul_types::WireText;

use super::config_graph::{self, Proposal};
use super::{BadKey, Record, refused};
use crate::Outcome;
use crate::peer::Peer;
use crate::tables::Tables;
use crate::tables::keys::compose;
use crate::tables::transaction::Transaction;
use crate::tables::virtual_ip::Release;
use crate::watch::{RecordTable, Watch, WatchSet};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Tables {
    /// The config entries of one kind, in order of folded names. Watches all config entries. The index is the index of
    /// the config entries table.
    pub fn config_entries_of_kind(&self, kind: &[u8], watches: &mut WatchSet) -> (u64, Vec<Arc<ConfigEntry>>) {
        watches.add(|| Watch::Records(RecordTable::ConfigEntries));
        let found = self.records.config_entries.values_below(&compose(&[kind])).cloned().collect();
        (<ConfigEntry as Record>::INDEX.map_or(0, |name| self.indexes.named(name)), found)
    }
}

impl Transaction<'_> {
    pub(super) fn apply_config_entry(&mut self, request: &ConfigEntryRequest) -> Result<Outcome, WireText> {
        let entry = &request.entry;
        let held = self.config_entry(entry).map(|held| Record::raft_index(held).modify_index);
        let given = Record::raft_index(entry).modify_index;
        // Zero stands for a missing entry.
        let as_given = held.unwrap_or(0) == given;
        match &request.op {
            ConfigEntryOp::UpsertCas | ConfigEntryOp::UpsertWithStatusCas if !as_given => Ok(Outcome::Bool(false)),
            ConfigEntryOp::Upsert | ConfigEntryOp::UpsertCas => {
                self.set_config_entry(entry.clone(), false).map(|()| Outcome::Bool(true))
            }
            ConfigEntryOp::UpsertWithStatusCas => {
                self.set_config_entry(entry.clone(), true).map(|()| Outcome::Bool(true))
            }
            ConfigEntryOp::DeleteCas if held != Some(given) => Ok(Outcome::Bool(false)),
            ConfigEntryOp::DeleteCas => self.delete_config_entry(entry).map(|()| Outcome::Bool(true)),
            ConfigEntryOp::Delete => self.delete_config_entry(entry).map(|()| Outcome::Nothing),
            other => Err(refused(format!("invalid config entry operation type: {other}"))),
        }
    }

    /// The stored entry of the same kind and name.
    fn config_entry(&self, like: &ConfigEntry) -> Option<&ConfigEntry> {
        let key = like.key().ok()?;
        self.tables.records.config_entries.get(&key).map(|entry| &**entry)
    }

    pub(super) fn set_config_entry(&mut self, mut entry: ConfigEntry, with_status: bool) -> Result<(), WireText> {
        let old = self.config_entry(&entry).cloned();
        if let (ConfigEntry::ServiceIntentions(new), Some(ConfigEntry::ServiceIntentions(old))) = (&entry, &old) {
            entry = ConfigEntry::ServiceIntentions(Shared::from(intentions_over((**new).clone(), old)?));
        }
        if !with_status {
            keep_status(&mut entry, old.as_ref());
        }
        if let ConfigEntry::ProxyDefaults(new) = &mut entry {
            Arc::make_mut(&mut new.0).protocol = protocol_in(&new.config);
        }
        config_graph::check(self.tables, &Proposal::write(&entry))?;
        self.config_entry_has_virtual_ip(&entry)?;
        let stored = self.store_record(entry.clone());
        stored.map_err(|_| refused("failed inserting config entry: object missing primary index"))?;
        self.config_entry_changed(old.as_ref(), Some(&entry))
    }

    /// Updates everything that depends on an entry, after it was stored or removed.
    fn config_entry_changed(&mut self, old: Option<&ConfigEntry>, new: Option<&ConfigEntry>) -> Result<(), WireText> {
        let Some(any) = new.or(old) else { return Ok(()) };
        self.tables.index_config_entry(old, new);
        self.note_changed_sources(old, new);
        self.tables.recheck_intentions(Some(any));
        if any.kind() == ConfigEntryKind::ServiceDefaults {
            self.settings_of_service_changed(old, any.name());
        }
        let done = self.entry_of_gateway_changed(old, new);
        done.map_err(|cause| refused(format!("failed to associate services to gateway: {cause}")))
    }

    pub(super) fn delete_config_entry(&mut self, like: &ConfigEntry) -> Result<(), WireText> {
        let Ok(key) = like.key() else { return Ok(()) };
        if self.tables.records.config_entries.contains(&key) {
            config_graph::check(self.tables, &Proposal::removal(like))?;
        }
        let Some(old) = self.remove_record::<ConfigEntry>(key) else { return Ok(()) };
        self.config_entry_changed(Some(&old), None)?;
        if let Some(service) = service_with_virtual_ip(&old) {
            self.release_virtual_ip(Peer::LOCAL, &service, Release::Removed);
        }
        Ok(())
    }

    /// Assigns a virtual IP to a service that only config entries may know: it can be reached too.
    fn config_entry_has_virtual_ip(&mut self, entry: &ConfigEntry) -> Result<(), WireText> {
        if let Some(service) = service_with_virtual_ip(entry).filter(|_| self.tables.assigns_virtual_ips()) {
            self.assign_virtual_ip(Peer::LOCAL, &service).map_err(refused)?;
        }
        Ok(())
    }
}

impl Tables {
    /// True if a config entry gives the service a virtual IP.
    pub(in crate::tables) fn has_virtual_ip_by_config(&self, service: &[u8]) -> bool {
        WITH_VIRTUAL_IP.iter().any(|kind| {
            let key = super::key::folded(&[kind.as_bytes(), service]);
            key.is_ok_and(|key| self.records.config_entries.contains(&key))
        })
    }
}

impl Tables {
    /// Restores a config entry as the file has it, and derives the parts that no file has.
    pub(crate) fn restore_config_entry(&mut self, mut entry: ConfigEntry) -> Result<(), BadKey> {
        if let ConfigEntry::ProxyDefaults(new) = &mut entry {
            Arc::make_mut(&mut new.0).protocol = protocol_in(&new.config);
        }
        let (index, name) = (Record::raft_index(&entry).modify_index, entry.name().clone());
        let is_destination = matches!(&entry, ConfigEntry::ServiceDefaults(entry) if entry.destination.is_some());
        let replaced = self.records.get::<ConfigEntry>(&entry.key()?).cloned();
        self.restore_record(entry.clone())?;
        self.index_config_entry(replaced.as_deref(), Some(&entry));
        if is_destination {
            // Changes noted here are discarded: nothing watches tables during a restore.
            Transaction::new(index, self).add_kind_name(&ServiceKind::Destination, &name);
        }
        Ok(())
    }
}

/// Protocol in the opaque settings of all proxies. Go decodes it weakly: the name matches in any letter case, and numbers and
/// booleans count as text.
fn protocol_in(config: &Opaque) -> GoStr {
    let config = || config.iter().flatten();
    let exact = config().find(|(name, _)| ***name == *b"protocol");
    let found = exact.or_else(|| config().find(|(name, _)| name.eq_ignore_ascii_case(b"protocol")));
    match found.map(|(_, value)| value) {
        Some(Value::Str(text)) => text.clone(),
        Some(Value::Int(number)) => GoStr::from(number.to_string()),
        Some(Value::Uint(number)) => GoStr::from(number.to_string()),
        Some(Value::F64(number)) => GoStr::from(number.to_string()),
        Some(Value::Bool(truth)) => GoStr::from(u8::from(*truth).to_string()),
        _ => GoStr::EMPTY,
    }
}

/// Kinds of config entries that give the service of their name a virtual IP.
const WITH_VIRTUAL_IP: [&str; 5] =
    ["service-router", "service-resolver", "service-splitter", "service-defaults", "service-intentions"];

fn service_with_virtual_ip(entry: &ConfigEntry) -> Option<GoStr> {
    let name = entry.name();
    let kind = entry.kind();
    let wild = kind == ConfigEntryKind::ServiceIntentions && name.contains(&b'*');
    let kind = GoStr::from(&kind);
    (!name.is_empty() && !wild && WITH_VIRTUAL_IP.iter().any(|with| kind == *with)).then(|| name.clone())
}

/// Keeps the stored status of entries whose status servers control. A status that a client writes is ignored.
fn keep_status(entry: &mut ConfigEntry, old: Option<&ConfigEntry>) {
    macro_rules! keep {
        ($($kind:ident),+) => {
            match entry {
                $(ConfigEntry::$kind(new) => {
                    let status = match old {
                        Some(ConfigEntry::$kind(old)) => old.status.clone(),
                        _ => Default::default(),
                    };
                    if new.status != status {
                        let mut changed = (**new).clone();
                        changed.status = status;
                        *new = Shared::from(changed);
                    }
                })+
                _ => {}
            }
        };
    }
    keep!(ApiGateway, HttpRoute, TcpRoute);
}

/// Checks the older form's ids of new sources against the ids of stored sources, and keeps the creation times.
fn intentions_over(mut new: ServiceIntentions, old: &ServiceIntentions) -> Result<ServiceIntentions, WireText> {
    let before = || old.sources.iter().flatten();
    let by_name: BTreeMap<_, _> = before().map(|old| ((&old.peer, &old.name), old)).collect();
    let by_id: BTreeMap<_, _> = before().map(|old| (&old.legacy_id, old)).collect();
    for (at, source) in new.sources.iter_mut().flatten().enumerate() {
        if source.legacy_id.is_empty() {
            continue;
        }
        if let Some(same) = by_name.get(&(&source.peer, &source.name)) {
            if same.legacy_id.is_empty() {
                return Err(refused(format!("Sources[{at}].LegacyID: cannot set this field")));
            }
            if same.legacy_id != source.legacy_id {
                return Err(refused(format!("Sources[{at}].LegacyID: cannot set this field to a different value")));
            }
        }
        let created = by_id.get(&source.legacy_id);
        if let Some(created) = created.and_then(|old| old.legacy_create_time) {
            source.legacy_create_time = Some(created);
        }
    }
    Ok(new)
}
