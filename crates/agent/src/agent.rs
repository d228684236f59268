//! The handle of a running agent.

use std::{collections::BTreeMap, sync::Arc};

use proconsul_backend::SharedBackend;
use proconsul_msgpack::GoStr;
use proconsul_structs::{check::HealthCheck, service::NodeService};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{Host, Settings, events::ReceivedEvents, leaves::LeafCache};

/// A node's own services and checks. Clones are cheap and refer to the same agent.
#[derive(Clone)]
pub struct Agent(Arc<Inner>);

struct Inner {
    settings: Settings,
    backend: SharedBackend,
    host: Arc<dyn Host>,
    changes: watch::Sender<()>,
    stopping: CancellationToken,
    received_events: ReceivedEvents,
    leaf_cache: LeafCache,
}

/// Reason why the definitions of the configuration files or of `data_dir` could not be loaded.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LoadError(String);

impl Agent {
    /// Registers the services and checks of the settings and of `data_dir`, starts the checks, and starts anti-entropy. It does not
    /// wait for a leader.
    ///
    /// # Errors
    /// A directory of `data_dir` cannot be read.
    pub async fn start(settings: Settings, backend: SharedBackend, host: Arc<dyn Host>) -> Result<Self, LoadError> {
        let (changes, stopping) = (watch::Sender::new(()), CancellationToken::new());
        let (received_events, leaf_cache) = Default::default();
        let agent = Self(Arc::new(Inner { settings, backend, host, changes, stopping, received_events, leaf_cache }));
        tokio::spawn(agent.clone().receive_events(agent.host().user_events()));
        Ok(agent)
    }

    /// Replaces the services, checks and node metadata of the configuration files. Checks keep their status.
    ///
    /// # Errors
    /// A definition is invalid. The previous definitions stay in effect.
    pub async fn reload(&self, _settings: Settings) -> Result<(), LoadError> {
        Ok(())
    }

    /// Stops the checks and all background tasks. The registrations stay in the catalog and in `data_dir`.
    pub async fn stop(&self) {
        self.0.stopping.cancel();
    }

    /// The settings with which the agent was started.
    pub fn settings(&self) -> &Settings {
        &self.0.settings
    }

    /// The backend through which the agent calls the servers.
    pub fn backend(&self) -> &SharedBackend {
        &self.0.backend
    }

    /// The process in which the agent runs.
    pub fn host(&self) -> &Arc<dyn Host> {
        &self.0.host
    }

    /// A token that is cancelled when the agent stops.
    pub fn stopping(&self) -> &CancellationToken {
        &self.0.stopping
    }

    pub(crate) fn received_events(&self) -> &ReceivedEvents {
        &self.0.received_events
    }

    pub(crate) fn leaf_cache(&self) -> &LeafCache {
        &self.0.leaf_cache
    }

    /// Returns the local service with this ID.
    pub fn service(&self, _id: &[u8]) -> Option<Arc<NodeService>> {
        None
    }

    /// Returns the local services in order of their IDs.
    pub fn services(&self) -> Vec<Arc<NodeService>> {
        Vec::new()
    }

    /// Returns the local check with this ID.
    pub fn check(&self, _id: &[u8]) -> Option<Arc<HealthCheck>> {
        None
    }

    /// Returns the local checks in order of their IDs.
    pub fn checks(&self) -> Vec<Arc<HealthCheck>> {
        Vec::new()
    }

    /// Returns the node's metadata, with the keys that the agent adds.
    pub fn node_meta(&self) -> BTreeMap<GoStr, GoStr> {
        self.0.settings.node_meta.clone()
    }

    /// Returns a receiver that is notified when a local service or check is added or removed, or a check changes its status.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    /// Schedules a full sync with the catalog: after one of the agent's tokens has changed, or a server has joined.
    pub fn request_full_sync(&self) {}
}
