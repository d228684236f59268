//! Keys of the certificate authority.
use super::{hcl, load_texts, warned};

#[test]
fn files_add_up_to_a_first_configuration() {
    let first = "connect { ca_config { leaf_cert_ttl = \"2h\"\n private_key_bits = 521 } }";
    let second = r#"{"connect": {"ca_config": {"private_key_bits": 384, "cluster_id": "11111111-2222-3333-4444-555555555555"}}}"#;
    let loaded = load_texts(&[("a.hcl", first), ("b.json", second)]).unwrap();
    let config = loaded.features.connect.first_configuration().unwrap();
    let value = |key: &str| config.config.reveal().as_ref().unwrap()[key.as_bytes()].clone();
    assert_eq!(
        ["LeafCertTTL", "PrivateKeyBits", "RootCertTTL"].map(value),
        ["2h".into(), 384_i64.into(), "87600h".into()]
    );
    assert_eq!(config.cluster_id, "11111111-2222-3333-4444-555555555555");
    assert_eq!(warned(&loaded), []);
}

#[test]
fn auto_encrypt_turns_connect_on() {
    let is_off = |more: &str| hcl(&format!("connect {{ enabled = false }}\n{more}")).unwrap().features.connect_disabled;
    assert!(is_off("") && !is_off("auto_encrypt { allow_tls = true }"));
}

#[test]
fn settings_that_stop_consul_are_errors() {
    for (keys, text) in [
        ("ca_provider = \"other\"", "other is not a valid CA provider"),
        ("ca_config { cluster_id = \"x\" }", "not a valid UUID"),
        ("ca_provider = \"consul\"\nca_config { leaf_cert_ttl = \"1s\" }", "leaf cert TTL must be greater"),
        ("ca_provider = \"vault\"", "must provide a Vault token or configure a Vault auth method"),
        ("ca_provider = \"vault\"\nca_config { token = \"t\"\nintermediate_pki_path = \"i\" }", "path to a root PKI"),
        ("ca_config = 1", "must be one object"),
    ] {
        let told = hcl(&format!("connect {{\n{keys}\n}}")).unwrap_err().to_string();
        assert!(told.contains(text), "{told:?}");
    }
}

#[test]
fn an_authority_that_this_server_cannot_be_is_a_loud_warning() {
    for keys in [
        "ca_provider = \"aws-pca\"",
        "ca_config { private_key_bits = 224 }",
        "ca_config { private_key = [\"s3cret\"] }",
    ] {
        let warnings = hcl(&format!("connect {{ {keys} }}")).unwrap().warnings;
        assert!(warnings[0].harmful && !warnings[0].text.contains("s3cret"), "{warnings:?}");
    }
}

/// Keys of a secondary datacenter with Vault, which needs no root mount.
fn vault_with(auth_method: &str) -> String {
    format!(
        "primary_datacenter = \"other\"\nconnect {{\nca_provider = \"vault\"\nca_config {{\n\
         address = \"https://vault.example\"\nintermediate_pki_path = \"pki\"\nauth_method {auth_method}\n}}\n}}"
    )
}

#[test]
fn the_auth_method_for_vault_is_stored_as_maps() {
    for written in [
        "{\ntype = \"approle\"\nparams {\nrole_id = \"r\"\n}\n}",
        "= {\ntype = \"approle\"\nparams = {\nrole_id = \"r\"\n}\n}",
    ] {
        let loaded = hcl(&vault_with(written)).unwrap();
        let config = loaded.features.connect.first_configuration().unwrap();
        let value = |key: &str| config.config.reveal().as_ref().unwrap()[key.as_bytes()].clone();
        assert_eq!(value("IntermediatePKIPath"), "pki".into());
        assert_eq!(value("auth_method").get("params").unwrap().get("role_id"), Some(&"r".into()));
        assert_eq!(warned(&loaded), []);
    }
}

#[test]
fn a_login_to_vault_that_cannot_succeed_is_a_loud_warning() {
    for (written, text) in [
        ("{\ntype = \"azure\"\n}", "auth method \"azure\" is not supported"),
        ("{\ntype = \"approle\"\nparams {\nrole_id_file_path = \"/nowhere/id\"\n}\n}", "token_dirs"),
    ] {
        let warnings = hcl(&vault_with(written)).unwrap().warnings;
        assert!(warnings[0].harmful && warnings[0].text.contains(text), "{warnings:?}");
    }
}
