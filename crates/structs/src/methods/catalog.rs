//! Methods of the `Catalog` RPC service, which registers and lists nodes and services.

use proconsul_msgpack::GoStr;

use super::methods;
use crate::{
    catalog::{
        DatacentersRequest, DeregisterRequest, IndexedNodeServiceList, IndexedNodeServices, IndexedNodes,
        IndexedServiceList, IndexedServiceNodes, IndexedServices, NodeSpecificRequest, RegisterRequest,
        ServiceSpecificRequest,
    },
    gateway::IndexedGatewayServices,
    query::DcSpecificRequest,
    status::Empty,
};

methods! { "Catalog" {
    /// Registers or updates a node, optionally with a service and checks.
    Register(RegisterRequest) -> Empty;
    /// Deregisters a service, a check, or a node with all its services and checks.
    Deregister(DeregisterRequest) -> Empty;
    /// Lists nodes.
    ListNodes(DcSpecificRequest) -> IndexedNodes;
    /// Lists services' names with their tags.
    ListServices(DcSpecificRequest) -> IndexedServices;
    /// Lists the names of services, without their tags.
    ServiceList(DcSpecificRequest) -> IndexedServiceList;
    /// Lists the instances of one service.
    ServiceNodes(ServiceSpecificRequest) -> IndexedServiceNodes;
    /// Reads one node and its services, keyed by service ID.
    NodeServices(NodeSpecificRequest) -> IndexedNodeServices;
    /// Reads one node with the services on it, as a list.
    NodeServiceList(NodeSpecificRequest) -> IndexedNodeServiceList;
    /// Lists the services behind a gateway.
    GatewayServices(ServiceSpecificRequest) -> IndexedGatewayServices;
    /// Returns the virtual IP of a service; empty when it has none.
    VirtualIPForService(ServiceSpecificRequest) -> GoStr;
    /// Lists known datacenters, nearest first.
    ListDatacenters(DatacentersRequest) -> Vec<GoStr>;
} }
