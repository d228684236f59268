//! Escape hatches: keys of a `Config` map whose value is a whole Envoy message in protobuf JSON, with its `@type`.
use proconsul_envoy::{TopLevel, json};

use super::TranslateError;

/// Parses the value of the escape hatch `key`; `None`: the value is empty.
///
/// As in Consul, `@type` only selects the schema of the JSON, and the resulting bytes are read as an `M`. That keeps hatches working
/// that name the same message in an older version of Envoy's API.
pub(super) fn parse<M: TopLevel>(key: &str, text: &str) -> Result<Option<M>, TranslateError> {
    if text.is_empty() {
        return Ok(None);
    }
    let message = json::parse_any(text).and_then(|any| M::from_bytes(&any.value));
    message.map(Some).map_err(|cause| TranslateError::new(format!("{key} is not valid: {cause}")))
}
