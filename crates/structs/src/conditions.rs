//! Selects nodes and service instances by a query's metadata, tags and health. Filter expressions are in the module `filter`.
use std::collections::BTreeMap;

use proconsul_msgpack::GoStr;
use proconsul_types::internal::fold;

use crate::{
    List, Map,
    catalog::HealthFilterType,
    check::{CRITICAL, PASSING},
    health::CheckServiceNode,
};

/// Returns true if `meta` contains every key/value pair in `pairs`.
pub fn satisfies(meta: &Map<GoStr>, pairs: &BTreeMap<GoStr, GoStr>) -> bool {
    pairs.iter().all(|(key, value)| meta.as_ref().and_then(|meta| meta.get(key)) == Some(value))
}

/// Returns true if a service's tags include all the wanted tags, ignoring case.
pub fn has_tags(tags: &List<GoStr>, wanted: &[GoStr]) -> bool {
    wanted.iter().all(|tag| tags.iter().flatten().any(|own| fold::same(own, tag)))
}

/// Removes the instances that have a check whose status the health filter excludes.
///
/// The order is not preserved: as in Consul, the last instance takes the place of a removed instance.
pub fn remove_unhealthy(nodes: &mut List<CheckServiceNode>, wanted: HealthFilterType) {
    let Some(nodes) = nodes else { return };
    let mut at = 0;
    while let Some(one) = nodes.get(at) {
        if one.checks.iter().flatten().any(|check| is_unwanted(&check.status, wanted)) {
            nodes.swap_remove(at);
        } else {
            at += 1;
        }
    }
}

fn is_unwanted(status: &GoStr, wanted: HealthFilterType) -> bool {
    match wanted {
        HealthFilterType::EXCLUDE_CRITICAL => *status == CRITICAL,
        HealthFilterType::INCLUDE_ONLY_PASSING => *status != PASSING,
        _ => false,
    }
}
