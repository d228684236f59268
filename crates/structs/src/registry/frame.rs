//! Describes the net/rpc request and response headers for the type registry, so that tools can find them by name. `proconsul-netrpc` does
//! the actual reading and writing.

use proconsul_msgpack::{GoStr, Wire};

use super::{TypeRow, row};

/// Header of a request.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
struct Request {
    /// The method to call, such as `KVS.Get`.
    service_method: GoStr,
    /// Sequence number, which the client chooses and the server echoes in the response.
    seq: u64,
}

/// Header of a reply.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
struct Response {
    /// The method name, echoed from the request.
    service_method: GoStr,
    /// The sequence number, echoed from the request.
    seq: u64,
    /// The error text. If it is empty, the reply follows this header. Otherwise an empty map follows.
    error: GoStr,
}

/// This module's part of the type registry, sorted by Consul's Go type name.
pub(super) const TYPES: &[TypeRow] = &[row::<Request>("rpc.Request"), row::<Response>("rpc.Response")];
