//! `ConfigEntry.Apply` and `ConfigEntry.Delete`. A write that would change nothing succeeds without the log, even with a stale
//! index for check-and-set.
use std::sync::Arc;

use proconsul_budget::run_on_pool;
use proconsul_entries::{check_new_routes, normalize, same_content, validate};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome, WatchSet};
use proconsul_structs::config_entry::{
    ConfigEntry, ConfigEntryDeleteResponse, ConfigEntryKind, ConfigEntryOp, ConfigEntryRequest,
};
use proconsul_types::WireText;

use super::{access, check_kind, older_servers};
use crate::{
    Access, Caller, Failure, Rights, Services,
    acl::authorize,
    call::{Route, faults::require, to_primary},
    leader::api_gateways,
    methods::intention,
};

/// Sends a write to the primary datacenter. Consul's decoder refuses an unknown kind, which ends the stream.
pub(super) fn route(services: &Services, request: &mut ConfigEntryRequest) -> Result<Route, Fault> {
    check_kind(&request.entry.kind()).map_err(Fault::closing)?;
    Ok(to_primary(services, &mut request.datacenter))
}

/// Like [`route`]. Exports are not replicated, so their writer must mean the primary datacenter.
pub(super) fn route_apply(services: &Services, request: &mut ConfigEntryRequest) -> Result<Route, Fault> {
    if request.entry.kind() == ConfigEntryKind::ExportedServices && request.datacenter != services.primary {
        require!(request.datacenter.is_empty(), "exported-services writes must not target secondary datacenters.");
        require!(
            services.is_primary(),
            "exported-services writes in secondary datacenters must target the primary datacenter explicitly."
        );
    }
    route(services, request)
}

pub(super) async fn apply(
    services: Arc<Services>,
    rights: Rights,
    mut request: ConfigEntryRequest,
) -> Result<bool, Failure> {
    admit(&services, &rights, &mut request, validate).await?;
    if proconsul_rights::proxy_code::has_code(&request.entry) {
        rights.demand(Access::MeshWrite)?;
    }
    warn_of_missing_sni(&request.entry);
    let old = stored(&services, &request.entry);
    if let Some(stored) = old.clone() {
        let new = request.entry.clone();
        if run_on_pool(move || same_content(&stored, &new)).await {
            return Ok(true);
        }
    }
    let (new, servers) = (request.entry.clone(), older_servers::others(&services));
    run_on_pool(move || check_new_routes(&new, old.as_deref()).and_then(|()| older_servers::check(&new, &servers)))
        .await?;
    if request.op != ConfigEntryOp::UpsertCas {
        request.op = ConfigEntryOp::Upsert;
    }
    let kind = request.entry.kind();
    let is_written = commit(&services, &rights, request).await?;
    if is_written {
        api_gateways::await_status(&services, &kind).await;
    }
    Ok(is_written)
}

pub(super) async fn delete(
    services: Arc<Services>,
    rights: Rights,
    mut request: ConfigEntryRequest,
) -> Result<ConfigEntryDeleteResponse, Failure> {
    admit(&services, &rights, &mut request, |_| Ok(())).await?;
    if request.op != ConfigEntryOp::DeleteCas {
        request.op = ConfigEntryOp::Delete;
    }
    let deleted = stored(&services, &request.entry).is_none() || commit(&services, &rights, request).await?;
    Ok(ConfigEntryDeleteResponse { deleted })
}

/// Normalizes the request's entry, checks it, and requires the permissions for it.
async fn admit(
    services: &Services,
    rights: &Rights,
    request: &mut ConfigEntryRequest,
    check: fn(&ConfigEntry) -> Result<(), WireText>,
) -> Result<(), Failure> {
    if request.entry.kind() == ConfigEntryKind::ServiceIntentions {
        intention::demand_writable(services).await?;
    }
    let mut entry = std::mem::take(&mut request.entry);
    request.entry = run_on_pool(move || normalize(&mut entry).and_then(|()| check(&entry)).map(|()| entry)).await?;
    Ok(access::demand_write(rights, &request.entry)?)
}

/// Stored entry of the same kind and name.
pub(super) fn stored(services: &Services, like: &ConfigEntry) -> Option<Arc<ConfigEntry>> {
    services.context.store.snapshot().record(&[&GoStr::from(&like.kind()), like.name()], &mut WatchSet::off()).1
}

/// Appends the change. False if check-and-set has failed.
async fn commit(services: &Services, rights: &Rights, request: ConfigEntryRequest) -> Result<bool, Failure> {
    let (at, entry) = (services.context.store.snapshot(), request.entry.clone());
    let is_removal = matches!(request.op, ConfigEntryOp::Delete | ConfigEntryOp::DeleteCas);
    run_on_pool(move || at.check_chain_limits(&entry, is_removal)).await?;
    let caller = Caller { context: &services.context, rights };
    Ok(authorize::apply(caller, Entry::ConfigEntry(Box::new(request))).await? != Outcome::Bool(false))
}

fn warn_of_missing_sni(entry: &ConfigEntry) {
    let ConfigEntry::TerminatingGateway(gateway) = entry else { return };
    if let Some(service) = gateway.services.iter().flatten().find(|it| !it.ca_file.is_empty() && it.sni.is_empty()) {
        tracing::warn!(gateway = ?gateway.name, service = ?service.name, "a gateway uses TLS without SNI, so it does not verify the service's name");
    }
}
