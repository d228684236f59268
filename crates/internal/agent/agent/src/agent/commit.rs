//! Saves and applies a change of the registrations, starts its checks, and receives their results.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use proconsul_backend::audit::{CallRecord, Targets, in_current_call};
use proconsul_msgpack::GoStr;
use proconsul_structs::{Token, check::CRITICAL};
use tokio::sync::{OwnedMutexGuard, watch};

use super::{Agent, Inner, State, now, restart::Restored, unix_time};
use crate::{
    RegistrationError::{self, Failed},
    checks::{CheckSink, CheckSpec, LocalHealth, Report},
    host::{Access, BoxFuture, TokenKind},
    local::{
        CheckUpdate,
        sync::{is_leaders_check, is_leaders_service},
    },
    registrations::{Changes, CheckEntry, Registrations, Source},
    storage::{FileList, Receipt, Storage, UNSAVED_CHANGES_MAX},
};

/// Longest time for which the registration of a service waits for the disk.
const REGISTRATION_WAIT_MAX: Duration = Duration::from_secs(30);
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

/// Notes the services and checks that a request has changed, among them a service's sidecar and the checks that go with it.
fn note_changes(record: &CallRecord, changes: &Changes) {
    let mut targets = Targets::default();
    for change in &changes.services {
        targets.add(if change.new.is_some() { "register" } else { "deregister" }, &change.id);
    }
    for change in &changes.checks {
        targets.add(if change.new.is_some() { "register-check" } else { "deregister-check" }, &change.id);
    }
    record.note_change(targets);
    record.note_applied(true);
}

impl Agent {
    pub(super) async fn lock_registrations(&self) -> OwnedMutexGuard<Registrations> {
        Arc::clone(&self.0.registrations).lock_owned().await
    }

    /// Replaces the registrations at once, whatever the state of the disk, and saves the change in the background.
    pub(super) fn commit(
        &self,
        current: &mut Registrations,
        mut next: Registrations,
        limits: Limits,
    ) -> Result<Receipt, RegistrationError> {
        let changes = self.plan(current, &mut next, limits)?;
        // A repeated request changes nothing, but must not be acknowledged while the first request is unsaved.
        let is_repeated = limits == Limits::Enforced && changes.services.is_empty() && changes.checks.is_empty();
        let receipt = if is_repeated { self.flush() } else { self.save(&FileList::of(&changes), &next)? };
        self.apply(&changes, &next);
        *current = next;
        Ok(receipt)
    }

    /// Saves a change first, and applies it only if that succeeds. Once it has begun, it completes even if the future is dropped.
    pub(super) async fn commit_if_saved(
        &self,
        edit: impl Fn(&mut Registrations) -> Result<(), RegistrationError> + Send + 'static,
    ) -> Result<Receipt, RegistrationError> {
        let turn = Arc::clone(&self.0.registering).lock_owned().await;
        let agent = self.clone();
        join(tokio::spawn(in_current_call(Box::pin(async move {
            let _turn = turn;
            agent.save_then_apply(edit).await
        }))))
        .await
    }

    /// The lock is free while the disk is used, so that a hung disk delays no drain. If another change comes in between, `edit` is
    /// authorised and planned again on top of that change.
    async fn save_then_apply(
        &self,
        edit: impl Fn(&mut Registrations) -> Result<(), RegistrationError>,
    ) -> Result<Receipt, RegistrationError> {
        let current = self.lock_registrations().await;
        let revision = self.0.state.lock().revision;
        let mut next = current.clone();
        edit(&mut next)?;
        let changes = self.plan(&current, &mut next, Limits::Enforced)?;
        let mut files = FileList::of(&changes);
        let receipt = self.save(&files, &next)?;
        drop(current);

        let saved = receipt.wait(REGISTRATION_WAIT_MAX).await.map_err(not_saved);

        let mut current = self.lock_registrations().await;
        let saved = saved.and_then(|()| self.ensure_running());
        if saved.is_ok() && self.0.state.lock().revision == revision {
            self.apply(&changes, &next);
            *current = next;
            return Ok(Receipt::default());
        }
        let applied = saved.and_then(|()| {
            let mut next = current.clone();
            edit(&mut next)?;
            let changes = self.plan(&current, &mut next, Limits::Enforced)?;
            files.extend(FileList::of(&changes));
            self.apply(&changes, &next);
            *current = next;
            Ok(())
        });
        // After a failure this undoes the write, which may be partial or still in flight.
        let receipt = self.save(&files, &current);
        applied.and(receipt)
    }

    /// Validates and completes `next`, and returns its differences from `current`.
    fn plan(
        &self,
        current: &Registrations,
        next: &mut Registrations,
        limits: Limits,
    ) -> Result<Changes, RegistrationError> {
        self.ensure_running()?;
        let mut changes = next.changes_since(current);
        if limits == Limits::Enforced {
            next.enforce_limits(current, &changes)?;
        }
        for definition in changes.checks.iter().filter_map(|change| change.new.as_ref()?.definition.as_ref()) {
            self.0.runners.validate(definition).map_err(|error| Failed(error.to_string()))?;
        }
        if next.update_exposures() {
            changes = next.changes_since(current);
        }
        Ok(changes)
    }

    fn save(&self, files: &FileList, all: &Registrations) -> Result<Receipt, RegistrationError> {
        self.0.storage.as_ref().map_or(Ok(Receipt::default()), |storage| storage.save(files, all).map_err(not_saved))
    }

    /// Retries all unsaved changes now.
    pub(super) fn flush(&self) -> Receipt {
        self.0.storage.as_ref().map(Storage::flush).unwrap_or_default()
    }

    /// Call it before adding a service or a check.
    pub(super) fn ensure_backlog_has_room(&self) -> Result<(), RegistrationError> {
        if self.0.storage.as_ref().is_some_and(Storage::is_backlog_full) {
            return Err(not_saved(format!("{UNSAVED_CHANGES_MAX} changes are waiting for the disk already")));
        }
        Ok(())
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
        join(tokio::task::spawn_blocking(move || work(&agent))).await
    }

    /// Publishes a change, and restarts the checks and the watches of central settings that it affects.
    pub(super) fn apply(&self, changes: &Changes, next: &Registrations) {
        CallRecord::current().inspect(|record| note_changes(record, changes));
        self.apply_with(changes, next, None);
    }

    /// Does the same as [`apply`](Self::apply). At the start, checks begin with the `restored` statuses.
    pub(super) fn apply_with(&self, changes: &Changes, next: &Registrations, restored: Option<Restored>) {
        let mut state = self.0.state.lock();
        state.revision += 1;
        state.local.apply(changes);
        let first_run_within = restored.and_then(|restored| self.restore(&mut state, restored));
        state.alias_targets.prune();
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
            match &change.new {
                Some(entry) => self.start_check(&mut state, entry, first_run_within),
                None => {
                    state.result_times.remove(&change.id);
                    self.stop_awaiting(&change.id);
                }
            }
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

    pub(super) fn start_check(&self, state: &mut State, entry: &CheckEntry, first_run_within: Option<Duration>) {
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
        let changes = state.alias_targets.subscribe(&definition.alias_service);
        let mut spec = CheckSpec::new(id.clone(), definition);
        spec.output_bytes_max = self.settings().check_output_max_size;
        let token =
            if entry.token.is_anonymous() { self.host().token(TokenKind::Default) } else { entry.token.clone() };
        // A check with an initial status keeps that for a random part of its interval, as in Consul.
        let has_initial_status = entry.check.status != CRITICAL && !state.result_times.contains_key(id);
        if has_initial_status {
            state.result_times.insert(id.clone(), unix_time());
        }
        spec.first_run_within = first_run_within.filter(|_| !has_initial_status);
        spec.token = token.reveal().clone();
        let client = (entry.source == Source::Api).then(|| entry.token.clone());
        let sink = Sink { agent: Arc::downgrade(&self.0), changes, client };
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
            let mut current = self.lock_registrations().await;
            let expired = self.0.state.lock().local.expired_services(now());
            if expired.is_empty() {
                continue;
            }
            let services: Vec<_> = expired.iter().filter_map(|id| self.service(id)).collect();
            let mut next = current.clone();
            expired.iter().for_each(|id| next.remove_service(id));
            match self.commit(&mut current, next, Limits::Waived) {
                Ok(_) => {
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

fn not_saved(cause: impl std::fmt::Display) -> RegistrationError {
    Failed(format!("failed to save the change in data_dir: {cause}. The change is not in effect"))
}

async fn join<T>(task: tokio::task::JoinHandle<T>) -> T {
    match task.await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and is about to drop this task too.
        Err(_) => std::future::pending().await,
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
        state.result_times.insert(report.check_id.clone(), unix_time());
        drop(state);
        agent.stop_awaiting(report.check_id);
        agent.announce(update);
    }

    fn local_health(&self, service_id: &GoStr) -> LocalHealth {
        self.agent.upgrade().map(|agent| agent.state.lock().aliased_health(service_id)).unwrap_or_default()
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
