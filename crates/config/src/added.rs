//! Keys that Consul 1.21 lacks: proconsul's own, and those of newer Consul. `migrate to-consul` lists the keys that are in use.
use std::path::Path;

use proconsul_server::{internal, migrate::Difference};

use crate::tree::Value;

/// Keys without which traffic or access changes, by the end of their path.
const ESSENTIAL: &[&str] =
    &["acl.dry_run", "service.ports", "services.ports", "sidecar_service.ports", "tls_ecdh_curves"];

/// The other keys that Consul rejects.
const OTHERS: &[&str] = &[
    "acl.enable_token_usage",
    "ai",
    "check_state_max_age",
    "connect.virtual_ip_cidr_v4",
    "connect.virtual_ip_cidr_v6",
    "destination_port",
    "disable_kv_key_validation",
    "feature_gates",
    "federation_state_anti_entropy_sync_interval",
    "http_config.idle_timeout",
    "http_config.read_header_timeout",
    "http_config.read_timeout",
    "http_config.write_timeout",
    "limits.grpc_max_conns_per_client",
    "limits.token_limits",
    "mixed_cluster_role",
    "ports.admin",
    "raft_store_check_interval",
    "reporting.snapshot_retention_time",
    "restart_grace",
    "rpc.http2_preface",
    "telemetry.certificate",
    "telemetry.traces_per_second",
    "token_dirs",
    "xds.inline_certificates",
];

/// Describes what Consul does with a key, if it lacks that key. `path`: its path in the file; `table`: its path in the table of keys.
pub(crate) fn difference(file: &Path, path: &str, table: &str, value: &Value) -> Option<Difference> {
    let is_in = |ends: &[&str]| ends.iter().any(|end| ends_with(table, end));
    let is_on = !matches!(value, Value::Bool(false));
    let effect = match table {
        "audit.enabled" if is_on => "Consul's community edition writes no audit log",
        _ if is_in(ESSENTIAL) || is_in(OTHERS) => "Consul does not start with this key",
        _ => return None,
    };
    Some(internal::difference(is_on && is_in(ESSENTIAL), format!("{path} in {}", file.display()), effect))
}

fn ends_with(path: &str, end: &str) -> bool {
    path.strip_suffix(end).is_some_and(|before| before.is_empty() || before.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::{self, Effect};

    #[test]
    fn every_key_that_the_table_calls_proconsuls_own_is_listed() {
        for (path, key) in keys::all() {
            let is_own = matches!(key.effect, Effect::Sets(_, meaning) if meaning.starts_with("proconsul only"));
            let is_listed = ESSENTIAL.iter().chain(OTHERS).chain(&["audit"]).any(|listed| path.starts_with(listed));
            assert!(!is_own || is_listed, "{path}");
        }
    }
}
