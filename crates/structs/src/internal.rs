//! Consul's `Internal` service, which agents call for the UI, for operators and for the mesh: dumps of the catalog, user events, the
//! gossip keyring and virtual IPs.

mod dump; // dumps of nodes and services
mod event; // events
mod keyring; // keys that gossip is encrypted with
mod virtual_ip; // virtual IPs of services

pub use dump::{
    CatalogSummary, HealthSummary, IndexedNodeDump, IndexedNodesWithGateways, IndexedServiceDump, NodeInfo,
    PartitionSpecificRequest, ServiceDumpRequest, ServiceInfo,
};
pub use event::{EventFireRequest, EventFireResponse};
pub use keyring::{KeyringOp, KeyringRequest, KeyringResponse, KeyringResponses};
pub use virtual_ip::{
    AssignServiceManualVipsRequest, AssignServiceManualVipsResponse, FreeVirtualIp, IpBytes, ServiceVirtualIp,
};
