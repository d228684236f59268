//! Leader task that binds routes to API gateways.
use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use proconsul_entries::api_gateways::{KINDS, plan};
use proconsul_msgpack::{GoStr, Offset, Time};
use proconsul_state::{Snapshot, WatchSet};
use proconsul_structs::{
    config_entry::{ConfigEntry, ConfigEntryKind, ConfigEntryOp},
    connect_ca::CaConfiguration,
    discovery_chain::DiscoveryChainRequest,
};
use tokio::{task::spawn_blocking, time::sleep};

use crate::{Services, Task, methods::config_entry::log_entry};

/// Time after which failed writes are tried again, if no entry changes before.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Shortest time between two rounds. A burst of changes takes few rounds.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

pub(crate) fn leader_task(services: &Arc<Services>) -> Option<Task> {
    (!services.features.connect_disabled).then(|| -> Task { ("API gateways", Box::pin(run(Arc::clone(services)))) })
}

async fn run(services: Arc<Services>) {
    let (mut index, mut at) = next_state(&services, None).await;
    loop {
        let is_settled = round(&services, at).await;
        (index, at) = tokio::select! {
            next = next_state(&services, Some(index)) => next,
            () = sleep(RETRY_PAUSE), if !is_settled => next_state(&services, None).await,
        };
    }
}

/// Waits for config entries with another index than `planned`, and for the CA's configuration, without which no chain compiles.
async fn next_state(services: &Services, planned: Option<u64>) -> (u64, Arc<Snapshot>) {
    loop {
        let (at, mut watches) = (services.context.store.snapshot(), WatchSet::new());
        // The index and the watch cover all kinds.
        let (index, _) = at.config_entries_of_kind(&GoStr::from(&ConfigEntryKind::ApiGateway), &mut watches);
        if planned != Some(index) && at.record::<CaConfiguration>(&[], &mut watches).1.is_some() {
            return (index, at);
        }
        services.changed(at, watches).await;
    }
}

/// Plans and writes. False if a write failed. A lost check-and-set is no failure: the change that won starts the next round.
async fn round(services: &Services, at: Arc<Snapshot>) -> bool {
    let of_kind = |kind| at.config_entries_of_kind(&GoStr::from(kind), &mut WatchSet::off()).1;
    let entries: Vec<_> = KINDS.iter().flat_map(of_kind).collect();
    if entries.is_empty() {
        return true;
    }
    let (datacenter, now) =
        (services.context.datacenter.clone(), Time::from(SystemTime::now()).with_offset(Offset::Utc));
    let planning = spawn_blocking(move || plan(&entries, |service| protocol(&at, &datacenter, service), now));
    let Ok(writes) = planning.await else { return false };
    let mut is_settled = true;
    for (op, entry) in writes {
        is_settled &= write(services, op, entry).await;
    }
    sleep(ROUND_PAUSE).await;
    is_settled
}

async fn write(services: &Services, op: ConfigEntryOp, entry: ConfigEntry) -> bool {
    let (kind, name) = (entry.kind(), entry.name().clone());
    let applied = services.apply(log_entry(services, op, entry)).await;
    applied.inspect_err(|fault| tracing::warn!(%kind, %name, %fault, "an API gateway's state was not written")).is_ok()
}

fn protocol(at: &Snapshot, datacenter: &GoStr, service: &GoStr) -> Result<GoStr, String> {
    let request = DiscoveryChainRequest {
        name: service.clone(),
        evaluate_in_datacenter: datacenter.clone(),
        ..Default::default()
    };
    at.discovery_chain(&request, &mut WatchSet::off()).map(|read| read.chain.protocol).map_err(|why| why.to_string())
}
