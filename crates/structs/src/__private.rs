//! Items that only the other crates of this workspace and the tests use. They may change in any release.
//!
//! The other supported crates call this module `internal`. Here that name belongs to Consul's `Internal` service.
pub mod entry_fields; // fields that Consul has added to config entries

use proconsul_msgpack::GoStr;

pub use crate::json::zero::zero_encoding;
use crate::registry::{self, TypeRow};

/// The type registry, which maps Consul's Go type names to Rust types, as one slice per source file. Each slice is sorted by name.
pub const PARTS: [&[TypeRow]; 5] = registry::PARTS;

/// Folds a name to lower case, as Consul compares the names of nodes, services and checks. See [`proconsul_types::internal::fold::fold`].
#[inline]
pub fn folded(name: &[u8]) -> GoStr {
    // Peer names are usually empty.
    if name.is_empty() { GoStr::EMPTY } else { GoStr::from(&*proconsul_types::internal::fold::fold(name)) }
}

/// Default fields of an Envoy access log line, as pairs of a field name and the Envoy command operator that supplies its value.
pub const ACCESS_LOG_FIELDS: [(&str, &str); 24] = [
    ("start_time", "%START_TIME%"),
    ("route_name", "%ROUTE_NAME%"),
    ("method", "%REQ(:METHOD)%"),
    ("path", "%REQ(X-ENVOY-ORIGINAL-PATH?:PATH)%"),
    ("protocol", "%PROTOCOL%"),
    ("response_code", "%RESPONSE_CODE%"),
    ("response_flags", "%RESPONSE_FLAGS%"),
    ("response_code_details", "%RESPONSE_CODE_DETAILS%"),
    ("connection_termination_details", "%CONNECTION_TERMINATION_DETAILS%"),
    ("bytes_received", "%BYTES_RECEIVED%"),
    ("bytes_sent", "%BYTES_SENT%"),
    ("duration", "%DURATION%"),
    ("upstream_service_time", "%RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)%"),
    ("x_forwarded_for", "%REQ(X-FORWARDED-FOR)%"),
    ("user_agent", "%REQ(USER-AGENT)%"),
    ("request_id", "%REQ(X-REQUEST-ID)%"),
    ("authority", "%REQ(:AUTHORITY)%"),
    ("upstream_host", "%UPSTREAM_HOST%"),
    ("upstream_cluster", "%UPSTREAM_CLUSTER%"),
    ("upstream_local_address", "%UPSTREAM_LOCAL_ADDRESS%"),
    ("downstream_local_address", "%DOWNSTREAM_LOCAL_ADDRESS%"),
    ("downstream_remote_address", "%DOWNSTREAM_REMOTE_ADDRESS%"),
    ("requested_server_name", "%REQUESTED_SERVER_NAME%"),
    ("upstream_transport_failure_reason", "%UPSTREAM_TRANSPORT_FAILURE_REASON%"),
];
