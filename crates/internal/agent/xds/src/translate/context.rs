//! The settings and certificates that apply to all resources of a proxy, converted once.
use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
};

use proconsul_envoy::{accesslog::AccessLog, hcm::http_connection_manager::Tracing};
use proconsul_structs::{config_entry::Mesh, connect_ca::IssuedCert};

use super::{
    access_logs, hatches,
    limits::{WARNING_CHARS_MAX, WARNINGS_MAX},
    secrets::Secrets,
    settings::ProxySettings,
    tls::join_pems,
    values::items,
};
use crate::needs::Snapshot;

/// A snapshot, and the values derived from it that many resources contain.
pub(crate) struct Context<'a> {
    pub(crate) snapshot: &'a Snapshot,
    /// The local datacenter.
    pub(crate) datacenter: String,
    /// The local trust domain.
    pub(crate) trust_domain: String,
    /// The PEM blocks of all local roots.
    pub(crate) roots: String,
    /// The `mesh` entry, if there is one.
    pub(crate) mesh: Option<&'a Mesh>,
    /// The leaf with which the proxy dials the mesh. The translation of each kind of proxy sets it, if that kind has one.
    pub(crate) leaf: Option<&'a IssuedCert>,
    /// The leaves and roots that the TLS contexts built so far refer to. There are none with inline certificates.
    pub(super) secrets: Secrets,
    /// The keys of the proxy's `Config`.
    pub(crate) settings: ProxySettings,
    /// The tracing of `envoy_listener_tracing_json`, if it is valid.
    pub(super) tracing: Option<Tracing>,
    /// Access loggers of listeners, which log the connections that match no filter chain.
    pub(super) listener_logs: Vec<AccessLog>,
    /// Access loggers of TCP proxies and HTTP connection managers.
    pub(super) filter_logs: Vec<AccessLog>,
    pub(crate) warnings: Warnings,
    /// The bytes that [`reserve`](Self::reserve) has counted.
    pub(super) reserved: Cell<usize>,
}

impl<'a> Context<'a> {
    pub(super) fn new(snapshot: &'a Snapshot) -> Self {
        let warnings = Warnings::default();
        let settings = ProxySettings::read(&snapshot.proxy.config, &warnings);
        // Traffic does not depend on tracing or on access logs, so their faults do not hold back the configuration.
        let tracing = warnings.ignoring(hatches::parse("envoy_listener_tracing_json", &settings.listener_tracing_json));
        let logs = |is_listener| warnings.ignoring(access_logs::access_logs(&snapshot.proxy.access_logs, is_listener));
        Self {
            snapshot,
            datacenter: snapshot.environment.datacenter.to_string(),
            trust_domain: snapshot.roots.trust_domain.to_string(),
            roots: join_pems(items(&snapshot.roots.roots).iter().map(|root| &root.root_cert)),
            mesh: snapshot.mesh.as_deref(),
            leaf: None,
            secrets: Secrets::default(),
            settings,
            tracing,
            listener_logs: logs(true),
            filter_logs: logs(false),
            warnings,
            reserved: Cell::new(0),
        }
    }
}

/// Collects the settings that a translation ignores, each with the reason.
#[derive(Debug, Default)]
pub(crate) struct Warnings(RefCell<BTreeSet<String>>);

impl Warnings {
    /// Records a warning, unless it is there already.
    pub(crate) fn add(&self, warning: String) {
        let mut warnings = self.0.borrow_mut();
        let has_room = warnings.len() < WARNINGS_MAX;
        let warning = if has_room { warning.as_str() } else { "more settings are ignored than are listed" };
        warnings.insert(warning.chars().take(WARNING_CHARS_MAX).collect());
    }

    /// Returns the value, or records the error and returns the default.
    pub(crate) fn ignoring<T: Default>(&self, outcome: Result<T, impl std::fmt::Display>) -> T {
        outcome.unwrap_or_else(|error| {
            self.add(format!("{error}; the setting is ignored"));
            T::default()
        })
    }

    pub(crate) fn into_vec(self) -> Vec<String> {
        self.0.into_inner().into_iter().collect()
    }
}
