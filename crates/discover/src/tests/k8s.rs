use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{CertifiedKey, KeyPair, generate_simple_self_signed};
use rustls::{RootCertStore, ServerConfig, crypto::aws_lc_rs::default_provider, server::WebPkiClientVerifier};
use rustls_pki_types::PrivateKeyDer;
use serde_json::json;

use super::{Reply, Seen, World, ok};

const ALL: &str = "10.0.0.1 10.0.0.4:9301 10.0.0.5:7 [fd00::7]:7";

fn api_server(seen: &Seen) -> Reply {
    let pod = |ip: &str, phase: &str, ready: &str, port: &str| {
        json!({
            "metadata": {"annotations": {"consul.hashicorp.com/auto-join-port": port}},
            "spec": {"containers": [{}, {"ports": [{"name": "serf", "containerPort": 9301, "hostPort": 8301}]}]},
            "status": {"phase": phase, "podIP": ip, "hostIP": "192.0.2.1", "conditions": [{"type": "Ready", "status": ready}]},
        })
    };
    if seen.parameter("continue").is_empty() {
        let bare = json!({"status": {"phase": "Running", "podIP": "10.0.0.1"}});
        let pods = [bare, pod("10.0.0.2", "Pending", "True", ""), pod("10.0.0.3", "Running", "False", "")];
        return ok(json!({"items": pods, "metadata": {"continue": "a"}}));
    }
    let ports = [("10.0.0.4", "serf"), ("10.0.0.5", "7"), ("10.0.0.6", "none"), ("fd00::7", "7")];
    ok(json!({"items": ports.map(|(ip, port)| pod(ip, "Running", "True", port))}))
}

fn certificate(name: &str) -> CertifiedKey<KeyPair> {
    generate_simple_self_signed([name.to_owned()]).unwrap()
}

/// Starts an API server that presents `own`, and requires `client` if there is one.
async fn cluster(own: &CertifiedKey<KeyPair>, client: Option<&CertifiedKey<KeyPair>>) -> World {
    let provider = Arc::new(default_provider());
    let verifier = client.map_or_else(WebPkiClientVerifier::no_client_auth, |client| {
        let mut roots = RootCertStore::empty();
        roots.add(client.cert.der().clone()).unwrap();
        WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider)).build().unwrap()
    });
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let key = PrivateKeyDer::try_from(own.signing_key.serialize_der()).unwrap();
    let config =
        builder.with_client_cert_verifier(verifier).with_single_cert(vec![own.cert.der().clone()], key).unwrap();
    World::with_tls(Some(Arc::new(config).into()), api_server).await
}

fn kubeconfig(world: &World, cluster: &str, user: &str) {
    let text = format!(
        "apiVersion: v1\nclusters:\n- name: other\n  cluster: {{}}\n- name: c\n  cluster:\n    server: {}\n    {cluster}\n\
         contexts:\n- name: x\n  context: {{cluster: c, user: u}}\ncurrent-context: \"x\" # a comment\nusers:\n- name: u\n  user:\n    {user}\n",
        world.url
    );
    world.write(".kube/config", text);
}

#[tokio::test]
async fn a_pod_lists_the_ready_pods_of_all_pages_with_its_service_account() {
    let own = certificate("127.0.0.1");
    let mut world = cluster(&own, None).await;
    assert!(world.look_up("provider=k8s").await.contains("this is no pod of Kubernetes"));
    world.write("var/run/secrets/kubernetes.io/serviceaccount/token", "of-pod\n");
    world.write("var/run/secrets/kubernetes.io/serviceaccount/ca.crt", own.cert.pem());
    let port = world.address.port().to_string();
    world.set("KUBERNETES_SERVICE_HOST", "127.0.0.1").set("KUBERNETES_SERVICE_PORT", &port);
    assert_eq!(world.look_up("provider=k8s").await, ALL);
    assert_eq!(world.requests()[0].line, "GET /api/v1/namespaces/default/pods");

    let entry = r#"provider=k8s namespace=n host_network=true label_selector="a=b,c=d" field_selector="e!=f""#;
    assert_eq!(world.look_up(entry).await, "192.0.2.1:8301 192.0.2.1:7");
    let last = world.requests().pop().unwrap();
    assert_eq!((last.line.as_str(), last.header("authorization")), ("GET /api/v1/namespaces/n/pods", "Bearer of-pod"));
    assert_eq!((last.parameter("labelSelector"), last.parameter("fieldSelector")), ("a=b,c=d", "e!=f"));
}

#[tokio::test]
async fn a_kubeconfig_gives_a_token_in_several_ways() {
    let own = certificate("127.0.0.1");
    let world = cluster(&own, None).await;
    world.write(".kube/ca.pem", own.cert.pem());
    world.write(".kube/token", "of-file");
    let plugin = r#"exec: {command: sh, args: [-c, 'echo "{\"status\": {\"token\": \"$A\"}}"'], env: [{name: A, value: of-plugin}]}"#;
    for (user, expected) in [
        ("token: 0123", "Bearer 0123"),
        ("tokenFile: token", "Bearer of-file"),
        ("{username: a, password: b}", "Basic YTpi"),
        (plugin, "Bearer of-plugin"),
    ] {
        kubeconfig(&world, "certificate-authority: ca.pem", user);
        assert_eq!(world.look_up("provider=k8s").await, ALL, "{user}");
        assert_eq!(world.requests()[0].header("authorization"), expected);
    }
}

#[tokio::test]
async fn the_api_server_is_verified_and_gets_the_clients_certificate() {
    let (own, client) = (certificate("api.invalid"), certificate("client.invalid"));
    let world = cluster(&own, Some(&client)).await;
    let ca = |of: &CertifiedKey<KeyPair>| format!("certificate-authority-data: {}", STANDARD.encode(of.cert.pem()));
    let [chain, key] = [client.cert.pem(), client.signing_key.serialize_pem()].map(|pem| STANDARD.encode(pem));
    let user = format!("client-certificate-data: {chain}\n    client-key-data: {key}");
    for (cluster, expected) in [
        (format!("{}\n    tls-server-name: api.invalid", ca(&own)), ALL),
        ("insecure-skip-tls-verify: true".to_owned(), ALL),
        (ca(&own), "not valid for name"),
        (format!("{}\n    tls-server-name: api.invalid", ca(&client)), "invalid peer certificate"),
    ] {
        kubeconfig(&world, &cluster, &user);
        let found = world.look_up("provider=k8s").await;
        assert!(found.contains(expected), "{cluster}: {found}");
    }
}

#[tokio::test]
async fn a_faulty_kubeconfig_is_reported_without_its_text() {
    let world = World::new(api_server).await;
    for (text, fault) in [
        ("a: \"s3cret".to_owned(), "is no YAML"),
        ("a: &s3cret [b]\nc: *s3cret".to_owned(), "line 2 has an alias"),
        ("- ".repeat(1000), "nested too deeply"),
        ("s3cret".to_owned(), "no current context"),
    ] {
        let error = world.look_up(&format!("provider=k8s kubeconfig={}", world.write("a", text))).await;
        assert!(error.contains(fault) && !error.contains("s3cret"), "{error}");
    }
}
