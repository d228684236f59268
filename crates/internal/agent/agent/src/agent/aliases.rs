//! Wakes the local alias checks that a change concerns.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use proconsul_msgpack::GoStr;
use proconsul_structs::check::HealthCheck;
use tokio::{sync::watch, time::sleep};

use super::{Agent, State};
use crate::checks::LocalHealth;

/// Shortest time between two rounds. A check of the node concerns every alias, and many such checks may change together.
const ROUND_PAUSE: Duration = Duration::from_millis(10);

/// A channel for each aliased service, by its ID.
#[derive(Default)]
pub(super) struct AliasTargets(BTreeMap<GoStr, watch::Sender<()>>);

impl AliasTargets {
    pub(super) fn subscribe(&mut self, service_id: &GoStr) -> watch::Receiver<()> {
        self.0.entry(service_id.clone()).or_default().subscribe()
    }

    /// Removes the channels whose checks have stopped.
    pub(super) fn prune(&mut self) {
        self.0.retain(|_, sender| !sender.is_closed());
    }

    fn wake(&self, changed: &BTreeSet<GoStr>) {
        if changed.contains(&GoStr::EMPTY) {
            self.0.values().for_each(|sender| sender.send_replace(()));
        } else {
            changed.iter().filter_map(|id| self.0.get(id)).for_each(|sender| sender.send_replace(()));
        }
    }
}

impl State {
    /// Returns what an alias of a service reads. The checks have no tags, which may be many.
    pub(super) fn aliased_health(&self, service_id: &GoStr) -> LocalHealth {
        let checks = self.local.decisive_checks(service_id).map(|check| HealthCheck {
            name: check.name.clone(),
            status: check.status.clone(),
            output: check.output.clone(),
            service_id: check.service_id.clone(),
            service_name: check.service_name.clone(),
            ..HealthCheck::default()
        });
        LocalHealth { checks: checks.collect(), service_exists: self.local.service(service_id).is_some() }
    }
}

impl Agent {
    pub(super) async fn wake_aliases(self) {
        let mut changes = self.changes();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            {
                let state = &mut *self.0.state.lock();
                state.alias_targets.wake(&state.local.take_changed_health());
            }
            sleep(ROUND_PAUSE).await;
        }
    }
}
