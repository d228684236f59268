//! Methods that agents call for the UI, for operators and for the mesh.

use super::methods;
use crate::{
    catalog::{IndexedServiceList, NodeSpecificRequest, ServiceSpecificRequest},
    exported::{IndexedExportedServiceList, IndexedPeeredServiceList},
    health::IndexedCheckServiceNodes,
    intention::{IndexedIntentions, IntentionQueryRequest},
    internal::{
        AssignServiceManualVipsRequest, AssignServiceManualVipsResponse, CatalogSummary, EventFireRequest,
        EventFireResponse, IndexedNodeDump, IndexedNodesWithGateways, IndexedServiceDump, KeyringRequest,
        KeyringResponses, PartitionSpecificRequest, ServiceDumpRequest,
    },
    query::DcSpecificRequest,
    topology::IndexedServiceTopology,
};

methods! { "Internal" {
    /// Reads one node with all its services and checks.
    NodeInfo(NodeSpecificRequest) -> IndexedNodeDump;
    /// Lists all nodes with all their services and checks.
    NodeDump(DcSpecificRequest) -> IndexedNodeDump;
    /// Lists all instances of all services, or of one kind.
    ServiceDump(ServiceDumpRequest) -> IndexedNodesWithGateways;
    /// Counts nodes, services and checks by health.
    CatalogOverview(DcSpecificRequest) -> CatalogSummary;
    /// Lists a service's upstreams and downstreams.
    ServiceTopology(ServiceSpecificRequest) -> IndexedServiceTopology;
    /// Lists the services that intentions allow a given service to call.
    IntentionUpstreams(ServiceSpecificRequest) -> IndexedServiceList;
    /// Lists the destinations outside the mesh that intentions allow a given service to call.
    IntentionUpstreamsDestination(ServiceSpecificRequest) -> IndexedServiceList;
    /// Lists the services behind a gateway, with their instances.
    GatewayServiceDump(ServiceSpecificRequest) -> IndexedServiceDump;
    /// Lists the terminating gateways in front of a service.
    ServiceGateways(ServiceSpecificRequest) -> IndexedCheckServiceNodes;
    /// Lists the intentions of all services behind a gateway.
    GatewayIntentions(IntentionQueryRequest) -> IndexedIntentions;
    /// Lists the exported services for each cluster peer.
    ExportedPeeredServices(DcSpecificRequest) -> IndexedExportedServiceList;
    /// Lists the services that are exported to one cluster peer.
    ExportedServicesForPeer(ServiceDumpRequest) -> IndexedServiceList;
    /// Lists the services that were imported from cluster peers.
    PeeredUpstreams(PartitionSpecificRequest) -> IndexedPeeredServiceList;
    /// Assigns manual virtual IPs to a service.
    AssignManualServiceVIPs(AssignServiceManualVipsRequest) -> AssignServiceManualVipsResponse;
    /// Sends an event to every agent of a datacenter.
    EventFire(EventFireRequest) -> EventFireResponse;
    /// Lists, installs, uses or removes a key that gossip is encrypted with.
    KeyringOperation(KeyringRequest) -> KeyringResponses;
} }
