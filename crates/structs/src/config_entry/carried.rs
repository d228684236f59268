//! Requests and replies for config entries. A message that contains entries is one msgpack raw value on the wire. It begins with the
//! kind, so that the reader knows the entry's type.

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
    /// Operation on an entry.
    pub enum ConfigEntryOp {
        /// Stores it.
        Upsert = "upsert",
        /// Stores it if its modify index still equals the given index; zero means: if there is no such entry.
        UpsertCas = "upsert-cas",
        /// As [`Self::UpsertCas`], and with its status, which only servers write.
        UpsertWithStatusCas = "upsert-with-status-cas",
        /// Removes it.
        Delete = "delete",
        /// Removes it if its modify index still equals the given index.
        DeleteCas = "delete-cas",
    }
}

/// `ConfigEntry.Apply` and `ConfigEntry.Delete`: a change of one entry. Also a raft log entry, and a record of snapshots.
///
/// Without an entry it has no encoding.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigEntryRequest {
    /// Operation to carry out.
    pub op: ConfigEntryOp,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The entry; to remove it, its kind and name are enough.
    pub entry: ConfigEntry,
    /// Token of the caller.
    pub write_request: WriteRequest,
}

/// `ConfigEntry.Get` (one entry) and `ConfigEntry.List` (all of a kind).
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ConfigEntryQuery {
    /// The kind.
    pub kind: ConfigEntryKind,
    /// The entry's name.
    pub name: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `ConfigEntry.ListAll`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ConfigEntryListAllRequest {
    /// The kinds. Empty, from old servers: those that they know, which are the first seven of [`ConfigEntryKind::KNOWN`].
    pub kinds: List<ConfigEntryKind>,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `ConfigEntry.Get`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigEntryResponse {
    /// The entry; `None` when there is no such one.
    pub entry: Option<ConfigEntry>,
    /// Facts of the query.
    pub query_meta: QueryMeta,
}

/// Answer of `ConfigEntry.List`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IndexedConfigEntries {
    /// Their kind.
    pub kind: ConfigEntryKind,
    /// The entries, all of that kind.
    pub entries: List<ConfigEntry>,
    /// Facts of the query.
    pub query_meta: QueryMeta,
}

/// Answer of `ConfigEntry.ListAll`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IndexedGenericConfigEntries {
    /// The entries, of any kind. Nil and empty are the same on the wire.
    pub entries: Vec<ConfigEntry>,
    /// Facts of the query.
    pub query_meta: QueryMeta,
}

/// Answer of `ConfigEntry.Delete`.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConfigEntryDeleteResponse {
    /// True if the entry is gone. False only when it had been changed meanwhile.
    pub deleted: bool,
}

rpc_info!(query: ConfigEntryQuery, ConfigEntryListAllRequest);
rpc_info!(write: ConfigEntryRequest);
has_query_meta!(ConfigEntryResponse, IndexedConfigEntries, IndexedGenericConfigEntries);
