//! Starts and stops the task of a check.
use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_backend::SharedBackend;
use proconsul_msgpack::GoStr;
use proconsul_structs::check::{CheckType, HealthCheck};
use tokio::{sync::watch, task::AbortHandle, time::Instant};

use super::{
    CheckKind, CheckSpec, Status, alias::Alias, docker::DockerHost, periodic, probe::Probe, remote_nodes::RemoteNodes,
    ttl::TtlTimer,
};
use crate::{Host, outbound::tls::TlsClient};

/// Epoch of a runner that was dropped.
const STOPPED: u64 = u64::MAX;

/// The local state, as runners see it. Runners call it from their own tasks, never from within a method of [`Runners`] or
/// [`Runner`], so the caller of those methods may hold the lock that the sink takes. They hold the sink until they are dropped:
/// implement it on a weak handle, or drop all runners when the agent stops.
pub trait CheckSink: Send + Sync + 'static {
    /// Stores a result. Thresholds and the output limit are applied already. A periodic check reports after every run, whether or not
    /// anything has changed. Ignore the report if [`Report::is_stale`], asked under the lock that guards the runner.
    fn report(&self, report: Report<'_>);

    /// Returns what a local alias check copies.
    fn local_health(&self, service_id: &GoStr) -> LocalHealth;

    /// Returns true if the check may copy the names and outputs of the checks of the service with this name.
    fn may_read<'a>(&'a self, service: &'a GoStr) -> BoxFuture<'a, bool>;

    /// Returns a receiver that is marked as changed when a service or check is added or removed, or a check's status changes. Changes
    /// that concern neither the node nor the aliased service may be omitted.
    fn local_changes(&self) -> watch::Receiver<()>;
}

/// Health of one service of this node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LocalHealth {
    /// The service's checks and the node's checks, or only the worst of each. Checks of other services are ignored.
    pub checks: Vec<HealthCheck>,
    /// True if the service is registered.
    pub service_exists: bool,
}

/// Result of one run of a check.
#[derive(Debug)]
#[non_exhaustive]
pub struct Report<'a> {
    /// ID of the check.
    pub check_id: &'a GoStr,
    /// New status.
    pub status: Status,
    /// New output.
    pub output: GoStr,
    epoch: u64,
    current_epoch: &'a AtomicU64,
}

impl Report<'_> {
    /// Returns true if the runner was dropped, or its TTL refreshed, after this result was decided.
    pub fn is_stale(&self) -> bool {
        self.epoch == STOPPED || self.current_epoch.load(Ordering::SeqCst) != self.epoch
    }
}

/// Reason why a check cannot run. `Display` gives Consul's error text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The definition has no complete set of fields of any kind.
    #[error("Check type is not valid")]
    NoKind,
    /// `os_service` exists only on Windows.
    #[error("not implemented")]
    OsService,
    /// `DOCKER_HOST` has no scheme.
    #[error("unable to parse docker host `{0}`")]
    DockerHost(String),
}

/// Starts runners, and holds what they share. Clones are cheap.
#[derive(Clone)]
pub struct Runners {
    remote_nodes: Arc<RemoteNodes>,
    tls: Arc<TlsClient>,
    /// Value of `DOCKER_HOST`.
    docker_host: Arc<str>,
    created: Instant,
    /// Each task holds a receiver, so the channel is closed while no task exists.
    tasks: watch::Sender<()>,
}

impl Runners {
    /// `backend` serves alias checks of other nodes. `host` supplies the datacenter and, with `enable_agent_tls_for_checks`, the
    /// certificates; checks follow their reloads.
    pub fn new(backend: SharedBackend, host: Arc<dyn Host>) -> Self {
        let datacenter = host.node().datacenter.clone();
        let docker_host = std::env::var("DOCKER_HOST").unwrap_or_default();
        Self::from_parts(backend, datacenter, TlsClient::new(move || host.check_tls()), &docker_host)
    }

    pub(super) fn from_parts(backend: SharedBackend, datacenter: GoStr, tls: TlsClient, docker_host: &str) -> Self {
        let tasks = watch::Sender::new(());
        Self {
            remote_nodes: RemoteNodes::new(backend, datacenter),
            tls: Arc::new(tls),
            docker_host: docker_host.into(),
            created: Instant::now(),
            tasks,
        }
    }

    /// Returns the error that [`Runners::start`] would return, so that a registration can be refused before it changes anything.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn validate(&self, definition: &CheckType) -> Result<CheckKind, StartError> {
        match CheckKind::of(definition).ok_or(StartError::NoKind)? {
            CheckKind::OsService => Err(StartError::OsService),
            CheckKind::Docker => DockerHost::parse(&self.docker_host).map(|_| CheckKind::Docker),
            kind => Ok(kind),
        }
    }

    /// Starts a check on the current tokio runtime. The first run of a periodic check is at a random time within its interval.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start(&self, spec: CheckSpec, sink: Arc<dyn CheckSink>) -> Result<Runner, StartError> {
        let kind = self.validate(&spec.definition)?;
        let epoch = Arc::new(AtomicU64::new(0));
        let reporter = Reporter { check_id: spec.id.clone(), sink, epoch: epoch.clone(), last_status: None };
        let mut ttl_timer = None;
        let task: BoxFuture<'static, ()> = match kind {
            CheckKind::Ttl => {
                let timer =
                    Arc::new(TtlTimer::new(spec.definition.ttl.positive().unwrap_or_default(), spec.output_limit()));
                ttl_timer = Some(timer.clone());
                async move { timer.run(reporter).await }.boxed()
            }
            CheckKind::Alias => Alias::new(&spec).run(Arc::clone(&self.remote_nodes), reporter).boxed(),
            _ => {
                let probe = Probe::new(kind, &spec, &self.docker_host)?;
                periodic::task(&spec, probe, self.tls.clone(), self.created, reporter).boxed()
            }
        };
        let is_alive = self.tasks.subscribe();
        let task = tokio::spawn(async move {
            let _is_alive = is_alive;
            task.await;
        });
        Ok(Runner { kind, epoch, ttl_timer, task: task.abort_handle() })
    }

    /// Waits until the tasks of all dropped runners have finished and their scripts are killed. Call it when the agent stops, after
    /// dropping every runner.
    pub async fn stopped(&self) {
        self.tasks.closed().await;
    }
}

impl fmt::Debug for Runners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Runners").field("running", &self.tasks.receiver_count()).finish_non_exhaustive()
    }
}

/// A running check. Dropping it stops the check without waiting, and kills a running script with its children.
#[derive(Debug)]
pub struct Runner {
    kind: CheckKind,
    /// Changes whenever results that are on their way to the sink become stale.
    epoch: Arc<AtomicU64>,
    ttl_timer: Option<Arc<TtlTimer>>,
    task: AbortHandle,
}

impl Runner {
    /// Returns the kind of the check.
    pub fn kind(&self) -> CheckKind {
        self.kind
    }

    /// Restarts the timer of a TTL check, and returns `output` cut to the check's limit. The caller stores the new status with this
    /// output; the sink hears only of an expiry. Returns `None` for a check of another kind.
    pub(crate) fn refresh_ttl(&self, output: &[u8]) -> Option<GoStr> {
        let output = self.ttl_timer.as_ref()?.refresh(output);
        self.epoch.fetch_add(1, Ordering::SeqCst);
        Some(output)
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.epoch.store(STOPPED, Ordering::SeqCst);
        self.task.abort();
    }
}

/// The task's end of the connection to the sink.
pub(super) struct Reporter {
    check_id: GoStr,
    sink: Arc<dyn CheckSink>,
    epoch: Arc<AtomicU64>,
    last_status: Option<Status>,
}

impl Reporter {
    pub(super) fn check_id(&self) -> &GoStr {
        &self.check_id
    }

    pub(super) fn sink(&self) -> &dyn CheckSink {
        &*self.sink
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    /// Reports a result, and logs a change of status. The output is not logged, as a target or a script may print secrets.
    pub(super) fn report(&mut self, status: Status, output: GoStr) {
        match (self.last_status.replace(status), status) {
            (Some(last), _) if last == status => {}
            (None, Status::Passing) => tracing::debug!(check = ?self.check_id, "check is now passing"),
            (_, Status::Passing) => tracing::info!(check = ?self.check_id, "check is now passing"),
            (_, Status::Warning) => tracing::warn!(check = ?self.check_id, "check is now warning"),
            (_, Status::Critical) => tracing::warn!(check = ?self.check_id, "check is now critical"),
        }
        self.deliver(self.epoch(), status, output);
    }

    /// Hands over a result that was decided in `epoch`.
    pub(super) fn deliver(&self, epoch: u64, status: Status, output: GoStr) {
        self.sink.report(Report { check_id: &self.check_id, status, output, epoch, current_epoch: &self.epoch });
    }
}
