//! Merges the `http-route` entries of an API gateway's listener into one virtual host for each host name.
//!
//! Each match of a rule becomes one route of Envoy. Envoy takes the first route that matches, so the routes of a host are sorted by the
//! precedence of the Kubernetes Gateway API: the longer path first, then more headers, then more query parameters. Among equals, the
//! entry that was bound first wins.
use std::{cmp::Reverse, collections::BTreeMap};

use proconsul_entries::guards;
use proconsul_envoy::route::{
    DirectResponseAction, Route, RouteAction, VirtualHost, WeightedCluster, route::Action,
    route_action::ClusterSpecifier, weighted_cluster::ClusterWeight,
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    __private::entry_fields::INVERT,
    config_entry::{
        HttpHeaderFilter, HttpHeaderMatchType, HttpHeaderModifiers, HttpMatch, HttpMatchMethod, HttpPathMatch,
        HttpPathMatchType, HttpQueryMatchType, HttpRouteRule, HttpService, ServiceRoute, ServiceRouteDestination,
        ServiceRouteHttpMatch, ServiceRouteHttpMatchHeader, ServiceRouteHttpMatchQueryParam, ServiceRouteMatch,
    },
};

use super::edge::{EdgePort, domains};
use crate::{
    needs::gateways::ApiListener,
    translate::{
        TranslateError,
        limits::{SERVICE_BYTES_MAX, expanded_bytes, route_bytes, splits},
        names::service_sni,
        routes::{HeaderChanges, router_route, to_cluster, virtual_host},
        values::items,
    },
};

/// Sum of the weights of a split, in Envoy's configuration.
const WEIGHT_SUM: u32 = 10_000;

/// Returns the virtual hosts of an HTTP listener, in order of their host names.
pub(super) fn virtual_hosts(port: &EdgePort<'_>, bound: &ApiListener) -> Result<Vec<VirtualHost>, TranslateError> {
    let path = HttpPathMatch { matching: HttpPathMatchType::Prefix, value: "/".into(), ..Default::default() };
    let everything = [HttpMatch { path, ..Default::default() }];
    let mut by_host = BTreeMap::<String, Vec<(&HttpMatch, &HttpRouteRule)>>::new();
    for route in &bound.http_routes {
        let hosts = served_hosts(&bound.listener.hostname, items(&route.hostnames));
        let reserved = rules_bytes(port, items(&route.rules)).and_then(|bytes| {
            let bytes = hosts.len().saturating_mul(bytes + size_of::<VirtualHost>() + bound.listener.name.len());
            port.context.reserve("its host names times their matches and splits", bytes)
        });
        if let Err(cause) = reserved {
            port.context.warnings.add(format!("the http-route {:?} is left out: {cause}", route.name));
            continue;
        }
        for host in hosts {
            let rules = by_host.entry(host).or_default();
            for rule in items(&route.rules) {
                let matches = if items(&rule.matches).is_empty() { &everything[..] } else { items(&rule.matches) };
                rules.extend(matches.iter().map(|matching| (matching, rule)));
            }
        }
    }
    let mut hosts = Vec::new();
    for (host, mut rules) in by_host {
        rules.sort_by_key(|(matching, _)| {
            Reverse((matching.path.value.len(), items(&matching.headers).len(), items(&matching.query).len()))
        });
        let (gateway, listener) = (&port.context.snapshot.service, &bound.listener.name);
        let name = format!("{gateway}-{listener}-{:x}", crc32fast::hash(host.as_bytes()));
        let routes = rules.into_iter().map(|(matching, rule)| route(port, &name, matching, rule));
        hosts.push(virtual_host(&name, domains(vec![host], port.port), routes.collect::<Result<_, _>>()?));
    }
    Ok(hosts)
}

/// Estimates the routes that rules become for one host name. The count stops above the limit.
fn rules_bytes(port: &EdgePort<'_>, rules: &[HttpRouteRule]) -> Result<usize, TranslateError> {
    let mut bytes = 0;
    for rule in rules {
        let copies = items(&rule.matches).len().max(1);
        let shared = size_of::<Route>() + expanded_bytes(&(&rule.filters, &rule.response_filters));
        bytes += expanded_bytes(&rule.matches) + copies * shared;
        for service in items(&rule.services) {
            if bytes > SERVICE_BYTES_MAX {
                return Ok(bytes);
            }
            let action = service_action(port, &service.name)?;
            bytes += copies * (route_bytes(&action) + splits(&action).len().max(1) * expanded_bytes(service));
        }
    }
    Ok(bytes)
}

/// Returns the host names of a route that a listener serves. A route without host names has the listener's host name.
pub(super) fn served_hosts(listener: &GoStr, hosts: &[GoStr]) -> Vec<String> {
    let listener = if listener.is_empty() { "*".to_owned() } else { listener.to_string() };
    if hosts.is_empty() {
        return vec![listener];
    }
    let suffix = listener.strip_prefix('*').map(|rest| rest.strip_prefix('.').unwrap_or(rest));
    let is_served = |host: &String| suffix.map_or(*host == listener, |suffix| host.ends_with(suffix));
    hosts.iter().map(GoStr::to_string).filter(is_served).collect()
}

fn route(
    port: &EdgePort<'_>,
    host_name: &str,
    matching: &HttpMatch,
    rule: &HttpRouteRule,
) -> Result<Route, TranslateError> {
    let services = items(&rule.services);
    let (action, only) = match services {
        // No cluster has the name of a virtual host, so Envoy answers with 503 instead of trying the next route.
        [] => (to_cluster(host_name.to_owned()), None),
        [only] => (service_action(port, &only.name)?, Some(only)),
        _ => (split(port, services)?, None),
    };
    let filters = &rule.filters;
    let rewrite = only.and_then(|only| only.filters.url_rewrite.as_ref()).or(filters.url_rewrite.as_ref());
    let (retry, timeout) =
        (filters.retry_filter.clone().unwrap_or_default(), filters.timeout_filter.clone().unwrap_or_default());
    let own_request = only.map(|only| items(&only.filters.headers)).unwrap_or_default();
    let own_response = only.map(|only| items(&only.response_filters.headers)).unwrap_or_default();
    let destination = ServiceRouteDestination {
        prefix_rewrite: rewrite.map(|rewrite| rewrite.path.clone()).unwrap_or_default(),
        request_timeout: timeout.request_timeout,
        idle_timeout: timeout.idle_timeout,
        num_retries: retry.num_retries,
        retry_on_connect_failure: retry.retry_on_connect_failure,
        retry_on: retry.retry_on,
        retry_on_status_codes: retry.retry_on_status_codes,
        request_headers: Some(merged_headers(items(&filters.headers), own_request)),
        response_headers: Some(merged_headers(items(&rule.response_filters.headers), own_response)),
        ..Default::default()
    };
    let matching = Some(ServiceRouteMatch { http: Some(router_match(matching)), ..Default::default() });
    let route = router_route(&ServiceRoute { matching, destination: Some(destination), ..Default::default() }, action);
    Ok(if guards::of_rule(rule).is_some() { denying(route) } else { route })
}

/// Returns a route that responds with 403 to the requests of `route`. Leaving the route out would hand them to a later route.
pub(super) fn denying(route: Route) -> Route {
    let action = Some(Action::DirectResponse(DirectResponseAction { status: 403, ..Default::default() }));
    Route { r#match: route.r#match, action, ..Default::default() }
}

/// The action that leads to a service. Its splitter and resolver apply, but its router does not. A service that the gateway's token may
/// not read has no cluster, and its requests get 503.
fn service_action(port: &EdgePort<'_>, service: &GoStr) -> Result<RouteAction, TranslateError> {
    let action = port.chain(service).map(|chain| chain.default_action()).transpose()?.flatten();
    let context = port.context;
    Ok(action.unwrap_or_else(|| {
        to_cluster(service_sni(&service.to_str_lossy(), "", &context.datacenter, &context.trust_domain))
    }))
}

/// The action that splits requests by the services' weights. A service that has a splitter divides its share further.
fn split(port: &EdgePort<'_>, services: &[HttpService]) -> Result<RouteAction, TranslateError> {
    let total = services.iter().fold(0_i64, |total, service| total.saturating_add(service.weight));
    let mut clusters = Vec::new();
    for service in services.iter().filter(|service| service.weight > 0) {
        // A percentage first and then hundredths, in single precision: other steps would round differently from Consul.
        let share = (service.weight as f32 / total as f32 * 100.0 * 100.0) as u32;
        let parts = match service_action(port, &service.name)?.cluster_specifier {
            Some(ClusterSpecifier::WeightedClusters(inner)) => inner.clusters,
            Some(ClusterSpecifier::Cluster(name)) => vec![ClusterWeight { name, ..Default::default() }],
            _ => Vec::new(),
        };
        for mut part in parts {
            let request = HeaderChanges::of(Some(&merged_headers(items(&service.filters.headers), &[])));
            part.weight = Some(share.saturating_mul(part.weight.unwrap_or(WEIGHT_SUM)) / WEIGHT_SUM);
            part.request_headers_to_add.extend(request.add);
            part.request_headers_to_remove.extend(request.remove);
            clusters.push(part);
        }
    }
    let weighted = ClusterSpecifier::WeightedClusters(WeightedCluster { clusters, ..Default::default() });
    Ok(RouteAction { cluster_specifier: Some(weighted), ..Default::default() })
}

/// Merges header filters. If two filters add or set the same header, the later value counts.
fn merged_headers(first: &[HttpHeaderFilter], then: &[HttpHeaderFilter]) -> HttpHeaderModifiers {
    let filters = || first.iter().chain(then);
    HttpHeaderModifiers {
        add: Some(filters().flat_map(|filter| filter.add.clone().unwrap_or_default()).collect()),
        set: Some(filters().flat_map(|filter| filter.set.clone().unwrap_or_default()).collect()),
        remove: Some(filters().flat_map(|filter| items(&filter.remove)).cloned().collect()),
        ..Default::default()
    }
}

/// Converts a match to the form that a `service-router` has.
fn router_match(matching: &HttpMatch) -> ServiceRouteHttpMatch {
    let when = |applies: bool, value: &GoStr| if applies { value.clone() } else { GoStr::EMPTY };
    let headers = items(&matching.headers).iter().map(|header| ServiceRouteHttpMatchHeader {
        name: header.name.clone(),
        present: header.matching == HttpHeaderMatchType::Present,
        exact: when(header.matching == HttpHeaderMatchType::Exact, &header.value),
        prefix: when(header.matching == HttpHeaderMatchType::Prefix, &header.value),
        suffix: when(header.matching == HttpHeaderMatchType::Suffix, &header.value),
        regex: when(header.matching == HttpHeaderMatchType::RegularExpression, &header.value),
        invert: INVERT.get(&header.rest).unwrap_or(false),
        ..Default::default()
    });
    let parameters = items(&matching.query).iter().map(|parameter| ServiceRouteHttpMatchQueryParam {
        name: parameter.name.clone(),
        present: parameter.matching == HttpQueryMatchType::Present,
        exact: when(parameter.matching == HttpQueryMatchType::Exact, &parameter.value),
        regex: when(parameter.matching == HttpQueryMatchType::RegularExpression, &parameter.value),
        ..Default::default()
    });
    let path = &matching.path;
    ServiceRouteHttpMatch {
        path_exact: when(path.matching == HttpPathMatchType::Exact, &path.value),
        path_prefix: when(path.matching == HttpPathMatchType::Prefix, &path.value),
        path_regex: when(path.matching == HttpPathMatchType::RegularExpression, &path.value),
        header: Some(headers.collect()),
        query_param: Some(parameters.collect()),
        methods: (matching.method != HttpMatchMethod::All).then(|| vec![GoStr::from(&matching.method)]),
        ..Default::default()
    }
}
