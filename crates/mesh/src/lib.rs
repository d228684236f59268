#![doc = include_str!("../README.md")]
//!
//! Start with [`Mesh`] or with the [`guide`]. For service discovery without mTLS, use [`Agent`].
mod address_family; // whether the registered address is IPv6
mod agent; // the local agent's HTTP API
mod chain; // a service's compiled discovery chain
mod error; // errors with their remedies
mod http_client; // plain HTTP, with an instance for each request
mod identity; // the leaf certificate, the CA roots, and TLS configurations
mod ignored; // warnings of settings that only a sidecar applies
mod instance; // a registered server, and its check
mod intentions; // the local copy of a service's intentions
mod keepalive; // keepalives that detect a dead host
mod lookup; // clients that follow a service's instances
mod mesh; // a service's membership in the mesh
mod registration; // the settings with which a server is registered
mod stream; // mTLS streams for any protocol
mod upstreams; // the services that streams and the HTTP client call

/// A re-export of `proconsul-rpc`, in the version whose server and client types this crate uses.
pub use proconsul_rpc as rpc;
pub use {
    agent::Agent,
    error::Error,
    http_client::{HttpClient, ResponseBody},
    instance::Instance,
    lookup::Lookup,
    mesh::Mesh,
    registration::Registration,
    stream::MeshStream,
};

/// Items that only this workspace's fuzz targets need. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::intentions::policy::Policy;
}

#[cfg(any(doc, doctest))]
#[doc = include_str!("../guide.md")]
pub mod guide {}

/// The only namespace and partition of Consul's community edition.
const DEFAULT_TENANT: &str = "default";
