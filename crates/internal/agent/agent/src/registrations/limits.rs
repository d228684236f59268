//! Limits on what clients can register. Definitions in configuration files and in `data_dir` count, but are never rejected.

use std::sync::Arc;

use proconsul_structs::{
    check::{CheckType, HealthCheck},
    service::NodeService,
};
use serde::Serialize;

use super::{Changes, Registrations};
use crate::{
    RegistrationError::{self, Invalid},
    definition::NewService,
};

/// Maximum number of services on the node.
pub(crate) const SERVICES_MAX: usize = 16_384;
/// Maximum number of checks on the node.
pub const CHECKS_MAX: usize = 32_768;
/// Maximum size of what one request registers, in bytes. Each check counts with the name and the tags of its service, which it copies.
pub const DEFINITION_BYTES_MAX: usize = 2 << 20;
/// Maximum size of all services and checks on the node, counted in the same way.
pub(crate) const REGISTERED_BYTES_MAX: usize = 256 << 20;

/// Memory of a string without its content.
const STRING_BYTES: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ServiceSize {
    own: usize,
    /// Bytes that each check of the service copies.
    copied: usize,
}

impl ServiceSize {
    pub(super) fn of(service: &NodeService) -> Self {
        let tags: usize = service.tags.iter().flatten().map(|tag| tag.len() + STRING_BYTES).sum();
        Self { own: encoded_bytes(service) + tags, copied: service.service.len() + tags }
    }
}

pub(super) fn check_bytes(check: &HealthCheck, definition: Option<&CheckType>) -> usize {
    encoded_bytes(check) + definition.map_or(0, encoded_bytes)
}

fn encoded_bytes(value: &impl Serialize) -> usize {
    proconsul_msgpack::to_vec(value).map_or(REGISTERED_BYTES_MAX, |bytes| bytes.len())
}

fn limit_request(requested: usize) -> Result<(), RegistrationError> {
    if requested > DEFINITION_BYTES_MAX {
        return Err(Invalid(format!(
            "The registration takes at least {requested} bytes, and the limit is {DEFINITION_BYTES_MAX}; use fewer checks or tags, \
             or a shorter ID and name"
        )));
    }
    Ok(())
}

impl NewService {
    /// Rejects a service before its checks are made, each of which copies the service's ID, name, tags and token.
    pub(crate) fn limit_expansion(&self) -> Result<(), RegistrationError> {
        let copied = self.service.id.len() + ServiceSize::of(&self.service).copied + self.token.reveal().len();
        let empty = check_bytes(&HealthCheck::default(), Some(&CheckType::default()));
        limit_request(self.checks.len().saturating_mul(empty + copied))
    }
}

impl Registrations {
    /// Rejects a client's change that is too large, or that grows the node beyond a limit.
    pub(crate) fn enforce_limits(&self, old: &Self, changes: &Changes) -> Result<(), RegistrationError> {
        let services = changes.services.iter().filter_map(|change| change.new.as_ref()).map(|entry| entry.size.own);
        let checks = changes.checks.iter().filter_map(|change| change.new.as_ref());
        let requested = services.chain(checks.map(|entry| entry.bytes + self.copied_by(&entry.check))).sum::<usize>();
        limit_request(requested + self.growth_of_kept_checks(old, changes))?;
        let exceeds = |measure: fn(&Self) -> usize, limit: usize, unit: &str| {
            let after = measure(self);
            (after > limit && after > measure(old)).then(|| {
                Invalid(format!(
                    "This node has reached its limit of {limit} {unit}; deregister what is no longer needed"
                ))
            })
        };
        exceeds(|it| it.services.len(), SERVICES_MAX, "services")
            .or_else(|| exceeds(|it| it.checks.len(), CHECKS_MAX, "checks"))
            .or_else(|| exceeds(Self::total_bytes, REGISTERED_BYTES_MAX, "bytes of services and checks"))
            .map_or(Ok(()), Err)
    }

    /// Returns the bytes that unchanged checks gain when their service is registered again with more tags or a longer name.
    fn growth_of_kept_checks(&self, old: &Self, changes: &Changes) -> usize {
        if changes.services.iter().all(|change| change.old.is_none()) {
            return 0;
        }
        let kept =
            self.checks.iter().filter(|(id, entry)| old.checks.get(*id).is_some_and(|it| Arc::ptr_eq(it, entry)));
        kept.map(|(_, entry)| self.copied_by(&entry.check).saturating_sub(old.copied_by(&entry.check))).sum()
    }

    fn total_bytes(&self) -> usize {
        let checks = self.checks.values().map(|entry| entry.bytes + self.copied_by(&entry.check));
        self.services.values().map(|entry| entry.size.own).chain(checks).sum()
    }

    fn copied_by(&self, check: &HealthCheck) -> usize {
        self.services.get(&check.service_id).map_or(0, |entry| entry.size.copied)
    }
}
