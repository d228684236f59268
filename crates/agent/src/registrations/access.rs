//! Permissions that a change requires: write access to everything that it adds or replaces.
//!
//! The catalog compares IDs without regard to letter case, so an ID also replaces the records whose IDs differ from it only in case.

use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_services::{Access, Rights};
use proconsul_structs::{
    check::SERF_CHECK_ID,
    service::{CONSUL_SERVICE, ServiceKind},
};
use proconsul_types::{
    GoQuoted,
    fold::{fold, same},
};

use super::{CheckEntry, Registrations, services::check_ids};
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
        demand(rights, Access::ServiceWrite(&service.service))?;
        for (_, replaced) in self.services.iter().filter(|(id, _)| same(id, &service.id)) {
            demand(rights, Access::ServiceWrite(&replaced.service.service))?;
        }
        if same(&service.id, CONSUL_SERVICE.as_bytes()) {
            demand(rights, Access::ServiceWrite(&CONSUL_SERVICE.into()))?;
        }
        if service.kind == ServiceKind::ConnectProxy {
            demand(rights, Access::ServiceWrite(&service.proxy.destination_service_name))?;
        }
        let ids = if service.locally_registered_as_sidecar && new.checks.is_empty() {
            check_ids(&service.id, &default_sidecar_checks(service))
        } else {
            check_ids(&service.id, &new.checks)
        };
        self.authorize_replacing_checks(rights, &ids)
    }

    pub(crate) fn authorize_check(&self, rights: &Rights, new: &CheckDefinition) -> Result<(), RegistrationError> {
        if rights.allows_all() {
            return Ok(());
        }
        self.authorize_owner(rights, &new.service_id)?;
        self.authorize_replacing_checks(rights, std::slice::from_ref(new.id()))
    }

    fn authorize_replacing_checks(&self, rights: &Rights, ids: &[GoStr]) -> Result<(), RegistrationError> {
        let ids: BTreeSet<_> = ids.iter().map(|id| fold(id)).collect();
        if ids.contains(&fold(SERF_CHECK_ID.as_bytes())) {
            self.authorize_node(rights)?;
        }
        let mut replaced = self.checks.iter().filter(|(id, _)| ids.contains(&fold(id)));
        replaced.try_for_each(|(_, entry)| self.authorize_owner(rights, &entry.check.service_id))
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

fn demand(rights: &Rights, access: Access<'_>) -> Result<(), RegistrationError> {
    rights.demand(access).map_err(|fault| Rejected(fault.text))
}
