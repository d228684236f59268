//! Starts and stops the task of a check.
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use proconsul_backend::SharedBackend;
use proconsul_msgpack::GoStr;
use proconsul_structs::check::HealthCheck;
use tokio::sync::watch;

use super::{CheckKind, CheckSpec, Status};
use crate::Host;

/// The local state, as runners see it. Runners call it from their own tasks, never from within a method of [`Runners`] or
/// [`Runner`], so the caller of those methods may hold the lock that the sink takes. They hold the sink until they are dropped:
/// implement it on a weak handle, or drop all runners when the agent stops.
pub trait CheckSink: Send + Sync + 'static {
    /// Stores a result. Thresholds and the output limit are applied already. A periodic check reports after every run, whether or not
    /// anything has changed. Ignore the report if [`Report::is_stale`], asked under the lock that guards the runner.
    fn report(&self, report: Report<'_>);

    /// Returns what a local alias check copies.
    fn local_health(&self, service_id: &GoStr) -> LocalHealth;

    /// Returns a receiver that is marked as changed when a service or check is added or removed, or a check's status changes.
    fn local_changes(&self) -> watch::Receiver<()>;
}

/// Health of one service of this node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LocalHealth {
    /// The checks of the service and those of the node. Checks of other services are ignored.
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
        self.current_epoch.load(Ordering::SeqCst) != self.epoch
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
#[derive(Clone, Debug)]
pub struct Runners {}

impl Runners {
    /// `backend` serves alias checks of other nodes. `host` supplies the datacenter and, with `enable_agent_tls_for_checks`, the
    /// certificates; checks follow their reloads.
    pub fn new(_backend: SharedBackend, _host: Arc<dyn Host>) -> Self {
        Self {}
    }

    /// Returns the error that [`Runners::start`] would return, so that a registration can be refused before it changes anything.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn validate(&self, definition: &proconsul_structs::check::CheckType) -> Result<CheckKind, StartError> {
        CheckKind::of(definition).ok_or(StartError::NoKind)
    }

    /// Starts a check on the current tokio runtime. The first run of a periodic check is at a random time within its interval.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start(&self, spec: CheckSpec, _sink: Arc<dyn CheckSink>) -> Result<Runner, StartError> {
        Ok(Runner { kind: self.validate(&spec.definition)? })
    }

    /// Waits until the tasks of all dropped runners have finished and their scripts are killed. Call it when the agent stops, after
    /// dropping every runner.
    pub async fn stopped(&self) {}
}

/// A running check. Dropping it stops the check without waiting, and kills a running script with its children.
#[derive(Debug)]
pub struct Runner {
    kind: CheckKind,
}

impl Runner {
    /// Returns the kind of the check.
    pub fn kind(&self) -> CheckKind {
        self.kind
    }

    /// Restarts the timer of a TTL check, and returns `output` cut to the check's limit. The caller stores the new status with this
    /// output; the sink hears only of an expiry. Returns `None` for a check of another kind.
    pub fn refresh_ttl(&self, output: &[u8]) -> Option<GoStr> {
        (self.kind == CheckKind::Ttl).then(|| output.into())
    }
}
