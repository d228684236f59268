//! What is registered on the node: definitions only, without the status of checks.
//!
//! [`Registrations`] is a value. A change is made on a clone, so a change that fails halfway leaves nothing behind, and
//! [`Registrations::changes_since`] then yields the files to write, the checks to restart and the records to sync.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Token,
    check::{CheckType, HealthCheck},
    service::NodeService,
    service_config::ServiceConfig,
};

use crate::Settings;

mod access; // permissions that a change requires
mod checks; // registers checks, and maintenance modes
mod expose; // routes checks through a proxy
mod limits; // limits on what clients can register
mod load; // combines the configuration files with `data_dir`
mod services; // registers services
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use checks::maintenance_id;
pub use checks::{NODE_MAINTENANCE_ID, SERVICE_MAINTENANCE_PREFIX};
pub(crate) use expose::Exposure;
pub use limits::{CHECKS_MAX, DEFINITION_BYTES_MAX};
pub(crate) use load::Saved;
pub(crate) use services::numbered_check_id;

/// Where a definition comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// A configuration file. It is not saved in `data_dir`.
    ConfigFile,
    /// The HTTP API. Its file says `remote`.
    Api,
    /// The agent itself, as for a maintenance check. Its file says `local`.
    Agent,
}

impl Source {
    pub(crate) fn is_saved(self) -> bool {
        self != Self::ConfigFile
    }
}

/// A registered service.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ServiceEntry {
    /// The service without central settings. Each registration allocates it anew, which tells a registration from an update of
    /// `central`.
    pub(crate) service: Arc<NodeService>,
    pub(crate) central: Option<Arc<ServiceConfig>>,
    pub(crate) token: Token,
    pub(crate) source: Source,
    size: limits::ServiceSize,
}

impl ServiceEntry {
    pub(crate) fn new(service: NodeService, token: Token, source: Source) -> Self {
        let size = limits::ServiceSize::of(&service);
        Self { service: Arc::new(service), central: None, token, source, size }
    }

    /// Returns the service with its central settings merged in.
    pub(crate) fn merged(&self) -> Arc<NodeService> {
        let mut service = Arc::clone(&self.service);
        if let Some(central) = &self.central {
            proconsul_entries::central::into_proxy(&mut Arc::make_mut(&mut service).proxy, central);
        }
        service
    }
}

/// A registered check.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CheckEntry {
    /// The check with its initial status. The name and the tags of its service are not filled in.
    pub(crate) check: HealthCheck,
    /// How it is run; `None` for a maintenance check, and for the stand-in of a damaged check.
    pub(crate) definition: Option<CheckType>,
    pub(crate) token: Token,
    pub(crate) source: Source,
    /// The proxy listener through which it is run.
    pub(crate) exposure: Option<Exposure>,
    bytes: usize,
}

impl CheckEntry {
    pub(crate) fn new(check: HealthCheck, definition: Option<CheckType>, token: Token, source: Source) -> Self {
        let bytes = limits::check_bytes(&check, definition.as_ref());
        Self { check, definition, token, source, exposure: None, bytes }
    }

    pub(crate) fn is_ttl(&self) -> bool {
        self.definition.as_ref().is_some_and(|definition| definition.ttl.positive().is_some())
    }
}

/// The settings on which registrations depend.
#[derive(Debug)]
struct Rules {
    node: GoStr,
    allows_api_scripts: bool,
    allows_local_scripts: bool,
    sidecar_ports: RangeInclusive<i64>,
    expose_ports: RangeInclusive<i64>,
    uses_central_settings: bool,
}

/// The node's services and checks by their IDs.
#[derive(Clone, Debug)]
pub(crate) struct Registrations {
    rules: Arc<Rules>,
    pub(crate) services: BTreeMap<GoStr, Arc<ServiceEntry>>,
    pub(crate) checks: BTreeMap<GoStr, Arc<CheckEntry>>,
    /// Saved checks that cannot run: scripts are disabled, or their service could not be loaded. Their files are kept until the
    /// check or its service is registered anew or deregistered. If its service exists, `checks` has a critical placeholder with the same ID.
    dormant: BTreeMap<GoStr, Arc<CheckEntry>>,
}

/// The entry of one ID before and after a change.
#[derive(Debug)]
pub(crate) struct Change<T> {
    pub(crate) id: GoStr,
    pub(crate) old: Option<Arc<T>>,
    pub(crate) new: Option<Arc<T>>,
}

impl Change<ServiceEntry> {
    /// False if only the central settings have changed.
    pub(crate) fn is_redefined(&self) -> bool {
        !matches!((&self.old, &self.new), (Some(old), Some(new)) if Arc::ptr_eq(&old.service, &new.service))
    }
}

/// Entries that were added, registered again or removed.
#[derive(Debug)]
pub(crate) struct Changes {
    pub(crate) services: Vec<Change<ServiceEntry>>,
    pub(crate) checks: Vec<Change<CheckEntry>>,
    /// IDs of dormant checks whose files are obsolete.
    pub(crate) discarded: Vec<GoStr>,
}

impl Registrations {
    pub(crate) fn new(node: GoStr, settings: &Settings) -> Self {
        let rules = Rules {
            node,
            allows_api_scripts: settings.enable_script_checks,
            allows_local_scripts: settings.enable_local_script_checks,
            sidecar_ports: settings.sidecar_ports.clone(),
            expose_ports: settings.expose_ports.clone(),
            uses_central_settings: settings.enable_central_service_config,
        };
        Self::empty(Arc::new(rules))
    }

    fn empty(rules: Arc<Rules>) -> Self {
        Self { rules, services: BTreeMap::new(), checks: BTreeMap::new(), dormant: BTreeMap::new() }
    }

    pub(crate) fn changes_since(&self, old: &Self) -> Changes {
        let is_saved = |id: &GoStr| self.checks.get(id).is_some_and(|entry| entry.source.is_saved());
        let discarded = old.dormant.keys().filter(|id| !self.dormant.contains_key(*id) && !is_saved(id));
        Changes {
            services: differences(&old.services, &self.services),
            checks: differences(&old.checks, &self.checks),
            discarded: discarded.cloned().collect(),
        }
    }

    /// Returns the check with this ID if it has a file in `data_dir`.
    pub(crate) fn saved_check(&self, id: &GoStr) -> Option<&Arc<CheckEntry>> {
        self.dormant.get(id).or_else(|| self.checks.get(id).filter(|entry| entry.source.is_saved()))
    }
}

/// Compares entries by identity: registering an equal definition again is a change, as it restarts the check.
fn differences<T>(old: &BTreeMap<GoStr, Arc<T>>, new: &BTreeMap<GoStr, Arc<T>>) -> Vec<Change<T>> {
    let mut changes = Vec::new();
    let mut old = old.iter().peekable();
    let removal = |(id, entry): (&GoStr, &Arc<T>)| Change { id: id.clone(), old: Some(Arc::clone(entry)), new: None };
    for (id, entry) in new {
        changes.extend(std::iter::from_fn(|| old.next_if(|(old_id, _)| *old_id < id)).map(removal));
        let before = old.next_if(|(old_id, _)| *old_id == id).map(|(_, before)| before);
        if !before.is_some_and(|before| Arc::ptr_eq(before, entry)) {
            changes.push(Change { id: id.clone(), old: before.cloned(), new: Some(Arc::clone(entry)) });
        }
    }
    changes.extend(old.map(removal));
    changes
}
