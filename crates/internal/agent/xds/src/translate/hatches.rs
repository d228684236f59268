//! Escape hatches: keys of a `Config` map whose value is a whole Envoy message in protobuf JSON, with its `@type`.
use proconsul_envoy::{TopLevel, json, unpack};

use super::TranslateError;

/// The types of Envoy's retired API v2 that old escape hatches name, with their successors.
const RENAMED: [(&str, &str); 3] = [
    ("/envoy.api.v2.Cluster\"", "/envoy.config.cluster.v3.Cluster\""),
    ("/envoy.api.v2.Listener\"", "/envoy.config.listener.v3.Listener\""),
    (
        "/envoy.config.filter.network.http_connection_manager.v2.HttpConnectionManager.Tracing\"",
        "/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.Tracing\"",
    ),
];

/// Parses the value of the escape hatch `key`; `None`: the value is empty.
pub(super) fn parse<M: TopLevel>(key: &str, text: &str) -> Result<Option<M>, TranslateError> {
    if text.is_empty() {
        return Ok(None);
    }
    let text = RENAMED.iter().fold(text.to_owned(), |text, (old, new)| text.replace(old, new));
    let message = json::parse_any(&text).and_then(|any| unpack(&any));
    message.map(Some).map_err(|cause| TranslateError::new(format!("{key} is not valid: {cause}")))
}
