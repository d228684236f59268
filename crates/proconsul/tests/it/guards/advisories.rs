//! Consul's advisories, on the ways in other than the server port.
use std::{
    io::{Read, Write},
    net::TcpStream,
};

use serde_json::{Value, json};

use super::{Node, REGISTER, ROOT, external, rule, until};
use crate::support::PROMPTLY;

const DENIED: &str = "Permission denied";

fn with_sidecar(proxy: &Value) -> Value {
    json!({"Name": "web", "Port": 1, "Connect": {"SidecarService": {"Check": {"TTL": "1h"}, "Proxy": proxy}}})
}

#[test]
fn code_at_agent_needs_mesh_write() {
    let server = Node::server();
    let web = server.token(&[rule("service_prefix", "web", "write")]);
    let mesh = server.token(&[rule("service_prefix", "web", "write"), r#"mesh = "write""#.into()]);
    let central = json!({"envoy_tracing_json": "{}"});
    server.put(ROOT, "config", &json!({"Kind": "proxy-defaults", "Name": "global", "Config": central}));
    server.put(ROOT, "catalog/register", &external("Service", &json!({"Service": "web"})));
    for node in [&server, &server.client()] {
        let of_nomad = json!({"bind_address": "127.0.0.1", "bind_port": 2, "envoy_stats_tags": ["nomad.job=web"]});
        for config in [&of_nomad, &central] {
            node.put(&web, REGISTER, &with_sidecar(&json!({"Config": config})));
        }
        let upstream = json!({"DestinationName": "db", "LocalBindPort": 3, "Config": {"EnvoyListenerJSON": "{}"}});
        for mut proxy in [
            json!({"Config": {"envoy_public_listener_json": "{}"}}),
            json!({"Config": {"ENVOY_TRACING_JSON": "{ }"}}),
            json!({"Upstreams": [upstream]}),
        ] {
            proxy["DestinationServiceName"] = "web".into();
            let local = json!({"Name": "web-proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy});
            let stored = json!({"Service": "web-proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy});
            for (path, body) in [
                (REGISTER, with_sidecar(&proxy)),
                (REGISTER, local),
                ("catalog/register", external("Service", &stored)),
            ] {
                node.assert_refused(&web, path, &body, "mesh:write");
            }
            // A transaction over HTTP drops these fields.
            node.put(&web, "txn", &json!([{"Service": {"Verb": "set", "Node": "outside", "Service": stored}}]));
            assert!(!node.get(ROOT, "catalog/node/outside").text().to_lowercase().contains("json"));
            // Once it is registered, the code is no longer new, but for another service.
            node.put(&mesh, REGISTER, &with_sidecar(&proxy));
            node.put(&web, REGISTER, &with_sidecar(&proxy));
            proxy["DestinationServiceName"] = "web-2".into();
            node.assert_refused(&web, REGISTER, &with_sidecar(&proxy), "mesh:write");
        }
        for kind in ["mesh-gateway", "terminating-gateway", "ingress-gateway", "api-gateway"] {
            let gateway = |config| json!({"Name": "web-gate", "Kind": kind, "Port": 1, "Proxy": {"Config": config}});
            node.put(&web, REGISTER, &gateway(json!({"envoy_gateway_no_default_bind": true})));
            node.assert_refused(&web, REGISTER, &gateway(json!({"envoy_bootstrap_json_tpl": "{}"})), "mesh:write");
        }
        let upstreams = json!({"Defaults": {"EnvoyClusterJSON": "{}"}});
        let entry = json!({"Kind": "service-defaults", "Name": "web", "UpstreamConfig": upstreams});
        node.assert_refused(&web, "config", &entry, "mesh:write");
    }
}

#[test]
fn no_route_takes_over_a_record_of_another_owner() {
    const NODE_ID: &str = "abcdef00-0000-4000-8000-000000000001";
    let server = Node::server();
    let web = server.token(&[rule("service", "web", "write"), rule("node", "mine", "write")]);
    let check = |owner: &str| json!({"Node": "outside", "CheckID": "up", "ServiceID": owner, "ServiceName": owner});
    server.put(ROOT, "catalog/register", &json!({"Node": "outside", "ID": NODE_ID, "Address": "127.0.0.1"}));
    for name in ["db", "web"] {
        server.put(ROOT, "catalog/register", &external("Service", &json!({"Service": name})));
    }
    server.put(ROOT, "catalog/register", &external("Check", &check("db")));
    let session = server.put(ROOT, "session/create", &json!({}))["ID"].as_str().unwrap().to_owned();
    let thief = json!({"Node": "mine", "ID": NODE_ID, "Address": "127.0.0.1"});
    let set =
        |name: &str| json!([{"Service": {"Verb": "set", "Node": "outside", "Service": {"ID": "db", "Service": name}}}]);
    for node in [&server, &server.client()] {
        node.put(ROOT, REGISTER, &json!({"Name": "db", "Check": {"CheckID": "up", "TTL": "1h"}}));
        node.put(&web, REGISTER, &json!({"Name": "web"}));
        for (path, body) in [
            ("txn", set("web")),
            ("txn", set("consul")),
            ("catalog/register", external("Service", &json!({"ID": "db", "Service": "web"}))),
            (REGISTER, json!({"ID": "DB", "Name": "web"})),
            (REGISTER, json!({"Name": "consul"})),
            ("txn", json!([{"Check": {"Verb": "set", "Check": check("web")}}])),
            ("catalog/register", external("Check", &check("web"))),
            (REGISTER, json!({"Name": "web", "Check": {"CheckID": "UP", "TTL": "1h"}})),
            ("agent/check/register", json!({"Name": "up", "ServiceID": "web", "TTL": "1h"})),
            ("txn", json!([{"Node": {"Verb": "set", "Node": thief}}])),
            ("catalog/register", thief.clone()),
            (format!("session/destroy/{session}").as_str(), json!({})),
        ] {
            node.assert_refused(&web, path, &body, DENIED);
        }
        let imported = json!({"Node": "mine", "Address": "127.0.0.1", "PeerName": "p"});
        node.assert_refused(ROOT, "catalog/register", &imported, "PeerName");
        node.assert_refused(ROOT, "catalog/deregister", &json!({"Node": "mine", "PeerName": "p"}), "PeerName");
        node.assert_refused(ROOT, "txn", &json!([{"Node": {"Verb": "delete", "Node": imported}}]), "PeerName");
        // The HTTP API has no such operations.
        for operation in
            [json!({"Session": {"Verb": "delete", "Session": {"ID": session}}}), json!({"Intention": {"Op": "create"}})]
        {
            node.send(&web, "PUT", "txn", &json!([operation]).to_string());
        }
        assert_eq!(node.read("session/list")[0]["ID"], session);
    }
}

#[test]
fn no_route_tells_the_anonymous_secret_that_results_are_filtered() {
    let server = Node::server();
    let known = server.token(&[rule("key", "k", "read")]);
    for node in [&server, &server.client()] {
        node.put(ROOT, REGISTER, &json!({"Name": "db", "Check": {"TTL": "1h"}}));
        node.put(ROOT, "event/fire/deploy", &json!({}));
        for path in [
            "agent/services",
            "agent/checks",
            "agent/members",
            "event/list",
            "catalog/services",
            "catalog/services?cached",
        ] {
            let is_flagged = |token| node.get(token, path).header("X-Consul-Results-Filtered-By-ACLs").is_some();
            until(path, || is_flagged(&known));
            assert!(!is_flagged("anonymous") && !is_flagged(""), "{path}");
        }
    }
}

#[test]
fn a_cached_leaf_needs_a_current_permission() {
    const LEAF: &str = "agent/connect/ca/leaf/web";
    let server = Node::server();
    let reader = server.token(&[rule("service", "web", "read"), rule("service", "WEB", "write")]);
    for node in [&server, &server.client()] {
        let web = server.put(ROOT, "acl/token", &json!({"ServiceIdentities": [{"ServiceName": "web"}]}));
        let secret = web["SecretID"].as_str().unwrap();
        assert_eq!([secret, &reader, ""].map(|token| node.get(token, LEAF).status), [200, 403, 403]);
        server.put(ROOT, &format!("acl/token/{}", web["AccessorID"].as_str().unwrap()), &json!({}));
        until("the denial", || node.get(secret, LEAF).status == 403);
    }
}

#[test]
fn a_client_agent_limits_bodies_and_grpc_connections() {
    let server = Node::server();
    let client = server.client();
    for path in ["kv/k", "txn", "event/fire/e", REGISTER, "agent/check/register", "catalog/register", "config"] {
        let mut stream = TcpStream::connect(client.address("http")).unwrap();
        stream.set_read_timeout(Some(PROMPTLY)).unwrap();
        let head = format!("PUT /v1/{path} HTTP/1.1\r\nHost: agent\r\nContent-Length: {}\r\n\r\n", 1 << 30);
        stream.write_all(head.as_bytes()).unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        assert_eq!(String::from_utf8_lossy(&status), "HTTP/1.1 413", "{path}");
    }
    let _connections = [(); 2].map(|()| TcpStream::connect(client.address("grpc")).unwrap());
    client.running.logged("grpc_max_conns_per_client");
}
