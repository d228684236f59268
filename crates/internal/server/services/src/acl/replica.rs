//! Replication of policies, roles and global tokens from the primary datacenter, and `ACL.ReplicationStatus`.
mod kinds; // calls and entries of each kind of record
mod plan; // differences between the datacenters, and the entries that remove them
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_msgpack::{GoStr, Time};
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, RecordTable, Watch, WatchSet};
use proconsul_structs::{
    Shared,
    acl::{AclPolicy, AclReplicationStatus, AclReplicationType, AclRole, AclToken},
    query::DcSpecificRequest,
};
use proconsul_types::WireText;
use tokio::time::{Instant, timeout_at};

use self::{kinds::Replicated, plan::Plan};
use super::{gate::now, reaper::DELETIONS_MAX};
use crate::{
    Rights, Services,
    call::{Route, faults::because},
    leader::replication::Pace,
};

/// Most records that one call fetches.
const FETCHED_MAX: usize = 1024;
/// Time between two looks for a replication token, which a reload may bring.
const TOKEN_POLL: Duration = Duration::from_secs(1);

/// Time that one round waits for the roles and policies that its records link to.
const LINKS_TIMEOUT: Duration = Duration::from_secs(1);

/// Progress of this server's replication.
#[derive(Default)]
pub(crate) struct ReplicaStatus(Mutex<AclReplicationStatus>);

/// Makes the request a consistent read, as only the leader replicates.
pub(super) fn route_status(services: &Services, request: &mut DcSpecificRequest) -> Result<Route, Fault> {
    if !services.context.is_own_datacenter(&request.datacenter) {
        return Ok(Route::AsSent);
    }
    (request.query_options.allow_stale, request.query_options.require_consistent) = (false, true);
    Ok(Route::Rewritten)
}

pub(super) async fn status(
    services: Arc<Services>,
    _: Rights,
    _: DcSpecificRequest,
) -> Result<AclReplicationStatus, Fault> {
    let (settings, progress) = (&services.features.acl, services.acl_replica.0.lock().clone());
    if !settings.enabled || services.is_primary() {
        return Ok(AclReplicationStatus::default());
    }
    let replication_type =
        if settings.enable_token_replication { AclReplicationType::Tokens } else { AclReplicationType::Policies };
    Ok(AclReplicationStatus {
        enabled: true,
        running: true,
        source_datacenter: services.primary.clone(),
        replication_type,
        ..progress
    })
}

/// Replicates each kind of record at its own pace.
pub(super) async fn replicate(services: Arc<Services>) {
    if services.acl.tokens().replication.is_anonymous() {
        tracing::warn!("ACLs are not replicated from the primary datacenter until acl.tokens.replication is set");
    }
    let tokens = async {
        if services.features.acl.enable_token_replication {
            follow::<AclToken>(&services).await;
        }
    };
    tokio::join!(follow::<AclPolicy>(&services), follow::<AclRole>(&services), tokens);
}

async fn follow<R: Replicated>(services: &Services) {
    R::REPLICATION.run(|reached| Box::pin(reported_round::<R>(services, reached))).await;
}

async fn reported_round<R: Replicated>(services: &Services, reached: u64) -> Result<u64, Fault> {
    while services.acl.tokens().replication.is_anonymous() {
        tokio::time::sleep(TOKEN_POLL).await;
    }
    let outcome = round::<R>(services, reached).await;
    let (mut status, second) = (services.acl_replica.0.lock(), Time::from_unix(now().unix().0, 0));
    match &outcome {
        Ok(index) => (status.last_success, *R::reached(&mut status)) = (second, *index),
        Err(fault) => (status.last_error, status.last_error_message) = (second, fault.text.clone()),
    }
    outcome
}

/// Waits for a change in the primary datacenter, and copies it. Deletions come first: they free names, and end permissions.
///
/// No record is stored ahead of a role or policy that it links to: a token would lack their rules meanwhile, `deny` rules too. Such a
/// record is left to the next round. The primary datacenter sends no links to deleted records, so none is left out for good.
async fn round<R: Replicated>(services: &Services, reached: u64) -> Result<u64, Fault> {
    let failed = |step| because(format!("failed to {step} ACL {}", R::REPLICATION.what));
    let (mut index, listed) = R::list(services, reached).await.map_err(failed("retrieve remote"))?;
    let at = services.context.store.snapshot();
    let plan = tokio::task::spawn_blocking(move || Plan::between::<R>(&at, &listed));
    let Plan { obsolete, wanted } = plan.await.map_err(|_| WireText::SHUTTING_DOWN)?;
    let mut pace = Pace::of_writes();
    let deletions = obsolete.chunks(DELETIONS_MAX).map(<[GoStr]>::to_vec).map(R::deletion).collect();
    write(services, &mut pace, deletions).await.map_err(failed("delete local"))?;
    let deadline = Instant::now() + LINKS_TIMEOUT;
    for ids in wanted.chunks(FETCHED_MAX) {
        let (fetched_at, mut records) = R::fetch(services, ids.to_vec()).await?;
        // If another server has answered, and lags, the next round must not wait.
        index = index.min(fetched_at);
        let is_complete = timeout_at(deadline, links_replicated(services, &records)).await.is_ok();
        let at = services.context.store.snapshot();
        if !is_complete {
            tracing::debug!(what = R::REPLICATION.what, "records wait for the replication of their roles or policies");
            records.retain(|record| record.has_links(&at));
            // The next round must not block.
            index = reached.min(index.saturating_sub(1));
        }
        let upserts = plan::upserts(&at, records);
        drop(at);
        write(services, &mut pace, upserts).await.map_err(failed("update local"))?;
    }
    Ok(index)
}

/// Waits until the store has every role and policy that these records link to.
async fn links_replicated<R: Replicated>(services: &Services, records: &[Shared<R>]) {
    loop {
        let (at, mut watches) = (services.context.store.snapshot(), WatchSet::new());
        if records.iter().all(|record| record.has_links(&at)) {
            return;
        }
        for table in [RecordTable::AclPolicies, RecordTable::AclRoles] {
            watches.add(|| Watch::Records(table));
        }
        services.changed(at, watches).await;
    }
}

async fn write(services: &Services, pace: &mut Pace, entries: Vec<Entry>) -> Result<(), Fault> {
    for entry in entries {
        pace.wait().await;
        services.apply(entry).await?;
    }
    Ok(())
}
