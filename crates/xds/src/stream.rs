//! Delta ADS: Envoy's incremental protocol for all resource types on one stream.
//!
//! [`DeltaStream`] is the protocol as a pure state machine, for any control plane: [`Resources`] and requests in, responses out.
//! [`Xds`] drives it over gRPC with the configuration of Consul's service mesh.
mod capacity; // the limit of streams, and the pace of updates
mod delta; // the state machine of one stream
mod framing; // gRPC's message prefixes
mod messages; // requests and responses on the wire
mod record; // what is reported about a stream
mod registry; // the open streams, and draining
mod resources; // encoded resources and their versions
mod service; // the gRPC handler
mod session; // the driver of one stream
mod subscription; // the state of one resource type
mod substitutes; // replacements for rejected listeners
mod wire; // protobuf fields, read in place

pub use capacity::{Load, REFUSAL_TIME_MAX};
pub use delta::{DeltaStream, ProtocolError, Received};
pub use messages::{DeltaRequest, DeltaResponse, ProxyNode};
pub use record::NACK_REASON_CHARS_MAX;
pub use registry::CLOSED_STREAMS_KEPT;
pub use resources::{Resource, ResourceType, Resources, Version};
pub use service::{LoadSource, Settings, Xds};
pub use session::PROXY_NAME_BYTES_MAX;
pub use subscription::SUBSCRIBED_BYTES_MAX;
pub use wire::InvalidMessage;
