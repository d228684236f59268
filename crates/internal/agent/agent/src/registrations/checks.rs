//! Registers and deregisters checks. A maintenance mode is a critical check with a reserved ID.

use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Token,
    check::{CRITICAL, CheckType, HealthCheck},
};
use proconsul_types::internal::GoQuoted;

use super::{CheckEntry, Registrations, Source};
use crate::{
    CheckDefinition,
    RegistrationError::{self, Failed, Invalid, NotFound},
    definition::{check_kind, fill, is_script, validate_check},
};

/// ID of the check that puts the node into maintenance mode.
pub const NODE_MAINTENANCE_ID: &str = "_node_maintenance";
/// Prefix of the ID of the check that puts a service into maintenance mode. The service's ID follows.
pub const SERVICE_MAINTENANCE_PREFIX: &str = "_service_maintenance:";

impl CheckDefinition {
    pub(crate) fn id(&self) -> &GoStr {
        if self.check.check_id.is_empty() { &self.check.name } else { &self.check.check_id }
    }
}

impl Registrations {
    /// Checks that a definition is valid and that its service exists.
    pub(crate) fn validate_check(&self, definition: &CheckDefinition) -> Result<(), RegistrationError> {
        validate_check(&definition.check).map_err(|why| Invalid(format!("Invalid check: {why}")))?;
        self.require_service(&definition.service_id)
    }

    pub(super) fn require_service(&self, id: &GoStr) -> Result<(), RegistrationError> {
        if id.is_empty() || self.services.contains_key(id) {
            return Ok(());
        }
        Err(NotFound(format!("ServiceID {} does not exist", GoQuoted(&id.to_str_lossy()))))
    }

    /// Adds or replaces a check.
    pub(crate) fn add_check(&mut self, definition: CheckDefinition, source: Source) -> Result<(), RegistrationError> {
        let check = HealthCheck {
            check_id: definition.id().clone(),
            service_id: definition.service_id,
            // Consul reports no type for a check that a file defines outside a service.
            check_type: if source == Source::Api { check_kind(&definition.check).into() } else { GoStr::EMPTY },
            interval: definition.check.interval.to_string().into(),
            timeout: definition.check.timeout.to_string().into(),
            ..self.initial_check(&definition.check)
        };
        self.insert_check(CheckEntry::new(check, Some(definition.check), definition.token, source))
    }

    pub(super) fn initial_check(&self, definition: &CheckType) -> HealthCheck {
        HealthCheck {
            node: self.rules.node.clone(),
            name: definition.name.clone(),
            notes: definition.notes.clone(),
            status: if definition.status.is_empty() { CRITICAL.into() } else { definition.status.clone() },
            ..HealthCheck::default()
        }
    }

    /// Stores a check if it may run. Every check passes through here, whatever its source.
    pub(super) fn insert_check(&mut self, mut entry: CheckEntry) -> Result<(), RegistrationError> {
        let id = entry.check.check_id.clone();
        if id.is_empty() {
            return Err(Failed("CheckID missing".into()));
        }
        self.require_service(&entry.check.service_id)?;
        if let Some(definition) = &entry.definition {
            validate_check(definition).map_err(|why| Failed(format!("Check is not valid: {why}")))?;
            self.permit_script(definition, entry.source)?;
        }
        // The proxy keeps its listener for a check that is registered again.
        entry.exposure = self.checks.get(&id).and_then(|old| old.exposure.clone());
        self.dormant.remove(&id);
        self.checks.insert(id, Arc::new(entry));
        Ok(())
    }

    fn permit_script(&self, definition: &CheckType, source: Source) -> Result<(), RegistrationError> {
        let refusal = match source {
            _ if !is_script(definition) => return Ok(()),
            Source::Api if !self.rules.allows_api_scripts => {
                "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true"
            }
            Source::ConfigFile | Source::Agent if !self.rules.allows_local_scripts => {
                "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or \
                 'enable_local_script_checks' to true"
            }
            _ => return Ok(()),
        };
        Err(Failed(refusal.into()))
    }

    pub(crate) fn remove_check(&mut self, id: &GoStr) {
        self.checks.remove(id);
        self.dormant.remove(id);
    }

    /// Enables the maintenance mode of a service, or of the node if `service_id` is empty; `None` disables it. A mode that is enabled
    /// already keeps its reason.
    pub(crate) fn set_maintenance(
        &mut self,
        service_id: &GoStr,
        reason: Option<&GoStr>,
        token: &Token,
    ) -> Result<(), RegistrationError> {
        match (reason, self.is_in_maintenance(service_id)) {
            (Some(reason), false) => return self.add_maintenance_check(service_id, reason, token.clone()),
            (None, true) => self.remove_check(&maintenance_id(service_id)),
            _ => {}
        }
        Ok(())
    }

    /// Adds a check that is critical until it is registered again or deregistered, in the place of a saved check that is damaged. It is
    /// synced with the token of its service, since the check's own token is lost.
    pub(crate) fn add_stand_in(&mut self, id: &GoStr, service_id: &GoStr) {
        let token = self.services.get(service_id).map(|entry| entry.token.clone()).unwrap_or_default();
        let added = if *id == maintenance_id(service_id) {
            let reason = "Maintenance mode is enabled, but the file with its reason is damaged.";
            self.add_maintenance_check(service_id, &reason.into(), token)
        } else {
            let check = HealthCheck {
                check_id: id.clone(),
                name: "Damaged check".into(),
                output: "The file of this check in data_dir is damaged: register the check again, or deregister it."
                    .into(),
                service_id: service_id.clone(),
                ..self.initial_check(&CheckType::default())
            };
            self.insert_check(CheckEntry::new(check, None, token, Source::Agent))
        };
        match added {
            Ok(()) => tracing::error!(check = ?id, "a damaged check is critical until it is registered again"),
            Err(error) => tracing::error!(check = ?id, %error, "a damaged check is left out"),
        }
    }

    /// Adds a critical check without a definition, in the place of a saved check that may not run and becomes dormant. Without it, a dead
    /// service would pass.
    pub(super) fn add_placeholder(&mut self, saved: &CheckEntry, cause: &RegistrationError) {
        let output = format!("This check is not run. {cause}. Or deregister the check.").into();
        let check = HealthCheck { status: CRITICAL.into(), output, ..saved.check.clone() };
        let entry = CheckEntry::new(check, None, saved.token.clone(), saved.source);
        self.checks.insert(saved.check.check_id.clone(), Arc::new(entry));
    }

    fn add_maintenance_check(
        &mut self,
        service_id: &GoStr,
        reason: &GoStr,
        token: Token,
    ) -> Result<(), RegistrationError> {
        let (subject, name) = if service_id.is_empty() {
            ("node", "Node Maintenance Mode")
        } else {
            ("service", "Service Maintenance Mode")
        };
        let mut check = HealthCheck {
            check_id: maintenance_id(service_id),
            name: name.into(),
            notes: reason.to_str_lossy().as_ref().into(),
            service_id: service_id.clone(),
            check_type: "maintenance".into(),
            ..self.initial_check(&CheckType::default())
        };
        let default_reason = format!(
            "Maintenance mode is enabled for this {subject}, but no reason was provided. This is a default message."
        );
        fill(&mut check.notes, &default_reason.into());
        self.insert_check(CheckEntry::new(check, None, token, Source::Agent))
    }

    /// A check of another service under the reserved ID does not count: its owner could otherwise prevent the maintenance mode.
    fn is_in_maintenance(&self, service_id: &GoStr) -> bool {
        self.checks.get(&maintenance_id(service_id)).is_some_and(|entry| entry.check.service_id == *service_id)
    }
}

/// Returns the ID of the maintenance check of a service, or of the node if `service_id` is empty.
pub(crate) fn maintenance_id(service_id: &GoStr) -> GoStr {
    if service_id.is_empty() {
        return NODE_MAINTENANCE_ID.into();
    }
    [SERVICE_MAINTENANCE_PREFIX.as_bytes(), service_id.as_bytes()].concat().into()
}
