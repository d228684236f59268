//! Methods of the `Health` RPC service, which lists health checks, and service instances together with their checks.

use super::methods;
use crate::{
    catalog::{NodeSpecificRequest, ServiceSpecificRequest},
    health::{ChecksInStateRequest, IndexedCheckServiceNodes, IndexedHealthChecks},
};

methods! { "Health" {
    /// Lists the health checks that have a given status.
    ChecksInState(ChecksInStateRequest) -> IndexedHealthChecks;
    /// Lists the health checks of one node and of its services.
    NodeChecks(NodeSpecificRequest) -> IndexedHealthChecks;
    /// Lists the checks of one service.
    ServiceChecks(ServiceSpecificRequest) -> IndexedHealthChecks;
    /// Lists the instances of one service, with their nodes and checks.
    ServiceNodes(ServiceSpecificRequest) -> IndexedCheckServiceNodes;
} }
