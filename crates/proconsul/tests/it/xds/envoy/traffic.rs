//! Requests through sidecars and gateways.
use std::{io::Read, net::TcpStream, sync::Arc};

use rustls::{ClientConfig, ClientConnection, RootCertStore, crypto::aws_lc_rs::default_provider};
use serde_json::{Value, json};

use super::{Envoy, Server, application, register, responds, server};
use crate::support::{PROMPTLY, ReservedPort};

pub(super) fn http_server() -> Server {
    let server = server();
    server.write_entry(json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}));
    server
}

pub(super) fn upstream(name: &str, port: &ReservedPort) -> Value {
    json!({"DestinationName": name, "LocalBindPort": port.address.port()})
}

/// Starts a sidecar whose clusters stay warming for as long as they lack endpoints.
pub(super) fn sidecar(server: &Server, service: &str, upstreams: &[Value]) -> Envoy {
    let proxy = json!({
        "DestinationServiceName": service,
        "LocalServicePort": application(200),
        "Upstreams": upstreams,
        "Config": {"xds_fetch_timeout_ms": 0},
    });
    Envoy::start(server, &format!("{service}-proxy"), "connect-proxy", proxy)
}

#[test]
#[ignore = "needs Envoy"]
fn a_denial_arrives_despite_a_faulty_upstream() {
    let server = http_server();
    let [to_web, to_api] = [(); 2].map(|()| ReservedPort::new());
    let web = sidecar(&server, "web", &[upstream("api", &to_api)]);
    let _caller = sidecar(&server, "caller", &[upstream("web", &to_web)]);
    responds(to_web.address, 200);
    let denial_arrives = || {
        for (source, status) in [("caller", 403), ("other", 200)] {
            server.deny(source, "web");
            responds(to_web.address, status);
        }
    };

    let balancer = json!({"Policy": "least_request", "LeastRequestConfig": {"ChoiceCount": 1}});
    server.write_entry(json!({"Kind": "service-resolver", "Name": "api", "LoadBalancer": balancer}));
    server.explains("web-proxy", "ChoiceCount");
    denial_arrives();

    let proxy = json!({"DestinationServiceName": "api"});
    register(
        &server,
        json!({"Service": "api-proxy", "Kind": "connect-proxy", "Address": "localhost", "Port": 1, "Proxy": proxy}),
    );
    server.explains("web-proxy", "must be an IP address");
    denial_arrives();
    assert!(server.stream_in_state("web-proxy", "synced").last_nack.is_none());

    // Only Envoy knows that this command does not exist.
    let destination = json!({"RequestHeaders": {"Set": {"a": "%UPSTREAM_NO_SUCH%"}}});
    server.write_entry(json!({"Kind": "service-router", "Name": "api", "Routes": [{"Destination": destination}]}));
    server.stream_in_state("web-proxy", "rejected");
    denial_arrives();

    server.write_entry(json!({"Kind": "service-resolver", "Name": "api", "Redirect": {"Datacenter": "absent"}}));
    web.shows("/config_dump?resource=dynamic_warming_clusters", "api.default.absent");
    denial_arrives();
}

#[test]
#[ignore = "needs Envoy"]
fn updates_go_on_after_a_cluster_was_dropped_while_it_warmed() {
    let server = http_server();
    let to_web = ReservedPort::new();
    let caller = sidecar(&server, "caller", &[upstream("web", &to_web)]);
    responds(to_web.address, 503);
    server.write_entry(json!({"Kind": "service-resolver", "Name": "web", "Redirect": {"Datacenter": "absent"}}));
    caller.shows("/config_dump?resource=dynamic_warming_clusters", "web.default.absent");
    server.write_entry(json!({"Kind": "service-resolver", "Name": "web", "Redirect": {"Service": "api"}}));
    caller.shows("/config_dump?resource=dynamic_route_configs", "api.default.dc1");
}

#[test]
#[ignore = "needs Envoy"]
fn a_denial_arrives_although_envoy_rejects_the_inbound_listener() {
    let server = http_server();
    let to_web = ReservedPort::new();
    let _web = sidecar(&server, "web", &[]);
    let _caller = sidecar(&server, "caller", &[upstream("web", &to_web)]);
    responds(to_web.address, 200);
    let logs = json!({"Enabled": true, "Type": "file", "Path": "missing/access.log"});
    let script = json!({"ProxyType": "connect-proxy", "Listener": "inbound", "Script": "this is not Lua"});
    for (key, value) in
        [("AccessLogs", logs), ("EnvoyExtensions", json!([{"Name": "builtin/lua", "Arguments": script}]))]
    {
        let mut defaults = json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}});
        server.write_entry(defaults.clone());
        server.stream_in_state("web-proxy", "synced");
        defaults[key] = value;
        server.write_entry(defaults);
        server.stream_in_state("web-proxy", "rejected");
        for (source, status) in [("caller", 403), ("other", 200)] {
            server.deny(source, "web");
            responds(to_web.address, status);
        }
    }
}

#[test]
#[ignore = "needs Envoy"]
fn a_sidecar_that_reconnects_with_untranslatable_settings_admits_nobody_and_still_calls_its_upstreams() {
    let server = http_server();
    let [to_web, to_api] = [(); 2].map(|()| ReservedPort::new());
    let _api = sidecar(&server, "api", &[]);
    let web = sidecar(&server, "web", &[upstream("api", &to_api)]);
    let _caller = sidecar(&server, "caller", &[upstream("web", &to_web)]);
    responds(to_web.address, 200);
    let extend = |extensions: Value| {
        server.write_entry(json!({"Kind": "service-defaults", "Name": "web", "EnvoyExtensions": extensions}));
    };
    // The entry is valid, but the authorization service is not an upstream of the proxy.
    let arguments = json!({"Config": {"GrpcService": {"Target": {"Service": {"Name": "missing"}}}}});
    extend(json!([{"Name": "builtin/ext-authz", "Required": true, "Arguments": arguments}]));
    server.close_connection(&server.stream_in_state("web-proxy", "stale").peer);

    server.deny("caller", "web");
    web.shows("/stats?filter=listener_removed", "listener_removed: 1");
    responds(to_web.address, 503);
    responds(to_api.address, 200);

    extend(json!([]));
    responds(to_web.address, 403);
}

#[test]
#[ignore = "needs Envoy"]
fn a_terminating_gateway_follows_links_and_moves_also_while_its_listener_is_rejected() {
    let server = http_server();
    server.write_entry(json!({"Kind": "mesh", "ValidateClusters": true}));
    let place = |name: &str, host: &str, status: u16| {
        register(&server, json!({"Service": name, "Address": host, "Port": application(status)}));
    };
    let link = |services: Value| {
        server.write_entry(json!({"Kind": "terminating-gateway", "Name": "gate", "Services": services}))
    };
    place("one", "127.0.0.1", 200);
    place("two", "127.0.0.1", 201);
    link(json!([{"Name": "one"}]));
    let [to_one, to_two] = [(); 2].map(|()| ReservedPort::new());
    let gateway = Envoy::start(&server, "gate", "terminating-gateway", json!({}));
    let _caller = sidecar(&server, "caller", &[upstream("one", &to_one), upstream("two", &to_two)]);
    responds(to_one.address, 200);

    link(json!([{"Name": "one"}, {"Name": "two"}]));
    responds(to_two.address, 201);

    let logs = json!({"Enabled": true, "Type": "file", "Path": "missing/access.log"});
    server.write_entry(
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}, "AccessLogs": logs}),
    );
    server.stream_in_state("gate", "rejected");
    place("one", "localhost", 202);
    responds(to_one.address, 202);
    gateway.has_met_no_deprecated_field(&server);
}

#[test]
#[ignore = "needs Envoy"]
fn extensions_work_without_deprecated_fields() {
    let server = http_server();
    let target = |port: u16| json!({"URI": format!("127.0.0.1:{port}")});
    let service =
        json!({"Target": target(application(418)), "AuthorizationRequest": {"AllowedHeaders": [{"Exact": "a"}]}});
    let collector = ReservedPort::new();
    let logging =
        json!({"GrpcService": {"Target": target(collector.address.port())}, "RetryPolicy": {"NumRetries": 2}});
    let extensions = json!([
        {"Name": "builtin/ext-authz", "Required": true, "Arguments": {"Config": {"HttpService": service}}},
        {"Name": "builtin/otel-access-logging", "Required": true, "Arguments": {"ListenerType": "inbound", "Config": logging}},
    ]);
    server.write_entry(json!({"Kind": "service-defaults", "Name": "web", "EnvoyExtensions": extensions}));
    let to_web = ReservedPort::new();
    let web = sidecar(&server, "web", &[]);
    let _caller = sidecar(&server, "caller", &[upstream("web", &to_web)]);
    responds(to_web.address, 418);
    web.shows("/config_dump", "envoy.access_loggers.open_telemetry");
    web.has_met_no_deprecated_field(&server);
}

#[test]
#[ignore = "needs Envoy"]
fn no_sni_reaches_a_static_cluster_through_a_gateway() {
    let server = server();
    let versions =
        ClientConfig::builder_with_provider(Arc::new(default_provider())).with_safe_default_protocol_versions();
    let config = Arc::new(versions.unwrap().with_root_certificates(RootCertStore::empty()).with_no_client_auth());
    for kind in ["terminating-gateway", "mesh-gateway"] {
        let metrics = ReservedPort::new();
        let gateway =
            Envoy::start(&server, kind, kind, json!({"Config": {"envoy_prometheus_bind_addr": metrics.address}}));
        gateway.shows("/listeners", &gateway.public.address.to_string());
        gateway.shows("/ready", "LIVE");
        for name in ["local_agent", "self_admin"] {
            gateway.shows("/clusters", name);
            let mut tcp = crate::support::eventually("it listens", || TcpStream::connect(gateway.public.address));
            tcp.set_read_timeout(Some(PROMPTLY)).unwrap();
            ClientConnection::new(Arc::clone(&config), name.try_into().unwrap()).unwrap().write_tls(&mut tcp).unwrap();
            assert_eq!(tcp.read(&mut [0]).unwrap_or(0), 0, "{name} responds through the {kind}");
        }
        gateway.shows("/stats?filter=no_route", "downstream_cx_no_route: 2");
    }
}
