//! Keys that a reload applies, and the comparison that finds changed keys which need a restart.
use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
};

use crate::{
    Loaded,
    keys::{Key, Kind},
    tree::Value,
};

/// Keys that a reload applies. A block stands for all keys in it.
pub(crate) const RELOADED: &[&str] = &[
    "acl.tokens.agent",
    "acl.tokens.agent_recovery",
    "acl.tokens.config_file_service_registration",
    "acl.tokens.default",
    "acl.tokens.dns",
    "acl.tokens.initial_management",
    "acl.tokens.replication",
    "cache",
    "check",
    "checks",
    "config_entries",
    "discard_check_output",
    "dns_config",
    "enable_debug",
    "leave_on_terminate",
    "limits.http_max_conns_per_client",
    "limits.request_limits",
    "limits.rpc_client_timeout",
    "limits.rpc_max_burst",
    "limits.rpc_max_conns_per_client",
    "limits.rpc_rate",
    "limits.token_limits",
    "log_level",
    "node_meta",
    "raft_snapshot_interval",
    "raft_snapshot_threshold",
    "raft_trailing_logs",
    "recursors",
    "service",
    "services",
    "skip_leave_on_interrupt",
    "telemetry.filter_default",
    "telemetry.prefix_filter",
    "tls",
    "watches",
    "xds.update_max_per_second",
];

/// Hashes of the values of the keys that are set and need a restart. The values themselves are not stored, as some are secrets.
#[derive(Debug, Default)]
pub(crate) struct Fingerprints(BTreeMap<String, u64>);

impl Fingerprints {
    /// Records a value. `path` is the key's path in the table of keys.
    pub(crate) fn record(&mut self, key: &Key, path: &str, value: &Value) {
        let path = if key.moved.is_empty() { path } else { key.moved };
        if is_reloaded(path) {
            return;
        }
        let mut hasher = DefaultHasher::new();
        // Lists and maps of all files are merged; any other value replaces the earlier one.
        if matches!(key.kind, Kind::Texts | Kind::TextMap | Kind::Free) {
            self.0.get(path).hash(&mut hasher);
        }
        hash(value, &mut hasher);
        self.0.insert(path.to_owned(), hasher.finish());
    }
}

impl Loaded {
    /// Lists the keys whose values differ in `newer` and that a reload does not apply, in alphabetical order.
    pub fn keys_needing_restart(&self, newer: &Self) -> Vec<String> {
        let (old, new) = (&self.fingerprints.0, &newer.fingerprints.0);
        let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
        keys.into_iter().filter(|key| old.get(*key) != new.get(*key)).cloned().collect()
    }
}

fn is_reloaded(path: &str) -> bool {
    RELOADED.iter().any(|key| path.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.')))
}

/// Hashes a value without its line numbers.
fn hash(value: &Value, hasher: &mut DefaultHasher) {
    match value {
        Value::Null => {}
        Value::Bool(yes) => yes.hash(hasher),
        Value::Int(number) => number.hash(hasher),
        Value::Float(number) => number.to_bits().hash(hasher),
        Value::Text(text) => text.hash(hasher),
        Value::List(items) | Value::Blocks(items) => items.iter().for_each(|item| hash(&item.value, hasher)),
        Value::Map(entries) => {
            for entry in entries {
                entry.name.hash(hasher);
                hash(&entry.node.value, hasher);
            }
        }
    }
}
