//! Gauges and warnings about the expiry of the authority's certificates.
use std::{sync::Arc, time::Duration};

use proconsul_ca::{Certificate, Terms};
use proconsul_types::internal::metric::{self, Metric};
use tokio::time::timeout;

use super::{StoredCa, now, uses_vault};
use crate::Services;

/// Time between two reports while nothing changes.
const REPORT_INTERVAL: Duration = Duration::from_secs(3600);

/// Longest time before an expiry in which the log warns.
const WARNING_SECS_MAX: i64 = 28 * 24 * 3600;

/// Reports until it is dropped.
pub(super) async fn report(services: Arc<Services>) {
    let of_root = Countdown::new(&metric::MESH_ACTIVE_ROOT_CA_EXPIRY);
    let of_signer = Countdown::new(&metric::MESH_ACTIVE_SIGNING_CA_EXPIRY);
    loop {
        let stored = StoredCa::current(&services);
        if let Some(root) = stored.active() {
            if let Some(seconds_left) = of_root.set(&root.root_cert) {
                tracing::warn!(seconds_left, "the mesh's root expires soon: rotate it in the primary datacenter");
            }
            let has_intermediate = !services.is_primary() || uses_vault(&services);
            let intermediate = root.intermediate_certs.iter().flatten().next_back().filter(|_| has_intermediate);
            if let (Some(seconds_left), Some(_)) =
                (of_signer.set(intermediate.unwrap_or(&root.root_cert)), intermediate)
            {
                tracing::warn!(
                    seconds_left,
                    "the mesh's intermediate certificate expires soon: its renewal is overdue"
                );
            }
        }
        let _unchanged = timeout(REPORT_INTERVAL, stored.outdated(&services)).await;
    }
}

/// Gauge of the seconds until an expiry. It is NaN on a former leader, as zero would raise alarms.
struct Countdown(metrics::Gauge);

impl Countdown {
    fn new(metric: &Metric) -> Self {
        let gauge = metrics::gauge!(metric.name);
        gauge.set(f64::NAN);
        Self(gauge)
    }

    /// Sets the gauge for a certificate. Returns the seconds if they are few.
    fn set(&self, pem: &[u8]) -> Option<i64> {
        let terms = Certificate::parse(pem).ok()?.terms;
        let left = terms.not_after - now();
        self.0.set(left as f64);
        (left < warning_secs(terms)).then_some(left)
    }
}

impl Drop for Countdown {
    fn drop(&mut self) {
        self.0.set(f64::NAN);
    }
}

/// Length of the warning period: at most 40 % of the lifetime, so that it begins after a renewal was due.
fn warning_secs(terms: Terms) -> i64 {
    ((terms.not_after - terms.not_before) * 2 / 5).min(WARNING_SECS_MAX)
}
