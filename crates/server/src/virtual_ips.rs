//! Repairs the proxies whose destination has lost its virtual IP. A leader task does this, and so does a write that could assign the
//! freed address to another service.
use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{try_join, try_join_all},
};
use proconsul_netrpc::Fault;
use proconsul_services::{Context, Services};
use proconsul_state::{Entry, RecordTable, Snapshot, Store, Watch, WatchSet};
use tokio::time::sleep;

/// Time for which a proxy may outlast its service without getting an address again, because the two are usually deregistered together. It
/// is also the least time between two searches.
const GRACE: Duration = Duration::from_millis(250);

/// Most entries that wait for their commit.
const PROPOSED_MAX: usize = 64;

/// Most removals in flight that a repair takes into account. The leader task corrects what older ones cause.
const REMOVALS_MAX: usize = 1024;

/// Decides which repair must precede an entry in the log, so that no service gets an address that another service's proxies show.
#[derive(Default)]
pub(crate) struct Repairs {
    /// The removals since the last search, oldest first. The call that awaits a removal holds its entry.
    removals: VecDeque<Weak<Entry>>,
    /// Index of the virtual IPs at the last search.
    searched_at: u64,
}

impl Repairs {
    /// Notes a removal that is about to be proposed. It counts until its entry is dropped.
    pub(crate) fn note_removal(&mut self, removal: &Arc<Entry>) {
        while self.removals.len() >= REMOVALS_MAX || self.removals.front().is_some_and(|it| it.strong_count() == 0) {
            self.removals.pop_front();
        }
        self.removals.push_back(Arc::downgrade(removal));
    }

    /// Returns the entry to propose before one that may take a virtual IP. The proxies are searched once for each change.
    pub(crate) fn due(&mut self, store: &Store) -> Option<Entry> {
        // A removal that is gone by now has been applied, so the snapshot is taken afterwards.
        let removals: Vec<_> = self.removals.drain(..).filter_map(|removal| removal.upgrade()).collect();
        let snapshot = store.snapshot();
        let index = snapshot.virtual_ips_index();
        let is_searched = std::mem::replace(&mut self.searched_at, index) == index && removals.is_empty();
        if is_searched { None } else { snapshot.virtual_ip_repair(&removals) }
    }
}

/// Stores each proxy again whose destination has lost its virtual IP, until the future is dropped.
pub(crate) async fn refresh_proxies(services: Arc<Services>) {
    loop {
        let (snapshot, mut watches) = (services.context.store.snapshot(), WatchSet::new());
        watches.add(|| Watch::Records(RecordTable::VirtualIps));
        let changed = services.changed(Arc::clone(&snapshot), watches).map(Ok);
        if let Err(fault) = try_join(changed, refresh(&services.context, snapshot)).await {
            tracing::warn!(%fault, "failed to update the virtual IP of a proxy; trying again");
        }
    }
}

async fn refresh(Context { store, log, .. }: &Context, snapshot: Arc<Snapshot>) -> Result<(), Fault> {
    let stale = snapshot.proxies_with_stale_virtual_ip();
    drop(snapshot);
    sleep(GRACE).await;
    for proxies in stale.chunks(PROPOSED_MAX) {
        let entries = proxies.iter().filter_map(|proxy| store.snapshot().virtual_ip_refresh(proxy));
        try_join_all(entries.map(|entry| log.append(entry).outcome())).await?;
    }
    Ok(())
}
