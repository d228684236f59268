//! Entries of Consul's key/value (KV) store, and the requests and replies of the `KVS` RPC service.

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List,
    query::{QueryMeta, QueryOptions, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

/// An entry of the KV store: a key with its value and lock state. The state store, RPC messages and snapshots all use this type.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DirEntry {
    /// Number of times that the key has been locked.
    pub lock_index: u64,
    /// The key. It may contain any bytes; by convention, `/` separates the levels of a hierarchy.
    #[wire(carrier)]
    pub key: GoStr,
    /// An opaque number that clients can store with the key. Consul does not interpret it.
    pub flags: u64,
    /// The value. `None` is nil on the wire, which is distinct from an empty value.
    pub value: Option<Bytes>,
    /// ID of the session that holds the lock on the key. Empty if the key is not locked.
    pub session: GoStr,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

text_set! {
    /// Operation on the KV store, in a `KVS.Apply` request or in a transaction.
    pub enum KvOp {
        /// Stores the entry.
        Set = "set",
        /// Removes the key.
        Delete = "delete",
        /// Removes the key if its modify index still equals the given index.
        DeleteCas = "delete-cas",
        /// Deletes every key that has the given key as a prefix.
        DeleteTree = "delete-tree",
        /// Check-and-set: stores the entry only if the key's modify index equals the given index. An index of zero requires that the key
        /// does not exist.
        Cas = "cas",
        /// Acquires the key's lock for the entry's session, and stores the entry.
        Lock = "lock",
        /// Releases the lock that the entry's session holds on the key, and stores the entry.
        Unlock = "unlock",
        /// Transactions only: reads the key, which must exist.
        Get = "get",
        /// Transactions only: reads the key, and returns an empty entry if the key does not exist.
        GetOrEmpty = "get-or-empty",
        /// Transactions only: reads every key that has the given key as a prefix.
        GetTree = "get-tree",
        /// Transactions only: fails unless the session holds the lock.
        CheckSession = "check-session",
        /// Transactions only: fails unless the modify index equals the given index.
        CheckIndex = "check-index",
        /// Transactions only: fails if the key exists.
        CheckNotExists = "check-not-exists",
    }
}

/// Request of `KVS.Apply`, which changes one key, or deletes all keys with a prefix. It is also a Raft log entry.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct KvsRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: KvOp,
    /// The KV entry to operate on: its key, and whichever other fields the operation needs.
    pub dir_ent: DirEntry,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// Request of `KVS.Get`, which reads one key, and of `KVS.List`, which reads all keys with a prefix.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct KeyRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The key, or the prefix.
    pub key: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `KVS.ListKeys`: names of keys below a prefix.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct KeyListRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Only keys that begin with this.
    pub prefix: GoStr,
    /// If set, each key is truncated after the first occurrence of this separator that follows the prefix. The field's name on the wire is
    /// misspelled.
    #[wire("Seperator")]
    pub separator: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `KVS.Get` and `KVS.List`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedDirEntries {
    /// Entries found, in order of key bytes; nil when there are none.
    pub entries: List<DirEntry>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `KVS.ListKeys`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedKeyList {
    /// The key names, sorted bytewise.
    pub keys: List<GoStr>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: KeyRequest, KeyListRequest);
rpc_info!(write: KvsRequest);
has_query_meta!(IndexedDirEntries, IndexedKeyList);
