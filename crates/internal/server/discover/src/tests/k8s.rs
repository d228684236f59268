use std::sync::Arc;

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CertifiedKey, IsCa, KeyPair, generate_simple_self_signed,
};
use rustls::{RootCertStore, ServerConfig, crypto::aws_lc_rs::default_provider, server::WebPkiClientVerifier};
use rustls_pki_types::PrivateKeyDer;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use super::{Reply, Seen, World, ok};

const ALL: &str = "10.0.0.1 10.0.0.4:9301 10.0.0.5:7 [fd00::7]:7";

pub(super) fn api_server(seen: &Seen) -> Reply {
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

pub(super) fn kubeconfig(world: &World, cluster: &str, user: &str) {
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
async fn an_id_token_that_needs_a_refresh_is_refused_with_the_remedy() {
    let world = cluster(&certificate("127.0.0.1"), None).await;
    let token = |exp: u64| format!("id-token: e30.{}.a", URL_SAFE_NO_PAD.encode(json!({"exp": exp}).to_string()));
    for (config, expected) in [(token(1 << 40), ALL), (token(1), "kubelogin"), ("refresh-token: a".into(), "kubelogin")]
    {
        let user = format!("auth-provider: {{name: oidc, config: {{{config}}}}}");
        kubeconfig(&world, "insecure-skip-tls-verify: true", &user);
        assert!(world.look_up("provider=k8s").await.contains(expected), "{config}");
    }
}

#[tokio::test]
async fn a_kubeconfig_may_have_an_invalid_byte_only_in_a_comment() {
    let world = World::new(api_server).await;
    let path = world.root.path().join(".kube/config");
    for (last_line, expected) in [(&b"a: b # \xe4"[..], ALL), (b"a: 'b # \xe4'", "is not UTF-8")] {
        kubeconfig(&world, "", "{}");
        std::fs::write(&path, [&std::fs::read(&path).unwrap(), last_line].concat()).unwrap();
        assert!(world.look_up("provider=k8s").await.contains(expected));
    }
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
        ("{token: a, tokenFile: token}", "Bearer of-file"),
        ("{token: a, tokenFile: missing}", "Bearer a"),
        ("{a: &a {token: merged}, b: &b {token: later}, <<: [*a, *b]}", "Bearer merged"),
        ("{a: &a own, token: *a, <<: {token: merged}}", "Bearer own"),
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
        ("insecure-skip-tls-verify: Yes".to_owned(), ALL),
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
    let aliases = |levels: usize, width: usize| {
        let level = |number: usize| format!("- &a{} [{}]\n", number + 1, format!("*a{number} ,").repeat(width));
        format!("- &a0 s3cret\n{}", (0..levels).map(level).collect::<String>())
    };
    for (text, fault) in [
        ("a: \"s3cret".to_owned(), "is no YAML"),
        ("a: &s3cret\n- *s3cret".to_owned(), "line 2 has an alias"),
        (aliases(20, 9), "expands to too much data"),
        (aliases(100, 1), "nested too deeply"),
        ("- ".repeat(1000), "nested too deeply"),
        ("s3cret".to_owned(), "no current context"),
    ] {
        let error = world.look_up(&format!("provider=k8s kubeconfig={}", world.write("a", text))).await;
        assert!(error.contains(fault) && !error.contains("s3cret"), "{error}");
    }
}

#[tokio::test]
async fn the_api_server_is_reached_through_the_proxy_of_the_kubeconfig() {
    let world = World::new(|_| (403, String::new())).await;
    let proxy = World::new(api_server).await;
    kubeconfig(&world, &format!("proxy-url: http://a:b@{}", proxy.address), "token: s3cret");
    assert_eq!(world.look_up("provider=k8s").await, ALL);
    let request = proxy.requests().remove(0);
    assert_eq!(request.line, format!("GET {}/api/v1/namespaces/default/pods", world.url));
    assert_eq!((request.header("proxy-authorization"), request.header("authorization")), ("Basic YTpi", ""));

    kubeconfig(&world, &format!("proxy-url: ftp://a:s3cret@{}", proxy.address), "{}");
    let error = world.look_up("provider=k8s").await;
    assert!(error.contains("proxy-url must be") && !error.contains("s3cret"), "{error}");
    assert!(world.requests().is_empty());
}

#[tokio::test]
async fn tls_passes_through_a_socks_proxy() {
    let world = World::new(|_| (403, String::new())).await;
    let behind = cluster(&certificate("127.0.0.1"), None).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = format!("proxy-url: socks5://{}\n    insecure-skip-tls-verify: true", proxy.local_addr().unwrap());
    kubeconfig(&world, &format!("server: https://{}\n    {settings}", world.address), "{}");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = proxy.accept().await {
            // The offer of one method, and the request for an IPv4 address (RFC 1928).
            for (length, reply) in [(3, &[5, 0][..]), (10, &[5, 0, 0, 1, 0, 0, 0, 0, 0, 0])] {
                client.read_exact(&mut vec![0; length]).await.unwrap();
                client.write_all(reply).await.unwrap();
            }
            let _closed = copy_bidirectional(&mut client, &mut TcpStream::connect(behind.address).await.unwrap()).await;
        }
    });
    assert_eq!(world.look_up("provider=k8s").await, ALL);
}

#[tokio::test]
async fn a_kubeconfig_in_json_with_tabs_may_impersonate_a_user_and_omit_the_scheme() {
    let world = World::new(api_server).await;
    let user = json!({"as": "a", "as-uid": "1", "as-groups": ["g"], "as-user-extra": {"x/y": ["z"]}});
    let file = json!({
        "current-context": "x", "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": world.address.to_string()}}], "users": [{"name": "u", "user": user}],
    });
    world.write(".kube/config", format!("{file:#}").replace("  ", "\t"));
    assert_eq!(world.look_up("provider=k8s").await, ALL);
    let request = world.requests().remove(0);
    let sent = ["user", "uid", "group", "extra-x%2fy"].map(|name| request.header(&format!("impersonate-{name}")));
    assert_eq!(sent, ["a", "1", "g", "z"]);
}

#[tokio::test]
async fn a_certificate_with_the_ca_flag_is_accepted_and_a_plugin_gets_the_cluster() {
    let params = |name: &str| {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    };
    let ca = CertifiedIssuer::self_signed(params("ca.invalid"), KeyPair::generate().unwrap()).unwrap();
    let signing_key = KeyPair::generate().unwrap();
    let cert = params("127.0.0.1").signed_by(&signing_key, &ca).unwrap();
    let world = cluster(&CertifiedKey { cert, signing_key }, None).await;
    world.write(".kube/ca.pem", ca.pem());
    let info = world.write("info", "");
    let plugin = format!(
        "exec: {{command: sh, args: [-c, 'printenv KUBERNETES_EXEC_INFO | tee {info}'], provideClusterInfo: True}}"
    );
    let extensions = "extensions: [{name: client.authentication.k8s.io/exec, extension: {audience: a}}]";
    kubeconfig(&world, &format!("certificate-authority: ca.pem\n    {extensions}"), &plugin);
    assert_eq!(world.look_up("provider=k8s").await, ALL);
    let info: serde_json::Value = serde_json::from_slice(&std::fs::read(info).unwrap()).unwrap();
    assert_eq!(info["spec"]["cluster"]["certificate-authority-data"], STANDARD.encode(ca.pem().trim_end()));
    assert_eq!(info["spec"]["cluster"]["config"]["audience"], "a");
}
