//! The method that gives an agent its initial configuration. It is served on type byte 7, which needs no client certificate.

use super::methods;
use crate::auto_config::{AutoConfigRequest, AutoConfigResponse};

methods! { "AutoConfig" {
    /// Gives an agent its configuration, for a web token that proves its identity.
    InitialConfiguration(AutoConfigRequest) -> AutoConfigResponse;
} }
