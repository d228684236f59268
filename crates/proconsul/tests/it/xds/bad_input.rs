//! Faulty proxies, registrations and entries. Each harms only its own proxy, which keeps its last good configuration.
use proconsul_envoy::discovery::DeltaDiscoveryRequest;
use proconsul_xds::ResourceType::{self, Cluster, Endpoints, Listener};
use prost_reflect::prost::Message;
use serde_json::{Value, json};
use tonic::Code;

use super::{
    proxy::{Connection, Proxy, node, request},
    server::{NODE, Server},
};
use crate::support::until;

const DELTA: &str = "DeltaAggregatedResources";

#[test]
fn faulty_proxies_do_not_disturb_another_proxy_of_their_service() {
    let server = Server::start(&Value::Null);
    let [mut good, mut silent, mut refusing, mut unknown, mut storming, mut garbled] =
        ["good", "silent", "refusing", "unknown", "storming", "garbled"].map(|id| {
            server.register(id, "web", json!({}));
            Proxy::configured(&server, id)
        });
    refusing.rejects.extend(ResourceType::ALL);

    let type_url = "type.googleapis.com/envoy.service.runtime.v3.Runtime".into();
    unknown.stream().send(&DeltaDiscoveryRequest { type_url, ..Default::default() }.encode_to_vec());
    garbled.stream().send(b"\x0a\xff\xff\xff");
    assert_eq!(garbled.run_to_end().code(), Code::Internal);
    for round in 0..50 {
        let resource_names_subscribe = (0..100).map(|name| format!("{round}-{name:01000}")).collect();
        storming
            .stream()
            .send(&DeltaDiscoveryRequest { resource_names_subscribe, ..request(Endpoints) }.encode_to_vec());
    }
    let status = storming.run_to_end();
    assert!(status.code() == Code::InvalidArgument && status.message().contains("names of endpoints"), "{status}");

    for source in ["first", "second", "third"] {
        server.deny(source, "web");
        good.run_until_held(Listener, source);
        unknown.run_until_held(Listener, source);
        server.stream_in_state("silent", "sending");
    }
    refusing
        .run_until("a NACK", |_| server.proxies().open.iter().any(|it| it.id == "refusing" && it.state == "rejected"));
    assert!(!refusing.held(Listener).to_string().contains("first"));

    // The silent proxy was sent one response. Its ACK is followed by the latest version.
    for source in ["first", "third"] {
        let response = silent.stream().receive().unwrap();
        silent.take(&response);
        assert!(silent.held(Listener).to_string().contains(source), "{source}");
    }
}

#[test]
fn a_proxy_keeps_its_configuration_while_its_registration_is_gone_or_cannot_be_translated() {
    let server = Server::start(&Value::Null);
    let [mut faulty, mut other] = ["web", "db"].map(|service| {
        server.register(service, service, json!({}));
        Proxy::configured(&server, service)
    });
    let extend = |extensions: Value| {
        server.write_entry(json!({"Kind": "service-defaults", "Name": "web", "EnvoyExtensions": extensions}));
    };
    // The entry is valid, but the authorization service is not an upstream of the proxy.
    let arguments = json!({"Config": {"GrpcService": {"Target": {"Service": {"Name": "missing"}}}}});
    let failing = json!([{"Name": "builtin/ext-authz", "Required": true, "Arguments": arguments}]);
    let invalid = json!({"Config": {"envoy_public_listener_json": "{\"@type\": 1"}});
    let faults: [(&dyn Fn(), &str); 3] = [
        (
            &|| drop(server.call("Catalog.Deregister", &json!({"Node": NODE, "ServiceID": "web"}))),
            "no service with this ID",
        ),
        (&|| server.register("web", "web", invalid.clone()), "envoy_public_listener_json"),
        (&|| extend(failing.clone()), "builtin/ext-authz"),
    ];
    for (round, (fault, cause)) in faults.into_iter().enumerate() {
        faulty.touched.clear();
        fault();
        until(cause, || server.stream_in_state("web", "stale"), |stream| stream.cause.contains(cause));
        let source = format!("source-{round}");
        ["web", "db"].into_iter().for_each(|service| server.deny(&source, service));
        other.run_until_held(Listener, &source);
        if round == 0 {
            faulty.run_until("nothing", |_| true);
            assert!(faulty.touched.is_empty() && faulty.end.is_none(), "{cause}: {:?}", faulty.end);
        } else {
            // The denial reaches a registered proxy although its settings cannot be translated.
            faulty.run_until_held(Listener, &source);
        }

        extend(json!([]));
        server.register("web", "web", json!({}));
        faulty.run_until_held(Listener, &source);
    }
}

#[test]
fn a_new_route_that_envoy_would_reject_is_refused() {
    let server = Server::start(&Value::Null);
    let router =
        json!({"Kind": "service-router", "Name": "api", "Routes": [{"Match": {"HTTP": {"PathRegex": "/(a"}}}]});
    let refusal = server.try_call("ConfigEntry.Apply", &json!({"Entry": router})).unwrap_err();
    assert!(refusal.contains("Route[0] would be rejected by Envoy"), "{refusal}");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs time"]
fn an_upstream_that_is_too_large_or_cannot_be_translated_costs_only_itself() {
    let server = Server::start(&Value::Null);
    server.write_entry(json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}));
    // Splits that change headers may share their target.
    let splits = vec![json!({"Weight": 0.2, "RequestHeaders": {"Remove": ["a"]}}); 500];
    server.write_entry(json!({"Kind": "service-splitter", "Name": "api", "Splits": splits}));
    let routes = vec![json!({"Match": {"HTTP": {"PathExact": "/"}}}); 6000];
    let router = json!({"Kind": "service-router", "Name": "api", "Routes": routes});
    server.write_entry(router);
    let lambda = json!({"Name": "builtin/aws/lambda", "Required": true, "Arguments": {"ARN": "nonsense"}});
    server.write_entry(
        json!({"Kind": "service-defaults", "Name": "function", "Protocol": "http", "EnvoyExtensions": [lambda]}),
    );
    let upstreams = [("api", 5001), ("function", 5002), ("good", 5003)]
        .map(|(name, port)| json!({"DestinationName": name, "LocalBindPort": port}));
    server.register("web", "web", json!({"Upstreams": upstreams}));
    let mut proxy = Proxy::configured(&server, "web");
    server.explains("web", "routes times their splits exceed the limit of 32 MiB");
    server.explains("web", "gets no traffic");
    server.deny("caller", "web");
    proxy.run_until_held(Listener, "svc/caller");
    let listeners = proxy.held(Listener).to_string();
    assert!(listeners.contains("good:127.0.0.1:5003") && !listeners.contains("api:127.0.0.1:5001"));
    assert!(resident_kib(server.running.id()) < 512 << 10);
}

/// Resident memory of a process in KiB.
#[cfg(target_os = "linux")]
fn resident_kib(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB")).unwrap().trim().parse().unwrap()
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs time"]
fn nothing_is_held_after_ten_thousand_closed_streams() {
    const BATCH: usize = 100;
    let server = Server::start(&Value::Null);
    server.register("web", "web", json!({}));
    let first = |id: &str, envoy: &str| [request(Cluster).encode_to_vec(), node(id, NODE, envoy)].concat();
    let served = first("web", "1.34.1");
    let mut warm = 0;
    for batch in 0..10_000 / BATCH {
        let connection = Connection::open(server.address("grpc"));
        let streams: Vec<_> = (0..BATCH).map(|_| connection.stream(DELTA, "")).collect();
        for (at, stream) in streams.iter().enumerate() {
            match at % 10 {
                0 => stream.send(&first(&format!("unregistered-{batch}-{at}"), "1.34.1")),
                1..=3 => stream.send(&first(&format!("old-{batch}-{at}"), "1.30.9")),
                _ => stream.send(&served),
            }
        }
        for (at, stream) in streams.iter().enumerate().filter(|(at, _)| at % 10 > 0) {
            assert_eq!(stream.receive().is_ok(), at % 10 > 3);
        }
        // Half of the batches lose their connection, and the others close their streams first.
        if batch % 2 == 0 {
            drop(streams);
            until("the streams are closed", || server.proxies().open.len(), |open| *open == 0);
        }
        if batch == 20 {
            warm = resident_kib(server.running.id());
        }
    }
    let view = until("no stream is open", || server.proxies(), |view| view.open.is_empty());
    assert_eq!((view.counted, view.closed.len()), (0, proconsul_xds::stream::CLOSED_STREAMS_KEPT));
    for metric in ["xds_server_streams", "proxycfg_watches"] {
        until(metric, || server.metric(metric), |value| *value == 0.0);
    }
    let end = resident_kib(server.running.id());
    // A leak of one stream's state is several KiB.
    assert!(end < warm + 8000 * 2, "memory grew from {warm} KiB to {end} KiB");
}
