//! Txn: transactions, whose operations are applied atomically.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List, Shared,
    check::HealthCheck,
    intention::{Intention, IntentionMutation, IntentionOp},
    kvs::{DirEntry, KvOp},
    node::Node,
    query::{QueryMeta, QueryOptions, WriteRequest},
    rpc::{has_query_meta, rpc_info},
    service::NodeService,
    session::Session,
    text_set::text_set,
};

mod ops; // decodes a request's operations, up to their limit

/// Maximum number of operations in a transaction.
///
/// Consul's HTTP API accepts at most 128, but its RPC accepts any number. Decoding needs a limit, because an operation of one byte on the
/// wire takes a few dozen bytes in memory.
pub const OPS_MAX: usize = 16_384;

text_set! {
    /// What a transaction's operation does to a node, service, check or session. Sessions can only be deleted.
    pub enum RecordOp {
        /// Reads the record, which must exist.
        Get = "get",
        /// Stores the record.
        Set = "set",
        /// Stores the record only if its modify index still equals the given index.
        Cas = "cas",
        /// Deletes the record.
        Delete = "delete",
        /// Deletes the record only if its modify index still equals the given index.
        DeleteCas = "delete-cas",
    }
}

/// One operation of a transaction. Exactly one field is set.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnOp {
    /// An operation on the KV store.
    #[wire("KV")]
    pub kv: Option<Box<TxnKvOp>>,
    /// An operation on a node.
    pub node: Option<Box<TxnNodeOp>>,
    /// An operation on a service.
    pub service: Option<Box<TxnServiceOp>>,
    /// An operation on a health check.
    pub check: Option<Box<TxnCheckOp>>,
    /// An operation on a session.
    pub session: Option<Box<TxnSessionOp>>,
    /// An operation on a legacy intention. Only replication between datacenters uses it.
    pub intention: Option<Box<TxnIntentionOp>>,
}

/// A transaction's operation on the KV store.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnKvOp {
    /// Operation to carry out.
    pub verb: KvOp,
    /// The KV entry to operate on: its key, and whichever other fields the verb needs.
    pub dir_ent: DirEntry,
}

/// A transaction's operation on a node.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnNodeOp {
    /// Operation to carry out.
    pub verb: RecordOp,
    /// The node, by name or id.
    pub node: Node,
}

/// A transaction's operation on a service.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnServiceOp {
    /// Operation to carry out.
    pub verb: RecordOp,
    /// Name of the node that the service is registered on.
    pub node: GoStr,
    /// The service.
    pub service: NodeService,
}

/// A transaction's operation on a health check.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnCheckOp {
    /// Operation to carry out.
    pub verb: RecordOp,
    /// The check.
    pub check: HealthCheck,
}

/// A transaction's operation on a session.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnSessionOp {
    /// Operation to carry out.
    pub verb: RecordOp,
    /// The session.
    pub session: Session,
}

/// A transaction's operation on a legacy intention. It has the same fields as an `IntentionRequest`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnIntentionOp {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: IntentionOp,
    /// The intention.
    pub intention: Option<Intention>,
    /// The change, expressed as an edit of a `service-intentions` config entry.
    pub mutation: Option<IntentionMutation>,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// Request of `Txn.Apply`: a transaction that may contain writes. It is also a Raft log entry.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The transaction's operations, in order. Decoding keeps at most [`OPS_MAX`] + 1 of them, which is enough to detect that there are too
    /// many.
    #[wire(with = "ops")]
    pub ops: List<TxnOp>,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// Request of `Txn.Read`: a transaction that contains only reads.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnReadRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The transaction's operations, in order. Decoding keeps at most [`OPS_MAX`] + 1 of them, which is enough to detect that there are too
    /// many.
    #[wire(with = "ops")]
    pub ops: List<TxnOp>,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// One result of a transaction's operation. Exactly one field is set.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnResult {
    /// A KV entry. The result of a write omits the value.
    #[wire("KV")]
    pub kv: Option<DirEntry>,
    /// A node.
    pub node: Option<Shared<Node>>,
    /// A service.
    pub service: Option<Shared<NodeService>>,
    /// A check.
    pub check: Option<Shared<HealthCheck>>,
}

/// The error of one operation, which fails the whole transaction.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnError {
    /// Zero-based position of the failed operation in the transaction.
    pub op_index: i64,
    /// Human-readable description of the error.
    pub what: GoStr,
}

/// Reply of `Txn.Apply`: results, or errors.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnResponse {
    /// Results of the operations. One operation may produce several results, or none.
    pub results: List<TxnResult>,
    /// The errors of the failed operations. If there are any, the transaction was not applied.
    pub errors: List<TxnError>,
}

/// Reply of `Txn.Read`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TxnReadResponse {
    /// Results, or errors.
    #[wire(embed)]
    pub response: TxnResponse,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: TxnReadRequest);
rpc_info!(write: TxnRequest);
has_query_meta!(TxnReadResponse);
