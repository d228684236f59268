//! The settings of Consul 1.22 to 2.1 that apply to every kind of proxy.
use proconsul_entries::CURVES;
use proconsul_envoy::cluster::OutlierDetection;
use proconsul_structs::{
    __private::entry_fields::{CONSECUTIVE_5XX, CONSECUTIVE_GATEWAY_FAILURE, ECDH_CURVES, ENFORCING_GATEWAY_FAILURE},
    config_entry::{MeshDirectionalTlsConfig, PassiveHealthCheck},
};

use super::Warnings;

/// Envoy's limit for `max_request_headers_kb`.
const REQUEST_HEADERS_KB_MAX: u32 = 8192;

/// Converts the numbers of failures that eject an instance.
pub(super) fn failure_thresholds(check: &PassiveHealthCheck) -> OutlierDetection {
    OutlierDetection {
        consecutive_5xx: CONSECUTIVE_5XX.get(&check.rest).or(Some(check.max_failures).filter(|count| *count != 0)),
        consecutive_gateway_failure: CONSECUTIVE_GATEWAY_FAILURE.get(&check.rest),
        enforcing_consecutive_gateway_failure: ENFORCING_GATEWAY_FAILURE.get(&check.rest),
        ..Default::default()
    }
}

/// Returns the key exchanges of one direction, without unknown and repeated names, for which Envoy would reject the resource.
pub(super) fn ecdh_curves(config: &MeshDirectionalTlsConfig) -> Vec<String> {
    let mut names = Vec::new();
    for name in ECDH_CURVES.get(&config.rest).into_iter().flatten().map(|name| name.to_string()) {
        if CURVES.contains(&name.as_str()) && !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Checks a limit for the size of request headers. Zero stands for Envoy's default.
pub(super) fn request_headers_kb(size: Option<i64>, warnings: &Warnings) -> Option<u32> {
    let size = size.filter(|size| *size != 0)?;
    let valid = u32::try_from(size).ok().filter(|size| *size <= REQUEST_HEADERS_KB_MAX).map(Some);
    warnings.ignoring(valid.ok_or_else(|| format!("MaxRequestHeadersKB is {size}, not 1 to {REQUEST_HEADERS_KB_MAX}")))
}
