//! Saves and applies a change of the registrations, runs its checks, and takes their results.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Token,
    check::{CRITICAL, HealthCheck},
};
use tokio::sync::{OwnedMutexGuard, watch};

use super::{Agent, Inner, State, now};
use crate::{
    RegistrationError::{self, Failed},
    checks::{CheckSink, CheckSpec, LocalHealth, Report},
    host::{Access, BoxFuture, TokenKind},
    local::{
        CheckUpdate,
        sync::{is_leaders_check, is_leaders_service},
    },
    registrations::{Changes, CheckEntry, Registrations, Source},
};

/// Lower limit of `check_reap_interval`.
const REAP_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Longest label of a DNS name, in bytes.
const DNS_LABEL_BYTES_MAX: usize = 63;

/// Whether a change is subject to the limits on what clients can register.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Limits {
    Enforced,
    Waived,
}

impl Agent {
    pub(super) async fn lock_registrations(&self) -> OwnedMutexGuard<Registrations> {
        Arc::clone(&self.0.registrations).lock_owned().await
    }

    /// Replaces the registrations: first in `data_dir`, then in memory. Once the write has begun, the change completes even if the
    /// future is dropped, so the disk and the memory never disagree.
    pub(super) async fn commit(
        &self,
        mut current: OwnedMutexGuard<Registrations>,
        mut next: Registrations,
        limits: Limits,
    ) -> Result<(), RegistrationError> {
        self.ensure_running()?;
        let mut changes = next.changes_since(&current);
        if limits == Limits::Enforced {
            next.enforce_limits(&current, &changes)?;
        }
        for definition in changes.checks.iter().filter_map(|change| change.new.as_ref()?.definition.as_ref()) {
            self.0.runners.validate(definition).map_err(|error| Failed(error.to_string()))?;
        }
        if next.update_exposures() {
            changes = next.changes_since(&current);
        }
        self.with_disk(move |agent| {
            if let Some(Err(error)) = agent.0.storage.as_ref().map(|storage| storage.save(&changes, &next)) {
                tracing::error!(%error, "failed to save services and checks in data_dir");
                return Err(Failed(format!("failed to save the change in data_dir: {error}")));
            }
            agent.apply(&changes, &next);
            *current = next;
            Ok(())
        })
        .await
    }

    pub(super) fn ensure_running(&self) -> Result<(), RegistrationError> {
        if self.0.stopping.is_cancelled() { Err(Failed("the agent is shutting down".into())) } else { Ok(()) }
    }

    /// Runs work that may use `data_dir` on a thread that may block. The work completes even if the future is dropped.
    pub(super) async fn with_disk<T: Send + 'static>(&self, work: impl FnOnce(&Self) -> T + Send + 'static) -> T {
        if self.0.storage.is_none() {
            return work(self);
        }
        let agent = self.clone();
        match tokio::task::spawn_blocking(move || work(&agent)).await {
            Ok(result) => result,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down, and is about to drop this task too.
            Err(_) => std::future::pending().await,
        }
    }

    /// Publishes a change, and restarts the checks and the watches of central settings that it affects.
    pub(super) fn apply(&self, changes: &Changes, next: &Registrations) {
        let mut state = self.0.state.lock();
        state.local.apply(changes);
        for change in changes.services.iter().filter(|change| change.is_redefined()) {
            state.central_watches.remove(&change.id);
            let Some(entry) = &change.new else { continue };
            warn_if_not_in_dns(&entry.service.service);
            if is_leaders_service(&change.id) {
                tracing::warn!(service = ?change.id, "the catalog keeps the leader's service of this ID; use another ID");
            }
            if let Some(query) = next.central_query(&entry.service) {
                state.central_watches.insert(change.id.clone(), self.watch_central(entry, query));
            }
        }
        for change in &changes.checks {
            state.runners.remove(&change.id);
            change.new.iter().for_each(|entry| self.start_check(&mut state, entry));
        }
        drop(state);
        tracing::debug!(
            services = changes.services.len(),
            checks = changes.checks.len(),
            "changed local registrations"
        );
        self.0.changes.send_replace(());
        self.0.sync.wake();
    }

    fn start_check(&self, state: &mut State, entry: &CheckEntry) {
        let Some(mut definition) = entry.definition.clone() else { return };
        let id = &entry.check.check_id;
        if is_leaders_check(id) {
            tracing::warn!(check = ?id, "the catalog keeps the leader's check of this ID; use another ID");
        }
        let minimum = self.settings().check_deregister_interval_min;
        if definition.deregister_critical_service_after.positive().is_some_and(|after| after < minimum) {
            tracing::warn!(check = ?id, ?minimum, "deregister_critical_service_after is raised to its minimum");
        }
        (definition.proxy_http, definition.proxy_grpc) = Default::default();
        entry.exposure.iter().for_each(|exposure| exposure.reroute(&mut definition));
        let mut spec = CheckSpec::new(id.clone(), definition);
        spec.output_bytes_max = self.settings().check_output_max_size;
        let token =
            if entry.token.is_anonymous() { self.host().token(TokenKind::Default) } else { entry.token.clone() };
        spec.token = token.reveal().clone();
        let client = (entry.source == Source::Api).then(|| entry.token.clone());
        let sink = Sink { agent: Arc::downgrade(&self.0), changes: self.changes(), client };
        match self.0.runners.start(spec, Arc::new(sink)) {
            Ok(runner) => drop(state.runners.insert(id.clone(), runner)),
            Err(error) => {
                tracing::error!(check = ?id, %error, "failed to start a check; it stays critical");
                state.local.update_check(id, &CRITICAL.into(), error.to_string().into(), now());
            }
        }
    }

    /// Notifies those who wait for the result of a check.
    pub(super) fn announce(&self, update: CheckUpdate) {
        if update == CheckUpdate::Status {
            self.0.changes.send_replace(());
        }
        if update != CheckUpdate::Nothing {
            self.0.sync.wake();
        }
    }

    /// Deregisters the services whose checks have been critical for longer than `deregister_critical_service_after`.
    pub(super) async fn reap_critical_services(self) {
        loop {
            tokio::time::sleep(self.settings().check_reap_interval.max(REAP_INTERVAL_MIN)).await;
            let current = self.lock_registrations().await;
            let expired = self.0.state.lock().local.expired_services(now());
            if expired.is_empty() {
                continue;
            }
            let services: Vec<_> = expired.iter().filter_map(|id| self.service(id)).collect();
            let mut next = current.clone();
            expired.iter().for_each(|id| next.remove_service(id));
            match self.commit(current, next, Limits::Waived).await {
                Ok(()) => {
                    for service in services {
                        self.0.state.lock().sync_log.note_reaped(service.id.clone(), service.service.clone());
                    }
                    tracing::info!(services = ?expired, "deregistered services that were critical for too long");
                }
                Err(error) => tracing::error!(services = ?expired, %error, "failed to deregister critical services"),
            }
        }
    }
}

fn warn_if_not_in_dns(name: &GoStr) {
    if name.len() > DNS_LABEL_BYTES_MAX || !name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-') {
        tracing::warn!(service = ?name, "DNS may not find this service; use at most 63 letters, digits and hyphens");
    }
}

/// The agent, as the runners of checks see it.
struct Sink {
    agent: Weak<Inner>,
    changes: watch::Receiver<()>,
    /// Token of the client that registered the check; `None` for a check of a configuration file.
    client: Option<Token>,
}

impl CheckSink for Sink {
    fn report(&self, report: Report<'_>) {
        let Some(agent) = self.agent.upgrade().map(Agent) else { return };
        let mut state = agent.0.state.lock();
        if report.is_stale() {
            return;
        }
        let status = GoStr::from_static(report.status.as_str());
        let update = state.local.update_check(report.check_id, &status, report.output, now());
        drop(state);
        agent.announce(update);
    }

    fn local_health(&self, service_id: &GoStr) -> LocalHealth {
        let Some(agent) = self.agent.upgrade() else { return LocalHealth::default() };
        let state = agent.state.lock();
        let checks =
            state.local.checks().filter(|check| check.service_id.is_empty() || check.service_id == *service_id);
        LocalHealth {
            checks: checks.map(|check| HealthCheck::clone(check)).collect(),
            service_exists: state.local.service(service_id).is_some(),
        }
    }

    fn may_read<'a>(&'a self, service: &'a GoStr) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(token) = &self.client else { return true };
            let Some(host) = self.agent.upgrade().map(|agent| Arc::clone(&agent.host)) else { return false };
            let token = if token.is_anonymous() { host.token(TokenKind::Default) } else { token.clone() };
            host.rights(&token).await.is_ok_and(|rights| rights.allows(Access::ServiceRead(service)))
        })
    }

    fn local_changes(&self) -> watch::Receiver<()> {
        self.changes.clone()
    }
}
