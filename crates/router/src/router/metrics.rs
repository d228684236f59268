//! Metrics by datacenter and server.
use std::sync::{Arc, OnceLock};

use metrics::{Counter, Histogram};
use parking_lot::Mutex;
use proconsul_types::metric;

use crate::{Outcome, Peer};

/// Servers with series of their own. Further ones share the label `other`, since names come from gossip.
pub const LABELLED_SERVERS_MAX: usize = 256;

/// Names of a datacenter and of a node in it.
type ServerName = (Arc<str>, Arc<str>);

/// Handles of the metrics, by server.
pub(crate) struct Metrics {
    own_datacenter: Arc<str>,
    by_server: Mutex<Vec<(ServerName, Arc<Series>)>>,
    others: OnceLock<Arc<Series>>,
    /// Calls that fail because their datacenter has no reachable server.
    pub(crate) unavailable: Counter,
    /// Reads and connections that leave a server which is cut off.
    pub(crate) moved: Counter,
    pub(crate) suspected: Counter,
}

/// Series of one server.
#[derive(Debug)]
pub(crate) struct Series {
    cross_dc: Option<Counter>,
    calls: Histogram,
    failures: Counter,
}

// A `Directory` holds series, and was released as unwind safe. They are only written, so a panic leaves nothing broken to read.
impl std::panic::RefUnwindSafe for Series {}

impl Metrics {
    pub(super) fn new(own_datacenter: &Arc<str>) -> Self {
        // The driver counts these, and they are reported from the start.
        let _registered = [metric::ROUTER_HEDGED, metric::ROUTER_OVER_BUDGET].map(|row| metrics::counter!(row.name));
        Self {
            own_datacenter: Arc::clone(own_datacenter),
            by_server: Mutex::default(),
            others: OnceLock::new(),
            unavailable: metrics::counter!(metric::ROUTER_UNAVAILABLE.name),
            suspected: metrics::counter!(metric::ROUTER_SUSPECTED.name),
            moved: metrics::counter!(metric::ROUTER_MOVED.name),
        }
    }

    pub(crate) fn series(&self, server: &Peer) -> Arc<Series> {
        let mut by_server = self.by_server.lock();
        let key = (Arc::clone(&server.datacenter), Arc::clone(&server.name));
        if let Some((_, series)) = by_server.iter().find(|(name, _)| *name == key) {
            return Arc::clone(series);
        }
        if by_server.len() >= LABELLED_SERVERS_MAX {
            return Arc::clone(self.others.get_or_init(|| Arc::new(Series::new("other", "other", true))));
        }
        let is_elsewhere = server.datacenter != self.own_datacenter;
        let series = Arc::new(Series::new(&server.datacenter, &server.name, is_elsewhere));
        by_server.push((key, Arc::clone(&series)));
        series
    }
}

impl Series {
    /// Counts an attempt.
    pub(crate) fn attempted(&self, outcome: Outcome) {
        if let Some(cross_dc) = &self.cross_dc {
            cross_dc.increment(1);
        }
        match outcome {
            Outcome::Answered(latency) => self.calls.record(latency.as_secs_f64() * 1000.0),
            Outcome::Busy | Outcome::Failed | Outcome::Frozen => self.failures.increment(1),
            Outcome::Abandoned => {}
        }
    }

    fn new(datacenter: &str, server: &str, is_elsewhere: bool) -> Self {
        let (datacenter, server) = (datacenter.to_owned(), server.to_owned());
        Self {
            cross_dc: is_elsewhere
                .then(|| metrics::counter!(metric::RPC_CROSS_DC.name, "datacenter" => datacenter.clone())),
            calls: metrics::histogram!(metric::ROUTER_CALL.name, "datacenter" => datacenter.clone(), "server" => server.clone()),
            failures: metrics::counter!(metric::ROUTER_FAILED.name, "datacenter" => datacenter, "server" => server),
        }
    }
}
