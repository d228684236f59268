#![doc = include_str!("../README.md")]
mod delta; // the state machine of one stream
#[doc(hidden)]
pub mod internal; // for the other crates of this workspace
mod messages; // requests and responses on the wire
mod resources; // encoded resources and their versions
mod subscription; // the state of one resource type
mod wire; // protobuf fields, read in place

pub use delta::{DeltaStream, ProtocolError, Received};
pub use messages::{DeltaRequest, DeltaResponse, ProxyNode};
pub use resources::{Resource, ResourceType, Resources, Version};
pub use subscription::SUBSCRIBED_BYTES_MAX;
pub use wire::InvalidMessage;
