//! Config entries: the service mesh's central configuration, which the servers store and identify by a kind and a name.
//!
//! [`ConfigEntry`] is an entry of any kind, and each kind has its own structure and file. The requests and replies that contain entries
//! are in [`carried`]. Those messages begin with the kind, because the entry itself may omit it.
//!
//! An entry that a newer server has written must pass through an older server unchanged. So an entry of an unknown kind is kept as it
//! arrived, and each structure here keeps its unknown fields in `rest`. The structures in [`crate::proxy`] and [`crate::intention`],
//! which registrations use too, do not.

mod api_gateway; // API gateways
pub mod carried; // requests and replies with entries
mod certificates; // certificates for gateways
mod defaults; // settings of a service and of all proxies
mod exports; // services that other clusters may see
mod http_route; // routes of API gateways for HTTP requests
mod ingress; // ingress gateways
mod intentions; // allowed and denied callers of a service
mod jwt; // issuers of JSON web tokens
mod kinds; // the kinds, and an entry of any of them
mod load_balancer; // load balancing among a service's instances
mod mesh; // settings of the whole mesh
mod resolver; // subsets, redirects and failover
mod router; // routes for the requests to a service
mod splitter; // traffic splits
mod status; // conditions of gateways and routes
mod tcp_route; // routes of API gateways for connections
mod terminating; // terminating gateways
mod tls; // versions of TLS
mod upstream; // settings of proxies for the upstreams of their service

pub use api_gateway::*;
pub use carried::{
    ConfigEntryDeleteResponse, ConfigEntryListAllRequest, ConfigEntryOp, ConfigEntryQuery, ConfigEntryRequest,
    ConfigEntryResponse, IndexedConfigEntries, IndexedGenericConfigEntries,
};
pub use certificates::*;
pub use defaults::*;
pub use exports::*;
pub use http_route::*;
pub use ingress::*;
pub use intentions::*;
pub use jwt::*;
pub use kinds::{ConfigEntry, ConfigEntryKind, UnknownEntry};
pub use load_balancer::*;
pub use mesh::*;
pub use resolver::*;
pub use router::*;
pub use splitter::*;
pub use status::*;
pub use tcp_route::*;
pub use terminating::*;
pub use tls::*;
pub use upstream::*;
