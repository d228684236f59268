//! Keeps a restart of the agent from taking healthy services out of the catalog.
//!
//! In Consul a check is critical from the start until its first run, up to one interval later. Here a check begins with its saved status
//! if that is recent, and runs at once. A check without a saved status, as after a switch from Consul, runs at once too, and the first
//! sync with the catalog waits a moment for its result.
//!
//! The age of a status is counted from the check's run that produced it, however often the status is saved and restored. If the status is
//! too old, the check starts as critical, even if its definition has an initial status. So restarts cannot keep a service passing whose
//! check never finishes.
use std::{collections::BTreeSet, time::Duration};

use proconsul_msgpack::GoStr;
use proconsul_structs::check::{CRITICAL, CheckType, HealthCheck};
use proconsul_types::internal::metric;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{Agent, State, now, unix_time};
use crate::{
    registrations::Registrations,
    storage::{TtlState, statuses::Statuses},
};

/// Longest time for which the first sync waits for first results. A target that is slower is critical until it responds, as in Consul.
const FIRST_RESULTS_WAIT_MAX: Duration = Duration::from_secs(3);
/// Time for alias checks to follow the last of the first results.
const ALIAS_SETTLING: Duration = Duration::from_millis(100);
/// The first runs are spread over this time for each check.
const FIRST_RUN_SPREAD: Duration = Duration::from_millis(2);
/// Shortest time between two writes of the statuses.
const SAVE_PAUSE: Duration = Duration::from_secs(1);

/// Statuses that the checks of the start begin with. They take effect before any check runs, so no alias check copies a default.
pub(super) struct Restored {
    pub(super) ttl_states: Vec<TtlState>,
    /// `None`: checks start as in Consul.
    pub(super) statuses: Option<Statuses>,
}

/// IDs of the checks that are critical only because they have not run yet.
pub(super) type AwaitedChecks = watch::Sender<BTreeSet<GoStr>>;

impl Agent {
    /// Applies the saved statuses, and returns the time within which the checks of the start run for the first time.
    pub(super) fn restore(&self, state: &mut State, Restored { ttl_states, statuses }: Restored) -> Option<Duration> {
        for saved in ttl_states {
            let id = &saved.check_id;
            if unix_time() < saved.expires {
                state.local.update_check(id, &saved.status, saved.output, now());
            } else if statuses.is_some() && state.local.check(id).is_some_and(|check| check.status != CRITICAL) {
                state.local.update_check(id, &CRITICAL.into(), "TTL expired".into(), now());
            }
        }
        let statuses = statuses?;
        let find = |(check, definition): (&HealthCheck, &CheckType)| {
            (check.check_id.clone(), statuses.get(check, definition), check.status == CRITICAL)
        };
        let checks: Vec<_> = state.local.run_checks().map(find).collect();
        let spread = FIRST_RUN_SPREAD * u32::try_from(checks.len()).unwrap_or(u32::MAX);
        for (id, saved, is_critical) in checks {
            state.result_times.extend(saved.as_ref().map(|saved| (id.clone(), saved.result_at)));
            let is_awaited = match saved {
                Some(saved) if saved.is_recent(unix_time(), self.settings().check_state_max_age) => {
                    state.local.update_check(&id, &saved.status, saved.output, now());
                    metrics::counter!(metric::AGENT_CHECKS_RESTORED.name).increment(1);
                    false
                }
                Some(outdated) => {
                    state.local.update_check(&id, &CRITICAL.into(), GoStr::EMPTY, now());
                    // The check is saved as critical from now on, so only one start waits for it. Otherwise an agent that restarts
                    // within the wait would never correct the catalog.
                    outdated.status != CRITICAL
                }
                None => is_critical,
            };
            if is_awaited {
                self.0.awaited_checks.send_modify(|awaited| awaited.extend([id]));
            }
        }
        Some(spread)
    }

    /// Saves the initial status of the TTL checks that were never updated, so that it expires although the agent starts again.
    pub(super) fn save_initial_ttl_states(&self, loaded: &Registrations, saved: &[TtlState]) {
        let Some(storage) = self.0.storage.as_ref().filter(|_| self.keeps_statuses()) else { return };
        let saved: BTreeSet<_> = saved.iter().map(|state| &state.check_id).collect();
        for (id, entry) in loaded.checks.iter().filter(|(id, entry)| entry.is_ttl() && !saved.contains(id)) {
            let ttl = entry.definition.as_ref().and_then(|definition| definition.ttl.positive());
            let Some(ttl) = ttl.filter(|_| entry.check.status != CRITICAL) else { continue };
            let state = TtlState {
                check_id: id.clone(),
                status: entry.check.status.clone(),
                output: GoStr::EMPTY,
                expires: unix_time() + ttl.as_secs(),
            };
            let _retried = storage.save_ttl_state(&state, false);
        }
    }

    /// Notes that a check has a result, or is gone.
    pub(super) fn stop_awaiting(&self, id: &GoStr) {
        self.0.awaited_checks.send_if_modified(|awaited| awaited.remove(id));
    }

    /// Waits until every check of the start has a saved status or a result.
    pub(super) async fn await_first_results(&self) {
        let mut awaited = self.0.awaited_checks.subscribe();
        if awaited.borrow().is_empty() {
            return;
        }
        let _slow = timeout(FIRST_RESULTS_WAIT_MAX, async { awaited.wait_for(BTreeSet::is_empty).await.is_ok() }).await;
        sleep(ALIAS_SETTLING).await;
    }

    /// Returns true if the statuses of checks are saved and restored.
    pub(super) fn keeps_statuses(&self) -> bool {
        self.0.storage.is_some() && !self.settings().check_state_max_age.is_zero()
    }

    /// Saves the statuses when one changes, and before the saved ones get too old, so that they outlive a crash too.
    pub(super) async fn keep_statuses_saved(self) {
        let mut changes = self.changes();
        loop {
            sleep(SAVE_PAUSE).await;
            changes.mark_unchanged();
            let has_checks = self.save_statuses().await;
            tokio::select! {
                _ = changes.changed() => {}
                () = sleep(self.settings().check_state_max_age / 2), if has_checks => {}
            }
        }
    }

    /// Returns false if there is no check to save. A failure costs only the next start its statuses.
    pub(super) async fn save_statuses(&self) -> bool {
        // One write at a time: a write that was given up may still be running.
        let mut had_checks = std::sync::Arc::clone(&self.0.has_saved_statuses).lock_owned().await;
        let statuses = {
            let state = self.0.state.lock();
            let checks = state.local.run_checks().map(|(check, definition)| {
                (check, definition, state.result_times.get(&check.check_id).copied().unwrap_or(0))
            });
            Statuses::new(checks, unix_time())
        };
        let has_checks = !statuses.is_empty();
        if has_checks || *had_checks {
            let save = move |agent: &Self| {
                *had_checks = has_checks;
                agent.0.storage.iter().try_for_each(|storage| storage.save_statuses(&statuses))
            };
            if let Err(error) = self.with_disk(save).await {
                tracing::debug!(%error, "failed to save the statuses of the checks");
            }
        }
        has_checks
    }
}
