//! Delta ADS: Envoy's incremental protocol for all resource types on one stream.
//!
//! [`DeltaStream`] is the protocol as a pure state machine, for any control plane: [`Resources`] and requests in, responses out. It is
//! defined in `proconsul-xds-stream`, which needs nothing else of this workspace. [`Xds`] drives it over gRPC with the configuration of
//! Consul's service mesh.
mod capacity; // the limit of streams, and the pace of updates
mod framing; // gRPC's message prefixes
mod record; // what is reported about a stream
mod registry; // the open streams, and draining
mod service; // the gRPC handler
mod session; // the driver of one stream
mod substitutes; // replacements for rejected listeners

pub use capacity::Load;
pub use proconsul_xds_stream::{
    DeltaRequest, DeltaResponse, DeltaStream, InvalidMessage, ProtocolError, ProxyNode, Received, Resource,
    ResourceType, Resources, SUBSCRIBED_BYTES_MAX, Version,
};
pub use registry::CLOSED_STREAMS_KEPT;
pub use service::{LoadSource, Settings, Xds};
