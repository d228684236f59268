//! Registers and caches the router's metrics, which are labelled by datacenter and server.
use std::sync::{Arc, OnceLock};

use metrics::Counter;
use parking_lot::Mutex;
use proconsul_types::internal::metric;

use crate::{Peer, directory::Series};

/// Maximum number of servers that get their own metric labels. Further servers share the label `other`, because server names come from
/// gossip and their number is not under this node's control.
const LABELLED_SERVERS_MAX: usize = 256;

/// Names of a datacenter and of a node in it.
type ServerName = (Arc<str>, Arc<str>);

/// Handles of the metrics, by server.
pub(crate) struct Metrics {
    own_datacenter: Arc<str>,
    by_server: Mutex<Vec<(ServerName, Arc<Series>)>>,
    others: OnceLock<Arc<Series>>,
    /// Calls that fail because their datacenter has no reachable server.
    pub(crate) unavailable: Counter,
    /// Reads and streams that were moved away from a server because it has lost contact with its leader.
    pub(crate) moved: Counter,
    pub(crate) suspected: Counter,
}

impl Metrics {
    pub(super) fn new(own_datacenter: &Arc<str>) -> Self {
        // These counters are incremented elsewhere. Register them here, so that they are exported as zero before their first event.
        let _registered = [metric::ROUTER_GIVEN_UP_WRITES, metric::ROUTER_HEDGED, metric::ROUTER_OVER_BUDGET]
            .map(|row| metrics::counter!(row.name));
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
