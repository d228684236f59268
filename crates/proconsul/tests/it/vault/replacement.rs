//! Intermediates that Vault cannot sign with.
use std::cell::Cell;

use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};
use serde_json::{Value, json};

use super::servers::{Agent, Vault};
use crate::support::{err, until};

fn with_ttls(vault: &Vault, leaf: &str, intermediate: &str) -> Value {
    vault.config("root", "signing", json!({"LeafCertTTL": leaf, "IntermediateCertTTL": intermediate}))
}

#[test]
#[ignore = "needs Vault"]
fn an_intermediate_that_is_revoked_restricted_or_deleted_is_replaced_without_a_restart() {
    let vault = Vault::start();
    let server = Agent::server(&vault, &json!({}));
    for (mount, verb, action, body) in [
        ("revoked", "PUT", "/revoke", json!({})),
        ("restricted", "PUT", "", json!({"usage": "read-only"})),
        ("deleted", "DELETE", "", Value::Null),
    ] {
        server.set("vault", &vault.config("root", mount, json!({})), false).unwrap();
        let root = server.root();
        vault.try_call(verb, &format!("{mount}/issuer/default{action}"), &body).unwrap();
        assert!(server.signs_under(&root), "{mount}");
        assert_ne!(server.root()["SigningKeyID"], root["SigningKeyID"], "{mount}");
    }
}

#[test]
#[ignore = "needs Vault"]
fn longer_leaves_get_a_longer_intermediate_or_are_refused() {
    let vault = Vault::start();
    let server = Agent::with_vault(&vault, &with_ttls(&vault, "24h", "72h"));
    let root = server.root();
    vault.put("sys/mounts/root/tune", json!({"default_lease_ttl": "100h", "max_lease_ttl": "100h"}));
    let refusal = server.set("vault", &with_ttls(&vault, "168h", "8760h"), false).unwrap_err();
    assert!(refusal.contains("a leaf would outlive a new intermediate too"), "{refusal}");
    assert!(server.signs_under(&root) && server.root() == root);

    vault.put("sys/mounts/root/tune", json!({"max_lease_ttl": "87600h"}));
    server.set("vault", &with_ttls(&vault, "168h", "8760h"), false).unwrap();
    server.new_leaf().unwrap();
    assert!(server.signs_under(&root) && server.root()["SigningKeyID"] != root["SigningKeyID"]);
}

#[test]
#[ignore = "needs Vault"]
fn a_bad_csr_replaces_nothing_and_replacements_that_do_not_help_are_limited() {
    let vault = Vault::start();
    let server = Agent::with_vault(&vault, &with_ttls(&vault, "24h", "72h"));
    let root = server.root();
    let uri = format!("spiffe://{}.consul/ns/default/dc/dc1/svc/web", root["ExternalTrustDomain"].as_str().unwrap());
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "no host name");
    params.subject_alt_names = vec![SanType::URI(uri.try_into().unwrap())];
    let csr = params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap();
    let signatures = Cell::new(0);
    let fail_and_count = || {
        assert!(err(&server.0.call("ConnectCA.Sign", &json!({"CSR": csr}).to_string())).contains("status 400"));
        let is_signature = |line: &String| line.contains("sign/leaf-cert") && line.contains("status=200");
        signatures.set(signatures.get() + server.0.log_lines().into_iter().filter(is_signature).count());
        signatures.get()
    };
    until("the failures lead to trial signatures", fail_and_count, |count| *count >= 3);
    assert_eq!(server.root(), root);

    vault.put("sys/mounts/root/tune", json!({"default_lease_ttl": "10h", "max_lease_ttl": "10h"}));
    vault.put("signing/issuer/default/revoke", json!({}));
    server.new_leaf().unwrap_err();
    server.0.logged("the next replacement is allowed in");
    assert_eq!(server.root(), root);
    assert_eq!(vault.get("signing/keys?list=true")["keys"].as_array().unwrap().len(), 2);
}

#[test]
#[ignore = "needs Vault"]
fn replacements_of_a_deleted_intermediate_are_limited() {
    let vault = Vault::start();
    let server = Agent::with_vault(&vault, &with_ttls(&vault, "24h", "72h"));
    server.root();
    let delete = || {
        let _already_deleted = vault.try_call("DELETE", "signing/issuer/default", &Value::Null);
        let _wakes_the_leader = server.new_leaf();
        server.0.log_lines().join("\n")
    };
    until("a pause", delete, |log| log.contains("missing from Vault: the next replacement is allowed in"));
}
