//! Converts the configuration that `auto_config` has received from the servers into a file. Every other file and flag overrides it.
use std::{
    io::ErrorKind,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use serde_json::{Map, Value};

use crate::{ConfigError, files};

/// The key that each field of the servers' reply sets, by the field's JSON pointer below `Config`.
const KEYS: &[(&str, &str)] = &[
    ("/Datacenter", "datacenter"),
    ("/PrimaryDatacenter", "primary_datacenter"),
    ("/NodeName", "node_name"),
    ("/ACL/Enabled", "acl.enabled"),
    ("/ACL/PolicyTTL", "acl.policy_ttl"),
    ("/ACL/RoleTTL", "acl.role_ttl"),
    ("/ACL/TokenTTL", "acl.token_ttl"),
    ("/ACL/DownPolicy", "acl.down_policy"),
    ("/ACL/DefaultPolicy", "acl.default_policy"),
    ("/ACL/EnableKeyListPolicy", "acl.enable_key_list_policy"),
    ("/ACL/EnableTokenPersistence", "acl.enable_token_persistence"),
    ("/ACL/Tokens/AgentRecovery", "acl.tokens.agent_recovery"),
    ("/ACL/Tokens/Default", "acl.tokens.default"),
    ("/ACL/Tokens/Agent", "acl.tokens.agent"),
    ("/Gossip/RetryJoinLAN", "retry_join"),
    ("/Gossip/Encryption/Key", "encrypt"),
    ("/Gossip/Encryption/VerifyIncoming", "encrypt_verify_incoming"),
    ("/Gossip/Encryption/VerifyOutgoing", "encrypt_verify_outgoing"),
    ("/TLS/VerifyOutgoing", "tls.defaults.verify_outgoing"),
    // A key of `tls.internal_rpc` would override `tls.defaults` in the agent's own files.
    ("/TLS/VerifyServerHostname", "tls.defaults.verify_server_hostname"),
    ("/TLS/CipherSuites", "tls.defaults.tls_cipher_suites"),
    ("/TLS/MinVersion", "tls.defaults.tls_min_version"),
];

/// A configuration file in JSON that is derived from `auto-config.json`. It has secrets.
pub(crate) struct Received {
    pub(crate) file: PathBuf,
    pub(crate) json: String,
}

impl Received {
    /// Reads the file; `None`: the agent has not received anything yet, or the file is damaged. Either way the agent enrolls before it
    /// opens a port.
    pub(crate) fn read(file: &Path) -> Result<Option<Self>, ConfigError> {
        match files::read(file) {
            Err(ConfigError::Read { cause, .. }) if cause.kind() == ErrorKind::NotFound => Ok(None),
            Err(ConfigError::NotText { .. }) => Ok(None),
            text => Ok(Self::parse(file, text?.as_bytes())),
        }
    }

    /// Parses the content of the file; `None`: it is no JSON.
    pub(crate) fn parse(file: &Path, content: &[u8]) -> Option<Self> {
        let reply = serde_json::from_slice(content).ok()?;
        Some(Self { file: file.to_owned(), json: translate(&reply).to_string() })
    }
}

fn translate(reply: &Value) -> Value {
    let mut file = Value::Object(Map::new());
    for (pointer, key) in KEYS {
        let value = match reply.get("Config").and_then(|config| config.pointer(pointer)) {
            None | Some(Value::Null) => continue,
            Some(Value::String(text)) => match (*pointer, text.as_str()) {
                // Versions of TLS before 1.2 are not spoken, so the default applies.
                (_, "") | ("/TLS/MinVersion", "tls10" | "tls11" | "TLSv1_0" | "TLSv1_1") => continue,
                ("/TLS/MinVersion", "tls12") => "TLSv1_2".into(),
                ("/TLS/MinVersion", "tls13") => "TLSv1_3".into(),
                (_, text) => text.into(),
            },
            // The only list is `retry_join`, where any other text could be a command to run.
            Some(Value::Array(members)) => {
                let is_address = |member: &&Value| member.as_str().is_some_and(|it| it.parse::<SocketAddr>().is_ok());
                members.iter().filter(is_address).cloned().collect()
            }
            Some(value) => value.clone(),
        };
        // Indexing makes an object of a missing value, and no key of the table is below another.
        *key.split('.').fold(&mut file, |block, name| &mut block[name]) = value;
    }
    file
}
