//! What the recordings do not show of the watching: proxies of the node's own agent, shared leaves, and `proconsul explain proxy`.
use std::net::TcpListener;

use proconsul_xds::ResourceType::{Listener, Secret};
use serde_json::{Value, json};
use tonic::Code;

use super::{proxy::Proxy, server::Server};
use crate::support::{err, http::request, out, proconsul};

const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";

#[test]
fn a_sidecar_of_the_agent_has_a_listener_for_each_exposed_check() {
    let sockets = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [service, sidecar, exposed] = sockets.each_ref().map(|socket| socket.local_addr().unwrap().port());
    let ports = json!({
        "server": 0, "serf_lan": 0, "admin": -1, "http": 0, "dns": -1, "expose_min_port": exposed, "expose_max_port": exposed,
    });
    let server = Server::start(&json!({"ports": ports}));
    let put = |path: &str, body: Value| {
        let response = request(server.address("http"), "PUT", path, &[], body.to_string().as_bytes()).unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
    };
    let mut proxy = Proxy::new(json!({"id": "web-sidecar-proxy"}));
    proxy.connect(&server);

    let check =
        json!({"CheckID": "health", "HTTP": format!("http://127.0.0.1:{service}/health?full"), "Interval": "1h"});
    let sidecar = json!({"Port": sidecar, "Checks": [{"TTL": "1h"}], "Proxy": {"Expose": {"Checks": true}}});
    let definition = json!({"Name": "web", "Port": service, "Checks": [check], "Connect": {"SidecarService": sidecar}});
    put("/v1/agent/service/register", definition);
    let name = format!("exposed_path_health:0.0.0.0:{exposed}");
    proxy.run_until("the check is exposed", |proxy| proxy.held(Listener).get(&name).is_some());
    put("/v1/agent/check/deregister/health", json!({}));
    proxy.run_until("the listener is removed", |proxy| proxy.held(Listener).get(&name).is_none());
}

#[test]
fn tokens_with_equal_permissions_share_a_configuration_that_outlives_each_of_them() {
    let acl = json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": MANAGEMENT}});
    let server = Server::start(&json!({"acl": acl}));
    let rules = r#"service "web" { policy = "write" } service "db" { policy = "read" }"#;
    server.call("ACL.PolicySet", &json!({"Policy": {"Name": "web", "Rules": rules}}));
    server.write_entry(json!({"Kind": "service-resolver", "Name": "db", "ConnectTimeout": "17s"}));
    let upstreams =
        json!([{"DestinationName": "db", "LocalBindPort": 5001}, {"DestinationName": "vault", "LocalBindPort": 5002}]);
    let [(first_token, mut first), (_, mut second)] = ["web-1", "web-2"].map(|id| {
        let token = server.call("ACL.TokenSet", &json!({"Create": true, "ACLToken": {"Policies": [{"Name": "web"}]}}));
        server.register(id, "web", json!({"Upstreams": upstreams}));
        let mut proxy = Proxy::connected(&server, id, token["SecretID"].as_str().unwrap());
        proxy.run_until_held(Secret, "PRIVATE KEY");
        (token, proxy)
    });
    assert_eq!(first.held(Secret), second.held(Secret), "the proxies have the same leaf");

    let explain = |arguments: &[&str]| {
        proconsul()
            .args(["explain", "proxy"])
            .args(arguments)
            .arg("--admin")
            .arg(server.admin_socket())
            .output()
            .unwrap()
    };
    let report = |arguments: &[&str]| {
        let output = explain(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", err(&output));
        out(&output)
    };
    let text = report(&["web-2"]);
    let has_line = |parts: [&str; 2]| text.lines().any(|line| parts.iter().all(|part| line.contains(part)));
    for parts in [["Shared by:", "2 of"], ["db:127.0.0.1:5001", "service-resolver/db"], ["Get vault", "'service:read'"]]
    {
        assert!(has_line(parts), "{parts:?} in {text}");
    }
    for arguments in [["web-2", "--json", "--node=rack-1"], ["web-2", "--resource", "mesh-leaf/web"]] {
        let text = report(&arguments);
        assert!(text.contains("BEGIN CERTIFICATE") && !text.contains("PRIVATE KEY"), "{text}");
    }

    server.call("ACL.TokenDelete", &json!({"TokenID": first_token["AccessorID"]}));
    assert_eq!(first.run_to_end().code(), Code::Unauthenticated);
    assert!(err(&explain(&["web-1"])).contains("ACL not found"));
    let sources = json!([{"Name": "crawler", "Action": "allow"}]);
    server.write_entry(json!({"Kind": "service-intentions", "Name": "web", "Sources": sources}));
    second.run_until_held(Listener, "crawler");
}
