//! What recordings of Consul cannot show: version constraints, rollback, and whose extensions a proxy gets.
use proconsul_envoy::{
    access_loggers::open_telemetry::v3::OpenTelemetryAccessLogConfig,
    accesslog::access_log,
    cluster::cluster::{ClusterDiscoveryType, DiscoveryType, DnsLookupFamily},
    core::TransportSocket,
    envoy::extensions::wasm::v3::FailurePolicy,
    hcm::{HttpConnectionManager, http_filter::ConfigType},
    http_filters::{
        ext_authz::v3::{ExtAuthz, HttpService, ext_authz::Services},
        wasm::v3::Wasm,
    },
    listener::{FilterChain, Listener},
    pack, unpack,
};
use proconsul_msgpack::Value;
use prost_types::Any;

use super::*;
use crate::translate::{
    connection_manager_of,
    listeners::network_filter,
    proxying::{CONNECTION_MANAGER, http_filter},
    settings::Protocol,
};

static CART: GoStr = GoStr::from_static("cart");

fn map(pairs: &[(&str, Value)]) -> Value {
    Value::Map(pairs.iter().map(|(key, value)| ((*key).into(), value.clone())).collect())
}

fn extension(name: &str, required: bool, arguments: &[(&str, Value)]) -> EnvoyExtension {
    let arguments = Some(arguments.iter().map(|(key, value)| ((*key).into(), value.clone())).collect());
    EnvoyExtension { name: format!("builtin/{name}").into(), required, arguments, ..Default::default() }
}

fn lua(direction: &str) -> EnvoyExtension {
    extension("lua", true, &[("Listener", direction.into()), ("Script", "-- nothing".into())])
}

fn authorization(required: bool, direction: &str) -> EnvoyExtension {
    let config = map(&[("GrpcService", map(&[("Target", map(&[("URI", ":9191".into())]))]))]);
    extension("ext-authz", required, &[("ListenerType", direction.into()), ("Config", config)])
}

/// A sidecar with the HTTP listeners `own` and `cart`, and the TCP listener `db`.
fn messages() -> Messages {
    let router = http_filter("envoy.filters.http.router", Default::default());
    let manager = HttpConnectionManager { http_filters: vec![router], ..Default::default() };
    let listener = |name: &str, filter| {
        let transport_socket = Some(TransportSocket::default());
        let filter_chains = vec![FilterChain { filters: vec![filter], transport_socket, ..Default::default() }];
        Listener { name: name.into(), filter_chains, ..Default::default() }
    };
    let http = network_filter(CONNECTION_MANAGER, pack(&manager));
    let tcp = network_filter("envoy.filters.network.tcp_proxy", Default::default());
    Messages {
        listeners: vec![listener("own", http.clone()), listener("cart:1", http), listener("db:2", tcp)],
        ..Default::default()
    }
}

fn upstream<'a>(service: &'a GoStr, snis: &[&str], extensions: &'a [EnvoyExtension]) -> Upstream<'a> {
    let snis = || snis.iter().map(|sni| sni.to_string());
    Upstream {
        service,
        id: service.to_string(),
        primary_sni: service.to_string(),
        snis: snis().collect(),
        foreign_snis: snis().filter(|sni| *service != **sni).collect(),
        virtual_ip: None,
        last_hop: ServiceKind::ConnectProxy,
        extensions,
    }
}

fn sidecar(upstreams: Vec<Upstream<'_>>) -> Scope<'_> {
    Scope {
        kind: ServiceKind::ConnectProxy,
        protocol: Protocol::named(b"http"),
        protocol_name: "http",
        envoy_version: Some([1, 33, 2]),
        custom_public_listener: Some("own".into()),
        upstreams,
    }
}

/// Returns the numbers of HTTP filters in `own` and `cart`, of clusters, and of warnings.
fn applied(own: &[EnvoyExtension], of_cart: &[EnvoyExtension]) -> Result<[usize; 4], TranslateError> {
    let scope = sidecar(vec![upstream(&CART, &[], of_cart)]);
    let (mut messages, warnings) = (messages(), Warnings::default());
    scope.apply_all(&"shop".into(), own, &mut messages, &warnings)?;
    let filters = |at: usize| {
        connection_manager_of(&messages.listeners[at].filter_chains[0].filters[0]).unwrap().http_filters.len()
    };
    Ok([filters(0), filters(1), messages.clusters.len(), warnings.into_vec().len()])
}

#[test]
fn version_constraints_select_extensions() {
    for (envoy, consul, expected) in
        [(">= 1.33", "~> 1.21", [2, 1, 0, 0]), ("< 1.33", "", [1, 1, 0, 1]), ("", "> 1.21.4", [1, 1, 0, 1])]
    {
        let script = EnvoyExtension { envoy_version: envoy.into(), consul_version: consul.into(), ..lua("inbound") };
        assert_eq!(applied(&[script], &[]), Ok(expected), "{envoy} {consul}");
    }
}

#[test]
fn a_custom_public_listener_is_inbound_whatever_its_name() {
    assert_eq!(applied(&[authorization(true, "inbound")], &[]), Ok([2, 1, 1, 0]));
}

#[test]
fn an_extension_that_fails_halfway_leaves_nothing_behind() {
    // The filter fits the listener `cart`, but not the TCP listener `db`.
    assert_eq!(applied(&[authorization(false, "outbound"), lua("inbound")], &[]), Ok([2, 1, 0, 1]));
    let expected = "failed to patch xDS resources in the \"builtin/ext-authz\" extension: 1 error occurred:\n\t* error \
        patching listener filter chain \"db:2\": error patching filters: failed to get HTTP connection manager\n\n";
    assert_eq!(applied(&[authorization(true, "outbound")], &[]), Err(TranslateError::Extension(expected.into())));
}

#[test]
fn an_upstream_can_only_make_itself_a_lambda_function() {
    let lambda = [extension("aws/lambda", true, &[("ARN", "arn:aws:lambda:eu-west-1:1:function:f".into())])];
    assert_eq!(applied(&[], &[lua("inbound"), lua("outbound"), authorization(true, "inbound")]), Ok([1, 1, 0, 0]));
    assert_eq!(applied(&[], &lambda), Ok([1, 2, 0, 0]));
    assert_eq!(applied(&lambda, &[]), Ok([1, 1, 0, 0]));
}

#[test]
fn an_unknown_extension_fails_only_if_it_is_required() {
    assert_eq!(applied(&[extension("other", false, &[])], &[]), Ok([1, 1, 0, 1]));
    assert!(applied(&[extension("other", true, &[])], &[]).is_err());
}

#[test]
fn a_lambda_function_does_not_take_the_cluster_of_another_upstream() {
    let db = GoStr::from("db");
    let scope = sidecar(vec![upstream(&CART, &["cart", "db", "spare"], &[]), upstream(&db, &["db", "cart"], &[])]);
    let replaced = ["cart", "spare", "db", "other"].map(|cluster| scope.may_replace(&scope.upstreams[0], cluster));
    assert_eq!(replaced, [true, true, false, false]);
}

/// Returns the connection manager of the public listener, as this version of Envoy gets it.
fn public_manager(envoy_version: Option<[u32; 3]>, own: EnvoyExtension) -> HttpConnectionManager {
    let (scope, mut messages) = (Scope { envoy_version, ..sidecar(Vec::new()) }, messages());
    scope.apply_all(&"shop".into(), &[own], &mut messages, &Warnings::default()).unwrap();
    connection_manager_of(&messages.listeners[0].filter_chains[0].filters[0]).unwrap()
}

fn first_filter(manager: &HttpConnectionManager) -> &Any {
    let Some(ConfigType::TypedConfig(config)) = &manager.http_filters[0].config_type else { panic!() };
    config
}

fn http_authorizer(envoy_version: Option<[u32; 3]>, timeout: &str) -> (ExtAuthz, HttpService) {
    let target = map(&[("URI", ":9191".into()), ("Timeout", timeout.into())]);
    let request = map(&[("AllowedHeaders", Value::List(vec![map(&[("Exact", "x-user".into())])]))]);
    let config = map(&[("HttpService", map(&[("Target", target), ("AuthorizationRequest", request)]))]);
    let manager = public_manager(envoy_version, extension("ext-authz", true, &[("Config", config)]));
    let filter: ExtAuthz = unpack(first_filter(&manager)).unwrap();
    let Some(Services::HttpService(service)) = filter.services.clone() else { panic!() };
    (filter, service)
}

#[test]
fn an_http_authorizer_always_has_the_timeout_that_envoy_requires() {
    for (timeout, seconds) in [("", 1), ("3s", 3)] {
        let (_, service) = http_authorizer(None, timeout);
        assert_eq!(service.server_uri.unwrap().timeout.map(|it| it.seconds), Some(seconds));
    }
}

#[test]
fn newer_envoys_get_the_allowed_headers_in_the_filter() {
    for (version, in_filter) in [(None, false), (Some([1, 34, 9]), false), (Some([1, 35, 0]), true)] {
        let (filter, service) = http_authorizer(version, "1s");
        let in_service = service.authorization_request.and_then(|request| request.allowed_headers).is_some();
        assert_eq!((filter.allowed_headers.is_some(), in_service), (in_filter, !in_filter), "{version:?}");
    }
}

#[test]
fn newer_envoys_get_a_failure_policy_for_an_optional_plugin() {
    let code = map(&[("Code", map(&[("Local", map(&[("Filename", "plugin.wasm".into())]))]))]);
    let arguments =
        [("Protocol", "http".into()), ("ListenerType", "inbound".into()), ("PluginConfig", map(&[("VmConfig", code)]))];
    for (minor, required, expected) in [
        (34, false, (true, FailurePolicy::Unspecified)),
        (35, false, (false, FailurePolicy::FailOpen)),
        (35, true, (false, FailurePolicy::Unspecified)),
    ] {
        let manager = public_manager(Some([1, minor, 0]), extension("wasm", required, &arguments));
        let plugin = unpack::<Wasm>(first_filter(&manager)).unwrap().config.unwrap();
        assert_eq!((plugin.fail_open, plugin.failure_policy()), expected, "{minor} {required}");
    }
}

#[test]
fn newer_envoys_get_the_settings_of_a_logger_without_common_config() {
    let logger = |minor| {
        let service = map(&[("Target", map(&[("URI", ":4317".into())]))]);
        let config = map(&[("GrpcService", service), ("RetryPolicy", map(&[("NumRetries", Value::Int(3))]))]);
        let manager =
            public_manager(Some([1, minor, 0]), extension("otel-access-logging", true, &[("Config", config)]));
        let Some(access_log::ConfigType::TypedConfig(config)) = &manager.access_log[0].config_type else { panic!() };
        unpack::<OpenTelemetryAccessLogConfig>(config).unwrap()
    };
    let (old, new) = (logger(36), logger(37));
    assert!(old.grpc_service.is_none() && new.common_config.is_none());
    assert_eq!(old.common_config.unwrap().log_name, new.log_name);
    assert_eq!(new.grpc_service.unwrap().retry_policy.unwrap().num_retries, Some(3));
}

#[test]
fn a_target_on_localhost_is_dialled_in_both_address_families() {
    let mut messages = messages();
    let own = [authorization(false, "inbound")];
    sidecar(Vec::new()).apply_all(&"shop".into(), &own, &mut messages, &Warnings::default()).unwrap();
    let cluster = &messages.clusters[0];
    assert_eq!(cluster.cluster_discovery_type, Some(ClusterDiscoveryType::Type(DiscoveryType::LogicalDns.into())));
    assert_eq!(cluster.dns_lookup_family(), DnsLookupFamily::All);
}
