//! The metric handles of one server. They are cached with the router's other state for that server, so that a call does not have to look
//! them up in the metrics registry.
use metrics::{Counter, Histogram};
use proconsul_types::internal::metric;

use super::AttemptOutcome;

/// The handles of one server's metrics.
#[derive(Debug)]
pub(crate) struct Series {
    cross_dc: Option<Counter>,
    calls: Histogram,
    failures: Counter,
}

impl Series {
    /// Records an attempt in the metrics: its latency if the server responded normally, or a failure.
    pub(crate) fn attempted(&self, outcome: AttemptOutcome) {
        if let Some(cross_dc) = &self.cross_dc {
            cross_dc.increment(1);
        }
        match outcome {
            AttemptOutcome::Answered(latency) => self.calls.record(latency.as_secs_f64() * 1000.0),
            AttemptOutcome::Busy | AttemptOutcome::Failed | AttemptOutcome::Frozen => self.failures.increment(1),
            AttemptOutcome::Abandoned => {}
        }
    }

    pub(crate) fn new(datacenter: &str, server: &str, is_elsewhere: bool) -> Self {
        let (datacenter, server) = (datacenter.to_owned(), server.to_owned());
        Self {
            cross_dc: is_elsewhere
                .then(|| metrics::counter!(metric::RPC_CROSS_DC.name, "datacenter" => datacenter.clone())),
            calls: metrics::histogram!(metric::ROUTER_CALL.name, "datacenter" => datacenter.clone(), "server" => server.clone()),
            failures: metrics::counter!(metric::ROUTER_FAILED.name, "datacenter" => datacenter, "server" => server),
        }
    }
}
