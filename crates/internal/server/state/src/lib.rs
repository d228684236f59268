//! A server's state store: tables, indexes, watches, and one pure [`Tables::apply`].
//!
//! Start at [`Store`]: it holds the newest [`Snapshot`], which readers take without waiting and keep as long as they
//! like, and applies one log [`Entry`] after another.
//!
//! * **Tables** ([`Tables`]) are immutable values on persistent radix trees ([`radix`]): KV entries with the tombstones of deleted
//!   ones, nodes, service instances, checks, sessions, virtual IPs, resources. `apply` depends on nothing but the tables,
//!   the entry and its index, and has no clock: every server with the same log has the same tables.
//!   Service instances and checks are stored as compact rows, from which each read builds the records that it returns.
//! * **Indexes** ([`Indexes`]) are what blocking queries compare. A read returns the index of its answer: the entry's own, the
//!   service's, or the table's. When an answer changes, its index grows. Consul has exceptions, in which a waiter misses a change;
//!   the documentation of the read names them.
//! * **Watches** ([`Watch`]) are the dependencies of an answer, as fine as one key, prefix, service or node. A read adds them to a
//!   [`WatchSet`]; an apply returns its effects as [`Changes`]; a [`WatchIndex`] finds the affected waiters without visiting any
//!   other. A change of an answer always affects one of its watches. The converse does not always hold: a waiter may be woken
//!   though its answer stays the same.
//!
//! An index that only follows a whole table (the index of a missing key or of an empty list) may grow while the answer stays the
//! same. Such a change wakes no waiter.
//!
//! ```
//! use proconsul_msgpack::GoStr;
//! use proconsul_state::{Entry, Store, WatchIndex, WatchSet};
//! use proconsul_structs::kvs::{DirEntry, KvOp, KvsRequest};
//!
//! let set = |key: &str| {
//!     let dir_ent = DirEntry { key: GoStr::from(key), ..DirEntry::default() };
//!     Entry::Kvs(Box::new(KvsRequest { op: KvOp::Set, dir_ent, ..KvsRequest::default() }))
//! };
//! let store = Store::new();
//! store.apply(1, &set("config/a"));
//!
//! // A query lists a folder, has seen index 1, and waits.
//! let mut watches = WatchSet::new();
//! let (index, entries) = store.snapshot().kv_list(&GoStr::from("config/"), &mut watches);
//! assert_eq!((index, entries.len()), (1, 1));
//! let mut waiting = WatchIndex::new();
//! for watch in watches.watches() {
//!     waiting.insert(watch, "the query");
//! }
//!
//! // A write elsewhere affects no waiter; one in the folder does.
//! let mut found = Vec::new();
//! waiting.affected(&store.apply(2, &set("elsewhere")).changes, &mut found);
//! assert!(found.is_empty());
//! waiting.affected(&store.apply(3, &set("config/b")).changes, &mut found);
//! assert_eq!(found, ["the query"]);
//! ```
//!
//! Out of scope: the log and access to it, time (of sessions and lock delays), permissions, filters, and anything that waits.
//!
//! Facts about Consul's tables and indexes: Consul 1.21.4, `agent/consul/state`; golden groups `kv`, `catalog`,
//! `blocking`.

pub mod acl; // rules of ACL records
mod compact; // building blocks of tables with many small rows
mod entry; // a log entry, decoded and encoded
pub mod ids; // checks of UUIDs
mod newer; // types of entries and records of Consul versions after 1.21
mod outcome; // results of applying an entry
mod peer; // the cluster that a record belongs to
pub mod radix; // the persistent tree under the tables
pub mod snapshot; // the tables as a file
mod store; // the newest snapshot
mod tables; // the tables and their changes
mod watch; // dependencies of queries, and the search for waiters

use proconsul_types::internal::fold;

pub use entry::{Entry, EntryError};
pub use outcome::{Applied, LockDelay, Outcome, ResourceChange, ResourceEvent};
pub use peer::{Peer, PeeredName};
pub use proconsul_structs::conditions::satisfies;
pub use radix::Radix;
pub use store::{Follower, Snapshot, Store};
pub use tables::entry_rules;
pub use tables::{
    BadKey, Comparison, Difference, EmptyKey, Indexes, KindName, KvRead, NodeServicesRead, NodeWithAll,
    NodeWithServices, PeerIndexes, Record, RecordTables, ResourceMissing, ResourceQuery, Tables, WILDCARD, limits,
    validate_metadata,
};
pub use tables::{ChainRead, check_template_limits, is_http, query_name, same_instances, validate_metadata_filter};
pub use tables::{Exports, PeeringFacts};
pub use tables::{HealthBuilder, InstanceSelector, StoredCheck, StoredHealth, StoredInstance, merged_tags};
pub use watch::{Change, Changes, RecordTable, Watch, WatchIndex, WatchKey, WatchSet};
