//! Metrics of the leaves' expiry, and of failed renewals.
use std::collections::HashMap;

use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use proconsul_types::internal::metric;

use super::{LeafSubject, cache::Key};

/// Services that get series of their own. The others share the service `other`, so that no client can fill the recorder.
const LABELLED_SERVICES_MAX: usize = 256;

type Labels = [(&'static str, String); 2];

/// The labels in use, by service. The mesh gateways have the empty name.
#[derive(Debug, Default)]
pub(super) struct LeafMetrics(Mutex<HashMap<GoStr, Labels>>);

impl LeafMetrics {
    fn labels(&self, key: &Key) -> Labels {
        let kind = if key.proxies == Some(LeafSubject::MeshGateway) { "mesh-gateway" } else { "" };
        let mut known = self.0.lock();
        let has_room = known.len() < LABELLED_SERVICES_MAX;
        let service = if has_room || known.contains_key(&key.service) { key.service.clone() } else { "other".into() };
        let labels = [("service", service.to_string()), ("kind", kind.to_owned())];
        known.entry(service).or_insert(labels).clone()
    }

    /// Sets each service's gauge to the fewest seconds that its leaves have left. A service without a leaf in use gets no value.
    pub(super) fn set_expiries<'a>(&self, leaves: impl Iterator<Item = (&'a Key, f64)>) {
        let mut soonest = HashMap::<Labels, f64>::new();
        for (key, seconds) in leaves {
            soonest.entry(self.labels(key)).and_modify(|least| *least = least.min(seconds)).or_insert(seconds);
        }
        for labels in self.0.lock().values() {
            metrics::gauge!(metric::LEAF_CERTS_CERT_EXPIRY.name, labels)
                .set(soonest.get(labels).copied().unwrap_or(f64::NAN));
        }
    }

    pub(super) fn count_failure(&self, key: &Key, reason: &'static str) {
        let [service, kind] = self.labels(key);
        let labels = [service, kind, ("reason", reason.to_owned())];
        metrics::counter!(metric::LEAF_CERTS_CERT_RENEWAL_FAILURE.name, &labels).increment(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_beyond_the_limit_share_one_series() {
        let metrics = LeafMetrics::default();
        let label = |number: usize| {
            let service = format!("s{number}").into();
            let key = Key { token: Default::default(), datacenter: GoStr::EMPTY, service, proxies: None };
            metrics.labels(&key)[0].1.clone()
        };
        assert!((0..LABELLED_SERVICES_MAX).all(|number| label(number) == format!("s{number}")));
        assert_eq!([label(9000), label(9001), label(0)], ["other", "other", "s0"]);
    }
}
