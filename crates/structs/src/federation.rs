//! Types of Consul's `FederationState` RPC service. A federation state lists a datacenter's mesh gateways, through which other datacenters
//! reach it.

use proconsul_msgpack::{GoStr, Time, Wire};

use crate::{
    List, Map, Shared,
    health::CheckServiceNode,
    query::{QueryMeta, QueryOptions, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

text_set! {
    /// Operation on a federation state.
    pub enum FederationStateOp {
        /// Creates or updates the federation state.
        Upsert = "upsert",
        /// Deletes the federation state.
        Delete = "delete",
    }
}

/// A datacenter's federation state, which lists its mesh gateways. Each datacenter reports it to the primary datacenter, from which the
/// others replicate it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct FederationState {
    /// The datacenter that this state describes.
    #[wire(carrier)]
    pub datacenter: GoStr,
    /// The datacenter's mesh gateways.
    pub mesh_gateways: List<CheckServiceNode>,
    /// Time at which the datacenter last updated this state.
    pub updated_at: Time,
    /// This record's modify index in the primary datacenter. Replication compares it to detect changes.
    pub primary_modify_index: u64,
    /// Raft indexes at which this record was created and last modified in the local datacenter.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Request of `FederationState.Apply`, which changes a federation state in the primary datacenter. The reply is true.
///
/// It is also a Raft log entry and a snapshot record.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct FederationStateRequest {
    /// Datacenter that handles the request: the primary datacenter, or the leader's datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: FederationStateOp,
    /// The federation state. For a delete, only its datacenter is needed. A request in which this is nil is rejected.
    pub state: Option<Shared<FederationState>>,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `FederationState.Get`: the state of one datacenter.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct FederationStateQuery {
    /// The datacenter whose federation state is requested.
    pub datacenter: GoStr,
    /// Datacenter that answers.
    pub target_datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `FederationState.Get`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct FederationStateResponse {
    /// The state; nil when there is none.
    pub state: Option<Shared<FederationState>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `FederationState.List`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedFederationStates {
    /// The states.
    pub states: List<Shared<FederationState>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `FederationState.ListMeshGateways`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DatacenterIndexedCheckServiceNodes {
    /// Healthy mesh gateways by datacenter.
    pub datacenter_nodes: Map<List<CheckServiceNode>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query in target_datacenter: FederationStateQuery);
rpc_info!(write: FederationStateRequest);
has_query_meta!(FederationStateResponse, IndexedFederationStates, DatacenterIndexedCheckServiceNodes);
