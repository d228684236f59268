//! The section `Validation`: the checks of `consul troubleshoot proxy`, with its result lines, on which scripts match.
use proconsul_types::internal::GoQuoted;

use super::{
    envoy::{Envoy, is_expired, is_healthy},
    path::{Path, Wanted, is_passthrough, leaves},
};
use crate::{api::Fields, print::printable};

pub(super) struct Check {
    pub(super) is_passed: bool,
    pub(super) text: String,
}

fn check(is_passed: bool, text: impl Into<String>) -> Check {
    Check { is_passed, text: text.into() }
}

/// `Listener for … found`, or `No listener for …`.
fn presence(is_found: bool, what: &str) -> Check {
    let (initial, rest) = what.split_at(1);
    check(is_found, if is_found { format!("{}{rest} found", initial.to_uppercase()) } else { format!("No {what}") })
}

pub(super) fn checks(envoy: &Envoy, path: &Path, wanted: &Wanted, now: &str) -> Vec<Check> {
    let mut all = Vec::new();
    if envoy.certificates["certificates"].items().is_empty() {
        all.push(check(false, "No certificates found"));
    }
    for (kind, text) in [("ca_cert", "CA certificate is expired"), ("cert_chain", "Certificate chain is expired")] {
        all.extend(envoy.certificates(kind).any(|it| is_expired(it, now)).then(|| check(false, text)));
    }
    if all.is_empty() {
        all.push(check(true, "Certificates are valid"));
    }
    let rejections = envoy.total("update_rejected");
    all.push(check(rejections == 0, format!("Envoy has {rejections} rejected configurations")));
    all.push(check(
        true,
        format!("Envoy has detected {} connection failure(s)", envoy.total("upstream_cx_connect_fail")),
    ));
    let resources = resources(envoy, path, wanted.label());
    let are_valid = resources.iter().all(|it| it.is_passed);
    all.extend(resources.into_iter().chain(are_valid.then(|| check(true, "Upstream resources are valid"))));
    all
}

/// Follows an upstream from its listener to its endpoints.
pub(super) fn resources(envoy: &Envoy, path: &Path, label: &str) -> Vec<Check> {
    let route = path.filter.as_ref().and_then(|filter| filter.route.as_deref());
    let upstream = format!("for upstream {}", GoQuoted(route.unwrap_or(label)));
    let mut all = vec![presence(path.filter.is_some(), &format!("listener {upstream}"))];
    all.extend(route.map(|name| presence(envoy.route(name).is_some(), &format!("route {upstream}"))));
    let exists =
        |name: &str| presence(envoy.cluster(name).is_some(), &format!("cluster {} {upstream}", GoQuoted(name)));
    for name in path.clusters() {
        all.push(exists(name));
        if envoy.cluster(name).is_none() {
            continue;
        }
        let quoted = GoQuoted(name.as_str());
        if is_passthrough(name) {
            all.push(check(
                true,
                format!("Cluster {quoted} is a passthrough cluster, skipping endpoint healthiness check"),
            ));
            continue;
        }
        let members = envoy.members(name);
        let has_endpoints = leaves(envoy, name).iter().any(|leaf| envoy.hosts(leaf).iter().any(is_healthy));
        let kind = if members.is_empty() { "cluster" } else { "aggregate cluster" };
        all.push(presence(has_endpoints, &format!("healthy endpoints for {kind} {quoted} {upstream}")));
        all.extend(members.iter().map(|member| exists(member)));
    }
    if path.clusters().next().is_none() {
        all.push(check(false, "No clusters found on route or listener"));
    }
    all
}

pub(super) fn text(checks: &[Check]) -> String {
    let lines = checks.iter().map(|it| format!("\n {} {}", if it.is_passed { '✓' } else { '!' }, printable(&it.text)));
    lines.fold("==> Validation".to_owned(), |text, line| text + &line)
}
