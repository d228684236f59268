//! The JWT of an agent, and the assertions that tie its claims to the node that the agent wants to be.
use std::{collections::BTreeMap, time::SystemTime};

use proconsul_login::{Identity, Validator, interpolation::interpolate};
use proconsul_msgpack::{GoStr, Value};
use proconsul_netrpc::Fault;
use proconsul_proto::pbautoconf::AutoConfigRequest;
use proconsul_types::internal::{GoQuoted, fold::fold};

use crate::call::faults::{because, require};

/// Longest label of a DNS name.
const LABEL_BYTES_MAX: usize = 63;

/// The block `auto_config.authorization`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct AutoConfigSettings {
    /// Agents are given configurations.
    pub enabled: bool,
    /// Selectors with `${node}` in them. An agent's claims must satisfy all.
    pub claim_assertions: Vec<String>,
    /// The other keys of `static`, as the `Config` of an auth method of the type `jwt`.
    pub jwt: BTreeMap<GoStr, Value>,
}

/// Fault in [`AutoConfigSettings`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSettings(String);

impl AutoConfigSettings {
    /// Checks the settings if they are enabled, without a call to any service.
    ///
    /// # Errors
    /// They verify no JWT, or an assertion is malformed.
    pub fn check(&self) -> Result<(), InvalidSettings> {
        Authorizer::new(self).map(drop)
    }
}

pub(super) struct Authorizer {
    validator: Validator,
    assertions: Vec<String>,
}

impl Authorizer {
    pub(super) fn new(settings: &AutoConfigSettings) -> Result<Option<Self>, InvalidSettings> {
        if !settings.enabled {
            return Ok(None);
        }
        let validator = Validator::new("jwt", &settings.jwt).map_err(|refusal| InvalidSettings(refusal.to_string()))?;
        let (identity, variables) = (validator.placeholder(), variables(["fake"; 3]));
        for assertion in &settings.claim_assertions {
            holds(assertion, &variables, &identity).map_err(|fault| InvalidSettings(fault.to_string()))?;
        }
        Ok(Some(Self { validator, assertions: settings.claim_assertions.clone() }))
    }

    pub(super) async fn authorize(&self, request: &AutoConfigRequest) -> Result<(), Fault> {
        let AutoConfigRequest { jwt, node, segment, partition, .. } = request;
        let verified = self.validator.validate(jwt.as_bytes(), SystemTime::now()).await;
        let identity = verified.map_err(because("Permission denied: Failed JWT authorization"))?;
        require!(is_inert(node), "Invalid request field. node = `{node}`");
        require!(is_inert(segment), "Invalid request field. segment = `{segment}`");
        require!(is_label_or_empty(partition), "Invalid request field. partition = `{partition}`");
        // The community edition has no partitions.
        let variables = variables([node, segment, ""]);
        for assertion in &self.assertions {
            require!(holds(assertion, &variables, &identity)?, "Permission denied: Failed JWT claim assertion");
        }
        Ok(())
    }
}

fn variables(values: [&str; 3]) -> BTreeMap<String, String> {
    let lowercase = values.map(|value| String::from_utf8_lossy(&fold(value.as_bytes())).into_owned());
    ["node", "segment", "partition"].map(String::from).into_iter().zip(lowercase).collect()
}

fn holds(assertion: &str, variables: &BTreeMap<String, String>, identity: &Identity) -> Result<bool, Fault> {
    let selector = interpolate(assertion, variables)
        .map_err(because(format!("Failed to render claim assertion template {}", GoQuoted(assertion))))?;
    identity
        .satisfies(selector.as_bytes())
        .map_err(because(format!("Failed to create evaluator for claim assertion {}", GoQuoted(&selector))))
}

/// True if a caller's text, put into a selector, can neither end a quotation nor add a word or an escape.
fn is_inert(text: &str) -> bool {
    !text.bytes().any(|byte| byte.is_ascii_whitespace() || b"`'\"\\".contains(&byte))
}

fn is_label_or_empty(text: &str) -> bool {
    text.len() <= LABEL_BYTES_MAX
        && text.trim_matches('-') == text
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}
