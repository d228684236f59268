//! The handle of a running agent, and the driver of its pure core.
//!
//! A change is planned on a clone of the [`Registrations`], applied to the [`LocalState`] that clients see, and written to `data_dir` in
//! the background. One lock orders all changes, and is never held while the disk is used; readers and the results of checks take only
//! the short lock of the local state.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Instant, SystemTime},
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_backend::SharedBackend;
use proconsul_msgpack::GoStr;
use proconsul_os::{LAST_ATTEMPT_WAIT_MAX, SAVE_WAIT_MAX};
use proconsul_structs::{
    check::{CheckType, HealthCheck},
    node::Node,
    service::NodeService,
};
use tokio::{sync::watch, task::JoinSet};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    Host, LoadError, Settings,
    checks::{Runner, Runners},
    events::ReceivedEvents,
    leaves::LeafCache,
    local::LocalState,
    registrations::Registrations,
    storage::{Receipt, Storage, Stored},
};

mod aliases; // wakes the alias checks that a change concerns
mod anti_entropy; // the task that syncs the local state to the catalog
mod central; // follows the central settings of proxies
mod commit; // saves and applies a change, and runs its checks
mod precheck; // authorizes the names of a registration
pub(crate) mod report; // reports the sync state of each service
mod requests; // the changes that clients request
mod restart; // keeps the status of checks over a restart
#[cfg(test)]
mod tests;
mod tokens; // restarts the queries whose token has been replaced

/// A node's own services and checks. Clones are cheap and refer to the same agent, which runs until [`Agent::stop`].
#[derive(Clone)]
pub struct Agent(Arc<Inner>);

struct Inner {
    settings: Settings,
    backend: SharedBackend,
    host: Arc<dyn Host>,
    runners: Runners,
    storage: Option<Storage>,
    /// Its lock is held from the authorization of a change until the change is applied.
    registrations: Arc<tokio::sync::Mutex<Registrations>>,
    /// Held by the registration of a service while it waits for the disk. Taken before `registrations`.
    registering: Arc<tokio::sync::Mutex<()>>,
    state: Mutex<State>,
    changes: watch::Sender<()>,
    sync: anti_entropy::Signals,
    tasks: Mutex<JoinSet<()>>,
    stopping: CancellationToken,
    received_events: ReceivedEvents,
    leaf_cache: LeafCache,
    awaited_checks: restart::AwaitedChecks,
    /// Locked while the statuses of checks are written. True if the file may have any.
    has_saved_statuses: Arc<tokio::sync::Mutex<bool>>,
}

struct State {
    local: LocalState,
    /// Number of changes of the registrations so far.
    revision: u64,
    sync_log: report::SyncLog,
    alias_targets: aliases::AliasTargets,
    /// By check ID.
    runners: BTreeMap<GoStr, Runner>,
    /// Unix time of the last result, in seconds, by check ID. An initial status counts as a result at the first registration.
    result_times: BTreeMap<GoStr, u64>,
    /// By service ID. Dropping a guard stops its watch.
    central_watches: BTreeMap<GoStr, DropGuard>,
}

impl Agent {
    /// Registers the services and checks of the settings and of `data_dir`, starts the checks, and starts anti-entropy. It does not
    /// wait for a leader. An invalid definition or a damaged file is logged and left out; a damaged check is critical.
    ///
    /// # Errors
    /// A directory of `data_dir` cannot be listed, or the service of a damaged check is unknown.
    pub async fn start(settings: Settings, backend: SharedBackend, host: Arc<dyn Host>) -> Result<Self, LoadError> {
        Self::start_boxed(settings, backend, host).await
    }

    /// Behind this box the agent's tasks are compiled in this crate, rather than in each crate that starts an agent.
    #[inline(never)]
    fn start_boxed(
        settings: Settings,
        backend: SharedBackend,
        host: Arc<dyn Host>,
    ) -> BoxFuture<'static, Result<Self, LoadError>> {
        Box::pin(Self::load_and_spawn(settings, backend, host))
    }

    async fn load_and_spawn(
        settings: Settings,
        backend: SharedBackend,
        host: Arc<dyn Host>,
    ) -> Result<Self, LoadError> {
        let node = catalog_node(&*host, &settings);
        let registrations = Registrations::new(node.node.clone(), &settings);
        let local = LocalState::new(node, &settings, fastrand::Rng::new());
        let agent = Self(Arc::new(Inner {
            runners: Runners::new(backend.clone(), Arc::clone(&host)),
            storage: settings.data_dir.clone().map(Storage::new),
            registrations: Arc::new(tokio::sync::Mutex::new(registrations)),
            registering: Arc::default(),
            state: Mutex::new(State {
                local,
                revision: 0,
                sync_log: report::SyncLog::default(),
                alias_targets: aliases::AliasTargets::default(),
                runners: BTreeMap::new(),
                result_times: BTreeMap::new(),
                central_watches: BTreeMap::new(),
            }),
            changes: watch::Sender::new(()),
            sync: anti_entropy::Signals::default(),
            tasks: Mutex::default(),
            stopping: CancellationToken::new(),
            received_events: ReceivedEvents::default(),
            leaf_cache: LeafCache::default(),
            awaited_checks: restart::AwaitedChecks::default(),
            has_saved_statuses: Arc::default(),
            settings,
            backend,
            host,
        }));
        let mut registrations = Arc::clone(&agent.0.registrations).lock_owned().await;
        let follow_tokens = agent.follow_tokens();
        let cleanup = agent.with_disk(move |agent| agent.load(&mut registrations)).await?;
        let _logged = cleanup.wait(SAVE_WAIT_MAX).await;
        agent.spawn(follow_tokens);
        agent.spawn(agent.clone().wake_aliases());
        agent.spawn(agent.clone().run_anti_entropy());
        if agent.keeps_statuses() {
            agent.spawn(agent.clone().keep_statuses_saved());
        }
        let reporter = agent.clone();
        agent.spawn(async move { reporter.leaf_cache().report_expiry().await });
        agent.spawn(agent.clone().reap_critical_services());
        agent.spawn(agent.clone().receive_events(agent.host().user_events()));
        Ok(agent)
    }

    /// Returns the receipt for the removal of obsolete files.
    fn load(&self, registrations: &mut Registrations) -> Result<Receipt, LoadError> {
        let storage = self.0.storage.as_ref();
        let Stored { saved, mut ttl_states, files, damaged_checks } =
            storage.map(Storage::load).transpose()?.unwrap_or_default();
        let (mut loaded, problems) = registrations.loaded(self.settings(), saved);
        for error in problems {
            tracing::error!(?error, "left out a definition of the configuration files");
        }
        loaded.update_exposures();
        let mut cleanup = Receipt::default();
        if let Some(storage) = storage {
            storage.stand_in_for(&damaged_checks, &mut loaded)?;
            cleanup = storage.remove_obsolete(files, &loaded).map_err(|error| LoadError(error.to_string()))?;
        }
        ttl_states.retain(|saved| loaded.checks.get(&saved.check_id).is_some_and(|entry| entry.is_ttl()));
        self.save_initial_ttl_states(&loaded, &ttl_states);
        let statuses = storage.filter(|_| self.keeps_statuses()).map(Storage::load_statuses);
        self.apply_with(
            &loaded.changes_since(registrations),
            &loaded,
            Some(restart::Restored { ttl_states, statuses }),
        );
        *registrations = loaded;
        Ok(cleanup)
    }

    /// Replaces the services and checks of the configuration files in one step, and syncs the [node](Host::node) again. Checks keep
    /// their status, and a check whose definition is unchanged keeps running.
    ///
    /// # Errors
    /// A definition is invalid: the previous definitions stay in effect. `data_dir` cannot be written: the new definitions are in effect.
    pub async fn reload(&self, settings: Settings) -> Result<(), LoadError> {
        self.0.state.lock().local.set_discards_output(settings.discard_check_output);
        self.0.sync.wake();
        let mut current = self.lock_registrations().await;
        let (next, problems) = current.loaded(&settings, current.saved());
        if !problems.is_empty() {
            return Err(LoadError(format!("Failed reloading services and checks: {}", problems.join("; "))));
        }
        let committed = self.commit(&mut current, next, commit::Limits::Waived);
        drop(current);
        let receipt = committed.map_err(|error| LoadError(format!("Failed reloading services and checks: {error}")))?;
        receipt.wait(SAVE_WAIT_MAX).await.map_err(|error| LoadError(error.in_effect_text()))
    }

    /// Stops the checks and all background tasks. The registrations stay in the catalog and in `data_dir`.
    pub async fn stop(&self) {
        self.0.stopping.cancel();
        // A change that is being applied starts its checks before the lock is free.
        drop(self.0.registrations.lock().await);
        {
            let mut state = self.0.state.lock();
            state.runners.clear();
            state.central_watches.clear();
        }
        let mut tasks = std::mem::take(&mut *self.0.tasks.lock());
        tasks.shutdown().await;
        self.0.runners.stopped().await;
        let save_statuses = async { self.keeps_statuses() && self.save_statuses().await };
        let _logged = tokio::join!(
            self.flush().wait(LAST_ATTEMPT_WAIT_MAX),
            tokio::time::timeout(LAST_ATTEMPT_WAIT_MAX, save_statuses),
        );
    }

    /// Runs a task until the agent stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.tasks.lock().spawn(task);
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

    /// Returns the local service with this ID. Like the other lookups, it checks no permission.
    pub fn service(&self, id: &[u8]) -> Option<Arc<NodeService>> {
        self.0.state.lock().local.service(id).cloned()
    }

    /// Returns the local services in order of their IDs.
    pub fn services(&self) -> Vec<Arc<NodeService>> {
        self.0.state.lock().local.services().cloned().collect()
    }

    /// Returns the local check with this ID.
    pub fn check(&self, id: &[u8]) -> Option<Arc<HealthCheck>> {
        self.0.state.lock().local.check(id).cloned()
    }

    /// Returns the local checks in order of their IDs.
    pub fn checks(&self) -> Vec<Arc<HealthCheck>> {
        self.0.state.lock().local.checks().cloned().collect()
    }

    /// Returns the checks that decide on the health of a local service: the service's checks and the node's checks, in order of their IDs.
    pub fn checks_affecting(&self, service_id: &GoStr) -> Vec<Arc<HealthCheck>> {
        let is_relevant = |check: &&Arc<HealthCheck>| check.service_id.is_empty() || check.service_id == *service_id;
        self.0.state.lock().local.checks().filter(is_relevant).cloned().collect()
    }

    /// Returns the definitions of a local service's checks that run through its proxy, with `proxy_http` or `proxy_grpc` set, in order
    /// of their IDs.
    pub fn exposed_checks(&self, service_id: &GoStr) -> Vec<CheckType> {
        self.0.state.lock().local.exposed_checks(service_id).collect()
    }

    /// Returns a receiver that is notified when a local service or check is added, replaced or removed, or a check changes its status.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }
}

impl std::fmt::Debug for Agent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Agent").finish_non_exhaustive()
    }
}

/// Returns the node as the agent registers it. A server keeps the same fields up to date itself, from the same source.
fn catalog_node(host: &dyn Host, settings: &Settings) -> Node {
    let identity = host.node();
    Node {
        id: identity.id.clone(),
        node: identity.name.clone(),
        address: identity.address.to_string().into(),
        datacenter: identity.datacenter.clone(),
        tagged_addresses: Some(identity.tagged_addresses.clone()),
        meta: Some(identity.meta.clone()),
        locality: settings.locality.clone(),
        ..Node::default()
    }
}

/// Reads tokio's clock, which tests can pause.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Seconds since the Unix epoch.
fn unix_time() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_secs())
}
