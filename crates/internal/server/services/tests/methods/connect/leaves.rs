//! Names, rights and limits of signing.
use proconsul_structs::methods::connect_ca::SignIntermediate;

use super::*;

#[tokio::test]
async fn each_kind_of_leaf_names_its_holder_and_takes_the_next_serial_number() {
    let server = founded(Features::default()).await;
    let (services, root) = (server.services(), active(server.services()));
    let paths = [WEB, "/agent/client/dc/dc1/id/n", "/agent/server/dc/dc1", "/gateway/mesh/dc/dc1"];
    for (kind, path) in paths.into_iter().enumerate() {
        let issued = sign(services, &named(path)).await.unwrap();
        let leaf = Certificate::parse(&issued.cert_pem).unwrap();
        let mut uris = [""; 4];
        uris[kind] = &leaf.names.uris[0];
        assert_eq!([issued.service_uri, issued.agent_uri, issued.server_uri, issued.kind_uri], uris);
        assert_eq!((&leaf.names, leaf.terms.serial), (&named(path), root.serial_number + 1 + kind as u64));
        assert_eq!(issued.valid_before.unix().0 - leaf.terms.not_before, 72 * 3600);
        assert_eq!(issued.raft_index.modify_index, server.store().snapshot().index);
        assert!(leaf.is_signed_by(&root.root_cert));
    }
}

#[tokio::test]
async fn wrong_names_are_refused_before_the_log() {
    let server = founded(Features::default()).await;
    let index = server.store().snapshot().index;
    let twice = Names { uris: [named(WEB).uris, named(WEB).uris].concat(), ..Names::default() };
    for (names, text) in [
        (Names::default(), "invalid number of URIs: 0"),
        (twice.clone(), "invalid number of URIs: 2"),
        (Names { emails: vec!["a@b".into()], ..named(WEB) }, "email addresses"),
        (named(""), "must be a service, mesh-gateway, or agent ID"),
        (named("/ns/other/dc/dc1/svc/web"), "Provided namespace is other and partition is default"),
        (named("/ap/p/gateway/mesh/dc/dc1"), "Provided partition is p"),
        (named("/agent/server/dc/dc2"), "different datacenter: dc2, we are dc1"),
        (Names::of_uri(format!("spiffe://other.consul{WEB}")), "different trust domain: other.consul"),
    ] {
        let refusal = sign(server.services(), &names).await.unwrap_err();
        assert!(refusal.contains(text), "{refusal}");
    }
    for (names, text) in
        [(twice, "number of URIs: 2"), (Names::of_uri("spiffe://other.consul"), "not valid for our domain")]
    {
        let backend = ServerBackend::of(server.services());
        let refusal = backend.call::<SignIntermediate>(Origin::local(), request(&names)).await.unwrap_err();
        assert!(refusal.to_string().contains(text), "{refusal}");
    }
    assert_eq!(server.store().snapshot().index, index);
}

#[tokio::test]
async fn only_a_servers_leaf_names_a_server() {
    let server = founded(Features::default()).await;
    let of_servers = [
        "server.dc1.consul".to_owned(),
        "SERVER.dc2.Consul.".to_owned(),
        "rack.1.server.dc1.consul".to_owned(),
        "*.dc1.consul".to_owned(),
        "*.server.dc1.consul".to_owned(),
        format!("server.dc1.peering.{DOMAIN}"),
        format!("*.dc1.peering.{DOMAIN}"),
    ];
    let others =
        ["localhost", "server.example.com", "server.service.consul", "*.ingress.consul", "*.ingress.dc1.consul"]
            .map(str::to_owned);
    let dns = [&of_servers[..], &others].concat();
    for (path, expected) in [
        (WEB, &others[..]),
        ("/agent/client/dc/dc1/id/n", &others),
        ("/gateway/mesh/dc/dc1", &others),
        ("/agent/server/dc/dc1", &dns),
    ] {
        let issued = sign(server.services(), &Names { dns: dns.clone(), ..named(path) }).await.unwrap();
        assert_eq!(Certificate::parse(&issued.cert_pem).unwrap().names.dns, expected, "{path}");
    }
}

#[tokio::test]
async fn each_name_needs_its_right() {
    let mut features = Features::default();
    (features.acl.enabled, features.acl.default_allow) = (true, false);
    let server = founded(features).await;
    proconsul_services::acl::initialize(server.services()).await.unwrap();
    for (path, right) in [
        ("/ns/default/dc/dc1/svc/w%65b", "'service:write' on \"web\""),
        ("/agent/client/dc/dc1/id/n", "'node:write' on \"n\""),
        ("/agent/server/dc/dc1", "'acl:write'"),
        ("/gateway/mesh/dc/dc1", "'mesh:write'"),
    ] {
        let refusal = sign(server.services(), &named(path)).await.unwrap_err();
        assert!(refusal.contains(right), "{refusal}");
        let token = server.services().acl.server_token();
        connect::sign(server.services(), &request(&named(path)).csr, Some(&token)).await.unwrap();
    }
}

#[tokio::test]
async fn the_configured_rate_holds() {
    let server = founded(Features::default()).await;
    configure(server.services(), json!({"CSRMaxPerSecond": "0.001"})).await.unwrap();
    sign(server.services(), &named(WEB)).await.unwrap();
    assert_eq!(sign(server.services(), &named(WEB)).await.unwrap_err(), "Rate limit reached, try again later");
}

#[tokio::test]
async fn with_connect_off_nothing_is_founded_or_answered() {
    let mut features = Features::default();
    features.connect_disabled = true;
    let server = founded(features).await;
    assert!(StoredCa::current(server.services()).trust_domain().is_err());
    for method in ["Roots", "Sign", "SignIntermediate", "ConfigurationGet", "ConfigurationSet"] {
        assert_eq!(server.call(&format!("ConnectCA.{method}"), &[0x80]).await.refused(), connect::NOT_ENABLED);
    }
}
