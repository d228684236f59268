//! Envoy's configuration service. Start at [`Xds`], or at [`stream::DeltaStream`] for the protocol alone.
//!
//! The state store, forwarding, ports and TLS belong to other crates.
mod extensions; // the built-in Envoy extensions
mod needs; // watches the data that a proxy needs
pub mod stream; // the delta protocol, and its gRPC service
mod translate; // from what a proxy needs to its resources

pub use stream::{Load, Resource, ResourceType, Resources, Settings, Version, Xds};
pub use translate::limits::SERVICE_BYTES_MAX;
