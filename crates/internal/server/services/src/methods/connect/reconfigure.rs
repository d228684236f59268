//! `ConnectCA.ConfigurationSet`.
use std::sync::Arc;

use proconsul_msgpack::Value;
use proconsul_structs::{
    Secret,
    connect_ca::{CaConfiguration, CaRequest},
};

use super::{
    StoredCa, during, fault,
    leader_tasks::configured,
    primary,
    provider::{INTERMEDIATE_TTL_DEFAULT, Provider},
    secondary,
    vault::{self, Client},
    writes,
};
use crate::{Access, Failure, Rights, Services};

const INTERMEDIATE_TTL_KEY: &str = "IntermediateCertTTL";

pub(super) async fn set(services: Arc<Services>, rights: Rights, request: CaRequest) -> Result<Value, Failure> {
    rights.demand(Access::OperatorWrite)?;
    let config = request.config.ok_or_else(|| fault("missing CA configuration"))?;
    let changing = Arc::clone(&services.connect.changing).lock_owned().await;
    // A task finishes the rotation even if the client goes.
    let change = tokio::spawn(proconsul_backend::audit::in_current_call(Box::pin(async move {
        let _changing = changing;
        change(&services, config).await
    })));
    change.await.map_err(fault)?.map(|()| Value::Nil)
}

async fn change(services: &Services, mut config: CaConfiguration) -> Result<(), Failure> {
    let stored = with_intermediate_ttl(services, configured(services).await?).await?;
    let old = stored.config()?;
    if config.state.reveal().as_ref().is_some_and(|state| !state.is_empty()) && config.state != old.state {
        return Err(fault("CA Provider State is read-only").into());
    }
    if (&config.provider, &config.config) == (&old.provider, &old.config)
        && proconsul_msgpack::internal::same_unknown_fields(&config, old)
    {
        return Ok(());
    }
    config.cluster_id = old.cluster_id.clone();
    config.state = Secret::default();
    let provider = Provider::usable(&config)?;
    if let Ok(former) = Provider::read(old) {
        provider.check_change_from(&former)?;
    }
    let former = Client::of_stored(services, &stored);
    let adopted = Box::pin(adopt(services, &stored, &provider, config)).await;
    if let Some(former) = former {
        let root_of = |stored: &StoredCa| stored.active().map(|root| root.id.clone());
        let is_rotated = root_of(&stored).is_some_and(|id| Some(id) != root_of(&StoredCa::current(services)));
        if adopted.is_err() {
            // The attempt may have changed the role or the intermediate of a mount that stays in use.
            services.connect.vaults.forget_preparation();
            services.connect.vaults.failed.notify_one();
        } else if is_rotated && services.is_primary() {
            Box::pin(vault::unmount_former(&former, &provider)).await;
        }
    }
    adopted
}

async fn adopt(
    services: &Services,
    stored: &StoredCa,
    provider: &Provider,
    config: CaConfiguration,
) -> Result<(), Failure> {
    let client = provider.vault.as_deref().map(|vault| Client::for_change(services, stored, vault));
    let in_secondary = match (client, services.is_primary()) {
        (None, true) => return Box::pin(primary::adopt(services, stored, provider, config)).await,
        (Some(client), true) => {
            client.vault.config().check_root_path().map_err(during("error configuring provider"))?;
            return Box::pin(vault::adopt_root(services, stored, &client, provider, config)).await;
        }
        (None, false) => Box::pin(secondary::adopt(services, stored, provider, config)).await,
        (Some(client), false) => Box::pin(vault::adopt_intermediate(services, stored, &client, provider, config)).await,
    };
    in_secondary.map_err(|failure| failure.map_refusal(during("Error updating secondary datacenter CA config")))
}

/// Spells out the lifetime of intermediates in the stored configuration, as Consul does before it compares or refuses a new one.
async fn with_intermediate_ttl(services: &Services, stored: StoredCa) -> Result<StoredCa, Failure> {
    let mut config = stored.config()?.clone();
    let values = config.config.reveal_mut().get_or_insert_default();
    if values.contains_key(INTERMEDIATE_TTL_KEY.as_bytes()) {
        return Ok(stored);
    }
    values.insert(INTERMEDIATE_TTL_KEY.into(), INTERMEDIATE_TTL_DEFAULT.to_string().as_str().into());
    // The default may break the bounds where the key was written in another letter case.
    if Provider::of(&config).is_ok() {
        writes::set_config(services, config).await?;
    }
    Ok(StoredCa::current(services))
}
