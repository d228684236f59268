//! FederationState: mesh gateways through which datacenters reach each other.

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
        /// Stores it.
        Upsert = "upsert",
        /// Removes it.
        Delete = "delete",
    }
}

/// Facts about a datacenter for the others: it tells the primary, which tells all others.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct FederationState {
    /// The datacenter that it is about.
    #[wire(carrier)]
    pub datacenter: GoStr,
    /// Its mesh gateways.
    pub mesh_gateways: List<CheckServiceNode>,
    /// Time at which the datacenter last told about itself.
    pub updated_at: Time,
    /// Modify index that it has in the primary datacenter, to replicate by.
    pub primary_modify_index: u64,
    /// Raft indexes of its creation and its last change here.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// `FederationState.Apply`: a change, in the primary datacenter. Also a raft entry and a snapshot record. The reply is true.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct FederationStateRequest {
    /// Datacenter that handles the request: the primary datacenter, or the leader's datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: FederationStateOp,
    /// The state; to remove one, its datacenter is enough. Nil is an error.
    pub state: Option<Shared<FederationState>>,
    /// Token of the caller.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `FederationState.Get`: the state of one datacenter.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct FederationStateQuery {
    /// Datacenter that the question is about.
    pub datacenter: GoStr,
    /// Datacenter that answers.
    pub target_datacenter: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `FederationState.Get`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct FederationStateResponse {
    /// The state; nil when there is none.
    pub state: Option<Shared<FederationState>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Answer of `FederationState.List`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedFederationStates {
    /// The states.
    pub states: List<Shared<FederationState>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Answer of `FederationState.ListMeshGateways`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DatacenterIndexedCheckServiceNodes {
    /// Healthy mesh gateways by datacenter.
    pub datacenter_nodes: Map<List<CheckServiceNode>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query in target_datacenter: FederationStateQuery);
rpc_info!(write: FederationStateRequest);
has_query_meta!(FederationStateResponse, IndexedFederationStates, DatacenterIndexedCheckServiceNodes);
