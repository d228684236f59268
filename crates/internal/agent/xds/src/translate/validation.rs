//! Removes from the finished resources the parts that Envoy would reject.
//!
//! Consul's API accepts many values that Envoy does not, and stored entries keep them. Envoy rejects a whole resource for one such value,
//! so the smallest part that contains it is removed here, with a warning. A removal must never grant access. Intentions and JWT providers
//! are therefore validated during their translation, where it is known whether a rule allows or denies.
mod clusters; // clusters and endpoints
mod listeners; // addresses of listeners, and matches of filter chains
mod routes; // domains, routes and header changes
pub(super) mod syntax; // header names, regular expressions and format strings

use std::fmt::Display;

use super::{Messages, Warnings};

/// Removes the invalid parts of all resources.
pub(super) fn leave_out_invalid(messages: &mut Messages, warnings: &Warnings) {
    let report = |kind, name: &str| Report { warnings, kind, name: name.to_owned() };
    for cluster in &mut messages.clusters {
        clusters::check(&report("cluster", &cluster.name), cluster);
    }
    for assignment in &mut messages.endpoints {
        clusters::check_endpoints(&report("cluster", &assignment.cluster_name), assignment, false);
    }
    let clusters = messages.clusters.iter().map(|cluster| cluster.name.as_str()).collect();
    for routes in &mut messages.routes {
        routes::check(&report("route configuration", &routes.name), routes, &clusters);
    }
    let mut bound = Default::default();
    messages
        .listeners
        .retain_mut(|listener| listeners::check(&report("listener", &listener.name), listener, &mut bound));
}

/// Reports the faults of one resource.
struct Report<'a> {
    warnings: &'a Warnings,
    kind: &'static str,
    name: String,
}

impl Report<'_> {
    /// Returns `is_valid`. If that is false, it reports that `part` is left out.
    fn keeps(&self, is_valid: bool, part: impl Display) -> bool {
        if !is_valid {
            self.warnings.add(format!("left out of the {} \"{:.300}\": {part}", self.kind, self.name));
        }
        is_valid
    }
}
