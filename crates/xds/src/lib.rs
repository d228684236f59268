//! Envoy's configuration service.
mod needs; // what a proxy needs, and the watching of it
pub mod stream; // the delta protocol, and its gRPC service

pub use stream::{Resource, ResourceType, Resources, Version};
