//! Limits on what clients can register. Definitions in configuration files and in `data_dir` count, but are never rejected.

use proconsul_structs::{
    check::{CheckType, HealthCheck},
    service::NodeService,
};
use serde::Serialize;

use super::{Changes, Registrations};
use crate::RegistrationError::{self, Invalid};

/// Maximum number of services on the node.
pub const SERVICES_MAX: usize = 16_384;
/// Maximum number of checks on the node.
pub const CHECKS_MAX: usize = 32_768;
/// Maximum size of what one request registers, in bytes. Each check counts with the name and the tags of its service, which it copies.
pub const DEFINITION_BYTES_MAX: usize = 2 << 20;
/// Maximum size of all services and checks on the node, counted in the same way.
pub const REGISTERED_BYTES_MAX: usize = 256 << 20;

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

impl Registrations {
    /// Rejects a client's change that is too large, or that grows the node beyond a limit.
    pub(crate) fn enforce_limits(&self, old: &Self, changes: &Changes) -> Result<(), RegistrationError> {
        let services = changes.services.iter().filter_map(|change| change.new.as_ref()).map(|entry| entry.size.own);
        let checks = changes.checks.iter().filter_map(|change| change.new.as_ref());
        let requested = services.chain(checks.map(|entry| entry.bytes + self.copied_by(&entry.check))).sum::<usize>();
        if requested > DEFINITION_BYTES_MAX {
            return Err(Invalid(format!(
                "The registration takes {requested} bytes, and the limit is {DEFINITION_BYTES_MAX}; use fewer checks or tags"
            )));
        }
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

    fn total_bytes(&self) -> usize {
        let checks = self.checks.values().map(|entry| entry.bytes + self.copied_by(&entry.check));
        self.services.values().map(|entry| entry.size.own).chain(checks).sum()
    }

    fn copied_by(&self, check: &HealthCheck) -> usize {
        self.services.get(&check.service_id).map_or(0, |entry| entry.size.copied)
    }
}
