//! The requests and replies of the `ConfigEntry` RPC methods.
//!
//! A message that contains config entries is encoded as one msgpack byte string. Inside it, the kind precedes the entries, so that the
//! decoder knows which type to decode.

mod raw; // the encoding of messages that contain entries

use proconsul_msgpack::{GoStr, Wire};

use super::{ConfigEntry, ConfigEntryKind};
use crate::{
    List,
    query::{QueryMeta, QueryOptions, WriteRequest},
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

text_set! {
    /// The write operation that a request performs on a config entry.
    pub enum ConfigEntryOp {
        /// Creates or replaces the entry.
        Upsert = "upsert",
        /// Check-and-set: stores the entry only if the stored entry's modify index equals the given entry's. An index of zero requires
        /// that no such entry exists.
        UpsertCas = "upsert-cas",
        /// Like [`Self::UpsertCas`], but also stores the entry's status conditions, which only servers write.
        UpsertWithStatusCas = "upsert-with-status-cas",
        /// Deletes the entry.
        Delete = "delete",
        /// Check-and-set: deletes the entry only if the stored entry's modify index equals the given entry's.
        DeleteCas = "delete-cas",
    }
}

/// The request of `ConfigEntry.Apply` and `ConfigEntry.Delete`, which writes or deletes one config entry. The Raft log and snapshots
/// store the same structure.
///
/// Encoding fails if `entry` has no kind, as in the default value.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigEntryRequest {
    /// The write operation to perform on the entry.
    pub op: ConfigEntryOp,
    /// The datacenter that handles the request. If empty, the local datacenter handles it.
    pub datacenter: GoStr,
    /// The config entry to write or delete. An unconditional delete needs only its kind and name.
    pub entry: ConfigEntry,
    /// Options common to all writes, which carry the caller's ACL token.
    pub write_request: WriteRequest,
}

/// The request of `ConfigEntry.Get`, which reads one config entry, and of `ConfigEntry.List`, which reads all entries of a kind.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ConfigEntryQuery {
    /// The kind of the config entries to read.
    pub kind: ConfigEntryKind,
    /// The name of the config entry that `ConfigEntry.Get` reads.
    pub name: GoStr,
    /// The datacenter that handles the request. If empty, the local datacenter handles it.
    pub datacenter: GoStr,
    /// Options common to all reads, such as the ACL token, the consistency mode and the index of a blocking query.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// The request of `ConfigEntry.ListAll`, which reads all config entries of several kinds.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ConfigEntryListAllRequest {
    /// The kinds of config entries to list. An empty list, which Consul 1.8 servers send, means the kinds of that version: the first
    /// seven of [`ConfigEntryKind::KNOWN`].
    pub kinds: List<ConfigEntryKind>,
    /// The datacenter that handles the request. If empty, the local datacenter handles it.
    pub datacenter: GoStr,
    /// Options common to all reads, such as the ACL token, the consistency mode and the index of a blocking query.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// The reply of `ConfigEntry.Get`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigEntryResponse {
    /// The requested config entry, or `None` if it does not exist.
    pub entry: Option<ConfigEntry>,
    /// Metadata of the query's result, such as the index to use in the next blocking query.
    pub query_meta: QueryMeta,
}

/// The reply of `ConfigEntry.List`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IndexedConfigEntries {
    /// The kind of the listed config entries.
    pub kind: ConfigEntryKind,
    /// The listed config entries, which all have the same kind.
    pub entries: List<ConfigEntry>,
    /// Metadata of the query's result, such as the index to use in the next blocking query.
    pub query_meta: QueryMeta,
}

/// The reply of `ConfigEntry.ListAll`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IndexedGenericConfigEntries {
    /// The listed config entries, which may have different kinds. The encoding does not distinguish a nil list from an empty list.
    pub entries: Vec<ConfigEntry>,
    /// Metadata of the query's result, such as the index to use in the next blocking query.
    pub query_meta: QueryMeta,
}

/// The reply of `ConfigEntry.Delete`.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConfigEntryDeleteResponse {
    /// True if the entry was deleted or did not exist. False if a check-and-set delete failed because the modify index did not match.
    pub deleted: bool,
}

rpc_info!(query: ConfigEntryQuery, ConfigEntryListAllRequest);
rpc_info!(write: ConfigEntryRequest);
has_query_meta!(ConfigEntryResponse, IndexedConfigEntries, IndexedGenericConfigEntries);
