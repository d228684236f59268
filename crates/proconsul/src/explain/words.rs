//! Describes the routes and targets of a discovery chain as text, with their conditions and main settings.
use std::fmt::Display;

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    config_entry::{ServiceRoute, ServiceRouteHttpMatch},
    discovery_chain::{DiscoveryGraphNode, DiscoveryTarget},
};

/// Conditions of a route, then its main settings.
pub(super) fn route(route: &ServiceRoute) -> String {
    let conditions = route.matching.as_ref().and_then(|it| it.http.as_ref()).map(conditions).unwrap_or_default();
    let text = if conditions.is_empty() { "always".into() } else { format!("if {}", conditions.join(" and ")) };
    let settings = route.destination.iter().flat_map(|to| {
        [
            set("prefix becomes", &to.prefix_rewrite),
            set("timeout", &to.request_timeout),
            set("retries", &to.num_retries),
        ]
    });
    with(text, settings)
}

/// Place of a target, then its main settings and its resolver's settings.
pub(super) fn target(target: &DiscoveryTarget, node: Option<&DiscoveryGraphNode>) -> String {
    let place = [set("subset", &target.service_subset), set("in", &target.datacenter), set("at peer", &target.peer)];
    let text = format!("{} {}", target.service, Vec::from_iter(place.into_iter().flatten()).join(" "));
    with(
        text,
        [
            set("where", &target.subset.filter),
            target.subset.only_passing.then(|| "only passing".into()),
            set("external SNI", &target.sni).filter(|_| target.external),
            set("mesh gateway", &target.mesh_gateway.mode),
            set("connect", &target.connect_timeout),
            node.and_then(|node| set("timeout", &node.resolver.as_ref()?.request_timeout)),
            node.and_then(|node| set("balancer", &node.load_balancer.as_ref()?.policy)),
        ],
    )
}

fn conditions(http: &ServiceRouteHttpMatch) -> Vec<String> {
    let case = if http.case_insensitive { " in any case" } else { "" };
    let path = comparison(&[("is", &http.path_exact), ("begins", &http.path_prefix), ("matches", &http.path_regex)]);
    let mut all = Vec::from_iter(path.map(|test| format!("path {test}{case}")));
    all.extend(set("method is", &Vec::from_iter(http.methods.iter().flatten().map(GoStr::to_string)).join("|")));
    for it in http.header.iter().flatten() {
        let test =
            comparison(&[("is", &it.exact), ("begins", &it.prefix), ("ends", &it.suffix), ("matches", &it.regex)]);
        let not = if it.invert { "not " } else { "" };
        all.push(format!("{not}header {} {}", it.name, test.as_deref().unwrap_or("exists")));
    }
    for it in http.query_param.iter().flatten() {
        let test = comparison(&[("is", &it.exact), ("matches", &it.regex)]);
        all.push(format!("parameter {} {}", it.name, test.as_deref().unwrap_or("exists")));
    }
    all
}

fn comparison(operands: &[(&str, &GoStr)]) -> Option<String> {
    operands.iter().find_map(|&(verb, operand)| set(verb, operand))
}

/// Name and value of a setting, unless it is unset.
fn set<T: Default + Display + PartialEq>(name: &str, value: &T) -> Option<String> {
    (*value != T::default()).then(|| format!("{name} {value}"))
}

fn with(text: String, settings: impl IntoIterator<Item = Option<String>>) -> String {
    let settings = Vec::from_iter(settings.into_iter().flatten());
    if settings.is_empty() { text } else { format!("{text} ({})", settings.join(", ")) }
}
