//! Replication of policies, roles and global tokens from the primary datacenter, and `ACL.ReplicationStatus`.
mod kinds; // calls and entries of each kind of record
mod plan; // differences between the datacenters, and the entries that remove them

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_msgpack::{GoStr, Time};
use proconsul_netrpc::Fault;
use proconsul_state::Entry;
use proconsul_structs::{
    acl::{AclPolicy, AclReplicationStatus, AclReplicationType, AclRole, AclToken},
    query::DcSpecificRequest,
};
use proconsul_types::WireText;

use self::{kinds::Replicated, plan::Plan};
use super::{
    gate::{Route, because, now},
    reaper::DELETIONS_MAX,
};
use crate::{Services, replication::Pace};

/// Most records that one call fetches.
const FETCHED_MAX: usize = 1024;
/// Time between two looks for a replication token, which a reload may bring.
const TOKEN_POLL: Duration = Duration::from_secs(1);

/// Progress of this server's replication.
#[derive(Default)]
pub(crate) struct ReplicaStatus(Mutex<AclReplicationStatus>);

/// Makes the request a consistent read, as only the leader replicates.
pub(super) fn route_status(services: &Services, request: &mut DcSpecificRequest) -> Result<Route, Fault> {
    services.context.check_datacenter(request)?;
    (request.query_options.allow_stale, request.query_options.require_consistent) = (false, true);
    Ok(Route::Rewritten)
}

pub(super) async fn status(services: Arc<Services>, _: DcSpecificRequest) -> Result<AclReplicationStatus, Fault> {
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

/// Waits for a change in the primary datacenter, and copies it. Deletions come first: they free names, and end rights.
async fn round<R: Replicated>(services: &Services, reached: u64) -> Result<u64, Fault> {
    let failed = |step| because(format!("failed to {step} ACL {}", R::REPLICATION.what));
    let (mut index, listed) = R::list(services, reached).await.map_err(failed("retrieve remote"))?;
    let at = services.context.store.snapshot();
    let plan = tokio::task::spawn_blocking(move || Plan::between::<R>(&at, &listed));
    let Plan { obsolete, wanted } = plan.await.map_err(|_| WireText::SHUTTING_DOWN)?;
    let mut pace = Pace::of_writes();
    let deletions = obsolete.chunks(DELETIONS_MAX).map(<[GoStr]>::to_vec).map(R::deletion).collect();
    write(services, &mut pace, deletions).await.map_err(failed("delete local"))?;
    for ids in wanted.chunks(FETCHED_MAX) {
        let (fetched_at, records) = R::fetch(services, ids.to_vec()).await?;
        // If another server has answered, and lags, the next round must not wait.
        index = index.min(fetched_at);
        let upserts = plan::upserts(&services.context.store.snapshot(), records);
        write(services, &mut pace, upserts).await.map_err(failed("update local"))?;
    }
    Ok(index)
}

async fn write(services: &Services, pace: &mut Pace, entries: Vec<Entry>) -> Result<(), Fault> {
    for entry in entries {
        pace.wait().await;
        services.apply(entry).await?;
    }
    Ok(())
}
