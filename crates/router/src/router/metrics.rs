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
pub(super) struct Metrics {
    own_datacenter: Arc<str>,
    by_server: Mutex<Vec<(ServerName, Arc<Series>)>>,
    others: OnceLock<Arc<Series>>,
    unavailable: Counter,
    moved: Counter,
    hedged: Counter,
    suspected: Counter,
    over_budget: Counter,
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
        Self {
            own_datacenter: Arc::clone(own_datacenter),
            by_server: Mutex::default(),
            others: OnceLock::new(),
            unavailable: metrics::counter!(metric::ROUTER_UNAVAILABLE.name),
            hedged: metrics::counter!(metric::ROUTER_HEDGED.name),
            suspected: metrics::counter!(metric::ROUTER_SUSPECTED.name),
            over_budget: metrics::counter!(metric::ROUTER_OVER_BUDGET.name),
            moved: metrics::counter!(metric::ROUTER_MOVED.name),
        }
    }

    /// Counts a call that fails because its datacenter has no reachable server.
    pub(super) fn unavailable(&self) {
        self.unavailable.increment(1);
    }

    /// Counts the reads and connections that leave a server which is cut off.
    pub(super) fn moved(&self, count: usize) {
        self.moved.increment(count as u64);
    }

    pub(super) fn hedged(&self) {
        self.hedged.increment(1);
    }

    pub(super) fn suspected(&self) {
        self.suspected.increment(1);
    }

    pub(super) fn over_budget(&self) {
        self.over_budget.increment(1);
    }

    pub(super) fn series(&self, server: &Peer) -> Arc<Series> {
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
    pub(super) fn attempted(&self, outcome: Outcome) {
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
