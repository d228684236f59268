//! Unary gRPC calls within the process.
use std::fmt;

use bytes::Bytes;
use http::HeaderMap;

/// Call of a unary method.
#[derive(Clone)]
#[non_exhaustive]
pub struct GrpcRequest {
    /// Path of the method, such as `/hashicorp.consul.internal.peering.PeeringService/PeeringList`. Internal methods and public
    /// methods can be called.
    pub path: &'static str,
    /// Metadata: the token as `x-consul-token`, and query options such as `min_query_index`.
    pub metadata: HeaderMap,
    /// The protobuf message, without gRPC's length prefix.
    pub message: Bytes,
}

impl GrpcRequest {
    /// Creates a call without metadata.
    pub fn new(path: &'static str, message: impl Into<Bytes>) -> Self {
        Self { path, metadata: HeaderMap::new(), message: message.into() }
    }
}

/// The metadata and the message may contain secrets.
impl fmt::Debug for GrpcRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrpcRequest").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Reply of a successful call.
#[derive(Clone)]
#[non_exhaustive]
pub struct GrpcReply {
    /// Metadata of the response's headers and trailers, such as `index`.
    pub metadata: HeaderMap,
    /// The protobuf message, without gRPC's length prefix.
    pub message: Bytes,
}

impl GrpcReply {
    /// Creates a reply.
    pub fn new(metadata: HeaderMap, message: Bytes) -> Self {
        Self { metadata, message }
    }
}

impl fmt::Debug for GrpcReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrpcReply").finish_non_exhaustive()
    }
}

/// Status of a failed call. `Display` gives grpc-go's text: `rpc error: code = NotFound desc = …`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("rpc error: code = {} desc = {message}", self.code_name())]
#[non_exhaustive]
pub struct GrpcStatus {
    /// gRPC's status code, such as 5 for `NotFound`.
    pub code: u8,
    /// The message, percent-decoded.
    pub message: String,
}

/// Names of the status codes in grpc-go, by number.
const CODE_NAMES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

impl GrpcStatus {
    /// Creates a status.
    pub fn new(code: u8, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Returns grpc-go's name of the code, such as `NotFound`.
    pub fn code_name(&self) -> &'static str {
        CODE_NAMES.get(usize::from(self.code)).copied().unwrap_or("Unknown")
    }
}
