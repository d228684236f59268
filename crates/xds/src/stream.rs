//! Delta ADS: Envoy's incremental protocol for all resource types on one stream.
mod resources; // encoded resources and their versions
mod wire; // protobuf fields, read in place

pub use resources::{Resource, ResourceType, Resources, Version};
pub use wire::InvalidMessage;
