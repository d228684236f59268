//! Envoy's rules for route configurations.
use std::collections::BTreeSet;

use proconsul_entries::{PARAMETER_NAME_BYTES_MAX, compiles_in_envoy};
use proconsul_envoy::{
    core::{HeaderValueOption, header_value_option::HeaderAppendAction},
    route::{
        QueryParameterMatcher, Route, RouteAction, RouteConfiguration, RouteMatch,
        query_parameter_matcher::QueryParameterMatchSpecifier,
        route::Action,
        route_action::{ClusterSpecifier, hash_policy::PolicySpecifier},
        route_match::PathSpecifier,
    },
};

use super::{
    Report,
    syntax::{is_format, is_header_matcher, is_header_name, is_header_text, is_string_matcher},
};
use crate::translate::limits::splits;

const ADDED_HEADERS_MAX: usize = 1000;
const HEADER_BYTES_MAX: usize = 16384;

/// `clusters` has the names of the proxy's clusters.
pub(super) fn check(report: &Report<'_>, configuration: &mut RouteConfiguration, clusters: &BTreeSet<&str>) {
    let mut domains = BTreeSet::new();
    configuration.virtual_hosts.retain_mut(|host| {
        host.domains.retain(|domain| {
            let is_valid = is_header_text(domain) && domains.insert(domain.to_ascii_lowercase());
            report.keeps(is_valid, format_args!("the host {domain:?}, which is invalid or occurs twice"))
        });
        check_headers(report, &mut host.request_headers_to_add, &mut host.request_headers_to_remove);
        check_headers(report, &mut host.response_headers_to_add, &mut host.response_headers_to_remove);
        let mut positions = 0..;
        host.routes.retain_mut(|route| {
            let position = positions.next().unwrap_or(0);
            let fault = check_route(report, route).err();
            fault.is_none_or(|fault| {
                report.keeps(false, format_args!("route {position} of {:?}, which has {fault}", host.name))
            })
        });
        !host.domains.is_empty()
    });
    let mut routes = configuration.virtual_hosts.iter().flat_map(|host| &host.routes);
    configuration.validate_clusters.take_if(|_| {
        let are_known = routes.all(|route| match &route.action {
            Some(Action::Route(RouteAction { cluster_specifier: Some(ClusterSpecifier::Cluster(name)), .. })) => {
                clusters.contains(name.as_str())
            }
            Some(Action::Route(action)) => splits(action).iter().all(|split| clusters.contains(split.name.as_str())),
            _ => true,
        });
        !report.keeps(are_known, "ValidateClusters, because a route has no cluster; its requests get status 503")
    });
}

/// Removes the invalid parts of a route, or returns the fault for which the whole route is left out.
fn check_route(report: &Report<'_>, route: &mut Route) -> Result<(), &'static str> {
    if !route.r#match.as_ref().is_none_or(is_match) {
        return Err("an invalid regular expression, header name or parameter name");
    }
    check_headers(report, &mut route.request_headers_to_add, &mut route.request_headers_to_remove);
    check_headers(report, &mut route.response_headers_to_add, &mut route.response_headers_to_remove);
    let Some(Action::Route(action)) = &mut route.action else { return Ok(()) };
    if !is_header_text(&action.prefix_rewrite) {
        return Err("a control character in its rewritten path");
    }
    action.hash_policy.retain(|policy| {
        let is_valid = match &policy.policy_specifier {
            Some(PolicySpecifier::Header(header)) => is_header_name(&header.header_name),
            specifier => specifier.is_some(),
        };
        report.keeps(is_valid, "a hash policy without a Field, or with an invalid header name")
    });
    let Some(ClusterSpecifier::WeightedClusters(weighted)) = &mut action.cluster_specifier else { return Ok(()) };
    for split in &mut weighted.clusters {
        check_headers(report, &mut split.request_headers_to_add, &mut split.request_headers_to_remove);
        check_headers(report, &mut split.response_headers_to_add, &mut split.response_headers_to_remove);
    }
    match weighted.clusters.iter().try_fold(0_u32, |sum, split| sum.checked_add(split.weight.unwrap_or(0))) {
        None | Some(0) => Err("weights whose sum is 0 or too large"),
        Some(_) => Ok(()),
    }
}

fn is_match(matching: &RouteMatch) -> bool {
    let is_parameter = |parameter: &QueryParameterMatcher| {
        (1..=PARAMETER_NAME_BYTES_MAX).contains(&parameter.name.len())
            && match &parameter.query_parameter_match_specifier {
                Some(QueryParameterMatchSpecifier::StringMatch(matcher)) => is_string_matcher(matcher),
                _ => true,
            }
    };
    let is_path = match &matching.path_specifier {
        Some(PathSpecifier::SafeRegex(pattern)) => compiles_in_envoy(pattern.regex.as_bytes()),
        _ => true,
    };
    is_path && matching.headers.iter().all(is_header_matcher) && matching.query_parameters.iter().all(is_parameter)
}

/// Removes invalid header changes. A header that cannot be overwritten is removed, so that the caller's own value does not pass.
fn check_headers(report: &Report<'_>, add: &mut Vec<HeaderValueOption>, remove: &mut Vec<String>) {
    let keeps_name = |name: &str| {
        let is_reserved = name.starts_with(':') || name.eq_ignore_ascii_case("host");
        let is_valid = is_header_name(name) && name.len() <= HEADER_BYTES_MAX && !is_reserved;
        report.keeps(is_valid, format_args!("a change of the header {name:?}, which Envoy does not allow"))
    };
    remove.retain(|name| keeps_name(name));
    let mut count = 0;
    add.retain(|option| {
        let Some(header) = option.header.as_ref().filter(|header| keeps_name(&header.key)) else { return false };
        let is_valid =
            header.value.len() <= HEADER_BYTES_MAX && is_header_text(&header.value) && is_format(&header.value);
        let is_kept = report
            .keeps(is_valid, format_args!("the invalid value of the header {:?}; write a % as %%", header.key))
            && report.keeps(count < ADDED_HEADERS_MAX, format_args!("all headers after the first {ADDED_HEADERS_MAX}"));
        if is_kept {
            count += 1;
        } else if option.append_action() == HeaderAppendAction::OverwriteIfExistsOrAdd {
            remove.push(header.key.clone());
        }
        is_kept
    });
}
