//! Envoy's configuration service.
pub mod stream; // the delta protocol, and its gRPC service

pub use stream::{Resource, ResourceType, Resources, Version};
