//! Route configurations and their parts: matches, actions and header changes.
use proconsul_entries::compiles_in_envoy;
use proconsul_envoy::{
    core::{HeaderValue, HeaderValueOption, header_value_option::HeaderAppendAction},
    matcher::{RegexMatchAndSubstitute, string_matcher::MatchPattern},
    route::{
        HeaderMatcher, QueryParameterMatcher, RetryPolicy, Route, RouteAction, RouteConfiguration, RouteMatch,
        VirtualHost,
        header_matcher::HeaderMatchSpecifier,
        query_parameter_matcher::QueryParameterMatchSpecifier,
        route::Action,
        route_action::{
            self, ClusterSpecifier,
            hash_policy::{ConnectionProperties, Cookie, Header, PolicySpecifier, QueryParameter},
        },
        route_match::PathSpecifier,
    },
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    GoDuration,
    config_entry::{
        HashField, HashPolicy, HttpHeaderModifiers, LoadBalancer, LoadBalancerPolicy, ServiceRoute,
        ServiceRouteDestination, ServiceRouteHttpMatch, ServiceRouteHttpMatchHeader, ServiceRouteHttpMatchQueryParam,
    },
};
use prost_types::Duration;

use super::{
    Context,
    values::{duration, items, non_empty, nonzero_duration, regex, string_matcher, strings},
};

impl Context<'_> {
    /// A route configuration for RDS, which validates its clusters if the `mesh` entry asks for that.
    pub(crate) fn route_configuration(&self, name: &str, virtual_hosts: Vec<VirtualHost>) -> RouteConfiguration {
        let validate_clusters = self.mesh.is_some_and(|mesh| mesh.validate_clusters).then_some(true);
        RouteConfiguration { name: name.to_owned(), virtual_hosts, validate_clusters, ..Default::default() }
    }
}

/// A virtual host.
pub(crate) fn virtual_host(name: &str, domains: Vec<String>, routes: Vec<Route>) -> VirtualHost {
    VirtualHost { name: name.to_owned(), domains, routes, ..Default::default() }
}

/// A virtual host for every domain.
pub(crate) fn any_host(name: &str, routes: Vec<Route>) -> VirtualHost {
    virtual_host(name, vec!["*".to_owned()], routes)
}

/// An action that sends requests to one cluster.
pub(crate) fn to_cluster(cluster: String) -> RouteAction {
    RouteAction { cluster_specifier: Some(ClusterSpecifier::Cluster(cluster)), ..Default::default() }
}

/// A route for the requests with this path.
pub(crate) fn route_for_path(path: PathSpecifier, action: RouteAction) -> Route {
    let matching = RouteMatch { path_specifier: Some(path), ..Default::default() };
    Route { r#match: Some(matching), action: Some(Action::Route(action)), ..Default::default() }
}

/// A route for all requests.
pub(crate) fn route_for_all(action: RouteAction) -> Route {
    route_for_path(PathSpecifier::Prefix("/".to_owned()), action)
}

/// Converts one route of a `service-router`. `action` names the clusters.
pub(super) fn router_route(definition: &ServiceRoute, mut action: RouteAction) -> Route {
    let destination = definition.destination.as_ref();
    let http = definition.matching.as_ref().and_then(|matching| matching.http.as_ref());
    let matching = route_match(http.unwrap_or(&Default::default()));
    if let Some(destination) = destination {
        action.regex_rewrite = (destination.prefix_rewrite == "/").then(|| without_prefix(&matching)).flatten();
        if action.regex_rewrite.is_none() {
            action.prefix_rewrite = destination.prefix_rewrite.to_string();
        }
        action.timeout = route_timeout(destination.request_timeout);
        action.idle_timeout = route_timeout(destination.idle_timeout);
        action.retry_policy = retry_policy(destination);
    }
    let request = HeaderChanges::of(destination.and_then(|destination| destination.request_headers.as_ref()));
    let response = HeaderChanges::of(destination.and_then(|destination| destination.response_headers.as_ref()));
    Route {
        r#match: Some(matching),
        action: Some(Action::Route(action)),
        request_headers_to_add: request.add,
        request_headers_to_remove: request.remove,
        response_headers_to_add: response.add,
        response_headers_to_remove: response.remove,
        ..Default::default()
    }
}

/// Returns the rewrite that replaces a matched prefix, and a slash after it, by `/`. Envoy's `prefix_rewrite` would turn `/v1/count` into
/// `//count`. `None`: the route matches no prefix.
fn without_prefix(matching: &RouteMatch) -> Option<RegexMatchAndSubstitute> {
    let Some(PathSpecifier::Prefix(prefix)) = &matching.path_specifier else { return None };
    let flags = if matching.case_sensitive == Some(false) { "(?i)" } else { "" };
    let pattern = format!("{flags}^{}/?", ::regex::escape(prefix));
    compiles_in_envoy(pattern.as_bytes())
        .then(|| RegexMatchAndSubstitute { pattern: Some(regex(pattern)), substitution: "/".to_owned() })
}

/// Converts a timeout of a config entry, where 0 means Envoy's default and a negative value turns the timeout off.
pub(super) fn route_timeout(timeout: GoDuration) -> Option<Duration> {
    (timeout.0 != 0).then(|| duration(GoDuration(timeout.0.max(0))))
}

fn retry_policy(destination: &ServiceRouteDestination) -> Option<RetryPolicy> {
    let mut conditions = strings(&destination.retry_on);
    if destination.retry_on_connect_failure && !conditions.iter().any(|condition| condition == "connect-failure") {
        conditions.push("connect-failure".to_owned());
    }
    let status_codes = items(&destination.retry_on_status_codes);
    if !status_codes.is_empty() {
        conditions.push("retriable-status-codes".to_owned());
    }
    let num_retries = Some(destination.num_retries).filter(|count| *count > 0);
    (num_retries.is_some() || !conditions.is_empty()).then(|| RetryPolicy {
        retry_on: conditions.join(","),
        num_retries,
        retriable_status_codes: status_codes.to_vec(),
        ..Default::default()
    })
}

fn route_match(http: &ServiceRouteHttpMatch) -> RouteMatch {
    let path = non_empty(&http.path_exact)
        .map(PathSpecifier::Path)
        .or_else(|| non_empty(&http.path_prefix).map(PathSpecifier::Prefix))
        .or_else(|| non_empty(&http.path_regex).map(regex).map(PathSpecifier::SafeRegex))
        .unwrap_or_else(|| PathSpecifier::Prefix("/".to_owned()));
    let mut headers: Vec<_> = items(&http.header).iter().filter_map(header_matcher).collect();
    if !items(&http.methods).is_empty() {
        let methods = string_matcher(MatchPattern::SafeRegex(regex(strings(&http.methods).join("|"))));
        let header_match_specifier = Some(HeaderMatchSpecifier::StringMatch(methods));
        headers.push(HeaderMatcher { name: ":method".to_owned(), header_match_specifier, ..Default::default() });
    }
    RouteMatch {
        path_specifier: Some(path),
        case_sensitive: http.case_insensitive.then_some(false),
        headers,
        query_parameters: items(&http.query_param).iter().filter_map(query_matcher).collect(),
        ..Default::default()
    }
}

fn exact_or_regex(exact: &GoStr, pattern: &GoStr) -> Option<MatchPattern> {
    non_empty(exact).map(MatchPattern::Exact).or_else(|| non_empty(pattern).map(regex).map(MatchPattern::SafeRegex))
}

fn header_matcher(header: &ServiceRouteHttpMatchHeader) -> Option<HeaderMatcher> {
    let specifier = exact_or_regex(&header.exact, &header.regex)
        .or_else(|| non_empty(&header.prefix).map(MatchPattern::Prefix))
        .or_else(|| non_empty(&header.suffix).map(MatchPattern::Suffix))
        .map(|pattern| HeaderMatchSpecifier::StringMatch(string_matcher(pattern)))
        .or(header.present.then_some(HeaderMatchSpecifier::PresentMatch(true)))?;
    Some(HeaderMatcher {
        name: header.name.to_string(),
        invert_match: header.invert,
        header_match_specifier: Some(specifier),
        ..Default::default()
    })
}

fn query_matcher(parameter: &ServiceRouteHttpMatchQueryParam) -> Option<QueryParameterMatcher> {
    let specifier = exact_or_regex(&parameter.exact, &parameter.regex)
        .map(|pattern| QueryParameterMatchSpecifier::StringMatch(string_matcher(pattern)))
        .or(parameter.present.then_some(QueryParameterMatchSpecifier::PresentMatch(true)))?;
    Some(QueryParameterMatcher { name: parameter.name.to_string(), query_parameter_match_specifier: Some(specifier) })
}

/// Changes to the headers of requests or of responses, as routes, virtual hosts and weighted clusters hold them.
#[derive(Default)]
pub(crate) struct HeaderChanges {
    /// The headers of `Add`, which are appended, and then the headers of `Set`, which overwrite.
    pub(crate) add: Vec<HeaderValueOption>,
    /// Names of the headers to remove.
    pub(crate) remove: Vec<String>,
}

impl HeaderChanges {
    /// Converts the `RequestHeaders` or `ResponseHeaders` of a config entry.
    pub(crate) fn of(modifiers: Option<&HttpHeaderModifiers>) -> Self {
        let Some(modifiers) = modifiers else { return Self::default() };
        let option = |(key, value): (&GoStr, &GoStr), action: HeaderAppendAction| HeaderValueOption {
            header: Some(HeaderValue { key: key.to_string(), value: value.to_string(), ..Default::default() }),
            append_action: action.into(),
            ..Default::default()
        };
        let appended = modifiers.add.iter().flatten().map(|pair| option(pair, HeaderAppendAction::AppendIfExistsOrAdd));
        let set = modifiers.set.iter().flatten().map(|pair| option(pair, HeaderAppendAction::OverwriteIfExistsOrAdd));
        Self { add: appended.chain(set).collect(), remove: strings(&modifiers.remove) }
    }
}

/// Returns whether a load balancer chooses the instance by a hash of the request.
pub(crate) fn is_hash_based(balancer: &LoadBalancer) -> bool {
    matches!(balancer.policy, LoadBalancerPolicy::Maglev | LoadBalancerPolicy::RingHash)
}

/// The `hash_policy` of a route action that leads to clusters with this load balancer.
pub(crate) fn hash_policies(balancer: Option<&LoadBalancer>) -> Vec<route_action::HashPolicy> {
    let policies = balancer.filter(|balancer| is_hash_based(balancer)).map(|balancer| items(&balancer.hash_policies));
    policies.unwrap_or_default().iter().map(hash_policy).collect()
}

fn hash_policy(policy: &HashPolicy) -> route_action::HashPolicy {
    let name = policy.field_value.to_string();
    let specifier = match &policy.field {
        _ if policy.source_ip => PolicySpecifier::ConnectionProperties(ConnectionProperties { source_ip: true }),
        HashField::Header => PolicySpecifier::Header(Header { header_name: name, ..Default::default() }),
        HashField::QueryParameter => PolicySpecifier::QueryParameter(QueryParameter { name }),
        HashField::Cookie => {
            let config = policy.cookie_config.clone().unwrap_or_default();
            // A TTL of zero makes Envoy set a session cookie; without a TTL it sets no cookie.
            let ttl = if config.session { Some(Duration::default()) } else { nonzero_duration(config.ttl) };
            PolicySpecifier::Cookie(Cookie { name, ttl, path: config.path.to_string(), ..Default::default() })
        }
        // Validation leaves this policy out, and reports it.
        _ => return route_action::HashPolicy::default(),
    };
    route_action::HashPolicy { terminal: policy.terminal, policy_specifier: Some(specifier) }
}
