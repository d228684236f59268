//! Methods of the `FederationState` RPC service. A federation state lists the mesh gateways through which other datacenters reach a
//! datacenter.

use super::methods;
use crate::{
    federation::{
        DatacenterIndexedCheckServiceNodes, FederationStateQuery, FederationStateRequest, FederationStateResponse,
        IndexedFederationStates,
    },
    query::DcSpecificRequest,
};

methods! { "FederationState" {
    /// Stores or deletes a datacenter's federation state, which lists its mesh gateways.
    Apply(FederationStateRequest) -> bool;
    /// Reads a datacenter's federation state, which lists its mesh gateways.
    Get(FederationStateQuery) -> FederationStateResponse;
    /// Lists the federation states of all datacenters.
    List(DcSpecificRequest) -> IndexedFederationStates;
    /// Lists the mesh gateways of all datacenters.
    ListMeshGateways(DcSpecificRequest) -> DatacenterIndexedCheckServiceNodes;
} }
