//! `builtin/ext-authz`: an external service decides on each request or connection.
use proconsul_entries::extensions::callouts::{Authorization, AuthorizationConfig, HttpService, Matcher, Matchers};
use proconsul_envoy::{
    core::ApiVersion,
    http_filters::ext_authz::v3::{
        self as http, AuthorizationRequest, AuthorizationResponse, BufferSettings, ext_authz::Services,
    },
    matcher::{ListStringMatcher, StringMatcher, string_matcher::MatchPattern},
    network_filters::ext_authz::v3 as network,
    pack,
    types::HttpStatus,
};
use prost_types::Duration;

use super::{
    Faults, Scope,
    callout::{Callout, header_values},
    filters::{NewFilter, Placement},
};
use crate::translate::{
    Messages,
    deprecated::gets_successors,
    listeners::network_filter,
    proxying::http_filter,
    values::{folding_matcher, http_uri, items, non_empty, regex, strings},
};

/// Time limit of an HTTP service whose `Target` has no `Timeout`. Envoy rejects the listener without one.
const HTTP_TIMEOUT: Duration = Duration { seconds: 1, nanos: 0 };

/// Inserts the filter. Unless the extension is `required`, traffic passes while the service cannot be reached.
pub(super) fn apply(
    scope: &Scope<'_>,
    arguments: &Authorization,
    required: bool,
    messages: &mut Messages,
) -> Result<(), Faults> {
    let Authorization { listener_type, insert_options, config, .. } = arguments;
    let of_grpc = config.grpc_service.as_ref().and_then(|service| service.target.as_ref());
    let of_http = config.http_service.as_ref().and_then(|service| service.target.as_ref());
    let target = of_grpc.or(of_http).ok_or_else(|| vec!["the extension has no Target".to_owned()])?;
    let callout = Callout { target, local_cluster: "local_ext_authz" };
    callout.add_cluster(of_grpc.is_some(), &mut messages.clusters);
    let filter = match scope.protocol.is_http() {
        true => for_requests(scope, config, &callout, required),
        false => for_connections(scope, config, &callout, required),
    };
    let (location, filter_name) = (insert_options.location.to_str_lossy(), insert_options.filter_name.to_str_lossy());
    let placement = Placement { location: &location, filter_name: &filter_name };
    scope.insert(&mut messages.listeners, *listener_type != "outbound", filter, placement)
}

fn for_connections(
    scope: &Scope<'_>,
    config: &AuthorizationConfig,
    callout: &Callout<'_>,
    required: bool,
) -> Result<NewFilter, String> {
    let service = config.grpc_service.as_ref().ok_or("a TCP service needs a GrpcService, not an HttpService")?;
    let filter = network::ExtAuthz {
        grpc_service: Some(callout.grpc_service(scope, service)?),
        stat_prefix: stat_prefix(config),
        transport_api_version: ApiVersion::V3.into(),
        failure_mode_allow: !required,
        include_peer_certificate: config.include_peer_certificate,
        ..Default::default()
    };
    Ok(NewFilter::Network(network_filter("envoy.filters.network.ext_authz", pack(&filter))))
}

fn for_requests(
    scope: &Scope<'_>,
    config: &AuthorizationConfig,
    callout: &Callout<'_>,
    required: bool,
) -> Result<NewFilter, String> {
    let mut services = match (&config.grpc_service, &config.http_service) {
        (Some(service), _) => Some(Services::GrpcService(callout.grpc_service(scope, service)?)),
        (None, Some(service)) => Some(Services::HttpService(http_service(scope, service, callout)?)),
        (None, None) => None,
    };
    let allowed_headers = match &mut services {
        Some(Services::HttpService(service)) if gets_successors(scope.envoy_version) => {
            service.authorization_request.as_mut().and_then(|request| request.allowed_headers.take())
        }
        _ => None,
    };
    let body = &config.with_request_body;
    let sends_body =
        body.max_request_bytes.is_some() || body.allow_partial_message.is_some() || body.pack_as_bytes.is_some();
    let mut metadata_context_namespaces = strings(&config.metadata_context_namespaces);
    // That namespace has the identity of the caller.
    metadata_context_namespaces.push("consul".into());
    let filter = http::ExtAuthz {
        services,
        allowed_headers,
        stat_prefix: stat_prefix(config),
        transport_api_version: ApiVersion::V3.into(),
        failure_mode_allow: !required,
        with_request_body: sends_body.then(|| BufferSettings {
            max_request_bytes: u32::try_from(body.max_request_bytes.unwrap_or(0).max(0)).unwrap_or(u32::MAX),
            allow_partial_message: body.allow_partial_message.unwrap_or(false),
            pack_as_bytes: body.pack_as_bytes.unwrap_or(false),
        }),
        metadata_context_namespaces,
        bootstrap_metadata_labels_key: config.bootstrap_metadata_labels_key.to_string(),
        clear_route_cache: config.clear_route_cache,
        include_peer_certificate: config.include_peer_certificate,
        status_on_error: config.status_on_error.and_then(|code| Some(HttpStatus { code: code.try_into().ok()? })),
        ..Default::default()
    };
    Ok(NewFilter::Http(http_filter("envoy.filters.http.ext_authz", pack(&filter))))
}

fn http_service(scope: &Scope<'_>, service: &HttpService, callout: &Callout<'_>) -> Result<http::HttpService, String> {
    let cluster = callout.cluster_name(scope)?;
    let request = AuthorizationRequest {
        allowed_headers: matchers(&service.authorization_request.allowed_headers),
        headers_to_add: header_values(&service.authorization_request.headers_to_add),
    };
    Ok(http::HttpService {
        // Envoy requires a URI here, and does not use it.
        server_uri: Some(http_uri(cluster.clone(), cluster, Some(callout.timeout().unwrap_or(HTTP_TIMEOUT)))),
        path_prefix: service.path_prefix.to_string(),
        authorization_request: (request != AuthorizationRequest::default()).then_some(request),
        authorization_response: service.authorization_response.as_ref().map(|response| AuthorizationResponse {
            allowed_upstream_headers: matchers(&response.allowed_upstream_headers),
            allowed_upstream_headers_to_append: matchers(&response.allowed_upstream_headers_to_append),
            allowed_client_headers: matchers(&response.allowed_client_headers),
            allowed_client_headers_on_success: matchers(&response.allowed_client_headers_on_success),
            dynamic_metadata_from_headers: matchers(&response.dynamic_metadata_from_headers),
        }),
        ..Default::default()
    })
}

fn stat_prefix(config: &AuthorizationConfig) -> String {
    non_empty(&config.stat_prefix).unwrap_or_else(|| "response".into())
}

fn matchers(list: &Matchers) -> Option<ListStringMatcher> {
    let patterns: Vec<_> = items(list).iter().flatten().filter_map(matcher).collect();
    (!patterns.is_empty()).then_some(ListStringMatcher { patterns })
}

fn matcher(matcher: &Matcher) -> Option<StringMatcher> {
    let pattern = (non_empty(&matcher.contains).map(MatchPattern::Contains))
        .or_else(|| non_empty(&matcher.exact).map(MatchPattern::Exact))
        .or_else(|| non_empty(&matcher.prefix).map(MatchPattern::Prefix))
        .or_else(|| non_empty(&matcher.safe_regex).map(regex).map(MatchPattern::SafeRegex))
        .or_else(|| non_empty(&matcher.suffix).map(MatchPattern::Suffix))?;
    Some(folding_matcher(pattern, matcher.ignore_case))
}
