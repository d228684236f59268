//! Registers and deregisters services.

use std::{collections::BTreeSet, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    GoDuration,
    catalog::ServiceName,
    check::{CheckType, HealthCheck},
    exported::PeeredServiceName,
    service::NodeService,
    service_config::{ServiceConfig, ServiceConfigRequest},
};

use super::{CheckEntry, Registrations, ServiceEntry, Source};
use crate::{
    RegistrationError::{self, Failed},
    definition::{
        NewService, check_kind, complete_service, default_sidecar_checks, fill, is_sidecar_proxy, sidecar_id,
    },
};

impl Registrations {
    /// Adds or replaces a service with its checks. Other checks of the service stay, unless `replaces_checks` is set.
    pub(crate) fn add_service(
        &mut self,
        new: NewService,
        source: Source,
        replaces_checks: bool,
    ) -> Result<(), RegistrationError> {
        let NewService { mut service, mut checks, token, central } = new;
        if service.locally_registered_as_sidecar {
            if service.port < 1 {
                service.port = self.sidecar_port(&service.id)?;
            }
            if checks.is_empty() {
                checks = default_sidecar_checks(&service);
            }
        }
        complete_service(&mut service)?;
        let id = service.id.clone();
        if replaces_checks || !self.services.contains_key(&id) {
            self.remove_checks_of(&id);
        }
        let entry = Arc::new(ServiceEntry { central, ..ServiceEntry::new(service, token, source) });
        self.services.insert(id, Arc::clone(&entry));
        self.add_checks_of(&entry, checks)
    }

    /// Adds the checks that are part of a service's definition.
    pub(super) fn add_checks_of(
        &mut self,
        entry: &ServiceEntry,
        checks: Vec<CheckType>,
    ) -> Result<(), RegistrationError> {
        let duration_text =
            |duration| if duration == GoDuration::ZERO { GoStr::EMPTY } else { format!("{duration}").into() };
        for (check_id, definition) in check_ids(&entry.service.id, &checks).into_iter().zip(checks) {
            let mut check = HealthCheck {
                check_id,
                service_id: entry.service.id.clone(),
                check_type: check_kind(&definition).into(),
                interval: duration_text(definition.interval),
                timeout: duration_text(definition.timeout),
                ..self.initial_check(&definition)
            };
            fill(&mut check.name, &format!("Service '{}' check", entry.service.service).into());
            self.insert_check(CheckEntry::new(check, Some(definition), entry.token.clone(), entry.source))?;
        }
        Ok(())
    }

    /// Removes a service with its checks, and the sidecar that was registered with it.
    pub(crate) fn remove_service(&mut self, id: &GoStr) {
        self.services.remove(id);
        self.remove_checks_of(id);
        let sidecar = sidecar_id(id);
        if self.services.get(&sidecar).is_some_and(|entry| entry.service.locally_registered_as_sidecar) {
            self.remove_service(&sidecar);
        }
    }

    fn remove_checks_of(&mut self, service_id: &GoStr) {
        self.checks.retain(|_, entry| entry.check.service_id != *service_id);
        self.dormant.retain(|_, entry| entry.check.service_id != *service_id);
    }

    /// Returns the port that the sidecar already has, or else the lowest free port of the range.
    fn sidecar_port(&self, id: &GoStr) -> Result<i64, RegistrationError> {
        let range = &self.rules.sidecar_ports;
        let (min, max) = (*range.start(), *range.end());
        if min < 1 || max < 1 {
            return Err(Failed("no port provided for sidecar_service and auto-assignment disabled in config".into()));
        }
        let own = self.services.get(id).map(|entry| entry.service.port).filter(|port| range.contains(port));
        let lowest_free = || {
            let used: BTreeSet<_> = self.services.values().map(|entry| entry.service.port).collect();
            range.clone().find(|port| !used.contains(port))
        };
        own.or_else(lowest_free).ok_or_else(|| {
            Failed(format!("no port provided for sidecar_service and none left in the configured range [{min}, {max}]"))
        })
    }

    /// Returns the query for the central settings of a proxy or gateway, without datacenter and token. `None` for other services.
    pub(crate) fn central_query(&self, service: &NodeService) -> Option<ServiceConfigRequest> {
        if !self.rules.uses_central_settings || !(is_sidecar_proxy(service) || service.kind.is_gateway()) {
            return None;
        }
        let proxy = &service.proxy;
        let upstreams = proxy.upstreams.iter().flatten();
        let upstreams = upstreams.filter(|it| it.destination_type.is_empty() || it.destination_type == "service");
        let names = upstreams.map(|upstream| PeeredServiceName {
            service_name: ServiceName { name: upstream.destination_name.clone() },
            peer: upstream.destination_peer.clone(),
        });
        Some(ServiceConfigRequest {
            name: if is_sidecar_proxy(service) { &proxy.destination_service_name } else { &service.service }.clone(),
            mesh_gateway: proxy.mesh_gateway.clone(),
            mode: proxy.mode.clone(),
            upstream_service_names: Some(names.collect()),
            ..ServiceConfigRequest::default()
        })
    }

    /// Replaces the central settings of a service, unless it has been registered again since `defined` was read.
    pub(crate) fn set_central(&mut self, defined: &Arc<NodeService>, central: Arc<ServiceConfig>) {
        if let Some(entry) = self.services.get_mut(&defined.id)
            && Arc::ptr_eq(&entry.service, defined)
            && entry.central.as_ref() != Some(&central)
        {
            Arc::make_mut(entry).central = Some(central);
        }
    }
}

/// Returns the IDs of a service's checks: `service:web` for a single check, `service:web:1` and so on for several.
pub(super) fn check_ids(service_id: &GoStr, checks: &[CheckType]) -> Vec<GoStr> {
    let id = |(position, check): (usize, &CheckType)| match checks.len() {
        _ if !check.check_id.is_empty() => check.check_id.clone(),
        1 => numbered_check_id(service_id, None),
        _ => numbered_check_id(service_id, Some(position + 1)),
    };
    checks.iter().enumerate().map(id).collect()
}

/// Returns the ID of a check whose definition has none. The only check of a service has no number.
pub(crate) fn numbered_check_id(service_id: &GoStr, number: Option<usize>) -> GoStr {
    number.map_or_else(|| format!("service:{service_id}"), |number| format!("service:{service_id}:{number}")).into()
}
