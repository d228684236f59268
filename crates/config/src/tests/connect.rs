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
        ("ca_config = 1", "must be one object"),
    ] {
        let told = hcl(&format!("connect {{\n{keys}\n}}")).unwrap_err().to_string();
        assert!(told.contains(text), "{told:?}");
    }
}

#[test]
fn an_authority_that_this_server_cannot_be_is_a_loud_warning() {
    for keys in
        ["ca_provider = \"vault\"", "ca_config { private_key_bits = 224 }", "ca_config { private_key = [\"s3cret\"] }"]
    {
        let warnings = hcl(&format!("connect {{ {keys} }}")).unwrap().warnings;
        assert!(warnings[0].harmful && !warnings[0].text.contains("s3cret"), "{warnings:?}");
    }
}
