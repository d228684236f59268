//! Envoy's configuration service.
mod needs; // what a proxy needs, and the watching of it
pub mod stream; // the delta protocol, and its gRPC service
mod translate; // from what a proxy needs to its resources

pub use stream::{Resource, ResourceType, Resources, Version};
