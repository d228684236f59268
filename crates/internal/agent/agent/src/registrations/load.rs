//! Combines the definitions of the configuration files with the saved registrations, at start and on reload.
//!
//! A configuration file wins over a saved registration with the same ID.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use proconsul_msgpack::GoStr;
use proconsul_structs::{service::ServiceDefinition, service_config::ServiceConfig};

use super::{CheckEntry, Registrations, ServiceEntry, Source, maintenance_id};
use crate::{
    RegistrationError, Settings,
    definition::{NewService, default_sidecar_checks, new_services, validate_check},
};

/// The registrations that do not come from configuration files.
#[derive(Debug, Default)]
pub(crate) struct Saved {
    pub(crate) services: Vec<ServiceEntry>,
    pub(crate) checks: Vec<CheckEntry>,
    /// The last known central settings by service ID, also of services from configuration files.
    pub(crate) central: BTreeMap<GoStr, Arc<ServiceConfig>>,
    /// True if the file of some service could not be read.
    pub(crate) has_damaged_service: bool,
}

impl Registrations {
    /// Returns the registrations that result from these settings and `saved`, and an error text for each definition of the settings
    /// that was left out. What is unchanged keeps its identity and its ports, so its checks are not restarted.
    pub(crate) fn loaded(&self, settings: &Settings, saved: Saved) -> (Self, Vec<String>) {
        let mut next = Self::empty(Arc::clone(&self.rules));
        let mut problems = Vec::new();
        // Saved services come first, so that their ports are not allocated to the sidecars of configuration files.
        next.services.extend(saved.services.into_iter().map(|entry| (entry.service.id.clone(), Arc::new(entry))));
        for (name, service) in self.services_of_files(&settings.services, &mut problems) {
            if let Err(error) = next.add_atomically(service) {
                problems.push(format!("Failed to register service {name:?}: {error}"));
            }
        }
        let has_lost_service = saved.has_damaged_service || !problems.is_empty();
        for definition in &settings.checks {
            if let Err(error) = next.add_check(definition.clone(), Source::ConfigFile) {
                problems.push(format!("Failed to register check {:?}: {error}", definition.id().to_str_lossy()));
            }
        }
        for entry in saved.checks {
            let was_dormant = self.dormant.contains_key(&entry.check.check_id);
            next.restore_check(entry, has_lost_service || was_dormant);
        }
        next.restore_sidecar_checks();
        for (id, central) in saved.central {
            let service = next.services.get(&id).map(|entry| Arc::clone(&entry.service));
            if let Some(service) = service.filter(|service| next.central_query(service).is_some()) {
                next.set_central(&service, central);
            }
        }
        next.keep_identities(self);
        (next, problems)
    }

    /// Returns what a reload takes over from the running agent.
    pub(crate) fn saved(&self) -> Saved {
        let services = self.services.values().filter(|entry| entry.source.is_saved());
        let running = self.checks.iter().filter(|(id, _)| !self.dormant.contains_key(*id));
        let checks = running.chain(&self.dormant).map(|(_, entry)| entry).filter(|entry| entry.source.is_saved());
        Saved {
            services: services.map(|entry| ServiceEntry::clone(entry)).collect(),
            checks: checks.map(|entry| CheckEntry::clone(entry)).collect(),
            central: self
                .services
                .iter()
                .filter_map(|(id, entry)| Some((id.clone(), entry.central.clone()?)))
                .collect(),
            has_damaged_service: false,
        }
    }

    /// Validates the services of the files. Sidecars keep the ports that they have, and those that need a port come last.
    fn services_of_files(
        &self,
        definitions: &[ServiceDefinition],
        problems: &mut Vec<String>,
    ) -> Vec<(String, Vec<NewService>)> {
        let needs_port = |new: &NewService| new.service.locally_registered_as_sidecar && new.service.port < 1;
        let mut valid = Vec::new();
        for definition in definitions {
            let name = definition.name.to_string();
            match new_services(definition) {
                Ok(services) => valid.push((name, services)),
                Err(error) => problems.push(format!("Failed to register service {name:?}: {error}")),
            }
        }
        for new in valid.iter_mut().flat_map(|(_, services)| services).filter(|new| needs_port(new)) {
            let port = self.services.get(&new.service.id).map(|entry| entry.service.port);
            new.service.port = port.filter(|port| self.rules.sidecar_ports.contains(port)).unwrap_or(0);
        }
        valid.sort_by_key(|(_, services)| services.iter().any(needs_port));
        valid
    }

    /// Adds a service with its sidecar and all checks, or nothing: without one of its checks it would appear healthier than it is.
    fn add_atomically(&mut self, services: Vec<NewService>) -> Result<(), RegistrationError> {
        let mut draft = self.clone();
        services.into_iter().try_for_each(|new| draft.add_service(new, Source::ConfigFile, false))?;
        *self = draft;
        Ok(())
    }

    /// Adds a saved check. If its service is gone it is dropped, unless `may_regain_service` is set.
    fn restore_check(&mut self, mut entry: CheckEntry, may_regain_service: bool) {
        let id = entry.check.check_id.clone();
        if self.checks.contains_key(&id) {
            return;
        }
        entry.check.node = self.rules.node.clone();
        match self.insert_check(entry.clone()) {
            Ok(()) => {}
            Err(RegistrationError::NotFound(_)) if !may_regain_service => {
                tracing::info!(check = ?id, "dropped a saved check whose service no longer exists");
            }
            Err(RegistrationError::Failed(_))
                if entry.definition.as_ref().is_some_and(|it| validate_check(it).is_err()) =>
            {
                self.add_stand_in(&id, &entry.check.service_id);
            }
            Err(error) => {
                tracing::warn!(check = ?id, error = ?error.to_string(), "a saved check is not run; its file is kept");
                if self.require_service(&entry.check.service_id).is_ok() {
                    self.add_placeholder(&entry, &error);
                }
                self.dormant.insert(id, Arc::new(entry));
            }
        }
    }

    /// Consul deletes the files of a sidecar's default checks when it restarts, and derives the checks again.
    fn restore_sidecar_checks(&mut self) {
        let checks = self.checks.values().chain(self.dormant.values()).map(|entry| &entry.check);
        let own = checks.filter(|check| check.check_id != maintenance_id(&check.service_id));
        let checked: BTreeSet<_> = own.map(|check| &check.service_id).collect();
        let sidecars = self.services.values().filter(|entry| entry.service.locally_registered_as_sidecar);
        let unchecked: Vec<_> = sidecars.filter(|entry| !checked.contains(&entry.service.id)).cloned().collect();
        for entry in unchecked {
            if let Err(error) = self.add_checks_of(&entry, default_sidecar_checks(&entry.service)) {
                tracing::warn!(service = ?entry.service.id, %error, "failed to restore the checks of a sidecar");
            }
        }
    }

    /// Replaces the entries that are equal in `old` by the old allocations.
    fn keep_identities(&mut self, old: &Self) {
        for (id, entry) in &mut self.services {
            // `==` does not compare the named ports.
            let before = old.services.get(id).filter(|before| before.service.ports() == entry.service.ports());
            if let Some(before) = before.filter(|before| *before == &*entry) {
                *entry = Arc::clone(before);
            }
        }
        for (id, entry) in &mut self.checks {
            let Some(before) = old.checks.get(id) else { continue };
            Arc::make_mut(entry).exposure.clone_from(&before.exposure);
            if before == &*entry {
                *entry = Arc::clone(before);
            }
        }
    }
}
