//! Tables of records: one for each type, with one key for each record.
//!
//! Each table does what Consul's does when an entry is applied: it makes the checks of the state machine, keeps a record's create
//! index, and moves the table's index. Checks that endpoints make before they write to the log are not repeated here. Source: the
//! files of `agent/consul/state` that are named like the modules.

mod acl; // tokens, policies, roles, binding rules, auth methods
mod autopilot; // configuration of the autopilot
mod config_entries; // config entries
pub(super) mod config_graph; // discovery chains, and checks of a config entry against the others
mod connect_ca; // certificate authority of the mesh
mod entry_hash; // hash of a config entry
pub mod entry_rules; // rules for config entries that endpoints share
mod federation; // federation states of datacenters
mod intentions; // intentions, in either form
mod key; // keys of records
pub(super) mod newer; // entries and records of Consul versions after 1.21
mod peering; // peerings, their trust bundles and secrets
pub(super) mod prepared_queries; // prepared queries
mod refusal; // helpers for Consul's error texts
mod system_metadata; // metadata that servers keep about themselves

use std::fmt;
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering;
use proconsul_structs::acl::{AclAuthMethod, AclBindingRule, AclPolicy, AclRole, AclToken};
use proconsul_structs::config_entry::ConfigEntry;
use proconsul_structs::connect_ca::{CaConfiguration, CaConsulProviderState, CaRoot};
use proconsul_structs::federation::FederationState;
use proconsul_structs::intention::Intention;
use proconsul_structs::operator::AutopilotConfig;
use proconsul_structs::prepared_query::PreparedQuery;
use proconsul_structs::raft::RaftIndex;
use proconsul_structs::system_metadata::SystemMetadataEntry;
use proconsul_types::WireText;

use super::Tables;
use super::transaction::Transaction;
use crate::radix::Radix;
use crate::watch::{Change, RecordTable, Watch, WatchSet};
use crate::{Entry, Outcome};
pub use acl::TokenLink;
pub use key::BadKey;
pub use peering::PeeringFacts;

/// Consul's name for the index at which the first token was created.
pub(crate) const ACL_BOOTSTRAP_INDEX: &str = "acl-token-bootstrap";
/// Consul's name for the counter of certificates that the built-in authority signed.
pub(crate) const CA_SERIAL_INDEX: &str = "connect-ca-builtin-serial";

/// Type of record that has a separate table.
pub trait Record: Clone + fmt::Debug + PartialEq + Send + Sync + Sized + 'static {
    /// Table of the type, for watches.
    const TABLE: RecordTable;
    /// Consul's name for the table's index; `None` if only the records have one.
    const INDEX: Option<&'static str>;

    /// Key of the record.
    ///
    /// # Errors
    /// The record has no key, or an invalid one.
    fn key(&self) -> Result<Vec<u8>, BadKey>;

    /// Key of the record with these names: one id or name; kind and name for a config entry; nothing for a type with a single
    /// record.
    ///
    /// # Errors
    /// The names are not a valid key.
    fn key_of(names: &[&[u8]]) -> Result<Vec<u8>, BadKey>;

    /// Create index and modify index; zeros if the type has none.
    fn raft_index(&self) -> RaftIndex;

    /// Sets create index and modify index, if the type has them.
    fn set_raft_index(&mut self, index: RaftIndex);

    /// Returns the table of this type.
    fn of(tables: &RecordTables) -> &Radix<Arc<Self>>;

    /// Returns the table of this type, to change it.
    fn of_mut(tables: &mut RecordTables) -> &mut Radix<Arc<Self>>;
}

/// Implements access to the [`RaftIndex`] of a type.
macro_rules! raft_index {
    (embedded) => {
        fn raft_index(&self) -> RaftIndex {
            self.raft_index
        }

        fn set_raft_index(&mut self, index: RaftIndex) {
            self.raft_index = index;
        }
    };
    (message) => {
        fn raft_index(&self) -> RaftIndex {
            RaftIndex { create_index: self.create_index, modify_index: self.modify_index }
        }

        fn set_raft_index(&mut self, index: RaftIndex) {
            (self.create_index, self.modify_index) = (index.create_index, index.modify_index);
        }
    };
    (entry) => {
        fn raft_index(&self) -> RaftIndex {
            ConfigEntry::raft_index(self).unwrap_or_default()
        }

        fn set_raft_index(&mut self, index: RaftIndex) {
            ConfigEntry::set_raft_index(self, index);
        }
    };
    (none) => {
        fn raft_index(&self) -> RaftIndex {
            RaftIndex::default()
        }

        fn set_raft_index(&mut self, _: RaftIndex) {}
    };
}

macro_rules! record_tables {
    ($($(#[$doc:meta])* $field:ident: $record:ty, $table:ident, $index:expr, $raft:ident, $file:path, |$of:ident| $names:expr;)*) => {
        /// Tables of all types of records. Each field is a tree by [`Record::key`].
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct RecordTables {
            $($(#[$doc])* $field: Radix<Arc<$record>>,)*
            /// Secondary indexes of ACL records.
            acl: acl::Lookups,
            /// Data of newer Consul.
            newer: newer::NewerData,
        }

        $(
            impl Record for $record {
                const TABLE: RecordTable = RecordTable::$table;
                const INDEX: Option<&'static str> = $index;

                fn key(&self) -> Result<Vec<u8>, BadKey> {
                    let $of = self;
                    $file(&$names)
                }

                fn key_of(names: &[&[u8]]) -> Result<Vec<u8>, BadKey> {
                    $file(names)
                }

                raft_index!($raft);

                fn of(tables: &RecordTables) -> &Radix<Arc<Self>> {
                    &tables.$field
                }

                fn of_mut(tables: &mut RecordTables) -> &mut Radix<Arc<Self>> {
                    &mut tables.$field
                }
            }
        )*
    };
}

record_tables! {
    /// By id.
    prepared_queries: PreparedQuery, PreparedQueries, Some("prepared-queries"), embedded, key::uuid, |it| [&*it.id];
    /// By kind and name.
    config_entries: ConfigEntry, ConfigEntries, Some("config-entries"), entry, key::folded, |it| [&*GoStr::from(&it.kind()), &**it.name()];
    /// By accessor id.
    tokens: AclToken, AclTokens, Some("acl-tokens"), embedded, key::uuid, |it| [&*it.accessor_id];
    /// By id.
    policies: AclPolicy, AclPolicies, Some("acl-policies"), embedded, key::uuid, |it| [&*it.id];
    /// By id.
    roles: AclRole, AclRoles, Some("acl-roles"), embedded, key::uuid, |it| [&*it.id];
    /// By id.
    binding_rules: AclBindingRule, AclBindingRules, Some("acl-binding-rules"), embedded, key::uuid, |it| [&*it.id];
    /// By name.
    auth_methods: AclAuthMethod, AclAuthMethods, Some("acl-auth-methods"), embedded, key::folded, |it| [&*it.name];
    /// By id.
    intentions: Intention, Intentions, Some("connect-intentions"), embedded, key::uuid, |it| [&*it.id];
    /// By id.
    ca_roots: CaRoot, CaRoots, Some("connect-ca-roots"), embedded, key::exact, |it| [&*it.id];
    /// By id.
    ca_provider_state: CaConsulProviderState, CaState, Some("connect-ca-builtin"), embedded, key::exact, |it| [&*it.id];
    /// Single record.
    ca_config: CaConfiguration, CaState, None, embedded, key::only, |_it| [];
    /// By datacenter.
    federation_states: FederationState, FederationStates, Some("federation-states"), embedded, key::folded, |it| [&*it.datacenter];
    /// By key.
    system_metadata: SystemMetadataEntry, SystemMetadata, Some("system-metadata"), embedded, key::folded, |it| [&*it.key];
    /// Single record.
    autopilot: AutopilotConfig, Autopilot, None, embedded, key::only, |_it| [];
    /// By name.
    peerings: pbpeering::Peering, Peerings, Some("peering"), message, key::folded, |it| [it.name.as_bytes()];
    /// By peer.
    trust_bundles: pbpeering::PeeringTrustBundle, PeeringTrustBundles, Some("peering-trust-bundles"), message, key::folded, |it| [it.peer_name.as_bytes()];
    /// By the peering's id.
    peering_secrets: pbpeering::PeeringSecrets, PeeringSecrets, None, none, key::uuid, |it| [it.peer_id.as_bytes()];
}

impl RecordTables {
    /// Every record of a type, in the order in which Consul saves them.
    pub(crate) fn in_order<R: Record>(&self) -> impl Iterator<Item = &Arc<R>> {
        R::of(self).values()
    }

    /// One record by its key.
    pub(super) fn get<R: Record>(&self, key: &[u8]) -> Option<&Arc<R>> {
        R::of(self).get(key)
    }

    /// Every token, in the order in which Consul saves them.
    pub(crate) fn tokens_in_order(&self) -> impl Iterator<Item = &Arc<AclToken>> {
        let mut tokens: Vec<_> = self.tokens.values().collect();
        tokens.sort_unstable_by_key(|token| token.secret_id.reveal());
        tokens.into_iter()
    }
}

impl Tables {
    /// One record by its id or name (see [`Record::key_of`]). Watches it. The index is the table's, else the record's own.
    pub fn record<R: Record>(&self, names: &[&[u8]], watches: &mut WatchSet) -> (u64, Option<Arc<R>>) {
        let key = R::key_of(names).unwrap_or_default();
        let record = R::of(&self.records).get(&key).cloned();
        watches.add(|| Watch::Record(R::TABLE, key.into()));
        let index = R::INDEX.map(|name| self.indexes.named(name));
        (index.unwrap_or_else(|| record.as_ref().map_or(0, |record| record.raft_index().modify_index)), record)
    }

    /// Index at which ACLs were bootstrapped; zero if they were not.
    pub fn acl_bootstrap_index(&self) -> u64 {
        self.indexes.named(ACL_BOOTSTRAP_INDEX)
    }

    /// Every record of a type, in the order in which Consul saves them. Watches them all. The index is the table's.
    pub fn records<R: Record>(&self, watches: &mut WatchSet) -> (u64, Vec<Arc<R>>) {
        watches.add(|| Watch::Records(R::TABLE));
        let all = self.records.in_order::<R>().cloned().collect();
        (R::INDEX.map_or(0, |name| self.indexes.named(name)), all)
    }

    /// Returns the record that the key in a [`Change::Record`](crate::Change::Record) refers to.
    pub fn record_by_key<R: Record>(&self, key: &[u8]) -> Option<&Arc<R>> {
        R::of(&self.records).get(key)
    }
}

impl Transaction<'_> {
    /// Applies an entry that changes records.
    pub(super) fn apply_record(&mut self, entry: &Entry) -> Result<Outcome, WireText> {
        match entry {
            Entry::PreparedQuery(request) => self.apply_prepared_query(request),
            Entry::Autopilot(request) => self.apply_autopilot(request),
            Entry::AclBootstrap(request) => self.bootstrap_acl(request),
            Entry::AclTokenSet(request) => self.set_tokens(request),
            Entry::AclTokenDelete(request) => self.delete_tokens(request),
            Entry::AclPolicySet(request) => self.set_policies(request),
            Entry::AclPolicyDelete(request) => self.delete_policies(request),
            Entry::AclRoleSet(request) => self.set_roles(request),
            Entry::AclRoleDelete(request) => self.delete_roles(request),
            Entry::AclBindingRuleSet(request) => self.set_binding_rules(request),
            Entry::AclBindingRuleDelete(request) => Ok(self.delete_binding_rules(request)),
            Entry::AclAuthMethodSet(request) => self.set_auth_methods(request),
            Entry::AclAuthMethodDelete(request) => Ok(self.delete_auth_methods(request)),
            Entry::Intention(request) => self.apply_intention(request),
            Entry::ConnectCa(request) => self.apply_connect_ca(request),
            Entry::ConnectCaLeaf(request) => self.apply_ca_leaf(request),
            Entry::ConfigEntry(request) => self.apply_config_entry(request),
            Entry::FederationState(request) => self.apply_federation_state(request),
            Entry::SystemMetadata(request) => self.apply_system_metadata(request),
            Entry::PeeringWrite(message) => self.write_peering(message),
            Entry::PeeringDelete(message) => self.delete_peering(message),
            Entry::PeeringTerminateById(message) => self.terminate_peering(message),
            Entry::PeeringTrustBundleWrite(message) => self.write_trust_bundle(message),
            Entry::PeeringTrustBundleDelete(message) => self.delete_trust_bundle(message),
            Entry::PeeringSecretsWrite(message) => self.write_peering_secrets(message),
            Entry::Register(_)
            | Entry::Deregister(_)
            | Entry::Kvs(_)
            | Entry::Session(_)
            | Entry::Tombstone(_)
            | Entry::Coordinates(_)
            | Entry::Txn(_)
            | Entry::UpdateVirtualIp(_)
            | Entry::Resource(_)
            | Entry::DeprecatedAcl
            | Entry::Checkpoint
            | Entry::Ignored(_) => Ok(Outcome::Nothing),
        }
    }

    /// The record with these names.
    fn stored<R: Record>(&self, names: &[&[u8]]) -> Result<Option<&Arc<R>>, BadKey> {
        R::key_of(names).map(|key| R::of(&self.tables.records).get(&key))
    }

    /// Stores a record. An existing one keeps its create index.
    fn store_record<R: Record>(&mut self, mut record: R) -> Result<(), BadKey> {
        let key = record.key()?;
        let old = R::of(&self.tables.records).get(&key);
        let create_index = old.map_or(self.index, |old| old.raft_index().create_index);
        record.set_raft_index(RaftIndex { create_index, modify_index: self.index });
        R::of_mut(&mut self.tables.records).insert(&key, Arc::new(record));
        self.record_changed::<R>(key);
        Ok(())
    }

    /// Removes a record by its key.
    fn remove_record<R: Record>(&mut self, key: Vec<u8>) -> Option<Arc<R>> {
        let old = R::of_mut(&mut self.tables.records).remove(&key)?;
        self.record_changed::<R>(key);
        Some(old)
    }

    fn record_changed<R: Record>(&mut self, key: Vec<u8>) {
        if let Some(name) = R::INDEX {
            self.tables.indexes.raise(name, self.index);
        }
        self.changes.note(Change::Record(R::TABLE, key.into()));
    }
}

/// Access for restores: records keep the indexes that the snapshot has.
impl Tables {
    pub(crate) fn restore_record<R: Record>(&mut self, record: R) -> Result<(), BadKey> {
        let key = record.key()?;
        if let Some(name) = R::INDEX {
            self.indexes.raise(name, record.raft_index().modify_index);
        }
        R::of_mut(&mut self.records).insert(&key, Arc::new(record));
        Ok(())
    }
}

fn refused(text: impl Into<std::borrow::Cow<'static, str>>) -> WireText {
    WireText::other(text)
}
