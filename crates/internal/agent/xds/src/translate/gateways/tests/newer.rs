//! The fields of Consul 1.22 to 2.1.
use std::sync::Arc;

use proconsul_envoy::{
    core::{config_source::ConfigSourceSpecifier, transport_socket},
    hcm::{HttpConnectionManager, http_connection_manager::ServerHeaderTransformation},
    listener::{FilterChain, filter::ConfigType},
    route::route::Action,
    tls::{DownstreamTlsContext, UpstreamTlsContext},
    unpack,
};
use proconsul_msgpack::{from_slice, to_vec};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{chain, snapshot, translated};
use crate::{
    needs::{
        Kind, Snapshot, UpstreamId,
        gateways::{ApiGateway, ApiListener},
    },
    translate::{Warnings, clusters::outlier_detection, settings::UpstreamSettings},
};

fn wire<T: DeserializeOwned>(fields: &Value) -> T {
    from_slice(&to_vec(fields).unwrap()).unwrap()
}

/// A gateway with one listener, whose routes lead to `shop`.
fn gateway(listener: &Value, routes: &[Value], change: impl FnOnce(&mut ApiGateway)) -> Snapshot {
    let http_routes = routes.iter().map(wire).collect();
    let bound =
        ApiListener { listener: wire(listener), http_routes, services: vec!["shop".into()], ..Default::default() };
    let mut needs = ApiGateway { listeners: vec![bound], ..ApiGateway::default() };
    needs.upstreams.chains.insert(UpstreamId::service("shop".into()), chain(&["shop"]));
    change(&mut needs);
    snapshot(Kind::ApiGateway(Arc::new(needs)))
}

fn route(hosts: &[&str], sds: &Value) -> Value {
    json!({"Hostnames": hosts, "Rules": [{"Services": [{"Name": "shop", "TLS": {"SDS": sds}}]}]})
}

fn manager(chain: &FilterChain) -> HttpConnectionManager {
    let Some(ConfigType::TypedConfig(config)) = &chain.filters[0].config_type else { panic!("no filter") };
    unpack(config).unwrap()
}

/// Describes each filter chain by its SNIs and its certificate.
fn certificates(snapshot: &Snapshot) -> String {
    let describe = |chain: &FilterChain| {
        let names = chain.filter_chain_match.clone().unwrap_or_default().server_names.join(",");
        let Some(transport_socket::ConfigType::TypedConfig(config)) =
            chain.transport_socket.clone().unwrap_or_default().config_type
        else {
            return "plaintext".to_owned();
        };
        let common = unpack::<DownstreamTlsContext>(&config).unwrap().common_tls_context.unwrap();
        let from_server = common.tls_certificate_sds_secret_configs.iter().find(|secret| {
            let source = secret.sds_config.as_ref().and_then(|it| it.config_source_specifier.as_ref());
            matches!(source, Some(ConfigSourceSpecifier::ApiConfigSource(_)))
        });
        format!("{names}={}", from_server.map_or("leaf", |secret| &secret.name))
    };
    translated(snapshot).listeners.iter().flat_map(|it| &it.filter_chains).map(describe).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_listener_takes_its_certificate_from_itself_or_the_gateway() {
    let (own, both) = (json!({"CertResource": "own"}), json!({"ClusterName": "vault", "CertResource": "shared"}));
    for (inherited, sds, expected) in [
        (json!({}), &Value::Null, "plaintext"),
        (json!({"TLSMinVersion": "TLSv1_2"}), &Value::Null, "plaintext"),
        (json!({"Enabled": true}), &Value::Null, "=leaf"),
        (json!({"Enabled": true, "SDS": both}), &Value::Null, "=shared"),
        (json!({"SDS": both}), &own, "=own"),
    ] {
        let listener = json!({"Protocol": "http", "TLS": {"SDS": sds}});
        let snapshot = gateway(&listener, &[route(&[], &Value::Null)], |needs| needs.tls = wire(&inherited));
        assert_eq!(certificates(&snapshot), expected, "{inherited}");
    }
}

#[test]
fn a_route_has_its_certificate_for_its_hosts_or_is_left_out() {
    let with_sds = json!({"Protocol": "http", "TLS": {"SDS": {"ClusterName": "vault", "CertResource": "all"}}});
    let (one, two) = (json!({"CertResource": "one"}), json!({"ClusterName": "vault", "CertResource": "two"}));
    let routes = [route(&["a", "b"], &one), route(&["B", "c"], &two), route(&[], &two), route(&["d"], &two)];
    let with_leaf = json!({"Protocol": "http", "TLS": {"MinVersion": "TLSv1_2"}});
    for (listener, expected, hosts) in [
        (with_sds, "a,b=one d=two =all", 3),
        (with_leaf, "b,c,d=two =leaf", 3),
        (json!({"Protocol": "http"}), "plaintext", 0),
    ] {
        let snapshot = gateway(&listener, &routes, |_| {});
        assert_eq!(
            (certificates(&snapshot).as_str(), translated(&snapshot).routes[0].virtual_hosts.len()),
            (expected, hosts)
        );
    }
    for (sds, expected) in [(two, "=two"), (one, "")] {
        let change = |needs: &mut ApiGateway| needs.listeners[0].tcp_certificate = Some(wire(&sds));
        assert_eq!(certificates(&gateway(&json!({"Protocol": "tcp"}), &[], change)), expected);
    }
}

#[test]
fn a_grpc_listener_speaks_http2_and_inverts_a_header() {
    let headers = json!([{"Name": "a", "Match": "present", "Invert": true}, {"Name": "b", "Match": "present"}]);
    let route = json!({"Rules": [{"Matches": [{"Headers": headers}], "Services": [{"Name": "shop"}]}]});
    let out = translated(&gateway(&json!({"Protocol": "grpc"}), &[route], |_| {}));
    assert!(manager(&out.listeners[0].filter_chains[0]).http2_protocol_options.is_some());
    let headers = &out.routes[0].virtual_hosts[0].routes[0].r#match.as_ref().unwrap().headers;
    assert_eq!(headers.iter().map(|header| header.invert_match).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn a_services_limits_replace_the_defaults_one_by_one() {
    let check = json!({"Consecutive5xx": 9, "ConsecutiveGatewayFailure": 2});
    let defaults = json!({"MaxConnections": 1, "MaxPendingRequests": 2, "PassiveHealthCheck": check});
    let own = json!({"MaxConnections": 3, "PassiveHealthCheck": {"MaxFailures": 4}});
    let out = translated(&gateway(&json!({"Protocol": "tcp"}), &[], |needs| {
        needs.defaults = Some(wire(&defaults));
        needs.limits.insert("shop".into(), wire(&own));
    }));
    let limits = &out.clusters[0].circuit_breakers.as_ref().unwrap().thresholds[0];
    assert_eq!((limits.max_connections, limits.max_pending_requests, limits.max_requests), (Some(3), Some(2), None));
    let detection = out.clusters[0].outlier_detection.as_ref().unwrap();
    assert_eq!((detection.consecutive_5xx, detection.consecutive_gateway_failure), (Some(4), Some(2)));
}

#[test]
fn an_upstreams_passive_health_check_has_the_newer_thresholds() {
    let check = json!({"MaxFailures": 1, "Consecutive5xx": 2, "consecutive_gateway_failure": 3, "EnforcingConsecutiveGatewayFailure": 4});
    for config in [json!({"passive_health_check": check}), json!({"limits": {"PassiveHealthCheck": check}})] {
        let settings = UpstreamSettings::read(&wire(&config), &Warnings::default());
        let it = outlier_detection(settings.passive_health_check.as_ref());
        assert_eq!(
            [it.consecutive_5xx, it.consecutive_gateway_failure, it.enforcing_consecutive_gateway_failure],
            [2, 3, 4].map(Some)
        );
    }
}

#[test]
fn the_server_header_is_renamed_or_suppressed_and_request_headers_are_limited() {
    for (config, own_kb, name, is_suppressed, kb) in [
        (json!({"envoy_server_header_name": "front", "max_request_headers_kb": 96}), 0, "front", false, Some(96)),
        (json!({"envoy_server_header_name": "a\nb", "max_request_headers_kb": 96}), 2, "", false, Some(2)),
        (json!({"envoy_server_header_name": "front", "envoy_suppress_envoy_headers": true}), 9000, "", true, None),
    ] {
        let listener = json!({"Protocol": "http", "MaxRequestHeadersKB": own_kb});
        let mut snapshot = gateway(&listener, &[route(&[], &Value::Null)], |_| {});
        Arc::make_mut(&mut snapshot.proxy).config = wire(&config);
        let out = translated(&snapshot);
        let manager = manager(&out.listeners[0].filter_chains[0]);
        assert_eq!((manager.server_name.as_str(), manager.max_request_headers_kb), (name, kb));
        assert_eq!(manager.server_header_transformation() == ServerHeaderTransformation::PassThrough, is_suppressed);
        assert_eq!(out.routes[0].response_headers_to_remove == ["server"], is_suppressed);
    }
}

#[test]
fn clusters_get_the_outgoing_curves_that_envoy_knows() {
    let mut snapshot = gateway(&json!({"Protocol": "tcp"}), &[], |_| {});
    snapshot.mesh = Some(wire(&json!({"TLS": {"Outgoing": {"ECDHCurves": ["P-384", "P-1", "X25519", "P-384"]}}})));
    let socket = translated(&snapshot).clusters.remove(0).transport_socket.unwrap();
    let Some(transport_socket::ConfigType::TypedConfig(config)) = socket.config_type else { panic!("no TLS") };
    let common = unpack::<UpstreamTlsContext>(&config).unwrap().common_tls_context.unwrap();
    assert_eq!(common.tls_params.unwrap().ecdh_curves, ["P-384", "X25519"]);
}

/// Returns for each route whether it denies, after a check that the warnings name `guard`.
#[track_caller]
fn denials(snapshot: &Snapshot, guard: &str) -> Vec<bool> {
    let warnings = crate::translate::translate(snapshot).unwrap().warnings;
    assert!(warnings.iter().any(|it| it.contains(guard) && it.contains("is denied")), "{warnings:?}");
    let routes = translated(snapshot).routes.into_iter().flat_map(|it| it.virtual_hosts).flat_map(|host| host.routes);
    routes.map(|route| matches!(route.action, Some(Action::DirectResponse(it)) if it.status == 403)).collect()
}

#[test]
fn a_stored_guard_of_a_rule_denies_only_the_requests_of_that_rule() {
    let rule = json!({
        "Matches": [{"Path": {"Match": "prefix", "Value": "/admin"}}],
        "Services": [{"Name": "shop", "Filters": {"ExtProc": [{"Mode": "override"}]}}],
    });
    let snapshot = gateway(&json!({"Protocol": "http"}), &[route(&[], &Value::Null), json!({"Rules": [rule]})], |_| {});
    assert_eq!(denials(&snapshot, "Rules[0].Services[0].Filters.ExtProc"), [true, false]);
    assert_eq!(manager(&translated(&snapshot).listeners[0].filter_chains[0]).normalize_path, Some(true));
}

#[test]
fn a_stored_guard_of_a_gateway_or_listener_denies_requests_and_connections() {
    let routes = [route(&["a", "b"], &Value::Null)];
    for (protocol, expected) in [("http", &[true][..]), ("tcp", &[])] {
        let plain = json!({"Protocol": protocol});
        let with_jwt = json!({"Protocol": protocol, "Default": {"JWT": {"Providers": [{"Name": "sso"}]}}});
        let mut extended = gateway(&plain, &routes, |_| {});
        Arc::make_mut(&mut extended.proxy).envoy_extensions =
            wire(&json!([{"Name": "builtin/ext-authz", "Required": true, "Arguments": {"ProxyType": "api-gateway"}}]));
        for (snapshot, guard) in [
            (gateway(&plain, &routes, |needs| needs.guard = Some("ExtAuthz".into())), "ExtAuthz"),
            (gateway(&with_jwt, &routes, |_| {}), "Default.JWT"),
            (extended, "builtin/ext-authz"),
        ] {
            assert_eq!(denials(&snapshot, guard), expected);
            assert_eq!(translated(&snapshot).listeners.is_empty(), protocol == "tcp");
        }
    }
}
