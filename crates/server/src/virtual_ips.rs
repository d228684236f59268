//! The leader task that keeps the virtual IPs of proxies current.
use std::{sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{try_join, try_join_all},
};
use proconsul_netrpc::Fault;
use proconsul_services::{Context, Services};
use proconsul_state::{RecordTable, Snapshot, Watch, WatchSet};
use tokio::time::sleep;

/// Time for which a proxy may outlast its service without getting an address again, because the two are usually deregistered together. It
/// is also the least time between two searches.
const GRACE: Duration = Duration::from_millis(250);

/// Most entries that wait for their commit.
const PROPOSED_MAX: usize = 64;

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
