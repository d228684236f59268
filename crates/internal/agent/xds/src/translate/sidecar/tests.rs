//! Rules that recordings of Consul cannot show: sharing between instances, invalid settings, and deliberate differences.
use std::sync::Arc;

use proconsul_envoy::json::to_value;
use proconsul_msgpack::Value;
use proconsul_proto::pbpeering::PeeringTrustBundle;
use proconsul_structs::{
    connect_ca::{CaRoot, IndexedCaRoots},
    discovery_chain::{
        CompiledDiscoveryChain, DiscoveryGraphNode, DiscoveryGraphNodeType, DiscoveryResolver, DiscoverySplit,
        DiscoveryTarget,
    },
    proxy::{ConnectProxyConfig, ExposePath, Opaque, ProxyMode, Upstream},
};
use serde_json::json;

use crate::{
    ResourceType, Resources,
    needs::{Environment, Kind, PREPARED_QUERY, Sidecar, Snapshot, UpstreamChain, UpstreamId},
    translate::{TranslateError, Translation},
};

const LISTENER: &str = "type.googleapis.com/envoy.config.listener.v3.Listener";

const PEER_ROOT: &str = "-----BEGIN CERTIFICATE-----
MIIBNDCB56ADAgECAhQ7E6P9JKa6OND+nBGjWtUeP4cbZTAFBgMrZXAwDzENMAsG
A1UEAwwEcGVlcjAgFw0yNjEyMjgwNzUwMTBaGA8yMTI2MTIwNDA3NTAxMFowDzEN
MAsGA1UEAwwEcGVlcjAqMAUGAytlcAMhAOwEPzEQaeH7dFPp/bAJuVepY6eZuVLk
5kM4lkIL442ho1MwUTAdBgNVHQ4EFgQUv/myzT6KO2j4g+nfmhWqsxEM48AwHwYD
VR0jBBgwFoAUv/myzT6KO2j4g+nfmhWqsxEM48AwDwYDVR0TAQH/BAUwAwEB/zAF
BgMrZXADQQD90ITSkGrzBWA2qo8CwhAWKIAElve5tBeSUI6AdFc7TTjrzVKjNwam
oqJ7RkOOADPtmaE2OKBnIgBVAdm7vEIC
-----END CERTIFICATE-----
";

fn config(pairs: &[(&str, &str)]) -> Opaque {
    Some(pairs.iter().map(|(key, value)| ((*key).into(), Value::Str((*value).into()))).collect())
}

fn translate(keys: &[(&str, &str)], needs: Sidecar) -> Result<Translation, TranslateError> {
    let mode = if needs.upstreams.implicit.is_empty() { ProxyMode::default() } else { ProxyMode::Transparent };
    let roots = Some(vec![CaRoot { root_cert: "local root".into(), ..Default::default() }.into()]);
    crate::translate::translate(&Snapshot {
        envoy_version: None,
        address: Default::default(),
        port: 0,
        service: "web-sidecar-proxy".into(),
        tagged_addresses: Arc::default(),
        proxy: Arc::new(ConnectProxyConfig {
            mode,
            config: config(keys),
            local_service_port: 8080,
            ..Default::default()
        }),
        environment: Arc::new(Environment {
            datacenter: "dc1".into(),
            advertise_address: [10, 0, 0, 9].into(),
            dns_domain: "consul.".to_owned(),
            dns_alt_domain: String::new(),
            intention_default_allow: None,
            inline_certificates: false,
        }),
        roots: Arc::new(IndexedCaRoots { trust_domain: "local.consul".into(), roots, ..Default::default() }),
        mesh: None,
        jwt_providers: Arc::default(),
        kind: Kind::Sidecar(Arc::new(needs)),
    })
}

fn listener(resources: &Resources, name: &str) -> serde_json::Value {
    to_value(LISTENER, resources.get(ResourceType::Listener, name).expect(name).message()).unwrap()
}

fn with_query(keys: &[(&str, &str)]) -> Sidecar {
    let upstream = Upstream {
        destination_type: PREPARED_QUERY.into(),
        destination_name: "db".into(),
        local_bind_port: 5432,
        config: config(keys),
        ..Default::default()
    };
    let mut needs = Sidecar::default();
    needs.upstreams.config.insert(UpstreamId::of(&upstream), upstream);
    needs
}

#[test]
fn instances_share_all_bytes_but_their_inbound_listeners() {
    let translation = translate(&[], with_query(&[])).unwrap();
    let [first, second] = ["10.0.0.1", "10.0.0.2"].map(|address| translation.for_instance(&address.into(), 21000));
    let is_shared = |own: &&crate::Resource| {
        second.get(own.kind(), own.name()).is_some_and(|other| std::ptr::eq(own.message(), other.message()))
    };
    let (shared, own): (Vec<_>, Vec<_>) = first.iter().partition(is_shared);
    assert_eq!(own.iter().map(|resource| resource.name()).collect::<Vec<_>>(), ["public_listener:10.0.0.1:21000"]);
    assert_eq!(shared.len(), 5, "{shared:?}");
}

#[test]
fn an_exposed_check_admits_only_this_node() {
    let check = ExposePath {
        listener_port: 21500,
        path: "/health".into(),
        local_path_port: 8081,
        protocol: "http".into(),
        parsed_from_check: true,
    };
    let needs = Sidecar { exposed_checks: vec![check], ..Default::default() };
    let resources = translate(&[], needs).unwrap().for_instance(&"10.0.0.1".into(), 21000);
    let exposed = listener(&resources, "exposed_path_health:10.0.0.1:21500");
    let ranges = exposed["filterChains"][0]["filterChainMatch"]["sourcePrefixRanges"].as_array().unwrap();
    let expected =
        [json!({"addressPrefix": "127.0.0.1", "prefixLen": 8}), json!({"addressPrefix": "10.0.0.9", "prefixLen": 32})];
    assert_eq!(ranges[..2], expected);
    assert!(resources.get(ResourceType::Cluster, "exposed_cluster_8081").is_some());
}

#[test]
fn the_default_chain_of_a_custom_public_listener_gets_mtls_and_intentions() {
    let own = json!({"@type": LISTENER, "name": "own", "defaultFilterChain": {"filters": [{"name": "mine"}]}});
    let translation = translate(&[("envoy_public_listener_json", &own.to_string())], Sidecar::default()).unwrap();
    let chain = &listener(&translation.shared, "own")["defaultFilterChain"];
    assert_eq!(chain["transportSocket"]["typedConfig"]["requireClientCertificate"], true);
    assert_eq!(chain["filters"][0]["name"], "envoy.filters.network.rbac");
}

#[test]
fn a_public_listener_limits_the_age_of_http_connections_unless_the_user_has() {
    let last_filter = |keys: &[(&str, &str)], name: &str| {
        let resources = translate(keys, Sidecar::default()).unwrap().for_instance(&"10.0.0.1".into(), 21000);
        listener(&resources, name)["filterChains"][0]["filters"].as_array().unwrap().last().unwrap()["typedConfig"]
            .clone()
    };
    let public = "public_listener:10.0.0.1:21000";
    for protocol in ["http", "http2", "grpc"] {
        let manager = last_filter(&[("protocol", protocol)], public);
        assert_eq!(manager["commonHttpProtocolOptions"]["maxConnectionDuration"], "3600s");
        assert_eq!(manager["http1SafeMaxConnectionDuration"], true);
    }
    assert!(!last_filter(&[("protocol", "tcp")], public).to_string().contains("Duration"));

    for (options, expected) in [(json!({}), "3600s"), (json!({"maxConnectionDuration": "60s"}), "60s")] {
        let manager = json!({
            "@type": "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
            "statPrefix": "own",
            "commonHttpProtocolOptions": options,
        });
        let filter = json!({"name": crate::translate::proxying::CONNECTION_MANAGER, "typedConfig": manager});
        let own = json!({"@type": LISTENER, "name": "own", "filterChains": [{"filters": [filter]}]}).to_string();
        let manager = last_filter(&[("envoy_public_listener_json", &own)], "own");
        assert_eq!(manager["commonHttpProtocolOptions"]["maxConnectionDuration"], expected);
    }
}

#[test]
fn a_callers_certificate_header_is_replaced_unless_the_service_is_exported() {
    let peer = PeeringTrustBundle { peer_name: "east".to_owned(), ..Default::default() };
    for (peers, expected) in [(vec![], "SANITIZE_SET"), (vec![peer], "APPEND_FORWARD")] {
        let needs = Sidecar { inbound_bundles: Arc::new(peers), ..Default::default() };
        let resources = translate(&[("protocol", "http")], needs).unwrap().for_instance(&Default::default(), 21000);
        let public = listener(&resources, "public_listener:0.0.0.0:21000");
        assert_eq!(public["filterChains"][0]["filters"][0]["typedConfig"]["forwardClientCertDetails"], expected);
    }
}

/// Returns the secret against which the public listener validates callers.
fn inbound_roots(resources: &Resources) -> serde_json::Value {
    let public = listener(resources, "public_listener:0.0.0.0:21000");
    let common = &public["filterChains"][0]["transportSocket"]["typedConfig"]["commonTlsContext"];
    let name = common["validationContextSdsSecretConfig"]["name"].as_str().unwrap();
    to_value(ResourceType::Secret.url(), resources.get(ResourceType::Secret, name).unwrap().message()).unwrap()
}

#[test]
fn the_public_listener_changes_with_the_trusted_peers_and_not_with_their_roots() {
    let with = |peers: &[(&str, usize)]| {
        let bundle = |(name, roots): &(&str, usize)| PeeringTrustBundle {
            peer_name: (*name).to_owned(),
            trust_domain: format!("{name}.consul"),
            root_pe_ms: vec![PEER_ROOT.to_owned(); *roots],
            ..Default::default()
        };
        let needs = Sidecar { inbound_bundles: Arc::new(peers.iter().map(bundle).collect()), ..Default::default() };
        translate(&[], needs).unwrap().for_instance(&Default::default(), 21000)
    };
    let [one, rotated, two] = [&[("east", 1)][..], &[("east", 2)], &[("east", 1), ("west", 1)]].map(with);
    assert_eq!(one.of(ResourceType::Listener), rotated.of(ResourceType::Listener));
    assert_ne!(inbound_roots(&one), inbound_roots(&rotated));
    assert_ne!(one.of(ResourceType::Listener), two.of(ResourceType::Listener));
}

#[test]
fn a_peer_cannot_replace_the_roots_of_the_local_trust_domain_or_add_invalid_roots() {
    let bundle = |domain: &str| PeeringTrustBundle {
        trust_domain: domain.to_owned(),
        root_pe_ms: vec![PEER_ROOT.to_owned()],
        ..Default::default()
    };
    let needs = Sidecar {
        inbound_bundles: Arc::new(vec![
            bundle("local.consul"),
            bundle("peer.consul"),
            PeeringTrustBundle { root_pe_ms: vec!["no certificate".to_owned()], ..bundle("broken.consul") },
        ]),
        ..Default::default()
    };
    let resources = translate(&[], needs).unwrap().for_instance(&Default::default(), 21000);
    let validation = &inbound_roots(&resources)["validationContext"];
    let expected = json!([
        {"name": "local.consul", "trustBundle": {"inlineString": "local root\n"}},
        {"name": "peer.consul", "trustBundle": {"inlineString": PEER_ROOT}},
    ]);
    assert_eq!(validation["customValidatorConfig"]["typedConfig"]["trustDomains"], expected);
}

#[test]
fn an_invalid_escape_hatch_fails_the_translation_and_is_named() {
    for invalid in ["{", "{}x", r#"{"name": "no type"}"#, r#"{"@type": "type.googleapis.com/no.Such"}"#] {
        let of_proxy = ["envoy_public_listener_json", "envoy_local_cluster_json"]
            .map(|key| (key, translate(&[(key, invalid)], Sidecar::default())));
        let of_upstream = ["envoy_listener_json", "envoy_cluster_json"]
            .map(|key| (key, translate(&[], with_query(&[(key, invalid)]))));
        for (key, outcome) in of_proxy.into_iter().chain(of_upstream) {
            assert!(outcome.unwrap_err().to_string().contains(key), "{key} = {invalid}");
        }
    }
}

#[test]
fn invalid_tracing_costs_only_the_tracing() {
    let keys = [("protocol", "http"), ("envoy_listener_tracing_json", "{")];
    let [with, without] = [&keys[..], &keys[..1]].map(|keys| translate(keys, Sidecar::default()).unwrap());
    assert_eq!(with.for_instance(&Default::default(), 1), without.for_instance(&Default::default(), 1));
    assert!(matches!(with.warnings.as_slice(), [one] if one.contains("envoy_listener_tracing_json")));
}

#[test]
fn a_splitter_that_leads_only_to_an_unknown_peer_costs_only_its_route() {
    let splitter = DiscoveryGraphNode {
        node_type: DiscoveryGraphNodeType::Splitter,
        splits: Some(vec![DiscoverySplit { next_node: "resolver".into(), ..Default::default() }]),
        ..Default::default()
    };
    let resolver = DiscoveryGraphNode {
        node_type: DiscoveryGraphNodeType::Resolver,
        resolver: Some(DiscoveryResolver { target: "target".into(), ..Default::default() }),
        ..Default::default()
    };
    let chain = Arc::new(CompiledDiscoveryChain {
        service_name: "db".into(),
        protocol: "http".into(),
        start_node: "splitter".into(),
        nodes: Some([("splitter".into(), splitter), ("resolver".into(), resolver)].into()),
        targets: Some([("target".into(), DiscoveryTarget { peer: "deleted".into(), ..Default::default() })].into()),
        ..Default::default()
    });
    let upstream = Upstream { destination_name: "db".into(), local_bind_port: 5432, ..Default::default() };
    let mut needs = Sidecar::default();
    needs.upstreams.chains.insert(UpstreamId::of(&upstream), UpstreamChain { chain, ..Default::default() });
    needs.upstreams.config.insert(UpstreamId::of(&upstream), upstream);
    let translation = translate(&[], needs).unwrap();
    assert!(matches!(translation.warnings.as_slice(), [one] if one.contains("splitter")), "{:?}", translation.warnings);
}

#[test]
fn connections_to_an_upstream_that_is_left_out_do_not_pass_through() {
    let without_nodes = CompiledDiscoveryChain {
        default: true,
        auto_virtual_ips: Some(vec!["240.0.0.1".into()]),
        ..Default::default()
    };
    let id = UpstreamId::service("db".into());
    let mut needs = Sidecar::default();
    needs.upstreams.chains.insert(id.clone(), UpstreamChain { chain: Arc::new(without_nodes), ..Default::default() });
    needs.upstreams.implicit.insert(id);
    let outbound = listener(&translate(&[], needs).unwrap().shared, "outbound_listener:127.0.0.1:15001");
    let matching = json!({"prefixRanges": [{"addressPrefix": "240.0.0.1", "prefixLen": 32}]});
    assert_eq!(outbound["filterChains"], json!([{"filterChainMatch": matching}]));
}

#[test]
fn a_transparent_proxy_that_binds_to_ipv6_also_takes_redirected_ipv6_connections() {
    let ipv6 = json!([{"address": {"socketAddress": {"address": "::1", "portValue": 15001}}}]);
    for (bind_address, expected) in [("::", ipv6), ("0.0.0.0", json!(null))] {
        let mut needs = Sidecar::default();
        needs.upstreams.implicit.insert(UpstreamId::service("db".into()));
        let translation = translate(&[("bind_address", bind_address)], needs).unwrap();
        assert_eq!(listener(&translation.shared, "outbound_listener:127.0.0.1:15001")["additionalAddresses"], expected);
    }
}
