//! Configuration, rotation and pruning.
use std::time::Duration;

use proconsul_ca::{Signer, Terms};
use proconsul_state::{Entry, WatchSet};
use proconsul_structs::connect_ca::{CaConfiguration, CaConsulProviderState, CaOp, CaRequest};

use super::*;

/// Configuration with an operator's root that is valid between these hours from now.
fn own_root(from: i64, until: i64) -> Value {
    let terms = Terms { serial: 1, not_before: now() + from * 3600, not_after: now() + until * 3600 };
    let root = Signer::new_root(key(), DOMAIN, terms).unwrap();
    json!({"RootCert": root.certificate().to_pem(), "PrivateKey": root.key().reveal_pem().unwrap()})
}

fn replace_roots(server: &Server, roots: Vec<CaRoot>) {
    let index = server.store().snapshot().records::<CaRoot>(&mut WatchSet::off()).0;
    let roots = Some(roots.into_iter().map(Into::into).collect());
    server.log(Entry::ConnectCa(Box::new(CaRequest { op: CaOp::SetRoots, index, roots, ..CaRequest::default() })));
}

#[tokio::test]
async fn leaves_after_a_rotation_lead_to_both_roots_and_the_old_key_is_gone() {
    let server = founded(Features::default()).await;
    let services = server.services();
    let own_key = json!({"PrivateKey": key().reveal_pem().unwrap()});
    for config in [json!({"PrivateKeyBits": 384.0}), own_key, own_root(-1, 9), json!({})] {
        let old = active(services);
        configure(services, config).await.unwrap();
        assert_ne!(active(services).id, old.id);
        assert!(signs_under(services, &old).await && signs_under(services, &active(services)).await);
        assert_eq!(server.store().snapshot().records::<CaConsulProviderState>(&mut WatchSet::off()).1.len(), 1);
    }
    let stored = StoredCa::current(services);
    assert_eq!((stored.roots.len(), stored.trust_domain().unwrap().as_str()), (5, DOMAIN));
    assert!(stored.roots.iter().all(|root| root.active == root.rotated_out_at.is_zero()));
}

#[tokio::test]
async fn new_lifetimes_keep_the_root() {
    let server = founded(Features::default()).await;
    let root = active(server.services());
    configure(server.services(), json!({"leafcertttl": "2h", "private_key_bits": 384})).await.unwrap();
    let issued = sign(server.services(), &named(WEB)).await.unwrap();
    assert_eq!((issued.valid_before.unix().0 - issued.valid_after.unix().0, active(server.services())), (7200, root));
}

#[tokio::test]
async fn a_refused_configuration_leaves_the_authority_signing() {
    let server = founded(Features::default()).await;
    let (services, root) = (server.services(), active(server.services()));
    let built_in = [
        (json!({"LeafCertTTL": "soon"}), "error decoding 'LeafCertTTL': time: invalid duration"),
        (json!({"LeafCertTTL": ["2h"]}), "unconvertible type"),
        (json!({"LeafCertTTL": "1m"}), "greater or equal than 1h0m0s"),
        (json!({"LeafCertTTL": "9000h"}), "less than 8760h0m0s"),
        (json!({"IntermediateCertTTL": "100h"}), "(>=216h0m0s)"),
        (json!({"RootCertTTL": "100h"}), "root cert ttl: 100h0m0s"),
        (json!({"LeafCertTTL": "-1h", "SkipValidate": true}), "has expired when it is signed"),
        (json!({"PrivateKeyType": "rsa"}), "2048 or 4096"),
        (json!({"PrivateKeyBits": 224}), "unsupported key"),
        (json!({"PrivateKey": "s3cret"}), "error parsing private key: no PEM"),
        (json!({"RootCert": "x"}), "must provide a private key"),
        (
            json!({"RootCert": root.root_cert.to_string(), "PrivateKey": key().reveal_pem().unwrap()}),
            "different private key",
        ),
        (own_root(-2, -1), "has expired"),
        (own_root(1, 2), "not valid yet"),
    ];
    let others = [
        (Value::Null, "missing CA configuration"),
        (json!({"Provider": "aws-pca"}), "\"aws-pca\" is not supported"),
        (json!({"Provider": "vault"}), "must provide a Vault token"),
        (json!({"Provider": "consul", "State": {"a": "b"}}), "read-only"),
        (json!({"Provider": "consul", "ModifyIndex": 1}), "ModifyIndex did not match"),
    ];
    let built_in = built_in.map(|(config, text)| (json!({"Provider": "consul", "Config": config}), text));
    for (configuration, text) in built_in.into_iter().chain(others) {
        let refusal = set(services, configuration).await.unwrap_err();
        assert!(refusal.contains(text), "{refusal}");
        assert!(active(services) == root && signs_under(services, &root).await, "{text}");
    }
}

#[tokio::test]
async fn an_authority_that_cannot_cross_sign_is_replaced_only_by_force() {
    for old in [json!({"Provider": "aws-pca"}), json!({"Provider": "consul", "Config": {"DisableCrossSigning": true}})]
    {
        let server = founded(Features::default()).await;
        let (services, root) = (server.services(), active(server.services()));
        let config: Option<CaConfiguration> = from_slice(&to_vec(&old).unwrap()).unwrap();
        server.log(Entry::ConnectCa(Box::new(CaRequest { op: CaOp::SetConfig, config, ..CaRequest::default() })));
        let new =
            |force: bool| json!({"Provider": "consul", "Config": own_root(-1, 9), "ForceWithoutCrossSigning": force});
        assert!(set(services, new(false)).await.unwrap_err().contains("ForceWithoutCrossSigning"));
        set(services, new(true)).await.unwrap();
        assert!(signs_under(services, &active(services)).await && !signs_under(services, &root).await);
    }
}

#[tokio::test]
async fn an_expired_root_signs_nothing() {
    let server = founded(Features::default()).await;
    replace_roots(&server, vec![CaRoot { not_after: Time::from_unix(61, 0), ..active(server.services()) }]);
    let refusal = sign(server.services(), &named(WEB)).await.unwrap_err();
    assert_eq!(refusal, "root expired: certificate expired, expiration date: 1970-01-01 00:01:01 +0000 UTC ");
}

#[tokio::test(start_paused = true)]
async fn a_root_is_removed_two_leaf_lifetimes_after_its_rotation() {
    let server = founded(Features::default()).await;
    let retired = |id: &str, hours: i64| CaRoot {
        id: id.into(),
        rotated_out_at: Time::from_unix(now() - hours * 3600, 0),
        ..CaRoot::default()
    };
    let root = active(server.services());
    replace_roots(&server, vec![root.clone(), retired("recent", 143), retired("old", 145)]);
    let _task = run_task(server.services(), "old roots");
    tokio::time::sleep(Duration::from_secs(3601)).await;
    let ids: Vec<_> = StoredCa::current(server.services()).roots.iter().map(|root| root.id.clone()).collect();
    assert_eq!(ids, [root.id, "recent".into()]);
}

#[tokio::test]
async fn the_same_root_in_another_spelling_leaves_one_key() {
    let (server, mut config) = (founded(Features::default()).await, own_root(-1, 9));
    configure(server.services(), config.clone()).await.unwrap();
    let root = active(server.services());
    config["RootCert"] = config["RootCert"].as_str().unwrap().trim_end().into();
    configure(server.services(), config).await.unwrap();
    assert!(signs_under(server.services(), &root).await);
    assert_eq!(server.store().snapshot().records::<CaConsulProviderState>(&mut WatchSet::off()).1.len(), 1);
}
