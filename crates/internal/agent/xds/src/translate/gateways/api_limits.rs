//! The limits and the passive health check that a gateway has for one service.
use proconsul_envoy::cluster::Cluster;
use proconsul_msgpack::Rest;
use proconsul_structs::{
    __private::entry_fields::{
        CONSECUTIVE_5XX, CONSECUTIVE_GATEWAY_FAILURE, ENFORCING_GATEWAY_FAILURE, LIMITS_HEALTH_CHECK,
    },
    GoDuration,
    config_entry::{PassiveHealthCheck, UpstreamLimits},
};

use crate::translate::clusters::{circuit_breakers, outlier_detection};

/// Applies an API gateway's `Defaults` to a service's clusters, with each value replaced that the service's `Limits` set.
pub(super) fn apply(clusters: &mut [Cluster], defaults: Option<&UpstreamLimits>, own: Option<&UpstreamLimits>) {
    let first = |field: fn(&UpstreamLimits) -> Option<i64>| own.and_then(field).or(defaults.and_then(field));
    let limits = UpstreamLimits {
        max_connections: first(|limits| limits.max_connections),
        max_pending_requests: first(|limits| limits.max_pending_requests),
        max_concurrent_requests: first(|limits| limits.max_concurrent_requests),
        ..Default::default()
    };
    let [own, inherited] = [own, defaults]
        .map(|limits| limits.and_then(|limits| LIMITS_HEALTH_CHECK.get(&limits.rest)).unwrap_or_default());
    let check = merged_check(&own, &inherited);
    // An aggregate cluster has no circuit breakers; its members do.
    for cluster in clusters.iter_mut().filter(|cluster| cluster.circuit_breakers.is_some()) {
        cluster.circuit_breakers = Some(circuit_breakers((limits != UpstreamLimits::default()).then_some(&limits)));
        cluster.outlier_detection = Some(outlier_detection(Some(&check)));
    }
}

/// Returns the inherited check with each value replaced that `own` sets.
pub(super) fn merged_check(own: &PassiveHealthCheck, inherited: &PassiveHealthCheck) -> PassiveHealthCheck {
    let mut rest = Rest::new();
    for key in [CONSECUTIVE_GATEWAY_FAILURE, ENFORCING_GATEWAY_FAILURE] {
        key.set(&mut rest, key.get(&own.rest).or(key.get(&inherited.rest)));
    }
    // `Consecutive5xx` takes precedence over `MaxFailures`, but not over that of a service when it is only inherited.
    let inherited_5xx = CONSECUTIVE_5XX.get(&inherited.rest).filter(|_| own.max_failures == 0);
    CONSECUTIVE_5XX.set(&mut rest, CONSECUTIVE_5XX.get(&own.rest).or(inherited_5xx));
    PassiveHealthCheck {
        interval: if own.interval == GoDuration::ZERO { inherited.interval } else { own.interval },
        max_failures: if own.max_failures == 0 { inherited.max_failures } else { own.max_failures },
        enforcing_consecutive_5xx: own.enforcing_consecutive_5xx.or(inherited.enforcing_consecutive_5xx),
        max_ejection_percent: own.max_ejection_percent.or(inherited.max_ejection_percent),
        base_ejection_time: own.base_ejection_time.or(inherited.base_ejection_time),
        rest,
    }
}
