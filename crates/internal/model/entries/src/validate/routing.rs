//! `service-router` and `service-splitter`.
use std::collections::HashSet;

use proconsul_state::entry_rules::HTTP_METHODS;
use proconsul_structs::config_entry::{
    ServiceRoute, ServiceRouteHttpMatch, ServiceRouteHttpMatchHeader, ServiceRouteHttpMatchQueryParam, ServiceRouter,
    ServiceSplitter,
};

use super::{meta, named};
use crate::{
    normalize::hundredths,
    refusal::{Verdict, count_set, each, is_one_of, items, quoted, require},
    syntax,
};

const RETRY_CONDITIONS: [&str; 12] = [
    "5xx",
    "cancelled",
    "connect-failure",
    "deadline-exceeded",
    "envoy-ratelimited",
    "gateway-error",
    "internal",
    "refused-stream",
    "reset",
    "resource-exhausted",
    "retriable-4xx",
    "unavailable",
];

pub(super) fn router(entry: &ServiceRouter) -> Verdict {
    named(&entry.name)?;
    meta(&entry.meta)?;
    each("Route", " ", &entry.routes, route)?;
    let matches = items(&entry.routes).iter().filter_map(|route| route.matching.as_ref()?.http.as_ref());
    syntax::bounded_regexes(matches.flat_map(|http| {
        let headers = items(&http.header).iter().map(|header| &header.regex);
        headers.chain(items(&http.query_param).iter().map(|parameter| &parameter.regex)).chain([&http.path_regex])
    }))
}

fn route(route: &ServiceRoute) -> Verdict {
    let http = route.matching.as_ref().and_then(|matching| matching.http.as_ref());
    http.map_or(Ok(()), request)?;
    let Some(destination) = &route.destination else { return Ok(()) };
    require!(
        destination.prefix_rewrite.is_empty()
            || http.is_some_and(|it| count_set(&[&it.path_exact, &it.path_prefix]) > 0),
        "cannot make use of PrefixRewrite without configuring either PathExact or PathPrefix"
    );
    for condition in items(&destination.retry_on) {
        require!(is_one_of(condition, &RETRY_CONDITIONS), "contains an invalid retry condition: {}", quoted(condition));
    }
    Ok(())
}

fn request(http: &ServiceRouteHttpMatch) -> Verdict {
    for (field, path) in [("PathExact", &http.path_exact), ("PathPrefix", &http.path_prefix)] {
        require!(path.is_empty() || path.starts_with(b"/"), "{field} doesn't start with '/': {}", quoted(path));
    }
    require!(
        count_set(&[&http.path_exact, &http.path_prefix, &http.path_regex]) <= 1,
        "should only contain at most one of PathExact, PathPrefix, or PathRegex"
    );
    each("Header", " ", &http.header, header)?;
    each("QueryParam", " ", &http.query_param, query_parameter)?;
    let mut seen = HashSet::new();
    for method in items(&http.methods) {
        require!(is_one_of(method, &HTTP_METHODS), "Methods contains an invalid method {}", quoted(method));
        require!(seen.insert(method), "Methods contains {} more than once", quoted(method));
    }
    syntax::bounded_regex(&http.path_regex)
}

fn header(header: &ServiceRouteHttpMatchHeader) -> Verdict {
    require!(!header.name.is_empty(), "missing required Name field");
    let by_value = count_set(&[&header.exact, &header.prefix, &header.suffix, &header.regex]);
    require!(
        by_value + usize::from(header.present) == 1,
        "should only contain one of Present, Exact, Prefix, Suffix, or Regex"
    );
    syntax::bounded_regex(&header.regex)
}

fn query_parameter(parameter: &ServiceRouteHttpMatchQueryParam) -> Verdict {
    require!(!parameter.name.is_empty(), "missing required Name field");
    let by_value = count_set(&[&parameter.exact, &parameter.regex]);
    require!(by_value + usize::from(parameter.present) == 1, "should only contain one of Present, Exact, or Regex");
    syntax::bounded_regex(&parameter.regex)
}

pub(super) fn splitter(entry: &ServiceSplitter) -> Verdict {
    let splits = items(&entry.splits);
    named(&entry.name)?;
    require!(!splits.is_empty(), "no splits configured");
    meta(&entry.meta)?;
    let mut seen = HashSet::new();
    // Consul takes a split that changes headers for a distinct destination.
    for split in splits.iter().filter(|split| split.request_headers.is_none() && split.response_headers.is_none()) {
        let service = if split.service.is_empty() { &entry.name } else { &split.service };
        require!(
            seen.insert([service, &split.service_subset, &split.namespace, &split.partition]),
            "split destination occurs more than once: service={}, subset={}, namespace={}, partition={}",
            quoted(service),
            quoted(&split.service_subset),
            quoted(&split.namespace),
            quoted(&split.partition)
        );
    }
    let sum: i128 = splits.iter().map(|split| i128::from(hundredths(split.weight))).sum();
    require!(sum == 100 * 100, "the sum of all split weights must be 100, not {:.6}", sum as f32 / 100.0);
    Ok(())
}
