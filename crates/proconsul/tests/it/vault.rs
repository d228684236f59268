//! Vault as the CA, with a real Vault from the `PATH`.
mod replacement; // intermediates that cannot sign
mod servers; // Vault, and the servers that use it
#[cfg(target_os = "linux")]
mod switch; // doctor migrate contacts Vault

use std::net::TcpListener;

use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};
use serde_json::{Value, json};
use servers::{Agent, ROOT_TOKEN, TLS_NAME, Vault};

use crate::{
    certs::{CLIENT, SERVER, write},
    support::{Running, err, eventually, until},
};

/// The page whose Vault policy is tested.
const MANUAL: &str = include_str!("../../../../docs/mesh/connect-ca.md");

const JWT_KEY: &str = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAqgErACud64RcS7S6xk4XnH7bfMFd/dbOpdobRJ+07/8=\n-----END PUBLIC KEY-----";

/// Token of [`JWT_KEY`] for the subject `web`, valid until 2100.
const JWT: &str = "eyJhbGciOiJFZERTQSJ9.eyJuYmYiOjEsImV4cCI6NDEwMjQ0NDgwMCwic3ViIjoid2ViIn0.\
    jN-WpxXkgdkvb-6pxsCU1Qxi_eAh4KcbJE-pDDT0-D2CIvHFHpalclzIXXdz4OR5QSSx5Hf3GWB3Q8OQMZ7SAQ";

/// Stores the manual's policy as `mesh`, for the mounts `connect-root` and `connect-intermediate`.
fn add_documented_policy(vault: &Vault) {
    let policy = MANUAL.split("```hcl\n").find(|block| block.starts_with("path ")).unwrap();
    vault.put("sys/policies/acl/mesh", json!({"policy": policy.split_once("```").unwrap().0}));
}

fn documented_mounts(vault: &Vault, more: Value) -> Value {
    vault.config("connect-root", "connect-intermediate", more)
}

#[test]
#[ignore = "needs Vault"]
fn the_documented_policy_suffices_to_found_renew_and_leave_the_ca() {
    let vault = Vault::start();
    add_documented_policy(&vault);
    let created =
        vault.put("auth/token/create", json!({"policies": ["mesh"], "no_default_policy": true, "period": "1h"}));
    let token = created["auth"]["client_token"].as_str().unwrap();
    // Vault backdates by 30 s, so half of this intermediate's life is over after 5 s.
    let ca_config = json!({
        "address": documented_mounts(&vault, json!({}))["Address"], "token": token,
        "root_pki_path": "connect-root", "intermediate_pki_path": "/connect-intermediate/",
        "intermediate_cert_ttl": "40s", "leaf_cert_ttl": "15s", "SkipValidate": true,
    });
    let server = Agent::with_vault(&vault, &ca_config);
    let first = server.root();
    assert_eq!(first["Name"], "Vault CA Primary Cert");
    assert_eq!(
        first["RootCert"].as_str().unwrap().trim(),
        vault.get("connect-root/cert/ca")["certificate"].as_str().unwrap().trim()
    );
    assert!(server.signs_under(&first));

    let renewed = server.root_where(|root| root["SigningKeyID"] != first["SigningKeyID"]);
    assert!(renewed["ID"] == first["ID"] && server.signs_under(&first));
    // Vault deletes a key only after its issuer.
    let keys = || vault.get("connect-intermediate/keys?list=true")["keys"].as_array().unwrap().len();
    until("the former key is deleted", keys, |count| *count == 1);
    let facts = vault.put("auth/token/lookup", json!({"token": token}));
    assert!(facts["data"]["last_renewal_time"].is_number(), "{facts}");

    server.set("consul", &json!({}), false).unwrap();
    assert!(server.signs_under(&first) && server.signs_under(&server.root()));
    assert!(vault.has_mount("connect-root") && !vault.has_mount("connect-intermediate"));

    let metrics = server.call("GET", "agent/metrics", &Value::Null).unwrap().to_string();
    let shown = server.call("GET", "agent/self", &Value::Null).unwrap().to_string();
    let log = server.0.log_lines().join("\n");
    assert!(
        log.contains("request to Vault") && !log.contains(token) && !shown.contains(token) && !metrics.contains(token)
    );
}

#[test]
#[ignore = "needs Vault"]
fn each_rotation_is_cross_signed_unless_it_is_forced() {
    let vault = Vault::start();
    let server = Agent::server(&vault, &json!({}));
    let rsa = json!({"PrivateKeyType": "rsa", "PrivateKeyBits": 2048});
    for (config, is_forced) in [
        (vault.config("a", "one", json!({})), false),
        (vault.config("b", "one", json!({"PrivateKeyBits": 384})), false),
        (vault.config("a", "two", json!({})), true),
        (vault.config("c", "three", rsa), false),
    ] {
        let old = server.root();
        server.set("vault", &config, is_forced).unwrap();
        let new = server.root();
        assert!(new["ID"] != old["ID"] && server.signs_under(&new), "{config}");
        assert_eq!(server.signs_under(&old), !is_forced, "{config}");
    }
    assert!(!vault.has_mount("one") && !vault.has_mount("two"));

    let root = server.root();
    let with_key = |more: Value| {
        let mut config = vault.config("c", "three", more);
        (config["PrivateKeyType"], config["PrivateKeyBits"]) = ("rsa".into(), 2048.into());
        config
    };
    for (config, text) in [
        (vault.config("c", "three", json!({})), "cannot update the PrivateKeyType field"),
        (vault.config("", "three", json!({})), "valid path to a root PKI backend"),
        (with_key(json!({"Token": "wrong"})), "status 403"),
        (with_key(json!({"Address": "vault.example"})), "Address must be"),
    ] {
        let refusal = server.set("vault", &config, false).unwrap_err();
        assert!(refusal.contains(text), "{refusal}");
    }
    server.set("vault", &with_key(json!({"LeafCertTTL": "100h"})), false).unwrap();
    assert_eq!((server.root(), vault.get("three/roles/leaf-cert")["max_ttl"].take()), (root.clone(), 360_000.into()));
    server.set("vault", &with_key(json!({"IntermediatePKIPath": "four"})), false).unwrap();
    assert!(server.root()["ID"] == root["ID"] && server.root()["SigningKeyID"] != root["SigningKeyID"]);
    assert!(server.signs_under(&root));
}

#[test]
#[ignore = "needs Vault"]
fn two_datacenters_work_with_each_pair_of_providers_and_under_an_outside_root() {
    let vault = Vault::start();
    let primary = Agent::server(&vault, &json!({"node_name": "first", "primary_datacenter": "dc1"}));
    let secondary = Agent::server(
        &vault,
        &json!({
            "node_name": "second", "datacenter": "dc2", "primary_datacenter": "dc1", "retry_join_wan": [primary.address("serf_wan")],
            "connect": {"ca_provider": "vault", "ca_config": vault.config("", "dc2", json!({}))},
        }),
    );
    let follows = || {
        let root = primary.root();
        secondary.root_where(|own| own["ID"] == root["ID"]);
        assert!(primary.signs_under(&root) && secondary.signs_under(&root));
        root
    };
    let built_in = follows();
    primary.set("vault", &vault.config("root", "dc1", json!({})), false).unwrap();
    follows();
    assert!(secondary.signs_under(&built_in));
    secondary.set("consul", &json!({}), false).unwrap();
    follows();
    secondary.set("vault", &vault.config("", "dc2-again", json!({})), false).unwrap();
    follows();

    for mount in ["company", "department"] {
        vault.put(&format!("sys/mounts/{mount}"), json!({"type": "pki", "config": {"max_lease_ttl": "87600h"}}));
    }
    let subject = |name: &str| json!({"common_name": name, "key_type": "ec", "key_bits": 256, "ttl": "80000h"});
    let company = vault.put("company/root/generate/internal", subject("company"))["data"]["certificate"].take();
    let csr = vault.put("department/intermediate/generate/internal", subject("department"))["data"]["csr"].take();
    let signed =
        vault.put("company/root/sign-intermediate", json!({"csr": csr, "use_csr_values": true, "ttl": "40000h"}));
    let chain = format!("{}\n{}", signed["data"]["certificate"].as_str().unwrap(), company.as_str().unwrap());
    vault.put("department/intermediate/set-signed", json!({"certificate": chain}));
    // Vault cross-signs only self-signed roots.
    let before = primary.root();
    let config = vault.config("department", "dc1", json!({}));
    assert!(primary.set("vault", &config, false).unwrap_err().contains("ForceWithoutCrossSigning"));
    assert!(primary.signs_under(&before));
    primary.set("vault", &config, true).unwrap();
    assert_eq!(follows()["RootCert"].as_str().unwrap().trim(), chain);
}

#[test]
#[ignore = "needs Vault"]
fn every_auth_method_logs_in_over_tls_and_again_when_its_token_is_revoked() {
    let vault = Vault::start();
    add_documented_policy(&vault);
    for method in ["approle", "cert", "jwt", "userpass"] {
        vault.put(&format!("sys/auth/{method}"), json!({"type": method}));
    }
    let client = vault.ca.make("client", &CLIENT);
    vault.put(
        "auth/cert/certs/mesh",
        json!({"token_policies": "mesh", "certificate": std::fs::read_to_string(&vault.ca.file).unwrap()}),
    );
    vault.put("auth/userpass/users/mesh", json!({"token_policies": "mesh", "password": "the-password"}));
    vault.put("auth/jwt/config", json!({"jwt_validation_pubkeys": [JWT_KEY], "jwt_supported_algs": ["EdDSA"]}));
    vault.put(
        "auth/jwt/role/mesh",
        json!({"token_policies": "mesh", "role_type": "jwt", "user_claim": "sub", "bound_subject": "web"}),
    );
    vault.put("auth/approle/role/mesh", json!({"token_policies": "mesh", "role_id": "the-role"}));
    vault.put("auth/approle/role/mesh/custom-secret-id", json!({"secret_id": "the-secret"}));
    let with_tls = |method: Value| {
        documented_mounts(
            &vault,
            json!({
                "Address": format!("https://{}", vault.tls_port.address), "Token": "", "AuthMethod": method,
                "CAFile": vault.ca.file, "TLSServerName": TLS_NAME, "CertFile": client.cert_file, "KeyFile": client.key_file,
            }),
        )
    };
    let user = json!({"username": "mesh", "password": "the-password"});
    let server = Agent::server(&vault, &json!({}));
    // The methods that need an outside service send the same requests as the methods that stand in for them.
    for (kind, mount, params) in [
        ("approle", "", json!({"role_id": "the-role", "secret_id": "the-secret"})),
        ("jwt", "", json!({"role": "mesh", "jwt": JWT})),
        ("kubernetes", "jwt", json!({"role": "mesh", "jwt": JWT})),
        ("ldap", "userpass", user.clone()),
        ("userpass", "", user),
        ("cert", "", json!({})),
    ] {
        server.set("vault", &with_tls(json!({"Type": kind, "MountPath": mount, "Params": params})), false).unwrap();
        vault.put(&format!("sys/leases/revoke-prefix/auth/{}", if mount.is_empty() { kind } else { mount }), json!({}));
        assert!(server.signs_under(&server.root()), "{kind}");
    }
    let outside = json!({"Type": "jwt", "Params": {"role": "mesh", "path": write(&vault.directory, "jwt", JWT)}});
    assert!(server.set("vault", &with_tls(outside), false).unwrap_err().contains("outside the allowed directories"));

    let changed = |keys: Value| {
        let mut config = with_tls(json!({"Type": "cert"}));
        config.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
        server.set("vault", &config, false)
    };
    let stranger = vault.ca.self_signed("stranger", &SERVER).cert_file;
    for keys in [json!({"TLSServerName": ""}), json!({"TLSServerName": "other.example"}), json!({"CAFile": stranger})] {
        assert!(changed(keys).unwrap_err().contains("invalid peer certificate"));
    }
    changed(json!({"CAFile": stranger, "TLSSkipVerify": true})).unwrap();
    changed(json!({"CAFile": "", "CAPath": vault.directory.path()})).unwrap();
}

#[test]
#[ignore = "needs Vault"]
fn a_sealed_or_emptied_vault_fails_only_new_leaves_and_signing_resumes() {
    let vault = Vault::start();
    let unseal = || vault.put("sys/unseal", json!({"key": vault.unseal_key()}));
    vault.put("sys/seal", json!({}));
    let server = Agent::with_vault(&vault, &vault.config("root", "signing", json!({})));
    server.0.logged("Vault is sealed");
    unseal();
    let root = server.root();
    let held = server.leaf_of("web").unwrap();

    vault.put("sys/seal", json!({}));
    let refusal = server.new_leaf().unwrap_err();
    assert!(refusal.contains("Vault is sealed") && !refusal.contains(ROOT_TOKEN), "{refusal}");
    assert_eq!(server.leaf_of("web").unwrap()["CertPEM"], held["CertPEM"]);
    unseal();
    eventually("signing resumes", || server.new_leaf());
    assert_eq!(server.root(), root);

    vault.try_call("DELETE", "sys/mounts/signing", &Value::Null).unwrap();
    eventually("the mount is made again", || server.new_leaf());
    assert!(server.root()["SigningKeyID"] != root["SigningKeyID"] && server.signs_under(&root));

    vault.put("sys/seal", json!({}));
    assert!(server.set("consul", &json!({}), false).unwrap_err().contains("ForceWithoutCrossSigning"));
    server.set("consul", &json!({}), true).unwrap();
    assert!(server.signs_under(&server.root()));
}

#[test]
#[ignore = "needs Vault"]
fn an_intermediate_that_vault_has_switched_to_is_published_before_its_leaves() {
    let vault = Vault::start();
    let server = Agent::with_vault(&vault, &vault.config("root", "signing", json!({})));
    let root = server.root();
    // A leader that stops before its log entry leaves Vault in this state.
    let uri = format!("spiffe://{}.consul", root["ExternalTrustDomain"].as_str().unwrap());
    let subject = json!({"common_name": "next", "uri_sans": uri, "key_type": "ec", "key_bits": 256});
    let csr = vault.put("signing/intermediate/generate/internal", subject)["data"]["csr"].take();
    let signed = vault.put("root/root/sign-intermediate", json!({"csr": csr, "use_csr_values": true, "ttl": "800h"}));
    let certificate = signed["data"]["certificate"].as_str().unwrap();
    let imported = vault.put("signing/intermediate/set-signed", json!({"certificate": certificate}));
    vault.put("signing/config/issuers", json!({"default": imported["data"]["imported_issuers"][0]}));
    let leaf = eventually("a leaf is signed", || server.new_leaf());
    assert!(leaf["CertPEM"].as_str().unwrap().trim().ends_with(certificate) && server.signs_under(&root));
    assert_eq!(leaf["SerialNumber"].as_str().unwrap().split(':').nth(12).map(str::len), Some(2), "{leaf}");

    // Vault would copy this spelling, which no intention for `web` matches.
    let csr_with = |name: &str, change: fn(&mut CertificateParams)| {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.subject_alt_names =
            vec![SanType::URI(format!("{uri}/ns/default/dc/dc1/svc/{name}").try_into().unwrap())];
        change(&mut params);
        params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap()
    };
    let csr = |name| csr_with(name, |_| ());
    assert!(
        err(&server.0.call("ConnectCA.Sign", &json!({"CSR": csr("%77eb")}).to_string())).contains("must be spelled")
    );
    // Vault would also copy a server's name, even from the subject.
    for csr in [
        csr_with("web", |it| it.subject_alt_names.push(SanType::DnsName("server.dc1.consul".try_into().unwrap()))),
        csr_with("web", |it| it.distinguished_name.push(DnType::CommonName, "server.dc1.consul")),
    ] {
        assert!(err(&server.0.call("ConnectCA.Sign", &json!({"CSR": csr}).to_string())).contains("names a server"));
    }
    let sign = "hashicorp.consul.connectca.ConnectCAService/Sign";
    let reply = server.0.reply(sign, &json!({"csr": csr("web")}).to_string()).to_string();
    assert_eq!(reply.matches("BEGIN CERTIFICATE").count(), 3, "{reply}");
}

#[test]
#[ignore = "needs Vault"]
fn client_agents_get_their_certificates_from_vault() {
    let vault = Vault::start();
    let pair = vault.ca.make("server", &SERVER);
    let server = Agent::server(
        &vault,
        &json!({
            "auto_encrypt": {"allow_tls": true},
            "auto_config": {"authorization": {"enabled": true, "static": {"jwt_validation_pub_keys": [JWT_KEY]}}},
            "connect": {"ca_provider": "vault", "ca_config": vault.config("root", "signing", json!({}))},
            "tls": {"internal_rpc": {
                "ca_file": vault.ca.file, "cert_file": pair.cert_file, "key_file": pair.key_file,
                "verify_incoming": true, "verify_server_hostname": true,
            }},
        }),
    );
    let root = server.root();
    for (key, value) in [
        ("auto_encrypt", json!({"tls": true})),
        ("auto_config", json!({"enabled": true, "intro_token": JWT, "server_addresses": [server.address("rpc")]})),
    ] {
        let config = json!({
            key: value, "node_name": key.replace('_', "-"), "data_dir": vault.directory.path().join(key),
            "retry_join": [server.address("serf_lan")], "ports": {"server": server.0.address.port()},
            "tls": {"internal_rpc": {"ca_file": vault.ca.file, "verify_outgoing": true, "verify_server_hostname": true}},
        });
        let file = write(&vault.directory, "client.json", &config.to_string());
        let arguments =
            ["agent", "--json", "-bind=127.0.0.1", "-serf-lan-port=0", "-admin-port=-1", "-config-file", &file];
        let client = Agent(Running::start(&arguments));
        eventually("the server accepts the client's certificate", || client.new_leaf());
        assert!(client.signs_under(&root), "{key}");
    }
}

#[test]
fn a_server_starts_and_serves_while_vault_is_silent() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let directory = tempfile::TempDir::new().unwrap();
    let config = json!({"connect": {"ca_provider": "vault", "ca_config": {
        "address": format!("http://{}", silent.local_addr().unwrap()), "token": ROOT_TOKEN,
        "root_pki_path": "root", "intermediate_pki_path": "signing",
    }}});
    let server = Agent::server_in(&directory, &config);
    let _held_open = silent.accept().unwrap();
    server.0.put("a", "Yg==");
    assert_eq!(server.0.reply("ConnectCA.Roots", "{}")["ActiveRootID"], "");
}
