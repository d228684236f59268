//! Settings of the agent. The defaults are Consul's.

use std::{ops::RangeInclusive, path::PathBuf, time::Duration};

use proconsul_msgpack::GoStr;
use proconsul_structs::{node::Locality, service::ServiceDefinition};

use crate::{
    CheckDefinition, LoadError,
    registrations::{Registrations, Saved},
    storage::Storage,
};

/// Settings of an [`Agent`](crate::Agent). [`Agent::reload`](crate::Agent::reload) applies `services`, `checks` and
/// `discard_check_output`; the other fields take effect at start. The node's metadata and addresses come from the [host](crate::Host).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// `data_dir`. With `None`, registrations are kept in memory only.
    pub data_dir: Option<PathBuf>,
    /// `service` and `services` of the configuration files.
    pub services: Vec<ServiceDefinition>,
    /// `check` and `checks` of the configuration files.
    pub checks: Vec<CheckDefinition>,
    /// `enable_script_checks`: allows script and Docker checks from the HTTP API.
    pub enable_script_checks: bool,
    /// `enable_local_script_checks`: allows script and Docker checks from configuration files. The key defaults to
    /// `enable_script_checks`.
    pub enable_local_script_checks: bool,
    /// `check_output_max_size`, in bytes.
    pub check_output_max_size: usize,
    /// `check_update_interval`: how long a change of a check's output alone is deferred. Zero syncs it at once.
    pub check_update_interval: Duration,
    /// `check_state_max_age`: age up to which the saved status of a check is restored at a start. Zero: none is saved, and checks start
    /// as in Consul.
    pub check_state_max_age: Duration,
    /// `discard_check_output`.
    pub discard_check_output: bool,
    /// `check_deregister_interval_min`: the lower limit of `deregister_critical_service_after`.
    pub check_deregister_interval_min: Duration,
    /// `check_reap_interval`: time between two searches for services that have been critical for too long.
    pub check_reap_interval: Duration,
    /// `ports.sidecar_min_port` to `ports.sidecar_max_port`. A range that starts below 1 disables the allocation.
    pub sidecar_ports: RangeInclusive<i64>,
    /// `ports.expose_min_port` to `ports.expose_max_port`.
    pub expose_ports: RangeInclusive<i64>,
    /// `enable_central_service_config`.
    pub enable_central_service_config: bool,
    /// `locality` of the node.
    pub locality: Option<Locality>,
    /// `ae_interval`: time between two full syncs with the catalog in a cluster of up to 128 nodes.
    pub anti_entropy_interval: Duration,
    /// `disable_coordinates`.
    pub disable_coordinates: bool,
    /// Raft index up to which this node had no agent. Anti-entropy leaves alone the records that clients registered on the node up to it.
    pub anti_entropy_since: u64,
}

impl Settings {
    /// Returns an error text for each service and check that an agent with these settings would not register.
    pub fn definition_errors(&self) -> Vec<String> {
        Registrations::new(GoStr::EMPTY, self).loaded(self, Saved::default()).1
    }

    /// Checks that an agent would start with the services and checks in `data_dir`, and changes no file.
    ///
    /// # Errors
    /// The same as for [`Agent::start`](crate::Agent::start).
    pub fn check_saved_files(&self) -> Result<(), LoadError> {
        Storage::peek(self).map(drop)
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            data_dir: None,
            services: Vec::new(),
            checks: Vec::new(),
            enable_script_checks: false,
            enable_local_script_checks: false,
            check_output_max_size: 4096,
            check_update_interval: Duration::from_secs(5 * 60),
            check_state_max_age: Duration::from_secs(5 * 60),
            discard_check_output: false,
            check_deregister_interval_min: Duration::from_secs(60),
            check_reap_interval: Duration::from_secs(30),
            sidecar_ports: 21000..=21255,
            expose_ports: 21500..=21755,
            enable_central_service_config: true,
            locality: None,
            anti_entropy_interval: Duration::from_secs(60),
            disable_coordinates: false,
            anti_entropy_since: 0,
        }
    }
}
