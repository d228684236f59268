//! Leader task that binds routes to API gateways.
use std::{
    sync::{Arc, Mutex, PoisonError},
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
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{Instant, sleep, timeout},
};

use crate::{Services, Task, methods::config_entry::log_entry};

/// Time after which failed writes are tried again, if no entry changes before.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Shortest time between two rounds. A burst of changes takes few rounds.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// Longest time for which the reply to a write waits for the entry's `Status`.
const STATUS_WAIT_MAX: Duration = Duration::from_secs(1);

/// Writes that follow each other within this time are a burst.
const BURST_GAP: Duration = Duration::from_millis(100);

/// Progress of the leader task, for the writers of gateways and routes.
#[derive(Default)]
pub(crate) struct StatusProgress {
    /// Index of the config entries that the last finished round has planned for.
    planned: watch::Sender<u64>,
    last_reply: Mutex<Option<Instant>>,
}

impl StatusProgress {
    /// Waits for the round that covers `index`. Within a burst it returns at once, as each write would otherwise cost a round.
    async fn wait_for(&self, index: u64) {
        let last_reply = || self.last_reply.lock().unwrap_or_else(PoisonError::into_inner);
        let is_burst = last_reply().is_some_and(|time| time.elapsed() < BURST_GAP);
        if !is_burst {
            // The write has succeeded whether or not its status arrives in time.
            let _ = timeout(STATUS_WAIT_MAX, self.planned.subscribe().wait_for(|planned| *planned >= index)).await;
        }
        *last_reply() = Some(Instant::now());
    }
}

/// Delays the reply to a committed write of this kind until the leader task has written the entry's `Status`.
///
/// The status changes the entry's `ModifyIndex`. A client that writes an entry, reads it and updates it by check-and-set would fail
/// if the status arrived after its read. Consul's controller nearly always precedes that read, and its API tests depend on it.
pub(crate) async fn await_status(services: &Services, kind: &ConfigEntryKind) {
    let has_status =
        matches!(kind, ConfigEntryKind::ApiGateway | ConfigEntryKind::HttpRoute | ConfigEntryKind::TcpRoute);
    if has_status && !services.features.connect_disabled {
        let index = entries_index(&services.context.store.snapshot(), &mut WatchSet::off());
        services.gateway_status.wait_for(index).await;
    }
}

/// Returns the index of the config entries. The index and the watch cover all kinds.
fn entries_index(at: &Snapshot, watches: &mut WatchSet) -> u64 {
    at.config_entries_of_kind(&GoStr::from(&ConfigEntryKind::ApiGateway), watches).0
}

pub(crate) fn leader_task(services: &Arc<Services>) -> Option<Task> {
    (!services.features.connect_disabled).then(|| -> Task { ("API gateways", Box::pin(run(Arc::clone(services)))) })
}

async fn run(services: Arc<Services>) {
    let (mut index, mut at) = next_state(&services, None).await;
    loop {
        let is_settled = round(&services, at).await;
        services.gateway_status.planned.send_replace(index);
        sleep(ROUND_PAUSE).await;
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
        let index = entries_index(&at, &mut watches);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_write_waits_for_its_round_within_a_limit_and_a_burst_does_not() {
        let progress = StatusProgress::default();
        let waited = async |index| {
            let began = Instant::now();
            progress.wait_for(index).await;
            began.elapsed()
        };
        assert_eq!(waited(1).await, STATUS_WAIT_MAX);
        assert_eq!(waited(2).await, Duration::ZERO);

        sleep(BURST_GAP).await;
        let rounds = async {
            for index in [2, 3] {
                sleep(ROUND_PAUSE).await;
                progress.planned.send_replace(index);
            }
        };
        assert_eq!(tokio::join!(waited(3), rounds).0, 2 * ROUND_PAUSE);
    }
}
