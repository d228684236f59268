//! Finds the data that Consul 1.21 would drop or reject after a migration back to Consul.
//!
//! Consul drops the fields that it does not know, so only the final state is searched for those. An unknown type of record stops Consul,
//! even if the record was deleted later. So the snapshot and every later log entry are searched for those.
use std::{collections::BTreeSet, fmt, fs, io, path::Path, sync::Arc};

use parking_lot::Mutex;
use proconsul_msgpack::{
    Shaped, from_slice,
    internal::{UnknownField, decoding_stored, find_unknown},
};
use proconsul_raft::{
    Entry, Image, Output, StateMachine,
    storage::{Disk, FileSystem},
};
use proconsul_state::{
    Snapshot, Store, WatchSet,
    snapshot::{AnyItem, Item, Records, write_snapshot},
};
use proconsul_structs::{
    __private::entry_fields::{Effect, used_by},
    acl::{AclAuthMethod, AclBindingRule, AclPolicy, AclRole, AclToken},
    catalog::RegisterRequest,
    config_entry::{ConfigEntry, ConfigEntryKind, ConfigEntryRequest},
    connect_ca::{CaConfiguration, CaRoot},
    federation::FederationStateRequest,
    intention::Intention,
    kvs::DirEntry,
    operator::AutopilotConfig,
    prepared_query::PreparedQuery,
    raft::{IGNORE_UNKNOWN_TYPE_FLAG, MessageType},
    session::Session,
};
use serde::de::DeserializeOwned;

use super::{RAFT, children, owner};
use crate::cluster::StoreMachine;

/// Fields of a service without which its clients get another port, or none.
const PORT_FIELDS: [&[u8]; 3] = [b"Ports", b"LocalServicePorts", b"DestinationPort"];

/// Something that Consul 1.21 will not read as proconsul does. `Display` gives one line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Difference {
    /// Traffic or access would change, or Consul would not start.
    pub is_harmful: bool,
    /// The record or file, such as `config entry http-route/shop`.
    pub subject: String,
    /// What Consul does with it.
    pub effect: String,
}

/// Creates a difference.
pub fn difference(is_harmful: bool, subject: impl Into<String>, effect: impl Into<String>) -> Difference {
    Difference { is_harmful, subject: subject.into(), effect: effect.into() }
}

impl Difference {
    fn dropped(is_harmful: bool, subject: &str, field: &str) -> Self {
        difference(is_harmful, subject, format!("Consul does not know {field}"))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.subject, self.effect)
    }
}

/// Lists what Consul 1.21 would read differently in the data directory of a stopped agent. Data that cannot be examined counts as a
/// harmful difference. It blocks.
///
/// ```no_run
/// use proconsul_server::migrate::{differences, to_consul};
///
/// let data_dir = std::path::Path::new("/opt/consul");
/// if differences(data_dir)?.iter().all(|difference| !difference.is_harmful) {
///     to_consul(data_dir)?;
/// }
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// # Errors
/// The server runs, or its log cannot be opened.
pub fn differences(data_dir: &Path) -> io::Result<Vec<Difference>> {
    let store = Arc::new(Store::new());
    let replay = Replay { machine: StoreMachine::new(Arc::clone(&store)), store, found: Mutex::default() };
    let disk: Arc<dyn Disk> = Arc::new(FileSystem);
    let replayed = proconsul_raft::internal::replay(&disk, &data_dir.join(RAFT), &replay)?;
    let mut found = replay.found.into_inner();
    if let Err(error) = replayed.and_then(|()| of_state(&replay.store.snapshot(), &mut found)) {
        found.insert(difference(true, "the Raft data", format!("it cannot be examined: {error}")));
    }
    found.extend(children(&data_dir.join("services")).filter_map(|path| of_service_file(&path)));
    found.extend(owner::other_user(data_dir).map(|user| {
        let effect = format!("Consul's user {user} cannot read the files of this user; run this command as root");
        difference(true, data_dir.display().to_string(), effect)
    }));
    Ok(found.into_iter().collect())
}

/// A state machine that notes the records at which Consul's would stop.
struct Replay {
    machine: StoreMachine,
    store: Arc<Store>,
    found: Mutex<BTreeSet<Difference>>,
}

impl StateMachine for Replay {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        let commands = entries.iter().filter(|entry| entry.kind == Entry::COMMAND && entry.extensions.is_empty());
        self.found.lock().extend(commands.filter_map(|entry| of_command(&entry.data)));
        self.machine.apply(entries)
    }

    fn image(&self) -> Arc<dyn Image> {
        self.machine.image()
    }

    fn read(&self, from: &mut dyn io::Read) -> io::Result<Arc<dyn Image>> {
        self.machine.read(from)
    }

    fn replace(&self, index: u64, image: Arc<dyn Image>) {
        self.machine.replace(index, image);
        let (_, entries) = self.store.snapshot().tables.records::<ConfigEntry>(&mut WatchSet::off());
        self.found.lock().extend(entries.iter().filter_map(|entry| of_kind(entry)));
    }
}

fn of_command(command: &[u8]) -> Option<Difference> {
    let (&byte, body) = command.split_first()?;
    match MessageType::try_from(byte) {
        Ok(MessageType::ConfigEntry) => of_kind(&from_slice::<ConfigEntryRequest>(body).ok()?.entry),
        Err(_) if byte & IGNORE_UNKNOWN_TYPE_FLAG == 0 => Some(of_newer_type(byte)),
        _ => None,
    }
}

fn of_newer_type(byte: u8) -> Difference {
    difference(true, format!("records of message type {byte}"), "only a newer Consul starts with them")
}

fn of_kind(entry: &ConfigEntry) -> Option<Difference> {
    let effect = "Consul does not start with this kind in its snapshot or log, even if the entry was deleted since";
    matches!(entry.kind(), ConfigEntryKind::Unknown(_)).then(|| difference(true, subject_of(entry), effect))
}

fn subject_of(entry: &ConfigEntry) -> String {
    format!("config entry {}/{}", entry.kind(), entry.name())
}

/// The agent registers its saved services again, and would overwrite the catalog's.
fn of_service_file(path: &Path) -> Option<Difference> {
    let saved: serde_json::Value = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
    let service = &saved["Service"];
    let subject = format!("saved service {}", service["ID"].as_str()?);
    service["Ports"].get(0).map(|_| Difference::dropped(true, &subject, "Ports"))
}

fn of_state(state: &Snapshot, found: &mut BTreeSet<Difference>) -> io::Result<()> {
    for entry in state.tables.records::<ConfigEntry>(&mut WatchSet::off()).1 {
        let subject = subject_of(&entry);
        let fields = used_by(&entry).into_iter();
        found.extend(fields.map(|field| Difference::dropped(field.effect == Effect::Essential, &subject, &field.path)));
        found.extend(of_kind(&entry));
    }
    decoding_stored(|| write_snapshot(state, RecordScan { records: Records::new(), found })).map_err(io::Error::other)
}

/// Searches the records of a snapshot, while it is written, for unknown fields.
struct RecordScan<'a> {
    records: Records,
    found: &'a mut BTreeSet<Difference>,
}

impl io::Write for RecordScan<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.records.push(bytes);
        while let Some(item) = self.records.next_any().map_err(io::Error::other)? {
            match item {
                AnyItem::Known(Item::Record { kind, value }) => self.found.extend(of_record(kind, value)?),
                AnyItem::Newer { byte, .. } => self.found.extend([of_newer_type(byte)]),
                _ => {}
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The IDs of sessions and prepared queries give access, so they are left out.
fn of_record(kind: MessageType, value: &[u8]) -> io::Result<Vec<Difference>> {
    match kind {
        MessageType::Register => of_fields(value, |it: RegisterRequest| match (&it.service, &it.check) {
            (Some(service), _) => format!("service {} (ID {}) on {}", service.service, service.id, it.node),
            (_, Some(check)) => format!("check {} on {}", check.check_id, it.node),
            _ => format!("node {}", it.node),
        }),
        MessageType::Kvs => of_fields(value, |it: DirEntry| format!("key {}", it.key)),
        MessageType::Session => of_fields(value, |it: Session| format!("session {} on {}", it.name, it.node)),
        MessageType::PreparedQuery => of_fields(value, |it: PreparedQuery| format!("prepared query {}", it.name)),
        MessageType::AclTokenSet => of_fields(value, |it: AclToken| format!("token {}", it.accessor_id)),
        MessageType::AclPolicySet => of_fields(value, |it: AclPolicy| format!("policy {}", it.name)),
        MessageType::AclRoleSet => of_fields(value, |it: AclRole| format!("role {}", it.name)),
        MessageType::AclBindingRuleSet => of_fields(value, |it: AclBindingRule| format!("binding rule {}", it.id)),
        MessageType::AclAuthMethodSet => of_fields(value, |it: AclAuthMethod| format!("auth method {}", it.name)),
        MessageType::Intention => of_fields(value, |it: Intention| format!("intention {}", it.id)),
        MessageType::ConnectCa => of_fields(value, |it: CaRoot| format!("CA root {}", it.id)),
        MessageType::ConnectCaConfig => of_fields(value, |_: CaConfiguration| "the CA configuration".to_owned()),
        MessageType::Autopilot => of_fields(value, |_: AutopilotConfig| "the autopilot configuration".to_owned()),
        MessageType::FederationState => of_fields(value, |_: FederationStateRequest| "a federation state".to_owned()),
        _ => Ok(Vec::new()),
    }
}

fn of_fields<R: Shaped + DeserializeOwned>(value: &[u8], subject_of: fn(R) -> String) -> io::Result<Vec<Difference>> {
    let mut fields = Vec::new();
    let note = |field: &UnknownField<'_>| {
        fields.extend((!field.is_zero()).then(|| (PORT_FIELDS.contains(&field.key), field.to_string())));
    };
    find_unknown(R::shape(), value, note).map_err(io::Error::other)?;
    if fields.is_empty() {
        return Ok(Vec::new());
    }
    let subject = subject_of(from_slice(value).map_err(io::Error::other)?);
    Ok(fields.iter().map(|(is_harmful, path)| Difference::dropped(*is_harmful, &subject, path)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_at_which_consul_stops_is_harmful_and_one_that_it_skips_is_not() {
        let request = b"\xaarate-limit\x82\xa5Entry\x81\xa4Name\xa6global\xa2Op\xa6delete";
        let deletion = [&[MessageType::ConfigEntry.into(), 0xda, 0, request.len() as u8][..], request].concat();
        assert_eq!(of_command(&deletion).unwrap().subject, "config entry rate-limit/global");
        assert!(of_command(&[44, 0x80]).unwrap().is_harmful);
        assert_eq!(of_command(&[45 | IGNORE_UNKNOWN_TYPE_FLAG, 0x80]), None);
    }
}
