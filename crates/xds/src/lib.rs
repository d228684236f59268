//! Envoy's configuration service. Start at [`Xds`], or at [`stream::DeltaStream`] for the protocol alone.
//!
//! Not here: the state store, forwarding, ports and TLS.
mod extensions; // the built-in Envoy extensions
mod needs; // what a proxy needs, and the watching of it
pub mod stream; // the delta protocol, and its gRPC service
mod translate; // from what a proxy needs to its resources

pub use stream::{Load, Resource, ResourceType, Resources, Settings, Version, Xds};
