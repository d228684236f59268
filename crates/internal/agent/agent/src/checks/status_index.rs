//! The checks of one node by service and status, so that an alias check need not read them all.
use std::collections::{BTreeMap, BTreeSet};

use proconsul_msgpack::GoStr;
use proconsul_structs::check::{CRITICAL, HealthCheck, WARNING};

/// Keys of checks by the ID of their service, which is empty for the checks of the node.
#[derive(Default)]
pub(crate) struct StatusIndex<K>(BTreeMap<GoStr, BTreeSet<(Severity, K)>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Critical,
    Warning,
    Other,
}

impl<K: Clone + Default + Ord> StatusIndex<K> {
    pub(crate) fn insert(&mut self, key: K, check: &HealthCheck) {
        self.0.entry(check.service_id.clone()).or_default().insert((Severity::of(check), key));
    }

    /// `check` must have the status with which it was inserted.
    pub(crate) fn remove(&mut self, key: K, check: &HealthCheck) {
        let Some(keys) = self.0.get_mut(&check.service_id) else { return };
        keys.remove(&(Severity::of(check), key));
        if keys.is_empty() {
            self.0.remove(&check.service_id);
        }
    }

    /// Returns the checks that decide an alias of a service: of the service and of the node, the first critical check, or else the last
    /// warning, or else any check.
    pub(crate) fn decisive(&self, service_id: &GoStr) -> BTreeSet<&K> {
        let worst = |owner: &GoStr| {
            let keys = self.0.get(owner)?;
            match keys.first()? {
                (Severity::Warning, _) => keys.range(..(Severity::Other, K::default())).next_back(),
                first => Some(first),
            }
        };
        worst(service_id).into_iter().chain(worst(&GoStr::EMPTY)).map(|(_, key)| key).collect()
    }
}

impl Severity {
    fn of(check: &HealthCheck) -> Self {
        match check.status.to_str() {
            Some(CRITICAL) => Self::Critical,
            Some(WARNING) => Self::Warning,
            _ => Self::Other,
        }
    }
}
