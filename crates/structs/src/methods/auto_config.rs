//! The `AutoConfig` RPC method, which gives an agent its initial configuration. It is served on connections that start with type byte 7,
//! which use TLS without a client certificate.

use super::methods;
use crate::auto_config::{AutoConfigRequest, AutoConfigResponse};

methods! { "AutoConfig" {
    /// Returns an agent's initial configuration, in exchange for a JWT that proves its identity.
    InitialConfiguration(AutoConfigRequest) -> AutoConfigResponse;
} }
