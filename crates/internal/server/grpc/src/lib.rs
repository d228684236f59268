#![doc = include_str!("../README.md")]
mod acl; // login and logout
mod append; // writes to the log
mod attribution; // the token of a call: audit log, usage and limits
mod blocking; // blocking queries
mod client_surface; // the services of a client agent
mod cluster; // the other servers of this datacenter
mod config_entry; // exported services
mod connect_ca; // roots and certificates of the mesh's authority
mod dataplane; // features and Envoy's bootstrap parameters
mod details; // packed messages, and statuses with details
mod dns; // DNS for data planes
mod field_limit; // limit on repeated fields in a request
mod health; // health of the server
mod implement; // the macro that implements the generated service traits
mod operator; // transfer of leadership
mod options; // token and query options in a call's metadata
mod other_datacenters; // calls for other datacenters
mod peer_stream; // streams of peered clusters
mod peering; // stored peerings, and their tokens
mod peers; // replication with peered clusters
mod reach; // restriction of peered clusters to one service
mod registered; // registers each service on its surfaces
mod resource; // resource service of the v2 API
mod routing; // choice of the server that answers a call
mod server_discovery; // servers that are ready
mod subscribe; // subscriptions to events
#[cfg(test)]
mod test_server; // server for tests
mod xds; // routes xDS calls to a service that is set later

pub use client_surface::client_surface;
pub use cluster::{CallKind, Cluster, Forwarded, LeaderForwarding};
pub use dataplane::access_logs::of as admin_access_loggers;
pub use health::{Health, LEADER, READY};
pub use other_datacenters::{OtherDatacenters, UnknownDatacenter};
pub use peers::{PeerNetwork, PeeringDuty};
pub use proconsul_grpc_server::{
    BUILTIN_METHODS, CLIENT_PING_MIN, CLIENT_PING_MIN_AT_REST, CLIENT_PING_STRIKES_MAX, CallDescription, Connection,
    ConnectionError, EXTERNAL_KEEPALIVE_TIMEOUT, EXTERNAL_MESSAGE_BYTES_MAX, EXTERNAL_STREAMS_MAX,
    HEADER_LIST_BYTES_MAX, Handler, INTERNAL_MESSAGE_BYTES_MAX, INTERNAL_STREAMS_MAX, KEEPALIVE_INTERVAL,
    KEEPALIVE_TIMEOUT, MethodFilter, PASSED_ON_BYTES_MAX, PENDING_RESETS_MAX, Peer, Surface, UNFINISHED_BYTES_MAX,
    internal::SurfaceExt,
};
pub use reach::Reach;
pub use registered::{Deps, Surfaces};
pub use resource::{Reaper, SECOND_PASS_DELAY, WATCHES_MAX};
pub use tonic_reflection::server::Error as ReflectionError;
pub use xds::{XDS_METHODS, XdsRoute};

/// Blocking reads that wait at once. One more is answered without a wait.
pub const WAITING_MAX: usize = proconsul_services::WAITING_MAX;
