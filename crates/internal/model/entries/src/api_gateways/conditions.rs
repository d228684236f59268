//! The `Status` of a gateway or a route.
use std::{collections::BTreeMap, sync::Arc};

use proconsul_msgpack::{GoStr, Time};
use proconsul_structs::config_entry::{Condition, ConditionStatus, ConfigEntry, ResourceReference};

/// `Type`, `Status` and `Reason` of a condition.
#[derive(Clone, Copy)]
pub(super) struct Finding(&'static str, bool, &'static str);

pub(super) const ACCEPTED: Finding = Finding("Accepted", true, "Accepted");
pub(super) const INVALID_CERTIFICATES: Finding = Finding("Accepted", false, "InvalidCertificates");
pub(super) const INVALID_CHAIN: Finding = Finding("Accepted", false, "InvalidDiscoveryChain");
pub(super) const NO_UPSTREAMS: Finding = Finding("Accepted", false, "NoUpstreamServicesTargeted");
pub(super) const BOUND: Finding = Finding("Bound", true, "Bound");
pub(super) const FAILED_TO_BIND: Finding = Finding("Bound", false, "FailedToBind");
pub(super) const GATEWAY_NOT_FOUND: Finding = Finding("Bound", false, "GatewayNotFound");
pub(super) const CONFLICT: Finding = Finding("Conflicted", true, "RouteConflict");
pub(super) const NO_CONFLICT: Finding = Finding("Conflicted", false, "NoConflict");
pub(super) const RESOLVED: Finding = Finding("ResolvedRefs", true, "ResolvedRefs");
pub(super) const MISSING_CERTIFICATE: Finding = Finding("ResolvedRefs", false, "InvalidCertificateRef");

/// Type and resource of a condition.
type Subject = (GoStr, Option<[GoStr; 3]>);

/// Conditions without their times, one for each subject.
pub(super) struct Conditions(BTreeMap<Subject, Condition>);

impl Conditions {
    /// Begins with the finding about the entry as a whole.
    pub(super) fn new(acceptance: Finding, message: &str) -> Self {
        let mut conditions = Self(BTreeMap::new());
        conditions.set(acceptance, &ResourceReference::default(), message);
        conditions
    }

    pub(super) fn set(&mut self, Finding(kind, holds, reason): Finding, resource: &ResourceReference, message: &str) {
        let condition = Condition {
            condition: kind.into(),
            status: if holds { ConditionStatus::True } else { ConditionStatus::False },
            reason: reason.into(),
            message: message.into(),
            resource: Some(resource.clone()),
            ..Condition::default()
        };
        self.0.insert(subject(&condition), condition);
    }

    pub(super) fn is_accepted(&self) -> bool {
        self.0.values().any(|condition| condition.reason == ACCEPTED.2)
    }

    /// Copy of the entry with these conditions; `None` if it has them, in whatever order. An unchanged one keeps its time.
    pub(super) fn written_to(self, entry: &ConfigEntry, now: Time) -> Option<ConfigEntry> {
        let mut entry = entry.clone();
        let stored = match &mut entry {
            ConfigEntry::ApiGateway(gateway) => &mut Arc::make_mut(&mut gateway.0).status.conditions,
            ConfigEntry::HttpRoute(route) => &mut Arc::make_mut(&mut route.0).status.conditions,
            ConfigEntry::TcpRoute(route) => &mut Arc::make_mut(&mut route.0).status.conditions,
            _ => return None,
        };
        let mut before: BTreeMap<_, _> = stored.take().into_iter().flatten().map(|old| (subject(&old), old)).collect();
        let mut is_changed = before.len() != self.0.len();
        let dated = self.0.into_iter().map(|(subject, new)| match before.remove(&subject) {
            Some(old) if (&old.status, &old.reason, &old.message) == (&new.status, &new.reason, &new.message) => old,
            _ => {
                is_changed = true;
                Condition { last_transition_time: Some(now), ..new }
            }
        });
        *stored = Some(dated.collect());
        is_changed.then_some(entry)
    }
}

fn subject(condition: &Condition) -> Subject {
    (condition.condition.clone(), condition.resource.as_ref().map(super::key))
}
