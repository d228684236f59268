//! Log of a single server: an entry is committed when it is applied. It is kept in memory only, as in `--dev`.
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_services::{Appended, Leadership, LeadershipFacts, Log};
use proconsul_state::{Entry, Snapshot, Store};

use crate::server_log::ServerLog;

/// Number of log entries before the first write of a new cluster: its configuration, and the leader's first entry.
const FIRST_ENTRIES: u64 = 2;

/// Term of a cluster's first leader, elected after the cluster's configuration was written in term 1.
const FIRST_TERM: u64 = 2;

/// A log with one member.
pub(crate) struct SoleLog {
    store: Arc<Store>,
    address: GoStr,
    last_index: Mutex<u64>,
}

impl SoleLog {
    /// Creates the log of the server at `address`.
    pub(crate) fn new(store: Arc<Store>, address: GoStr) -> Self {
        Self { store, address, last_index: Mutex::new(FIRST_ENTRIES) }
    }

    /// Does a [`restore`](ServerLog::restore), which needs no wait here.
    pub(crate) fn replace(&self, restored: Snapshot) {
        let mut last = self.last_index.lock();
        *last = restored.index.max(*last) + 1;
        self.store.replace(Snapshot { index: *last, ..restored });
    }
}

impl ServerLog for SoleLog {
    fn restore(&self, restored: Snapshot) -> BoxFuture<'_, Result<(), Fault>> {
        self.replace(restored);
        Box::pin(async { Ok(()) })
    }
}

impl Log for SoleLog {
    fn append(&self, entry: Entry) -> Appended {
        // Held while the entry is applied, so that the store sees indexes in order.
        let mut last = self.last_index.lock();
        *last += 1;
        let _span = proconsul_trace::Span::child("apply");
        let applied = self.store.apply_unreplicated(*last, &entry);
        crate::side_effects::SideEffects::of(&entry, applied.changes).note();
        Appended::Done(Ok(applied.outcome))
    }
}

impl Leadership for SoleLog {
    fn facts(&self) -> LeadershipFacts {
        LeadershipFacts {
            leader: self.address.clone(),
            peers: vec![self.address.clone()],
            last_term: FIRST_TERM,
            last_index: *self.last_index.lock(),
        }
    }

    /// A server without peers leads.
    fn leads(&self) -> bool {
        true
    }
}
