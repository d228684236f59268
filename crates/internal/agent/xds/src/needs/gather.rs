//! Gathers the snapshot of any kind of proxy.
use std::sync::Arc;

use proconsul_msgpack::{GoStr, Value};
use proconsul_structs::{
    catalog::ServiceName,
    config_entry::{ConfigEntry, ConfigEntryKind},
    exported::PeeredServiceName,
    proxy::ConnectProxyConfig,
    service::ServiceKind,
    service_config::ServiceConfigRequest,
};

use super::{
    Environment, EnvoyVersion, JwtProviders, Kind, Reader, Registration, Snapshot, UpstreamId, gateways, sidecar,
};

/// The central settings give the sidecars a telemetry collector, so the registration needs the ID of one proxy.
pub(super) struct NeedsProxyId;

/// Returns the snapshot, with the address and port of the registration; `None`: a value that it cannot do without is missing.
pub(super) fn snapshot(
    reader: &mut Reader<'_>,
    registration: &Registration,
    environment: &Arc<Environment>,
    envoy_version: Option<EnvoyVersion>,
) -> Result<Option<Snapshot>, NeedsProxyId> {
    let roots = reader.roots().filter(|roots| !roots.trust_domain.is_empty());
    let mesh = reader.entry(ConfigEntryKind::Mesh, &GoStr::from_static("mesh"));
    let jwt_providers = match registration.kind {
        ServiceKind::MeshGateway => Some(JwtProviders::default()),
        _ => reader.jwt_providers(),
    };
    let Some(proxy) = merged(reader, registration) else { return Ok(None) };
    let merged = Registration { proxy, ..registration.clone() };
    let kind = if merged.kind != ServiceKind::ConnectProxy {
        gateways::gather(reader, &merged)
    } else if merged.collector_id.is_empty() && !sidecar::collector_directory(&merged.proxy.config).is_empty() {
        return Err(NeedsProxyId);
    } else {
        sidecar::gather(reader, &merged).map(Arc::new).map(Kind::Sidecar)
    };
    let (Some(roots), Some(mesh), Some(jwt_providers), Some(kind)) = (roots, mesh, jwt_providers, kind) else {
        return Ok(None);
    };
    let mesh = match mesh {
        Some(ConfigEntry::Mesh(mesh)) => Some(mesh),
        _ => None,
    };
    let Registration { address, port, service, tagged_addresses, proxy, .. } = merged;
    let environment = Arc::clone(environment);
    Ok(Some(Snapshot {
        address,
        port,
        service,
        tagged_addresses,
        proxy,
        envoy_version,
        environment,
        roots,
        mesh,
        jwt_providers,
        kind,
    }))
}

/// Returns the proxy's settings with the central settings merged in.
fn merged(reader: &mut Reader<'_>, registration: &Registration) -> Option<Arc<ConnectProxyConfig>> {
    let own = &registration.proxy;
    if registration.is_local && own.envoy_extensions.as_ref().is_none_or(Vec::is_empty) {
        return Some(Arc::clone(own));
    }
    let services = own.upstreams.iter().flatten().map(UpstreamId::of).filter(|id| !id.is_prepared_query);
    let names = services.map(|id| PeeredServiceName { service_name: ServiceName { name: id.name }, peer: id.peer });
    let central = reader.service_config(ServiceConfigRequest {
        name: registration.identity().clone(),
        mesh_gateway: own.mesh_gateway.clone(),
        mode: own.mode.clone(),
        upstream_service_names: Some(names.collect()),
        ..Default::default()
    })?;
    let mut proxy = ConnectProxyConfig::clone(own);
    if !registration.is_local {
        proconsul_entries::central::into_proxy(&mut proxy, &central);
        restore_own_blocks(&mut proxy, own);
    }
    // The merge drops the version constraints of extensions, because Consul's API shows a merged registration without them.
    proxy.envoy_extensions.clone_from(&central.envoy_extensions);
    Some(Arc::new(proxy))
}

/// Undoes the merge inside an upstream's `limits` and `passive_health_check`. On a server of Consul, such a block in the registration
/// replaces the central block as a whole.
fn restore_own_blocks(merged: &mut ConnectProxyConfig, own: &ConnectProxyConfig) {
    for (merged, own) in merged.upstreams.iter_mut().flatten().zip(own.upstreams.iter().flatten()) {
        for (key, value) in own.config.iter().flatten() {
            let is_block = key == "limits" || key == "passive_health_check";
            if is_block && matches!(value, Value::Map(pairs) if !pairs.is_empty()) {
                merged.config.get_or_insert_default().insert(key.clone(), value.clone());
            }
        }
    }
}
