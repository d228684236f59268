//! The CA's leader tasks: they create the first root, keep a secondary datacenter's intermediate in step with the primary's root, and
//! remove old roots.
use std::{future::pending, sync::Arc, time::Duration};

use futures_util::FutureExt;
use proconsul_netrpc::Fault;
use proconsul_structs::{GoDuration, Shared, connect_ca::CaRoot};
use proconsul_types::internal::backoff::RetryBackoff;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::{
    StoredCa,
    authority::Authority,
    expiry, now, primary,
    provider::{Provider, SECOND, VAULT},
    secondary,
    vault::{self, Client},
    writes,
};
use crate::{Failure, Services, Task, leader::replication::Pace};

/// Time between two looks for roots to remove.
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);
/// Time for which failed signatures start no further round.
const RECHECK_PAUSE: Duration = Duration::from_secs(1);
/// Pause after a first failure. It doubles with each further one.
const BACKOFF_FIRST: Duration = Duration::from_millis(500);
/// Longest pause after a failure.
const BACKOFF_MAX: Duration = Duration::from_secs(32);

pub(crate) fn leader_tasks(services: &Arc<Services>) -> Vec<Task> {
    if services.features.connect_disabled {
        return Vec::new();
    }
    vec![
        ("certificate authority", maintain(Arc::clone(services)).boxed()),
        ("Vault token", vault::renew_token(Arc::clone(services)).boxed()),
        ("old roots", prune_at_intervals(Arc::clone(services)).boxed()),
        ("expiry of the certificate authority", expiry::report(Arc::clone(services)).boxed()),
    ]
}

/// True if the provider is Vault, so that [`initialize`] depends on another program.
pub fn uses_vault(services: &Services) -> bool {
    let is_configured = services.features.connect.ca_provider == VAULT;
    StoredCa::current(services).config().map_or(is_configured, |config| config.provider == VAULT)
}

/// Founds the authority, as far as that needs no other datacenter. It writes nothing with Connect off, nor to a store that has
/// an authority, unless Vault's root or intermediate has to replace the stored one.
///
/// # Errors
/// The settings are refused, the log takes no entries, or the stored authority cannot sign.
pub async fn initialize(services: &Services) -> Result<(), Fault> {
    if services.features.connect_disabled {
        return Ok(());
    }
    let _changing = services.connect.changing.lock().await;
    let stored = configured(services).await?;
    if !services.is_primary() {
        return Ok(());
    }
    if let Some(client) = Client::of_stored(services, &stored) {
        return Ok(Box::pin(vault::maintain_root(services, &stored, &client)).await?);
    }
    if stored.active().is_some() {
        return Authority::of(services, &stored).map(drop);
    }
    let config = stored.config()?;
    let provider = Provider::usable(config)?;
    Ok(Box::pin(primary::adopt(services, &stored, &provider, config.clone())).await?)
}

/// Returns the authority's records, after it has stored a first configuration if there was none.
pub(super) async fn configured(services: &Services) -> Result<StoredCa, Failure> {
    let stored = StoredCa::current(services);
    let lacks_id = services.is_primary() && stored.trust_domain().is_err();
    let mut config = match stored.config() {
        Ok(_) if !lacks_id => return Ok(stored),
        Ok(config) => config.clone(),
        Err(_) => services.features.connect.first_configuration()?,
    };
    if lacks_id && config.cluster_id.is_empty() {
        config.cluster_id = Uuid::new_v4().to_string().into();
    }
    writes::set_config(services, config).await?;
    Ok(StoredCa::current(services))
}

/// Runs a round after each change of the records, a restore among them, and after each answer of the primary datacenter.
async fn maintain(services: Arc<Services>) {
    let (mut pace, mut backoff) = (Pace::of_rounds(), RetryBackoff::new(BACKOFF_FIRST, BACKOFF_MAX));
    services.connect.vaults.forget_preparation();
    loop {
        pace.wait().await;
        let before = StoredCa::current(&services);
        let outcome = Box::pin(round(&services)).await;
        services.connect.vaults.note_round(outcome.as_ref().err());
        match outcome {
            Ok(primary_index) => {
                backoff.reset();
                tokio::select! {
                    () = before.outdated(&services) => {}
                    () = primary_answers(&services, primary_index) => {}
                    () = vault_is_due(&services, &before) => {}
                }
            }
            Err(fault) => {
                let again_in = backoff.next_pause();
                tracing::warn!(%fault, ?again_in, "the certificate authority could not be set up or renewed");
                let _unchanged = timeout(again_in, StoredCa::current(&services).outdated(&services)).await;
            }
        }
    }
}

/// Brings the authority up to date. A secondary datacenter returns the index of the primary's roots.
async fn round(services: &Services) -> Result<Option<u64>, Failure> {
    initialize(services).await?;
    if services.is_primary() {
        return Ok(None);
    }
    let (root, index) = secondary::primary_root(services, 0).await?;
    let _changing = services.connect.changing.lock().await;
    let stored = StoredCa::current(services);
    match Client::of_stored(services, &stored) {
        Some(client) => Box::pin(vault::follow(services, &stored, &client, root)).await?,
        None => secondary::follow(services, &stored, root).await?,
    }
    Ok(Some(index))
}

/// Waits until Vault's intermediate is due for a check, or a signature has failed.
async fn vault_is_due(services: &Services, stored: &StoredCa) {
    if !stored.config().is_ok_and(|config| config.provider == VAULT) {
        return pending().await;
    }
    sleep(RECHECK_PAUSE).await;
    let _is_due = timeout(vault::next_check(stored), services.connect.vaults.failed.notified()).await;
}

/// Waits for the end of a blocking query. That comes within minutes, which also times the renewal of the intermediate.
async fn primary_answers(services: &Services, seen: Option<u64>) {
    match seen {
        Some(seen) => drop(secondary::primary_root(services, seen).await),
        None => pending().await,
    }
}

async fn prune_at_intervals(services: Arc<Services>) {
    loop {
        sleep(PRUNE_INTERVAL).await;
        if let Err(fault) = prune(&services).await {
            tracing::warn!(%fault, "old root certificates could not be removed");
        }
    }
}

async fn prune(services: &Services) -> Result<(), Failure> {
    let _changing = services.connect.changing.lock().await;
    let stored = StoredCa::current(services);
    let leaf_ttl = Provider::of(stored.config()?)?.leaf_ttl;
    let kept: Vec<_> = stored.roots.iter().filter(|root| is_needed(root, leaf_ttl)).cloned().map(Shared).collect();
    let removed = stored.roots.len() - kept.len();
    if removed > 0 {
        writes::set_roots(services, &stored, kept).await?;
        tracing::info!(removed, "old root certificates are no longer trusted");
    }
    Ok(())
}

/// True until two lifetimes of a leaf after the root's rotation.
fn is_needed(root: &CaRoot, leaf_ttl: GoDuration) -> bool {
    root.active || root.rotated_out_at.is_zero() || root.rotated_out_at.unix().0 >= now() - leaf_ttl.0 / SECOND * 2
}
