//! Records of Consul's index table, under Consul's names.
//!
//! An index that Consul does not have is saved only if a restore would derive a different value for it. Other servers store such records
//! under their names, and never read them.

use crate::Tables;
use crate::peer::Peer;
use crate::tables::{Indexes, PeerIndexes};
use proconsul_structs::raft::IndexEntry;
use std::collections::BTreeMap;

/// Prefix of the indexes of one peer's part of the catalog. The peer's name, or `~` for this cluster, and a colon follow.
const PEER: &str = "peer.";
/// Name of this cluster where a peer is named.
const LOCAL: &str = "~";

const SERVICE: &str = "service.";
const NODE: &str = "node.";
const SERVICE_KIND: &str = "service_kind.";
const KIND_NAMES: &str = "kind_service_names.";
const CONNECT: &str = "proconsul.connect.";
const PASSED_OVER: &str = "proconsul.passed_over";

/// Tables that count for the last index of all. Other records are about parts of these.
const TABLES: &[&str] = &[
    "acl-auth-methods",
    "acl-binding-rules",
    "acl-policies",
    "acl-roles",
    "acl-tokens",
    "checks",
    "config-entries",
    "connect-ca-builtin",
    "connect-ca-roots",
    "connect-intentions",
    "coordinates",
    "federation-states",
    "gateway-services",
    "kvs",
    "mesh-topology",
    "nodes",
    "peering",
    "peering-trust-bundles",
    "prepared-queries",
    "service-virtual-ips",
    "services",
    "sessions",
    "system-metadata",
    "tombstones",
];

/// Name in Consul's table, with the field that has the index here.
type Field<T> = (&'static str, fn(&mut T) -> &mut u64);

/// Indexes of whole tables.
const FIELDS: &[Field<Indexes>] = &[
    ("kvs", |it| &mut it.kvs),
    ("tombstones", |it| &mut it.tombstones),
    ("service-virtual-ips", |it| &mut it.virtual_ips),
    ("service-virtual-ips.imported", |it| &mut it.imported_virtual_ips),
    ("gateway-services", |it| &mut it.gateway_services),
    ("coordinates", |it| &mut it.coordinates),
    ("sessions", |it| &mut it.sessions),
];

/// Indexes of the catalog: of the whole catalog, and of each peer's part.
const CATALOG: &[Field<PeerIndexes>] =
    &[("nodes", |it| &mut it.nodes), ("services", |it| &mut it.services), ("checks", |it| &mut it.checks)];

/// Indexes that only each peer's part of the catalog has.
const PARTS: &[Field<PeerIndexes>] = &[
    ("service_last_extinction", |it| &mut it.service_extinction),
    ("node_last_extinction", |it| &mut it.node_extinction),
    (PASSED_OVER, |it| &mut it.passed_over),
];

/// Index that Consul has no record of: its name, its field, and its value if a file does not have it.
type Derived = (&'static str, fn(&mut Indexes) -> &mut u64, fn(&Indexes) -> u64);

const DERIVED: &[Derived] = &[
    ("proconsul.instances", |it| &mut it.instances, |it| it.all.services),
    // Consul starts from this value when it counts anew.
    ("proconsul.usage", |it| &mut it.usage, |it| it.all.nodes.max(it.all.services).max(it.kvs)),
];

/// Index records by name, in the order in which Consul saves them: by the bytes of the names.
#[derive(Default)]
struct Saved(BTreeMap<Vec<u8>, u64>);

impl Saved {
    fn put(&mut self, prefix: &str, name: &[u8], index: u64) {
        if index != 0 {
            let newest = self.0.entry([prefix.as_bytes(), name].concat()).or_default();
            *newest = index.max(*newest);
        }
    }

    fn last_index(&self) -> u64 {
        TABLES.iter().filter_map(|name| self.0.get(name.as_bytes()).copied()).max().unwrap_or(0)
    }

    fn put_of(&mut self, peer: &[u8], prefix: &str, name: &[u8], index: u64) {
        let peer = if peer.is_empty() { LOCAL.into() } else { String::from_utf8_lossy(peer) };
        self.put(&format!("{PEER}{peer}:{prefix}"), name, index);
    }
}

impl Tables {
    pub(crate) fn saved_indexes(&self) -> BTreeMap<Vec<u8>, u64> {
        let mut saved = Saved::default();
        // The functions in the tables above return mutable fields, so they are given a copy.
        let indexes = &mut self.indexes.clone();
        for (name, field) in FIELDS {
            saved.put("", name.as_bytes(), *field(indexes));
        }
        for (name, field) in CATALOG {
            saved.put("", name.as_bytes(), *field(&mut indexes.all));
        }
        indexes.each_peer(|peer, mut of_peer| {
            for (name, field) in CATALOG.iter().chain(PARTS) {
                saved.put_of(peer, "", name.as_bytes(), *field(&mut of_peer));
            }
        });
        indexes.each_service(|peer, name, index| saved.put_of(peer, SERVICE, name, index));
        indexes.each_node(|peer, name, index| saved.put_of(peer, NODE, name, index));
        indexes.each_service_kind(|peer, kind, index| {
            saved.put_of(peer, SERVICE_KIND, kind, index);
            saved.put(SERVICE_KIND, kind, index);
        });
        indexes.each_kind_names(|kind, index| saved.put(KIND_NAMES, kind, index));
        let restored = self.connect_as_restored();
        indexes.each_connect(|peer, name, index| {
            if restored.get(&(peer.to_vec(), name.to_vec())) != Some(&index) {
                saved.put_of(peer, CONNECT, name, index);
            }
        });
        indexes.each_named(|name, index| saved.put("", name, index));
        for (name, field, derive) in DERIVED {
            let index = *field(indexes);
            if index != derive(indexes) {
                saved.0.insert(name.as_bytes().to_vec(), index);
            }
        }
        let last_index = saved.last_index();
        saved.0.extend(self.saved_gateway_claims().into_iter().map(|name| (name, last_index)));
        saved.0
    }

    /// Restores one index record. It overrides whatever other records implied.
    pub(crate) fn restore_index(&mut self, record: &IndexEntry) {
        let (name, index) = (record.key.as_bytes(), record.value);
        let indexes = &mut self.indexes;
        if let Some(field) = field_of(FIELDS, name) {
            *field(indexes) = index;
        } else if let Some(field) = field_of(CATALOG, name) {
            *field(&mut indexes.all) = index;
        } else if let Some((peer, name)) = of_peer(name) {
            restore_of_peer(indexes, peer, name, record);
        } else if let Some(kind) = name.strip_prefix(KIND_NAMES.as_bytes()) {
            indexes.touch_kind_names(kind, index);
        } else if !name.starts_with(SERVICE_KIND.as_bytes()) {
            // Skips the index of a kind over all peers: it is the newest of each peer's.
            indexes.set(name, index);
        }
    }

    /// Derives the indexes that the file did not have, secondary ones included, once the whole file has been read.
    pub(crate) fn derive_indexes(&mut self) {
        let indexes = &mut self.indexes;
        for (name, field, derive) in DERIVED {
            let told = indexes.take_named(name);
            let index = told.unwrap_or_else(|| derive(indexes));
            *field(indexes) = index;
        }
        self.restore_gateway_claims();
        self.recheck_intentions(None);
    }

    /// Sets the indexes that Consul has no record of to the values that a restore derives, so that a snapshot need not hold them.
    /// Snapshots of a cluster pass through Consul's servers, which would hand such a record back long outdated.
    pub fn round_up_own_indexes(&mut self) {
        for (_, field, derive) in DERIVED {
            *field(&mut self.indexes) = derive(&self.indexes);
        }
    }

    /// Index of the last change of any table, for a snapshot's header.
    pub(crate) fn last_index(&self) -> u64 {
        Saved(self.saved_indexes()).last_index()
    }
}

/// Restores an index record of one peer's part of the catalog.
fn restore_of_peer(indexes: &mut Indexes, peer: Peer<'_>, name: &[u8], record: &IndexEntry) {
    let index = record.value;
    let rest = |prefix: &str| name.strip_prefix(prefix.as_bytes());
    if let Some(field) = field_of(CATALOG, name) {
        indexes.of_mut(peer, |it| *field(it) = index);
    } else if let Some(field) = field_of(PARTS, name) {
        indexes.of_mut(peer, |it| *field(it) = index);
        // The index over all peers is the newest of each peer's.
        let newest = field(&mut indexes.all);
        *newest = index.max(*newest);
    } else if let Some(name) = rest(SERVICE) {
        indexes.touch_service(peer, name, index);
    } else if let Some(name) = rest(NODE) {
        indexes.touch_node(peer, name, index);
    } else if let Some(kind) = rest(SERVICE_KIND) {
        indexes.touch_service_kind(peer, kind, index);
    } else if let Some(name) = rest(CONNECT) {
        indexes.touch_connect(peer, name, index);
    } else {
        indexes.set(&record.key, index);
    }
}

fn field_of<T>(fields: &[Field<T>], name: &[u8]) -> Option<fn(&mut T) -> &mut u64> {
    fields.iter().find(|(own, _)| own.as_bytes() == name).map(|(_, field)| *field)
}

/// Splits the name of an index into the peer and the name within the peer's part.
fn of_peer(name: &[u8]) -> Option<(Peer<'_>, &[u8])> {
    let rest = name.strip_prefix(PEER.as_bytes())?;
    let at = rest.iter().position(|byte| *byte == b':')?;
    let (peer, name) = (rest.get(..at)?, rest.get(at + 1..)?);
    Some((Peer::named(peer), name))
}
