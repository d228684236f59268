//! Tables and their changes.

mod catalog; // applies registrations and deregistrations
mod checks; // health checks
mod comparison; // differences between two states of the tables
mod coordinates; // network coordinates of nodes
mod copy_on_write; // copy-on-write parts of the tables
mod dump; // nodes with their services and checks
mod exports; // services that peers see
mod gateways; // services behind gateways
mod health; // service instances with the checks that count for them
mod index; // modify indexes
mod keys; // keys of secondary indexes
mod kinds; // names of services by kind
mod kv; // keys and values, and the tombstones of deleted ones
mod metadata; // limits of service metadata
mod nodes; // nodes
mod orphaned_checks; // removals of instances that Consul rolls back
mod records; // tables of records, one for each type
mod resources; // resources of the v2 API
mod same; // comparison of new records with stored ones
mod saved; // saving and restoring
mod scan; // full scans of the catalog, for snapshots and counts
mod services; // service instances
mod sessions; // sessions, which lock keys
mod topology; // upstreams and downstreams, from registrations
mod transaction; // state of one entry while it is applied
mod txn; // transactions of several steps
mod usage; // usage counts
mod virtual_ip; // virtual IPs of mesh services

#[cfg(test)]
mod tests;

pub use checks::StoredCheck;
pub use comparison::{Comparison, Difference};
pub use dump::NodeWithAll;
pub use exports::Exports;
pub use health::{HealthBuilder, StoredHealth};
pub use index::{Indexes, PeerIndexes};
pub use kinds::KindName;
pub use kv::{EmptyKey, KvRead};
pub use metadata::{validate as validate_metadata, validate_filter as validate_metadata_filter};
pub use records::PeeringFacts;
pub use records::config_graph::{ChainRead, is_http};
pub use records::entry_rules;
pub use records::prepared_queries::{check_template_limits, query_name};
pub use records::{BadKey, Record, RecordTables, TokenLink};
pub use resources::{ResourceMissing, ResourceQuery, WILDCARD};
pub use same::instances as same_instances;
pub use services::{InstanceSelector, NodeServicesRead, NodeWithServices, StoredInstance, merged_tags};

/// Limits of the tables, and well-known addresses.
pub mod limits {
    pub use super::metadata::{META_KEY_BYTES_MAX, META_PAIRS_MAX, META_VALUE_BYTES_MAX};
    pub use super::records::config_graph::{CHAIN_WALK_BYTES_MAX, WRITE_WALKS_BYTES_MAX};
    pub use super::sessions::LOCK_DELAY_MAX;
    pub use super::txn::{TXN_RESULT_BYTES_MAX, TXN_RESULTS_MAX};
    pub use super::virtual_ip::TAGGED_ADDRESS_VIRTUAL_IP;
}

use crate::watch::{self, Changes};
use crate::{Applied, Entry, Outcome};
use copy_on_write::CopyOnWrite;
use proconsul_structs::raft::ChunkingState;
use proconsul_types::WireText;
use transaction::Transaction;

/// All tables at one moment: an immutable value, cheap to clone.
///
/// Reads are methods. Each adds the dependencies of its answer to a [`WatchSet`](crate::WatchSet). Those that serve blocking
/// queries also return the index that the query's next round sends along.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tables {
    kv: kv::KvTable,
    nodes: CopyOnWrite<nodes::NodeTable>,
    services: CopyOnWrite<services::ServiceTable>,
    checks: CopyOnWrite<checks::CheckTable>,
    sessions: CopyOnWrite<sessions::SessionTable>,
    virtual_ips: CopyOnWrite<virtual_ip::VirtualIps>,
    kind_names: CopyOnWrite<kinds::KindNames>,
    gateways: CopyOnWrite<gateways::Gateways>,
    coordinates: CopyOnWrite<coordinates::CoordinateTable>,
    records: CopyOnWrite<RecordTables>,
    dependents: CopyOnWrite<records::config_graph::Dependents>,
    queries: CopyOnWrite<records::prepared_queries::QueryLookup>,
    resources: CopyOnWrite<resources::ResourceTable>,
    chunking: CopyOnWrite<ChunkingState>,
    /// The entry that is being applied is in no other server's log. False between entries.
    is_unreplicated: bool,
    /// Modify indexes of tables, services and nodes.
    pub indexes: Indexes,
}

/// Consul's refusal of entries of its first ACL system.
const DEPRECATED_ACL: &str = "legacy ACL command has been removed with the legacy ACL system";

impl Tables {
    /// Creates empty tables.
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies an entry, and returns the next tables with the results. Depends on nothing but its arguments: every server that
    /// applies the same log has the same tables. A refused entry changes nothing.
    #[must_use]
    pub fn apply(&self, index: u64, entry: &Entry) -> (Tables, Applied) {
        let mut next = self.clone();
        let applied = next.advance(index, entry);
        (next, applied)
    }

    /// Like [`apply`](Self::apply), for a log that no other server applies. Virtual IPs are then assigned without the leader's flags.
    pub(crate) fn apply_unreplicated(&self, index: u64, entry: &Entry) -> (Tables, Applied) {
        let mut next = Tables { is_unreplicated: true, ..self.clone() };
        let applied = next.advance(index, entry);
        next.is_unreplicated = false;
        (next, applied)
    }

    /// Like [`apply`](Self::apply), in place. Parts that no clone shares are changed without a copy, so one clone and many
    /// entries cost less than many clones.
    pub fn advance(&mut self, index: u64, entry: &Entry) -> Applied {
        // These are refused before their first change. Every other kind can fail halfway.
        let whole = matches!(
            entry,
            Entry::Kvs(_)
                | Entry::Deregister(_)
                | Entry::Tombstone(_)
                | Entry::Session(_)
                | Entry::Coordinates(_)
                | Entry::Resource(_)
        );
        let whole = whole && !matches!(entry, Entry::Deregister(request) if self.may_orphan_check(request));
        let undo = (!whole).then(|| self.clone());
        let counted = self.counted();
        let mut transaction = Transaction::new(index, self);
        let outcome = match entry {
            Entry::Kvs(request) => transaction.apply_kvs(request),
            Entry::Register(request) => transaction.register(request).map(|()| Outcome::Nothing),
            Entry::Deregister(request) => {
                transaction.deregister(request);
                Ok(Outcome::Nothing)
            }
            Entry::Tombstone(request) => transaction.reap(request).map(|()| Outcome::Nothing),
            Entry::Session(request) => transaction.apply_session(request),
            Entry::Coordinates(updates) => transaction.update_coordinates(updates.as_deref().unwrap_or_default()),
            Entry::Txn(request) => transaction.apply_txn(request),
            Entry::UpdateVirtualIp(request) => {
                Ok(Outcome::VirtualIps(Box::new(transaction.assign_manual_ips(request))))
            }
            Entry::Resource(log) => transaction.apply_resource(log),
            Entry::Checkpoint | Entry::Ignored(_) => Ok(Outcome::Nothing),
            Entry::DeprecatedAcl => Err(WireText::other(DEPRECATED_ACL)),
            record => transaction.apply_record(record),
        };
        let Transaction { mut changes, lock_delays, resource, .. } = transaction;
        let is_failure = |outcome: &Result<Outcome, WireText>| match outcome {
            // A transaction with a failed step reports the errors in its response, and changes nothing.
            Ok(Outcome::Txn(response)) => response.errors.as_ref().is_some_and(|errors| !errors.is_empty()),
            Ok(_) => false,
            Err(_) => true,
        };
        let before = undo.as_ref().filter(|_| !is_failure(&outcome));
        let rolled_back = before.and_then(|before| self.refusal_at_commit(before, entry, &changes));
        let failed = rolled_back.is_some() || is_failure(&outcome);
        let outcome = rolled_back.map_or(outcome, Ok);
        if failed {
            if let Some(before) = undo {
                *self = before;
            }
            let outcome = outcome.unwrap_or_else(Outcome::Error);
            return Applied { outcome, changes: Changes::default(), lock_delays: Vec::new(), resource: None };
        }
        if counted != self.counted() {
            self.indexes.usage = index;
            changes.note(watch::Change::Usage);
        }
        changes.settle();
        Applied { outcome: outcome.unwrap_or_else(Outcome::Error), changes, lock_delays, resource }
    }
}
