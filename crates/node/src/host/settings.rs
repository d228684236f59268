//! Settings of a [`ServerHost`](super::ServerHost).
use proconsul_structs::Token;
use serde_json::Value;

/// Keys of the configuration that the host applies itself. All can be reloaded.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HostSettings {
    /// `acl.tokens.config_file_service_registration`.
    pub registration_token: Token,
    /// `limits.rpc_rate`: calls a second that the HTTP API and the agent may make; negative: no limit.
    pub rpc_rate: f64,
    /// `limits.rpc_max_burst`.
    pub rpc_max_burst: u32,
    /// `enable_agent_tls_for_checks`.
    pub enable_agent_tls_for_checks: bool,
    /// `disable_coordinates`.
    pub disable_coordinates: bool,
    /// `DebugConfig` of `/v1/agent/self`: a JSON object without secrets.
    pub debug_config: Value,
}

impl Default for HostSettings {
    fn default() -> Self {
        Self {
            registration_token: Token::default(),
            rpc_rate: -1.0,
            rpc_max_burst: 1000,
            enable_agent_tls_for_checks: false,
            disable_coordinates: false,
            debug_config: Value::Object(serde_json::Map::new()),
        }
    }
}
