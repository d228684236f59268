//! Errors with their remedies, warnings, and secrets.
use std::{fmt::Debug, fs, time::Duration};

use proconsul_mesh::Agent;
use proconsul_rpc::{Certificates, Server};
use serde_json::json;
use tempfile::{NamedTempFile, TempDir};
use tonic::body::Body;

use crate::{
    datacenter::{Datacenter, ROOT, ReservedPort, until},
    service::{ANY_PORT, ProbeClient, grpc_caller, serve, server},
};

#[track_caller]
fn fails_with(result: Result<impl Debug, impl Debug>, text: &str) {
    let error = format!("{:?}", result.unwrap_err());
    assert!(error.contains(text) && !error.contains(ROOT), "{error}");
}

#[tokio::test]
async fn a_bad_setting_or_a_missing_agent_is_named() {
    for (name, value) in [
        ("CONSUL_HTTP_ADDR", "ftp://a"),
        ("CONSUL_HTTP_SSL", "yes"),
        ("CONSUL_HTTP_TOKEN_FILE", ROOT),
        ("CONSUL_NAMESPACE", "team"),
    ] {
        fails_with(Agent::from_vars([(name, value)]), name);
    }
    fails_with(Agent::from_vars([("CONSUL_HTTP_SSL", "true"), ("CONSUL_CACERT", "absent.pem")]), "CONSUL_CACERT");
    fails_with(Agent::from_vars([("CONSUL_HTTP_TOKEN", format!("{ROOT}\n{ROOT}"))]), "one line");

    let closed = ReservedPort::new();
    let agent = Agent::from_vars([("CONSUL_HTTP_ADDR", closed.address.to_string())]).unwrap();
    fails_with(agent.join("shop").await, "proconsul server --dev");
    fails_with(agent.client("shop").await, "CONSUL_HTTP_ADDR");
    fails_with(agent.register("shop", server("a")).bind(ANY_PORT).await, &closed.address.to_string());
    for name in ["", "*", "..", "a/b"] {
        fails_with(agent.join(name).await, "cannot be the name of a service");
    }
}

#[tokio::test]
async fn the_variables_give_the_socket_the_certificates_and_the_token() {
    let folder = TempDir::new().unwrap();
    let file = |name: &str, text: &str| {
        fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).display().to_string()
    };
    let pair = rcgen::generate_simple_self_signed(["agent.test".to_owned()]).unwrap();
    let certificate = file("cert.pem", &pair.cert.pem());
    let key = file("key.pem", &pair.signing_key.serialize_pem());
    let repeats_credentials = tower::service_fn(async |request: hyper::Request<Body>| {
        let sent = ["x-consul-token", "authorization"].map(|name| request.headers()[name].to_str().unwrap());
        assert_eq!(sent, [ROOT, "Basic bWU6"]);
        Ok(hyper::Response::builder().status(418).body(format!("you have sent {ROOT}")).unwrap())
    });
    let address = format!("unix://{}/agent.sock", folder.path().display());
    let mock =
        Server::builder().http(repeats_credentials).tls(Certificates::from_files(&certificate, &certificate, &key));
    let _mock = mock.bind(&address).await.unwrap();
    for (name, expected) in [("agent.test", "you have sent <hidden>"), ("other.test", "CONSUL_TLS_SERVER_NAME")] {
        let agent = Agent::from_vars([
            ("CONSUL_HTTP_ADDR", &*address),
            ("CONSUL_HTTP_SSL", "1"),
            ("CONSUL_CACERT", &certificate),
            ("CONSUL_CLIENT_CERT", &certificate),
            ("CONSUL_CLIENT_KEY", &key),
            ("CONSUL_TLS_SERVER_NAME", name),
            ("CONSUL_HTTP_AUTH", "me"),
            ("CONSUL_HTTP_TOKEN", "overridden"),
            ("CONSUL_HTTP_TOKEN_FILE", &file("token", &format!("{ROOT}\n"))),
        ]);
        fails_with(agent.unwrap().join("shop").await, expected);
    }
}

#[tokio::test]
async fn replaced_certificate_files_are_used_for_the_next_connection() {
    let folder = TempDir::new().unwrap();
    let [certificate, key] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name).display().to_string());
    let renew = || {
        let pair = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        fs::write(&certificate, pair.cert.pem()).unwrap();
        fs::write(&key, pair.signing_key.serialize_pem()).unwrap();
    };
    let port = ReservedPort::new();
    renew();
    let agent = Agent::from_vars([
        ("CONSUL_HTTP_ADDR", &*format!("https://{}", port.address)),
        ("CONSUL_TLS_SERVER_NAME", "localhost"),
        ("CONSUL_CACERT", &certificate),
        ("CONSUL_CLIENT_CERT", &certificate),
        ("CONSUL_CLIENT_KEY", &key),
    ]);
    let agent = agent.unwrap();

    renew();
    let teapot = tower::service_fn(async |_: hyper::Request<Body>| {
        Ok(hyper::Response::builder().status(418).body("a teapot".to_owned()).unwrap())
    });
    let mock = Server::builder().http(teapot).tls(Certificates::from_files(&certificate, &certificate, &key));
    let _mock = mock.bind(port.address).await.unwrap();
    fails_with(agent.join("shop").await, "a teapot");
    fs::write(&key, "half written").unwrap();
    fails_with(agent.join("shop").await, "a teapot");
}

#[tokio::test]
async fn a_missing_permission_a_bad_query_and_an_impostor_are_errors() {
    let datacenter = Datacenter::start().await;
    let shop = datacenter.agent(&datacenter.token("shop").await);
    let remedy = r#"`service "billing" { policy = "write" }`"#;
    fails_with(shop.join("billing").await, remedy);
    let _has_cached_the_leaf = datacenter.join("stock").await;
    fails_with(shop.join("stock").await, "set CONSUL_HTTP_TOKEN");
    fails_with(shop.register("billing", server("a")).bind(ANY_PORT).await, remedy);
    fails_with(shop.register("shop", server("a")).weight(0).bind(ANY_PORT).await, "Passing must be greater than 0");
    fails_with(shop.client("billing").filter("Nonsense ==").await, "boolean expression");
    for token in ["", "00000000-1111-2222-3333-444444444444"] {
        fails_with(datacenter.agent(token).client("billing").await, "set CONSUL_HTTP_TOKEN");
    }

    datacenter.shop_to("*", "allow").await;
    let impostor = serve(&datacenter.join("impostor").await, "a").await;
    let listed = json!({"Name": "billing", "Port": impostor.address().port(), "Connect": {"Native": true}});
    datacenter.put("agent/service/register", listed).await;
    until("it is listed", async || datacenter.get("health/connect/billing").await != json!([])).await;
    let lookup = shop.join("shop").await.unwrap().client("billing");
    let client = lookup.configure(|client| client.hold(Duration::ZERO)).await.unwrap();
    fails_with(ProbeClient::new(&client).label().await, "impostor");
    fails_with(grpc_caller(&client).await, "impostor");

    datacenter
        .put("acl/policy", json!({"Name": "no-nodes", "Rules": r#"service "billing" { policy = "read" }"#}))
        .await;
    let token = datacenter.put("acl/token", json!({"Policies": [{"Name": "no-nodes"}]})).await;
    fails_with(datacenter.agent(token["SecretID"].as_str().unwrap()).client("billing").await, "node_prefix");
}

#[tokio::test]
async fn the_log_warns_of_ignored_routing_and_has_no_secret() {
    let file = NamedTempFile::new().unwrap();
    // While only one subscriber exists, tracing lets the first thread that reaches an event turn it off for all threads.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let subscriber =
        tracing_subscriber::fmt().with_max_level(tracing::Level::TRACE).with_writer(file.reopen().unwrap());
    let _logging = tracing::subscriber::set_default(subscriber.finish());
    let log = || fs::read_to_string(file.path()).unwrap();

    let mut datacenter = Datacenter::start().await;
    datacenter.protocol("billing", "grpc").await;
    let mesh = datacenter.agent(ROOT).join("billing").await.unwrap();
    let instance = serve(&mesh, "a").await;
    let client = mesh.client("billing").await.unwrap();
    grpc_caller(&client).await.unwrap_err();
    assert!(log().contains("a call is denied") && !log().contains("ignores"), "{}", log());
    for (mut entry, warning) in [
        (json!({"Kind": "service-router", "Routes": [{"Destination": {"NumRetries": 1}}]}), "NumRetries"),
        (json!({"Kind": "service-defaults", "Protocol": "grpc", "MeshGateway": {"Mode": "local"}}), "mesh gateway"),
        (json!({"Kind": "service-resolver", "Failover": {"*": {"Targets": [{"Peer": "east"}]}}}), "\"peer\""),
    ] {
        entry["Name"] = "billing".into();
        datacenter.put("config", entry).await;
        until(warning, async || log().contains(warning)).await;
    }

    let leaf = datacenter.get("agent/connect/ca/leaf/billing").await;
    let key = leaf["PrivateKeyPEM"].as_str().unwrap().lines().nth(1).unwrap();
    datacenter.local.crash();
    until("the outage is logged", async || log().contains("no agent responds")).await;
    let shown = format!("{} {:?}", log(), (&mesh, instance, client, mesh.client("a"), mesh.register(server("a"))));
    assert!(!shown.contains(ROOT) && !shown.contains(key) && !shown.contains("PRIVATE KEY"));
}
