//! What the recordings do not show of a stream: late ACKs, secrets, tokens from a login, and the report of `proconsul proxies`.
use proconsul_envoy::discovery::DeltaDiscoveryRequest;
use proconsul_xds::ResourceType::{Cluster, Endpoints, Listener, Secret};
use prost_reflect::prost::Message;
use serde_json::{Value, json};
use tonic::Code;

use super::{
    proxy::{Proxy, request},
    server::Server,
};
use crate::support::{err, out, proconsul, run, until};

const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";

const KEY: &str = "-----BEGIN PUBLIC KEY-----
MCowBQYDK2VwAyEAqgErACud64RcS7S6xk4XnH7bfMFd/dbOpdobRJ+07/8=
-----END PUBLIC KEY-----";

/// Token of [`KEY`] for the subject `web`, valid until 2100.
const JWT: &str = "eyJhbGciOiJFZERTQSJ9.eyJuYmYiOjEsImV4cCI6NDEwMjQ0NDgwMCwic3ViIjoid2ViIn0.\
    jN-WpxXkgdkvb-6pxsCU1Qxi_eAh4KcbJE-pDDT0-D2CIvHFHpalclzIXXdz4OR5QSSx5Hf3GWB3Q8OQMZ7SAQ";

#[test]
fn a_changed_cluster_gets_its_endpoints_although_their_ack_is_late() {
    let server = Server::start(&Value::Null);
    server.register("web", "web", json!({"Upstreams": [{"DestinationName": "db", "LocalBindPort": 5001}]}));
    let mut proxy = Proxy::configured(&server, "web");
    proxy.run_until("it is in sync", |_| server.proxies().open[0].state == "synced");

    server.register("db", "db", json!({}));
    let late = proxy.stream().receive().unwrap();
    assert_eq!(late.type_url, Endpoints.url());
    server.deny("crawler", "web");
    // A denial does not wait for the ACK of the endpoints.
    proxy.run_until_held(Listener, "crawler");
    server.write_entry(json!({"Kind": "service-resolver", "Name": "db", "ConnectTimeout": "17s"}));
    let cluster = proxy.stream().receive().unwrap();
    assert_eq!(cluster.type_url, Cluster.url());

    proxy.take(&late);
    proxy.take(&cluster);
    assert_eq!(proxy.held(Endpoints), json!({}), "the changed cluster is warming");
    proxy.run_until_held(Endpoints, "127.0.2.1");
}

#[test]
fn a_root_rotation_changes_listeners_and_clusters_only_with_inline_certificates() {
    for (is_inline, carrier, touched) in
        [(false, Secret, &[Secret][..]), (true, Listener, &[Cluster, Endpoints, Listener])]
    {
        let server =
            Server::start(&if is_inline { json!({"xds": {"inline_certificates": true}}) } else { Value::Null });
        server.register("web", "web", json!({"Upstreams": [{"DestinationName": "db", "LocalBindPort": 5001}]}));
        let mut proxy = Proxy::configured(&server, "web");
        proxy.run_until("it is in sync", |_| server.proxies().open[0].state == "synced");
        proxy.touched.clear();

        let config = json!({"Provider": "consul", "Config": {"PrivateKeyType": "ec", "PrivateKeyBits": 384}});
        server.call("ConnectCA.ConfigurationSet", &json!({"Config": config}));
        let roots = server.call("ConnectCA.Roots", &json!({}));
        let active = roots["Roots"].as_array().unwrap().iter().find(|root| root["Active"] == true).unwrap();
        let signature = active["RootCert"].as_str().unwrap().lines().rev().nth(2).unwrap();
        proxy.run_until_held(carrier, signature);
        proxy.run_until("it is in sync", |_| server.proxies().open[0].state == "synced");
        assert_eq!(Vec::from_iter(proxy.touched.clone()), touched);
    }
}

#[test]
fn a_stream_gets_no_secret_of_another_service() {
    let server = Server::start(&Value::Null);
    let [web, _db] = ["web", "db"].map(|service| {
        server.register(service, service, json!({}));
        let mut proxy = Proxy::configured(&server, service);
        proxy.run_until_held(Secret, &format!("mesh-leaf/{service}"));
        proxy
    });
    let resource_names_subscribe = ["mesh-leaf/db", "mesh-leaf/web", "*"].map(str::to_owned).into();
    web.stream().send(&DeltaDiscoveryRequest { resource_names_subscribe, ..request(Secret) }.encode_to_vec());
    let response = web.stream().receive().unwrap();
    assert_eq!(Vec::from_iter(response.resources.iter().map(|resource| &resource.name)), ["mesh-leaf/web"]);
}

#[test]
fn a_token_from_a_login_configures_its_own_service_until_the_logout() {
    let acl = json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": MANAGEMENT}});
    let ports = json!({"server": 0, "serf_lan": 0, "admin": 0, "http": -1, "dns": -1});
    let server = Server::start(&json!({"acl": acl, "ports": ports}));
    let config = json!({"JWTValidationPubKeys": [KEY], "ClaimMappings": {"sub": "name"}});
    server.call("ACL.AuthMethodSet", &json!({"AuthMethod": {"Name": "pods", "Type": "jwt", "Config": config}}));
    let rule = json!({"AuthMethod": "pods", "BindType": "service", "BindName": "${value.name}"});
    server.call("ACL.BindingRuleSet", &json!({"BindingRule": rule}));
    let login = json!({"Auth": {"AuthMethod": "pods", "BearerToken": JWT}});
    let login = server.running.reply("ACL.Login", &login.to_string());
    let token = login["SecretID"].as_str().unwrap();
    ["web", "db"].into_iter().for_each(|service| server.register(service, service, json!({})));

    let mut own = Proxy::connected(&server, "web", token);
    own.run_until_held(Secret, "PRIVATE KEY");
    for (id, token) in [("db", token), ("web", "")] {
        let mut stranger = Proxy::connected(&server, id, token);
        let status = stranger.run_to_end();
        assert!(status.code() == Code::PermissionDenied && status.message().contains("service:write"), "{status}");
        assert!(stranger.touched.is_empty());
    }

    let listed = |token: &str| run(&["proxies", "--json", "--admin", server.running.admin(), "--token", token]);
    assert!(err(&listed(token)).contains("agent:read"), "{}", err(&listed(token)));
    assert!(out(&listed(MANAGEMENT)).contains(r#""service":"web""#), "{}", out(&listed(MANAGEMENT)));
    let rules = r#"agent_prefix "" { policy = "read" } service "db" { policy = "read" }"#;
    server.call("ACL.PolicySet", &json!({"Policy": {"Name": "db", "Rules": rules}}));
    let reader = server.call("ACL.TokenSet", &json!({"Create": true, "ACLToken": {"Policies": [{"Name": "db"}]}}));
    let reader = reader["SecretID"].as_str().unwrap();
    assert!(listed(reader).status.success() && !out(&listed(reader)).contains("web"), "{}", out(&listed(reader)));
    let path = format!("/v1/proxies/{}", server.proxies().open[0].stream);
    let header = format!("X-Consul-Token: {reader}");
    let explained = crate::support::http::request(server.address("admin"), "GET", &path, &[&header], b"").unwrap();
    assert_eq!(explained.status, 403, "{}", explained.text());

    server.running.reply("ACL.Logout", &json!({"Token": token}).to_string());
    assert_eq!(own.run_to_end().code(), Code::Unauthenticated);
}

#[test]
fn proxies_shows_acks_nacks_leaves_and_why_a_stream_waits_or_was_closed() {
    let server = Server::start(&Value::Null);
    server.register("web-1", "web", json!({}));
    let mut proxy = Proxy::configured(&server, "web-1");
    let synced = server.stream_in_state("web-1", "synced");
    assert_eq!(
        (&*synced.service, &*synced.kind, synced.envoy_version.as_deref()),
        ("web", "connect-proxy", Some("1.34.1"))
    );
    assert!(synced.last_ack_ms.is_some() && synced.last_nack.is_none() && synced.version.is_some(), "{synced:?}");
    let hours: Vec<_> = synced.leaves.iter().map(|leaf| (&*leaf.service, leaf.expires_in_ms / 3_600_000)).collect();
    assert_eq!(hours, [("web", 71)]);

    proxy.rejects.insert(Listener);
    server.deny("crawler", "web");
    proxy.run_until("the NACK", |_| server.proxies().open[0].state == "rejected");
    assert_ne!(server.proxies().open[0].version, synced.version);
    let _waiting = Proxy::connected(&server, "no\u{1b}[2Jbody", "");
    let mut old = Proxy::new(json!({"id": "old", "envoy": "1.30.9"}));
    old.connect(&server);
    old.run_to_end();

    let list = || out(&proconsul().args(["proxies", "--admin"]).arg(server.admin_socket()).output().unwrap());
    let expected =
        ["rejected", "listeners", "refused by the test", "2d23h", "no service with this ID", "Envoy 1.30.9 is too old"];
    let text = until("the list", list, |text| expected.iter().all(|part| text.contains(part)));
    assert!(!text.contains('\u{1b}'), "{text}");
}
