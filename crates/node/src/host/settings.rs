//! Settings of a [`NodeHost`](super::NodeHost).
use proconsul_config::{Loaded, internal::HasParts};
use proconsul_structs::Token;
use serde_json::Value;

use crate::debug_config::{self, Listening};

/// Keys of the configuration that the host applies itself.
#[derive(Clone)]
pub(crate) struct HostSettings {
    /// `acl.tokens.config_file_service_registration`.
    pub(crate) registration_token: Token,
    /// `enable_agent_tls_for_checks`.
    pub(crate) enable_agent_tls_for_checks: bool,
    /// `disable_coordinates`.
    pub(crate) disable_coordinates: bool,
    /// `DebugConfig` of `/v1/agent/self`: a JSON object without secrets.
    pub(crate) debug_config: Value,
}

impl HostSettings {
    pub(crate) fn new(config: &Loaded, listening: &Listening<'_>) -> Self {
        Self {
            registration_token: config.node.registration_token.clone(),
            enable_agent_tls_for_checks: config.node.enable_agent_tls_for_checks,
            disable_coordinates: config.parts().agent.disable_coordinates,
            debug_config: debug_config::describe(config, listening),
        }
    }
}
