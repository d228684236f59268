//! The node's services and checks as clients see them, and how they differ from the catalog.
//!
//! This module does no I/O. It takes changes, check results and the current time, and returns the writes for the catalog ([`sync`]).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Token,
    check::{CRITICAL, CheckType, HealthCheck},
    node::Node,
    service::NodeService,
};

use crate::{
    Settings,
    checks::status_index::StatusIndex,
    registrations::{Change, Changes, CheckEntry, ServiceEntry, Source},
};

mod compare; // finds the differences between the catalog and the local state
pub(crate) mod pacing; // schedules full syncs
pub(crate) mod sync; // the catalog writes that remove the differences
#[cfg(test)]
mod tests;

struct LocalService {
    /// With central settings, and with the tags and virtual IPs that were taken over from the catalog.
    service: Arc<NodeService>,
    token: Token,
    source: Source,
}

struct LocalCheck {
    check: Arc<HealthCheck>,
    entry: Arc<CheckEntry>,
    /// Time of the first of the critical results that it has had in a row.
    critical_since: Option<Instant>,
    /// Time at which its changed output is synced, unless something else syncs the check before.
    deferred_until: Option<Instant>,
}

/// Effect of a check's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckUpdate {
    /// The sync schedule is unchanged.
    Nothing,
    /// The output has changed, and a sync is scheduled.
    Output,
    /// The status has changed.
    Status,
}

pub(crate) struct LocalState {
    node: Node,
    services: BTreeMap<GoStr, LocalService>,
    checks: BTreeMap<GoStr, LocalCheck>,
    by_status: StatusIndex<GoStr>,
    /// IDs of the services whose aliases must be evaluated again. The empty ID stands for the node.
    changed_health: BTreeSet<GoStr>,
    is_node_pending: bool,
    /// IDs that must be synced: written if they exist locally, deleted from the catalog otherwise.
    pending_services: BTreeSet<GoStr>,
    pending_checks: BTreeSet<GoStr>,
    /// The service of each removed check whose deletion is pending. The catalog deletes it together with that service.
    removed_checks: BTreeMap<GoStr, GoStr>,
    /// Checks with a `deferred_until`, in its order.
    deferred: BTreeSet<(Instant, GoStr)>,
    has_compared: bool,
    /// See [`Settings::anti_entropy_since`].
    since_index: u64,
    check_update_interval: Duration,
    deregister_after_min: Duration,
    discards_output: bool,
    random: fastrand::Rng,
}

impl LocalState {
    pub(crate) fn new(node: Node, settings: &Settings, random: fastrand::Rng) -> Self {
        Self {
            node,
            services: BTreeMap::new(),
            checks: BTreeMap::new(),
            by_status: StatusIndex::default(),
            changed_health: BTreeSet::new(),
            is_node_pending: true,
            pending_services: BTreeSet::new(),
            pending_checks: BTreeSet::new(),
            removed_checks: BTreeMap::new(),
            deferred: BTreeSet::new(),
            has_compared: false,
            since_index: settings.anti_entropy_since,
            check_update_interval: settings.check_update_interval,
            deregister_after_min: settings.check_deregister_interval_min,
            discards_output: settings.discard_check_output,
            random,
        }
    }

    pub(crate) fn service(&self, id: &[u8]) -> Option<&Arc<NodeService>> {
        self.services.get(id).map(|local| &local.service)
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = &Arc<NodeService>> {
        self.services.values().map(|local| &local.service)
    }

    pub(crate) fn check(&self, id: &[u8]) -> Option<&Arc<HealthCheck>> {
        self.checks.get(id).map(|local| &local.check)
    }

    pub(crate) fn checks(&self) -> impl Iterator<Item = &Arc<HealthCheck>> {
        self.checks.values().map(|local| &local.check)
    }

    /// See [`StatusIndex::decisive`].
    pub(crate) fn decisive_checks(&self, service_id: &GoStr) -> impl Iterator<Item = &Arc<HealthCheck>> {
        self.by_status.decisive(service_id).into_iter().filter_map(|id| self.check(id))
    }

    /// Returns the IDs of the services whose health may have changed since the last call. The empty ID stands for the node.
    pub(crate) fn take_changed_health(&mut self) -> BTreeSet<GoStr> {
        std::mem::take(&mut self.changed_health)
    }

    /// Returns the checks whose status the agent finds out itself, with their definitions.
    pub(crate) fn run_checks(&self) -> impl Iterator<Item = (&HealthCheck, &CheckType)> {
        let run = self.checks.values().filter(|local| !local.entry.is_ttl());
        run.filter_map(|local| Some((&*local.check, local.entry.definition.as_ref()?)))
    }

    pub(crate) fn exposed_checks(&self, service_id: &GoStr) -> impl Iterator<Item = CheckType> {
        self.checks.values().filter(move |local| local.check.service_id == *service_id).filter_map(|local| {
            let (exposure, mut definition) = (local.entry.exposure.as_ref()?, local.entry.definition.clone()?);
            exposure.reroute(&mut definition);
            Some(definition)
        })
    }

    pub(crate) fn set_node(&mut self, node: Node) {
        self.is_node_pending |= self.node != node;
        self.node = node;
    }

    pub(crate) fn set_discards_output(&mut self, discards_output: bool) {
        self.discards_output = discards_output;
    }

    /// Takes over a change of the registrations. A check that is registered again keeps its status and output.
    pub(crate) fn apply(&mut self, changes: &Changes) {
        changes.services.iter().for_each(|change| self.apply_service(change));
        changes.checks.iter().for_each(|change| self.apply_check(change));
    }

    fn apply_service(&mut self, change: &Change<ServiceEntry>) {
        self.changed_health.insert(change.id.clone());
        let old = self.services.remove(&change.id);
        let Some(entry) = &change.new else {
            self.pending_services.insert(change.id.clone());
            return;
        };
        let service = match &old {
            Some(old) if !change.is_redefined() => {
                Arc::new(NodeService { proxy: entry.merged().proxy.clone(), ..NodeService::clone(&old.service) })
            }
            _ => entry.merged(),
        };
        let is_same = |old: &LocalService| old.service == service && old.service.ports() == service.ports();
        if !old.as_ref().is_some_and(|old| is_same(old) && old.token == entry.token) {
            self.pending_services.insert(change.id.clone());
        }
        let local = LocalService { service: Arc::clone(&service), token: entry.token.clone(), source: entry.source };
        self.services.insert(change.id.clone(), local);
        if old.is_some_and(|old| (&old.service.service, &old.service.tags) != (&service.service, &service.tags)) {
            self.copy_into_checks(&service);
        }
    }

    /// Updates the name and the tags that the checks of a service carry.
    fn copy_into_checks(&mut self, service: &NodeService) {
        for (id, local) in self.checks.iter_mut().filter(|(_, local)| local.check.service_id == service.id) {
            copy_service(Arc::make_mut(&mut local.check), service);
            self.pending_checks.insert(id.clone());
        }
    }

    fn apply_check(&mut self, change: &Change<CheckEntry>) {
        let was_deferred = self.cancel_deferral(&change.id);
        let old = self.checks.remove(&change.id);
        if let Some(old) = &old {
            self.by_status.remove(change.id.clone(), &old.check);
            self.changed_health.insert(old.check.service_id.clone());
        }
        self.removed_checks.remove(&change.id);
        let Some(entry) = &change.new else {
            let was_synced = self.pending_checks.insert(change.id.clone());
            let old = old.filter(|_| was_synced);
            self.removed_checks.extend(old.map(|old| (change.id.clone(), old.check.service_id.clone())));
            return;
        };
        let mut check = entry.check.clone();
        check.exposed_port = entry.exposure.as_ref().map_or(0, |exposure| exposure.port);
        if let Some(service) = self.service(&check.service_id) {
            copy_service(&mut check, service);
        }
        // A maintenance check is never run, so it must not inherit a status.
        if let Some(old) = old.as_ref().filter(|_| entry.definition.is_some()) {
            (check.status, check.output) = (old.check.status.clone(), old.check.output.clone());
        }
        if self.discards_output {
            check.output = GoStr::EMPTY;
        }
        if was_deferred || !old.is_some_and(|old| *old.check == check && old.entry.token == entry.token) {
            self.pending_checks.insert(change.id.clone());
        }
        self.by_status.insert(change.id.clone(), &check);
        self.changed_health.insert(check.service_id.clone());
        let (check, entry) = (Arc::new(check), Arc::clone(entry));
        self.checks.insert(change.id.clone(), LocalCheck { check, entry, critical_since: None, deferred_until: None });
    }

    /// Returns true if the check had a deferred output.
    fn cancel_deferral(&mut self, id: &GoStr) -> bool {
        let until = self.checks.get_mut(id).and_then(|local| local.deferred_until.take());
        until.is_some_and(|until| self.deferred.remove(&(until, id.clone())))
    }

    /// Records the result of a check.
    ///
    /// A new status is synced at once. A new output alone is synced after a half to one and a half `check_update_interval`, because
    /// many outputs contain a timestamp and would cause a Raft write for each run.
    pub(crate) fn update_check(&mut self, id: &GoStr, status: &GoStr, output: GoStr, now: Instant) -> CheckUpdate {
        let Some(local) = self.checks.get_mut(id) else { return CheckUpdate::Nothing };
        let output = if self.discards_output { GoStr::EMPTY } else { output };
        local.critical_since = (*status == CRITICAL).then(|| local.critical_since.unwrap_or(now));
        let is_same_status = local.check.status == *status;
        if is_same_status && local.check.output == output {
            return CheckUpdate::Nothing;
        }
        let check = Arc::make_mut(&mut local.check);
        check.output = output;
        if !is_same_status {
            self.by_status.remove(id.clone(), check);
            check.status.clone_from(status);
            self.by_status.insert(id.clone(), check);
            self.changed_health.insert(check.service_id.clone());
        }
        let interval = self.check_update_interval;
        if !is_same_status || interval.is_zero() {
            self.pending_checks.insert(id.clone());
            return if is_same_status { CheckUpdate::Output } else { CheckUpdate::Status };
        }
        if local.deferred_until.is_some() {
            return CheckUpdate::Nothing;
        }
        let until = now + interval / 2 + interval.mul_f64(self.random.f64());
        local.deferred_until = Some(until);
        self.deferred.insert((until, id.clone()));
        CheckUpdate::Output
    }

    /// Time at which the next deferred output is due.
    pub(crate) fn next_deferred(&self) -> Option<Instant> {
        self.deferred.first().map(|(until, _)| *until)
    }

    /// Schedules the deferred outputs that are due for the next sync.
    pub(crate) fn release_deferred(&mut self, now: Instant) {
        while self.next_deferred().is_some_and(|until| until <= now)
            && let Some((_, id)) = self.deferred.pop_first()
        {
            self.cancel_deferral(&id);
            self.pending_checks.insert(id);
        }
    }

    /// Returns the IDs of the services that have a check which has been critical for longer than its
    /// `deregister_critical_service_after`.
    pub(crate) fn expired_services(&self, now: Instant) -> BTreeSet<GoStr> {
        let expired_service = |local: &LocalCheck| {
            let limit = local.entry.definition.as_ref()?.deregister_critical_service_after.positive()?;
            let is_expired = now.duration_since(local.critical_since?) > limit.max(self.deregister_after_min);
            (is_expired && !local.check.service_id.is_empty()).then(|| local.check.service_id.clone())
        };
        self.checks.values().filter_map(expired_service).collect()
    }
}

pub(crate) fn copy_service(check: &mut HealthCheck, service: &NodeService) {
    check.service_name.clone_from(&service.service);
    check.service_tags.clone_from(&service.tags);
}
