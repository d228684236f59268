//! Permissions that a change requires: write access to everything that it adds or replaces.
//!
//! The catalog compares IDs without regard to letter case, so an ID also replaces the records whose IDs differ from it only in case.

use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_rights::{
    Access, Rights,
    registration::{self, Fault, ProxyCode, Registry, names},
    spellings::Spellings,
};
use proconsul_structs::{
    check::SERF_CHECK_ID,
    service::{CONSUL_SERVICE, NodeService},
    service_config::ServiceConfig,
};
use proconsul_types::internal::{
    GoQuoted,
    fold::{fold, same},
};

use super::{CheckEntry, NODE_MAINTENANCE_ID, Registrations, services::check_ids};
use crate::{
    CheckDefinition,
    RegistrationError::{self, NotFound, Rejected},
    definition::{NewService, default_sidecar_checks},
};

impl Registrations {
    pub(crate) fn authorize_service(&self, rights: &Rights, new: &NewService) -> Result<(), RegistrationError> {
        if rights.allows_all() {
            return Ok(());
        }
        let service = &new.service;
        self.authorize_instance(rights, service, new.central.as_deref())?;
        let ids = if service.locally_registered_as_sidecar && new.checks.is_empty() {
            check_ids(&service.id, &default_sidecar_checks(service))
        } else {
            check_ids(&service.id, &new.checks)
        };
        self.authorize_replacing_checks(rights, &ids, Some(&service.id))
    }

    pub(crate) fn authorize_check(&self, rights: &Rights, new: &CheckDefinition) -> Result<(), RegistrationError> {
        if rights.allows_all() {
            return Ok(());
        }
        self.authorize_owner(rights, &new.service_id)?;
        self.authorize_replacing_checks(rights, std::slice::from_ref(new.id()), None)
    }

    /// Requires the permissions that the catalog requires for an instance, without its checks.
    pub(crate) fn authorize_instance(
        &self,
        rights: &Rights,
        service: &NodeService,
        central: Option<&ServiceConfig>,
    ) -> Result<(), RegistrationError> {
        if rights.allows_all() {
            return Ok(());
        }
        let mut registry = LocalRegistry { all: self, rights, central };
        registration::authorize(rights, &mut registry, service).map_err(|fault| Rejected(fault.text))
    }

    /// True if the instance is registered already, with the same name and destination.
    pub(crate) fn is_update(&self, service: &NodeService) -> bool {
        self.services.get(&service.id).is_some_and(|stored| names(&stored.service).eq(names(service)))
    }

    /// `replaced_service` is the ID of an instance that the caller may replace, and so its checks too.
    fn authorize_replacing_checks(
        &self,
        rights: &Rights,
        ids: &[GoStr],
        replaced_service: Option<&GoStr>,
    ) -> Result<(), RegistrationError> {
        let ids: BTreeSet<_> = ids.iter().map(|id| fold(id)).collect();
        if [SERF_CHECK_ID, NODE_MAINTENANCE_ID].iter().any(|id| ids.contains(&fold(id.as_bytes()))) {
            self.authorize_node(rights)?;
        }
        let replaced = self.checks.iter().chain(&self.dormant).filter(|(id, _)| ids.contains(&fold(id)));
        let owners = replaced.map(|(_, entry)| &entry.check.service_id);
        let mut foreign = owners.filter(|owner| !replaced_service.is_some_and(|id| same(id, owner)));
        foreign.try_for_each(|owner| self.authorize_owner(rights, owner))
    }

    /// Requires that a service exists, and write access to it.
    pub(crate) fn authorize_service_update(&self, rights: &Rights, id: &GoStr) -> Result<(), RegistrationError> {
        if !self.services.contains_key(id) {
            let id = GoQuoted(&id.to_str_lossy()).to_string();
            let text = format!("Unknown service ID {id}. Ensure that the service ID is passed, not the service name.");
            return Err(NotFound(text));
        }
        self.authorize_owner(rights, id)
    }

    /// Requires that a check exists, and write access to its service or node. Returns the check.
    pub(crate) fn authorize_check_update(&self, rights: &Rights, id: &GoStr) -> Result<&CheckEntry, RegistrationError> {
        let Some(entry) = self.checks.get(id) else {
            let id = GoQuoted(&id.to_str_lossy()).to_string();
            return Err(NotFound(format!(
                "Unknown check ID {id}. Ensure that the check ID is passed, not the check name."
            )));
        };
        self.authorize_owner(rights, &entry.check.service_id)?;
        Ok(entry)
    }

    pub(crate) fn authorize_node(&self, rights: &Rights) -> Result<(), RegistrationError> {
        demand(rights, Access::NodeWrite(&self.rules.node))
    }

    /// Requires write access to the service with this ID, or to the node if the ID is empty.
    fn authorize_owner(&self, rights: &Rights, service_id: &GoStr) -> Result<(), RegistrationError> {
        match self.services.get(service_id) {
            Some(entry) => demand(rights, Access::ServiceWrite(&entry.service.service)),
            None => self.authorize_node(rights),
        }
    }
}

/// The agent's registrations, as the place in which one instance is to be stored.
struct LocalRegistry<'a> {
    all: &'a Registrations,
    rights: &'a Rights,
    central: Option<&'a ServiceConfig>,
}

impl Registry for LocalRegistry<'_> {
    fn demand(&mut self, access: Access<'_>) -> Result<(), Fault> {
        self.rights.demand(access)
    }

    fn demand_replaced(&mut self, id: &GoStr, is_exempt: &dyn Fn(&GoStr) -> bool) -> Result<(), Fault> {
        // The leader registers this instance for each server.
        let consul = GoStr::from_static(CONSUL_SERVICE);
        let stored = self.all.services.iter().map(|(id, entry)| (id, &entry.service.service));
        let mut replaced =
            stored.chain([(&consul, &consul)]).filter(|(other, name)| same(other, id) && !is_exempt(name));
        replaced.try_for_each(|(_, name)| self.rights.demand(Access::ServiceWrite(name)))
    }

    fn is_update(&self, service: &NodeService) -> bool {
        self.all.is_update(service)
    }

    fn spellings(&mut self, name: &GoStr) -> Spellings {
        let in_use = self.all.services.values().flat_map(|entry| names(&entry.service));
        let mut found = Spellings::default();
        found.registered.extend(in_use.filter(|other| same(other, name)).cloned());
        found
    }

    fn approved_code(&self, service: &NodeService) -> ProxyCode {
        let stored = self.all.services.get(&service.id).map(|entry| entry.merged());
        ProxyCode::at_agent(service, stored.as_deref(), self.central)
    }
}

fn demand(rights: &Rights, access: Access<'_>) -> Result<(), RegistrationError> {
    rights.demand(access).map_err(|fault| Rejected(fault.text))
}
